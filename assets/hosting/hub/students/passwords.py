"""Gives a password to each student who has none. All other lines stay as they are."""

import csv
import io
import secrets

from settings import SettingError
from students.credentials import LOGIN_NAME, NAME_RULE, looks_like_name
from students.header import find_header, find_header_without_password
from students.headings import is_login_heading
from students.layout import Layout, has_two_plain_columns
from students.rows import Row, split_line, split_records, split_rows

# These can't be confused with each other, and a spreadsheet doesn't take the result for a number or a date.
LETTERS = "abcdefghjkmnpqrstuvwxyz"
DIGITS = "23456789"

IMPORT_ADVICE = "If this is an export, give the file another name, and run `enrol --from FILE`."


def new_password() -> str:
    """For example kfp7-mxq3-tzd8, which has about 50 bits."""
    groups = ["".join(secrets.choice(LETTERS) for _ in range(3)) + secrets.choice(DIGITS) for _ in range(3)]
    return "-".join(groups)


def fill_in(text: str, new_names: list[str]) -> tuple[str, dict[str, str]]:
    """The list with these students added, and the new passwords. Raises SettingError for an invalid name or header."""
    for name in new_names:
        if not LOGIN_NAME.fullmatch(name.lower()):
            raise SettingError(f"{name!r} can't be enrolled: {NAME_RULE}")

    lines = split_records(text)
    rows = split_rows(text)
    header = find_header(rows, lambda _: None) or add_password_heading(rows, lines)
    if header is None:
        refuse_names_as_passwords(rows)

    rows = split_rows("\n".join(lines))
    layout = Layout.of(header) if header else Layout(rows[0].separator if rows else ",", 0, 1, width=2)
    is_plain = has_two_plain_columns(header)

    def login_of(row: Row) -> str:
        return row.values[0] if is_plain or len(row.cells) == 1 else layout.cells_of(row)[layout.login]

    def has_password(row: Row) -> bool:
        if is_plain and (len(row.cells) <= 2 or row.columns[0] != layout.login or row.separator != layout.separator):
            return len(row.values) > 1
        return len(row.cells) > 1 and bool(layout.cells_of(row)[layout.password])

    listed = {login_of(row).lower() for row in rows}
    for name in dict.fromkeys(name.lower() for name in new_names):
        if name not in listed:
            lines.append(name)
            rows.append(split_line(len(lines), name))

    enrolled = {login_of(row).lower() for row in rows if has_password(row)}
    passwords: dict[str, str] = {}
    for row in rows:
        name = login_of(row).lower()
        is_student = header is None or row.line_number > header.line_number
        if not is_student or name in enrolled or not LOGIN_NAME.fullmatch(name):
            continue

        enrolled.add(name)
        passwords[name] = new_password()
        cells = layout.cells_of(row if len(row.values) > 1 else split_line(row.line_number, ""))
        cells[layout.login] = login_of(row)
        cells[layout.password] = passwords[name]
        lines[row.line_number - 1] = join_cells(cells, layout.separator)

    ending = "\r\n" if "\r\n" in text else "\n"
    return "".join(line + ending for line in lines), passwords


def refuse_names_as_passwords(rows: list[Row]) -> None:
    pairs = [row for row in rows if len(row.values) == 2]
    named = [row for row in pairs if looks_like_name(row.values[1])]
    if len(named) > len(pairs) / 2:
        advice = "If they really are passwords, make Login,Password the first line."
        raise named[0].error(f"the second column looks like names, not passwords. {IMPORT_ADVICE} {advice}")


def add_password_heading(rows: list[Row], lines: list[str]) -> Row | None:
    """Adds a column to a header that has none for passwords, and returns that header."""
    header = find_header_without_password(rows)
    if header is None:
        return None

    if len(header.values) > 1 and not any(map(is_login_heading, header.values)):
        raise header.error(f"it isn't clear which column has the login names. Call it Login. {IMPORT_ADVICE}")

    width = max(len(split_line(row.line_number, row.line, header.separator).cells) for row in rows)
    cells = header.cells + [""] * (width - len(header.cells)) + ["Password"]
    line = join_cells(cells, header.separator)
    # Lists that were joined repeat their header.
    for row in rows:
        if row.values == header.values:
            lines[row.line_number - 1] = line
    return split_line(header.line_number, line, header.separator)


def join_cells(cells: list[str], separator: str) -> str:
    line = io.StringIO()
    csv.writer(line, delimiter=separator).writerow(cells)
    return line.getvalue().removesuffix("\r\n")
