//! The seat settings of `assets/hosting/kubernetes`, on a real cluster of two nodes: see `tests/hosting/kubernetes.sh`.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use serde_json::json;

use super::class::{finish_quiz, open_lesson, points, write_course};
use super::env_and_image;
use crate::support::hosting::tab::Tab;
use crate::support::hosting::{output_of, repository_file, wait_until};
use crate::support::phrases::{self, fill};
use crate::support::skip::{require, require_privileged, skip_even_on_ci};

const HUB: &str = "http://10.77.0.1:8000";

struct Cluster {
    script: Child,
    /// Runs its arguments in the cluster's network.
    enter: PathBuf,
}

impl Cluster {
    fn start(image: &str, dir: &Path) -> Self {
        let mut script = Command::new(repository_file("tests/hosting/kubernetes.sh"));
        script
            .arg(image)
            .arg(Path::new(env!("CARGO_TARGET_TMPDIR")).join("kubernetes"));
        let mut script = script.arg(dir).stdin(Stdio::piped()).spawn().unwrap();

        // The script has deadlines of its own.
        while !dir.join("ready").exists() {
            assert_eq!(script.try_wait().unwrap(), None, "the cluster didn't start");
            std::thread::sleep(std::time::Duration::from_millis(500));
        }
        Self {
            script,
            enter: dir.join("enter"),
        }
    }

    /// The arguments are separated by blanks.
    #[track_caller]
    fn kubectl(&self, args: &str) -> String {
        output_of(Command::new(&self.enter).arg("kubectl").args(args.split(' ')))
    }

    fn node_of(&self, student: &str) -> String {
        self.kubectl(&format!(
            "get pod jupyter-{student} --output=jsonpath={{.spec.nodeName}}"
        ))
    }

    fn log_in(&self, student: &str) -> Tab {
        let tab = Tab::new(&[self.enter.to_str().unwrap()]);
        tab.log_in(HUB, student, "any");
        tab
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        // That closes its standard input first.
        drop(self.script.wait());
    }
}

fn can_run_cluster() -> bool {
    if Path::new("/sys/fs/cgroup/cgroup.controllers").exists() {
        skip_even_on_ci("the Kubernetes test needs cgroup v1");
        return false;
    }

    let is_installed = |program: &str| Command::new(program).arg("--version").output().is_ok();
    require_privileged(rustix::process::geteuid().is_root(), "Kubernetes needs root")
        && require(
            ["micromamba", "containerd"].into_iter().all(is_installed),
            "Kubernetes needs micromamba and containerd",
        )
}

#[lab_test(nightly, browses)]
fn seats_run_on_two_nodes_and_a_deleted_pod_keeps_its_progress() {
    if !can_run_cluster() {
        return;
    }
    let Some((env, image)) = env_and_image("class") else {
        return;
    };
    let cluster = Cluster::start(&image, env.path());
    let course = env.path().join("course");
    write_course(&course);
    cluster.kubectl(&format!("create configmap course --from-file={}", course.display()));

    let [ada, ben] = ["ada", "ben"].map(|student| {
        let tab = cluster.log_in(student);
        open_lesson(&tab, "2");
        tab
    });
    let first_node = cluster.node_of("ada");
    assert_ne!(first_node, cluster.node_of("ben"));
    finish_quiz(&ada, "2");
    finish_quiz(&ben, "1");
    ben.browser().screenshot("seat-on-kubernetes");

    // A lesson under Patroni fits into the pod's limits too.
    cluster.kubectl("exec jupyter-ben -- replab play 64 --headless");

    cluster.kubectl(&format!("cordon {first_node}"));
    cluster.kubectl("delete pod jupyter-ada jupyter-ben");
    wait_until("the hub has noticed", || {
        ada.open(&format!("{HUB}/hub/home"));
        ada.text().contains("Start My Server")
    });
    ada.open(HUB);
    ada.until_text(&fill(phrases::LESSONS_PLAYED, &["1", "2"]));
    assert_ne!(cluster.node_of("ada"), first_node);
    assert_eq!(cluster.kubectl("exec jupyter-ada -- ls .local/state/replab/labs"), "");

    let pod = fs::read_to_string(repository_file("assets/hosting/kubernetes/grade.yaml")).unwrap();
    let pod_file = env.path().join("grade.yaml");
    fs::write(&pod_file, pod.replace("IMAGE", &image)).unwrap();
    cluster.kubectl(&format!("apply --filename={}", pod_file.display()));
    cluster.kubectl("wait --for=condition=Ready --timeout=3m pod/grade");
    let grades = cluster.kubectl("exec grade -- sh /usr/local/lib/replab/hub/grade.sh --json");
    assert_eq!(points(&grades), json!([["ada", 1], ["ben", 0]]));

    let copy = env.path().join("grades");
    cluster.kubectl(&format!("cp grade:/grades {}", copy.display()));
    assert!(copy.join("grades.csv").is_file());
}
