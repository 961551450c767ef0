//! Runtime selection: engines, images, binaries and topologies.

use std::collections::BTreeSet;
use std::io::{BufRead as _, BufReader, Read as _};
use std::os::unix::fs::PermissionsExt as _;
use std::process::{Command, Stdio};

use replab_runtime::docker::Engine;
use rustix::process::{Pid, Signal, kill_process};

use super::{capture, in_order, no_engine, plain, replab, short_lesson, until};
use crate::support::empty_engine::EmptyEngine;
use crate::support::env::{Backend, TestEnv, block_on};
use crate::support::images::no_builds;
use crate::support::phrases;

/// The runtime that a lesson selected, and the output during selection.
fn selected_runtime(test_env: &TestEnv, options: &[&str], env: &[(&str, &str)]) -> (String, String) {
    let lesson = short_lesson(test_env, "acked >= 20");
    let mut command = Command::new(env!("CARGO_BIN_EXE_replab"));
    command
        .envs(test_env.env())
        .args(["play", &lesson, "--json"])
        .args(options)
        .envs(env.iter().copied());
    let out = capture(&command.stdin(Stdio::null()).output().unwrap());
    assert_eq!(out.code, 0, "{}{}", out.out, out.err);
    let report: serde_json::Value = serde_json::from_str(&out.out).expect("JSON alone");
    (report["runtime"].as_str().unwrap().to_owned(), out.err)
}

/// A missing image is pulled, or built if that fails. The registry is mocked, and so is the recipe, by a `bash` that
/// only records its call; both yield the local image.
#[lab_test(short)]
fn missing_image_is_pulled_or_built() {
    if no_builds() {
        return;
    }
    let Some(env) = TestEnv::on(Backend::Docker(18)) else {
        return;
    };

    let real = block_on(Engine::connect()).unwrap();
    let bash = env.path().join("bash");
    let path = format!("{}:{}", env.path().display(), std::env::var("PATH").unwrap());
    for (pulls, text) in [
        (true, &["pulling it"][..]),
        (
            false,
            &[
                "pulling it",
                "building the image from Debian's packages",
                "building replab/postgres:18: played",
            ],
        ),
    ] {
        let engine = EmptyEngine::until_filled(real.socket(), pulls);
        let recipe = format!(
            "#!/bin/sh\ntest \"$2 $3\" = '18 replab/postgres:18' || exit 1\necho 'replab-image: phase played' >&2\ntouch {}\n",
            engine.marker().display()
        );
        std::fs::write(&bash, recipe).unwrap();
        std::fs::set_permissions(&bash, std::fs::Permissions::from_mode(0o755)).unwrap();
        let host = format!("unix://{}", engine.socket().display());
        let (runtime, err) = selected_runtime(
            &env,
            &["--runtime", "docker"],
            &[("DOCKER_HOST", &host), ("PATH", &path)],
        );
        in_order(&err, text);
        assert!(
            runtime == "docker" && err.contains("building") != pulls,
            "{runtime}: {err}"
        );
    }
}

/// A stalled pull is abandoned, with the reason. Its progress stays out of a log.
#[lab_test(extended)]
fn stalled_pull_is_abandoned() {
    let engine = EmptyEngine::that_stalls();
    let host = format!("unix://{}", engine.socket().display());
    let words = [
        "up",
        "--headless",
        "--runtime",
        "docker",
        "--image",
        "registry.example/none:18",
    ];
    let out = replab(&words, |command| _ = command.env("DOCKER_HOST", &host));
    assert_eq!(out.code, 4, "{}{}", out.out, out.err);
    let text = [
        "the image registry.example/none:18 isn't here: pulling it",
        "the engine sent no progress for 60 s",
    ];
    in_order(&out.err, &text);
    assert!(out.err.lines().count() < 10, "{}", out.err);
}

/// An engine older than the minimum supported version is rejected; the minimum itself is accepted.
#[lab_test]
fn an_engine_that_is_too_old_is_refused() {
    for (api, refused) in [("1.40", true), ("1.41", false)] {
        let engine = EmptyEngine::of_api(api);
        let host = format!("unix://{}", engine.socket().display());
        let words = ["up", "--headless", "--runtime", "docker", "--image", "replab/none:18"];
        let out = replab(&words, |command| _ = command.env("DOCKER_HOST", &host));
        assert_eq!(out.code, 4, "{}{}", out.out, out.err);
        let text = ["its API is 1.40, and 1.41 is needed", "install Docker 20.10 or newer"];
        assert!(
            text.iter().all(|part| out.err.contains(part) == refused),
            "{api}: {}",
            out.err
        );
        assert_eq!(out.err.contains("pulling it"), !refused, "{api}: {}", out.err);
    }
}

