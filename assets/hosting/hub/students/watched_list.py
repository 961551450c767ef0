"""Follows the changes to the list while the hub is running."""

from pathlib import Path

from settings import SettingError
from students.accounts import read_passwords
from students.header import Warn


class WatchedList:
    def __init__(self, path: Path, warn: Warn) -> None:
        """Raises SettingError if the list gives nobody an account."""
        self.path = path
        self.warn = warn
        self.last_seen = self.last_read = self.content()
        self.passwords = read_passwords(path, warn)

    def poll(self) -> set[str]:
        """Updates `passwords`, and returns the names that were added, removed or given another password."""
        # A file that has changed since the last poll may be only half written.
        before, self.last_seen = self.last_seen, self.content()
        if self.last_seen != before or self.last_seen == self.last_read:
            return set()

        self.last_read = self.last_seen
        try:
            passwords = read_passwords(self.path, self.warn)
        except SettingError as error:
            self.warn(f"{error} The hub is keeping the earlier list.")
            return set()

        # That happens when a new column is taken for the login names.
        if passwords.keys().isdisjoint(self.passwords):
            self.warn("students.csv has none of its earlier login names. If that is right, restart the hub.")
            return set()

        changed = {name for name, _ in passwords.items() ^ self.passwords.items()}
        self.passwords = passwords
        return changed

    def content(self) -> bytes:
        try:
            return self.path.read_bytes()
        except OSError:
            return b""
