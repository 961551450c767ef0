//! A container that is held: it stays up while its server is stopped, worked on and started again.

use std::time::Duration;

use bollard::query_parameters::KillContainerOptionsBuilder;
use replab_data::NodeName;
use replab_data::nodes::sample::NodeState;
use replab_runtime::docker::Engine;
use replab_runtime::{NodeFile, NodeJob, NodePath, Nodes as _, Power as _, Provision as _, RuntimeEvent};

use super::{Lab, TIMEOUT, job, name, query};
use crate::support::engine_proxy::EngineProxy;
use crate::support::images::engine_or_skip;

/// A lab with the running node p.
async fn lab_with_p() -> Option<(Lab, NodeName)> {
    let (engine, image) = engine_or_skip(18).await?;
    let mut lab = Lab::new(&engine, &image, &engine).await;
    lab.prepare().await;
    let p = name("p");
    lab.up(&p).await;
    lab.until_state(&p, NodeState::Running).await;
    query(lab.port(&p).await, "SELECT 1").await;
    Some((lab, p))
}

fn auto_conf(text: &str) -> NodeFile {
    NodeFile {
        path: NodePath::Data("postgresql.auto.conf".into()),
        text: text.into(),
    }
}

fn sh_job(script: &str) -> NodeJob {
    NodeJob {
        program: "sh".into(),
        args: vec!["-c".into(), script.into()],
        limit: TIMEOUT,
        ..NodeJob::default()
    }
}

impl Lab {
    async fn is_container_running(&self, node: &NodeName) -> bool {
        let found = self.bare.inspect_container(&self.container(node), None).await;
        found.expect("its container").state.and_then(|state| state.running) == Some(true)
    }

