"""Finds the columns of the login name and the password in a list that may have others too."""

from dataclasses import dataclass, replace

from students.headings import is_password_heading, rank_as_login_heading
from students.rows import Row, split_line


@dataclass(frozen=True)
class Layout:
    """Columns count from 0."""

    separator: str
    login: int
    password: int
    width: int

    @classmethod
    def of(cls, header: Row) -> "Layout":
        """Raises SettingError unless the header names both columns."""
        password = next((column for column in header.columns if is_password_heading(header.cells[column])), None)
        if password is None:
            raise header.error("this header names no password column.")

        others = [column for column in header.columns if not is_password_heading(header.cells[column])]
        ranks = {column: rank_as_login_heading(header.cells[column]) for column in others}
        best = [column for column in others if ranks[column] == max(ranks.values())]
        if len(best) != 1:
            raise header.error("it isn't clear which column has the login names. Give it the heading Login.")
        return cls(header.separator, best[0], password, len(header.cells))

    def cells_of(self, row: Row) -> list[str]:
        """The row's cells, padded so that it has both columns."""
        cells = split_line(row.line_number, row.line, self.separator).cells
        missing = max(self.login, self.password) + 1 - len(cells)
        return cells + [""] * missing

    def select(self, row: Row) -> Row:
        """The row with only its login name and password. Raises SettingError if it doesn't fit the header."""
        cells = self.cells_of(row)
        if any(cells[self.width :]):
            raise row.error("it has more columns than the header. Put a cell that contains a separator in quotes.")
        if len(row.cells) > 1 and self.separator not in row.line:
            raise row.error(f"it must have the same columns as the header, separated by {self.separator!r}.")
        if not cells[self.login]:
            raise row.error(f"the login name's cell is empty. It belongs in column {self.login + 1}.")
        return replace(row, separator=self.separator, cells=[cells[self.login], cells[self.password]])


def has_two_plain_columns(header: Row | None) -> bool:
    """In such a list, lines may differ in their separator and their indentation."""
    return header is None or (len(header.values) == 2 and is_password_heading(header.values[1]))
