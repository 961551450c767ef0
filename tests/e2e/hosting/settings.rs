//! A hub with a wrong setting names it and doesn't start, and a full disk refuses a seat.

use std::fs;

use super::class::QUIZ;
use super::env_and_image;
use crate::support::hosting::class::Class;

enum Mistake {
    Variable(&'static str, &'static str),
    File(&'static str, &'static [u8]),
}

/// Each with what the message must name.
const MISTAKES: [(Mistake, &str); 10] = [
    (Mistake::Variable("SEAT_MEMORY_MB", "512MB"), "SEAT_MEMORY_MB"),
    (Mistake::Variable("SEAT_CPUS", "0"), "SEAT_CPUS"),
    (Mistake::Variable("SEAT_OPTIONS", "--alow-shell"), "--allow-shell"),
    (Mistake::File("students.csv", b""), "students.csv"),
    (Mistake::File("students.csv", b"ada\nben\n"), "enrol"),
    (Mistake::Variable("TEACHERS", "ada;ben"), "TEACHERS"),
    (Mistake::File("students.csv", b"ada,p\xe4ssword-1\n"), "UTF-8"),
    (Mistake::File("tls.crt", b""), "tls.key"),
    (Mistake::File("course/quiz.toml", QUIZ.as_bytes()), "course.toml"),
    (
        Mistake::File("jupyterhub_config.py", b"c.JupyterHub.port = = 1"),
        "jupyterhub_config.py",
    ),
];

#[lab_test(extended, browses)]
fn wrong_settings_are_named() {
    let Some((env, image)) = env_and_image("class") else {
        return;
    };
    let class = Class::new(env.path(), &image, &["ada"]);

    for (mistake, named) in MISTAKES {
        let mut hub = class.compose(&["run", "--rm", "-T", "hub"]);
        let refused = match mistake {
            Mistake::Variable(name, value) => hub.env(name, value).output().unwrap(),
            Mistake::File(name, content) => {
                let path = class.file(name);
                let before = fs::read(&path);
                fs::write(&path, content).unwrap();
                let refused = hub.output().unwrap();
                match before {
                    Ok(content) => fs::write(&path, content).unwrap(),
                    Err(_) => fs::remove_file(&path).unwrap(),
                }
                refused
            }
        };

        let message = String::from_utf8_lossy(&refused.stderr);
        assert_eq!(refused.status.code(), Some(1), "{named}: {message}");
        assert!(
            message.contains(named) && !message.contains("Traceback"),
            "{named}: {message}"
        );
    }
}

#[lab_test(extended, browses)]
fn full_disk_refuses_a_seat_with_a_message() {
    let Some((env, image)) = env_and_image("class") else {
        return;
    };
    let class = Class::new(env.path(), &image, &["ada"]);

    // The hub sees a small disk in place of the students' homes.
    let labels = env.path().join("labels.yaml");
    let mut services: serde_json::Value = serde_json::from_slice(&fs::read(&labels).unwrap()).unwrap();
    services["services"]["hub"]["tmpfs"] = "/class/homes:size=100m".into();
    fs::write(labels, services.to_string()).unwrap();
    class.up();

    let ada = class.log_in("ada");
    ada.until_text("The server's disk is full");
    assert!(!class.has_seat("ada"));
}
