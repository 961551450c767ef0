//! A whole term, with the commands of docs/teaching/hosting.md.

use std::collections::BTreeMap;
use std::fs;
use std::process::Command;

use serde_json::json;

use super::class::{QUIZ, finish_quiz, grade, open_lesson};
use super::env_and_image;
use crate::support::hosting::class::Class;
use crate::support::hosting::tab::Tab;
use crate::support::hosting::{docker, output_of, repository_file, wait_until};
use crate::support::phrases;
use crate::support::skip::require_privileged;

/// As a German Excel saves it, in Windows-1252. Line 7 has an invalid login name.
const EXCEL_LIST: &[u8] =
    b"Datenbanken II;;\r\n;;\r\nName;Benutzername;Gruppe\r\nLovelace, Ada;ada;A\r\nM\xfcller, Ben;ben;B\r\n\
    Dan;0042;B\r\nJ\xfcrgen;j\xfcrgen;A\r\nGrace Hopper;grace;\r\n";

const HOMEWORK: &str = r#"
title = "Stopping a standby"
summary = "A question, a task and another question."
cluster.standbys = 1
step = [
    { chapter = "One", ask = "Is a standby a backup?", choices = ["Yes", "No"], answer = 2, why = "It repeats mistakes." },
    { chapter = "Two", task = "Stop the standby.", goal = "streaming = 0", hint = "Use the prompt.", points = 2 },
    { solution = 1, do = "stop s1" },
    { chapter = "Three", ask = "Do commits wait now?", choices = ["Yes", "No"], answer = 2, why = "It is asynchronous.", points = 4 },
]
"#;

const EXPECTED_GRADEBOOK: &str = "Student,ID,SIS Login ID,Section,Week 1\r\n\
    0042,,0042,,0\r\nada,,ada,,7\r\nben,,ben,,1\r\ncleo,,cleo,,0\r\n\
    o'neil+db@uni.example,,o'neil+db@uni.example,,6\r\n";

const LATECOMER: &str = "o'neil+db@uni.example";

struct Term {
    class: Class,
    passwords: BTreeMap<String, String>,
}

impl Term {
    fn set_due_date(&self, due: &str) {
        let course = format!(
            "title = 'Databases II'\nattempt = 'first-answer'\nextends_built_in = true\n\
             [[part]]\ntitle = 'Week 1'\nlessons = ['homework.toml']\ndue = '{due}'\n\
             [[part]]\ntitle = 'Practice'\nlessons = ['quiz.toml', '73']\nseed = 4\n"
        );
        fs::write(self.class.file("course/course.toml"), course).unwrap();
    }

    fn enrol(&mut self, command: &str) {
        for line in self.class.as_in_manual(command).lines() {
            let (name, password) = line.split_once(',').unwrap();
            self.passwords.insert(name.to_owned(), password.to_owned());
        }
    }

    fn log_in(&self, name: &str) -> Tab {
        let tab = Tab::new(&[]);
        tab.log_in(&self.class.url(), name, &self.passwords[name]);
        tab
    }

    fn assert_grades(&self) {
        let table = self.class.as_in_manual("docker compose run --rm grade");
        let gradebook = self.class.file("grades/gradebook.csv");
        assert_eq!(fs::read_to_string(&gradebook).unwrap(), EXPECTED_GRADEBOOK, "{table}");
        assert!(table.contains("1/7 (+6 late)") && !table.contains('!'), "{table}");
        fs::remove_file(gradebook).unwrap();
    }
}

fn answer_first_question(tab: &Tab, choice: &str) {
    open_lesson(tab, "76");
    tab.until_text("Is a standby a backup?");
    tab.keys(choice);
    tab.until_text("It repeats mistakes");
    tab.keys(" ");
    tab.until_text(phrases::HINT_OFFER);
}

fn solve_task(tab: &Tab) {
    tab.until_text(phrases::HINT_OFFER);
    tab.keys(":");
    tab.keys("stop s1\r");
    tab.until_text("Do commits wait now?");
}

fn finish_with_total(tab: &Tab, total: &str) {
    tab.until_text("Do commits wait now?");
    tab.keys("2");
    tab.until_text("It is asynchronous");
    tab.keys(" ");
    tab.until_text("Finished");
    tab.keys("q");
    tab.until_text("Quit?");
    tab.keys("b");
    until_total(tab, total);
}

