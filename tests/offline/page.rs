//! A recording as a page for a browser: what is in it, and how large it is. tests/e2e/browser.rs plays it.
//!
//! With `REPLAB_ALL_PAGES=1` and `--nocapture`, they export every lesson, and print the average size of a page.

use std::fs;
use std::path::Path;
use std::sync::Mutex;

use replab::app::page::{SHADES, SIZE, render_recording_page};
use replab_lab::Lab;
use replab_lesson::script::{Script, StepKind};
use replab_recording::{RecordingIndex, read_header, shipped};
use replab_scenario::SHIPPED;

use crate::support::recordings::messages;

/// What a lesson may take on average, in bytes.
const BYTES: usize = 60_000;

fn exported(recording: &[u8]) -> (Lab, String) {
    let (reel, end) = RecordingIndex::load(recording).unwrap();
    (end, render_recording_page(&reel, recording, SIZE, SHADES).unwrap())
}

/// The letters and digits of a page without its tags, or of a line of Markdown.
fn letters(text: &str) -> String {
    text.chars().filter(|c| c.is_alphanumeric()).collect()
}

fn read(page: &str) -> String {
    let texts = page
        .split('<')
        .filter_map(|tag| Some(tag.split_once('>')?.1))
        .collect::<String>();
    let signs = ["&lt;", "&gt;", "&amp;", "&quot;", "&#x27;"];
    letters(&signs.iter().fold(texts, |text, sign| text.replace(sign, "")))
}

/// All that a learner reads in a lesson.
fn texts(script: &Script) -> Vec<&str> {
    let mut all = Vec::new();
    for step in &script.steps {
        match &step.kind {
            StepKind::Say(text) | StepKind::Observe(text) | StepKind::Task(text) => all.push(text.as_str()),
            StepKind::Ask(ask) => {
                all.extend([ask.text.as_str(), ask.why.as_str()]);
                all.extend(ask.choices.iter().map(String::as_str));
            }
            _ => {}
        }
    }
    all
}

/// Every twentieth lesson: all of them take half a minute.
#[test]
fn page_has_all_lesson_text_and_is_self_contained() {
    let step = if std::env::var_os("REPLAB_ALL_PAGES").is_some() {
        1
    } else {
        20
    };
    export(SHIPPED.iter().map(|(name, _)| *name).step_by(step));
}

fn export(names: impl Iterator<Item = &'static str> + Send) {
    let dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/recordings");
    let left = Mutex::new(names);
    let sizes = Mutex::new(Vec::new());
    let export_some = || {
        loop {
            let next = left.lock().unwrap().next();
            let Some(name) = next else { return };
            let (end, page) = exported(&fs::read(dir.join(format!("{name}.replab"))).unwrap());

            // A recipe links to a manual, which loads nothing, and its commands may have a URL as text.
            let unlinked = page.replace("<a href=\"https://", "");
            for outside in ["=\"http", "='http", "src=", "url(", "@import", "<link"] {
                assert!(!unlinked.contains(outside), "{name} has {outside}");
            }

            let words = read(&page);
            for line in texts(end.script().unwrap()).iter().flat_map(|text| text.lines()) {
                let line = line.trim_start_matches(|c: char| c.is_ascii_digit() || c == '.');
                assert!(words.contains(&letters(line)), "{name} lacks: {line}");
            }

            sizes.lock().unwrap().push(page.len());
        }
    };

    std::thread::scope(|scope| {
        scope.spawn(export_some);
        export_some();
    });
    let sizes = sizes.into_inner().unwrap();
    let average = sizes.iter().sum::<usize>() / sizes.len();
    println!(
        "{} pages have {average} bytes on average, the largest {}",
        sizes.len(),
        sizes.iter().max().unwrap()
    );
    assert!(average <= BYTES, "a page has {average} bytes on average");
}

#[test]
fn page_of_a_shell_lesson_has_a_transcript_and_links() {
    let recording = fs::read(Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/recordings/02-by-hand.replab")).unwrap();
    let (_, page) = exported(&recording);
    let (_, after_command) = page.split_once("<kbd>p$ pg_ctl reload</kbd>").unwrap();
    assert!(
        after_command
            .replace('\n', "")
            .starts_with("</pre><pre><samp>server signaled</samp>"),
        "{after_command:.200}"
    );
    assert!(page.contains("href=\"https://www.postgresql.org/docs/current/app-pgbasebackup.html\""));
    assert!(page.contains("<summary>Set up synchronous replication</summary>"));
}

/// A shipped recording in which the user chose other names.
fn renamed(lesson: &str, from: &str, to: &str) -> Vec<u8> {
    let (_, recording_bytes) = shipped::find_shipped_recording(lesson).unwrap();
    let (mut header, _) = read_header(recording_bytes).unwrap();
    header.title = Some(to.to_owned());

    let edited = messages(recording_bytes).map(|(at, msg)| {
        let text = serde_json::to_string(&msg).unwrap().replace(from, to);
        (at, serde_json::from_str(&text).unwrap())
    });
    crate::support::recordings::encode(&header, &edited.collect::<Vec<_>>())
}

#[test]
fn user_chosen_names_are_escaped() {
    let evil = "</script><script>alert(1)</script><img onerror=alert(2)>";
    let (end, page) = exported(&renamed("01", "greeting", evil));
    assert!(end.shared.sql_results.len() > 1, "its SQL was heard");
    assert!(
        page.contains("CREATE TABLE &lt;/script&gt;&lt;script&gt;alert(1)"),
        "the statement is there"
    );
    assert!(!page.contains("<script>alert") && !page.contains("<img"));
    assert_eq!(page.matches("<script").count(), 2, "the animation and the player");
    assert_eq!(page.matches("</script>").count(), 2);
}
