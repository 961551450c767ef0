//! What a lesson text highlights stays visible: it is marked, never covered, and has priority when space is short.

use crate::support::models::waiting_at;
use insta::assert_snapshot;
use replab_cluster::journal::{Actor, EntryKind};
use replab_data::nodes::topology::Topology;
use replab_data::tone::Tone;
use replab_data::work::writer::WriterPlan;
use replab_lab::Lab;
use replab_lab::messages::{LabConfig, Msg};
use replab_lesson::playback::Playback;
use replab_lesson::script::{Script, ScriptFile, Step, StepKind, StepProgress};
use replab_ui::input::keys::{Key, KeyInput};
use replab_ui::{Glyphs, View};

use crate::support::models::{self, log, name};
use crate::ui::readable::SIZES;
use crate::ui::screens::{picture, view};

/// A lesson with one text, which points at these.
fn text(words: &str, at: &[&str]) -> Script {
    let mut step = Step::new("say", StepKind::Say(words.into()));
    step.highlights = at.iter().map(|spot| spot.parse().unwrap()).collect();
    waiting_at(vec![step], 0, StepProgress::Reading(models::at(190.0)))
}

fn reads(mut model: Lab, words: &str, at: &[&str]) -> Lab {
    model.set_lesson(Some(text(words, at)));
    model
}

/// A highlighted server is marked, and shows its position and its timeline, however few lines its row has.
#[test]
fn a_highlighted_server_shows_its_position() {
    for model in [models::frozen, models::links, models::promoted, || models::live(6, "")] {
        let model = model();
        for spots in [&["s1"][..], &["s1", "waiting"]] {
            for size in [(80, 24), (101, 37), (120, 30), (160, 45)] {
                let drawn = picture(&reads(model.clone(), "Look.", spots), &view(), size);
                let from_s1 = drawn
                    .lines()
                    .skip_while(|line| !["◇ s1", "◆ s1", "❄ s1"].iter().any(|it| line.contains(it)));
                let row = from_s1.take(3).collect::<Vec<_>>().join("\n");
                let is_marked = row.contains("here") || row.contains("▶◇") || row.contains("▶❄") || row.contains("▶◆");
                assert!(is_marked && row.contains(" tl ") && row.contains(" 0/"), "{drawn}");
            }
        }
    }
}

#[test]
fn marked_boxes() {
    for size in [(80, 24), (120, 35)] {
        let model = reads(models::frozen(), "s1 is frozen.", &["s1", "waiting"]);
        assert_snapshot!(format!("marked_{}x{}", size.0, size.1), picture(&model, &view(), size));
    }
}

/// A refusal that needs many lines goes where the text points at nothing.
#[test]
fn a_long_refusal_covers_no_marked_part() {
    let why = "cut p s9 was refused: ".to_owned() + &"there is no such node in this lab, ".repeat(6);
    for (at, covered) in [(&["cluster"][..], false), (&[], true)] {
        let mut model = reads(models::frozen(), "Look at the cluster.\n\nIt is there.", at);
        log(&mut model, 192.0, Actor::User, Tone::Bad, &why, &[]);
        let drawn = picture(&model, &view(), (80, 24));
        assert!(drawn.contains("was refused"), "{drawn}");
        assert_eq!(!drawn.contains("◆ p primary"), covered, "{drawn}");
    }
}

/// The last message has a row of its own, and says nothing that the row above or the panel below says.
#[test]
fn news_is_not_repeated_below_the_state_line() {
    let is_shown = |kind: EntryKind| {
        let mut model = reads(models::frozen(), "Look.", &[]);
        models::log_kind(&mut model, 192.0, Actor::Lab, kind, Tone::Plain, "any words", &[]);
        let drawn = picture(&model, &view(), (80, 24));
        drawn.lines().nth(2).unwrap().trim() == "any words"
    };

    assert!(is_shown(EntryKind::Overloaded));
    // The lesson explains what it intends, and its own panel has its verdicts.
    assert!(!is_shown(EntryKind::StrandedRows) && !is_shown(EntryKind::Lesson));
    assert!(!is_shown(EntryKind::LinkState("s1".parse().unwrap())));
    assert!(!is_shown(EntryKind::BlockedCommits(8)));
}

/// A table that continues says so, and what the text speaks of is among the rows shown.
#[test]
fn long_table_starts_with_highlighted_rows() {
    let rows = |words: &str, at: &[&str]| {
        let long = format!("{words}{}", "\n\nAnd so on.".repeat(4));
        let at = [at, &["replication"]].concat();
        let drawn = picture(&reads(models::live(12, ""), &long, &at), &view(), (80, 24));
        let right: String = drawn
            .lines()
            .filter_map(|line| line.split_once('║'))
            .map(|(_, row)| row)
            .collect();
        assert!(right.contains("▼ ") && right.contains(" more"), "{drawn}");
        right
    };
    assert!(!rows("A standby is late.", &[]).contains("◇ s12 "));
    assert!(rows("The standby `s12` is late.", &[]).contains("◇ s12 "));
    assert!(rows("A standby is late.", &["s12"]).contains("◇ s12 "));
}

