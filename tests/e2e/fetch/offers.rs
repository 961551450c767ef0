//! What replab says about the versions that a package client has, and what it downloads. The clients are mocks unless a
//! test is long.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt as _;
use std::process::{Command, Stdio};

use replab_scenario::course::BUILT_IN;
use serde_json::{Value, json};

use super::{CLIENT, bare_env, bare_env_with, bare_environment, fetched, on_the_bare_machine, output_text};
use crate::support::bare::bare;
use crate::support::env::TestEnv;
use crate::support::phrases;
use crate::support::skip::{require, skip};
use crate::support::terminal::Terminal;

/// Its sources are those of `RELEASES`, and have the major version `SERVED`. Logs what would use the network.
/// Without `MIRROR`, it can't get packages from Debian's next release.
const APT_GET: &str = r#"#!/bin/sh
case "$*" in
*REPO_URI*) printf '%s' "$MIRROR" ;;
*indextargets*) printf '%s\n' $RELEASES ;;
*' update') echo update >>"$HERE/calls" ;;
*--simulate*) echo "Inst postgresql-$SERVED ($SERVED.1 Debian [amd64])" ;;
*download*) echo download >>"$HERE/calls"; touch all.deb ;;
esac
"#;
/// The machine's package lists have the major versions in `LISTED`.
const APT_CACHE: &str =
    "#!/bin/sh\nfor major in $LISTED; do echo postgresql-$major postgresql-$major-cron; done | tr ' ' '\\n'\n";
const DPKG_DEB: &str =
    "#!/bin/sh\nbin=$3/usr/lib/postgresql/$SERVED/bin\nmkdir -p \"$bin\" && ln -s \"$HERE\"/real/*/bin/* \"$bin\"\n";

const DEBIAN_12: &str = "export LISTED=15 SERVED=15 RELEASES=bookworm";
const LAB: &str = concat!(
    "play '",
    env!("CARGO_MANIFEST_DIR"),
    "/tests/e2e/fetch/one-node.toml' --headless >/dev/null"
);

fn add_program(env: &TestEnv, name: &str, script: &str) {
    let file = env.path().join("bin").join(name);
    fs::write(&file, script).unwrap();
    fs::set_permissions(file, Permissions::from_mode(0o755)).unwrap();
}

fn mock_apt_env() -> Option<TestEnv> {
    let env = bare_env_with("apt-get", APT_GET)?;
    add_program(&env, "apt-cache", APT_CACHE);
    add_program(&env, "dpkg-deb", DPKG_DEB);
    Some(env)
}

/// Runs the shell text `before` and then replab on the bare machine, with an empty home. Returns the exit code and all
/// output.
fn run(env: &TestEnv, before: &str, words: &str) -> (i32, String) {
    let home = env.path().join("home");
    fs::create_dir_all(&home).unwrap();

    let script = format!("set -e\n{before}\nexec \"$0\" {words}");
    let words = bare(env.path(), &["sh", "-c", &script, env!("CARGO_BIN_EXE_replab")]);
    let mut command = Command::new(&words[0]);
    command
        .args(&words[1..])
        .envs(bare_environment(env))
        .env("HOME", &home)
        .env_remove("DOCKER_HOST");
    let output = command.stdin(Stdio::null()).output().unwrap();
    (output.status.code().unwrap(), output_text(&output))
}

fn json_rows(env: &TestEnv, before: &str, words: &str) -> Vec<Value> {
    let (_, text) = run(env, before, &format!("{words} --json"));
    serde_json::from_str(&text).expect(&text)
}

/// One check of `doctor`; null if it has no such check.
fn doctor_check(env: &TestEnv, before: &str, options: &str, what: &str) -> Value {
    let checks = json_rows(env, before, &format!("doctor {options}"));
    checks
        .into_iter()
        .find(|check| check["what"] == what)
        .unwrap_or_default()
}

/// The calls of the client since the last time.
fn take_calls(env: &TestEnv) -> String {
    let calls = fs::read_to_string(env.path().join("calls")).unwrap_or_default();
    fs::write(env.path().join("calls"), "").unwrap();
    calls
}

#[lab_test(ci)]
fn lesson_for_a_newer_version_is_refused_without_a_second_fetch() {
    let Some(env) = mock_apt_env() else { return };
    // Stands for what apt-get has fetched, whichever version this machine has.
    for program in [
        "postgres",
        "initdb",
        "pg_basebackup",
        "pg_rewind",
        "pg_controldata",
        "psql",
    ] {
        add_program(&env, program, "#!/bin/sh\necho 'postgres (PostgreSQL) 15.1'\n");
    }

    let (code, text) = run(&env, DEBIAN_12, "play 27 --headless");
    assert_eq!((code, take_calls(&env).as_str()), (4, ""), "{text}");
    assert!(
        text.starts_with("replab: this lab needs PostgreSQL 16") && text.contains("install micromamba"),
        "{text}"
    );
    assert!(!text.contains("replay") && !text.contains("fetches"), "{text}");
}

