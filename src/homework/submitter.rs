//! Who has handed a file in. A course platform knows that, and writes it into the names of the folders or files that it exports.

use unicode_normalization::UnicodeNormalization as _;

/// The names that replab's own instructions show after `--name`, and that of a hand-in without one.
const PLACEHOLDER_NAMES: [&str; 4] = ["your name", "their name", "name", "(no name)"];

/// Whether a name was copied from the instructions, and so identifies nobody.
pub fn is_placeholder_name(name: &str) -> bool {
    PLACEHOLDER_NAMES.contains(&name.trim().to_lowercase().as_str())
}

/// A student as a course platform names them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Submitter {
    pub name: String,
    /// Moodle's participant number in this assignment, or Canvas's user ID.
    pub id: String,
}

impl Submitter {
    /// The outermost name of a platform in a path counts: students choose the inner ones.
    pub(super) fn from_path(path: &str) -> Option<Self> {
        path.split(['/', '\\']).find_map(|part| Self::from_canvas(part).or_else(|| Self::from_moodle(part)))
    }

    /// `Ada Lovelace_4711_assignsubmission_file`, as a folder or as the start of a file's name.
    fn from_moodle(part: &str) -> Option<Self> {
        let (student, _) = part.split_once("_assignsubmission_")?;
        let (name, id) = student.rsplit_once('_')?;
        is_number(id).then(|| Self::new(name, id))
    }

    /// `lovelaceada_4711_98765_hw.replab`, with `LATE` before the numbers if it was late. The second number is the file's.
    fn from_canvas(part: &str) -> Option<Self> {
        let words: Vec<&str> = part.split('_').collect();
        let (name, rest) = words.split_at(words.iter().position(|word| is_number(word))?);
        let name = match name {
            [name @ .., "LATE" | "late"] | name => name.join("_"),
        };
        let [id, file_id, _, ..] = rest else { return None };
        // The month of a date has two digits.
        let is_canvas =
            is_number(file_id) && file_id.len() > 2 && !name.is_empty() && !name.contains(char::is_uppercase);
        is_canvas.then(|| Self::new(&name, id))
    }

    fn new(name: &str, id: &str) -> Self {
        Self { name: name.trim().nfc().collect(), id: id.to_owned() }
    }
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
            ("in/Ada Lovelace_4711_assignsubmission_file_/hw.replab", Some(("Ada Lovelace", "4711"))),
            ("a.zip/Ada Lovelace_4711_assignsubmission_file/bob_12_3456_hw.replab", Some(("Ada Lovelace", "4711"))),
            ("de_la Cruz_8_assignsubmission_file_hw.replab", Some(("de_la Cruz", "8"))),
            ("in/lovelaceada_4711_98765_hw_2.replab", Some(("lovelaceada", "4711"))),
            ("lovelaceada_LATE_4711_98765_Bob_1_assignsubmission_file", Some(("lovelaceada", "4711"))),
            ("o'neil--ann_late_4711_98765_hw-1.replab", Some(("o'neil--ann", "4711"))),
            ("hw_2026_12_26.replab", None),
            ("hw_20261226_1015.replab", None),
            ("in/ada_4711.replab", None),
        ] {
            let expected = expected.map(|(name, id)| Submitter::new(name, id));
            assert_eq!(Submitter::from_path(path), expected, "{path}");
        }
    }
}
