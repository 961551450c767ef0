"""Making passwords, and following the list while the hub is running."""

import tempfile
import unittest
from pathlib import Path

from enrol import enrol
from settings import SettingError
from students.accounts import read_passwords
from students.watched_list import WatchedList

# Each list has Ada and Ben.
LISTS = [
    "ada\nben",
    'cs101;;\nName;Username;Remark\nAda;ada;"a\nsick\nnote"\nName;Username;Remark\nBen;ben;',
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
        for text, names in [("ada\n", ["Ben Smith"]), ("Vorname;Nachname\nAda;Lovelace\n", [])]:
            self.path.write_text(text)
            self.assertRaises(SettingError, enrol, self.path, names)
            self.assertEqual(self.path.read_text(), text)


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