#[lab_test(ci)]
fn release_tells_the_version_where_apt_has_no_lists() {
    let Some(env) = mock_apt_env() else { return };
    let (code, text) = run(
        &env,
        "export SERVED=15 RELEASES='bookworm bookworm-updates'",
        "play 28 --headless",
    );
    assert_eq!((code, take_calls(&env).as_str()), (4, ""), "{text}");
    assert!(text.contains("`replab replay 28`"), "{text}");

    // The PostgreSQL project's repository may have more, so apt is asked.
    let (code, text) = run(
        &env,
        "export SERVED=15 RELEASES='bookworm bookworm-pgdg'",
        "play 28 --headless",
    );
    assert_eq!((code, take_calls(&env).as_str()), (4, "update\n"), "{text}");
}

#[lab_test(extended)]
fn list_and_doctor_name_the_lessons_that_need_a_newer_version() {
    let Some(env) = mock_apt_env() else { return };
    let missing = |machine: &str| {
        let rows = json_rows(&env, machine, "list");
        let of = |number| {
            rows.iter()
                .find(|row| row["name"].as_str().unwrap().starts_with(number))
                .unwrap()
        };
        ["01", "27", "13"].map(|number| of(number)["missing_postgres"].as_u64())
    };
    assert_eq!(missing(DEBIAN_12), [None, Some(16), Some(17)]);
    assert_eq!(missing("export RELEASES=noble"), [None, None, Some(17)]);
    assert_eq!(missing("export LISTED='15 18'"), [None; 3]);
    let (_, text) = run(&env, DEBIAN_12, "list");
    assert!(
        text.contains("[needs PostgreSQL 16]") && text.contains("install micromamba"),
        "{text}"
    );
    let check = doctor_check(&env, DEBIAN_12, "", "lessons");
    assert!(
        check["found"].as_str().unwrap().contains("version 16 for 27, 28"),
        "{check}"
    );
    assert!(
        check["ok"] == false && check["mend"].as_str().unwrap().contains("micromamba"),
        "{check}"
    );
    assert_eq!(take_calls(&env), "");

    // The advice works.
    add_program(&env, "micromamba", CLIENT);
    assert_eq!(missing(DEBIAN_12), [None; 3]);
}

#[lab_test(ci)]
fn start_screen_marks_such_a_lesson_and_opens_its_recording() {
    let Some(env) = mock_apt_env() else { return };
    let environment = bare_environment(&env);
    let ours = environment.iter().map(|(name, value)| (*name, value.as_str()));
    let more: Vec<(&str, &str)> = ours.chain([("LISTED", "15"), ("DOCKER_HOST", "")]).collect();
    let mut terminal = Terminal::start_program(&env, &more, on_the_bare_machine(&env, &[]), (80, 24));
    terminal.until_text("lessons need a newer PostgreSQL");
    assert!(!terminal.text().contains("replab doctor"), "{}", terminal.text());
    terminal.keys("28");
    terminal.until_text("PG 16+");
    terminal.until_text("recording.");
    terminal.keys("\r");
    terminal.until_text(phrases::REPLAY_PLAYING);
    assert_eq!(take_calls(&env), "");
}

#[lab_test(ci)]
fn doctor_promises_no_version_that_micromamba_lacks() {
    let Some(env) = bare_env() else { return };
    for (major, is_ok) in [(18, true), (19, false)] {
        assert_eq!(
            doctor_check(&env, "", &format!("--postgres {major}"), "programs")["ok"],
            is_ok,
            "{major}"
        );
    }
}

#[lab_test(ci)]
fn doctor_promises_no_version_that_apt_lacks_or_may_lack() {
    let Some(env) = mock_apt_env() else { return };
    for (machine, options, is_ok) in [
        (DEBIAN_12, "--postgres 15", true),
        (DEBIAN_12, "--postgres 17", false),
        ("export RELEASES=unknown", "--postgres 17", false),
        ("export RELEASES=jammy", "", false),
    ] {
        assert_eq!(
            doctor_check(&env, machine, options, "programs")["ok"],
            is_ok,
            "{machine} {options}"
        );
    }
}

