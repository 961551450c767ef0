//! The sandbox leads to a failover: the key line, the predicted loss, lag against the primary, and the windows on the way.

use replab_cluster::command::Command;
use replab_cluster::journal::{Actor, EntryKind};
use replab_cluster::replication::takeover::Takeover;
use replab_data::Lsn;
use replab_data::nodes::sample::{NodeState, Sample};
use replab_data::tone::Tone;
use replab_data::work::write_ids::{Ack, IdRange};
use replab_data::work::writer::{Burst, WriterPulse};
use replab_lab::Lab;
use replab_lab::messages::Msg;
use replab_lesson::script::{HighlightTarget, ScreenPart, StepProgress};
use replab_ui::input::keys::{Intent, Key};
use replab_ui::view::{Panel, View};

use super::{at_panel, both, command, flatten, picture, press, view};
use crate::support::models::{self, name};
use crate::support::simulated;

const SIZES: [(u16, u16); 2] = [(80, 24), (160, 45)];

/// The main keys of the key line, and its suggestions.
fn key_line(lab: &Lab, view: &View, size: (u16, u16)) -> (String, String) {
    let screen = picture(lab, view, size);
    let (main_keys, suggestions) = screen.lines().last().unwrap().split_once("q quit").unwrap();
    (main_keys.to_owned(), suggestions.trim().to_owned())
}

fn suggestions(lab: &Lab, view: &View, size: (u16, u16)) -> String {
    key_line(lab, view, size).1
}

fn assert_shows(lab: &Lab, view: &View, parts: &[&str]) {
    for size in SIZES {
        let drawn = picture(lab, view, size);
        for part in parts {
            assert!(flatten(&drawn).contains(part), "{part} is not in\n{drawn}");
        }
    }
}

/// The commands that these keys give.
fn commands(lab: &Lab, view: &mut View, keys: impl IntoIterator<Item = Key>) -> Vec<String> {
    let intents = keys.into_iter().flat_map(|key| press(view, lab, key));
    intents
        .map(|intent| {
            if let Intent::Command(c) = intent {
                c.to_string()
            } else {
                format!("{intent:?}")
            }
        })
        .collect()
}

fn typed(text: &str) -> impl Iterator<Item = Key> {
    text.chars().map(|c| if c == '\n' { Key::Enter } else { Key::Char(c) })
}

fn selecting(node: &str) -> View {
    View {
        node: Some(name(node)),
        ..view()
    }
}

fn sample_of(lab: &mut Lab, node: usize) -> &mut Sample {
    lab.groups[0].nodes[node].sample.as_mut().unwrap()
}

/// s1 was promoted by hand. s2 still follows the dead p, and s3 streams from s2.
fn orphaned() -> Lab {
    let mut lab = models::promoted();
    let mut s3 = models::live(3, "").groups[0].nodes[3].clone();
    let mut s2 = models::live(3, "").groups[0].nodes[2].clone();
    s3.upstream = Some(name("s2"));
    let sample = s2.sample.as_mut().unwrap();
    (sample.receiver, sample.senders) = (None, vec![models::sender("s3", "async", [0; 4])]);
    lab.groups[0].nodes[2] = s2;
    lab.groups[0].nodes.push(s3);
    lab.groups[0].verification = None;
    sample_of(&mut lab, 1).senders.clear();
    lab
}

#[test]
fn key_line_ends_with_the_next_step_and_its_key_does_it() {
    let cases = vec![
        (models::loaded(), ["z lag s1"; 2], "z", "replay pause s1"),
        (
            models::busy(),
            ["B heal all", "B heal all  z resume s2"],
            "z",
            "replay resume s2",
        ),
        (models::killed(), ["O failover"; 2], "O", "failover"),
        (orphaned(), ["F repoint s2"; 2], "F\n", "follow s2 s1"),
        (models::promoted(), ["j rejoin p"; 2], "jy", "rejoin p"),
    ];

    for (lab, starts, keys, expected) in cases {
        for (size, start) in SIZES.into_iter().zip(starts) {
            let line = suggestions(&lab, &view(), size);
            assert!(line.starts_with(start), "{line}");
        }
        let mut view = view();
        assert_eq!(commands(&lab, &mut view, typed(keys)), [expected]);
        assert_eq!(view.node, None, "the selection stays");
    }

    both("orphaned", &orphaned(), &view());
}

