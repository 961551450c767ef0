//! What a teacher can do in a hosted class, and what not.

use std::fs;

use serde_json::Value;

use super::class::{finish_quiz, open_lesson, write_course};
use super::env_and_image;
use crate::e2e::pty::lecture::prompt_on;
use crate::support::hosting::class::{Class, password_of};
use crate::support::hosting::tab::Tab;
use crate::support::hosting::wait_until;
use crate::support::phrases;

/// The status of a request to the hub's API, from one of the hub's pages.
fn api_status(tab: &Tab, method: &str, path: &str) -> Value {
    tab.browser().eval(&format!(
        "var request = new XMLHttpRequest(); request.open('{method}', '/hub/api/{path}?_xsrf=' + jhdata.xsrf_token, false);
         request.send(); request.status"
    ))
}

#[lab_test(extended, browses)]
fn teacher_sees_votes_and_names_and_can_only_stop_seats() {
    let Some((env, image)) = env_and_image("class") else {
        return;
    };
    let mut class = Class::new(env.path(), &image, &["grace", "adele", "ben"]);
    class.settings.push(("TEACHERS", "tutor, Grace".to_owned()));
    write_course(&class.file("course"));
    class.up();

    let projector = class.log_in("grace");
    projector.run_in_shell(r#"replab class 2 --share "$(hostname -i)""#);
    let address = projector.until("the address", |screen| {
        let (_, rest) = screen.split_once("type: replab --join ")?;
        Some(rest.split_once(' ')?.0.to_owned())
    });
    projector.browser().screenshot("teacher-address");

    let adele = class.log_in("adele");
    adele.run_in_shell(&format!("replab --join {address}"));
    adele.until_text(phrases::FOLLOW_CLASS);
    adele.keys("\r");
    finish_quiz(&adele, "1");
    adele.keys("u");
    projector.keys("\t");
    projector.until_text("of quiz: pair 1");
    assert!(!projector.text().contains("adele"));

    let second_tab = class.log_in("grace");
    second_tab.until_text("pair 1");
    second_tab.follow("#notes");
    second_tab.until_text("of quiz: adele");
    second_tab.until_text("1 for choice 1");
    second_tab.browser().screenshot("teacher-notes");
    assert_eq!(
        fs::read_dir(class.file("hand-ins/grace.replab-seat")).unwrap().count(),
        0
    );

    adele.open(&format!("{}/hub/admin", class.url()));
    adele.until_text("403");
    projector.open(&format!("{}/user/adele/", class.url()));
    projector.until_text("403");

    second_tab.follow("#seats");
    second_tab.until_text("adele");
    second_tab.browser().screenshot("teacher-seats");
    assert_eq!(api_status(&second_tab, "GET", "users"), 200);
    for path in ["users/ben/server", "users/adele/tokens", "users/mallory"] {
        let status = api_status(&second_tab, "POST", path);
        assert!(status == 403 || status == 404, "{path}: {status}");
    }
    api_status(&second_tab, "DELETE", "users/adele/server");
    wait_until("the seat has stopped", || !class.has_seat("adele"));
}

#[lab_test(extended, browses)]
fn a_new_password_ends_only_that_students_sessions() {
    let Some((env, image)) = env_and_image("class") else {
        return;
    };
    let class = Class::new(env.path(), &image, &["ada", "ben"]);
    write_course(&class.file("course"));
    class.up();
    let [ada, ben] = ["ada", "ben"].map(|name| class.log_in(name));
    open_lesson(&ada, "2");
    ben.until_text(phrases::OPEN_SANDBOX);

    let list = fs::read_to_string(class.file("students.csv")).unwrap();
    let list = list.replace(&password_of("ben"), "another-1") + "jürgen;pw-jm-1234\n";
    fs::write(class.file("students.csv"), list).unwrap();
    wait_until("Ben's seat has stopped", || !class.has_seat("ben"));
    ben.log_in(&class.url(), "ben", &password_of("ben"));
    ben.until_text("Invalid username or password");
    ben.submit_login("ben", "another-1");
    ben.until_text(phrases::OPEN_SANDBOX);
    finish_quiz(&ada, "2");
}

#[lab_test(extended, browses)]
fn a_teacher_who_has_assigned_homework_gives_the_lecture() {
    let Some((env, image)) = env_and_image("class") else {
        return;
    };
    let mut class = Class::new(env.path(), &image, &["grace"]);
    class.settings.push(("TEACHERS", "grace".to_owned()));
    fs::create_dir_all(class.file("course")).unwrap();
    let homework =
        "title = 'Databases'\nextends_built_in = true\npart = [{ title = 'Week 1', lessons = ['02', '73'] }]";
    fs::write(class.file("course/course.toml"), homework).unwrap();
    class.up();

    let projector = class.log_in("grace");
    projector.run_in_shell("replab class --lecture");
    projector.until_text("Multi-master conflicts");
    projector.keys(" ");
    let mut prompt = projector.until("the first text", prompt_on);
    while !prompt.1.contains(phrases::ANSWERS_OR_HINT) {
        projector.keys(" ");
        prompt = projector.until("the next prompt", |screen| {
            prompt_on(screen).filter(|next| *next != prompt)
        });
    }
    projector.browser().screenshot("teacher-lecture");
}
