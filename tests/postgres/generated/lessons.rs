//! The built-in lessons, played by the binary on each backend, with sidecar relays, on other engines and in the image.

use std::fs::{self, File};
use std::path::Path;

use replab_pg::versions::major_of;
use replab_report::Report;
use replab_scenario::SHIPPED;
use replab_scenario::course::BUILT_IN;

use super::{DOCKER, ROOT, SIDECAR_ARGS, assert_succeeds, test_on};
use crate::e2e::hosting::env_and_image;
use crate::e2e::pty::by_hand::is_typed;
use crate::matrix::cell::backend_name;
use crate::runner::Tier::{Extended, Nightly, Short};
use crate::runner::{Declaration, Test, Tier, is_blessing};
use crate::support::env::{Backend, TestEnv};
use crate::support::hosting::Resources;
use crate::support::lessons::Outline;
use crate::support::vm_engine::VmEngine;
use crate::support::{engines, lessons, patroni};

/// Lessons by their number, each with the tier of its test.
type LessonTiers = &'static [(u32, Tier)];

/// Lessons are played on these too, but exercises aren't.
const OTHER_VERSIONS: [Backend; 2] = [Backend::Docker(17), Backend::Docker(19)];

/// The exceptions to [`usual_tier`]. The repeats have statistics, conflicts and WAL, which depend on the version.
fn declared_tiers(backend: Backend) -> LessonTiers {
    match backend {
        Backend::Process => &[(32, Short), (53, Short)],
        DOCKER => &[(5, Extended), (27, Short), (34, Extended)],
        Backend::Docker(_) => &[(22, Extended), (28, Extended), (34, Extended)],
        Backend::Patroni(setup) if setup.major.is_some() => &[(64, Extended)],
        Backend::Patroni(_) => &[],
    }
}

/// The image has no capabilities, and its own Patroni, etcd and HAProxy. The other lessons run in it nightly.
const IN_IMAGE: LessonTiers = &[(5, Extended), (57, Extended), (70, Extended)];

/// These have shells, short delays and many links. The rest of the first stage runs on the imitations nightly.
const IN_VIRTUAL_MACHINES: LessonTiers = &[(2, Extended), (11, Extended), (31, Extended)];

/// Lessons that cut, slow or throttle links.
const WITH_SIDECAR: LessonTiers = &[
    (7, Nightly),
    (10, Nightly),
    (11, Nightly),
    (21, Nightly),
    (22, Extended),
    (23, Nightly),
    (24, Nightly),
    (26, Nightly),
    (34, Nightly),
];

/// One lesson for each engine feature that a lab needs. tests/e2e/engines.rs covers all engines but containerd's.
const ON_OTHER_ENGINES: [(&str, LessonTiers); 7] = [
    ("docker-28", &[(1, Nightly), (7, Nightly), (22, Nightly), (24, Nightly)]),
    ("docker-28-containerd", &[(22, Extended), (24, Nightly)]),
    ("docker-28-ssh", &[(7, Nightly), (24, Nightly), (59, Nightly)]),
    ("docker-28-tls", &[(7, Nightly)]),
    (
        "podman-5",
        &[(7, Nightly), (20, Nightly), (22, Nightly), (24, Nightly), (27, Nightly)],
    ),
    (
        "podman-5-rootless",
        &[(7, Nightly), (22, Nightly), (24, Nightly), (27, Nightly)],
    ),
    ("podman-4", &[(7, Nightly), (22, Nightly)]),
];

pub(super) fn generate(is_wanted: impl Fn(&str) -> bool) -> Vec<Test> {
    let mut tests = Vec::new();
    for &(lesson, _) in SHIPPED.iter().filter(|(lesson, _)| is_wanted(lesson)) {
        let declare = |tier| Declaration::of(tier).lesson(lesson);
        tests.extend(backend_tests(lesson));
        tests.push(image_test(lesson));
        if is_in_first_stage(lesson) {
            tests.extend(["mac", "wsl"].map(|machine| vm_test(machine, lesson)));
        }

        if let Some(tier) = tier_in(WITH_SIDECAR, lesson) {
            tests.push(test_on(DOCKER, format!("relays/{lesson}"), declare(tier), move |env| {
                assert_succeeds(env.replab(&["play", lesson, "--headless"]).args(SIDECAR_ARGS));
            }));
        }

        for (engine, table) in ON_OTHER_ENGINES {
            if let Some(tier) = tier_in(table, lesson) {
                let name = format!("engine/{engine}/{lesson}");
                tests.push(test_on(DOCKER, name, declare(tier), move |env| {
                    play_on_engine(env, engine, lesson);
                }));
            }
        }
    }
    tests
}

fn tier_in(table: LessonTiers, lesson: &str) -> Option<Tier> {
    let (digits, _) = lesson.split_once('-').unwrap();
    let wanted: u32 = digits.parse().unwrap();
    let row = table.iter().find(|(number, _)| *number == wanted);
    row.map(|(_, tier)| *tier)
}

/// The extended suite plays each lesson once: by typing it if a test does that, and otherwise on its first backend.
/// Typing follows an exercise's hints, so its solution is always played too.
fn usual_tier(lesson: &str, outline: Outline, is_first_backend: bool) -> Tier {
    let is_covered_by_typing = is_typed(lesson) && !outline.is_exercise;
    if is_first_backend && !is_covered_by_typing {
        Extended
    } else {
        Nightly
    }
}

