"""Lists of students, and what the hub makes of them. `cargo test student_lists` runs these tests."""

import re
import tempfile
import unittest
from pathlib import Path

from settings import SettingError
from students.accounts import read_passwords

ROWS = "ada;pw-ada-123\nben;pw-ben-123\n"
BOTH = {"ada": "pw-ada-123", "ben": "pw-ben-123"}

HEADERS = [
    "Name;Password",
    "Username;Password",
    "E-Mail;Password",
    "Login name;Password",
    "user_id,initial_password",
    '"Student ID"\t"Password (8 characters)"',
    "Benutzername;Kennwort",
    "Matrikelnummer;Startpasswort",
    "Nom d'utilisateur;Mot de passe",
    "USUARIO;CONTRASENA",
    "Utilizador;Palavra-passe",
    "Nome utente;Password",
    "Gebruikersnaam;Wachtwoord",
    "Login;Hasło",
    "Kullanıcı adı;Şifre",
    "Nama;Kata sandi",
    "Email;Mật khẩu",
    "Логин;Пароль",
    "用户名,密码",
    "ユーザー名,パスワード",
    "아이디,비밀번호",
    "اسم المستخدم,كلمة المرور",
    "नाम,पासवर्ड",
]

# Each list has its accounts, and the lines that get a warning.
ACCEPTED: list[tuple[str, dict[str, str], list[int]]] = [
    # Titles and further headers get no account.
    ("\ufeffDatabases II, winter term;\nName;Password\n" + ROWS, BOTH, [1]),
    ("Databases II;\n;\nName;Password\n" + ROWS, BOTH, []),
    ("Databases, winter term\nCS101;Fall2026\nCourse;DB-2-a-17\nName;Password\n" + ROWS, BOTH, [1, 2, 3]),
    ("Course;Databases\nHandle;Password\n" + ROWS, BOTH, [1, 2]),
    ("Name;Password\nada;pw-ada-123\nName;Password\nLogin;Passwort\nben;pw-ben-123", BOTH, [4]),
    # Doubtful first rows keep their account.
    ("Notandi;Lykilorð\n" + ROWS, {"notandi": "Lykilorð", **BOTH}, [1]),
    ("CS101;Fall2026\n" + ROWS, {"cs101": "Fall2026", **BOTH}, [1]),
    ("cleo;password\n" + ROWS, {"cleo": "password", **BOTH}, [1]),
    ("student;pw-student\n" + ROWS, {"student": "pw-student", **BOTH}, [1]),
    ("teacher,pw-teacher\nName;Password\n" + ROWS, {"teacher": "pw-teacher", **BOTH}, [1, 2]),
    ("teacher,pw-teacher\n\ufeffada,37274a40ed85\n", {"teacher": "pw-teacher", "ada": "37274a40ed85"}, [1]),
    ("ada,red old kite\nName,Password\nzoe,big blue boat", {"ada": "red old kite", "zoe": "big blue boat"}, [1, 2]),
    # These are unusual but valid.
    ("ada,password-1", {"ada": "password-1"}, []),
    ("Ada,fdeba6ad1b8e\nLovelace,4e9339fde8a1\n", {"ada": "fdeba6ad1b8e", "lovelace": "4e9339fde8a1"}, []),
    ("ADA ; pw-ada-123;;\r\n\r\nben\tpw-ben-123", BOTH, []),
    (",ada,pw-ada-123\nben,pw-ben-123", BOTH, []),
    ("Name;;Password\nada;;pw-ada-123\nben,pw-ben-123", BOTH, []),
    ("Name;Password\nada;ada's pass, wörd\nben,pw-ben-123", {**BOTH, "ada": "ada's pass, wörd"}, []),
    ("ada,pw;ada-123", {"ada": "pw;ada-123"}, []),
    ('ada;"pw;""a,d94f15f5ef8b"', {"ada": 'pw;"a,d94f15f5ef8b'}, []),
    ("cleo;;Tutorial A\n" + ROWS, BOTH, [1]),
    ("o'neil+db@uni.example,pw-ada-123", {"o'neil+db@uni.example": "pw-ada-123"}, []),
    # A name may be a heading in another language.
    ("First name,Login,Role,Password\nSandi,ada,Student,pw-ada-123\nBen,ben,Student,pw-ben-123", BOTH, []),
    ("Name,Login,Role,Password\nSandi,sandi,Student,\nA,ada,Student,pw-ada-123\nB,ben,,pw-ben-123", BOTH, [2]),
    ("Login,Password,assignment1\nada,pw-ada-123,3\nben,pw-ben-123,4", BOTH, []),
    ("Login;Password\nsandi;students\n" + ROWS, {"sandi": "students", **BOTH}, []),
    # Names keep working as passwords and as logins, but not unnoticed.
    ("Name;Password\ncleo;Cleo de Vries\n" + ROWS, {"cleo": "Cleo de Vries", **BOTH}, [2]),
    ("Student No.,Name,Password\n0012,Ada,pw-ada-123\n0013,Ben,pw-ben-123", BOTH, [1]),
    # Further columns are ignored.
    ("\ufeffada;pw-ada-123;Group A\nben;pw-ben-123;Group B\n", BOTH, [1]),
    ('Name;Password;\nada;pw-ada-123;"ill\nuntil;November"\nben;pw-ben-123;', BOTH, []),
    ("ada,12345678", {"ada": "12345678"}, [1]),
    ("Password;Username\npw-ada-123;ada\npw-ben-123;ben", BOTH, []),
    ("DB II;;\nName;Login;Password;\nLovelace, Ada;ada;pw-ada-123\n;ben;pw-ben-123;late", BOTH, []),
    ('Student,ID,SIS Login ID,Section,Password\n"Lovelace, Ada",7,ada,A,pw-ada-123\nB,8,ben,,pw-ben-123', BOTH, []),
    ("First name,Last name,Email address,Password\nAda,L,a@b.example,pw-ada-123", {"a@b.example": "pw-ada-123"}, []),
]

