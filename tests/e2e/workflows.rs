//! The steps of `.github/workflows` that can be tried without GitHub.

use std::collections::BTreeMap;
use std::fs::{self, Permissions};
use std::os::unix::fs::{PermissionsExt as _, symlink};
use std::path::Path;
use std::process::Command;

use replab_lab::messages::Msg;
use replab_lab::{Lab, update};
use replab_lesson::script::{ScriptFile, Step, StepKind};
use replab_recording::read_header;
use replab_report::Report;
use replab_scenario::course::BUILT_IN;
use replab_scenario::{Edition, SHIPPED};

use crate::support::env::{Backend, TestEnv};
use crate::support::recordings::{self, messages};

const ROOT: &str = env!("CARGO_MANIFEST_DIR");

/// A lesson isn't recorded again when only its texts change, but the manual must show today's. So this test writes
/// copies of the recordings with those texts into `target/tmp/recordings`, which `pages.yml` then publishes.
#[lab_test(short, without_docker)]
fn recordings_for_the_manual_get_todays_texts() {
    let dir = Path::new(env!("CARGO_TARGET_TMPDIR")).join("recordings");
    fs::create_dir_all(&dir).unwrap();

    let mut outdated = Vec::new();
    for (lesson, _) in SHIPPED {
        let file = format!("{lesson}.replab");
        let recording = fs::read(format!("{ROOT}/tests/recordings/{file}")).unwrap();
        let today = replab_scenario::load_for_edition(lesson, Edition::default())
            .unwrap()
            .script;

        let (copy, end) = with_texts_of(&today, &recording);
        let played = end.lesson().unwrap();
        let kinds = |script: &ScriptFile| -> Vec<_> { script.steps.iter().map(|step| step.kind.clone()).collect() };
        assert!(kinds(played) == kinds(&today), "{lesson} has kept its old texts");
        if !played.is_over() || !Report::from_lab(&end).is_success() {
            outdated.push((
                lesson,
                played.playback.results.iter().find(|result| !result.ok).cloned(),
            ));
        }
        fs::write(dir.join(file), copy).unwrap();
    }

    assert!(outdated.is_empty(), "record these lessons again: {outdated:#?}");
    assert_workflow_writes_pages_without_servers();
}

/// Returns the new recording, and the lab at its end.
fn with_texts_of(today: &ScriptFile, recording: &[u8]) -> (Vec<u8>, Lab) {
    let (mut header, _) = read_header(recording).unwrap();
    header.title = Some(today.title.clone());

    let mut messages: Vec<_> = messages(recording).collect();
    let (_, Msg::Open(config)) = &mut messages[0] else {
        panic!("a recording begins by opening its lab");
    };
    let script = config.script.as_mut().unwrap();
    script.title.clone_from(&today.title);
    script.summary.clone_from(&today.summary);
    let recorded_steps = std::mem::replace(&mut script.steps, today.steps.clone());

    // Texts may have been added or removed, and the recording only has answers to the queries that were asked then.
    let new_positions: BTreeMap<_, _> = fixed_steps(&recorded_steps).zip(fixed_steps(&today.steps)).collect();
    for (&old, &new) in &new_positions {
        script.steps[new].done.clone_from(&recorded_steps[old].done);
        script.steps[new].queries.clone_from(&recorded_steps[old].queries);
        script.steps[new]
            .experiments
            .clone_from(&recorded_steps[old].experiments);
    }
    for (_, msg) in &mut messages {
        if let Msg::Queried(run, _) | Msg::Tested(run, _) = msg {
            run.step = new_positions[&run.step];
        }
    }
    let copy = recordings::encode(&header, &messages);

    let mut lab = Lab::default();
    for (at, msg) in messages {
        update(&mut lab, at, msg);
    }
    (copy, lab)
}

/// The positions of the actions and tasks. `tests/model/recording/recorded.rs` asks for a new recording when those change.
fn fixed_steps(steps: &[Step]) -> impl Iterator<Item = usize> {
    (0..steps.len()).filter(|&at| !steps[at].is_text() || matches!(steps[at].kind, StepKind::Task(_)))
}

fn assert_workflow_writes_pages_without_servers() {
    let env = TestEnv::prepared(Backend::Process);
    fs::create_dir(env.path().join("target")).unwrap();
    symlink(env!("CARGO_TARGET_TMPDIR"), env.path().join("target/tmp")).unwrap();

    let mut lines = include_str!("../../.github/workflows/pages.yml").lines();
    let (_, arguments) = lines.find_map(|line| line.split_once("release/replab ")).unwrap();
    let mut replab = env.replab(&arguments.split(' ').collect::<Vec<_>>());
    replab
        .args(["30", "68", "--pg-bin", "/nowhere"])
        .current_dir(env.path());

    assert!(replab.status().unwrap().success());
    assert!(env.path().join("target/lessons/68-no-failover-came.html").exists());
}

/// The build and the `docker` command are mocks.
#[lab_test]
fn official_image_is_used_only_when_debian_has_dropped_the_version() {
    for (build_status, expected_status, is_tagged) in [(0, 0, false), (1, 1, false), (3, 0, true)] {
        let dir = tempfile::tempdir().unwrap();
        let write_script = |path: &str, text: &str| {
            let file = dir.path().join(path);
            fs::create_dir_all(file.parent().unwrap()).unwrap();
            fs::write(&file, text).unwrap();
            fs::set_permissions(file, Permissions::from_mode(0o755)).unwrap();
        };
        write_script(".ci/image", include_str!("../../.ci/image"));
        write_script("assets/image/build.sh", &format!("exit {build_status}"));
        write_script("bin/docker", "#!/bin/sh\necho \"$@\" >>calls");

        let path = format!("{}/bin:{}", dir.path().display(), std::env::var("PATH").unwrap());
        let status = Command::new(dir.path().join(".ci/image")).env("PATH", path).status();
        assert_eq!(status.unwrap().code(), Some(expected_status));

        let calls = fs::read_to_string(dir.path().join("calls")).unwrap_or_default();
        let tagging = "pull postgres:18\ntag postgres:18 replab/postgres:18\n";
        assert_eq!(calls.contains(tagging), is_tagged, "{calls}");
    }
}

#[lab_test]
fn the_workflows_play_the_first_stage() {
    let scripts = [
        include_str!("../../.ci/official-image"),
        include_str!("../../.ci/as-processes"),
    ];
    for script in scripts {
        let played = script.lines().find(|line| line.starts_with("for lesson in")).unwrap();
        let stage = BUILT_IN.stages[0].lessons.iter();
        let numbers = stage.map(|&index| &BUILT_IN.lessons[index].name[..2]);
        let missing: Vec<&str> = numbers.filter(|number| !played.contains(number)).collect();
        assert!(missing.is_empty(), "{missing:?}");
    }
}
