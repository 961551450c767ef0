//! The timeline of an incident, its time axis, and the graphs.

mod archive;
mod properties;
pub mod story;

use insta::assert_snapshot;
use replab_cluster::incident::diagram::BracketKind;
use replab_cluster::incident::lanes::LaneState;
use replab_data::Stamp;
use replab_data::nodes::sample::NodeState;
use replab_lab::{Lab, update};
use replab_lesson::script::HighlightTarget;
use replab_report::{Report, ReportFormat};
use replab_ui::Glyphs;
use replab_ui::input::keys::Key;
use replab_ui::past::NORMAL_SPEED;
use replab_ui::view::{Panel, Past, View};
use story::{Story, failover, split_brain};

use crate::support::recordings::messages;
use crate::support::screen::at_panel;
use crate::ui::screens::{picture, press, view};

fn zoomed(lab: &Lab, panel: Panel, size: (u16, u16)) -> String {
    picture(
        lab,
        &View {
            zoom: true,
            ..at_panel(panel)
        },
        size,
    )
}

fn both(label: &str, lab: &Lab, view: &View) {
    for size in [(80, 24), (160, 45)] {
        assert_snapshot!(format!("{label}_{}x{}", size.0, size.1), picture(lab, view, size));
    }
}

fn states(lab: &Lab, lane: &str) -> Vec<LaneState> {
    let log = &lab.groups[0].incidents;
    let diagram = log.diagram(log.incidents.last(), None, 400, 10);
    let row = diagram.rows.iter().find(|row| row.owner.name() == lane).unwrap();
    row.bars.iter().map(|bar| bar.span.state).collect()
}

/// The long label of each bracket of a kind, the latest first.
fn brackets(lab: &Lab, kind: BracketKind) -> Vec<String> {
    let log = &lab.groups[0].incidents;
    let all = log.diagram(log.incidents.last(), None, 400, 10).brackets;
    all.into_iter()
        .filter(|bracket| bracket.kind == kind)
        .map(|bracket| bracket.labels[0].clone())
        .collect()
}

#[test]
fn asynchronous_failover_has_a_lost_interval_and_an_outage() {
    use LaneState::{Acknowledged, CutOff, Down, Failing, Lost, Primary, Standby};
    let lab = failover(2, false).lab.model;
    assert_eq!(
        (states(&lab, "p"), states(&lab, "s1")),
        (vec![Primary, Down], vec![Standby, CutOff, Primary])
    );
    assert_eq!(states(&lab, "clients"), [Acknowledged, Lost, Failing, Acknowledged]);
    assert_eq!(
        brackets(&lab, BracketKind::Loss),
        ["RPO 3.0 s: 60 acknowledged writes are not on s1"]
    );
    assert_eq!(brackets(&lab, BracketKind::Outage), ["RTO 2.0 s without writes"]);
    assert_eq!(
        brackets(&lab, BracketKind::NoLoss).len() + brackets(&lab, BracketKind::SplitBrain).len(),
        0
    );
    both("lost", &lab, &at_panel(Panel::Timeline));
}

/// A page on a phone has 46 columns.
#[test]
fn narrow_diagram_keeps_both_lengths() {
    for is_synchronous in [false, true] {
        let lab = failover(2, is_synchronous).lab.model;
        let log = &lab.groups[0].incidents;
        let diagram = log.diagram(log.incidents.last(), None, 34, 9);
        let labels: Vec<&str> = diagram
            .lay_out_brackets(3, 1)
            .iter()
            .map(|placed| &placed.label[..3])
            .collect();
        assert!(labels.contains(&"RPO") && labels.contains(&"RTO"), "{labels:?}");
    }
}

#[test]
fn synchronous_failover_blocks_and_loses_nothing() {
    use LaneState::{Acknowledged, Blocked, Failing};
    let lab = failover(2, true).lab.model;
    assert_eq!(states(&lab, "clients"), [Acknowledged, Blocked, Failing, Acknowledged]);
    assert_eq!(
        brackets(&lab, BracketKind::NoLoss),
        ["RPO 0: no acknowledged write is lost"]
    );
    assert_eq!(brackets(&lab, BracketKind::Outage), ["RTO 5.0 s without writes"]);
    assert_snapshot!("blocked", zoomed(&lab, Panel::Timeline, (80, 18)));
}

