//! A lab that only waits is sampled less often, until the next key.

use replab_data::nodes::sample::{NodeObservation, Observation};
use replab_lab::messages::Msg;

use super::{SMALL, leave};
use crate::support::env::{Backend, TestEnv};
use crate::support::terminal::Terminal;

/// Idle mode has a second between two samples, and the usual mode a quarter of that.
const SLOW_MS: u64 = 900;

#[lab_test(nightly)]
fn idle_lab_is_sampled_less_often_until_a_key() {
    let Some(env) = TestEnv::on(Backend::Process) else {
        return;
    };
    let recording = env.path().join("idle.replab");
    let mut terminal = Terminal::start(&env, &["up", "--record", recording.to_str().unwrap()], SMALL);

    // On a busy machine, a late reply may restart the minute.
    for clock in ["00:3", "01:0", "01:3", "02:0", "02:2"] {
        terminal.until_text(&format!("live {clock}"));
    }
    terminal.keys("\t");
    terminal.until_text("live 02:4");
    leave(&env, &mut terminal);

    let bytes = std::fs::read(recording).unwrap();
    let is_sample_of_p = |msg: &Msg| matches!(msg, Msg::Observed(Observation::Node(node, NodeObservation::Sample(_))) if node.as_str() == "p");
    let samples = crate::support::recordings::messages(&bytes).filter(|(_, msg)| is_sample_of_p(msg));
    let times: Vec<_> = samples.map(|(at, _)| at).collect();
    let is_slow: Vec<bool> = times
        .windows(2)
        .map(|pair| pair[1].ms_since(pair[0]) >= SLOW_MS)
        .collect();

    assert!(
        is_slow.windows(10).any(|gaps| !gaps.contains(&false)),
        "it was never idle"
    );
    assert!(is_slow[is_slow.len() - 10..].contains(&false), "it stayed idle");
}