#[lab_test(ci)]
fn too_old_a_release_is_refused_before_the_download() {
    let Some(env) = mock_apt_env() else { return };
    // The second time, only the loaded lists tell.
    for (machine, calls) in [("export LISTED=14 SERVED=14", ""), ("export SERVED=14", "update\n")] {
        let (code, text) = run(&env, machine, LAB);
        assert_eq!(
            (code, take_calls(&env).as_str(), fetched(&env)),
            (4, calls, 0),
            "{text}"
        );

        assert!(
            text.contains("14, which is too old") && !text.contains("try again"),
            "{text}"
        );
        assert!(!text.contains("install postgresql"), "{text}");
    }
}

#[lab_test(ci)]
fn working_lab_without_docker_prints_no_error_or_advice() {
    let Some(env) = bare_env() else { return };
    let (code, text) = run(&env, "", LAB);
    assert!(
        code == 0 && !text.to_lowercase().contains("docker") && !text.contains("sudo"),
        "{text}"
    );
    assert_eq!(run(&env, "", LAB), (0, String::new()));

    // An engine that the user named gets a remark.
    let (code, text) = run(&env, "export DOCKER_HOST=unix:///nonexistent", LAB);
    assert!(
        code == 0 && text.contains(phrases::DOCKER_STOPPED) && !text.contains("sudo"),
        "{text}"
    );
}

#[lab_test(extended)]
fn missing_time_zone_data_is_named() {
    let Some(env) = mock_apt_env() else { return };
    if !require(
        std::path::Path::new("/usr/share/zoneinfo/UTC").exists(),
        "needs tzdata, to hide it",
    ) {
        return;
    }

    let without = format!("{DEBIAN_12}; mount -t tmpfs none /usr/share/zoneinfo");
    let (code, text) = run(&env, &without, LAB);
    assert!(code == 0 && text.contains("tzdata"), "{text}");
    assert_eq!(doctor_check(&env, &without, "", "time zones")["ok"], false);
    assert_eq!(doctor_check(&env, DEBIAN_12, "", "time zones"), Value::Null);
}

#[lab_test(ci)]
fn fetched_size_counts_hard_links_once_and_read_only_clean_keeps_it() {
    let linking = format!("{CLIENT}head -c 7000000 /dev/zero >\"$2/a\" && ln \"$2/a\" \"$2/b\"\n");
    let Some(env) = bare_env_with("micromamba", &linking) else {
        return;
    };

    let (code, text) = run(&env, "", LAB);
    assert!(code == 0 && text.contains("it takes 7 MB"), "{text}");
    let (code, text) = run(&env, "", "clean --all --read-only");
    assert!(
        code == 0 && text.contains("would remove programs") && fetched(&env) == 1,
        "{text}"
    );
}

#[lab_test(ci)]
fn clients_read_the_users_settings() {
    for (client, settings, before) in [
        (
            "pixi",
            "${PIXI_HOME:-$HOME/.pixi}",
            "unset PIXI_HOME; mkdir $HOME/.pixi",
        ),
        (
            "micromamba",
            "$MAMBA_ROOT_PREFIX",
            "export MAMBA_ROOT_PREFIX=$HOME/mamba; mkdir $HOME/mamba",
        ),
    ] {
        let script = format!("#!/bin/sh\necho \"error: settings in {settings}\" >&2\nexit 1\n");
        let Some(env) = bare_env_with(client, &script) else {
            return;
        };
        let (code, text) = run(&env, before, LAB);
        assert!(
            code == 4 && text.contains(&format!("settings in {}/home/", env.path().display())),
            "{text}"
        );
    }
}

/// Fetches with the machine's real client after `before`, and runs a lab. The announced size is about right, and the
/// home stays empty.
fn fetch_for_real(env: &TestEnv, before: &str) {
    let (code, text) = run(env, before, "testdb --standbys 1 -- true");
    assert_eq!(code, 0, "{text}");
    let number_after = |words| {
        text.split_once(words)
            .expect(&text)
            .1
            .split(' ')
            .next()
            .unwrap()
            .parse::<f64>()
            .unwrap()
    };
    let ratio = number_after("it takes ") / number_after("about ");
    assert!((0.7..1.4).contains(&ratio), "{text}");
    let written: Vec<_> = fs::read_dir(env.path().join("home")).unwrap().collect();
    assert!(written.is_empty(), "{written:?}");
}

/// Shell text that adds a package to the bare machine's copy of dpkg's status file.
fn pretend_installed(package: &str, depends: &str) -> String {
    format!(
        "printf 'Package: %s\\nStatus: install ok installed\\nArchitecture: %s\\nVersion: 99\\nDepends: {depends}\\n\\n' \
         {package} $(dpkg --print-architecture) >>\"$HERE/status\""
    )
}

#[lab_test(extended)]
fn real_apt_fetches_although_the_client_package_is_installed() {
    let Some(env) = bare_env_with("unused", "") else { return };
    fetch_for_real(
        &env,
        &pretend_installed("postgresql-client-$(ls \"$HERE/real\" | tail -n 1)", "libc6"),
    );
}