fn until_total(tab: &Tab, total: &str) {
    tab.until_text(&format!("You have {total} points"));
}

/// Looks for a text beside this lesson in the start screen's list, and goes back.
fn until_listed(tab: &Tab, number: &str, text: &str) {
    tab.until_text(phrases::OPEN_SANDBOX);
    tab.keys(number);
    tab.until_text(text);
    tab.keys("\x7f");
}

fn resume(tab: &Tab, number: &str) {
    tab.keys(number);
    tab.keys("\r");
    tab.until_text(phrases::RESUME_LESSON);
    tab.browser().screenshot("term-resume");
    tab.keys("y");
}

#[lab_test(extended, browses)]
fn a_term_ends_with_the_expected_grades() {
    if !require_privileged(rustix::process::geteuid().is_root(), "backing up a class needs root") {
        return;
    }
    let Some((env, image)) = env_and_image("class") else {
        return;
    };
    let mut term = Term {
        class: Class::new(env.path(), &image, &[]),
        passwords: BTreeMap::new(),
    };
    fs::write(env.path().join(".env"), "TEACHERS=Grace\n").unwrap();
    fs::write(term.class.file("students.csv"), EXCEL_LIST).unwrap();
    fs::write(term.class.file("course/homework.toml"), HOMEWORK).unwrap();
    fs::write(term.class.file("course/quiz.toml"), QUIZ).unwrap();
    term.set_due_date("2099-07-03 18:00 Europe/Berlin");
    term.enrol("docker compose run --rm enrol");
    term.class.as_in_manual("docker compose up -d");
    term.class.wait_for_hub();
    assert!(
        term.class
            .as_in_manual("docker compose logs hub | grep students.csv")
            .contains("line 7")
    );

    // Two students join late, while Ada is working. The second export has neither Dan nor the teacher.
    let ada = term.log_in("ada");
    ada.until_text("due Fri 3 Jul 2099, 18:00 CEST");
    answer_first_question(&ada, "2");
    term.enrol("docker compose run --rm enrol cleo");
    let export = format!("First name,Username,Role\nAda,ada,Student\nSandi,{LATECOMER},Student\nBen,ben,Student\n");
    fs::write(term.class.file("export.csv"), export).unwrap();
    term.enrol("docker compose run --rm enrol --from export.csv");
    wait_until("the hub knows the new students", || {
        term.class.file(&format!("hand-ins/{LATECOMER}.replab-seat")).exists()
    });
    solve_task(&ada);

    // Ada's seat crashes, and the teacher corrects the lesson's title, a chapter and a text.
    docker(&["kill", &term.class.seat("ada")]);
    let corrected = HOMEWORK
        .replace("Stopping a", "Stopping the")
        .replace("Three", "Third")
        .replace("mistakes.", "mistakes, too.");
    fs::write(term.class.file("course/homework.toml"), corrected).unwrap();
    reconnect_through_a_starting_proxy(&ada);
    until_total(&ada, "3 of 7");
    resume(&ada, "76");
    finish_with_total(&ada, "7 of 7");
    open_lesson(&ada, "77");
    finish_quiz(&ada, "2");
    drop(ada);

    // The hub is restarted during Ben's lesson, and he comes back after the deadline.
    let ben = term.log_in("ben");
    answer_first_question(&ben, "2");
    term.class.as_in_manual("docker compose restart");
    term.set_due_date(&jiff::Timestamp::now().to_string());
    term.class
        .as_in_manual("docker compose exec hub replab check /class/course");
    ben.reconnect();
    ben.browser()
        .until("document.readyState === 'complete' && !!window.login_submit");
    ben.submit_login("ben", &term.passwords["ben"]);
    until_total(&ben, "1 of 7");
    resume(&ben, "76");
    solve_task(&ben);
    finish_with_total(&ben, "1 of 7");
    ben.keys("76");
    ben.until_text("You earned 6 points");
    ben.browser().screenshot("term-start");
    work_with_an_extension(&term);
    grade_with_another_extensions_file(&term);
    term.assert_grades();
    ben.open(&format!("file://{}", term.class.file("grades/grades.html").display()));
    ben.browser().screenshot("term-grades");
    drop(ben);

    restore_without_owners(&term);
}

