//! Snapshots of every screen, panel and window at two sizes, and invariants that hold at any size.

mod colours;
mod console;
mod keys;
mod lesson_keys;
mod menus;
mod sandbox;
mod shell;
mod start;
mod suggestions;
mod texts;

use std::sync::LazyLock;

use insta::assert_snapshot;
use proptest::prelude::*;
use replab_cluster::command::Command;
use replab_cluster::journal::Actor;
use replab_data::Stamp;
use replab_data::tone::Tone;
use replab_data::work::reads::{ReadPulse, ReadStats};
use replab_lab::Lab;
use replab_lesson::script::StepKind;
use replab_ui::Glyphs;
use replab_ui::input::bindings::TABLE;
use replab_ui::input::keys::{Intent, Key, KeyInput};
use replab_ui::view::{Panel, View, Window};
use replab_ui::windows::command::CommandWindow;
use replab_ui::windows::command_list::CommandList;
use replab_ui::windows::confirm::{ConfirmWindow, Confirmation};
use replab_ui::windows::contents::ContentsWindow;
use replab_ui::windows::files::FilesWindow;
use replab_ui::windows::follow::FollowWindow;
use replab_ui::windows::help::HelpWindow;
use replab_ui::windows::input_line::InputLine;
use replab_ui::windows::link::LinkWindow;
use replab_ui::windows::logs::LogsWindow;
use replab_ui::windows::rule::RuleWindow;
use replab_ui::windows::steps::StepsWindow;
use replab_ui::windows::writer::WriterWindow;

use crate::support::models::name;
pub use crate::support::screen::{at_panel, buffer, picture, text, view};

/// The model at both sizes.
fn both(label: &str, model: &Lab, view: &View) {
    assert_snapshot!(format!("{label}_80x24"), picture(model, view, (80, 24)));
    assert_snapshot!(format!("{label}_160x45"), picture(model, view, (160, 45)));
}

#[test]
fn bring_up() {
    both("starting", &crate::support::models::starting(), &view());
    both("failed", &crate::support::models::failed(), &view());
}

/// Terminal control sequences are never drawn, whatever the source of the text.
#[test]
fn control_sequences_are_never_drawn() {
    let hostile = "red\x1b[31m \u{9b}2J turned\u{202e} round\u{2066} \u{200f}and\u{200b}\u{feff} \x07";
    let mut model = crate::support::models::lesson();
    crate::support::models::log(&mut model, 9.0, Actor::Lab, Tone::Bad, hostile, &[hostile]);
    model.shared.runtime = hostile.to_owned();
    model.edit_lesson(|script| {
        script.file.title = hostile.to_owned();
        let say = format!("# {hostile}\n\n`{hostile}`\n\n    {hostile}\n");
        let name = hostile.to_owned();
        let at = script.playback.at;
        (script.file.steps[at].kind, script.file.steps[at].name) = (StepKind::Say(say), name);
        script.file.steps[at].chapter = Some(hostile.to_owned());
    });

    for view in [
        view(),
        with(ContentsWindow { selected: None }),
        with(StepsWindow { entry: 0, scroll: 0 }),
    ] {
        for size in [(80, 24), (160, 45)] {
            let drawn = picture(&model, &view, size);
            let risky =
                |c: &char| (c.is_control() && *c != '\n') || "\u{202e}\u{2066}\u{200f}\u{200b}\u{feff}".contains(*c);
            assert_eq!(drawn.chars().find(risky), None, "{drawn:?}");
            assert!(drawn.contains("round"), "{drawn}");
        }
    }
}

/// The lost writes had been guaranteed until an election voided that: the rule didn't allow the loss.
#[test]
fn an_unsafe_election_is_named_where_it_excuses_a_loss() {
    // The panel is as wide as the screen; its lines put together again.
    let words = |model: &Lab| {
        let drawn = picture(model, &at_panel(Panel::Writes), (80, 24)).replace('│', " ");
        drawn.split_whitespace().collect::<Vec<_>>().join(" ")
    };
    let mut model = crate::support::models::promoted();
    model.groups[0].verification.as_mut().unwrap().unread.clear();
    let drawn = words(&model);
    assert!(
        drawn.contains("✖ 7 acknowledged writes") && drawn.contains("No rule guaranteed the missing writes."),
        "{drawn}"
    );
    assert!(
        !drawn.contains("The settings allowed this loss"),
        "the loss is the news: {drawn}"
    );
    model.groups[0].verification.as_mut().unwrap().uncovered = vec!["s2 is ahead of s1".into()];
    let drawn = words(&model);
    assert!(
        drawn.contains("The rule didn't guarantee the missing writes, because s2 is ahead of s1."),
        "{drawn}"
    );
    assert!(!drawn.contains("allowed"), "{drawn}");
}