#[test]
fn the_main_keys_stay_in_their_places() {
    for size in [(80, 24), (97, 31), (120, 30), (160, 45)] {
        let (usual, _) = key_line(&models::loaded(), &view(), size);
        let keys: Vec<&str> = usual.split_whitespace().collect();
        assert!(
            ["S", "1", "i", "k", "f", "x", "O"].iter().all(|key| keys.contains(key)),
            "{usual}"
        );

        for lab in [
            models::frozen,
            models::killed,
            models::promoted,
            models::split_brain,
            orphaned,
        ] {
            assert_eq!(key_line(&lab(), &selecting("s1"), size).0, usual);
        }
    }
}

#[test]
fn the_cut_key_cuts_a_primary_off() {
    assert_eq!(command(&models::loaded(), "p", 'x').as_deref(), Some("cut p | s1 s2"));
}

#[test]
fn a_key_that_works_on_the_selected_node_stays_with_it() {
    let line = |lab: &Lab, node| suggestions(lab, &selecting(node), (100, 24));
    assert!(line(&orphaned(), "s3").starts_with("↑↓ select s2 to repoint"));
    assert_eq!(
        commands(&orphaned(), &mut selecting("s3"), typed("F\n")),
        ["follow s3 s1"]
    );
    assert!(!suggestions(&orphaned(), &selecting("s2"), (160, 45)).contains("promote"));
    assert!(line(&models::loaded(), "s2").contains("z lag s2"));
    assert!(line(&models::split_brain(), "s1").starts_with("↑↓ select p to kill"));
    assert!(line(&models::waiting_election(), "p").starts_with("↑↓ select s2 to start"));
    assert_eq!(
        suggestions(&models::frozen(), &selecting("p"), (80, 24)),
        "↑↓ s1, f thaw"
    );
    let blocked = suggestions(&models::frozen(), &selecting("p"), (160, 45));
    assert!(blocked.contains("c cancel") && !blocked.contains("lag"), "{blocked}");
    assert!(command(&models::killed(), "p", 'p').unwrap().contains("O fails over"));
}

#[test]
fn a_standby_past_the_fork_is_rejoined_not_repointed() {
    let mut lab = orphaned();
    lab.groups[0].nodes.pop();
    lab.groups[0].nodes[0].state = NodeState::Frozen;
    let s2 = sample_of(&mut lab, 2);
    s2.replayed = Some(Lsn(s2.wal.0 + 100));
    let line = suggestions(&lab, &view(), (160, 45));
    assert!(line.contains("j rejoin s2"), "{line}");
    assert_eq!(lab.first_group().lags()[0].behind, None);
}

#[test]
fn a_cut_is_healed_before_a_rejoin() {
    let mut lab = models::promoted();
    let cut: Command = "cut p s1".parse().unwrap();
    let (kind, which) = cut.link_fault().unwrap();
    let pairs = which.directed_pairs(lab.groups[0].node_names());
    lab.shared.links.inject(pairs, kind);
    let line = suggestions(&lab, &view(), (160, 45));
    assert!(line.starts_with("B heal all") && !line.contains("rejoin"), "{line}");
}

#[test]
fn a_lesson_gets_no_advice() {
    let mut lab = models::killed();
    lab.set_lesson(models::lesson().script().cloned());
    for size in SIZES {
        let drawn = picture(&lab, &view(), size);
        assert!(
            ["O failover", "a failover would"]
                .iter()
                .all(|advice| !drawn.contains(advice)),
            "{drawn}"
        );
    }
}

#[test]
fn standbys_are_compared_while_the_primary_is_down() {
    let rows = ["s1 disconnected 0/5A1C198", "s2 disconnected 0/5A1A0C8", "8.2 kB"];
    assert_shows(&models::killed(), &at_panel(Panel::Replication), &rows);
    assert_shows(&models::killed(), &view(), &["A failover would promote s1"]);
}

