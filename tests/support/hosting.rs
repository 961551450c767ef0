//! The images of `assets/hosting`, and containers of them. `tests/hosting/build.sh` says what the images are built on.

#![allow(dead_code, reason = "the tests and the bench use different parts")]

#[path = "hosting/class.rs"]
pub mod class;
#[path = "hosting/tab.rs"]
pub mod tab;

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use replab_runtime::{Owner, owner};

/// What docs/learning/install.md promises that every lesson works with. The limits are those of a seat.
const CONFINED: &str = "--network none --cap-drop ALL --security-opt no-new-privileges --read-only --tmpfs /tmp \
                        --memory 512m --memory-swap 512m --pids-limit 256 --cpus 1";
const DEADLINE: Duration = Duration::from_mins(4);

/// The path of a file of the repository.
pub fn repository_file(path: &str) -> PathBuf {
    let mut dirs = Path::new(env!("CARGO_MANIFEST_DIR")).ancestors();
    dirs.find(|dir| dir.join("assets").is_dir()).unwrap().join(path)
}

/// Builds the stage `lab` or `class`, and returns the image's name. Without `program`, the Dockerfile compiles replab.
pub fn build_image(stage: &str, program: Option<&Path>) -> String {
    let mut build = Command::new(repository_file("tests/hosting/build.sh"));
    output_of(build.arg(stage).args(program))
}

/// Runs a command that must succeed, and returns its standard output.
#[track_caller]
pub fn output_of(command: &mut Command) -> String {
    let output = command.output().unwrap();
    let printed = String::from_utf8_lossy(&output.stdout);
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(
        output.status.success(),
        "{command:?}: {}\n{printed}{errors}",
        output.status
    );
    printed.trim().to_owned()
}

#[track_caller]
pub fn docker(args: &[&str]) -> String {
    output_of(Command::new("docker").args(args))
}

#[track_caller]
pub fn wait_until(what: &str, mut is_true: impl FnMut() -> bool) {
    let end = Instant::now() + DEADLINE;
    while !is_true() {
        assert!(Instant::now() < end, "timed out waiting until {what}");
        std::thread::sleep(Duration::from_millis(200));
    }
}

/// Gives containers, networks and volumes the labels of a lab of this process, and removes them when it is dropped.
/// After a `kill -9`, `replab clean` removes them.
pub struct Resources(Owner);

impl Resources {
    pub fn new() -> Self {
        Self(owner::this_process_as_owner(owner::new_lab_id()))
    }

    /// A name that no other test has.
    pub fn name(&self) -> String {
        format!("replab-{}", self.0.lab)
    }

    pub fn labels(&self) -> Vec<(String, String)> {
        owner::to_labels(&self.0)
    }

    fn label_args(&self) -> impl Iterator<Item = String> {
        let labels = self.labels().into_iter();
        labels.map(|(key, value)| format!("--label={key}={value}"))
    }

    /// Creates a volume, and returns the option that mounts it as the home directory.
    pub fn new_home(&self) -> String {
        let mut create = Command::new("docker");
        let volume = output_of(create.args(["volume", "create"]).args(self.label_args()));
        format!("--volume={volume}:/home/student")
    }

    /// The words of a confined `docker run`, which `args` complete.
    pub fn run_words(&self, args: &[&str]) -> Vec<String> {
        let mut words: Vec<String> = ["docker", "run", "--rm"].map(str::to_owned).into();
        words.extend(CONFINED.split_whitespace().map(str::to_owned));
        words.extend(self.label_args());
        words.extend(args.iter().map(|arg| (*arg).to_owned()));
        words
    }

    /// The same as a command.
    pub fn run(&self, args: &[&str]) -> Command {
        let mut command = Command::new("docker");
        command.args(&self.run_words(args)[1..]);
        command
    }
}

impl Drop for Resources {
    fn drop(&mut self) {
        let script = r#"
            docker ps --all --quiet --filter "$0" | xargs -r docker rm --force
            docker network ls --quiet --filter "$0" | xargs -r docker network rm
            docker volume ls --quiet --filter "$0" | xargs -r docker volume rm
        "#;
        let filter = format!("label={}={}", owner::label::LAB, self.0.lab);
        drop(Command::new("sh").args(["-c", script, &filter]).output());
    }
}
