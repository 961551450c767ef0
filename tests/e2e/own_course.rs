//! `replab new`, and a teacher's own course from its folder to its start screen, progress and pages.

use std::fs;

use serde_json::Value;

use crate::e2e::pty::leave;
use crate::support::browser::{Browser, has_chromium};
use crate::support::env::{Backend, TestEnv};
use crate::support::phrases;
use crate::support::terminal::Terminal;

/// The exit code, and all that was printed.
fn run(env: &TestEnv, words: &[&str]) -> (i32, String) {
    let out = env.replab(words).current_dir(env.path()).output().unwrap();
    (
        out.status.code().unwrap(),
        String::from_utf8_lossy(&[out.stdout, out.stderr].concat()).into_owned(),
    )
}

fn assert_prints(env: &TestEnv, words: &[&str], code: i32, part: &str) {
    let (exit, text) = run(env, words);
    assert!(exit == code && text.contains(part), "{words:?} gave {exit}: {text}");
}

/// Writes a course folder, and returns its path.
fn course(env: &TestEnv, file: &str, lessons: &[(&str, &str)]) -> String {
    let dir = env.path().join("mon cours");
    fs::create_dir_all(&dir).unwrap();
    for (name, text) in lessons.iter().chain(&[("course.toml", file)]) {
        fs::write(dir.join(name), text).unwrap();
    }
    dir.to_str().unwrap().to_owned()
}

fn one_text(title: &str, text: &str) -> String {
    format!("title = '{title}'\nsummary = '{title}'\n[cluster]\nstandbys = 0\n[[step]]\nsay = '''\n{text}'''\n")
}

#[lab_test]
fn new_writes_a_lesson_and_a_course_and_never_overwrites() {
    let env = TestEnv::prepared(Backend::Process);
    assert_prints(&env, &["new", "é c/course.toml"], 2, "a course needs a lesson first");
    assert_prints(&env, &["new", "é c/10 \"b\".toml"], 0, "Wrote é c/10");
    assert_prints(&env, &["new", "é c/9-a.toml"], 0, "replab play 'é c/9-a.toml'");
    assert_prints(&env, &["check", "é c"], 2, "it has no course.toml");
    assert_prints(&env, &["new", "é c/course.toml"], 0, "replab --course 'é c'");
    let (code, text) = run(&env, &["check", "é c"]);
    assert!(code == 0 && text.matches(": no errors\n").count() == 3, "{text}");
    assert_prints(
        &env,
        &["list", "--course", "é c"],
        0,
        "Lessons\n09  A synchronous standby stops",
    );
    assert_prints(&env, &["play", "é c"], 2, "it is a course");
    assert_prints(&env, &["play", "7", "--course", "é c"], 2, "the course has no lesson 7");

    let file = env.path().join("é c/9-a.toml");
    fs::write(&file, "mine").unwrap();
    assert_prints(&env, &["new", "é c/9-a.toml"], 2, "already exists");
    assert_eq!(fs::read_to_string(file).unwrap(), "mine");
    assert_prints(&env, &["check", "é c"], 3, "é c/9-a.toml:1:");
    assert_prints(&env, &["new", "notes.txt"], 2, "ends in .toml");
}

#[lab_test(extended)]
fn the_new_lesson_plays_as_it_is() {
    let Some(env) = TestEnv::on(Backend::Process) else {
        return;
    };
    assert_prints(&env, &["new", "mine.toml"], 0, "Wrote");
    assert_prints(&env, &["play", "mine.toml", "--headless"], 0, " 0 failed");
}

