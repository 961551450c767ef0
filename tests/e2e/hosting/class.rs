//! A class on one server, with the students in Chromium.

use std::fs;
use std::path::Path;
use std::process::Command;

use serde_json::{Value, json};

use super::env_and_image;
use crate::e2e::pty::learner::{self, Act};
use crate::support::hosting::class::{Class, password_of};
use crate::support::hosting::tab::Tab;
use crate::support::hosting::{docker, output_of, wait_until};
use crate::support::phrases::{self, fill};
use crate::support::screen::text_number;

const COURSE: &str = r#"
title = "Databases II"
[[part]]
title = "Week 1"
lessons = ["02", "quiz.toml"]
"#;

pub(super) const QUIZ: &str = r#"
title = "A quiz"
summary = "One question."
[cluster]
standbys = 1
[[step]]
ask = "Which server accepts writes?"
choices = ["s1", "p"]
answer = 2
why = "A standby only reads."
"#;

pub(super) fn write_course(folder: &Path) {
    fs::create_dir_all(folder).unwrap();
    fs::write(folder.join("course.toml"), COURSE).unwrap();
    fs::write(folder.join("quiz.toml"), QUIZ).unwrap();
}

/// Opens the lesson with this number from the start screen.
pub(super) fn open_lesson(tab: &Tab, number: &str) {
    tab.until_text(phrases::OPEN_SANDBOX);
    tab.keys(number);
    tab.keys("\r");
    tab.until("the first text", text_number);
}

pub(super) fn finish_quiz(tab: &Tab, answer: &str) {
    tab.until_text("Which server accepts writes?");
    tab.keys(answer);
    tab.until_text("A standby only reads");
    tab.keys(" ");
    tab.until_text("Finished");
}

pub(super) fn grade(class: &Class) -> Value {
    points(&output_of(
        &mut class.compose(&["run", "--rm", "-T", "grade", "--json"]),
    ))
}

/// The name and the points of each student in the JSON of `grade`. No hand-in may be cut off.
pub(super) fn points(grades: &str) -> Value {
    assert!(!grades.contains("damaged_file"), "{grades}");
    let grades: Value = serde_json::from_str(grades).expect(grades);
    let students = grades["students"].as_array().unwrap().iter();
    students
        .map(|row| json!([row["platform_name"], row["points"]]))
        .collect()
}

/// Runs a script in a student's seat, as the student could in a shell.
fn in_seat(class: &Class, student: &str, script: &str) -> String {
    docker(&["exec", &class.seat(student), "bash", "-c", script])
}

/// A seat reaches only the other's proxy, which sends it to the login page.
fn assert_is_isolated(class: &Class, student: &str, other: &str) {
    let address = in_seat(class, other, "hostname -i");
    let listening = in_seat(
        class,
        other,
        r#"awk '$4 == "0A" { print substr($2, 10) }' /proc/net/tcp"#,
    );
    let ports: Vec<u16> = listening
        .lines()
        .map(|port| u16::from_str_radix(port, 16).unwrap())
        .collect();
    assert!(ports.len() >= 4, "no lab runs: {ports:?}");

    let is_open = |port: &&u16| {
        in_seat(
            class,
            student,
            &format!("echo >/dev/tcp/{address}/{port} && echo open; :"),
        ) == "open"
    };
    assert_eq!(ports.iter().filter(is_open).collect::<Vec<_>>(), [&8888]);

    let request = format!("curl -s -o /dev/null -w '%{{http_code}}' http://{address}:8888/user/{other}");
    assert_eq!(in_seat(class, student, &format!("{request}/")), "302");
    assert_eq!(
        in_seat(class, student, &format!("{request}/ws -H 'Upgrade: websocket'")),
        "403"
    );

    let seat: Value = serde_json::from_str(&docker(&["inspect", &class.seat(student)])).unwrap();
    let mounts = seat[0]["Mounts"].as_array().unwrap();
    let mut sources: Vec<&str> = mounts.iter().map(|mount| mount["Source"].as_str().unwrap()).collect();
    sources.sort_unstable();
    let own = [
        "course",
        &format!("hand-ins/{student}.replab-seat"),
        &format!("homes/{student}"),
    ]
    .map(|name| class.file(name));
    assert_eq!(sources, own.each_ref().map(|path| path.to_str().unwrap()));

    let limits = &seat[0]["HostConfig"];
    assert_eq!(limits["Memory"], 512 << 20);
    assert_eq!(limits["CpuQuota"], limits["CpuPeriod"]);
    assert_eq!(limits["PidsLimit"], 256);
    assert_eq!(
        in_seat(class, student, "awk '/^CapBnd/ { print $2 + 0 }' /proc/self/status"),
        "0"
    );

    let network = seat[0]["HostConfig"]["NetworkMode"].as_str().unwrap();
    let network: Value = serde_json::from_str(&docker(&["network", "inspect", network])).unwrap();
    assert_eq!(network[0]["Internal"], true);
    let bridge = format!("br-{:.12}", network[0]["Id"].as_str().unwrap());
    let addresses_of_server = output_of(Command::new("ip").args(["-4", "address", "show", &bridge]));
    assert_eq!(addresses_of_server, "");
}

