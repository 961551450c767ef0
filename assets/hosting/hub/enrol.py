"""Adds students to students.csv, gives a password to each who has none, and prints the new passwords."""

import argparse
import os
import sys
import tempfile
from pathlib import Path

from settings import STUDENTS, SettingError, teachers, warn
from students.accounts import read_passwords
from students.export import read_login_column
from students.passwords import fill_in
from students.rows import read_text

BACKUP_NAME = "students-backup.csv"


def enrol(path: Path, new_names: list[str]) -> dict[str, str]:
    """Returns the new passwords. The file keeps its encoding, its owner and its mode."""
    is_new = bool(new_names) and not path.exists()
    text, encoding = ("Login,Password\n", "utf-8") if is_new else read_text(path)
    text, passwords = fill_in(text, new_names)
    if passwords:
        write_atomically(path, text.encode(encoding, errors="surrogateescape"))
    return passwords


def write_atomically(path: Path, content: bytes) -> None:
    """A new file is private, and belongs to the owner of its folder."""
    before = (path if path.exists() else path.parent).stat()
    with tempfile.TemporaryDirectory(dir=path.parent) as folder:
        draft = Path(folder, path.name)
        draft.write_bytes(content)
        draft.chmod(before.st_mode if path.exists() else 0o600)
        os.chown(draft, before.st_uid, before.st_gid)
        draft.replace(path)


def accounts_in(path: Path) -> dict[str, str]:
    try:
        return read_passwords(path, lambda _: None)
    except SettingError:
        return {}


def report(text: str) -> None:
    """Standard output has only the passwords, so that it can be saved for a mail merge."""
    print(text, file=sys.stderr)


def compare_export(export: Path, wanted_column: str | None, enrolled: set[str]) -> list[str]:
    """Reports how the export differs from the list, and returns the new students."""
    students = enrolled - set(teachers())
    column = read_login_column(export, wanted_column, students, warn)
    new = [name for name in column.logins if name not in enrolled]
    missing = sorted(students - set(column.logins))

    report(f"The login names come from {column}. To use another one, pass --column.")
    report(f"New: {', '.join(new) or 'nobody'}")
    report(f"Missing from the export: {', '.join(missing) or 'nobody'}")
    if missing:
        report("They keep their accounts until you delete their lines in students.csv.")
    return new


def update_list(path: Path, arguments: argparse.Namespace) -> None:
    current = accounts_in(path)
    enrolled = set(current)
    backup = path.with_name(BACKUP_NAME)
    earlier = accounts_in(backup)
    if earlier and earlier.items().isdisjoint(current.items()):
        raise SettingError(
            f"students.csv has lost all its passwords. If you saved an export over it, rename that, copy {BACKUP_NAME} "
            f"to students.csv, and run `enrol --from FILE`. If you meant to replace them, delete {BACKUP_NAME}."
        )

    names = list(arguments.names)
    if arguments.export:
        names += compare_export(path.parent / arguments.export.removeprefix("class/"), arguments.column, enrolled)
    if arguments.preview:
        return

    new = enrol(path, names)
    accounts = read_passwords(path, warn)
    working = [f"{name},{password}" for name, password in new.items() if accounts.get(name) == password]
    for line in working:
        print(line)
    report(f"Accounts in students.csv: {len(accounts)}. New passwords: {len(working)}.")
    write_atomically(backup, path.read_bytes())


def main(words: list[str] | None = None) -> int:
    parser = argparse.ArgumentParser(prog="docker compose run --rm enrol", description=__doc__)
    parser.add_argument("names", nargs="*", metavar="LOGIN", help="a student to add to the list")
    parser.add_argument("--from", dest="export", metavar="FILE", help="an export in the class folder, to be merged")
    parser.add_argument("--column", help="the heading or number of the export's column with the login names")
    parser.add_argument("--preview", action="store_true", help="only compare the export with the list")
    arguments = parser.parse_args(words)
    if not arguments.export and (arguments.column or arguments.preview):
        parser.error("--column and --preview need --from")
    if any(name.lower().endswith((".csv", ".txt", ".xlsx")) for name in arguments.names):
        parser.error("to read the students from a file, write --from before its name")

    try:
        update_list(STUDENTS, arguments)
    except (SettingError, OSError) as error:
        report(str(error))
        return 1
    return 0


if __name__ == "__main__":
    sys.exit(main())
