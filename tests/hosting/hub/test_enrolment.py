"""Making passwords, and following the list while the hub is running."""

import io
import tempfile
import unittest
from contextlib import redirect_stderr, redirect_stdout
from pathlib import Path
from unittest.mock import patch

from enrol import enrol, main
from settings import SettingError
from students.accounts import read_passwords
from students.watched_list import WatchedList

# Each list has Ada and Ben.
LISTS = [
    "ada\nben",
    'cs101;;\nName;Username;Remark\nAda;ada;"a\nsick\nnote"\nName;Username;Remark\nBen;ben;',
    "First name,Login,Role\nSandi,ada,Student\nBen,ben,Student",
    "Login;Major\nada;Mathematics\nben;Philosophy",
    "Login,Password,\nada,pw-ada-123,A\nben,,Tutorial B",
    "Ada;\r\n\r\nBEN;\r\nada;\r\n",
    "Username\nada\nben\n",
    "Databases II\nada\nAda Lovelace\nben\n",
    "ada;pw-ada-123\nben",
    "Name;;Password\nada;;pw-ada-123\nben;;\n",
    'CS101;;\r\nName;Login;Group\r\n"Müller; Ada";ada;A\r\nSmith, Ben;ben;B;repeats\r\n',
    "Databases, winter term\nLogin\tGroup\nada\tTutorial A\nben\tTutorial B\n",
    "Group,Password,Login\nA,pw-ada-123,ada\n,,ben\n",
]


class WithList(unittest.TestCase):
    def setUp(self) -> None:
        folder = tempfile.TemporaryDirectory()
        self.addCleanup(folder.cleanup)
        self.path = Path(folder.name, "students.csv")
        self.warnings: list[str] = []


class Enrolment(WithList):
    def test_only_missing_passwords_are_made(self) -> None:
        for text in LISTS:
            for encoding in ["utf-8", "utf-8-sig", "utf-16", "cp1252"]:
                with self.subTest(text, encoding=encoding):
                    self.path.write_bytes(text.encode(encoding))
                    new = enrol(self.path, []) | enrol(self.path, ["Cleo", "ada"])
                    self.assertEqual("ada" in new, "pw-ada-123" not in text)

                    accounts = read_passwords(self.path, self.warnings.append)
                    self.assertEqual(accounts, {"ada": "pw-ada-123"} | new)
                    self.assertCountEqual(accounts, ["ada", "ben", "cleo"])
                    self.assertEqual(enrol(self.path, []), {})
                    for other_cell in ["Müller; Ada", "repeats", "Tutorial B"]:
                        self.assertEqual(other_cell in self.path.read_text(encoding), other_cell in text)

    def test_a_new_list_is_private(self) -> None:
        new = enrol(self.path, ["ada"])
        self.assertEqual(read_passwords(self.path, self.fail), new)
        self.assertEqual(self.path.stat().st_mode & 0o777, 0o600)

    def test_a_refusal_changes_nothing(self) -> None:
        for text, names in [
            ("ada\n", ["Ben Smith"]),
            ("Vorname;Nachname\nAda;Lovelace\n", []),
            ("ab123,First Student\ncd456,Second Student\n", []),
            ("Student No.,Name,First name\n0012345,Alpha,A\n", []),
        ]:
            self.path.write_text(text)
            self.assertRaises(SettingError, enrol, self.path, names)
            self.assertEqual(self.path.read_text(), text)


class Exports(WithList):
    def run_enrol(self, export: str, *words: str) -> int:
        self.path.with_name("export.csv").write_text(export)
        self.report = io.StringIO()
        with patch("enrol.STUDENTS", self.path), redirect_stdout(io.StringIO()), redirect_stderr(self.report):
            return main(["--from", "export.csv", *words])

    def accounts(self) -> dict[str, str]:
        return read_passwords(self.path, self.fail)

    def test_an_export_adds_its_students_and_keeps_all_passwords(self) -> None:
        for export, words in [
            ("ada\nben", []),
            ("ada,Ada Lovelace\nben,Ben Smith", []),
            ("ada,Student\nben,Student", ["--column", "1"]),
            ("First name,Login,Role\nSandi,ADA,Student\nBen,ben,Student", []),
            ('Student,ID,SIS Login ID\n  Points Possible,,\n"Lovelace, Ada",7,ada\nB,8,ben', []),
            ("sep=;\nDB II;;\nMatr.-Nr.;Name;Vorname\nada;Müller;A\nben;Smith;B", ["--column", "matr.-nr."]),
            ("ada,Ada,Lee\nben,Jina,Kim,repeats", ["--column", "1"]),
            ("User:,ghopper\nName,Login,Group\nA,ada,1\nB,ben,2", []),
            ("Notandi\nada\nben", ["--column", "Notandi"]),
        ]:
            with self.subTest(export):
                self.path.write_text("grace,pw-grace-123\nada,pw-ada-123\n")
                self.assertEqual(self.run_enrol(export, *words), 0, self.report.getvalue())
                accounts = self.accounts()
                del accounts["ben"]
                self.assertEqual(accounts, {"grace": "pw-grace-123", "ada": "pw-ada-123"})
                self.assertRegex(self.report.getvalue(), r"New: ben\nMissing.*: grace\n")

    def test_a_doubt_or_a_preview_changes_nothing(self) -> None:
        for words, code in [([], 1), (["--column", "9"], 1), (["--column", "1", "--preview"], 0)]:
            self.assertEqual(self.run_enrol("Student No.,Name\n0012,Alpha\n0013,Beta", *words), code)
            self.assertFalse(self.path.exists())

    def test_a_second_export_uses_the_column_of_the_first(self) -> None:
        export = "Email,ID number\na@uni.example,11\nb@uni.example,12\n"
        self.run_enrol(export, "--column", "2")
        self.run_enrol(export + "c@uni.example,13\n")
        self.assertEqual(self.run_enrol("Email\na@uni.example\n"), 1)
        self.assertCountEqual(self.accounts(), ["11", "12", "13"])

    def test_an_export_that_was_saved_over_the_list_costs_no_password(self) -> None:
        self.run_enrol("Login\nada\n")
        before = self.accounts()
        for export in ["Login\nada\nben\n", "ada,20231234\n"]:
            self.path.write_text(export)
            self.assertEqual(self.run_enrol("Login\nada\n"), 1)
        self.assertEqual(read_passwords(self.path.with_name("students-backup.csv"), self.fail), before)


class Changes(WithList):
    def test_only_a_complete_and_usable_list_takes_effect(self) -> None:
        self.path.write_text("ada,pw-ada-123\nben,pw-ben-123\ncleo,pw-cleo-123\n")
        students = WatchedList(self.path, self.warnings.append)

        self.path.unlink()
        self.assertEqual([students.poll() for _ in range(3)], [set()] * 3)
        self.assertEqual((len(students.passwords), len(self.warnings)), (3, 1))

        self.path.write_text("Name,Email,Password\nada,ada@uni.example,pw-ada-123\n")
        self.assertEqual([students.poll() for _ in range(3)], [set()] * 3)

        self.path.write_text("ada,pw-ada-1")
        self.assertEqual(students.poll(), set())
        self.path.write_text("ada,pw-ada-123\nben,pw-ben-456\ndan,pw-dan-123\n")
        self.assertEqual([students.poll() for _ in range(3)], [set(), {"ben", "cleo", "dan"}, set()])
