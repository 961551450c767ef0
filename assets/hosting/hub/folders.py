"""The students' folders in the class folder."""

import contextlib
import os
import subprocess
from pathlib import Path

from settings import CLASS, SettingError

SEAT_UID = 1000
HOMES = CLASS / "homes"
HAND_INS = CLASS / "hand-ins"
# `replab grade` takes the student's name from such a folder, and not from the files in it.
SEAT_SUFFIX = ".replab-seat"


def create_folder(path: Path, uid: int, mode: int) -> None:
    path.mkdir(exist_ok=True)
    path.chmod(mode)
    os.chown(path, uid, -1)


def prepare_class() -> None:
    """Creates the folders, and gives their files back to the seats' user, because a restored copy may be root's."""
    for folder in [HOMES, HAND_INS, CLASS / "grades"]:
        create_folder(folder, SEAT_UID, 0o755)
        strangers = ["find", str(folder), "-not", "-uid", str(SEAT_UID), "-print", "-quit"]
        if not subprocess.run(strangers, capture_output=True, check=False).stdout:
            continue

        # A student's symbolic links are not followed.
        chown = ["chown", "--recursive", "--no-dereference", f"{SEAT_UID}:{SEAT_UID}", str(folder)]
        result = subprocess.run(chown, capture_output=True, text=True, check=False)
        if result.returncode != 0:
            raise SettingError(f"The files in {folder.name} must belong to user {SEAT_UID}: {result.stderr[:500]}")


def prepare_student(name: str) -> None:
    create_folder(HOMES / name, SEAT_UID, 0o700)
    create_folder(HAND_INS / f"{name}{SEAT_SUFFIX}", SEAT_UID, 0o700)


def match_hand_ins_to(names: set[str]) -> None:
    """Each folder is a row of the grades. That of a student who has left is removed only if it is empty."""
    for folder in HAND_INS.glob(f"*{SEAT_SUFFIX}"):
        if folder.name.removesuffix(SEAT_SUFFIX) not in names:
            with contextlib.suppress(OSError):
                folder.rmdir()

    for name in names:
        create_folder(HAND_INS / f"{name}{SEAT_SUFFIX}", SEAT_UID, 0o700)
