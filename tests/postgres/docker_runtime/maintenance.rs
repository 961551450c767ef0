//! A container that stays up during maintenance of its server.

use std::time::Duration;

use super::{Lab, TIMEOUT, job, name, query};
use crate::support::engine_proxy::EngineProxy;
use crate::support::images::engine_or_skip;
use replab::model::NodeName;
use replab::model::nodes::sample::NodeState;
use replab::runtime::docker::{self, DockerRuntime, Engine};
use replab::runtime::{NodeFile, NodeJob, NodePath, Nodes as _, Power as _, Provision as _, RuntimeEvent};

use bollard::query_parameters::KillContainerOptionsBuilder;
use futures_util::StreamExt as _;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long: the extended suite runs it"]
async fn maintenance_does_not_restart_the_container() {
    let Some((engine, image)) = engine_or_skip(18).await else {
        return;
    };
    let mut lab = Lab::new(&engine, &image, &engine);
    lab.prepare().await;
    let p = name("p");
    lab.up(&p).await;
    query(lab.port(&p).await, "SELECT 1").await;
    lab.runtime.stop(&p, TIMEOUT).await.expect("stopped");
    lab.until_state(&p, NodeState::Exited(Some(0))).await;
    let own = NodeFile {
        path: NodePath::Data("postgresql.auto.conf".into()),
        text: "work_mem = '7MB'\n".into(),
    };
    lab.runtime
        .start_temporarily(&p, std::slice::from_ref(&own))
        .await
        .expect("started");
    lab.until_state(&p, NodeState::Running).await;
    assert_eq!(query(lab.port(&p).await, "SHOW work_mem").await, "7MB");
    lab.until(|event| matches!(event, RuntimeEvent::Log(_, lines) if lines.iter().any(|l| l.text.contains("ready to accept")))).await;
    let began = lab.started(&p).await;
    let job_of = |program: &str| NodeJob {
        program: program.into(),
        limit: TIMEOUT,
        ..NodeJob::default()
    };
    let refused = lab.runtime.run(&p, &job_of("true")).await.expect_err("it runs");
    assert!(refused.to_string().contains("the server is running"), "{refused}");
    // Twice: it is stopped, worked on, and started again to be stopped once more.
    for round in ["one", "two"] {
        lab.runtime.stop(&p, TIMEOUT).await.expect("stopped");
        lab.until_state(&p, NodeState::Exited(Some(0))).await;
        assert!(!lab.runtime.is_up(&p).await.expect("the node's state"));
        // Asked to stop again, it stays held.
        let again = KillContainerOptionsBuilder::new().signal("INT").build();
        lab.bare
            .kill_container(&lab.container(&p), Some(again))
            .await
            .expect("signalled");
        assert!(job(&lab, &p, "pg_controldata", &["{data}"]).await.contains("shut down"));
        let file = |name: &str, text: &str| NodeFile {
            path: NodePath::Private(name.into()),
            text: text.into(),
        };
        let seen = [
            "-c".to_owned(),
            "cat {private}/before && ! cat {private}/after && ! cat {data}/postmaster.pid".to_owned(),
        ];
        let (before, after) = (vec![file("before", round)], vec![file("after", "it's\ndone")]);
        let good = NodeJob {
            args: seen.to_vec(),
            before,
            after,
            ..job_of("sh")
        };
        let left = lab.runtime.run(&p, &good).await.expect("an end");
        assert_eq!(left.code, Some(0), "{}", left.output);
        assert!(left.output.contains(round), "{}", left.output);
        let put = NodePath::Private("after".into());
        assert_eq!(
            lab.runtime.read(&p, &put).await.expect("read").as_deref(),
            Some("it's\ndone")
        );
        let failing = NodeJob {
            after: vec![file("never", "")],
            args: vec!["-c".into(), "exit 3".into()],
            ..job_of("sh")
        };
        assert_eq!(lab.runtime.run(&p, &failing).await.expect("an end").code, Some(3));
        assert_eq!(
            lab.runtime
                .read(&p, &NodePath::Private("never".into()))
                .await
                .expect("read"),
            None
        );
        job(&lab, &p, "rm", &["{private}/after"]).await;
        lab.runtime.start_temporarily(&p, &[]).await.expect("started");
        lab.until_state(&p, NodeState::Running).await;
        query(lab.port(&p).await, "SELECT 1").await;
    }
    lab.runtime.stop(&p, TIMEOUT).await.expect("stopped");
    lab.runtime.start(&p).await.expect("started for good");
    lab.until_state(&p, NodeState::Running).await;
    assert_eq!(query(lab.port(&p).await, "SELECT pg_is_in_recovery()").await, "f");
    assert_eq!(lab.started(&p).await, began, "its container was started once");
    // Released: only the end of its container reports this.
    lab.runtime.stop(&p, TIMEOUT).await.expect("stopped");
    lab.until_state(&p, NodeState::Exited(Some(0))).await;
    check_aborted_maintenance(lab, &p, &image).await;
}