# Ada and Ben keep their accounts. Each list has a pattern for its warning.
BAD_LINES = [
    (ROWS + "cleo;;Tutorial A\n", "line 3: the password's cell is empty"),
    (ROWS + "cleo\n", "line 3: the password's cell is empty"),
    (ROWS + ";pw-cleo-123;Tutorial A\n", "line 3: the login name's cell is empty"),
    ("Name;;Password\ncleo;Tutorial A;\n" + ROWS, "line 2: the password's cell is empty"),
    ("Name;Password;Group\ncleo;;Tutorial A\n" + ROWS, "line 2: the password's cell is empty"),
    ("Name;Password;Group\ncleo,pw-cleo-123\n" + ROWS, "line 2: .* same columns"),
    ("Name;Password\ncleo;secret123;more\n" + ROWS, "line 2: .* more columns"),
    (ROWS + "cleo;CS101-001;Cleo\ndan;CS101-001;Dan", "line 3: .* which column"),
    (ROWS + 'cleo;"pw-cleo\n123"', "line 3: .* line break"),
    ("teacher;pw-teachercleo,d94f15f5ef8b\n" + ROWS, "line 1: two students"),
    (ROWS + 'cleo;"pw-cleo-123;Group A\n', "line 3: a quote"),
    (ROWS + "cleo,pw-cleo-123;Group A\n", "line 3: .* another column"),
    ("Name,Password\ncleo\tmore,pw-cleo-123\n" + ROWS, "line 2: .* another column"),
    ("Lovelace, Ada;pw-ada-123\n" + ROWS, "line 1: .* another column"),
    (ROWS + "cleo;Tutorial A;pw-cleo-123\n", "line 3: .* which column"),
    (ROWS + "cleo;s1234567;correct horse\n", "line 3: .* which column"),
    ("Name;Password\n" + ROWS + "Password;Username\npw-cleo-123;cleopatra", "line 4: .* other columns"),
    ("Databases II\n" + ROWS, "line 1: a login name"),
    (ROWS + "pw-cleo-123;cleo\n", "line 3: .* at least 8"),
    (ROWS + "jürgen;pw-jm-1234\n", "line 3: a login name"),
    (ROWS + "Ada;pw-ada-456\n", "line 3: .* twice"),
]

# Each list has a pattern for its error.
REFUSED = [
    ("", "lists nobody"),
    ("Username;Password\n", "lists nobody"),
    ("ada;;Tutorial A\n", "lists nobody"),
    ("Login;Major\nada;Mathematics", "line 1: .* no password column"),
    ("Course;Databases\nSurname;Login\nLovelace;ada.lovelace", "line 2: .* no password column"),
    ("PK\x03\x04\x00", "not a text file"),
    ("Vorname;Nachname\nAda;Lovelace\n", "line 1: .* no password column"),
    ("Databases II\nVorname;Nachname\nAda;Lovelace\n", "line 2: .* no password column"),
    ("Vorname;Nachname;Passwort\nAda;Lovelace;pw-ada-123\n", "line 1: .* which column"),
]


def read(text: str, encoding: str = "utf-8") -> tuple[dict[str, str], str]:
    """The accounts and the warnings."""
    warnings: list[str] = []
    with tempfile.TemporaryDirectory() as folder:
        path = Path(folder, "students.csv")
        path.write_bytes(text.encode(encoding))
        passwords = read_passwords(path, warnings.append)
    return passwords, "\n".join(warnings)


class StudentLists(unittest.TestCase):
    def test_headers_get_no_account(self) -> None:
        for header in HEADERS:
            with self.subTest(header):
                for encoding in ["utf-8", "utf-8-sig", "utf-16"]:
                    self.assertEqual(read(f"{header}\r\n{ROWS}", encoding), (BOTH, ""))

    def test_accepted_lists(self) -> None:
        for text, expected_passwords, expected_lines in ACCEPTED:
            with self.subTest(text):
                passwords, warnings = read(text)
                lines = [int(number) for number in re.findall(r"line (\d+):", warnings)]
                self.assertEqual(passwords, expected_passwords)
                self.assertCountEqual(lines, expected_lines)
                for password in passwords.values():
                    self.assertNotIn(password, warnings)

    def test_refused_lists(self) -> None:
        for text, pattern in REFUSED:
            with self.subTest(text):
                with self.assertRaisesRegex(SettingError, pattern) as refusal:
                    read(text)
                self.assertNotIn("pw-", str(refusal.exception))

    def test_a_bad_line_locks_nobody_else_out(self) -> None:
        for text, pattern in BAD_LINES:
            with self.subTest(text):
                passwords, warnings = read(text)
                self.assertEqual(passwords, BOTH)
                self.assertRegex(warnings, pattern)
                self.assertNotIn("pw-", warnings)

    def test_windows_encoding_matters_only_in_a_password(self) -> None:
        text = "Nombre;Usuario;Contraseña\nJosé;ada;pw-ada-123\nBen;ben;pw-bén-123\n"
        passwords, warnings = read(text, "cp1252")
        self.assertEqual(passwords, {"ada": "pw-ada-123"})
        self.assertRegex(warnings, "line 3: .* UTF-8")
