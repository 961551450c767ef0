//! Who has handed a file in. A course platform knows that, and writes it into the names of the folders or files that it
//! exports.

use unicode_normalization::UnicodeNormalization as _;

/// The names that replab's own instructions show after `--name`, and that of a hand-in without one.
const PLACEHOLDER_NAMES: [&str; 4] = ["your name", "their name", "name", "(no name)"];
const SEAT_SUFFIX: &str = ".replab-seat";

/// Whether a name was copied from the instructions, and so identifies nobody.
pub fn is_placeholder_name(name: &str) -> bool {
    PLACEHOLDER_NAMES.contains(&name.trim().to_lowercase().as_str())
}

/// The login name of the seat whose folder is in this path.
pub fn login_of_seat(path: &str) -> Option<String> {
    let submitter = Submitter::from_path(path)?;
    let folder = format!("{}{SEAT_SUFFIX}", submitter.id);
    path.split('/').any(|part| part == folder).then_some(submitter.id)
}

/// A student as a course platform names them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Submitter {
    pub name: String,
    /// Moodle's participant number in this assignment, Canvas's user ID, or the login name of a seat.
    pub id: String,
    /// Canvas's number of the file, if the name has Canvas's usual form.
    pub file_id: Option<String>,
    /// The folder or zip file that has the platform's names in it. It is usually one assignment.
    pub export: String,
}

impl Submitter {
    /// The student that a platform names in a path. The outermost such name counts, because students choose the inner
    /// ones. Canvas names only files, which may be zip files.
    pub(super) fn from_path(path: &str) -> Option<Self> {
        let parts: Vec<&str> = path.split(['/', '\\']).collect();
        for (at, part) in parts.iter().enumerate() {
            // Moodle names its zip file COURSE-ASSIGNMENT-NUMBER, and the course may look like Canvas's form.
            let has_moodle_folder = parts
                .get(at + 1)
                .is_some_and(|inner| Self::from_moodle(inner).is_some());
            let is_moodle_export = has_moodle_folder && part.matches('-').count() >= 2;
            let is_file = at + 1 == parts.len() || (is_zip(part) && !is_moodle_export);
            let canvas = if is_file {
                Self::from_anonymous_canvas(part).or_else(|| Self::from_canvas(part))
            } else {
                None
            };
            if let Some(mut submitter) = canvas
                .or_else(|| Self::from_moodle(part))
                .or_else(|| Self::from_seat(part))
            {
                submitter.export = parts[..at].join("/");
                return Some(submitter);
            }
        }
        None
    }

    /// Whether only a platform writes such a name. Canvas's usual form may also be a student's own, such as
    /// `hw_1_2026_ada.replab`.
    pub(super) fn is_certain(&self) -> bool {
        self.file_id.is_none()
    }

    /// Whether `id` is a user ID of Canvas. A second number that may be a year suggests that the student named the file.
    pub(super) fn has_canvas_id(&self) -> bool {
        self.file_id
            .as_ref()
            .is_some_and(|number| !matches!(number.parse(), Ok(2000..=2099_u32)))
    }

    /// `anon_Xk3pQ_98765_hw.replab`, which Canvas writes with anonymous grading.
    fn from_anonymous_canvas(part: &str) -> Option<Self> {
        let words: Vec<&str> = part.split('_').filter(|word| *word != "LATE").collect();
        match words[..] {
            ["anon", id, "text.html" | "link.html"] => Some(Self::new("anon", id, None)),
            ["anon", id, file_id, _, ..] if is_number(file_id) => Some(Self::new("anon", id, None)),
            _ => None,
        }
    }

    /// `Ada Lovelace_4711_assignsubmission_file`, as a folder or as the start of a file's name.
    fn from_moodle(part: &str) -> Option<Self> {
        let (student, _) = part.split_once("_assignsubmission_")?;
        let (name, id) = student.rsplit_once('_')?;
        is_number(id).then(|| Self::new(name, id, None))
    }