#[lab_test(ci)]
fn a_course_is_no_consent_to_its_shell_steps() {
    let env = TestEnv::prepared(Backend::Process);
    let marker = env.path().join("ran");
    let lesson = format!(
        "{}[[step]]\ndo = 'shell p touch {}'",
        one_text("Shell", "Hello"),
        marker.display()
    );

    let dir = course(
        &env,
        "title = 'T'\n[[part]]\ntitle = 'P'\nlessons = '02-by-hand.toml'",
        &[("02-by-hand.toml", &lesson)],
    );
    assert_prints(&env, &["list", "--course", &dir], 0, "02  Shell");
    assert_prints(&env, &["check", &dir], 3, "--allow-shell");

    for words in [
        &["play", "2"][..],
        &["play", "by-hand"],
        &["class"],
        &["course", "site"],
    ] {
        assert_prints(
            &env,
            &[words, &["--course", dir.as_str()][..]].concat(),
            3,
            "--allow-shell",
        );
    }

    let mut terminal = Terminal::start(&env, &["--course", &dir], (80, 24));
    terminal.until_text(": Shell");
    terminal.keys("\r");
    terminal.until_text("--allow-shell");
    terminal.keys("q");
    assert!(terminal.exit() == 0 && !marker.exists());
}

#[lab_test(short)]
fn an_own_course_has_its_start_screen_its_order_and_its_progress() {
    let Some(env) = TestEnv::on(Backend::Process) else {
        return;
    };

    let [a, b, c] = ["Alpha", "Beta", "Gamma"].map(|name| one_text(name, &format!("Text of {name}")));
    let file = "title = 'Mon cours'\ncore = ['a', 'c']\n[[part]]\ntitle = 'Début'\nlessons = ['b.toml', 'a.toml', '07', 'c.toml']";
    let dir = course(&env, file, &[("a.toml", &a), ("b.toml", &b), ("c.toml", &c)]);
    let finish = |terminal: &mut Terminal, name: &str| {
        terminal.until_text(&format!("Text of {name}"));
        terminal.until_text(phrases::SPACE_CONTINUES);
        terminal.keys(" ");
        terminal.until_text("Finished");
    };
    let mut terminal = Terminal::start(&env, &["--course", &dir], (80, 24));

    terminal.until_text("replab  Mon cours");
    terminal.until_text("0 of 2 played");
    assert!(!terminal.text().contains("drill"), "this course has none");
    terminal.keys("\x1b[C");
    terminal.until_text("Début");
    terminal.until_text("Data loss in a failover");
    terminal.keys("\x1b[D");
    terminal.until_text(": Alpha");
    terminal.keys("\x1b[H");
    terminal.keys("\r");
    finish(&mut terminal, "Alpha");
    terminal.keys("N");
    finish(&mut terminal, "Gamma");
    terminal.keys("q");
    terminal.until_text(phrases::BACK_TO_START);
    terminal.keys("b");
    terminal.until_text("2 of 2 played");
    terminal.until_text(": Beta");
    terminal.keys("\r");
    finish(&mut terminal, "Beta");
    terminal.keys("N");
    terminal.until_text("Text of Alpha");
    leave(&env, &mut terminal);

    // A core lesson that is named on the command line continues on the core path, too.
    let mut terminal = Terminal::start(&env, &["play", "a", "--course", &dir], (80, 24));
    finish(&mut terminal, "Alpha");
    terminal.keys("N");
    terminal.until_text("Text of Gamma");
    leave(&env, &mut terminal);

    let moved = env.path().join("moved");
    fs::rename(&dir, &moved).unwrap();
    let played = |words: &[&str]| {
        let rows: Vec<Value> = serde_json::from_slice(&env.replab(words).output().unwrap().stdout).unwrap();
        rows.iter()
            .filter(|row| !row["progress"].is_null())
            .map(|row| row["name"].clone())
            .collect::<Vec<_>>()
    };

    assert_eq!(
        played(&["list", "--json", "--course", moved.to_str().unwrap()]),
        ["b", "a", "c"]
    );
    assert!(played(&["list", "--json"]).is_empty() && !env.dirs().state.join("progress.json").exists());
}

