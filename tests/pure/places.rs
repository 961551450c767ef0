//! A lab across two regions: high latency is not a fault.

use crate::kit::by_hand::{Lab, name, sample, sender};
use crate::screens::{picture, view};
use insta::assert_snapshot;
use replab::model::basics::terms::Stream;
use replab::model::commands::Power;
use replab::model::commands::act::Act;
use replab::model::lab::messages::{Effect, Happened, Msg};
use replab::model::nodes::sample::{Look, Observation, Role, Sample};
use replab::model::nodes::topology::{Distance, Topology};
use replab::model::replication::status::Link;
use replab::model::work::comparison::{Case, Column, Comparison, Subject};

/// p and s1 are in eu, s2 is in us.
fn abroad(round_trip_us: u64) -> Lab {
    let mut topology = Topology::primary_with(2);
    for (plan, place) in topology.nodes.iter_mut().zip(["eu", "eu", "us"]) {
        plan.place = Some(name(place));
    }
    topology.distances = vec![Distance { between: [name("eu"), name("us")], round_trip_us }];
    let mut lab = Lab::of(topology, None, 0);
    lab.comes_up();
    lab
}

/// s1 answered a moment ago, s2 this many milliseconds ago.
fn look(lab: &mut Lab, age_ms: i64) {
    let near = sender("s1", "async", 1_000, 1);
    let far = sender("s2", "async", 900, age_ms);
    lab.see("p", Sample { senders: vec![near, far], ..sample(Role::Primary, 1_000) });
}

fn link(lab: &Lab, node: &str) -> Link {
    lab.model.first().rung(lab.model.first().node(&name(node)).unwrap()).link
}

#[test]
fn far_is_not_silent() {
    for (round_trip_us, is) in [(0, false), (600_000, true)] {
        let mut lab = abroad(round_trip_us);
        lab.wait_ms(2_000);
        look(&mut lab, 700);
        assert_eq!(
            link(&lab, "s2") == Link::Connected(Stream::Streaming),
            is,
            "{round_trip_us}: {:?}",
            link(&lab, "s2")
        );
    }
}

#[test]
fn heal_leaves_the_way_as_it_is() {
    let mut lab = abroad(80_000);
    look(&mut lab, 50);
    assert!(lab.model.shared.links.is_healthy() && lab.model.first().faults().is_empty());
    let before = lab.model.shared.places.clone();
    lab.act("slow p s2 100ms");
    lab.act("heal");
    assert!(lab.model.shared.links.is_healthy() && lab.model.shared.places == before);
}

#[test]
fn places_are_drawn() {
    let mut lab = abroad(80_000);
    look(&mut lab, 50);
    assert_snapshot!("places_80x24", picture(&lab.model, &view(), (80, 24)));
    assert_snapshot!("places_160x45", picture(&lab.model, &view(), (160, 45)));
}

/// Whole, and with one of them cut off; then what clients of each wait for.
#[test]
fn three_regions_are_drawn() {
    let topology = replab::scenario::load_topology(std::path::Path::new("regions")).unwrap();
    let mut lab = Lab::of(topology, None, 0);
    lab.comes_up();
    crate::masters::look(&mut lab, 100, 0);
    let drawn = |label: &str, lab: &Lab| {
        for (width, height) in [(80, 24), (160, 45)] {
            assert_snapshot!(format!("{label}_{width}x{height}"), picture(&lab.model, &view(), (width, height)));
        }
    };
    drawn("regions", &lab);
    lab.act("region cut ap");
    assert!(lab.said("ap is cut off from all other places"));
    drawn("region_cut", &lab);
    lab.act("region heal ap");
    assert!(lab.model.shared.links.is_healthy());
    lab.say("region cut af");
    assert_eq!(lab.last_words(), "region cut af: there is no place af; there are ap, eu, us");
}

#[test]
fn a_region_that_fails_is_each_of_its_servers() {
    let mut lab = abroad(80_000);
    look(&mut lab, 50);
    let effects = lab.say("region down eu");
    let killed = effects.iter().filter(|effect| matches!(effect, Effect::Run(_, Act::Power(Power::Kill, _)))).count();
    assert_eq!(killed, 2);
}

#[test]
fn ways_are_compared_on_screen() {
    let mut lab = abroad(80_000);
    look(&mut lab, 50);
    let case = |name: &str, told: &str, figures: [f64; 3]| Case {
        name: name.parse().unwrap(),
        label: told.to_owned(),
        figures: [Column::Far, Column::Trips, Column::Near].into_iter().zip(figures).collect(),
    };
    let cases = vec![case("inserts", "100 INSERTs", [8_312.0, 100.0, 120.0]), case("copy", "COPY", [243.0, 3.0, 3.0])];
    let table =
        Comparison { subject: Subject::Statements, cases, notes: vec!["Each way has a connection of its own.".into()] };
    lab.say("compare statements");
    lab.ends(Happened::Compared(table));
    assert_eq!(
        lab.last_words(),
        "compare statements. Time with a round trip of 80 ms: 8.3 s (100 INSERTs), 243 ms (COPY)"
    );
    for (width, height) in [(80, 24), (160, 45)] {
        assert_snapshot!(format!("compared_{width}x{height}"), picture(&lab.model, &view(), (width, height)));
    }
}

#[test]
fn a_stop_that_lasts_says_for_whom() {
    let mut lab = abroad(80_000);
    look(&mut lab, 50);
    lab.act("throttle p s1 20kB/s");
    lab.say("stop p");
    let gone = Look::Unreachable("the database system is shutting down".to_owned());
    lab.msg(Msg::Observed(Observation::Node(name("p"), gone)));
    lab.wait_ms(1_000);
    assert!(!lab.said("still shutting down"));
    lab.wait_ms(1_000);
    lab.wait_ms(1_000);
    assert_eq!(lab.times_said("still shutting down"), 1);
    assert!(lab.said("The link to s1 is slow; s2 is 80ms away. `heal` removes the fault"));
}
