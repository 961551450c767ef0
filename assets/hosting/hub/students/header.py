"""Separates the students' rows from headers and titles, and warns where that is a guess."""

from collections.abc import Callable

from students.credentials import ENROL_ADVICE, ID_OR_ADDRESS, LOGIN_NAME, find_problem, is_phrase, looks_generated
from students.headings import is_login_heading, is_other_heading, is_password_heading
from students.rows import Row

Warn = Callable[[str], None]

MAX_TITLES = 4

SKIPPED_HEADER = "this looks like a header, so it got no account. If it is a student, choose another password."
SKIPPED_TITLE = "this looks like a title, so it got no account. If it is a student, move it below the header."
DOUBTFUL = (
    "this is read as an account, but it may be a header or a title. If so, delete it, because anyone could guess it. "
    "If it is a student, make Name,Password the first line."
)


def split_header(rows: list[Row], warn: Warn) -> tuple[Row | None, list[Row]]:
    """The header, if there is one, and the students' rows."""
    header = find_header(rows, warn)
    if header is None:
        return None, rows

    position = rows.index(header)
    below = without_headers(rows[position + 1 :], header, warn)
    above = without_titles(rows[:position], below, warn)
    if above:
        warn(header.message(SKIPPED_HEADER))
    return header, above + below


def find_header(rows: list[Row], warn: Warn) -> Row | None:
    first = find_header_without_password(rows)
    for row in rows:
        has_password = any(map(looks_generated, row.values)) and not is_certain_header(row)
        if is_header(row) and not has_password and not (first and is_student_of_export(row, first)):
            return row

    for row in rows:
        if is_probable_header(row, rows):
            warn(row.message(SKIPPED_HEADER))
            return row
        if not is_title(row, rows):
            break
    return None


def is_header(row: Row) -> bool:
    names_password = any(is_password_heading(value) for value in row.values)
    names_other_column = any(is_other_heading(value) for value in row.values)
    return names_password and names_other_column


def is_student_of_export(row: Row, header: Row) -> bool:
    """A student's name may be a heading in some language, as "Sandi" is, and their role may be "Student"."""
    is_clear_header = len(header.values) > 2 or any(map(is_login_heading, header.values))
    fits_header = row.line_number > header.line_number and len(header.values) >= len(row.values)
    return is_clear_header and fits_header and not is_certain_header(row)


def is_certain_header(row: Row) -> bool:
    """Whether the row has a heading that can't be a person's name or role."""
    return any(is_login_heading(value) or value.lower().startswith("passw") for value in row.values)


def is_probable_header(row: Row, rows: list[Row]) -> bool:
    """Only the password's heading is known. "Handle,Password" is a header, but "ada,password" is a student."""
    heading = row.values[-1]
    if len(row.values) != 2 or not is_password_heading(heading):
        return False
    if find_problem(row):
        return True

    is_shared_password = any(other.values[-1] == heading for other in rows if other is not row)
    return not heading.islower() and not is_shared_password


def find_header_without_password(rows: list[Row]) -> Row | None:
    """Only a few titles may stand above it, and no account with a generated password."""
    for position, row in enumerate(rows[: MAX_TITLES + 1]):
        problem = find_problem(row)
        if not problem and looks_generated(row.values[1]):
            break

        # "student,pw-student" is an account, and "Student" may be a login name.
        known = [value for value in row.values if is_other_heading(value)]
        names_login = problem and any(value.lower() in ["login", "username"] for value in row.values)
        is_below_login = any(LOGIN_NAME.fullmatch(above.values[0].lower()) for above in rows[:position])
        if len(known) >= 2 or names_login or (known == row.values and not is_below_login):
            return row
    return None


def without_headers(rows: list[Row], header: Row, warn: Warn) -> list[Row]:
    """Lists that were joined have several headers."""
    password_column = next(column for column in header.columns if is_password_heading(header.cells[column]))
    students = []
    for row in rows:
        if row.values == header.values:
            continue

        password = row.cells[password_column] if password_column < len(row.cells) else ""
        repeats_heading = header.cells[password_column] in row.values
        is_another_header = repeats_heading or (is_certain_header(row) and not looks_generated(password))
        has_same_order = list(map(is_password_heading, row.values)) == list(map(is_password_heading, header.values))
        if not is_header(row) or not (is_another_header or has_same_order):
            students.append(row)
        elif has_same_order or is_password_heading(password):
            warn(row.message(SKIPPED_HEADER))
        else:
            warn(row.message("this header has other columns than the first one, so the lines below it got no account."))
            break
    return students


def without_titles(above: list[Row], below: list[Row], warn: Warn) -> list[Row]:
    """A teacher may have added an account above the header."""
    students = []
    for row in above:
        if not is_title(row, below):
            warn(row.message(DOUBTFUL))
            students.append(row)
        elif len(row.values) > 1:
            warn(row.message(SKIPPED_TITLE))
    return students


def is_title(row: Row, students: list[Row]) -> bool:
    """Whether a row above the header is a title."""
    if find_problem(row):
        return True

    name, password = row.values
    has_capitals = name != name.lower()
    if has_capitals and all(student.values[0].islower() for student in students):
        return True

    # Sorting a list moves students above its header, and their passwords may all be phrases.
    is_like_the_students = not has_capitals and all(is_phrase(student.values[-1]) for student in students)
    if is_like_the_students:
        return False
    return is_phrase(password) or (has_capitals and password.isalpha())


def refuse_header_without_password(rows: list[Row]) -> None:
    """Raises SettingError, because the second column of such a list must not become the passwords."""
    header = find_header_without_password(rows)
    if header and len(header.values) > 1:
        raise header.error(f"this header names no password column. {ENROL_ADVICE}")


def check_first_account(row: Row, warn: Warn) -> None:
    """In a list without a known header, it may be an unknown one."""
    name, password = row.values
    if ID_OR_ADDRESS.fullmatch(password):
        warn(row.message("this password looks like a student number or an e-mail address, which others know."))
    elif is_other_heading(name) or not looks_generated(password):
        warn(row.message(DOUBTFUL))