#[test]
fn nothing_is_called_lost_or_safe_before_verify() {
    let mut story = Story::new(2);
    story
        .run(2)
        .command("cut p | s1 s2")
        .run(2)
        .command("kill p")
        .promote("s1")
        .run(2);
    let drawn = zoomed(&story.lab.model, Panel::Timeline, (100, 20));
    assert!(drawn.contains("timeline 2 forks") && !drawn.contains("RPO"), "{drawn}");
}

#[test]
fn no_link_fault_is_shown_as_a_healthy_lane() {
    for (command, state) in [
        ("cut p s1", LaneState::CutOff),
        ("refuse s1 -> p", LaneState::CutOff),
        ("slow p s1 80ms", LaneState::SlowLink),
        ("throttle p s1 100kB/s", LaneState::SlowLink),
        ("expire p s1 5s", LaneState::SlowLink),
    ] {
        let mut story = Story::new(1);
        story.run(2).command(command).run(1);
        assert_eq!(states(&story.lab.model, "s1"), [LaneState::Standby, state], "{command}");
    }
}

#[test]
fn late_sample_does_not_undo_a_promotion() {
    let mut story = Story::new(1);
    story.run(2).command("cut p s1").run(1).promote("s1");
    story.lab.observe("s1", crate::support::simulated::standby(41 * 1_024));
    story.lab.wait_ms(100);
    story.run(1);
    assert_eq!(
        states(&story.lab.model, "s1"),
        [LaneState::Standby, LaneState::CutOff, LaneState::Primary]
    );
}

#[test]
fn a_server_that_was_initialised_separately_is_no_split_brain() {
    let stops = crate::course::read_along::read_along("02-by-hand");
    let (_, lab) = &stops[5];
    assert_eq!(states(lab, "s1").last(), Some(&LaneState::Primary));
    assert_eq!(brackets(lab, BracketKind::SplitBrain), [""; 0]);
}

#[test]
fn split_brain_shows_two_primaries_and_the_writes_of_each() {
    let lab = split_brain().lab.model;
    assert_eq!(
        brackets(&lab, BracketKind::SplitBrain),
        ["split brain: p and s1 are primaries"]
    );
    let sides = [
        "100 acknowledged writes only on s1",
        "120 acknowledged writes only on p",
    ];
    assert_eq!(brackets(&lab, BracketKind::Loss), sides);
    both("split_brain", &lab, &at_panel(Panel::Timeline));
}

#[test]
fn incident_stays_on_screen_until_the_next_one() {
    let mut story = Story::new(2);
    story.run(2).command("freeze s1").run(2).command("thaw s1").run(90);
    let drawn = zoomed(&story.lab.model, Panel::Timeline, (100, 20));
    assert!(
        drawn.contains("frozen") && drawn.contains("no change since 00:04"),
        "{drawn}"
    );
    story.command("kill s2").run(1);
    let drawn = zoomed(&story.lab.model, Panel::Timeline, (100, 20));
    assert!(drawn.contains("down") && !drawn.contains("frozen"), "{drawn}");
}

#[test]
fn lanes_that_matter_come_first_where_not_all_fit() {
    let mut story = Story::new(15);
    story.run(1).command("freeze s14").run(1);
    let drawn = picture(&story.lab.model, &at_panel(Panel::Timeline), (80, 24));
    assert!(
        ["│ p ", "│ s14 ", "│ clients ", " more "]
            .iter()
            .all(|part| drawn.contains(part)),
        "{drawn}"
    );
}

