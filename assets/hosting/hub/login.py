"""Logs students in by students.csv, and applies changes to that list without a restart."""

import asyncio
import subprocess
from pathlib import Path
from typing import Any

from jupyterhub import orm
from jupyterhub.auth import PAMAuthenticator
from jupyterhub.utils import new_token
from tornado.ioloop import PeriodicCallback

import folders
from students.watched_list import WatchedList

# pam.conf names this file.
PASSWORD_FILE = Path("/run/students.passwd")
POLL_INTERVAL_MS = 1000


class StudentsAuthenticator(PAMAuthenticator):  # type: ignore[misc]  # JupyterHub has no type annotations.
    """PAM with a password file. Students have no account in the hub's container."""

    # The configuration sets this, so that an unusable list is reported like any other wrong setting.
    students: WatchedList

    def __init__(self, **kwargs: object) -> None:
        super().__init__(**kwargs)
        self.hashes: dict[str, str] = {}
        self.update_accounts(set(self.students.passwords))
        PeriodicCallback(self.apply_changes, POLL_INTERVAL_MS).start()

    def system_user_exists(self, user: object) -> bool:
        return True

    def authenticate(self, handler: object, data: dict[str, Any]) -> object:
        return super().authenticate(handler, {**data, "username": data["username"].strip().lower()})

    async def apply_changes(self) -> None:
        changed = self.students.poll()
        if not changed:
            return

        self.update_accounts(changed)
        await asyncio.gather(*(self.end_sessions(name) for name in changed))
        self.log.info("students.csv now has %d accounts", len(self.students.passwords))

    def update_accounts(self, changed: set[str]) -> None:
        passwords = self.students.passwords
        self.hashes |= hash_passwords({name: passwords[name] for name in changed & passwords.keys()})
        draft = PASSWORD_FILE.with_suffix(".new")
        draft.write_text("".join(f"{name}:{self.hashes[name]}\n" for name in passwords))
        draft.replace(PASSWORD_FILE)

        self.allowed_users = set(passwords)
        # At its start, the hub takes all rights from the API tokens of these users.
        self.blocked_users = {home.name for home in folders.HOMES.iterdir()} - set(passwords)
        folders.match_hand_ins_to(set(passwords))

    async def end_sessions(self, name: str) -> None:
        """Whoever knew the old password must lose access, and an open terminal ends only with its seat."""
        hub = self.parent
        record = orm.User.find(hub.db, name)
        if record is None:
            return

        record.cookie_id = new_token()
        for token in list(record.api_tokens):
            hub.db.delete(token)
        hub.db.commit()

        user = hub.users[record]
        while user.spawner.pending:
            await asyncio.sleep(POLL_INTERVAL_MS / 1000)
        if user.spawner.ready:
            await hub.proxy.delete_user(user)
            await user.stop()


def hash_passwords(passwords: dict[str, str]) -> dict[str, str]:
    plain = "".join(f"{password}\n" for password in passwords.values())
    hashes = subprocess.check_output(["openssl", "passwd", "-6", "-stdin"], input=plain, text=True).split()
    return dict(zip(passwords, hashes, strict=True))