/// p writes four times 100 writes in 10,000 bytes each, under a rule; s1 and s2 have the WAL up to these positions.
fn written(rule: &str, positions: [u64; 2]) -> simulated::Lab {
    let mut lab = simulated::Lab::opened(2, None, 0);
    lab.finish_startup();
    lab.model.groups[0].writer.arrived = Some(name("p"));
    for round in 0..=4 {
        if round > 0 {
            let range = IdRange {
                client: 1,
                first: round * 100 - 99,
                last: round * 100,
            };
            lab.msg(Msg::Tried(vec![range]));
            lab.msg(Msg::Wrote(vec![(range, Ack::Acked)]));
        }

        let mut p = Sample {
            wal: Lsn(round * 10_000),
            ..simulated::primary_with_rule(rule)
        };
        for (node, at) in ["s1", "s2"].into_iter().zip(positions.map(|at| at.min(round * 10_000))) {
            p.senders.push(simulated::sender(node, "async", at, 1));
            lab.observe(node, simulated::standby(at));
        }

        lab.observe("p", p);
    }
    lab
}

#[test]
fn predicted_loss_is_what_the_successor_lacks() {
    let lab = written("", [5_000, 25_000]);
    assert_shows(&lab.model, &view(), &["lose ~150 writes"]);
    both("outlook", &lab.model, &view());
    assert!(picture(&lab.model, &view(), (60, 18)).contains("lose ~150"));
    assert_shows(&written("", [40_000, 5_000]).model, &view(), &["lose ~0 writes"]);

    // Writes that the lab hasn't counted are never called none.
    assert_shows(&orphaned(), &view(), &["lose 3.9 kB"]);

    // What a synchronous standby lacks isn't acknowledged yet.
    let mut lab = written("FIRST 1 (s1)", [35_000, 5_000]);
    assert_shows(&lab.model, &view(), &["would lose nothing"]);
    lab.state("s1", NodeState::Exited(None));
    assert_shows(&lab.model, &view(), &["a failover would wait for s1"]);

    // Without the rule s2 is elected, and lacks what only s1 had confirmed.
    lab.observe(
        "p",
        Sample {
            wal: Lsn(40_000),
            ..simulated::primary_with_rule("")
        },
    );

    let expected = Takeover::By {
        node: name("s2"),
        missing_writes: 350,
        may_lack_more: false,
        has_other_writers: false,
        missing_bytes: 35_000,
    };
    assert_eq!(lab.model.first_group().takeover(), Some(expected));
}

#[test]
fn lag_is_shown_against_the_primary_and_conditions_keep_their_meaning() {
    let lab = orphaned();
    let model = lab.first_group();
    let s3 = model.node(&name("s3")).unwrap();
    assert_eq!(
        (model.standby_status(s3).behind, model.lag_of(s3).behind),
        (Some(0), Some(4_000))
    );
    for size in SIZES {
        let drawn = picture(
            &lab,
            &View {
                zoom: true,
                ..at_panel(Panel::Replication)
            },
            size,
        );
        let row = drawn.lines().find(|line| line.contains("s3←")).unwrap();
        assert!(row.contains("streaming") && row.contains("3.9 kB"), "{drawn}");
    }

    // In a healthy cascade, what the upstream hasn't received is added.
    let mut lab = models::busy();
    sample_of(&mut lab, 0).senders[1] = models::sender("s2", "quorum", [0, 7_000, 7_000, 45_000]);
    sample_of(&mut lab, 2).senders[0] = models::sender("s3", "async", [0, 0, 0, 500]);
    assert_eq!(lab.first_group().lags()[2].behind, Some(7_500));
}

#[test]
fn the_heartbeat_alone_is_no_lag() {
    let behind = |bytes, change: fn(&mut Lab)| {
        let mut lab = models::live(2, "");
        sample_of(&mut lab, 0).senders[0] = models::sender("s1", "async", [bytes; 4]);
        lab.set_lesson(models::lesson().script().cloned());
        lab.edit_lesson(|script| script.file.steps[3].show = vec!["replay_lag(s1)".parse().unwrap()]);
        change(&mut lab);
        assert_eq!(lab.first_group().replication_status()[0].behind, Some(bytes));
        SIZES.map(|size| picture(&lab, &view(), size).contains(&format!("{bytes} B")))
    };
    assert_eq!(behind(200, |_| ()), [false; 2]);
    assert_eq!(behind(200, |lab| lab.groups[0].heartbeat = false), [true; 2]);
    assert_eq!(behind(200, |lab| lab.groups[0].writer.pulse.commits = 1), [true; 2]);
    assert_eq!(behind(200, |lab| sample_of(lab, 1).replay_paused = true), [true; 2]);
}

