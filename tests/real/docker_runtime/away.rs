//! An engine that disconnects and reconnects.

use std::time::{Duration, Instant};

use super::{Lab, name};
use crate::kit::images::ground_or_skip;
use crate::kit::way::Way;
use replab::model::NodeName;
use replab::model::nodes::sample::NodeState;
use replab::runtime::docker::{self, Engine};
use replab::runtime::{Power as _, Provision as _, RuntimeEvent};

/// A lab with p running, and the proxy to its engine.
pub(super) async fn behind_a_way(engine: &Engine, image: &docker::Image) -> (Lab, Way, NodeName) {
    let mut way = Way::new(engine.socket());
    way.open(true);
    let through = Engine::at(&way.socket()).await.expect("the engine behind the way");
    let mut lab = Lab::new(engine, image, &through);
    let p = name("p");
    lab.prepare().await;
    lab.up(&p).await;
    lab.until_state(&p, NodeState::Running).await;
    (lab, way, p)
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long: the full set runs it"]
async fn a_lost_engine_is_told_and_states_are_fresh_afterwards() {
    let Some((engine, image)) = ground_or_skip(17).await else { return };
    let (mut lab, mut way, p) = behind_a_way(&engine, &image).await;
    let away = |event: &RuntimeEvent| matches!(event, RuntimeEvent::Engine(Some(_)));
    for answers in [true, false] {
        let cut = Instant::now();
        way.cut();
        if !answers {
            way.open(false);
        }
        lab.until(away).await;
        println!("a lost engine was told after {:?}", cut.elapsed());
        assert!(cut.elapsed() < Duration::from_secs(2), "too late: {:?}", cut.elapsed());
        if !answers {
            way.cut();
            lab.bare.kill_container(&lab.container(&p), None).await.expect("killed meanwhile");
        }
        way.open(true);
        lab.until(|event| *event == RuntimeEvent::Engine(None)).await;
        let now = if answers { NodeState::Running } else { NodeState::Exited(Some(137)) };
        lab.until_state(&p, now).await;
    }
    lab.runtime.start(&p).await.expect("started");
    lab.until_state(&p, NodeState::Running).await;
    lab.runtime.destroy_all().await.expect("all gone");
}
