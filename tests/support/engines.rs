//! Other container engines, set up from Debian packages for one command each: see `tests/engines/engine.sh`.

#![allow(dead_code, reason = "each test program uses another part")]

use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus, Output, Stdio};

use super::env::{Backend, TestEnv};
use super::terminal::Terminal;

/// The image that the engines get.
const IMAGE: &str = "replab/postgres:18";
/// By this status, and by the beginning of its last line, the script says that an engine can't run here.
const UNSUPPORTED_STATUS: i32 = 4;
const MESSAGE_PREFIX: &str = "engine.sh: ";
/// The message for an untested configuration, which is never a failure.
const UNTESTED: &str = "it needs control groups of the first kind";
/// Seconds for one command on one engine, and what comes before it the first time: packages (the script gives their
/// lists 180 s and them 300 s), unpacked, and an image.
const LIMIT: &str = "900";

/// Where the packages and the engines' data are kept between runs.
fn cache_dir() -> PathBuf {
    Path::new(env!("CARGO_TARGET_TMPDIR")).join("engines")
}

/// The `docker` CLI reaches the engine locally, so it reports the true state whatever replab does.
const LOCAL: &str =
    r#"docker() { DOCKER_TLS_VERIFY= DOCKER_HOST="unix://${FAR_KEYS%/keys}/engine.sock" command docker "$@"; }"#;
/// Engines reached as remote ones, and the shell setup for each.
const REMOTE: [(&str, &str); 2] = [
    (
        "docker-28-ssh",
        "export DOCKER_HOST=ssh://root@127.0.0.1/run/engine.sock",
    ),
    (
        "docker-28-tls",
        "export DOCKER_HOST=tcp://127.0.0.1:2376 DOCKER_TLS_VERIFY=1 DOCKER_CERT_PATH=$FAR_KEYS",
    ),
];

/// The program with these arguments on this engine, with the engine's image and a shell's `$0` and `$@`.
pub fn on_engine(engine: &str, env: &TestEnv, script: &str, words: &[&str]) -> Command {
    let mut command = Command::new("timeout");
    command
        .args(["-k", "30", LIMIT])
        .args(script_args(engine, script))
        .args(words);
    command
        .envs(env.env())
        .env("REPLAB_ENGINES", cache_dir())
        .stdin(Stdio::null());
    command
}

/// The same in a terminal. Afterwards the script's last line stands there.
pub fn in_terminal(engine: &str, env: &TestEnv, script: &str, size: (u16, u16)) -> Terminal {
    let keep = cache_dir();
    let more = [("REPLAB_ENGINES", keep.to_str().expect("a plain path"))];
    Terminal::start_program(env, &more, script_args(engine, script), size)
}

/// The script that brings this engine up, with what it shall run: `$0` is the program.
fn script_args(engine: &str, script: &str) -> Vec<String> {
    let far = REMOTE.into_iter().find(|(name, _)| *name == engine);
    let (engine, reach) = far.map_or((engine, String::new()), |(_, reach)| {
        ("docker-28-far", format!("{reach}\n{LOCAL}\n"))
    });
    let making = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/engines/engine.sh");
    let making = making.display().to_string();
    let script = format!("{reach}{script}");
    let program = env!("CARGO_BIN_EXE_replab");
    [
        "bash", &making, engine, "--image", IMAGE, "--", "bash", "-c", &script, program,
    ]
    .map(str::to_owned)
    .to_vec()
}

/// Runs a script on this engine: `$0` is the program. None after skipping the test, if the engine can't run here.
pub fn run(engine: &str, script: &str) -> Option<Output> {
    if !Backend::Docker(18).is_available() {
        return None;
    }

    let env = TestEnv::prepared(Backend::Docker(18));
    let output = on_engine(engine, &env, script, &[]).output().expect("timeout and bash");
    if let Some(why) = skip_reason(output.status, &String::from_utf8_lossy(&output.stderr)) {
        skip(&why);
        return None;
    }
    Some(output)
}

/// Skips a test for a reason from [`skip_reason`].
pub fn skip(why: &str) {
    let skip = if why == UNTESTED {
        super::skip::skip_even_on_ci
    } else {
        super::skip::skip_without_privileges
    };
    skip(&format!("needs another engine: {why}"));
}

/// Why the engine can't run here, where that is so.
pub fn skip_reason(status: ExitStatus, printed: &str) -> Option<String> {
    let last = printed
        .lines()
        .last()
        .and_then(|line| line.strip_prefix(MESSAGE_PREFIX));
    last.filter(|_| status.code() == Some(UNSUPPORTED_STATUS))
        .map(str::to_owned)
}
