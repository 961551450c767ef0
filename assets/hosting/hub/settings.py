"""Reads and validates what the teacher provides: the variables of compose.yaml, and the class folder."""

import csv
import math
import os
import re
import stat
import subprocess
from pathlib import Path

CLASS = Path("/class")
COURSE = CLASS / "course"
STUDENTS = CLASS / "students.csv"

LOGIN_NAME = re.compile(r"[a-z0-9][a-z0-9._@-]{0,63}")
MIN_PASSWORD_LENGTH = 8


class SettingError(Exception):
    """The text says what is wrong, and what to do."""


def number(name, minimum, kind=int):
    """The value of a numeric variable."""
    text = os.environ[name]
    try:
        value = kind(text)
    except ValueError:
        value = math.nan

    if not minimum <= value < math.inf:
        what = "a whole number" if kind is int else "a number"
        raise SettingError(f"{name} is {text!r}. Set it to {what} of at least {minimum}, without a unit.")
    return value


def tls_files():
    """The paths of the certificate and its key, or None without TLS."""
    files = CLASS / "tls.crt", CLASS / "tls.key"
    missing = [file.name for file in files if not file.is_file()]
    if len(missing) == 1:
        raise SettingError(f"TLS needs tls.crt and tls.key in the class folder, and {missing[0]} is missing.")
    return None if missing else files


def read_students():
    """The password of each login name. The file has a name and a password on each line, as a spreadsheet saves them."""
    passwords = {}
    for line_number, line in enumerate(read_text(STUDENTS).splitlines(), start=1):
        fields = split_fields(line)
        if not fields or [field.lower() for field in fields] == ["name", "password"]:
            continue

        where = f"students.csv, line {line_number}"
        if len(fields) != 2:
            raise SettingError(f"{where}: write a login name, a comma and a password.")

        name = fields[0].lower()
        password = fields[1]
        if not LOGIN_NAME.fullmatch(name):
            raise SettingError(f"{where}: a login name has up to 64 of a-z, 0-9 and . _ @ -, and no blanks.")
        if name in passwords:
            raise SettingError(f"{where}: {name} is listed twice. Give each student a name of their own.")
        if len(password) < MIN_PASSWORD_LENGTH:
            raise SettingError(f"{where}: give {name} a password of at least {MIN_PASSWORD_LENGTH} characters.")
        passwords[name] = password

    if not passwords:
        raise SettingError("students.csv lists nobody. Write a login name, a comma and a password on each line.")
    return passwords


def read_text(path):
    try:
        data = path.read_bytes()
    except OSError as error:
        advice = "Write a login name, a comma and a password on each of its lines."
        raise SettingError(f"The class folder needs {path.name}: {error.strerror}. {advice}") from None

    try:
        return data.decode("utf-16" if data.startswith((b"\xff\xfe", b"\xfe\xff")) else "utf-8-sig")
    except UnicodeDecodeError:
        raise SettingError(f"{path.name} is not in UTF-8. Save it as 'CSV UTF-8'.") from None


def split_fields(line):
    """A login name has no separator, so the first one in the line is the file's."""
    separator = re.search(r"[,;\t]", line)
    fields = next(csv.reader([line], delimiter=separator[0] if separator else ",", skipinitialspace=True))
    return [field.strip() for field in fields if field.strip()]


def seat_options():
    """The options of a seat's start screen. replab must accept them, and the course with them."""
    options = os.environ["SEAT_OPTIONS"]
    run_replab([*options.split(), "--quiet", "schema"], f"replab refuses SEAT_OPTIONS={options}")

    if (COURSE / "course.toml").exists():
        check_readable_by_seats(COURSE)
        run_replab([*options.split(), "check", str(COURSE)], "The course is not valid")
    elif any(COURSE.rglob("*.toml")):
        advice = "Move your course's files directly into it, or write one with `replab new course/course.toml`."
        raise SettingError(f"The course folder has lessons, but no course.toml. {advice}")
    return options


def run_replab(args, problem):
    result = subprocess.run(["replab", *args], capture_output=True, text=True, check=False)
    if result.returncode != 0:
        raise SettingError(f"{problem}:\n{result.stdout}{result.stderr}")


def check_readable_by_seats(folder):
    for path in [folder, *folder.rglob("*.toml")]:
        if not path.stat().st_mode & stat.S_IROTH:
            raise SettingError(f"Seats may not read {path.relative_to(CLASS)}. In the class folder, run: chmod -R a+rX course")
