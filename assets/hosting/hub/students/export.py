"""Reads the login names from a list that a course platform or a spreadsheet has exported."""

from dataclasses import dataclass
from pathlib import Path

from settings import SettingError
from students.credentials import LOGIN_NAME, NAME_RULE
from students.header import MAX_TITLES, Warn
from students.headings import is_login_heading, is_other_heading, normalize, rank_as_login_heading
from students.rows import Row, read_rows, split_line


@dataclass(frozen=True)
class Column:
    """`number` counts from 1, and `cells` maps line numbers to values."""

    number: int
    heading: str
    cells: dict[int, str]

    @property
    def logins(self) -> list[str]:
        """The values that are valid login names, each once."""
        names = (cell.lower() for cell in self.cells.values())
        return list(dict.fromkeys(name for name in names if LOGIN_NAME.fullmatch(name)))

    def __str__(self) -> str:
        return f"column {self.number} ({self.heading!r})" if self.heading else f"column {self.number}"


def read_login_column(path: Path, wanted: str | None, enrolled: set[str], warn: Warn) -> Column:
    """`wanted` is a column's heading or number. Raises SettingError unless exactly one column has the login names."""
    if not path.is_file():
        raise SettingError(f"The class folder has no file {path.name}. Save the export there, as CSV.")

    rows = read_rows(path)
    header = find_header(rows, wanted)
    columns = [column for column in split_columns(rows, header) if column.logins]
    if not columns:
        raise SettingError(f"No column of {path.name} has login names: {NAME_RULE}")

    if wanted is None:
        chosen = likely_login_columns(columns, enrolled)
    else:
        chosen = [one for one in columns if normalize(wanted) in [str(one.number), normalize(one.heading)]]
    if len(chosen) != 1:
        choices = "".join(f"\n  {column}, such as {column.logins[0]}" for column in columns)
        raise SettingError(f"Choose the login names in {path.name} with --column. They could be in:{choices}")

    if header is None:
        warn(f"{path.name} seems to have no header, so {chosen[0].logins[0]!r} is taken for a student.")
    elif wanted in [None, str(chosen[0].number)] and not is_login_heading(chosen[0].heading):
        warn(f"{path.name}, line {header.line_number}: {chosen[0].heading!r} is taken for a heading, not a student.")

    seen = set()
    for line_number, cell in chosen[0].cells.items():
        if not cell:
            warn(f"{path.name}, line {line_number} has no login name, so it gets no account.")
        elif not LOGIN_NAME.fullmatch(cell.lower()):
            warn(f"{path.name}, line {line_number}: {cell!r} gets no account, because {NAME_RULE}")
        elif cell.lower() in seen:
            warn(f"{path.name}, line {line_number}: {cell!r} is listed twice, and gets one account.")
        seen.add(cell.lower())
    return chosen[0]


def split_columns(rows: list[Row], header: Row | None) -> list[Column]:
    if not rows:
        return []

    first = header or rows[0]
    if header:
        rows = [row for row in rows if row.line_number > header.line_number and row.values != header.values]
    rows = [split_line(row.line_number, row.line, first.separator) for row in rows]

    columns = []
    for index, heading in enumerate(first.cells):
        cells = {row.line_number: row.cells[index] if index < len(row.cells) else "" for row in rows}
        columns.append(Column(index + 1, heading if header else "", cells))
    return columns


def find_header(rows: list[Row], wanted: str | None) -> Row | None:
    """A student's name or role may be a heading in some language, so one such word isn't enough."""
    first_rows = rows[: MAX_TITLES + 1]
    if wanted and not wanted.isdigit():
        for row in first_rows:
            if normalize(wanted) in map(normalize, row.values):
                return row

    named = [row for row in first_rows if any(map(is_login_heading, row.values))]
    if named:
        return max(named, key=lambda row: len(row.values))

    for row in first_rows:
        elsewhere = {value for other in rows if other.values != row.values for value in other.values}
        headings = [value for value in row.values if is_other_heading(value) and value not in elsewhere]
        if len(headings) >= 2:
            return row
    return None


def likely_login_columns(columns: list[Column], enrolled: set[str]) -> list[Column]:
    """A later export must use the same column as the first one, or everybody would get a second account."""
    known = [column for column in columns if len(enrolled.intersection(column.logins)) > max(1, len(enrolled) // 3)]
    candidates = known or [column for column in columns if len(enrolled) < 2 or enrolled.intersection(column.logins)]
    if not candidates:
        return []

    best_rank = max(rank_as_login_heading(column.heading) for column in candidates)
    best = [column for column in candidates if rank_as_login_heading(column.heading) == best_rank]
    return best if is_login_heading(best[0].heading) else candidates