/// Passed checks aren't shown to a learner; failed ones are.
#[test]
fn only_failed_checks_are_shown() {
    let mut model = crate::support::models::lesson();
    model.edit_lesson(|script| {
        let condition = "verdict = sound".parse().unwrap();
        script.file.steps[2].kind = StepKind::Expect {
            condition,
            within_ms: 0,
            during_ms: 0,
        };
        script.playback.results[2].detail = "writes are missing".into();
    });
    assert!(!picture(&model, &view(), (160, 45)).contains("writes are missing"));
    model.edit_lesson(|script| script.playback.results[2].ok = false);
    let drawn = picture(&model, &view(), (160, 45));
    assert!(drawn.contains("✖") && drawn.contains("writes are missing"), "{drawn}");
}

#[test]
fn a_running_lab() {
    both("idle", &crate::support::models::live(2, ""), &view());
    both("loaded", &crate::support::models::loaded(), &view());
    both("busy", &crate::support::models::busy(), &view());
    both("many", &crate::support::models::many(), &view());
}

/// Clients read from two standbys, of which s1 shows everything late.
fn read_from(mut model: Lab) -> Lab {
    model.groups[0]
        .readers
        .set_plan(Some("4 at 200/s from standbys".parse().unwrap()));
    model.groups[0].readers.targets.nodes = vec![name("s1"), name("s2")];
    let now = model.shared.now;
    for second in (0..40).rev() {
        let mut late = ReadStats::default();
        let mut fresh = ReadStats::default();
        for read in 0..100 {
            late.add(&if read % 5 < 3 {
                ReadStats::from_single_read(2, 40_000 + read * 900)
            } else {
                ReadStats::from_single_read(0, 0)
            });
            fresh.add(&ReadStats::from_single_read(0, 0));
        }

        (late.missing_own_write, late.went_back_in_time) = (31, 7);
        let pulse = ReadPulse {
            generation: model.groups[0].readers.generation,
            interval_us: 1_000_000,
            nodes: vec![(name("s1"), late), (name("s2"), fresh)],
            p50_us: Some(410),
            p99_us: Some(1_900),
            last_error: None,
            failed_node: None,
        };
        model.groups[0]
            .readers
            .record_read_metrics(Stamp(now.0.saturating_sub(second * 1_000_000)), pulse);
    }
    model
}

#[test]
fn reads() {
    let at_reads = at_panel(Panel::Reads);
    both("reads", &read_from(crate::support::models::loaded()), &at_reads);
    both(
        "reads_beside_a_lesson",
        &read_from(crate::support::models::lesson()),
        &at_reads,
    );
    let mut unserved = read_from(crate::support::models::loaded());
    unserved.groups[0].readers.targets.nodes.clear();
    unserved.groups[0].readers.pulse.last_error = Some("s1: no answer to the login attempt within 3 s".into());
    assert!(picture(&unserved, &at_reads, (160, 45)).contains("(no server responding)"));
}

#[test]
fn faults() {
    both("frozen", &crate::support::models::frozen(), &view());
    both("killed", &crate::support::models::killed(), &view());
    both("promoted", &crate::support::models::promoted(), &view());
    assert_snapshot!(
        "promoted_120x36",
        picture(&crate::support::models::promoted(), &view(), (120, 36))
    );
    both("stale", &crate::support::models::stale(), &view());
    both("links", &crate::support::models::links(), &view());
    both("isolated", &crate::support::models::isolated(), &view());
    let mut on_slots = view();
    on_slots.focus_on(Panel::Slots);
    both("slots", &crate::support::models::slots(), &on_slots);
    assert_snapshot!(
        "zoom_Slots",
        picture(
            &crate::support::models::slots(),
            &View { zoom: true, ..on_slots },
            (100, 30)
        )
    );
    both("split_brain", &crate::support::models::split_brain(), &view());
    both(
        "left_on_the_old_primary",
        &crate::support::models::left_on_the_old_primary(),
        &view(),
    );

    assert!(
        picture(&crate::support::models::split_brain(), &view(), (80, 24))
            .contains("SPLIT BRAIN: s1 and p accept writes")
    );
    let small = ["3.9 kB diverged", "s2 primary", "s1 down"];
    let large = ["3.9 kB diverged", "tl 2 of s2", "tl 2 of s1"];
    for (size, wanted) in [((80, 24), small), ((160, 45), large)] {
        let drawn = picture(&crate::support::models::duplicate_timeline_ids(), &view(), size);
        assert!(wanted.iter().all(|part| drawn.contains(part)), "{drawn}");
    }

    both("waiting_election", &crate::support::models::waiting_election(), &view());
    let waits = picture(&crate::support::models::waiting_election(), &view(), (80, 24));
    assert!(
        waits.contains("election is waiting for s2") && waits.contains("heartbeat off"),
        "{waits}"
    );

    for (cut_off, words) in [
        (false, "Unless p answers, the lab fails over in 1.5 s"),
        (true, "p has lost every standby, so the lab fails over in 1.5 s"),
    ] {
        let model = crate::support::models::counting(cut_off);
        both(if cut_off { "counting_cut_off" } else { "counting" }, &model, &view());
        assert!(picture(&model, &view(), (80, 24)).contains(words));
    }
}