/// The group that a new text speaks of is shown, until the reader chooses another one.
#[test]
fn screen_shows_the_highlighted_group() {
    let nodes: String = ["a", "b", "c"]
        .map(|name| format!("[[cluster.node]]\nname = \"{name}\"\ngroup = \"{name}\"\n"))
        .concat();
    let lesson = "[[step]]\nsay = \"One.\"\nat = [\"b\"]\n\
                  [[step]]\nsay = \"Two.\"\nshow = [\"acked(c)\"]\n[[step]]\nsay = \"Three.\"";
    let lesson = format!("title = \"t\"\nsummary = \"s\"\n{nodes}{lesson}");
    let script = replab_scenario::parse("test", &lesson).unwrap().script;
    let opening = LabConfig {
        lab: "lab".into(),
        runtime: "fake".into(),
        source: String::new(),
        topology: Topology::with_primaries(3, 0),
        script: Some(ScriptFile {
            interactive: true,
            ..script
        }),
        read_only: false,
        writer: WriterPlan::default(),
        readers: None,
        disk_floor: 0,
        dump_directory: None,
        old_rules: None,
    };

    let mut lab = crate::support::simulated::Lab {
        model: Lab::default(),
        at: 0,
        own_rows: std::collections::BTreeMap::new(),
    };
    lab.msg(Msg::Open(Box::new(opening)));
    lab.finish_startup();
    crate::cluster::primaries::sample_all(&mut lab, 100, 0);
    let mut view = view();
    let mut shown = |lab: &Lab, keys: &str| {
        keys.chars()
            .for_each(|key| drop(view.handle_input(lab, KeyInput::Key(Key::Char(key)))));
        view.sync_with_lesson(lab);
        let group = lab.group_at(view.group).group_name.clone().unwrap();
        let drawn = picture(lab, &view, (160, 45));
        assert!(drawn.contains(&format!("replab · {group}: ")), "{drawn}");
        group
    };
    assert_eq!(shown(&lab.model, ""), name("b"));
    assert_eq!(shown(&lab.model, "gg"), name("a"), "the reader wants to see a");
    lab.msg(Msg::Play(Playback::Next));
    assert_eq!(shown(&lab.model, ""), name("c"));
    lab.msg(Msg::Play(Playback::Next));
    assert_eq!(shown(&lab.model, ""), name("c"), "this text speaks of none");
}

/// Large-print mode shows a question with its choices, and the key metric after an action.
#[test]
fn large_print_shows_the_essentials() {
    let large = || View { large: true, ..view() };
    let mut model = models::promoted();
    let action = |command: &str| Step::new(command, StepKind::Do(vec![command.parse().unwrap()]));
    let observe = || Step::new("look", StepKind::Observe("# What became of the writes\n\nLook.".into()));
    let mut counts = observe();
    counts.show = vec!["waiting".parse().unwrap()];
    let steps = vec![observe(), action("kill p"), counts, action("verify"), observe()];
    let reported = |model: &mut Lab, at: usize| {
        let progress = StepProgress::Reading(model.shared.now);
        model.set_lesson(Some(waiting_at(steps.clone(), at, progress)));

        let drawn = picture(
            model,
            &View {
                glyphs: Glyphs::Console,
                ..large()
            },
            (120, 35),
        );
        drawn.lines().nth(3).unwrap().trim().to_owned()
    };
    assert_eq!(reported(&mut model, 0), "WHAT BECAME OF THE WRITES");
    assert_eq!(reported(&mut model, 2), "WAITING COMMITS: 0");
    assert_eq!(
        reported(&mut model, 4),
        "7 ACKNOWLEDGED WRITES ARE LOST",
        "p was not read"
    );
    model.groups[0].verification.as_mut().unwrap().unread.clear();
    assert_eq!(reported(&mut model, 4), "7 ACKNOWLEDGED WRITES ARE LOST");

    for size in [(80, 24), (120, 35), (160, 45)] {
        assert_snapshot!(
            format!("large_asks_{}x{}", size.0, size.1),
            picture(&models::lesson_asks(), &large(), size)
        );
        assert_snapshot!(
            format!("large_lost_{}x{}", size.0, size.1),
            picture(&model, &large(), size)
        );
    }
}

