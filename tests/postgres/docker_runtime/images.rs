//! Images, engines that hang, and what containers may do.

use bollard::query_parameters::InspectImageOptions;
use replab_data::NodeName;
use replab_data::nodes::sample::NodeState;
use replab_runtime::docker::{self, ImageChoice};
use replab_runtime::{DataOrigin, NodeFile, NodePath, Power as _, Provision as _, RuntimeEvent};

use super::reconnect::behind_proxy;
use super::{Lab, assert_confined, name, query};
use crate::support::env::raw_engine;
use crate::support::images::engine_or_skip;
use crate::support::skip::skip_even_on_ci;

/// The recipe's own check: what the official image guarantees, and that this one is of the present recipe.
async fn image_keeps_the_contract(major: u32) {
    let Some((engine, image)) = engine_or_skip(major).await else {
        return;
    };

    let inspected = raw_engine()
        .await
        .unwrap()
        .inspect_image(&image.name, None::<InspectImageOptions>)
        .await
        .unwrap();
    let labels = inspected.config.unwrap().labels.unwrap_or_default();
    if !labels.keys().any(|label| label.starts_with("replab.")) {
        skip_even_on_ci("the official image stands in for the one that replab builds");
        return;
    }

    let mut check = tokio::process::Command::new("bash");
    check
        .arg(concat!(env!("CARGO_MANIFEST_DIR"), "/assets/image/check.sh"))
        .arg(&image.name);
    check
        .env("DOCKER_HOST", format!("unix://{}", engine.socket().display()))
        .kill_on_drop(true);
    let out = check.output().await.expect("bash");
    let reported = format!(
        "{}{}",
        String::from_utf8_lossy(&out.stdout),
        String::from_utf8_lossy(&out.stderr)
    );

    assert!(
        out.status.success() && reported.contains(" kept, 0 broken"),
        "{reported}"
    );
    println!("{}", reported.lines().last().unwrap_or_default());
}

#[lab_test(extended)]
async fn the_image_of_17_keeps_the_contract() {
    image_keeps_the_contract(17).await;
}

#[lab_test(extended)]
async fn the_image_of_18_keeps_the_contract() {
    image_keeps_the_contract(18).await;
}

#[lab_test(extended)]
async fn the_image_of_19_keeps_the_contract() {
    image_keeps_the_contract(19).await;
}

/// Its connections stay open, and nothing comes through them: only the pings can detect it.
#[lab_test(extended, multi_thread)]
async fn hung_engine_is_reported() {
    let Some((engine, image)) = engine_or_skip(18).await else {
        return;
    };

    let (mut lab, mut proxy, p) = behind_proxy(&engine, &image).await;
    proxy.hang();
    lab.until(|event| matches!(event, RuntimeEvent::Engine(Some(_)))).await;
    proxy.cut();
    proxy.open(true);
    lab.until(|event| *event == RuntimeEvent::Engine(None)).await;
    lab.until_state(&p, NodeState::Running).await;
    lab.runtime.destroy_all().await.expect("all gone");
}

#[lab_test(ci)]
async fn unreachable_registry_is_reported() {
    let Some((engine, _)) = engine_or_skip(18).await else {
        return;
    };

    let choice = ImageChoice {
        explicit: Some("127.0.0.1:1/nothing".into()),
        major: 18,
    };
    let err = docker::pull(&engine, &choice, docker::PullTimeouts::Usual, |_| {})
        .await
        .expect_err("no registry")
        .cause;
    assert!(err.why.contains("refused") && err.hint.is_some(), "{err}");
    assert_eq!(docker::find_image(&engine, &choice).await.expect("asked"), None);
}

#[lab_test(extended, multi_thread)]
async fn template_builder_is_confined() {
    let Some((engine, image)) = engine_or_skip(18).await else {
        return;
    };
    let lab = Lab::new(&engine, &image, &engine).await;
    let ((), (left, found)) = tokio::join!(lab.prepare(), lab.helper_from(&image.id));
    assert!(left.alive && left.owner.is_some(), "{left:?}");
    assert_confined(&found);
    lab.runtime.destroy_all().await.expect("its network removed");
}

/// Killed while it asks an image for its version, replab leaves a container: confined, and there for `clean` to find.
#[lab_test(extended, multi_thread)]
async fn version_probe_is_confined_and_cleanable() {
    let Some((engine, image)) = engine_or_skip(18).await else {
        return;
    };

    let mut lab = Lab::new(&engine, &image, &engine).await;
    let (id, name) = lab.slow_image(&image.id).await;
    let choice = ImageChoice {
        explicit: Some(name),
        major: 18,
    };
    let asking = tokio::spawn(async move { docker::find_image(&engine, &choice).await });
    let (left, found) = lab.helper_from(&id).await;
    asking.abort();
    assert!(asking.await.expect_err("given up").is_cancelled());
    lab.bare.inspect_container(&left.id, None).await.expect("left behind");
    docker::remove(&lab.engine, &left).await.expect("removed");
    let gone = lab.bare.inspect_container(&left.id, None).await.is_err();
    lab.bare
        .remove_image(&id, None::<bollard::query_parameters::RemoveImageOptions>, None)
        .await
        .expect("removed");
    assert!(
        gone && left
            .owner
            .is_some_and(|owner| owner.uid == rustix::process::geteuid().as_raw())
    );
    assert_confined(&found);
}

/// Another program may take a node's port between its choice and its start; and nodes that are made at once share none.
#[lab_test(extended, multi_thread)]
async fn taken_port_is_replaced() {
    let Some((engine, image)) = engine_or_skip(17).await else {
        return;
    };

    let mut lab = Lab::new(&engine, &image, &engine).await;
    lab.prepare().await;
    let nodes: Vec<NodeName> = ["p", "s1", "s2", "s3"].map(name).into();
    let made = nodes
        .iter()
        .map(|node| lab.runtime.create(node, DataOrigin::Template(0), &[]));
    futures_util::future::try_join_all(made).await.expect("created");
    let ports = futures_util::future::join_all(nodes.iter().map(|node| lab.port(node))).await;
    assert_eq!(
        ports.iter().collect::<std::collections::BTreeSet<_>>().len(),
        nodes.len(),
        "{ports:?}"
    );

    let _squatter = std::net::TcpListener::bind(("127.0.0.1", ports[0])).expect("it was free");
    let text = NodeFile {
        path: NodePath::Private("early".into()),
        text: "before the first start".into(),
    };
    lab.runtime
        .write_files(&nodes[0], std::slice::from_ref(&text))
        .await
        .expect("kept for the first start");
    lab.runtime.start(&nodes[0]).await.expect("started elsewhere");
    assert_ne!(lab.port(&nodes[0]).await, ports[0]);
    query(lab.port(&nodes[0]).await, "SELECT 1").await;
    assert_eq!(
        lab.runtime.read(&nodes[0], &text.path).await.expect("read").as_deref(),
        Some(text.text.as_str())
    );
    lab.until_state(&nodes[0], NodeState::Running).await;
    lab.runtime.destroy_all().await.expect("all gone");
    assert_eq!(lab.left().await, 0);
}