fn backend_tests(lesson: &'static str) -> Vec<Test> {
    let Some(outline) = lessons::outline(lesson) else {
        return vec![lesson_test(DOCKER, lesson, 1, Short)];
    };

    let backends = backends_of(lesson, outline);
    let mut tests = Vec::new();
    for &backend in &backends {
        let usual = usual_tier(lesson, outline, backend == backends[0]);
        let tier = tier_in(declared_tiers(backend), lesson).unwrap_or(usual);
        tests.push(lesson_test(backend, lesson, 1, tier));
    }

    // Solutions differ only in their actions, which don't depend on the backend.
    for solution in 2..=outline.solutions {
        tests.push(lesson_test(backends[0], lesson, solution, Extended));
    }
    tests
}

fn backends_of(lesson: &str, outline: Outline) -> Vec<Backend> {
    if outline.has_patroni {
        let setups = [patroni::INSTALLED, patroni::ON_18];
        return setups.map(|setup| Backend::Patroni(setup.for_lesson(lesson))).into();
    }

    let mut backends = vec![DOCKER];
    if lessons::runs_as_processes(lesson) {
        backends.insert(0, Backend::Process);
    }
    if !outline.is_exercise {
        backends.extend(OTHER_VERSIONS);
    }
    backends
}

fn lesson_test(backend: Backend, lesson: &'static str, solution: u32, tier: Tier) -> Test {
    let mut name = format!("lesson/{}/{lesson}", backend_name(backend));
    if solution > 1 {
        name.push_str(&format!("/{solution}"));
    }
    let declaration = Declaration::of(tier).lesson(lesson);
    test_on(backend, name, declaration, move |env| {
        play_lesson(env, lesson, solution);
    })
}

fn play_lesson(env: &TestEnv, lesson: &str, solution: u32) {
    let report = env.path().join("report.json");
    let recording = env.path().join("recording.replab");
    let mut replab = env.replab(&["play", lesson, "--headless", "--solution", &solution.to_string()]);
    replab.arg("--report").arg(&report);
    replab.arg("--record").arg(&recording);
    assert_succeeds(&mut replab);

    let report = read_sound_report(&report, env.backend);
    lessons::replays_to(&recording, &report);

    if is_blessing() && solution == 1 && env.backend.major() == DOCKER.major() {
        // tests/model/recording/recorded.rs replays it.
        let kept = Path::new(ROOT).join(format!("tests/recordings/{lesson}.replab"));
        // A copy would be as private as the recording, and the tests also run as another user.
        fs::write(kept, fs::read(&recording).unwrap()).unwrap();
    }
}

fn is_in_first_stage(lesson: &str) -> bool {
    let stage = &BUILT_IN.stages[0];
    stage
        .lessons
        .iter()
        .any(|&index| BUILT_IN.lessons[index].name == lesson)
}

fn vm_test(machine: &'static str, lesson: &'static str) -> Test {
    let tier = tier_in(IN_VIRTUAL_MACHINES, lesson).unwrap_or(Nightly);
    let declaration = Declaration::of(tier).lesson(lesson);
    test_on(DOCKER, format!("vm/{machine}/{lesson}"), declaration, move |env| {
        let Some(engine) = VmEngine::start(env, machine) else {
            return;
        };
        let report = env.path().join("report.json");
        let mut replab = env.replab(&["play", lesson, "--headless"]);
        assert_succeeds(replab.arg("--report").arg(&report).env("DOCKER_HOST", &engine.host));
        read_sound_report(&report, env.backend);
    })
}

fn image_test(lesson: &'static str) -> Test {
    let tier = tier_in(IN_IMAGE, lesson).unwrap_or(Nightly);
    let mut declaration = Declaration::of(tier).lesson(lesson);
    // The whole lab gets the CPU share of one container. Beside other tests, Patroni can't restart within its lease.
    if lessons::outline(lesson).is_some_and(|outline| outline.has_patroni) {
        declaration = declaration.alone();
    }
    Test::new(format!("lesson/image/{lesson}"), declaration, move || {
        play_in_image(lesson);
    })
}

/// Plays a lesson in the image of `assets/hosting`, confined as in a seat.
fn play_in_image(lesson: &str) {
    let Some((_env, image)) = env_and_image("lab") else {
        return;
    };
    let resources = Resources::new();
    let home = resources.new_home();
    assert_succeeds(&mut resources.run(&[&home, &image, "replab", "play", lesson, "--headless"]));
}

fn play_on_engine(env: &TestEnv, engine: &str, lesson: &str) {
    let dir = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    let report = dir.path().join("report.json");
    let log_path = dir.path().join("log");
    let log = File::create(&log_path).unwrap();

    let mut replab = engines::on_engine(engine, env, r#"exec "$0" "$@""#, &["play", lesson, "--headless"]);
    replab.arg("--report").arg(&report).args(env.backend.args());
    replab.stdout(log.try_clone().unwrap()).stderr(log);

    let status = replab.status().unwrap();
    let output = fs::read_to_string(log_path).unwrap();
    print!("{output}");
    if let Some(why) = engines::skip_reason(status, &output) {
        engines::skip(&why);
        return;
    }

    assert!(status.success(), "{status}");
    read_sound_report(&report, env.backend);
}

/// Reads a lesson's report, and asserts that the lesson passed on the backend's version of PostgreSQL.
fn read_sound_report(file: &Path, backend: Backend) -> Report {
    let report: Report = serde_json::from_slice(&fs::read(file).unwrap()).unwrap();
    let expectations = &report.expectations;
    assert!(expectations.failed == 0 && expectations.passed > 0, "{expectations:?}");
    assert_eq!(report.verdict.as_str(), "sound");
    if let Some(major) = backend.major() {
        assert_eq!(major_of(&report.postgres), Some(major), "{}", report.postgres);
    }
    report
}