/// Letters that the large font lacks are not dropped.
#[test]
fn large_print_falls_back_to_normal_letters() {
    let third_row = |heading: &str| {
        let drawn = picture(
            &reads(models::frozen(), heading, &[]),
            &View { large: true, ..view() },
            (80, 24),
        );
        drawn.lines().nth(3).unwrap().replace(' ', "")
    };
    assert_eq!(third_row("# Что будет с таблицей?"), "ЧТОБУДЕТСТАБЛИЦЕЙ?");
    assert_eq!(third_row("# 结果"), "结果");
    assert!(third_row("# Größe: was läuft’s?").contains(['▀', '▄', '▌', '▐']));
}

/// Of several metrics the loss is enlarged, wherever it stands and however long ago it was counted.
#[test]
fn large_print_prefers_the_loss() {
    let mut model = models::promoted();
    model.groups[0].verification.as_mut().unwrap().unread.clear();
    let mut script = text("", &[]);
    script.file.steps[0].kind = StepKind::Observe("# Afterwards".into());
    script.file.steps[0].show = ["acked", "lost"].map(|metric| metric.parse().unwrap()).into();
    model.set_lesson(Some(script));
    let drawn = picture(
        &model,
        &View {
            glyphs: Glyphs::Console,
            large: true,
            ..view()
        },
        (80, 24),
    );
    assert_eq!(drawn.lines().nth(3).unwrap().trim(), "7 ACKNOWLEDGED WRITES ARE LOST");
}

/// Only a recipe moves the text's upper edge, or a task that hides the panels.
#[test]
fn text_stays_in_place_throughout_each_lesson() {
    for (name, file) in replab_scenario::SHIPPED.iter().step_by(3) {
        let script = replab_scenario::parse(name, file).unwrap().script;
        if script.steps.iter().any(|step| step.hides_panels) {
            continue;
        }
        for size in [(60, 20), (80, 24), (160, 45)] {
            let texts =
                (0..script.steps.len()).filter(|at| script.steps[*at].is_text() && !script.steps[*at].is_recipe());
            let edge = |at| {
                let drawn = picture(&crate::ui::readable::reads(&script, at), &view(), size);
                drawn.lines().position(|line| line.contains("─ text ")).expect(&drawn)
            };
            let edges: Vec<usize> = texts.map(edge).collect();
            assert!(edges.iter().all(|edge| *edge == edges[0]), "{name} {size:?}: {edges:?}");
        }
    }
}

/// The first panel is the user's, else the text's, else that of the last text that had one. A large screen has more.
#[test]
fn lesson_shows_one_panel() {
    let titles = [
        "Replication from",
        "Commits waiting",
        "In words",
        "Writes ·",
        "Commit latency",
        "Slots and disk",
        "╭ History",
    ];
    for size in SIZES {
        let mut model = reads(models::frozen(), "One.", &["slots"]);
        let more = [text("Two.", &[]), text("Three.", &["waiting"])].map(|mut script| script.file.steps.remove(0));
        model.edit_lesson(|script| script.file.steps.extend(more));
        let mut view = view();
        let mut shown = |at: usize, keys: &[Key]| {
            model.edit_lesson(|script| script.playback.at = at);
            view.sync_with_lesson(&model);
            for key in keys {
                drop(view.handle_input(&model, KeyInput::Key(*key)));
            }

            let drawn = picture(&model, &view, size);
            assert!(drawn.contains("❄ s1") && drawn.contains("─ text "), "{drawn}");
            let mut shown: Vec<_> = titles.into_iter().filter(|title| drawn.contains(title)).collect();
            assert_eq!(shown.len() > 1, size.1 >= 45, "{drawn}");
            shown.sort_by_key(|title| drawn.find(title));
            shown.truncate(1);
            shown
        };
        assert_eq!(shown(0, &[]), ["Slots and disk"]);
        assert_eq!(shown(1, &[]), ["Slots and disk"]);
        assert_eq!(shown(2, &[]), ["Commits waiting"]);
        assert_eq!(shown(2, &[Key::Tab, Key::Tab]), ["In words"]);
        assert_eq!(shown(2, &[Key::Esc]), ["Commits waiting"]);
    }
}

/// The selection is a mark and a name in reverse, and "look here" a double frame.
#[test]
fn selection_and_highlight_differ_without_colour() {
    use replab_ui::{ColourMode, Shade, render_to_buffer};
    let view = View {
        size: (120, 35),
        ..View::new(ColourMode::None, Shade::Dark)
    };
    let buf = render_to_buffer(&reads(models::frozen(), "Look.", &["waiting"]), &view);
    let count = |symbol: &str| buf.content.iter().filter(|cell| cell.symbol() == symbol).count();
    assert_eq!((count("▸"), count("╝")), (1, 1));
    let mark = buf.content.iter().position(|cell| cell.symbol() == "▸").unwrap();
    assert!(
        buf.content[mark + 1]
            .modifier
            .contains(ratatui::style::Modifier::REVERSED)
    );
}