#[test]
fn rule_window_never_applies_off_by_surprise() {
    let lab = models::live(2, "");
    let mut view = view();
    assert_eq!(
        commands(&lab, &mut view, [Key::Char('s'), Key::Right, Key::Enter]),
        ["sync first 1 (s1, s2)"]
    );
    let untick = [
        Key::Char('s'),
        Key::Right,
        Key::Down,
        Key::Down,
        Key::Char(' '),
        Key::Down,
        Key::Char(' '),
        Key::Enter,
    ];
    assert!(commands(&lab, &mut view, untick).is_empty());
    assert_shows(&lab, &view, &["No standby is ticked"]);
}

#[test]
fn prompt_recalls_earlier_commands() {
    let lab = models::loaded();
    let mut view = view();
    commands(&lab, &mut view, typed(":freeze s1\n:verify\n"));
    let mut recall = |text: &str, keys: &[Key]| {
        commands(
            &lab,
            &mut view,
            typed(text).chain(keys.iter().copied()).chain([Key::Enter]),
        )
    };
    assert_eq!(recall(":", &[Key::Up]), ["verify"]);
    assert_eq!(recall(":", &[Key::Up; 5]), ["freeze s1"]);
    assert_eq!(
        recall(":", &[Key::Up, Key::Up, Key::Down, Key::Backspace, Key::Char('2')]),
        ["freeze s2"]
    );
    assert_eq!(recall(":kill s2", &[Key::Up, Key::Down]), ["kill s2"]);
}

#[test]
fn help_finds_commands_and_keys() {
    for (word, parts) in [
        ("failover", ["O fail over", ":failover [allow-loss]"]),
        ("lag", ["z create lag", "(creates lag)"]),
    ] {
        let lab = models::killed();
        let mut view = view();
        commands(&lab, &mut view, typed(&format!("?{word}")));
        assert_shows(&lab, &view, &parts);
    }
}

#[test]
fn zoom_shows_what_the_lesson_marks_and_space_returns_to_the_text() {
    let mut lab = models::lesson();
    let mut view = View {
        size: (160, 45),
        ..view()
    };
    lab.edit_lesson(|script| script.file.steps[3].highlights = vec![HighlightTarget::Part(ScreenPart::Replication)]);
    press(&mut view, &lab, Key::Char('+'));
    assert_shows(&lab, &view, &["▸Replication", "Esc back to the lesson"]);
    assert_eq!(press(&mut view, &lab, Key::Char(' ')), []);
    assert_eq!((view.zoom, view.focus), (false, Panel::Cluster));
    assert_eq!(press(&mut view, &lab, Key::Char(' ')).len(), 1);
}

#[test]
fn refusal_to_continue_goes_with_its_reason() {
    let mut lab = models::lesson_waits();
    let mut view = View {
        size: (160, 45),
        ..view()
    };
    press(&mut view, &lab, Key::Char(' '));
    view.sync_with_lesson(&lab);
    assert!(view.toast.is_some());
    lab.edit_lesson(|script| {
        (script.playback.at, script.playback.progress) = (5, StepProgress::Reading(models::at(192.0)));
    });
    view.sync_with_lesson(&lab);
    assert_eq!(view.toast, None);
}

#[test]
fn the_latency_has_a_scale_and_flat_noise_and_hatches_blocked_commits() {
    let mut view = view();
    view.focus_on(Panel::Latency);
    for height in 24..60 {
        let drawn = picture(&models::frozen(), &view, (100, height));
        assert!(drawn.contains("20 ms "), "{drawn}");

        // The noise before the freeze has one height, so each line has one kind of block at most.
        let lines = drawn
            .lines()
            .filter(|line| line.starts_with('│') && line.contains("░░░"));
        let blocks = |line: &str| line.chars().filter(|cell| ('▁'..='█').contains(cell)).collect();
        let kinds: Vec<std::collections::BTreeSet<char>> = lines.map(blocks).collect();
        assert!(
            !kinds.is_empty() && kinds.iter().all(|kinds| kinds.len() <= 1),
            "{drawn}"
        );
    }
}