/// `--runtime auto`: the image that is here; else it is pulled, then built (above); else the programs; else what was
/// tried.
#[lab_test(short)]
fn runtimes_are_tried_in_order() {
    let engine = EmptyEngine::start();
    let empty = format!("unix://{}", engine.socket().display());

    // Neither an image nor programs of that version are anywhere.
    let out = replab(&["up", "--headless", "--postgres", "98"], |command| {
        command.env("DOCKER_HOST", &empty);
    });
    assert_eq!(out.code, 4, "{}{}", out.out, out.err);
    in_order(
        &out.err,
        &[
            "pulling it",
            "docker: ",
            "process: ",
            "ask for another version: --postgres 18",
        ],
    );

    if let Some(env) = TestEnv::on(Backend::Process) {
        let (runtime, err) = selected_runtime(&env, &[], &[("DOCKER_HOST", "unix:///nonexistent")]);
        in_order(&err, &[phrases::DOCKER_STOPPED, phrases::USING_PROGRAMS]);
        assert_eq!(runtime, "process");
    }

    if let Some(env) = TestEnv::on(Backend::Docker(18)) {
        let (runtime, err) = selected_runtime(&env, &["--image", "replab/postgres:18"], &[]);
        assert!(runtime == "docker" && !err.contains("pulling"), "{runtime}: {err}");
    }
}

/// An explicitly named image, version or directory is used or rejected with advice, never substituted.
#[lab_test(ci)]
fn explicit_runtime_is_never_substituted() {
    let engine = EmptyEngine::start();
    let empty = format!("unix://{}", engine.socket().display());
    let lesson = ["play", "01", "--headless"];
    let up = ["up", "--headless"];
    let chaos = ["chaos", "--for", "1s"];
    let nowhere = ["--pg-bin", "/nonexistent"];
    let image = ["--image", "replab/none:18"];

    for (words, code, text) in [
        (
            [&lesson[..], &image].concat(),
            4,
            &["pulling it", "docker: ", "docker pull replab/none:18"][..],
        ),
        (
            [&up[..], &image].concat(),
            4,
            &["pulling it", "docker: ", "replab image list"],
        ),
        ([&chaos[..], &image].concat(), 4, &["pulling it", "docker: "]),
        (
            [&up[..], &["--postgres", "98"]].concat(),
            4,
            &["docker: ", "process: find PostgreSQL 98"],
        ),
        (
            [&lesson[..], &["--postgres", "14"]].concat(),
            4,
            &["--postgres 14", "too old"],
        ),
        (
            [&up[..], &nowhere].concat(),
            4,
            &["process: ", "/nonexistent: nothing there", "--pg-bin"],
        ),
        (
            [&lesson[..], &nowhere].concat(),
            4,
            &["process: ", "/nonexistent: nothing there"],
        ),
        ([&up[..], &image, &nowhere].concat(), 2, &["use only one of them"]),
        (
            [&up[..], &image, &["--runtime", "process"]].concat(),
            2,
            &["use only one of them"],
        ),
        (
            [&up[..], &nowhere, &["--runtime", "docker"]].concat(),
            2,
            &["use only one of them"],
        ),
    ] {
        let out = replab(&words, |command| _ = command.env("DOCKER_HOST", &empty));
        assert_eq!(out.code, code, "{words:?}: {}{}", out.out, out.err);
        in_order(&out.err, text);
        assert!(!out.err.contains("using the programs"), "{words:?}: {}", out.err);
    }

    if Backend::Docker(18).is_available() {
        // An engine with everything on it changes nothing.
        let named = [&up[..], &["--pg-bin", "/nonexistent"]].concat();
        let out = plain(&named);
        assert!(
            out.code == 4 && out.err.contains("/nonexistent: nothing there"),
            "{}{}",
            out.out,
            out.err
        );
        let out = plain(&[&up[..], &["--image", "replab/postgres:18", "--postgres", "17"]].concat());
        assert!(
            out.code == 4 && out.err.contains("--postgres 17 asks for 17"),
            "{}{}",
            out.out,
            out.err
        );
    }
}

/// A relative binary directory works, although servers run in their own directories.
#[lab_test]
fn binary_directory_may_be_relative() {
    let Some(programs) = crate::support::pgserver::programs_or_skip() else {
        return;
    };

    let env = TestEnv::prepared(Backend::Process);
    let lesson = short_lesson(&env, "acked >= 20");
    let mut command = Command::new(env!("CARGO_BIN_EXE_replab"));
    command
        .envs(env.env())
        .args(["play", &lesson, "--pg-bin", "bin"])
        .current_dir(programs.parent().unwrap());
    let out = capture(&command.stdin(Stdio::null()).output().unwrap());
    assert_eq!(out.code, 0, "{}{}", out.out, out.err);
}

