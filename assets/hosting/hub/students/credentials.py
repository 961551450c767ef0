"""What a login name and a password must look like."""

import re

from students.rows import Row

LOGIN_NAME = re.compile(r"[a-z0-9][a-z0-9._@'+-]{0,63}")
MIN_PASSWORD_LENGTH = 8
NAME_RULE = "a login name has up to 64 of a-z, 0-9 and . _ @ ' + -, and no blanks."
ENROL_ADVICE = "`docker compose run --rm enrol` makes the missing passwords."

# For example "2026-10-01" and "Fall2026".
DATE_OR_TERM = re.compile(r"\d+[-./]\d+[-./]\d+|\D*20\d\d([-/]\d+)?")
# For example s1234567 and ada17@uni.example.
ID_OR_ADDRESS = re.compile(r"[A-Za-z]{0,3}\d+|.+@.+\..+")
UNDECODED_BYTE = re.compile("[\udc80-\udcff]")


def find_problem(row: Row) -> str | None:
    """Why this row can't be an account, or None if it can."""
    if len(row.values) > 2:
        return "it isn't clear which column has the password. Name each column in a header, as in Login,Group,Password."
    if not LOGIN_NAME.fullmatch(row.values[0].lower()):
        return NAME_RULE
    if len(row.values) < 2:
        return f"the password's cell is empty. {ENROL_ADVICE}"

    password = row.values[1]
    if len(password.splitlines()) > 1:
        return "this password has a line break."
    if UNDECODED_BYTE.search(password):
        return "this password is not in UTF-8. Save the list as 'CSV UTF-8'."
    if len(password) < MIN_PASSWORD_LENGTH:
        return f"give this student a password of at least {MIN_PASSWORD_LENGTH} characters."
    return None


def is_phrase(cell: str) -> bool:
    return " " in cell or DATE_OR_TERM.fullmatch(cell) is not None


def looks_generated(password: str) -> bool:
    if is_phrase(password) or ID_OR_ADDRESS.fullmatch(password) or len(password) < MIN_PASSWORD_LENGTH:
        return False

    is_numbered_word = re.fullmatch(r"[A-Z]\D+\d+", password) is not None
    has_digit = any(character.isdigit() for character in password)
    return has_digit and not is_numbered_word


def looks_like_name(password: str) -> bool:
    """For example "Ada Lovelace", "Lovelace, Ada" and "O'Neil"."""
    words = re.findall(r"[^\s,.'\u2019-]+", password)
    is_capitalized = any(word.istitle() or word.isupper() for word in words) or (
        len(words) > 1 and not password.islower()
    )
    return is_capitalized and all(word.isalpha() for word in words)