    async fn until_container_ends(&self, node: &NodeName) {
        let ends = async {
            while self.is_container_running(node).await {
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        };
        tokio::time::timeout(TIMEOUT, ends).await.expect("its container ends");
    }

    async fn sh(&self, node: &NodeName, script: &str) {
        let done = self.runtime.run_script(node, script, TIMEOUT).await.expect("an end");
        assert_eq!(done.code, Some(0), "{script}: {}", done.output);
    }
}

#[lab_test(extended, multi_thread)]
async fn maintenance_does_not_restart_the_container() {
    let Some((mut lab, p)) = lab_with_p().await else { return };
    lab.runtime.stop(&p, TIMEOUT).await.expect("stopped");
    lab.until_state(&p, NodeState::Exited(Some(0))).await;

    let hold = lab.runtime.hold(&p).await.expect("held");
    let began = lab.started(&p).await;
    assert!(!lab.runtime.is_up(&p).await.expect("the node's state"));
    lab.runtime
        .write_files(&p, &[auto_conf("work_mem = '7MB'\n")])
        .await
        .expect("written");
    for _ in 0..2 {
        lab.runtime.start(&p).await.expect("started");
        lab.until_state(&p, NodeState::Running).await;
        assert_eq!(query(lab.port(&p).await, "SHOW work_mem").await, "7MB");
        let refused = lab.runtime.run(&p, &sh_job("true")).await.expect_err("it runs");
        assert!(refused.to_string().contains("the server is running"), "{refused}");

        lab.runtime.stop(&p, TIMEOUT).await.expect("stopped");
        lab.until_state(&p, NodeState::Exited(Some(0))).await;
        assert!(!lab.runtime.is_up(&p).await.expect("the node's state"));
        assert!(job(&lab, &p, "pg_controldata", &["{data}"]).await.contains("shut down"));
        assert_eq!(
            lab.runtime.run(&p, &sh_job("exit 3")).await.expect("an end").code,
            Some(3)
        );
    }

    lab.runtime.start(&p).await.expect("started");
    drop(hold);
    assert_eq!(query(lab.port(&p).await, "SELECT pg_is_in_recovery()").await, "f");
    assert_eq!(lab.started(&p).await, began, "its container was started once");

    lab.runtime.stop(&p, TIMEOUT).await.expect("stopped");
    assert!(!lab.is_container_running(&p).await, "it ends with its server again");
    lab.runtime.destroy_all().await.expect("all gone");
}

#[lab_test(extended, multi_thread)]
async fn failures_in_a_held_container_are_reported() {
    let Some((mut lab, p)) = lab_with_p().await else { return };
    let hold = lab.runtime.hold(&p).await.expect("held");
    lab.runtime.kill(&p).await.expect("killed");
    lab.until_state(&p, NodeState::Exited(Some(137))).await;
    assert!(!lab.runtime.has_server_exited_with_error(&p).await.expect("its state"));

    lab.runtime
        .write_files(&p, &[auto_conf("nonsense = 1\n")])
        .await
        .expect("written");
    lab.runtime.start(&p).await.expect("started");
    lab.until_state(&p, NodeState::Exited(Some(1))).await;
    assert!(lab.runtime.has_server_exited_with_error(&p).await.expect("its state"));

    let endless = NodeJob {
        limit: Duration::from_secs(1),
        ..sh_job("sleep 60")
    };
    let late = lab.runtime.run(&p, &endless).await.expect_err("too long");
    assert!(late.to_string().contains("1 s"), "{late}");

    // `docker stop` and `docker kill` end even a held container, and the next start is a normal one.
    lab.runtime.write_files(&p, &[auto_conf("")]).await.expect("written");
    for (signal, code) in [("SIGINT", 0), ("SIGKILL", 137)] {
        let _hold = lab.runtime.hold(&p).await.expect("held");
        lab.runtime.start(&p).await.expect("started");
        query(lab.port(&p).await, "SELECT 1").await;
        let options = KillContainerOptionsBuilder::new().signal(signal).build();
        lab.bare
            .kill_container(&lab.container(&p), Some(options))
            .await
            .expect("signalled");
        lab.until_state(&p, NodeState::Exited(Some(code))).await;
        lab.until_container_ends(&p).await;
    }

    drop(hold);
    lab.runtime.start(&p).await.expect("started");
    query(lab.port(&p).await, "SELECT 1").await;
    lab.runtime.destroy_all().await.expect("all gone");
}

#[lab_test(short, multi_thread)]
async fn a_server_from_a_shell_is_supervised_like_any_other() {
    let Some((mut lab, p)) = lab_with_p().await else { return };
    // pg_ctl returns just before the postmaster exits.
    let stop = r#"pid=$(head -n 1 "$PGDATA/postmaster.pid") && pg_ctl stop && while kill -0 "$pid"; do :; done"#;
    lab.sh(&p, stop).await;
    assert!(!lab.runtime.is_up(&p).await.expect("the node's state"));
    lab.until_state(&p, NodeState::Exited(Some(0))).await;
    lab.until_container_ends(&p).await;

    lab.sh(
        &p,
        "pg_ctl start -o '-c work_mem=9MB' && psql -U postgres -c 'SELECT marker'; true",
    )
    .await;
    assert!(lab.runtime.is_up(&p).await.expect("the node's state"));
    let has_marker = |event: &RuntimeEvent| match event {
        RuntimeEvent::Log(_, lines) => lines.iter().any(|line| line.text.contains("marker")),
        _ => false,
    };
    lab.until(has_marker).await;

    // A frozen node still has shells.
    lab.runtime.freeze(&p).await.expect("frozen");
    lab.until_state(&p, NodeState::Frozen).await;
    lab.sh(
        &p,
        r#"grep -q stopped "/proc/$(head -n 1 "$PGDATA/postmaster.pid")/status""#,
    )
    .await;
    lab.runtime.thaw(&p).await.expect("thawed");
    lab.until_state(&p, NodeState::Running).await;
    assert_eq!(query(lab.port(&p).await, "SHOW work_mem").await, "9MB");

    lab.runtime.stop(&p, TIMEOUT).await.expect("stopped");
    lab.until_state(&p, NodeState::Exited(None)).await;
    lab.until_container_ends(&p).await;
    lab.runtime.destroy_all().await.expect("all gone");
}

/// A node's first files and the script of a program survive the closing of their connections.
#[lab_test(extended, multi_thread)]
async fn input_survives_an_engine_that_drops_data_on_close() {
    let Some((engine, image)) = engine_or_skip(18).await else {
        return;
    };

    let mut proxy = EngineProxy::new(engine.socket());
    proxy.open_lossy();
    let through = Engine::connect_to_socket(&proxy.socket())
        .await
        .expect("the engine behind the proxy");
    let lab = Lab::new(&engine, &image, &through).await;
    lab.prepare().await;
    let p = name("p");
    lab.up(&p).await;
    query(lab.port(&p).await, "SELECT 1").await;
    lab.runtime.stop(&p, TIMEOUT).await.expect("stopped");
    assert!(job(&lab, &p, "pg_controldata", &["{data}"]).await.contains("shut down"));
    lab.runtime.start(&p).await.expect("started");
    assert_eq!(query(lab.port(&p).await, "SELECT pg_is_in_recovery()").await, "f");
}
