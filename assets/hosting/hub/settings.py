"""Reads and validates what the teacher provides: the variables of compose.yaml, and the class folder."""

import json
import math
import os
import re
import stat
import subprocess
import sys
from pathlib import Path

CLASS = Path("/class")
COURSE = CLASS / "course"
STUDENTS = CLASS / "students.csv"
# With any authenticator, a name must be safe as the name of a folder.
USERNAME_PATTERN = r"\w[^/:]*$"


class SettingError(Exception):
    """The text says what is wrong, and what to do."""


def warn(message: str) -> None:
    print(f"Warning: {message}", file=sys.stderr, flush=True)


def teachers() -> list[str]:
    """The login names in TEACHERS, which an older compose.yaml doesn't set."""
    names = [name.strip().lower() for name in os.environ.get("TEACHERS", "").split(",") if name.strip()]
    for name in names:
        if not re.match(USERNAME_PATTERN, name) or re.search(r"[\s;]", name):
            raise SettingError(f"TEACHERS has {name!r}. Set it to login names that are separated by commas.")
    return sorted(set(names))


def number(name: str, minimum: float, kind: type[int] | type[float] = int) -> float:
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


def tls_files() -> tuple[Path, Path] | None:
    """The paths of the certificate and its key, or None without TLS."""
    files = CLASS / "tls.crt", CLASS / "tls.key"
    missing = [file.name for file in files if not file.is_file()]
    if len(missing) == 1:
        raise SettingError(f"TLS needs tls.crt and tls.key in the class folder, and {missing[0]} is missing.")
    return None if missing else files


def seat_options() -> str:
    """The options of a seat's start screen. replab must accept them, and the course with them."""
    options = os.environ["SEAT_OPTIONS"]
    run_replab([*options.split(), "--version"], f"replab refuses SEAT_OPTIONS={options}")

    if (COURSE / "course.toml").exists():
        check_readable_by_seats(COURSE)
        validate_course(COURSE, [option for option in options.split() if option == "--allow-shell"])
    elif any(COURSE.rglob("*.toml")):
        advice = "Move your course's files directly into it, or write one with `replab new course/course.toml`."
        raise SettingError(f"The course folder has lessons, but no course.toml. {advice}")
    return options


def validate_course(folder: Path, options: list[str]) -> None:
    """Raises SettingError, except for the errors that the seats tolerate, which get a warning."""
    try:
        run_replab([*options, "check", str(folder)], "The course is not valid")
    except SettingError as error:
        if not has_only_playable_errors(folder, options):
            raise
        warn(str(error))


def has_only_playable_errors(course: Path, options: list[str]) -> bool:
    result = subprocess.run(["replab", *options, "check", "--json", str(course)], capture_output=True, check=False)
    diagnostics = json.loads(result.stdout or "[]")
    return bool(diagnostics) and all(row["playable"] for row in diagnostics)


def run_replab(args: list[str], problem: str) -> None:
    result = subprocess.run(["replab", *args], capture_output=True, text=True, check=False)
    if result.returncode != 0:
        raise SettingError(f"{problem}:\n{result.stdout}{result.stderr}")


def check_readable_by_seats(folder: Path) -> None:
    for path in [folder, *folder.rglob("*.toml")]:
        if not path.stat().st_mode & stat.S_IROTH:
            raise SettingError(
                f"Seats may not read {path.relative_to(CLASS)}. In the class folder, run: chmod -R a+rX course"
            )
