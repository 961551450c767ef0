//! `watch`: how the servers' rows are compared, and how the panel Rows shows them.

use insta::assert_snapshot;
use proptest::prelude::*;
use replab_cluster::effect::Effect;
use replab_cluster::nodes::watch::comparison::{Comparison, Presence};
use replab_cluster::nodes::watch::row_text;
use replab_data::nodes::sample::{NodeState, Role};
use replab_data::nodes::topology::Topology;
use replab_data::nodes::watch::{RowSet, WatchAnswer};
use replab_data::outcome::OpOutput;
use replab_data::tone::Tone;
use replab_data::{NodeName, OpId};
use replab_lab::messages::Msg;
use replab_ui::{ColourMode, Glyphs, Shade, View};

use crate::support::journal::{HasJournal as _, refusal_of};
use crate::support::simulated::{Lab, brought_up, journals, name, sample, standby};
use crate::ui::screens::{picture, view};

/// "1 tea; 2 milk" is two rows, and "1 tea; ..." a truncated result. "?" is no answer, and "!text" an error.
fn answer(text: &str) -> WatchAnswer {
    if text == "?" || text.starts_with('!') {
        return WatchAnswer::Failed {
            error: text.strip_prefix('!').map(str::to_owned),
            read_ms_ago: 250,
        };
    }

    let rows = text.split("; ").filter(|row| !["", "..."].contains(row));
    let rows: Vec<Vec<_>> = rows
        .map(|row| row.split(' ').map(|value| Some(value.to_owned())).collect())
        .collect();
    let columns = ["id", "item"].map(str::to_owned)[..rows.first().map_or(2, Vec::len)].to_vec();
    WatchAnswer::Rows(RowSet {
        columns,
        rows,
        is_truncated: text.ends_with("..."),
    })
}

fn answers(lab: &Lab, texts: &[&str]) -> Vec<(NodeName, WatchAnswer)> {
    let names = lab.model.groups.iter().flat_map(|group| group.node_names().cloned());
    names.zip(texts.iter().map(|text| answer(text))).collect()
}

/// A primary and standbys, one for each text after the first.
fn cluster(texts: &[&str]) -> Lab {
    let mut lab = Lab::opened(texts.len() as u32 - 1, None, 0);
    lab.finish_startup();
    lab.observe("p", sample(Role::Primary, 100));
    for number in 1..texts.len() {
        lab.observe(&format!("s{number}"), standby(100));
    }
    watch(&mut lab, texts);
    lab
}

fn watch(lab: &mut Lab, texts: &[&str]) {
    lab.command("watch SELECT id, item FROM orders ORDER BY id");
    let effects = lab.complete_last(OpOutput::Watched(answers(lab, texts)));
    assert!(effects.iter().any(|effect| matches!(effect, Effect::Watch(Some(_)))));
}

fn change(lab: &mut Lab, texts: &[&str]) {
    lab.msg(Msg::Watched(
        lab.model.shared.watch.as_ref().unwrap().id,
        answers(lab, texts),
    ));
}

/// A line for each row: its key, and each server's cell, with `*` if it is marked.
fn compared(lab: &Lab) -> Vec<String> {
    let comparison = Comparison::of(&lab.model, lab.model.shared.watch.as_ref().unwrap());
    let rows = comparison.rows.iter().map(|row| {
        let cells = row.cells.iter().map(|cell| {
            let text = match cell.presence {
                Presence::Present(values) => row_text(values),
                Presence::Absent => "-".to_owned(),
                Presence::Unknown => "?".to_owned(),
            };
            text + if cell.differs { "*" } else { "" }
        });
        format!("{}|{}", row_text(row.key), cells.collect::<Vec<_>>().join("|"))
    });
    rows.collect()
}

#[test]
fn rows_are_aligned_and_compared_with_the_primary() {
    let cases: &[(&[&str], &[&str])] = &[
        (
            &["1 tea; 2 milk", "1 tea", "1 tea; 2 jam"],
            &["1|tea|tea|tea", "2|milk|-*|jam*"],
        ),
        // A row that only a standby has.
        (&["2 b", "1 a; 2 b", "2 b"], &["1|-*|a|-*", "2|b|b|b"]),
        (&["9 c; 8 b", "8 b; 7 a"], &["9|c|-*", "8|b|b", "7|-*|a"]),
        // The order of the rows is no difference.
        (&["1 a; 2 b", "2 b; 1 a"], &["1|a|a", "2|b|b"]),
        (&["120", "115", "120"], &["|120|115*|120"]),
        (&["120 x", "115 x"], &["|120, x|115, x*"]),
        // Without a unique first column, whole rows are counted.
        (
            &["1 a; 1 a; 1 b", "1 a; 1 b"],
            &["|1, a|1, a", "|1, a|-*", "|1, b|1, b"],
        ),
        (&["1 a; 2 b", "1 a; ...", "?"], &["1|a|a|?", "2|b|?|?"]),
    ];
    for (results, expected) in cases {
        assert_eq!(compared(&cluster(results)), *expected, "{results:?}");
    }
}