/// The cluster matches the file, and the lab is removed on termination.
#[lab_test]
fn a_topology_comes_from_a_file() {
    let Some(env) = TestEnv::on(Backend::Process) else {
        return;
    };

    let file = env.path().join("mine.toml");
    std::fs::write(
        &file,
        "[[node]]\nname = \"one\"\n[[node]]\nname = \"two\"\nfollows = \"one\"\n",
    )
    .unwrap();
    let words = ["up", "--headless", "--topology", file.to_str().unwrap()];
    let mut child = env
        .replab(&words)
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let mut lines = BufReader::new(child.stdout.take().unwrap());
    let mut out = String::new();
    while !out.contains(phrases::NODES_UP) {
        assert_ne!(lines.read_line(&mut out).unwrap(), 0, "it ended: {out}");
    }

    let labs = env.labs_of(child.id());
    let nodes = env
        .path()
        .join("state/replab/labs")
        .join(labs.first().unwrap())
        .join("nodes");

    let names: BTreeSet<_> = std::fs::read_dir(nodes)
        .unwrap()
        .map(|entry| entry.unwrap().file_name())
        .collect();
    kill_process(Pid::from_child(&child), Signal::TERM).unwrap();
    assert_eq!(child.wait().unwrap().code(), Some(143));
    assert_eq!(names, ["one", "two"].map(Into::into).into());
    env.assert_gone(&labs);
}

/// Ctrl-C in headless mode, during and after startup: exit code 130 and no leftovers.
#[lab_test(short, servers = 9)]
fn interrupted_headless_lab_leaves_nothing() {
    let Some(env) = TestEnv::on(Backend::Process) else {
        return;
    };

    let lesson = env.path().join("endless.toml");
    let text =
        "title = \"T\"\nsummary = \"S\"\n[cluster]\nstandbys = 8\n[[step]]\nwait = \"lost > 0\"\nwithin = \"10m\"\n";
    std::fs::write(&lesson, text).unwrap();
    for words in [
        &["up", "--headless", "--standbys", "8"][..],
        &["play", lesson.to_str().unwrap(), "--headless"],
    ] {
        for lives in [false, true] {
            let mut child = env
                .replab(words)
                .stdin(Stdio::null())
                .stdout(Stdio::piped())
                .spawn()
                .unwrap();
            let mut lines = BufReader::new(child.stdout.take().unwrap());
            let mut out = String::new();

            if lives {
                while !out.contains(phrases::NODES_UP) {
                    assert_ne!(lines.read_line(&mut out).unwrap(), 0, "it ended: {out}");
                }
            } else {
                until("a starting lab", || !env.labs_of(child.id()).is_empty());
            }

            let labs = env.labs_of(child.id());
            kill_process(Pid::from_child(&child), Signal::INT).unwrap();
            lines.read_to_string(&mut out).unwrap();
            assert_eq!(child.wait().unwrap().code(), Some(130), "{words:?}: {out}");
            println!(
                "{words:?}: interrupted when {}",
                if out.contains(phrases::NODES_UP) {
                    "up"
                } else {
                    "coming up"
                }
            );
            env.assert_gone(&labs);
            assert!(env.lab_dirs_are_empty(), "{words:?}");
        }
    }
}

#[lab_test(ci)]
fn images_are_listed() {
    let empty = EmptyEngine::start();
    let host = format!("unix://{}", empty.socket().display());
    let none = replab(&["image", "list"], |command| _ = command.env("DOCKER_HOST", &host));
    assert_eq!((none.code, none.err.as_str()), (0, ""));
    assert!(none.out.contains("docker pull postgres:18"), "{}", none.out);
    let none = replab(&["image", "list", "--json"], |command| {
        command.env("DOCKER_HOST", &host);
    });
    assert_eq!((none.code, none.out.trim()), (0, "[]"));
    assert_eq!(replab(&["image", "list"], no_engine).code, 4);
    if !Backend::Docker(18).is_available() {
        return;
    }

    let here = plain(&["image", "list"]);
    assert!(
        here.code == 0 && here.out.lines().any(|line| line.starts_with("18  ")),
        "{}{}",
        here.out,
        here.err
    );
    let rows: Vec<(u32, String)> = serde_json::from_str(&plain(&["image", "list", "--json"]).out).expect("JSON");
    assert!(
        rows.iter()
            .any(|(major, name)| *major == 18 && name.ends_with("postgres:18")),
        "{rows:?}"
    );
}
