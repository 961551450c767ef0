//! A class on one server: `assets/hosting/compose.yaml`, with a class folder of the test's own.

use std::fs;
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::{Map, Value, json};

use super::tab::Tab;
use super::{Resources, docker, output_of, repository_file, wait_until};

pub fn password_of(student: &str) -> String {
    format!("{student}'s pass, wörd")
}

pub struct Class {
    /// Dropped first, so that no container uses the folder when that is removed.
    resources: Resources,
    dir: PathBuf,
    image: String,
    port: u16,
    /// Where Docker finds Compose 2; empty if that is installed.
    docker_config: String,
    /// The variables of compose.yaml.
    pub settings: Vec<(&'static str, String)>,
}

/// The value of `DOCKER_CONFIG` with which Docker finds Compose 2, which is downloaded if it isn't installed.
pub fn compose_config() -> String {
    let mut find_compose = Command::new(repository_file("tests/hosting/compose.sh"));
    find_compose.arg(Path::new(env!("CARGO_TARGET_TMPDIR")).join("compose"));
    output_of(&mut find_compose)
}

impl Class {
    /// Prepares a class folder in `dir`, and starts nothing yet.
    pub fn new(dir: &Path, image: &str, students: &[&str]) -> Self {
        let class = Self {
            docker_config: compose_config(),
            resources: Resources::new(),
            dir: dir.to_owned(),
            image: image.to_owned(),
            port: TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap().port(),
            settings: Vec::new(),
        };
        fs::create_dir_all(class.file("course")).unwrap();

        // As Excel saves it in many languages.
        let rows = students.iter().map(|name| format!("{name};{}\r\n", password_of(name)));
        let rows: String = rows.collect();
        fs::write(class.file("students.csv"), format!("\u{feff}Name;Password\r\n{rows}")).unwrap();

        let labels = json!({"labels": class.labels()});
        let labelled = json!({
            "services": {"hub": labels, "enrol": labels, "grade": labels},
            "networks": {"default": labels, "seats": labels},
        });
        fs::write(dir.join("labels.yaml"), labelled.to_string()).unwrap();

        fs::copy(repository_file("assets/hosting/compose.yaml"), dir.join("compose.yaml")).unwrap();
        class.set_own_config("");
        class
    }

    fn labels(&self) -> Value {
        let labels = self.resources.labels().into_iter();
        labels
            .map(|(key, value)| (key, value.into()))
            .collect::<Map<_, _>>()
            .into()
    }

    /// Writes the teacher's own `jupyterhub_config.py`.
    pub fn set_own_config(&self, lines: &str) {
        let labels = self.labels();
        let text = format!("c.DockerSpawner.extra_create_kwargs['labels'].update({labels})\n{lines}\n");
        fs::write(self.file("jupyterhub_config.py"), text).unwrap();
    }

    /// A path in the class folder.
    pub fn file(&self, name: &str) -> PathBuf {
        self.dir.join("class").join(name)
    }

    pub fn compose(&self, args: &[&str]) -> Command {
        let mut command = self.shell(r#"docker compose "$@""#);
        command.arg("sh").args(args);
        command
    }

    /// Runs a line of docs/teaching/hosting.md, and returns what it prints.
    #[track_caller]
    pub fn as_in_manual(&self, line: &str) -> String {
        let manual = fs::read_to_string(repository_file("docs/teaching/hosting.md")).unwrap();
        assert!(manual.contains(line), "the manual lacks: {line}");
        output_of(&mut self.shell(line))
    }

    /// A command line of the teacher, next to the class folder.
    fn shell(&self, line: &str) -> Command {
        let mut command = Command::new("sh");
        command.args(["-c", line]).current_dir(&self.dir);
        command.env("COMPOSE_PROJECT_NAME", self.resources.name());
        command.env("COMPOSE_FILE", "compose.yaml:labels.yaml");
        if !self.docker_config.is_empty() {
            command.env("DOCKER_CONFIG", &self.docker_config);
        }

        command.env("CLASS", self.file(""));
        command.env("IMAGE", &self.image);
        command.env("PORT", self.port.to_string());
        command.envs(self.settings.iter().cloned());
        command
    }

    /// Starts the hub, or applies new settings to it, and waits until it answers.
    pub fn up(&self) {
        output_of(&mut self.compose(&["up", "--detach", "--no-build"]));
        self.wait_for_hub();
    }

    pub fn wait_for_hub(&self) {
        let mut request = Command::new("curl");
        request.args(["--silent", "--fail", "--insecure", "--noproxy", "*"]);
        request.arg(format!("{}/hub/health", self.url()));
        wait_until("the hub answers", || request.output().unwrap().status.success());
    }

    pub fn url(&self) -> String {
        let scheme = if self.file("tls.crt").exists() { "https" } else { "http" };
        format!("{scheme}://127.0.0.1:{}", self.port)
    }

    /// Logs in with a new browser.
    pub fn log_in(&self, student: &str) -> Tab {
        let tab = Tab::new(&[]);
        tab.log_in(&self.url(), student, &password_of(&student.to_lowercase()));
        tab
    }

    /// The name of a student's container.
    pub fn seat(&self, student: &str) -> String {
        format!("{}-seat-{student}", self.resources.name())
    }

    pub fn has_seat(&self, student: &str) -> bool {
        let filter = format!("name=^{}$", self.seat(student));
        !docker(&["ps", "--all", "--quiet", "--filter", &filter]).is_empty()
    }
}

impl Drop for Class {
    fn drop(&mut self) {
        if std::thread::panicking() {
            drop(self.compose(&["logs", "--no-color", "--tail", "60"]).status());
        }
    }
}