#[test]
fn identical_needs_the_whole_live_result_of_every_server() {
    let title = |lab: &Lab| picture(&lab.model, &view(), (160, 45));
    assert!(title(&cluster(&["1 a", "1 a"])).contains("Rows · identical ─"));
    assert!(title(&cluster(&["1 a; ...", "1 a; ..."])).contains("Rows · identical up to the row limit"));
    assert!(title(&cluster(&["1 a", "?"])).contains("Rows · 1 of 2 servers read"));
    let mut lab = cluster(&["1 a", "1 a"]);

    // The engine reports the crash before the query fails.
    lab.state("s1", NodeState::Exited(None));
    assert!(title(&lab).contains("Rows · 1 of 2 servers read"));
    assert!(
        !"watched(s1) = 1, a"
            .parse::<replab_lesson::condition::Condition>()
            .unwrap()
            .holds_with_value(lab.model.first_group().state())
            .0
    );
}

#[test]
fn watch_ends_with_off_and_reset_and_ignores_late_answers() {
    let mut lab = cluster(&["1 a", "1 a"]);
    lab.msg(Msg::Watched(OpId(99), answers(&lab, &["1 b", "1 c"])));
    assert_eq!(compared(&lab), ["1|a|a"]);
    assert!(
        lab.command("watch DELETE FROM orders").is_empty()
            && lab.has(refusal_of("watch DELETE FROM orders"), Tone::Bad)
    );
    assert!(
        lab.model.redacted(|text| text == "a").shared.watch.is_none(),
        "viewers see no secret value"
    );
    assert!(lab.command("watch off").contains(&Effect::Watch(None)) && lab.model.shared.watch.is_none());
    watch(&mut lab, &["1 a", "1 a"]);
    lab.command("reset");
    assert!(lab.complete_last(brought_up([7])).contains(&Effect::Watch(None)) && lab.model.shared.watch.is_none());
    assert_snapshot!(journals());
}

fn snapshots(label: &str, lab: &Lab) {
    for (width, height) in [(80, 24), (160, 45)] {
        assert_snapshot!(
            format!("{label}_{width}x{height}"),
            picture(&lab.model, &view(), (width, height))
        );
    }
}

#[test]
fn swapped_values_are_shown_with_their_history() {
    let mut lab = Lab::of(Topology::with_primaries(2, 0), None, 0);
    lab.finish_startup();
    crate::cluster::primaries::sample_all(&mut lab, 100, 0);
    watch(&mut lab, &["1 white; 2 tea", "1 white; 2 tea"]);
    change(&mut lab, &["1 red; 2 tea", "1 blue; 2 tea"]);
    change(&mut lab, &["1 blue", "1 red"]);
    assert_eq!(compared(&lab), ["1|blue*|red*", "2|-|-"]);
    snapshots("swapped", &lab);
    let plain = View {
        glyphs: Glyphs::Ascii,
        ..View::new(ColourMode::None, Shade::Dark)
    };
    let drawn = picture(&lab.model, &plain, (80, 24));
    assert!(
        drawn.contains("|! blue") && drawn.contains("|! red") && drawn.contains("was white"),
        "{drawn}"
    );
}

#[test]
fn unreadable_servers_are_unknown_or_have_an_age() {
    let mut lab = cluster(&[
        "1 tea",
        "1 tea",
        "1 tea",
        "!relation \"orders\" does not exist (SQLSTATE 42P01)",
    ]);
    lab.wait_ms(1_000);
    change(&mut lab, &["1 tea; 2 milk", "?", "1 tea; 2 milk"]);
    lab.state("s1", NodeState::Exited(None));
    lab.wait_ms(3_000);
    let drawn = picture(&lab.model, &view(), (160, 45));
    assert!(
        ["read 3.3 s ago", "unknown", "s3: relation"]
            .iter()
            .all(|part| drawn.contains(part)),
        "{drawn}"
    );
    snapshots("unreadable", &lab);
}

#[test]
fn differences_come_first_where_space_is_short() {
    let many = (1..=40).map(|id| format!("{id} tea")).collect::<Vec<_>>().join("; ");
    let other = many.replace("37 tea", "37 jam");
    let mut texts = vec![many.as_str(); 17];
    texts[14] = &other;
    let lab = cluster(&texts);
    let drawn = picture(&lab.model, &view(), (80, 24));
    assert!(
        ["≠ jam", "◇ s14", "servers not shown", " more"]
            .iter()
            .all(|part| drawn.contains(part)),
        "{drawn}"
    );

    assert_eq!(
        lab.model.shared.watch.as_ref().unwrap().servers[&name("s14")]
            .results
            .len(),
        1
    );
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(40))]

    /// The oracle compares sorted rows.
    #[test]
    fn a_difference_is_marked_exactly_if_the_results_differ(
        results in prop::collection::vec(prop::collection::vec("[1-3] [a日]", 0..4), 2..4),
        size in (60_u16..130, 16_u16..40),
    ) {
        let texts: Vec<String> = results.iter().map(|rows| rows.join("; ")).collect();
        let lab = cluster(&texts.iter().map(String::as_str).collect::<Vec<_>>());
        let mut sorted = results;
        for rows in &mut sorted { rows.sort(); }
        sorted.dedup();
        prop_assert_eq!(compared(&lab).concat().contains('*'), sorted.len() > 1);
        picture(&lab.model, &view(), size);
    }
}