#[test]
fn time_travel_moves_a_cursor_along_the_whole_incident() {
    let end = failover(2, false).lab.model;
    let mut story = Story::new(2);
    let mut columns = Vec::new();
    for command in ["cut p | s1 s2", "kill p"] {
        story.run(4).command(command);
        let at = story.now();
        let last = String::new();
        let past = Past {
            has_texts: false,
            at,
            end: end.shared.now,
            playing: false,
            speed: NORMAL_SPEED,
            live: true,
            marks: vec![],
            last_mark_text: last,
        };

        let mut view = View {
            past: Some(past),
            zoom: true,
            ..at_panel(Panel::Timeline)
        };
        view.keep_latest_incidents(&end);
        let drawn = picture(&story.lab.model, &view, (100, 20));
        assert!(drawn.contains("timeline 2 forks"), "{drawn}");
        let axis = drawn.lines().find(|line| line.contains("┴00:")).unwrap();
        columns.push(axis.chars().position(|c| c == '●').unwrap());
    }

    assert!(columns[0] + 20 < columns[1], "{columns:?}");
}

/// s1 falls behind and catches up; s2 is down for a while.
fn lagging() -> Lab {
    let mut story = Story::new(2);
    story
        .run(5)
        .command("cut p s1")
        .run(10)
        .command("kill s2")
        .run(4)
        .command("heal p s1")
        .run(4);
    story.set_state("s2", NodeState::Running).run(5);
    story.lab.model
}

#[test]
fn lag_is_a_graph_in_bytes_or_time() {
    let lab = lagging();
    let mut view = view();
    press(&mut view, &lab, Key::Char('b'));
    both("lag", &lab, &view);
    press(&mut view, &lab, Key::Char('b'));
    assert_snapshot!(
        "lag_time_stacked",
        picture(&lab, &View { zoom: true, ..view }, (100, 30))
    );
}

#[test]
fn labels_of_the_lag_graph_stay_apart() {
    for gap in 0..8 {
        let mut story = Story::new(2);
        story
            .run(20)
            .command("kill s2")
            .run(gap)
            .command("pause")
            .run(gap)
            .command("cut p s1")
            .run(10);
        let drawn = zoomed(&story.lab.model, Panel::Lag, (80, 16));
        let graph = drawn.split_once("Lag").unwrap().1;
        for joined in ["s2pause", "pausecut", "s2cut", "pausekill", "s1pause", "s1kill"] {
            assert!(graph.contains("kill s2") && !graph.contains(joined), "{drawn}");
        }
    }
}

#[test]
fn disconnected_standby_is_a_gap() {
    let mut story = Story::new(1);
    story.run(4).command("kill s1").run(4);
    let drawn = zoomed(&story.lab.model, Panel::Lag, (80, 16));
    assert!(
        drawn.contains("s1 disconnected") && drawn.contains("kill s1"),
        "{drawn}"
    );
    story.set_state("s1", NodeState::Running).run(4);
    let drawn = zoomed(&story.lab.model, Panel::Lag, (80, 16));
    let is_dots = |c: char| ('\u{2801}'..='\u{28ff}').contains(&c);
    let zero = drawn.lines().find(|line| line.contains("0 B ┤")).unwrap();
    assert_eq!(
        zero.split(|c| !is_dots(c)).filter(|piece| !piece.is_empty()).count(),
        2,
        "{drawn}"
    );
}

#[test]
fn diagrams_need_no_braille_or_unicode() {
    let lag = lagging();
    let lost = failover(2, false).lab.model;
    for (glyphs, label) in [(Glyphs::Ascii, "ascii"), (Glyphs::Console, "console")] {
        let drawn = [(&lag, Panel::Lag), (&lost, Panel::Timeline)].map(|(lab, panel)| {
            picture(
                lab,
                &View {
                    glyphs,
                    zoom: true,
                    ..at_panel(panel)
                },
                (80, 16),
            )
        });

        for line in drawn.iter().flat_map(|picture| picture.lines().skip(1)) {
            assert!(
                !line.contains('?') && (line.is_ascii() || glyphs != Glyphs::Ascii),
                "{line}"
            );
        }

        assert_snapshot!(label, drawn.join("\n"));
    }
}