#[lab_test(extended)]
fn pages_have_the_title_language_and_direction_of_their_course() {
    if !has_chromium() {
        return;
    }
    let Some(env) = TestEnv::on(Backend::Process) else {
        return;
    };

    let arabic = "# النسخ المتماثل\n\ns2 يتبع الخادم s1 الآن.\n\n| الخادم | الدور |\n|---|--:|\n| p | رئيسي |\n\n\
                  [الدليل](https://www.postgresql.org/docs/) و [رابط](javascript:alert(1))";
    let file =
        "title = 'دورة <b>'\nlanguage = 'ar'\n[[part]]\ntitle = 'الأساسيات'\nlessons = ['7 #a?.toml', '9-b.toml']";
    let lessons = [one_text("الدرس الأول", arabic), one_text("Second", "In English.")];
    let dir = course(&env, file, &[("7 #a?.toml", &lessons[0]), ("9-b.toml", &lessons[1])]);
    assert_prints(&env, &["course", "site", "--course", &dir], 0, "index.html");
    let mut browser = Browser::start((1280, 720));
    browser.open(&format!("file://{}/site/index.html", env.path().display()));
    browser.until("document.documentElement.lang === 'ar' && document.dir === 'rtl' && document.title === 'دورة <b>'");
    browser.until_text("07 الدرس الأول");
    assert!(!browser.text().contains(env.path().to_str().unwrap()));
    browser.screenshot("own-course-index");
    browser.click(".part a");
    browser.until_text("يتبع");
    browser.until("document.body.classList.contains('plays')");

    // The sentence begins with s2, so from right to left s2 comes before s1, and s1 before the last word.
    let left_edges = "['s2', 's1', 'الآن'].map((word) => { \
        const [text, range] = [document.querySelector('article p').firstChild, new Range()]; \
        range.setStart(text, text.data.indexOf(word)); range.setEnd(text, text.data.indexOf(word) + word.length); \
        return range.getBoundingClientRect().left; })";
    let edges: Vec<f64> = serde_json::from_value(browser.eval(left_edges)).unwrap();
    assert!(edges[0] > edges[1] && edges[1] > edges[2], "{edges:?}");
    assert_eq!(
        browser.eval("[...document.querySelectorAll('article a')].join()"),
        "https://www.postgresql.org/docs/"
    );
    assert_eq!(
        browser.eval("document.querySelectorAll('article :is(th, td)').length"),
        4
    );
    browser.screenshot("own-course-arabic");
    browser.click("#onward");
    browser.until_text("In English.");
    assert_eq!(browser.eval("document.querySelector('article').dir"), "ltr");
}

#[lab_test]
fn pages_that_replab_did_not_write_are_kept() {
    let Some(env) = TestEnv::on(Backend::Process) else {
        return;
    };
    let file = "title = 'C'\npart = [{ title = 'P', lessons = 'l.toml' }]";
    let dir = course(&env, file, &[("l.toml", &one_text("T", "Hello."))]);
    let site = env.path().join("site");
    fs::create_dir(&site).unwrap();
    for name in ["index.html", "index.backup-1.html", "l.html"] {
        fs::write(site.join(name), name).unwrap();
    }

    let command = ["course", "site", "--course", &dir];
    assert_prints(&env, &command, 0, "index.backup-2.html");
    assert_eq!(run(&env, &command).0, 0);

    let backups = ["index.backup-2.html", "index.backup-1.html", "l.backup-1.html"];
    assert_eq!(
        backups.map(|name| fs::read_to_string(site.join(name)).unwrap()),
        ["index.html", "index.backup-1.html", "l.html"]
    );
    assert_eq!(
        fs::read_dir(&site).unwrap().count(),
        6,
        "replab's own pages get no backup"
    );

    // A report embeds the same player as a lesson's page.
    let report = ["replay", "site/l.replab", "--headless", "--report", "site/index.html"];
    assert_eq!(run(&env, &report).0, 0);
    let report = fs::read_to_string(site.join("index.html")).unwrap();
    assert_eq!(run(&env, &command).0, 0);
    assert_eq!(fs::read_to_string(site.join("index.backup-3.html")).unwrap(), report);
}