/// A slow link that is cut besides: one word where width is short, else both.
#[test]
fn other_faults_show_next_to_a_cut_if_they_fit() {
    let mut model = crate::support::models::live(2, "");
    for command in ["slow p s1 80ms", "cut p s1"] {
        let command: Command = command.parse().unwrap();
        let (link_fault, which) = command.link_fault().unwrap();
        let pairs = which.directed_pairs(model.groups[0].node_names());
        model.shared.links.inject(pairs, link_fault);
    }

    let drawn = |size| picture(&model, &view(), size);
    assert!(drawn((160, 45)).contains(" cut + slow 80ms "), "{}", drawn((160, 45)));
    assert!(!drawn((80, 24)).contains("cut + slow"), "{}", drawn((80, 24)));
}

/// In the frame where that is wide enough, else at the primary that began the timeline.
#[test]
fn fork_is_shown_at_every_size() {
    let model = crate::support::models::promoted();
    for size in [(80, 24), (100, 30), (120, 36), (137, 40), (160, 45)] {
        let drawn = picture(&model, &view(), size);
        assert!(drawn.contains("█▚▚") && drawn.matches("█┃█").count() == 2, "{drawn}");
    }
}

/// Whether commits wait on a server that doesn't answer isn't known; on one that is down none do.
#[test]
fn commits_on_an_unresponsive_server_are_unknown() {
    let text = |change: fn(&mut replab_cluster::Node)| {
        let mut model = crate::support::models::live(2, "");
        change(&mut model.groups[0].nodes[0]);
        flatten(&picture(
            &model,
            &View {
                focus: Panel::Commits,
                zoom: true,
                ..view()
            },
            (160, 45),
        ))
    };
    let flushes = "p flushes it ▸ answer";
    let drawn = text(|_| ());
    assert!(
        drawn.contains("None: commits don't wait for standbys now.") && drawn.contains(flushes),
        "{drawn}"
    );
    let drawn = text(|p| p.unreachable = Some((crate::support::models::at(1.0), "timed out".into())));
    assert!(
        drawn.contains("p isn't responding, so commits may or may not be blocked."),
        "{drawn}"
    );
    assert!(!drawn.contains("None:") && !drawn.contains(flushes), "{drawn}");
    let drawn = text(|p| p.state = replab_data::nodes::sample::NodeState::Exited(None));
    assert!(
        drawn.contains("p is down. Commits waiting there got no answer.") && !drawn.contains("None:"),
        "{drawn}"
    );
}

/// Who comes next in a FIRST rule may be as silent as the one that is given up on.
#[test]
fn next_standby_after_a_silent_one_is_predicted_correctly() {
    let text = |s2: fn(&mut Lab)| {
        let mut model = crate::support::models::frozen();
        s2(&mut model);
        flatten(&picture(
            &model,
            &View {
                focus: Panel::Commits,
                zoom: true,
                ..view()
            },
            (160, 45),
        ))
    };
    let drawn = text(|_| ());
    assert!(drawn.contains("then s2 takes over"), "{drawn}");
    let drawn = text(|m| m.groups[0].nodes[2].state = replab_data::nodes::sample::NodeState::Frozen);
    assert!(
        drawn.contains("and then commits still wait: s2 is next and isn't responding"),
        "{drawn}"
    );
    let drawn = text(|m| m.groups[0].nodes[0].sample.as_mut().unwrap().senders.truncate(1));
    assert!(
        drawn.contains("and then commits still wait: too few standbys are left"),
        "{drawn}"
    );
}