#[test]
fn html_report_has_the_diagram_as_svg() {
    let lab = failover(2, false).lab.model;
    let page = ReportFormat::Html.render(&Report::from_lab(&lab), &lab);
    let options = roxmltree::ParsingOptions {
        allow_dtd: true,
        ..roxmltree::ParsingOptions::default()
    };
    let document = roxmltree::Document::parse_with_options(&page, options).unwrap();
    let figure = document
        .descendants()
        .find(|node| node.attribute("class") == Some("timeline"))
        .unwrap();
    let width_of = |title: &str| -> f64 {
        let title = figure
            .descendants()
            .find(|node| node.text().is_some_and(|text| text.contains(title)))
            .unwrap();
        title
            .next_sibling_element()
            .unwrap()
            .attribute("width")
            .unwrap()
            .parse()
            .unwrap()
    };
    let ratio = width_of("60 acknowledged, but lost") / width_of(": failing");
    assert!((1.4..1.6).contains(&ratio), "three seconds against two: {ratio}");
    let texts: Vec<&str> = figure.descendants().filter_map(|node| node.text()).collect();
    assert!(
        ["RPO 3.0 s", "RTO 2.0 s"]
            .iter()
            .all(|part| texts.iter().any(|text| text.starts_with(part))),
        "{texts:?}"
    );
}

/// In recordings of real failovers, the diagram has the numbers that the journal and the verdict have.
#[test]
fn recorded_lessons_agree_with_their_handovers_and_verdicts() {
    let mut losses = 0;
    let mut outages = 0;
    for lesson in ["07-", "20-", "23-", "24-"] {
        let (name, _) = replab_scenario::SHIPPED
            .iter()
            .find(|(name, _)| name.starts_with(lesson))
            .unwrap();
        let bytes = std::fs::read(format!("{}/tests/recordings/{name}.replab", crate::ROOT)).unwrap();
        let mut lab = Lab::default();
        let mut seen = Stamp(0);

        for (at, msg) in messages(&bytes) {
            update(&mut lab, at, msg);
            let group = &lab.groups[0];
            let start = lab.groups[0].timelines.first().map(|first| first.at);
            let Some(read) = group.verification.as_ref().filter(|read| read.at > seen) else {
                continue;
            };

            seen = read.at;
            let is_lost = |loss: &&replab_cluster::incident::LossPeriod| {
                Some(loss.period.from) >= start && loss.is_one_sided != (Some(&loss.server) == read.primary.as_ref())
            };
            let placed: u64 = group
                .incidents
                .losses
                .iter()
                .filter(is_lost)
                .map(|loss| loss.period.writes)
                .sum();
            assert_eq!(placed, read.lost, "{name}");
            losses += placed;

            for rto_ms in group
                .handovers
                .iter()
                .filter_map(|handover| handover.phase_times().rto_ms)
            {
                let mut lengths = group
                    .incidents
                    .outages
                    .iter()
                    .map(|outage| outage.to.ms_since(outage.from));
                assert!(lengths.any(|ms| ms == rto_ms as u64), "{name}: {rto_ms}");
                outages += 1;
            }
        }
    }

    assert!(losses > 200 && outages >= 5, "{losses} {outages}");
}

#[test]
fn node_named_like_a_new_panel_is_still_highlighted() {
    let highlights = |standby: &str| {
        let nodes =
            format!("[[cluster.node]]\nname = \"p\"\n[[cluster.node]]\nname = \"{standby}\"\nfollows = \"p\"\n");
        let lesson = format!("title = \"t\"\nsummary = \"s\"\n{nodes}[[step]]\nsay = \"One.\"\nat = [\"lag\"]");
        replab_scenario::parse("test", &lesson)
            .unwrap()
            .script
            .steps
            .remove(0)
            .highlights
    };
    assert!(matches!(highlights("lag")[..], [HighlightTarget::Node(_)]));
    assert!(matches!(highlights("s1")[..], [HighlightTarget::Part(_)]));
}