/// A real proxy lacks its routes for less than a second, so its 404 is imitated. The page must ask again before it reloads.
fn reconnect_through_a_starting_proxy(tab: &Tab) {
    tab.browser().eval(
        "const realFetch = window.fetch;
         let requests = 0;
         window.fetch = async (...request) => {
           sessionStorage.requests = ++requests;
           return requests === 1 ? new Response('', { status: 404 }) : realFetch(...request);
         };",
    );
    tab.reconnect();
    tab.browser().until("sessionStorage.requests > 1");
}

/// The student's own screen only knows the general due date. Their second answer doesn't count, and they get no notes.
fn work_with_an_extension(term: &Term) {
    let extension =
        format!("[[extension]]\nstudent = \"{LATECOMER}\"\npart = 'Week 1'\ndue = '2099-07-03 9:00 PM US/Eastern'");
    fs::write(term.class.file("teacher/extensions.toml"), extension).unwrap();

    let tab = term.log_in(LATECOMER);
    answer_first_question(&tab, "1");
    solve_task(&tab);
    finish_with_total(&tab, "0 of 7");
    answer_first_question(&tab, "2");
    tab.open(&format!("{}/hub/user-redirect/?arg=notes", term.class.url()));
    tab.until_text(phrases::HINT_OFFER);
}

/// The file that the teacher names replaces the default one, so the latecomer's work is late.
fn grade_with_another_extensions_file(term: &Term) {
    let extension = "[[extension]]\nstudent = 'ada'\npart = 'Week 1'\ndue = 2099-07-03T00:00:00Z";
    fs::write(term.class.file("teacher/other.toml"), extension).unwrap();

    let arguments = ["run", "--rm", "-T", "grade", "--extensions", "/teacher/other.toml"];
    assert!(term.class.compose(&arguments).status().unwrap().success());

    let gradebook = fs::read_to_string(term.class.file("grades/gradebook.csv")).unwrap();
    assert_eq!(gradebook, EXPECTED_GRADEBOOK.replace(",,6\r\n", ",,0\r\n"));
}

fn restore_without_owners(term: &Term) {
    let class = &term.class;
    class.as_in_manual("docker compose down");
    class.as_in_manual("(umask 077; tar --backup=numbered -czf class-backup.tar.gz class .env)");
    class.as_in_manual("mv class class-before-restore");
    class.as_in_manual("tar -xzf class-backup.tar.gz");
    output_of(Command::new("chown").args(["-R", "root:root"]).arg(class.file("")));
    let too_early = class.compose(&["run", "--rm", "grade"]).output().unwrap();
    assert_eq!(too_early.status.code(), Some(2));

    class.up();
    term.assert_grades();
    let ada = term.log_in("ada");
    until_total(&ada, "7 of 7");
    until_listed(&ada, "76", "1 of 1 played");
    answer_first_question(&ada, "1");
    term.assert_grades();
}

#[lab_test(extended, browses)]
fn files_of_the_last_release_keep_their_progress_and_grades() {
    let Some((env, image)) = env_and_image("class") else {
        return;
    };
    let class = Class::new(env.path(), &image, &["ada"]);
    let copy = r#"mkdir -p homes/ada/.local hand-ins/ada.replab-seat &&
        cp -r "$0/course" . && cp -r "$0/state" homes/ada/.local && cp "$0/drill.replab" hand-ins/ada.replab-seat"#;
    let released = repository_file("tests/released/e77a63f5/homework");
    output_of(
        Command::new("sh")
            .args(["-c", copy])
            .arg(released)
            .current_dir(class.file("")),
    );
    class.up();

    assert_eq!(grade(&class), json!([["ada", 4]]));
    let ada = class.log_in("ada");
    until_listed(&ada, "1", "4/4 pts");
    open_lesson(&ada, "1");
    ada.keys("q");
    ada.until_text("Quit?");
    ada.keys("b");
    ada.run_in_shell("REPLAB_HAND_INS= replab play 1");
    ada.until_text("\"Catch up\"");
}