    /// `ada.replab-seat`, the folder that a hosted class gives to the student with this login name.
    fn from_seat(part: &str) -> Option<Self> {
        let login = part.strip_suffix(SEAT_SUFFIX)?;
        Some(Self::new(login, login, None))
    }

    /// `lovelaceada_4711_98765_hw.replab`, with `LATE` before the numbers if it was late. The second number is the
    /// file's.
    fn from_canvas(part: &str) -> Option<Self> {
        let words: Vec<&str> = part.split('_').collect();
        let first_number = words.iter().position(|word| is_number(word))?;
        let (name, rest) = words.split_at(first_number);
        let name = match name {
            [name @ .., "LATE" | "late"] | name => name.join("_"),
        };
        // A text or a link that was submitted in place of a file has no second number.
        if let [id, kind @ ("text.html" | "link.html")] = rest {
            return Some(Self::new(&name, id, Some(kind)));
        }
        let [id, file_id, _, ..] = rest else { return None };

        // A second number of only two digits is more likely the month of a date.
        let is_canvas =
            is_number(file_id) && file_id.len() > 2 && !name.is_empty() && !name.contains(char::is_uppercase);
        is_canvas.then(|| Self::new(&name, id, Some(file_id)))
    }

    fn new(name: &str, id: &str, file_id: Option<&str>) -> Self {
        Self {
            name: name.trim().nfc().collect(),
            id: id.to_owned(),
            file_id: file_id.map(str::to_owned),
            export: String::new(),
        }
    }
}

pub(super) fn is_zip(path: &str) -> bool {
    path.to_lowercase().rsplit('.').next() == Some("zip")
}

fn is_number(word: &str) -> bool {
    !word.is_empty() && word.bytes().all(|byte| byte.is_ascii_digit())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn platforms_are_recognised_by_their_names() {
        for (path, expected) in [
            (
                "in/Ada Lovelace_4711_assignsubmission_file_/hw.replab",
                Some(("Ada Lovelace", "4711")),
            ),
            (
                "a.zip/Ada Lovelace_4711_assignsubmission_file/bob_12_3456_hw.replab",
                Some(("Ada Lovelace", "4711")),
            ),
            (
                "de_la Cruz_8_assignsubmission_file_hw.replab",
                Some(("de_la Cruz", "8")),
            ),
            ("in/lovelaceada_4711_98765_hw_2.replab", Some(("lovelaceada", "4711"))),
            (
                "lovelaceada_LATE_4711_98765_Bob_1_assignsubmission_file",
                Some(("lovelaceada", "4711")),
            ),
            ("o'neil--ann_late_4711_98765_hw-1.replab", Some(("o'neil--ann", "4711"))),
            (
                "in/lovelaceada_4711_98765_hw.zip/hw.replab",
                Some(("lovelaceada", "4711")),
            ),
            (
                "cs_145_2026_fall/Ada_7_assignsubmission_file/hw.replab",
                Some(("Ada", "7")),
            ),
            (
                "cs_145_2026_fall-Homework 1-77.zip/Ada_7_assignsubmission_file/hw.replab",
                Some(("Ada", "7")),
            ),
            ("anon_Xk3pQ_98765_hw.replab", Some(("anon", "Xk3pQ"))),
            ("LATE_anon_Xk3pQ_98765_hw.replab", Some(("anon", "Xk3pQ"))),
            ("bob_22_1234_h.zip/Eve_9_assignsubmission_file/h", Some(("bob", "22"))),
            ("bob_22_text.html", Some(("bob", "22"))),
            (
                "in/a.b.replab-seat/ben.replab-seat/bob_12_3456_hw.replab",
                Some(("a.b", "a.b")),
            ),
            ("hw_2026_12_26.replab", None),
            ("hw_20261226_1015.replab", None),
            ("in/ada_4711.replab", None),
        ] {
            let found = Submitter::from_path(path);
            assert_eq!(
                found.as_ref().map(|found| (found.name.as_str(), found.id.as_str())),
                expected,
                "{path}"
            );
        }
    }
}
