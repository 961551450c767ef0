//! Runs an ejected folder with Compose 2, as its README says.

use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use crate::after_check::Servers;
use crate::support::hosting::class::compose_config;

/// Two `initdb`s in new containers can take more than a minute beside the other tests.
const TIMEOUT: Duration = Duration::from_mins(4);

/// Removed with its data on drop.
pub struct Cluster<'a> {
    dir: &'a Path,
    docker_config: String,
}

impl<'a> Cluster<'a> {
    /// Starts nothing yet. Docker chooses the ports, so that several clusters can run at once.
    pub fn new(dir: &'a Path) -> Self {
        let cluster = Self {
            dir,
            docker_config: compose_config(),
        };
        cluster.free_ports();
        cluster
    }

    /// The script's output, or its errors. It gets `argument` as `$1`.
    fn try_run(&self, script: &str, argument: &str) -> Result<String, String> {
        let mut shell = Command::new("sh");
        shell.args(["-ec", script, "sh", argument]).current_dir(self.dir);
        let output = shell.env("DOCKER_CONFIG", &self.docker_config).output().unwrap();
        let text = |bytes| String::from_utf8_lossy(bytes).trim().to_owned();
        if output.status.success() {
            Ok(text(&output.stdout))
        } else {
            Err(text(&output.stderr))
        }
    }

    pub fn run(&self, script: &str) -> String {
        self.try_run(script, "")
            .unwrap_or_else(|why| panic!("{script}: {why}\n{}", self.logs()))
    }

    pub fn fails(&self, script: &str) -> bool {
        self.try_run(script, "").is_err()
    }

    pub fn logs(&self) -> String {
        self.try_run("docker compose logs --tail 20", "").unwrap_or_default()
    }

    fn readme(&self) -> String {
        std::fs::read_to_string(self.dir.join("README.md")).unwrap()
    }

    /// Pastes the README's YAML into `compose.yaml`, below the line `services:`.
    pub fn paste_service_from_readme(&self) {
        let readme = self.readme();
        let service = readme.split("```").nth(1).unwrap().strip_prefix("yaml\n").unwrap();
        let path = self.dir.join("compose.yaml");
        let text = std::fs::read_to_string(&path).unwrap();
        std::fs::write(path, text.replace("services:\n", &format!("services:\n{service}"))).unwrap();
        self.free_ports();
    }

    fn free_ports(&self) {
        self.run("sed -i.old -E 's/127.0.0.1:[0-9]+:/127.0.0.1::/' compose.yaml");
    }

    /// Types the README's command that contains this text.
    pub fn run_from_readme(&self, part: &str) -> String {
        let readme = self.readme();
        let mut commands = readme.lines().filter(|line| line.starts_with("    "));
        self.run(commands.find(|line| line.contains(part)).expect(part))
    }

    /// The blocks of commands in a section of the README.
    pub fn blocks<const N: usize>(&self, heading: &str) -> [String; N] {
        let readme = self.readme();
        let section = readme.split("\n## ").find(|section| section.starts_with(heading));
        let paragraphs = section.expect(heading).split("\n\n");
        let blocks = paragraphs.filter(|text| text.starts_with("    ")).map(str::to_owned);
        blocks.collect::<Vec<_>>().try_into().expect(heading)
    }

    fn until_output(&self, script: &str, argument: &str, is_wanted: impl Fn(&str) -> bool) {
        let end = Instant::now() + TIMEOUT;
        loop {
            let output = self.try_run(script, argument);
            if output.as_deref().is_ok_and(&is_wanted) {
                return;
            }
            assert!(Instant::now() < end, "{script} {argument}: {output:?}\n{}", self.logs());
            std::thread::sleep(Duration::from_millis(200));
        }
    }

    pub fn until(&self, node: &str, sql: &str, wanted: &str) {
        let psql = format!("docker compose exec {node} psql -U postgres -Atc \"$1\"");
        self.until_output(&psql, sql, |output| output == wanted);
    }

    /// Waits until the node's line in `docker compose ps` contains `status`.
    pub fn until_status(&self, node: &str, status: &str) {
        self.until_output("docker compose ps $1", node, |output| output.contains(status));
    }

    /// Waits until the node has refused to start, for a reason that the README explains.
    pub fn until_refusal(&self, node: &str, reason: &str) {
        assert!(self.readme().contains(&format!("| {reason} |")));
        self.until_output("docker compose logs --tail 1 $1", node, |output| {
            output.contains(reason)
        });
        assert!(self.fails(&format!("docker compose exec {node} pg_isready")));
    }

    /// `down` would leave an anonymous volume behind, and no later `down -v` would find it.
    pub fn assert_volumes_have_names(&self) {
        let names = self.run("docker inspect -f '{{range .Mounts}}{{.Name}} {{end}}' $(docker compose ps -q)");
        assert!(
            names.split_whitespace().all(|name| name.starts_with("replab-")),
            "{names}"
        );
    }

    /// Starts the cluster again without this volume.
    pub fn lose_volume(&self, name: &str) {
        self.run("docker compose down");
        self.run(&format!(". ./.env; docker volume rm ${{COMPOSE_PROJECT_NAME}}_{name}"));
        self.run("docker compose up -d");
    }
}

impl Servers for Cluster<'_> {
    async fn query(&mut self, server: &str, sql: &str) -> Result<String, String> {
        let psql = format!(
            "docker compose exec -e PGOPTIONS=--synchronous_commit=local {server} psql -U postgres -qAtc \"$1\""
        );
        self.try_run(&psql, sql)
    }
}

impl Drop for Cluster<'_> {
    fn drop(&mut self) {
        let removed = self.try_run("docker compose --profile restore down -v -t 0", "");
        assert!(removed.is_ok() || std::thread::panicking(), "{removed:?}");
    }
}
