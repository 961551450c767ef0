"""The words that name a column, in widely used languages."""

import re
import unicodedata

LOGIN = """
    name, user, login, logon, account, student, learner, participant, id, uid, netid, email, mail
    benutzer, nutzer, anmeldename, kennung, konto, matrikel, teilnehmer, schüler, studierende
    nom, utilisateur, identifiant, courriel, étudiant, élève, compte
    nombre, usuario, correo, alumno, estudiante, cuenta, matrícula
    nome, utilizador, aluno, estudante, utente, studente, matricola
    naam, gebruiker, inlognaam, namn, användarnamn, navn, brugernavn, brukernavn, nimi, käyttäjätunnus, tunnus
    nazwa, użytkownik, użytkownika, jméno, uživatel, név, felhasználónév, nume, utilizator
    ad, adı, isim, kullanıcı, eposta, öğrenci, nama, pengguna, tên, tên đăng nhập, tài khoản, jina, pangalan
    имя, логин, пользователь, пользователя, ім'я, логін, користувач, όνομα, χρήστη
    用户名, 用戶名, 账号, 帳號, 姓名, 学号, ユーザー名, 名前, 氏名, 아이디, 사용자, 이름
    اسم, الاسم, المستخدم, نام, کاربری, שם, משתמש, नाम, उपयोगकर्ता, নাম, ชื่อผู้ใช้
"""

PASSWORD = """
    password, passwd, pass, pwd, pw, passphrase, passcode, access code
    passwort, passwörter, kennwort, zugangscode, mot de passe, mots de passe, mdp
    contraseña, clave, contrasenya, senha, palavra-passe, palavra-chave, parola d'ordine
    wachtwoord, paswoord, lösenord, adgangskode, kodeord, passord, salasana
    hasło, heslo, jelszó, parola, lozinka, şifre, kata sandi, sandi, kata laluan, mật khẩu, nenosiri
    пароль, парола, κωδικός, κωδικός πρόσβασης
    密码, 密碼, パスワード, 비밀번호, 암호
    كلمة المرور, كلمة السر, رمز عبور, گذرواژه, پاس ورڈ, סיסמה, पासवर्ड, পাসওয়ার্ড, รหัสผ่าน
"""

OTHER = """
    surname, group, tutorial, section, class, course, department, comment
    vorname, nachname, gruppe, übungsgruppe, tutorium, klasse, kurs, prénom, famille, groupe, classe
    apellido, grupo, curso, sobrenome, turma, cognome, gruppo, voornaam, achternaam, groep, nazwisko, grupa
    фамилия, группа, 班级
"""

# If a list has several columns that could be the login name, the first line that matches one of them decides.
PREFERRED_AS_LOGIN = """
    login, login name, login id, sis login id, account, rz-kennung, benutzerkennung
    username, user, netid, benutzername, anmeldename, kennung, identifiant, nom d'utilisateur, usuario, gebruikersnaam
    email, email address, mail, email adresse, courriel, adresse de courriel, correo electrónico, dirección de correo
    student id, student number, user id, id, id number, matrikelnummer, matrícula, matricola
    name, student
"""

# These extend a heading, as in "Initial password" and "Nom d'utilisateur". The "s" makes plurals.
QUALIFIERS = """
    s, first, last, full, given, family, initial, temporary, temp, new, default, start, address, number, no
    adresse, nummer, nr, neues, d, de, do, del, provisoire, temporaire, inicial, temporal, electrónico, acceso, iniziale
"""


def normalize(text: str) -> str:
    """Ignores case, accents, blanks and a remark in parentheses. Digits stay, so "password-1" is not a heading."""
    # Excel's plain CSV is in Windows-1252, whose letters are nearly all those of Latin-1.
    text = re.sub("[\udc80-\udcff]", lambda byte: chr(ord(byte[0]) - 0xDC00), text)
    text = unicodedata.normalize("NFKD", text.casefold())
    text = "".join(character for character in text if not unicodedata.combining(character))
    text = re.sub(r"\(.*\)", "", text)
    return re.sub(r"[\s_.:*#/'\u2019-]", "", text)


def any_of(*vocabularies: str) -> str:
    entries = re.split(r"[,\n]", ",".join(vocabularies))
    words = {normalize(entry) for entry in entries if entry.strip()}
    return f"(?:{'|'.join(sorted(words))})"


def heading_pattern(*vocabularies: str) -> re.Pattern[str]:
    """Matches one of these words, with a few known words around it."""
    extension = any_of(QUALIFIERS, LOGIN, *vocabularies) + "{0,3}"
    return re.compile(extension + any_of(*vocabularies) + extension)


PASSWORD_HEADING = heading_pattern(PASSWORD)
OTHER_HEADING = heading_pattern(LOGIN, OTHER)


def is_password_heading(cell: str) -> bool:
    # Passwords such as "pw-student" consist of known words too.
    if re.fullmatch(r"(pw|pwd|pass)[-_.](?!word|phrase|code).+", cell):
        return False
    return PASSWORD_HEADING.fullmatch(normalize(cell)) is not None


def is_login_heading(cell: str) -> bool:
    """A column such as Name may hold login names, but it may just as well hold surnames."""
    return rank_as_login_heading(cell) > rank_as_login_heading("Name")


def rank_as_login_heading(cell: str) -> int:
    """The higher, the more likely this column has the login names."""
    lines = PREFERRED_AS_LOGIN.strip().splitlines()
    for rank, words in enumerate(reversed(lines), start=1):
        if re.fullmatch(any_of(words), normalize(cell)):
            return rank
    return 0


def is_other_heading(cell: str) -> bool:
    """Whether the cell names a column that has no passwords, such as that of the login names."""
    return OTHER_HEADING.fullmatch(normalize(cell)) is not None