/// Input for the init process (initial files and the start command) survives the closing of its connection.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "long: the extended suite runs it"]
async fn input_survives_an_engine_that_drops_data_on_close() {
    let Some((engine, image)) = engine_or_skip(18).await else {
        return;
    };
    let mut proxy = EngineProxy::new(engine.socket());
    proxy.open_lossy();
    let through = Engine::connect_to_socket(&proxy.socket())
        .await
        .expect("the engine behind the proxy");
    let lab = Lab::new(&engine, &image, &through);
    lab.prepare().await;
    let p = name("p");
    lab.up(&p).await;
    query(lab.port(&p).await, "SELECT 1").await;
    lab.runtime.stop(&p, TIMEOUT).await.expect("stopped");
    lab.runtime.start_temporarily(&p, &[]).await.expect("started");
    query(lab.port(&p).await, "SELECT 1").await;
    lab.runtime.stop(&p, TIMEOUT).await.expect("stopped");
    lab.runtime.start(&p).await.expect("started for good");
    assert_eq!(query(lab.port(&p).await, "SELECT pg_is_in_recovery()").await, "f");
}

/// A server that fails to start is reported; a job timeout stops the container; a node released half-way serves nothing.
async fn check_aborted_maintenance(mut lab: Lab, p: &NodeName, image: &docker::Image) {
    let conf = |text: &str| NodeFile {
        path: NodePath::Data("postgresql.auto.conf".into()),
        text: text.into(),
    };
    lab.runtime
        .start_temporarily(p, &[conf("nonsense = 1\n")])
        .await
        .expect("started");
    lab.until_state(p, NodeState::Exited(Some(1))).await;
    assert!(!lab.runtime.is_up(p).await.expect("the node's state"));
    let args = vec!["60".to_owned()];
    let endless = NodeJob {
        program: "sleep".into(),
        args,
        limit: Duration::from_secs(1),
        ..NodeJob::default()
    };
    assert!(
        lab.runtime
            .run(p, &endless)
            .await
            .expect_err("too long")
            .to_string()
            .contains("1 s")
    );
    lab.until_state(p, NodeState::Exited(Some(137))).await;
    assert!(job(&lab, p, "pg_controldata", &["{data}"]).await.contains("shut down"));
    lab.runtime.start_temporarily(p, &[conf("")]).await.expect("started");
    lab.runtime.kill(p).await.expect("killed");
    lab.until_state(p, NodeState::Exited(Some(137))).await;
    // Stopped externally, it is no longer held, and the next start is a normal one.
    lab.runtime.start_temporarily(p, &[]).await.expect("started");
    lab.until_state(p, NodeState::Running).await;
    let container = lab.container(p);
    lab.bare.kill_container(&container, None).await.expect("killed");
    lab.until_state(p, NodeState::Exited(Some(137))).await;
    lab.runtime.start(p).await.expect("started");
    query(lab.port(p).await, "SELECT 1").await;
    lab.runtime.stop(p, TIMEOUT).await.expect("stopped");
    assert!(
        !lab.runtime.is_up(p).await.expect("the node's state"),
        "it was waited for"
    );
    lab.runtime.start_temporarily(p, &[]).await.expect("started");
    query(lab.port(p).await, "SELECT 1").await;
    lab.runtime.stop(p, TIMEOUT).await.expect("stopped");
    // As if replab died: nothing holds it any more.
    let other = DockerRuntime::new(lab.owner.clone(), lab.engine.clone(), image.clone());
    drop(std::mem::replace(&mut lab.runtime, other));
    let mut ends = Box::pin(lab.bare.wait_container(&container, None));
    let code = match tokio::time::timeout(TIMEOUT, ends.next()).await.expect("it ends") {
        Some(Ok(end)) => end.status_code,
        Some(Err(bollard::errors::Error::DockerContainerWaitError { code, .. })) => code,
        other => panic!("{other:?}"),
    };
    assert_eq!(code, 125, "it serves nothing");
    lab.runtime.destroy_all().await.expect("all gone");
}
