//! An engine that disconnects and reconnects.

use replab_data::NodeName;
use replab_data::nodes::sample::NodeState;
use replab_runtime::docker::{self, Engine};
use replab_runtime::{Power as _, Provision as _, RuntimeEvent};

use super::{Lab, name};
use crate::support::engine_proxy::EngineProxy;
use crate::support::images::engine_or_skip;

/// A lab with p running, and the proxy to its engine.
pub(super) async fn behind_proxy(engine: &Engine, image: &docker::Image) -> (Lab, EngineProxy, NodeName) {
    let mut proxy = EngineProxy::new(engine.socket());
    proxy.open(true);
    let through = Engine::connect_to_socket(&proxy.socket())
        .await
        .expect("the engine behind the proxy");
    let mut lab = Lab::new(engine, image, &through).await;
    let p = name("p");
    lab.prepare().await;
    lab.up(&p).await;
    lab.until_state(&p, NodeState::Running).await;
    (lab, proxy, p)
}

#[lab_test(short, multi_thread)]
async fn lost_engine_is_reported_and_states_refresh_afterwards() {
    let Some((engine, image)) = engine_or_skip(17).await else {
        return;
    };

    let (mut lab, mut proxy, p) = behind_proxy(&engine, &image).await;
    let away = |event: &RuntimeEvent| matches!(event, RuntimeEvent::Engine(Some(_)));
    for answers in [true, false] {
        proxy.cut();
        if !answers {
            proxy.open(false);
        }

        lab.until(away).await;
        if !answers {
            proxy.cut();
            lab.bare
                .kill_container(&lab.container(&p), None)
                .await
                .expect("killed meanwhile");
        }

        proxy.open(true);
        lab.until(|event| *event == RuntimeEvent::Engine(None)).await;
        let now = if answers {
            NodeState::Running
        } else {
            NodeState::Exited(Some(137))
        };
        lab.until_state(&p, now).await;
    }

    lab.runtime.start(&p).await.expect("started");
    lab.until_state(&p, NodeState::Running).await;
    lab.runtime.destroy_all().await.expect("all gone");
}
