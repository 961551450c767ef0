//! The image for a student's own machine. The extended suite also plays the lessons in it, as `lesson/image/NAME`.

use super::env_and_image;
use crate::e2e::pty::learner;
use crate::support::env::Backend;
use crate::support::hosting::{Resources, build_image, docker, output_of};
use crate::support::terminal::Terminal;

const SIZE: (u16, u16) = (80, 24);
const LIST_LABS: [&str; 3] = ["sh", "-c", "ls .local/state/replab/labs; ls .local/state/replab/run"];

#[lab_test]
#[ignore = "long: the extended suite runs it"]
fn volume_keeps_progress_and_hand_ins_but_no_dead_lab() {
    let Some((env, image)) = env_and_image("lab") else {
        return;
    };
    let resources = Resources::new();
    let home = resources.new_home();
    let run = |command: &[&str]| output_of(resources.run(&[&home, &image]).args(command));
    let start = |args: &[&str]| Terminal::start_program(&env, &[], resources.run_words(args), SIZE);

    let play = "replab play 02 --hand-in ada.replab --name Ada";
    let terminal = start(&["-it", &home, &image, "sh", "-c", play]);
    let mut terminal = learner::play_on(terminal, "02", 18, &[]);
    terminal.keys("q");
    terminal.until_text("destroy the lab");
    terminal.keys("\r");
    assert_eq!(terminal.exit(), 0);

    let name = resources.name();
    let mut terminal = start(&["-it", "--name", &name, &home, &image]);
    terminal.until_text("1 of ");
    terminal.keys("\r");
    terminal.until_text("● live");

    // Each container removes dead labs when it starts.
    let labs = run(&LIST_LABS);
    assert!(
        labs.contains(".sock"),
        "a second container removed a running lab: {labs}"
    );
    docker(&["kill", &name]);
    terminal.exit();
    assert_eq!(run(&LIST_LABS), "");

    let grades: serde_json::Value = serde_json::from_str(&run(&["replab", "grade", "ada.replab", "--json"])).unwrap();
    assert_eq!(grades["students"][0]["points"], 1, "{grades}");
}

#[lab_test]
#[ignore = "long: the extended suite runs it"]
fn unknown_user_plays_in_a_small_home() {
    let Some((_env, image)) = env_and_image("lab") else {
        return;
    };
    let resources = Resources::new();
    let run = |size: &str, command: &str| {
        let home = format!("--tmpfs=/home/student:size={size},mode=1777,exec");
        let mut run = resources.run(&["--user=54321:54321", &home, &image, "replab"]);
        run.args(command.split(' '));
        run
    };

    output_of(&mut run("900m", "play 02 --headless"));

    let checks: Vec<serde_json::Value> = serde_json::from_str(&output_of(&mut run("900m", "doctor --json"))).unwrap();
    assert!(checks.iter().all(|check| check["mend"].is_null()), "{checks:#?}");

    let refused = run("100m", "play 02 --headless").output().unwrap();
    let message = String::from_utf8_lossy(&refused.stderr);
    assert_eq!(refused.status.code(), Some(4), "{message}");
    assert!(message.lines().next().unwrap().contains("MB are free"), "{message}");
}

/// The other tests give the Dockerfile the program that is built already.
#[lab_test]
#[ignore = "long: the nightly suite runs it"]
fn dockerfile_compiles_replab() {
    if !Backend::Docker(18).is_available() {
        return;
    }

    let image = build_image("lab", None);
    let resources = Resources::new();
    output_of(&mut resources.run(&[&resources.new_home(), &image, "replab", "play", "01", "--headless"]));
}
