//! Node states and files in a container lab.

use std::time::Duration;

use replab_data::nodes::sample::NodeState;
use replab_runtime::{NodeFile, NodePath, Nodes as _, Power as _, Provision as _, RuntimeEvent};

use super::{Lab, TIMEOUT, job, name, query};

pub(super) async fn states_are_reported(lab: &mut Lab) {
    let s1 = name("s1");
    let port = lab.port(&s1).await;
    let logged = |event: &RuntimeEvent| match event {
        RuntimeEvent::Log(_, lines) => lines
            .iter()
            .any(|line| line.severity == "LOG" && line.text.contains("ready")),
        _ => false,
    };
    lab.until(logged).await;
    lab.runtime.freeze(&s1).await.expect("frozen");
    lab.runtime.freeze(&s1).await.expect("again is fine");
    lab.until_state(&s1, NodeState::Frozen).await;
    let version = lab
        .runtime
        .read(&s1, &NodePath::Data("PG_VERSION".into()))
        .await
        .expect("read while frozen");
    assert!(version.is_some_and(|version| version.starts_with('1')));
    let err = lab.runtime.stop(&s1, Duration::from_secs(1)).await.expect_err("frozen");
    assert!(err.hint.is_some_and(|hint| hint.contains("thaw")));
    lab.runtime.thaw(&s1).await.expect("thawed");
    lab.until_state(&s1, NodeState::Running).await;
    lab.runtime.freeze(&s1).await.expect("frozen");
    lab.runtime.kill(&s1).await.expect("killed");
    lab.until_state(&s1, NodeState::Exited(Some(137))).await;
    lab.runtime.kill(&s1).await.expect("again is fine");
    let squatter = std::net::TcpListener::bind(("127.0.0.1", port)).expect("the port of a dead node is free");
    let err = lab.runtime.start(&s1).await.expect_err("the port is taken");
    assert!(err.hint.is_some_and(|hint| hint.contains("port")), "{}", err.why);
    drop(squatter);
    lab.runtime.start(&s1).await.expect("started");
    assert_eq!(lab.port(&s1).await, port);
    assert_eq!(query(port, "SELECT 1").await, "1");
    let seen = lab.until(logged).await;
    let again = seen.iter().filter(|event| logged(event)).count();
    assert_eq!(again, 1, "old lines came again: {seen:?}");
    lab.runtime.stop(&s1, TIMEOUT).await.expect("stopped");
    lab.until_state(&s1, NodeState::Exited(Some(0))).await;

    // A stop straight after the start isn't lost, though the server can't hear yet.
    lab.runtime.start(&s1).await.expect("started");
    lab.runtime.stop(&s1, TIMEOUT).await.expect("stopped");
}

pub(super) async fn files_round_trip(lab: &Lab) {
    let s1 = name("s1");
    let file = |path, text: &str| NodeFile {
        path,
        text: text.into(),
    };
    let paths = [
        NodePath::Private("passfile".into()),
        NodePath::Data("standby.signal".into()),
        NodePath::Data("d/e.conf".into()),
    ];

    let files = [
        file(paths[0].clone(), "a:b\n"),
        file(paths[1].clone(), ""),
        file(paths[2].clone(), "x"),
    ];

    for node in [&s1, &name("p")] {
        lab.runtime.write_files(node, &files).await.expect("put");
        for NodeFile { path, text } in &files {
            assert_eq!(lab.runtime.read(node, path).await.expect("read").as_ref(), Some(text));
        }
    }

    let missing = lab.runtime.read(&s1, &NodePath::Data("none".into())).await;
    assert_eq!(missing.expect("read"), None);
    let summary = job(
        lab,
        &s1,
        "stat",
        &["-c", "%a %U %n", "{private}/passfile", "{data}/d/e.conf", "{data}"],
    )
    .await;
    let path = |at: usize| lab.runtime.server_side_path(&s1, &paths[at]);
    assert_eq!(
        summary,
        format!(
            "600 postgres {}\n600 postgres {}\n700 postgres /replab/data",
            path(0),
            path(2)
        )
    );
    job(lab, &s1, "rm", &["{data}/standby.signal"]).await;
}
