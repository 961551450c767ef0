"""Keeps other columns out of the passwords. Every row here has two values."""

import re

from students.rows import Row

# Teachers have extended lists with a shell loop that writes a name, a comma and twelve hexadecimal digits.
APPENDED_STUDENT = re.compile(r".+,[0-9a-f]{12}")
# For example "Lovelace, Ada;pw-ada-123", where the comma is not the separator.
FULL_NAME_FIRST = re.compile(r"[A-Z][^,]*, [^\W\d][^\d;\t]*[;\t].{8,}")


def check_columns(row: Row, header: Row | None, rows: list[Row]) -> None:
    """Raises SettingError unless the row's columns fit those of the header and the other rows."""
    table = [header, *rows] if header else rows
    separators = {table[0].separator, "\t"}
    check_name_column(row, table)
    check_password_column(row, header)
    check_password_is_one_cell(row, separators)


def check_name_column(row: Row, table: list[Row]) -> None:
    """A whole table may be indented. In a single row, an empty first cell is a missing name."""
    if row.columns[0] == 0:
        return

    # Lines that were appended to an indented table are narrower.
    comparable = [other for other in table if len(other.cells) == len(row.cells)]
    if any(other.columns[0] < row.columns[0] for other in [table[0], *comparable]):
        raise row.error("the login name's cell is empty. Write a login name, a comma and a password.")


def check_password_column(row: Row, header: Row | None) -> None:
    """The password follows the name directly, unless the header has empty columns between them."""
    distance = 1
    if header and len(row.cells) > 2:
        distance = header.columns[1] - header.columns[0]

    if row.columns[1] != row.columns[0] + distance:
        raise row.error("the password's cell is empty. Write the password next to the name, and delete other columns.")


def check_password_is_one_cell(row: Row, separators: set[str]) -> None:
    password = row.values[1]
    escaped = password.replace('"', '""')
    is_quoted = re.search(rf'"\s*{re.escape(escaped)}\s*"', row.line) is not None
    if is_quoted:
        return

    advice = "If the password is correct, put it in double quotes."
    if row.separator in password:
        raise row.error("a quote isn't closed, so the password would include the next column. Close the quote.")
    if APPENDED_STUDENT.fullmatch(password):
        raise row.error(f"two students seem to share this line. Give each their own line. {advice}")

    has_separator = any(separator in password for separator in separators)
    has_full_name = row.separator == "," and FULL_NAME_FIRST.fullmatch(row.line) is not None
    if has_separator or has_full_name:
        raise row.error(f"the password seems to include another column. Use one separator in each line. {advice}")