/// Clients use a standby only after its promotion, but faults on that link are already marked.
#[test]
fn client_link_faults_are_shown_at_the_standby() {
    let mut model = crate::support::models::live(2, "");
    let cut: Command = "cut client s1".parse().unwrap();
    let (link_fault, which) = cut.link_fault().unwrap();
    let pairs = which.directed_pairs(model.groups[0].node_names());
    model.shared.links.inject(pairs, link_fault);
    for size in [(80, 24), (120, 36), (160, 45)] {
        let drawn = picture(&model, &view(), size);
        let bar_of_s1 = drawn.lines().skip_while(|line| !line.contains("◇ s1 standby")).nth(1);
        assert!(bar_of_s1.unwrap().contains("cut ┄▷"), "{drawn}");
    }
}

#[test]
fn a_lesson() {
    both("lesson", &crate::support::models::lesson(), &view());
    both("lesson_waits", &crate::support::models::lesson_waits(), &view());
    both("lesson_asks", &crate::support::models::lesson_asks(), &view());
    both("lesson_tells", &crate::support::models::lesson_reveals(), &view());
    both("lesson_auto", &crate::support::models::lesson_auto(), &view());
    let stopped = crate::support::models::lesson_stopped();
    both("lesson_stopped", &stopped, &view());

    for size in [(80, 24), (160, 45)] {
        let drawn = picture(&stopped, &view(), size);
        for part in ["it is 8 (after 8004 ms)", "[ restarts the chapter, X leaves"] {
            assert!(drawn.contains(part), "{part} is not in\n{drawn}");
        }
    }

    both("lesson_over", &crate::support::models::lesson_over(), &view());
    both(
        "contents",
        &crate::support::models::lesson_asks(),
        &with(ContentsWindow { selected: None }),
    );

    both(
        "contents_at_the_end",
        &crate::support::models::lesson_reveals(),
        &with(ContentsWindow { selected: Some(2) }),
    );
}

/// The picture of a moment of the past, and the keys there.
#[test]
fn the_past() {
    use replab_data::Stamp;
    use replab_ui::past::{NORMAL_SPEED, position_per_mille};
    use replab_ui::view::Past;
    let at = Stamp(190_000_000);
    let end = Stamp(400_000_000);
    let marks = [31.5, 120.0, 260.0]
        .map(|s| position_per_mille(crate::support::models::at(s), end))
        .to_vec();
    let past = Past {
        has_texts: false,
        at,
        end,
        playing: false,
        speed: NORMAL_SPEED,
        live: true,
        marks,
        last_mark_text: "freeze s1".into(),
    };

    let mut view = View {
        past: Some(past),
        ..view()
    };
    both("past", &crate::support::models::frozen(), &view);
    view.windows = vec![Box::new(HelpWindow::new(TABLE))];
    both("past_help", &crate::support::models::frozen(), &view);
    view.windows.clear();
    let text = picture(&crate::support::models::frozen(), &view, (80, 24));
    let line = text.lines().nth(22).unwrap();
    assert!(
        line.matches('╋').count() == 2 && line.matches('┼').count() == 1 && line.ends_with("freeze s1"),
        "{line}"
    );
}

fn with(window: impl Window) -> View {
    View {
        windows: vec![Box::new(window)],
        ..view()
    }
}

fn windows() -> Vec<Box<dyn Window>> {
    let model = crate::support::models::frozen();
    let input = InputLine::with_text("日本 sync first 1 (s1");
    vec![
        Box::new(HelpWindow {
            scroll: 3,
            ..HelpWindow::new(TABLE)
        }),
        Box::new(CommandWindow {
            input: input.clone(),
            selected: Some(9),
            recalled: None,
        }),
        Box::new(ConfirmWindow {
            question: Confirmation::Run(Command::RESET),
            choice: 1,
        }),
        Box::new(ConfirmWindow {
            question: Confirmation::Quit,
            choice: 2,
        }),
        Box::new(RuleWindow::new(model.first_group())),
        Box::new(WriterWindow { line: 3 }),
        Box::new(FollowWindow {
            standby: name("s1"),
            choice: 7,
        }),
        Box::new(LogsWindow {
            node: name("p"),
            filter: input,
            typing: true,
            scrolled_back: 99,
        }),
        Box::new(LinkWindow {
            list: CommandList {
                partner_index: 9,
                line: 9,
                requested: None,
            },
            amount: 9,
            ..LinkWindow::new(name("s1"))
        }),
        Box::new(StepsWindow { entry: 99, scroll: 99 }),
        Box::new(FilesWindow {
            node: name("s1"),
            scroll: 99,
        }),
        Box::new(ContentsWindow { selected: Some(99) }),
    ]
}

