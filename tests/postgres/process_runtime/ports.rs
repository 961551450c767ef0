//! Ports that other programs take.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

use replab_data::nodes::sample::NodeState;
use replab_runtime::process::Programs;
use replab_runtime::{NodeFile, NodePath, Nodes as _, Power as _, Provision as _, RuntimeEvent, owner};
use tokio::time::sleep;

use super::{POLL, lab, lab_of, name, next, programs, session, text};

/// If another program takes a stopped node's port, the node restarts on a new one and reports it.
#[lab_test]
async fn taken_port_is_replaced_and_reported() {
    let Some(lab) = lab().await else { return };
    let node = name("n1");
    let mut events = lab.runtime.take_event_receiver().expect("the stream");
    lab.create(&node).await;
    lab.start(&node).await;
    lab.runtime.kill(&node).await.expect("killed");
    let old = lab.address(&node).await;
    let squatter = std::net::TcpListener::bind(old).expect("the port of a dead node is free");
    let client = lab.start(&node).await;
    assert_eq!(text(&client, "SELECT 'here'").await, "here");
    let new = lab.address(&node).await;
    assert_ne!(new, old);
    let summary = loop {
        if let RuntimeEvent::Moved(node, from, to) = next(&mut events).await {
            break (node, from, to);
        }
    };
    assert_eq!(summary, (node.clone(), old.port(), new.port()));

    // It stays there, also when the old one is free again.
    drop(squatter);
    lab.runtime.kill(&node).await.expect("killed");
    lab.start(&node).await;
    assert_eq!(lab.address(&node).await, new);
    lab.assert_destroyed().await;
}

#[lab_test]
async fn unexpected_exit_is_detected_and_explained() {
    let Some(lab) = lab().await else { return };
    let node = name("n1");
    let mut events = lab.runtime.take_event_receiver().expect("the stream");
    lab.create(&node).await;
    let wrong = NodeFile {
        path: NodePath::Data("postgresql.auto.conf".to_owned()),
        text: "no_such = 1\n".to_owned(),
    };
    lab.runtime.write_files(&node, &[wrong]).await.expect("written");
    lab.runtime.start(&node).await.expect("the process is there");
    let mut reported = String::new();
    let mut states = Vec::new();

    while states.len() < 2 || !reported.contains("no_such") {
        match next(&mut events).await {
            RuntimeEvent::Log(_, lines) => reported.extend(lines.into_iter().map(|line| line.severity + &line.text)),
            RuntimeEvent::State(_, state) => states.push(state),
            other => panic!("{other:?}"),
        }
    }

    assert_eq!(states, [NodeState::Running, NodeState::Exited(Some(1))]);
    lab.assert_destroyed().await;
}

/// Another program may take the port between the check and the server's bind. A mock `postgres` does that once.
#[lab_test]
async fn port_taken_during_startup_is_replaced() {
    let Some(real) = programs() else { return };
    let dir = tempfile::tempdir().expect("a directory");
    fs::set_permissions(dir.path(), fs::Permissions::from_mode(0o755)).expect("open");
    let bin = dir.path().join("bin");
    fs::create_dir(&bin).expect("made");
    for program in fs::read_dir(real.dir()).expect("programs").flatten() {
        if program.file_name() != "postgres" {
            std::os::unix::fs::symlink(program.path(), bin.join(program.file_name())).expect("linked");
        }
    }

    let [real, text, taken] = [
        real.path("postgres"),
        dir.path().join("trigger"),
        dir.path().join("taken"),
    ];
    let [real, text, taken] = [real, text, taken].map(|path| path.display().to_string());
    let script = format!(
        "#!/bin/sh\nif [ -e {text} ]; then\n  echo \"$@\" >{text}.args\n  mv {text} {text}.used\n  \
         while [ ! -e {taken} ]; do sleep 0.01; done\nfi\nexec {real} \"$@\"\n"
    );
    fs::write(bin.join("postgres"), script).expect("written");
    fs::set_permissions(bin.join("postgres"), fs::Permissions::from_mode(0o755)).expect("a program");
    fs::set_permissions(dir.path(), fs::Permissions::from_mode(0o777)).expect("open");

    // A child that another test made while the script was being written holds it open until it becomes another program.
    let busy = |e: std::io::Error| e.kind() == std::io::ErrorKind::ExecutableFileBusy;
    while std::process::Command::new(bin.join("postgres"))
        .arg("--version")
        .output()
        .is_err_and(busy)
    {}

    let lab = lab_of(
        owner::this_process_as_owner(owner::new_lab_id()),
        Programs::find(Some(&bin), None).expect("programs"),
    )
    .await;
    let node = name("n1");
    let mut events = lab.runtime.take_event_receiver().expect("the stream");
    lab.create(&node).await;
    let first = lab.address(&node).await;
    fs::write(&text, "").expect("the trigger file");
    let thief = async {
        while !Path::new(&format!("{text}.used")).exists() {
            sleep(POLL).await;
        }
        let listener = std::net::TcpListener::bind(first).expect("free till now");
        fs::write(&taken, "").expect("taken");
        listener
    };
    let (started, _listener) = tokio::join!(lab.runtime.start(&node), thief);
    started.expect("started");
    let second = lab.address(&node).await;
    assert_ne!(first, second);
    drop(session(second).await);
    let moved = RuntimeEvent::Moved(node.clone(), first.port(), second.port());
    while next(&mut events).await != moved {}
    lab.assert_destroyed().await;
}
