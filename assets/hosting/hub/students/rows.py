"""Splits the list into rows and cells. Lines may differ in their separator, because teachers append to the file."""

import codecs
import contextlib
import csv
import re
from dataclasses import dataclass
from pathlib import Path

from settings import SettingError

QUOTED_CELL = r'(?<![^,;\t\r\n])"(?:[^"]|"")*"(?=[,;\t\r\n])'
RECORD = re.compile(rf"((?:{QUOTED_CELL}|[^\r\n])*)(?:\r\n|\r|\n)")
BYTE_ORDER_MARKS = {codecs.BOM_UTF8: "utf-8-sig", codecs.BOM_UTF16_LE: "utf-16", codecs.BOM_UTF16_BE: "utf-16"}


@dataclass(frozen=True)
class Row:
    line_number: int
    line: str
    separator: str
    cells: list[str]

    @property
    def values(self) -> list[str]:
        """The cells that aren't empty."""
        return [cell for cell in self.cells if cell]

    @property
    def columns(self) -> list[int]:
        """The position of each value."""
        return [column for column, cell in enumerate(self.cells) if cell]

    def message(self, text: str) -> str:
        """Messages go into the log, so they never quote a cell: any cell may hold a password."""
        return f"students.csv, line {self.line_number}: {text}"

    def error(self, text: str) -> SettingError:
        return SettingError(self.message(text))


def read_rows(path: Path) -> list[Row]:
    """The rows that aren't empty."""
    text, _ = read_text(path)
    return split_rows(text)


def split_records(text: str) -> list[str]:
    """The lines, as a spreadsheet counts them: a cell in quotes may have line breaks."""
    return RECORD.findall(text.rstrip("\r\n") + "\n")


def split_rows(text: str) -> list[Row]:
    rows = [split_line(number, line) for number, line in enumerate(split_records(text), start=1)]
    return [row for row in rows if row.values]


def read_text(path: Path) -> tuple[str, str]:
    """The text and its encoding. Bytes that aren't UTF-8 become surrogates: they matter only in a password."""
    try:
        data = path.read_bytes()
    except OSError as error:
        advice = "Write a login name, a comma and a password on each of its lines."
        raise SettingError(f"The class folder needs {path.name}: {error.strerror}. {advice}") from None

    encoding = next((name for mark, name in BYTE_ORDER_MARKS.items() if data.startswith(mark)), "utf-8")
    with contextlib.suppress(UnicodeDecodeError):
        text = data.decode(encoding, errors="surrogateescape")
        if "\0" not in text:
            return text, encoding
    raise SettingError(f"{path.name} is not a text file. Save it as 'CSV UTF-8'.")


def split_line(number: int, line: str, separator: str | None = None) -> Row:
    # Each file that was appended to the list may have brought its own byte order mark.
    line = line.removeprefix("\ufeff")

    if separator is None:
        # A login name has no separator, so the first one is the line's.
        found = re.search(r"[,;\t]", re.sub(r'^"[^"]*"', "", line))
        separator = found[0] if found else ","
    try:
        cells = next(csv.reader([line], delimiter=separator, skipinitialspace=True))
    except csv.Error:
        cells = [line]
    return Row(number, line, separator, [cell.strip() for cell in cells])