fn all_models() -> &'static [Lab] {
    static ALL: LazyLock<Vec<Lab>> = LazyLock::new(build_models);
    &ALL
}

fn build_models() -> Vec<Lab> {
    use crate::support::models as m;
    vec![
        Lab::default(),
        m::starting(),
        m::failed(),
        m::live(0, ""),
        m::loaded(),
        m::with_logs(m::frozen()),
        m::killed(),
        m::promoted(),
        m::stale(),
        m::busy(),
        m::links(),
        m::isolated(),
        m::many(),
        m::lesson(),
        m::lesson_waits(),
        m::lesson_asks(),
        m::lesson_reveals(),
        m::lesson_auto(),
        m::lesson_over(),
        m::lesson_stopped(),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(150))]

    #[test]
    fn any_size_renders(width in 1u16..=220, height in 1u16..=60, window in 0usize..20, which in 0usize..20, focus in 0usize..11, zoom: bool, scroll in 0usize..300) {
        use Panel as P;
        let panels = [P::Cluster, P::Replication, P::Commits, P::Rule, P::Writes, P::Timeline, P::Lag, P::Latency, P::Throughput, P::Journal, P::Lesson];
        let mut view = View { zoom, glyphs: if zoom { Glyphs::Ascii } else { Glyphs::All }, journal: Some(scroll), ..view() };
        view.focus_on(panels[focus]);
        view.scroll.insert(panels[focus], scroll);
        view.windows = windows().into_iter().nth(window).into_iter().collect();
        let drawn = buffer(&all_models()[which], &view, (width, height));
        prop_assert_eq!(drawn.area.width, width);
    }

    /// Whatever is pressed and clicked, nothing breaks and the picture can be drawn.
    #[test]
    fn any_keys_may_be_pressed(keys in prop::collection::vec((0usize..70, 0u16..160, 0u16..45), 1..60), which in 0usize..20) {
        let model = &all_models()[which];
        let mut view = View { size: (160, 45), ..view() };
        for (n, x, y) in keys {
            let input = match n {
                0 => KeyInput::Click(x, y),
                1 => KeyInput::Wheel { is_up: x % 2 == 0, column: x, row: y },
                2 => KeyInput::Paste("fre\neze s1".into()),
                3..9 => KeyInput::Key([Key::Enter, Key::Esc, Key::Tab, Key::Backspace, Key::Left, Key::Down][n - 3]),
                n => KeyInput::Key(keyboard()[n % keyboard().len()]),
            };
            view.handle_input(model, input);
        }
        buffer(model, &view, (160, 45));
    }
}

fn keyboard() -> Vec<Key> {
    replab_ui::input::bindings::TABLE
        .iter()
        .flat_map(|r| r.keys.iter().copied())
        .collect()
}

pub fn press(view: &mut View, model: &Lab, key: Key) -> Vec<Intent> {
    view.handle_input(model, KeyInput::Key(key)).into_iter().collect()
}

/// One command out of one key, with the node selected.
fn command(model: &Lab, node: &str, key: char) -> Option<String> {
    let mut view = View {
        node: Some(name(node)),
        ..view()
    };
    match press(&mut view, model, Key::Char(key)).pop() {
        Some(Intent::Command(command)) => Some(command.to_string()),
        _ => view.toast.map(|t| t.text),
    }
}

#[test]
fn wait_status_matches_the_commit_list() {
    let waits: Vec<bool> = all_models()
        .iter()
        .map(|model| !model.first_group().blocked_commits().is_empty())
        .collect();
    assert_eq!(
        waits,
        all_models()
            .iter()
            .map(|lab| lab.first_group().has_blocked_commits())
            .collect::<Vec<_>>()
    );
    assert!(waits.contains(&true) && waits.contains(&false));
}

/// The text with lines joined and borders removed.
fn flatten(drawn: &str) -> String {
    let frames = |c: char| "│┃━─╭╮╰╯┏┓┗┛".contains(c);
    drawn
        .replace(frames, " ")
        .split_whitespace()
        .collect::<Vec<_>>()
        .join(" ")
}
