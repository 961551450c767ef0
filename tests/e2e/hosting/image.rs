//! The image for a student's own machine. The extended suite also plays the lessons in it, as `lesson/image/NAME`.

use std::fs;
use std::os::unix::fs::{MetadataExt as _, chown};

use super::class::QUIZ;
use super::env_and_image;
use crate::e2e::pty::learner;
use crate::support::env::Backend;
use crate::support::hosting::{Resources, build_image, docker, output_of};
use crate::support::phrases;
use crate::support::terminal::Terminal;

const SIZE: (u16, u16) = (80, 24);
const LIST_LABS: [&str; 3] = ["sh", "-c", "ls .local/state/replab/labs; ls .local/state/replab/run"];

#[lab_test(extended)]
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
    terminal.until_text(phrases::DESTROY_LAB);
    terminal.keys("\r");
    assert_eq!(terminal.exit(), 0);

    let name = resources.name();
    let mut terminal = start(&["-it", "--name", &name, &home, &image]);
    terminal.until_text("1 of ");
    terminal.keys("\r");
    terminal.until_text(phrases::LIVE);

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
    assert_eq!(grades["students"][0]["points"], learner::full_points("02"), "{grades}");
}

#[lab_test(extended)]
fn unknown_user_plays_in_a_small_home() {
    let Some((_env, image)) = env_and_image("lab") else {
        return;
    };
    let resources = Resources::new();
    let run = |options: &str, command: &str| {
        let home = format!("--tmpfs=/home/student:mode=1777,exec,{options}");
        let mut run = resources.run(&["--user=54321:54321", &home, &image, "replab"]);
        run.args(command.split(' '));
        run
    };

    for (options, warns) in [("size=900m", false), ("size=900m,noexec", true)] {
        let output = run(options, "testdb -- true").output().unwrap();
        let message = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success(), "{message}");
        assert_eq!(message.contains("noexec"), warns, "{message}");
    }
    output_of(&mut run("size=900m", "play 02 --headless"));

    let checks: Vec<serde_json::Value> =
        serde_json::from_str(&output_of(&mut run("size=900m", "doctor --json"))).unwrap();
    assert!(checks.iter().all(|check| check["mend"].is_null()), "{checks:#?}");

    let refused = run("size=100m", "play 02 --headless").output().unwrap();
    let message = String::from_utf8_lossy(&refused.stderr);
    assert_eq!(refused.status.code(), Some(4), "{message}");
    assert!(message.lines().next().unwrap().contains("MB are free"), "{message}");
}

#[lab_test(extended)]
fn hand_in_reaches_a_folder_of_the_students_own_machine() {
    let Some((env, image)) = env_and_image("lab") else {
        return;
    };
    let folder = env.path().join("homework");
    fs::create_dir(&folder).unwrap();
    fs::write(folder.join("quiz.toml"), QUIZ).unwrap();
    // The image has no account for this user. Only root may give the folder away; other users keep their own id.
    let _ = chown(&folder, Some(54321), None);
    let uid = fs::metadata(&folder).unwrap().uid();

    let resources = Resources::new();
    let options = format!(
        "-it {} -v {}:/work -w /work --user {uid}",
        resources.new_home(),
        folder.display()
    );
    let command = format!("{options} {image} replab play quiz.toml --hand-in ada.replab --name Ada");
    let words: Vec<&str> = command.split(' ').collect();
    let mut terminal = Terminal::start_program(&env, &[], resources.run_words(&words), SIZE);
    for (text, key) in [
        ("Which server accepts writes?", "2"),
        ("A standby only reads", " "),
        ("Finished", "q"),
        (phrases::DESTROY_LAB, "\r"),
    ] {
        terminal.until_text(text);
        terminal.keys(key);
    }
    assert_eq!(terminal.exit(), 0);

    assert_eq!(fs::metadata(folder.join("ada.replab")).unwrap().uid(), uid);
}

/// The other tests give the Dockerfile the program that is built already.
#[lab_test(nightly)]
fn dockerfile_compiles_replab() {
    if !Backend::Docker(18).is_available() {
        return;
    }

    let image = build_image("lab", None);
    let resources = Resources::new();
    output_of(&mut resources.run(&[&resources.new_home(), &image, "replab", "play", "01", "--headless"]));
}