#[lab_test(extended, servers = 12, browses)]
fn two_students_play_and_the_teacher_grades_both() {
    let Some((env, image)) = env_and_image("class") else {
        return;
    };
    let class = Class::new(env.path(), &image, &["ada", "4711"]);
    write_course(&class.file("course"));
    class.up();

    let ben = Tab::new(&[]);
    ben.log_in(&class.url(), "4711", &password_of("ada"));
    ben.until_text("Invalid username or password");
    ben.browser().screenshot("hub-login");
    ben.submit_login("4711", &password_of("4711"));
    ben.until_text("Databases II");
    ben.browser().screenshot("seat-start");
    open_lesson(&ben, "2");

    // A phone begins the name with a capital.
    let ada = class.log_in("Ada");
    ada.until_text("Databases II");
    ada.resize((80, 24));
    open_lesson(&ada, "1");
    let ada = learner::play_on(ada, "02", 18, &[("host=$P_HOST", &[Act::Reload])]);

    assert_is_isolated(&class, "ada", "4711");
    assert_is_isolated(&class, "4711", "ada");
    for (tab, other) in [(&ada, "4711"), (&ben, "ada")] {
        tab.open(&format!("{}/user/{other}/", class.url()));
        tab.until_text("403 :");
        tab.open(&class.url());
    }
    finish_quiz(&ben, "1");

    ada.until_text(phrases::FINISHED);
    ada.keys("y");
    ada.until_text("asked the terminal to copy");
    ada.browser().screenshot("seat-lesson");
    ada.browser().call(
        "Browser.grantPermissions",
        json!({"permissions": ["clipboardReadWrite"]}),
    );
    ada.browser()
        .until("navigator.clipboard.readText().then((text) => window.copied = text), window.copied?.length > 0");

    // Both labs still run.
    output_of(&mut class.compose(&["stop"]));
    assert_eq!(grade(&class), json!([["4711", 0], ["ada", learner::full_points("02")]]));
    assert!(class.file("grades/grades.csv").is_file());
}

#[lab_test(extended, browses)]
fn work_survives_a_new_login_the_hub_and_the_culler() {
    let Some((env, image)) = env_and_image("class") else {
        return;
    };
    let mut class = Class::new(env.path(), &image, &["ada", "ben"]);
    class.settings.push(("MAX_SEATS", "1".to_owned()));
    write_course(&class.file("course"));
    let mut certificate = Command::new("openssl");
    certificate.args("req -x509 -newkey rsa:2048 -nodes -subj /CN=hub -out tls.crt -keyout tls.key".split(' '));
    output_of(certificate.current_dir(class.file("")));
    class.up();

    let ada = class.log_in("ada");
    open_lesson(&ada, "2");
    ada.until_text("Which server accepts writes?");
    drop(ada);

    let ben = class.log_in("ben");
    ben.until_text("Active user limit exceeded");
    drop(ben);

    // Seats outlive a crash of the hub.
    output_of(&mut class.compose(&["kill", "hub"]));
    class.up();
    let ada = class.log_in("ada");
    finish_quiz(&ada, "2");

    // The new setting restarts the hub, which stops all seats.
    class.settings.push(("IDLE_MINUTES", "0.5".to_owned()));
    class.up();
    assert!(!class.has_seat("ada"));
    ada.log_in(&class.url(), "ada", &password_of("ada"));
    ada.until_text(&fill(phrases::LESSONS_PLAYED, &["1", "2"]));

    // The tab stays open, with a lab whose clock keeps running.
    open_lesson(&ada, "2");
    wait_until("the idle seat is stopped", || !class.has_seat("ada"));
    ada.reconnect();
    ada.until_text(&fill(phrases::LESSONS_PLAYED, &["1", "2"]));

    assert_eq!(in_seat(&class, "ada", "ls .local/state/replab/labs"), "");
    assert_eq!(grade(&class), json!([["ada", 1], ["ben", 0]]));
}

#[lab_test(extended, browses)]
fn restart_applies_a_new_list_of_students() {
    // Docker allows no @ in the name of a container.
    const LATECOMER: &str = "ben.o_k@uni.example";
    let Some((env, image)) = env_and_image("class") else {
        return;
    };
    let class = Class::new(env.path(), &image, &["ada"]);
    write_course(&class.file("course"));
    class.up();

    let too_early = class.compose(&["run", "--rm", "-T", "grade"]).output().unwrap();
    assert_eq!(too_early.status.code(), Some(2));
    assert!(!String::from_utf8_lossy(&too_early.stderr).contains("--hand-in"));

    let tab = class.log_in("ada");
    open_lesson(&tab, "2");
    finish_quiz(&tab, "2");

    let list = format!("{LATECOMER};{}\n", password_of(LATECOMER));
    fs::write(class.file("students.csv"), list).unwrap();
    output_of(&mut class.compose(&["restart"]));
    class.wait_for_hub();
    assert!(!class.has_seat("ada"));

    tab.log_in(&class.url(), "ada", &password_of("ada"));
    tab.until_text("Invalid username or password");
    tab.submit_login(LATECOMER, &password_of(LATECOMER));
    open_lesson(&tab, "2");
    finish_quiz(&tab, "1");

    output_of(&mut class.compose(&["stop"]));
    assert_eq!(grade(&class), json!([["ada", 1], [LATECOMER, 0]]));
}