/// Lesson 02 runs the fetched programs and the system's own in the same shell.
#[lab_test(extended)]
fn real_apt_fetches_a_newer_version_on_debian_12() {
    let Some(env) = bare_env_with("unused", "") else { return };
    let release = fs::read_to_string("/etc/os-release").unwrap_or_default();
    if !require(release.contains("bookworm"), "needs Debian 12") {
        return;
    }

    for lesson in ["31", "02 --postgres 17"] {
        let (code, text) = run(&env, "", &format!("play {lesson} --headless"));
        assert_eq!((code, fetched(&env)), (0, 1), "{text}");
    }
}

#[lab_test(ci)]
fn start_screen_offers_the_recording_after_a_failed_fetch_and_moves_on() {
    let Some(env) = bare_env() else { return };
    let environment = bare_environment(&env);
    let ours = environment.iter().map(|(name, value)| (*name, value.as_str()));
    let more: Vec<(&str, &str)> = ours.chain([("FAKE", "broken"), ("DOCKER_HOST", "")]).collect();

    let done =
        json!({"done": "2027-01-01", "times": 1, "held": 1, "failed": 0, "right": 0, "questions": 0, "hints": 0});
    let earlier = BUILT_IN.lessons_in(&BUILT_IN.stages[0]);
    let earlier = earlier.take_while(|lesson| lesson.number != 28);
    let lessons: Value = earlier.map(|lesson| (lesson.name.clone(), done.clone())).collect();
    let progress = json!({"replab_progress": 1, "lessons": lessons});
    fs::create_dir_all(&env.dirs().state).unwrap();
    fs::write(env.dirs().state.join("progress.json"), progress.to_string()).unwrap();

    let start = || Terminal::start_program(&env, &more, on_the_bare_machine(&env, &[]), (80, 24));
    let mut terminal = start();
    for (text, keys) in [
        ("Multi-master conflicts", "\r"),
        ("▸ Watch lesson 28", "\r"),
        (phrases::REPLAY_PLAYING, "q"),
    ] {
        terminal.until_text(text);
        terminal.keys(keys);
    }
    terminal.until_text("lesson 31");

    // The fetch may work next time.
    drop(terminal);
    start().until_text("lesson 28");
}

#[lab_test(ci)]
fn debian_12_with_a_mirror_can_get_every_lessons_version() {
    let Some(env) = mock_apt_env() else { return };
    let rows = json_rows(&env, &format!("{DEBIAN_12} MIRROR=file:/debian"), "list");
    assert!(rows.iter().all(|row| row["missing_postgres"].is_null()));
    assert_eq!(take_calls(&env), "");
}

#[lab_test(extended)]
fn real_apt_fetches_despite_unmet_dependencies_and_runs_no_hooks() {
    let Some(env) = bare_env_with("unused", "") else { return };
    let hook = "export APT_CONFIG=$HERE/hook; echo 'APT::Update::Post-Invoke {\"touch $HOME/hook\";};' >$APT_CONFIG";
    fetch_for_real(
        &env,
        &format!("{}\n{hook}", pretend_installed("broken", "no-such-package")),
    );
}

#[lab_test(extended)]
fn real_micromamba_writes_only_into_the_cache() {
    let Some(program) = replab_runtime::install::find_in_path("micromamba") else {
        skip("needs micromamba");
        return;
    };
    let script = format!("#!/bin/sh\nexec '{}' \"$@\"\n", program.display());
    let Some(env) = bare_env_with("micromamba", &script) else {
        return;
    };
    fetch_for_real(&env, "");
}

/// System V segments are counted in a namespace of their own. macOS has no `/proc/sysvipc`, and only 32 segments.
#[lab_test(extended)]
fn no_shared_memory_is_left_where_proc_does_not_list_it() {
    let Some(env) = bare_env() else { return };
    let lesson = env.path().join("short.toml").display().to_string();
    let kept = format!(
        "\"$0\" play {lesson} --keep --quiet && [ $(segments) -gt 0 ] && \"$0\" clean $(ls $XDG_STATE_HOME/replab/labs)"
    );
    for labs in ["\"$0\" testdb --standbys 2 -- true", &kept] {
        let script = format!(
            "segments() {{ ipcs -m | grep -c ^0x; }}; mount -t tmpfs none /proc/sysvipc && {labs} && echo left: $(segments)"
        );
        fs::write(env.path().join("labs.sh"), script).unwrap();
        let (_, text) = run(&env, "exec unshare --ipc sh -c '. \"$HERE/labs.sh\"' \"$0\"", "");
        assert!(text.contains("left: 0\n"), "{labs}: {text}");
    }
}
