"""Gives a password to each student in students.csv who has none, prints the new passwords, and checks the list."""

import argparse
import os
import sys
import tempfile
from pathlib import Path

from settings import STUDENTS, SettingError, warn
from students.accounts import read_passwords
from students.passwords import fill_in
from students.rows import read_text


def enrol(path: Path, new_names: list[str]) -> dict[str, str]:
    """Returns the new passwords. The file keeps its encoding, its owner and its mode."""
    is_new = bool(new_names) and not path.exists()
    text, encoding = ("Login,Password\n", "utf-8") if is_new else read_text(path)
    text, passwords = fill_in(text, new_names)
    if not passwords:
        return passwords

    before = (path.parent if is_new else path).stat()
    with tempfile.TemporaryDirectory(dir=path.parent) as folder:
        draft = Path(folder, path.name)
        draft.write_bytes(text.encode(encoding, errors="surrogateescape"))
        draft.chmod(0o600 if is_new else before.st_mode)
        os.chown(draft, before.st_uid, before.st_gid)
        draft.replace(path)
    return passwords


def main() -> int:
    parser = argparse.ArgumentParser(prog="docker compose run --rm enrol", description=__doc__)
    parser.add_argument("names", nargs="*", metavar="LOGIN", help="a student to add to the list")
    try:
        new = enrol(STUDENTS, parser.parse_args().names)
        accounts = read_passwords(STUDENTS, warn)
    except (SettingError, OSError) as error:
        print(error, file=sys.stderr)
        return 1

    working = [f"{name},{password}" for name, password in new.items() if accounts.get(name) == password]
    for line in working:
        print(line)
    print(f"Accounts in students.csv: {len(accounts)}. New passwords: {len(working)}.", file=sys.stderr)
    return 0


if __name__ == "__main__":
    sys.exit(main())
