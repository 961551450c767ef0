//! A lab across two regions: high latency is not a fault.

use insta::assert_snapshot;
use replab_cluster::effect::Effect;
use replab_cluster::replication::status::LinkStatus;
use replab_cluster::symptom::Symptom;
use replab_data::action::{Action, PowerAction};
use replab_data::nodes::sample::{NodeObservation, Observation, Role, Sample};
use replab_data::nodes::topology::{Distance, Topology};
use replab_data::outcome::OpOutput;
use replab_data::terms::Stream;
use replab_data::tone::Tone;
use replab_data::work::comparison::{ComparisonCase, ComparisonColumn, ComparisonSubject, ComparisonTable};
use replab_lab::messages::Msg;

use crate::support::journal::{HasJournal as _, finding, refusal_of, result_of};
use crate::support::simulated::{Lab, journals, name, sample, sender, standby};
use crate::ui::screens::{picture, view};

/// p and s1 are in eu, s2 is in us.
fn two_regions(round_trip_us: u64) -> Lab {
    let mut topology = Topology::primary_with_standbys(2);
    for (plan, region) in topology.nodes.iter_mut().zip(["eu", "eu", "us"]) {
        plan.region = Some(name(region));
    }

    topology.distances = vec![Distance {
        between: [name("eu"), name("us")],
        round_trip_us,
    }];
    let mut lab = Lab::of(topology, None, 0);
    lab.finish_startup();
    lab
}

/// s1 answered a moment ago, s2 this many milliseconds ago.
fn sample_all(lab: &mut Lab, age_ms: i64) {
    let near = sender("s1", "async", 1_000, 1);
    let far = sender("s2", "async", 900, age_ms);
    lab.observe(
        "p",
        Sample {
            senders: vec![near, far],
            ..sample(Role::Primary, 1_000)
        },
    );
}

fn link(lab: &Lab, node: &str) -> LinkStatus {
    lab.model
        .first_group()
        .standby_status(lab.model.first_group().node(&name(node)).unwrap())
        .link
}

#[test]
fn distant_standby_is_not_silent() {
    for (round_trip_us, is) in [(0, false), (600_000, true)] {
        let mut lab = two_regions(round_trip_us);
        lab.wait_ms(2_000);
        sample_all(&mut lab, 700);
        assert_eq!(
            link(&lab, "s2") == LinkStatus::Connected(Stream::Streaming),
            is,
            "{round_trip_us}: {:?}",
            link(&lab, "s2")
        );
    }
}

#[test]
fn heal_keeps_region_latency() {
    let mut lab = two_regions(80_000);
    sample_all(&mut lab, 50);
    assert!(lab.model.shared.links.is_healthy() && lab.model.first_group().faults().is_empty());
    let before = lab.model.shared.regions.clone();
    lab.command_ok("slow p s2 100ms");
    lab.command_ok("heal");
    assert!(lab.model.shared.links.is_healthy() && lab.model.shared.regions == before);
}

#[test]
fn regions_are_drawn() {
    let mut lab = two_regions(80_000);
    sample_all(&mut lab, 50);
    assert_snapshot!("places_80x24", picture(&lab.model, &view(), (80, 24)));
    assert_snapshot!("places_160x45", picture(&lab.model, &view(), (160, 45)));
}

/// Whole, and with one of them cut off; then what clients of each wait for.
#[test]
fn three_regions_are_drawn() {
    let topology = replab_scenario::load_topology(std::path::Path::new("regions")).unwrap();
    let mut lab = Lab::of(topology, None, 0);
    lab.finish_startup();
    crate::cluster::primaries::sample_all(&mut lab, 100, 0);
    let drawn = |label: &str, lab: &Lab| {
        for (width, height) in [(80, 24), (160, 45)] {
            assert_snapshot!(
                format!("{label}_{width}x{height}"),
                picture(&lab.model, &view(), (width, height))
            );
        }
    };
    drawn("regions", &lab);
    lab.command_ok("region cut ap");
    assert!(lab.has(result_of("region cut ap"), Tone::Warn));
    drawn("region_cut", &lab);
    lab.command_ok("region heal ap");
    assert!(lab.model.shared.links.is_healthy());
    lab.command("region cut af");
    assert_eq!(lab.last_kind(), refusal_of("region cut af"));
    assert_snapshot!(journals());
}

#[test]
fn region_failure_affects_all_its_servers() {
    let mut lab = two_regions(80_000);
    sample_all(&mut lab, 50);
    let effects = lab.command("region down eu");
    let killed = effects
        .iter()
        .filter(|effect| matches!(effect, Effect::Run(_, Action::Power(PowerAction::Kill, _))))
        .count();
    assert_eq!(killed, 2);
}

#[test]
fn statement_styles_are_compared_on_screen() {
    let mut lab = two_regions(80_000);
    sample_all(&mut lab, 50);
    let case = |name: &str, text: &str, values: [f64; 3]| ComparisonCase {
        name: name.parse().unwrap(),
        label: text.to_owned(),
        values: [ComparisonColumn::Far, ComparisonColumn::Trips, ComparisonColumn::Near]
            .into_iter()
            .zip(values)
            .collect(),
    };

    let cases = vec![
        case("inserts", "100 INSERTs", [8_312.0, 100.0, 120.0]),
        case("copy", "COPY", [243.0, 3.0, 3.0]),
    ];
    let table = ComparisonTable {
        subject: ComparisonSubject::Statements,
        cases,
        notes: vec!["Each way has a connection of its own.".into()],
    };
    lab.command("compare statements");
    lab.complete_last(OpOutput::Measured(table));
    assert_eq!(lab.last_kind(), result_of("compare statements"));

    for (width, height) in [(80, 24), (160, 45)] {
        assert_snapshot!(
            format!("compared_{width}x{height}"),
            picture(&lab.model, &view(), (width, height))
        );
    }
    assert_snapshot!(journals());
}

#[test]
fn long_stall_names_its_cause() {
    let mut lab = two_regions(80_000);
    sample_all(&mut lab, 50);
    lab.observe("s1", standby(1_000));
    lab.observe("s2", standby(1_000));
    lab.command_ok("throttle p s1 20kB/s");
    lab.command("stop p");
    let gone = NodeObservation::Unreachable("the database system is shutting down".into());
    lab.msg(Msg::Observed(Observation::Node(name("p"), gone)));
    lab.wait_ms(1_000);
    assert_eq!(lab.count(&finding("p", Symptom::Stopping)), 0);
    lab.wait_ms(1_000);
    lab.settle();
    assert_eq!(lab.count(&finding("p", Symptom::Stopping)), 1);
    assert!(lab.has(finding("p", Symptom::Stopping), Tone::Warn));
    assert_snapshot!(journals());
}