#[test]
fn three_standbys_have_bars_on_a_small_screen() {
    let drawn = picture(&models::live(3, ""), &view(), (80, 24));
    assert_eq!(drawn.matches(" ██████████").count(), 4, "{drawn}");
    both("three_standbys", &models::live(3, ""), &view());
}

#[test]
fn key_line_offers_to_thaw_the_standby_that_a_failover_needs() {
    let mut lab = written("FIRST 1 (s1, s2)", [35_000, 35_000]);
    lab.state("s1", NodeState::Frozen);
    lab.state("p", NodeState::Exited(None));

    let line = suggestions(&lab.model, &view(), (120, 30));
    assert!(line.contains("f thaw s1"), "{line}");
    assert!(!line.contains("O failover"), "it would fail without s1");
    let thaw = Intent::Command("thaw s1".parse().unwrap());
    assert_eq!(press(&mut view(), &lab.model, Key::Char('f')), [thaw]);
}

#[test]
fn the_chosen_panel_stays_whatever_happens() {
    for lab in [models::loaded, models::frozen, models::killed, models::promoted] {
        let lab = lab();
        for size in [(80, 24), (120, 30), (160, 45)] {
            assert!(picture(&lab, &view(), size).contains("╭ History"));

            let mut chosen = at_panel(Panel::Slots);
            chosen.focus_on(Panel::Cluster);
            assert!(picture(&lab, &chosen, size).contains("╭ Slots"));
        }
    }
}

#[test]
fn a_new_rule_is_explained_once() {
    let mut lab = models::live(2, "FIRST 1 (s1)");
    let explanation = lab.first_group().describe_rule().text;
    let entry = EntryKind::CommandDone("sync first 1 (s1)".parse().unwrap());
    models::log_kind(
        &mut lab,
        190.0,
        Actor::User,
        entry,
        Tone::Plain,
        &format!("Done. {explanation}"),
        &[],
    );
    for size in [(80, 24), (120, 30), (120, 36), (200, 50)] {
        let drawn = picture(&lab, &view(), size);
        assert_eq!(drawn.matches("Each commit waits for s1.").count(), 1, "{drawn}");
        assert!(!drawn.lines().nth(2).unwrap().contains(&explanation[..24]), "{drawn}");
    }
}

#[test]
fn quick_presses_of_the_rule_key_all_count() {
    let mut lab = written("", [40_000, 40_000]);
    let mut given = Vec::new();
    for _ in 0..4 {
        let command = commands(&lab.model, &mut view(), typed("S")).remove(0);
        lab.command(&command);
        given.push(command);
    }
    let rules = ["first 1 (s1, s2)", "first 2 (s1, s2)", "any 1 (s1, s2)", "off"];
    assert_eq!(given, rules.map(|rule| format!("sync {rule}")));
}

#[test]
fn a_burst_is_answered_with_its_result() {
    let mut lab = written("", [40_000, 40_000]);
    lab.command("write 100");
    for (answered, acked, answer) in [
        (40, 40, "40 acknowledged so far"),
        (100, 90, "90 of 100 writes were acknowledged in 250 ms"),
    ] {
        let burst = Burst {
            requested: 100,
            answered,
            acked,
            warned: 0,
            took_us: 250_000,
        };
        lab.msg(Msg::Pulse(WriterPulse {
            burst: Some(burst),
            ..WriterPulse::default()
        }));
        assert_shows(&lab.model, &view(), &[answer]);
    }
}

#[test]
fn an_enter_after_a_confirmation_does_nothing() {
    let lab = models::promoted();
    for (enter_at_ms, is_taken) in [(1_500, false), (9_000, true)] {
        let mut view = view();
        for (key, at_ms) in [(Key::Char('j'), 0), (Key::Char('y'), 1_000), (Key::Enter, enter_at_ms)] {
            view.key_pressed_at_ms = Some(at_ms);
            press(&mut view, &lab, key);
        }
        assert_eq!(view.zoom, is_taken);
    }
}

#[test]
fn a_letter_of_another_alphabet_gets_a_hint_unless_it_is_text() {
    let lab = models::loaded();
    let mut view = view();
    assert!(commands(&lab, &mut view, typed("й")).is_empty());
    assert_shows(&lab, &view, &["keyboard layout"]);
    assert_eq!(
        commands(&lab, &mut view, typed(":sql p SELECT 'й'\n")),
        ["sql p SELECT 'й'"]
    );
}
