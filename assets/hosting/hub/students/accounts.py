"""Turns the list into accounts."""

from collections import Counter
from dataclasses import replace
from pathlib import Path

from settings import SettingError
from students.columns import check_columns, check_password_is_one_cell
from students.credentials import find_problem, looks_generated, looks_like_name
from students.header import Warn, check_first_account, refuse_header_without_password, split_header
from students.headings import is_login_heading
from students.layout import Layout, has_two_plain_columns
from students.rows import Row, read_rows

NAME_AS_PASSWORD = "this password looks like a name or a heading, which anyone could guess. Clear it, and run enrol."


def read_passwords(path: Path, warn: Warn) -> dict[str, str]:
    """The password of each login name. A bad line gets a warning and no account. Raises SettingError if nobody gets
    one."""
    header, rows = split_header(read_rows(path), warn)
    if header is None:
        refuse_header_without_password(rows)
        rows = without_unnamed_columns(rows, warn)

    layout = Layout.of(header) if header else None
    if header and layout and len(header.values) > 2 and not is_login_heading(header.cells[layout.login]):
        warn(
            header.message(f"column {layout.login + 1} is taken for the login names. If that is right, call it Login.")
        )

    is_plain = has_two_plain_columns(header)
    # A title or another bad line must not decide what the other lines are expected to look like.
    table = [row for row in rows if not find_problem(row)]

    passwords: dict[str, str] = {}
    for row in rows:
        try:
            if layout and (not is_plain or len(row.values) > 2):
                account = validated(layout.select(row))
                check_password_is_one_cell(account, set())
            else:
                account = validated(row)
                check_columns(account, header, table)

            name, password = account.values
            if looks_like_name(password):
                warn(row.message(NAME_AS_PASSWORD))
            elif header is None and not passwords:
                check_first_account(account, warn)

            if name.lower() in passwords:
                raise row.error("this login name is listed twice, and only its first line counts.")
            passwords[name.lower()] = password
        except SettingError as error:
            warn(f"{error} This line got no account.")

    if not passwords:
        raise SettingError("students.csv lists nobody with a valid login name and password.")
    return passwords


def without_unnamed_columns(rows: list[Row], warn: Warn) -> list[Row]:
    """Drops a row's further columns if its second cell, and no other, looks like a password of its own."""
    occurrences = Counter(value for row in rows for value in row.values)

    def has_password_second(row: Row) -> bool:
        candidates = [value for value in row.values[1:] if looks_generated(value) and occurrences[value] == 1]
        return candidates == [row.values[1]]

    guessed = [row for row in rows if len(row.values) > 2 and has_password_second(row)]
    if guessed:
        warn(guessed[0].message("the second column is taken for the passwords. To be sure, add a header."))
    return [replace(row, cells=row.cells[: row.columns[1] + 1]) if row in guessed else row for row in rows]


def validated(row: Row) -> Row:
    if problem := find_problem(row):
        raise row.error(problem)
    return row
