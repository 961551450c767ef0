//! `docs/learning/course`, its entries in `docs/SUMMARY.md` and the cheat sheet are generated from the lessons.
//! `REPLAB_BLESS=1 cargo test --test model handbook` regenerates them.

use std::fs;
use std::path::Path;

use pages::{cheat_sheet, contents, page, summary_with_lessons};
use replab_scenario::course::BUILT_IN;

mod pages;

/// The book's table of contents, relative to the lesson pages.
const SUMMARY: &str = "../../SUMMARY.md";

#[test]
fn handbook_is_up_to_date() {
    let dir = Path::new(crate::ROOT).join("docs/learning/course");
    let bless = std::env::var_os("REPLAB_BLESS").is_some();
    let lessons = BUILT_IN.read_for_listing().unwrap();
    let mut pages = vec![("README.md".to_owned(), contents(&lessons))];
    pages.extend(
        lessons
            .iter()
            .map(|lesson| (format!("{}.md", lesson.script.name), page(lesson))),
    );
    pages.push(("../cheat-sheet.md".to_owned(), cheat_sheet(&lessons)));
    let summary = fs::read_to_string(dir.join(SUMMARY)).unwrap();
    pages.push((SUMMARY.to_owned(), summary_with_lessons(&summary, &lessons)));

    let mut there: Vec<String> = Vec::new();
    for entry in fs::read_dir(&dir).unwrap() {
        there.push(entry.unwrap().file_name().into_string().unwrap());
    }

    for gone in there.iter().filter(|file| pages.iter().all(|(name, _)| name != *file)) {
        assert!(bless, "docs/learning/course/{gone} belongs to no lesson");
        fs::remove_file(dir.join(gone)).unwrap();
    }

    for (name, text) in pages {
        let path = dir.join(&name);
        if bless {
            fs::write(&path, &text).unwrap();
        }
        let is = fs::read_to_string(&path).unwrap_or_default();
        assert!(
            is == text,
            "docs/learning/course/{name} is out of date: REPLAB_BLESS=1 cargo test --test model handbook"
        );
    }
}
