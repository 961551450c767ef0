"""Which mistakes in a course keep the hub from starting. replab must be on the PATH."""

import tempfile
import unittest
from pathlib import Path
from unittest.mock import patch

from settings import SettingError, validate_course

LESSON = "title = 'T'\nsummary = 'S'\nstep = [{ say = 'Hello.' }]\n"
NEEDS_CONSENT = LESSON + "settings.promote_trigger_file = 'x'\n"


def count_warnings(time: str, lesson: str) -> int:
    course = f"title = 'C'\npart = [{{ title = 'P', lessons = 'hw.toml', due = '2027-01-15 {time}' }}]"
    with tempfile.TemporaryDirectory() as folder, patch("settings.warn") as warn:
        Path(folder, "course.toml").write_text(course)
        Path(folder, "hw.toml").write_text(lesson)
        validate_course(Path(folder), [])
        return warn.call_count


class Course(unittest.TestCase):
    def test_a_due_date_that_an_earlier_release_accepted_only_gets_a_warning(self) -> None:
        self.assertEqual(count_warnings("14:00 UTC", LESSON), 0)
        self.assertEqual(count_warnings("14:00-16:00", LESSON), 1)

    def test_other_mistakes_stop_the_hub(self) -> None:
        cases = [
            ("soon", LESSON),
            ("14:00 UTC", NEEDS_CONSENT),
            ("14:00-16:00", NEEDS_CONSENT),
            ("14:00-16:00", "title ="),
        ]
        for time, lesson in cases:
            with self.subTest(time), self.assertRaises(SettingError):
                count_warnings(time, lesson)
