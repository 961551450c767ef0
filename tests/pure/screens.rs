//! Snapshots of every screen, panel and window at two sizes, and invariants that hold at any size.

mod colours;
mod keys;
mod menus;
mod texts;

use std::sync::LazyLock;

use crate::kit::models::name;
use replab::keys::{Intent, Key, KeyInput};
use replab::model::commands::Command;
use replab::model::lab::journal::{Tone, Who};
use replab::model::lessons::script::StepKind;
use replab::model::work::readers::{ReadPulse, Tally};
use replab::model::{Lab, Stamp};
use replab::ui::bindings::TABLE;
use replab::ui::view::{Panel, View, Window};
use replab::ui::windows::command::CommandWindow;
use replab::ui::windows::command_list::CommandList;
use replab::ui::windows::confirm::{ConfirmWindow, Question};
use replab::ui::windows::contents::ContentsWindow;
use replab::ui::windows::files::FilesWindow;
use replab::ui::windows::follow::FollowWindow;
use replab::ui::windows::help::HelpWindow;
use replab::ui::windows::input_line::InputLine;
use replab::ui::windows::link::LinkWindow;
use replab::ui::windows::logs::LogsWindow;
use replab::ui::windows::rule::RuleWindow;
use replab::ui::windows::sql::SqlWindow;
use replab::ui::windows::steps::StepsWindow;
use replab::ui::windows::writer::WriterWindow;
use replab::ui::{self, ColourMode, Glyphs, Shade};

use insta::assert_snapshot;
use proptest::prelude::*;
use ratatui::Terminal;
use ratatui::backend::TestBackend;
use ratatui::buffer::Buffer;

pub fn view() -> View {
    View::new(ColourMode::Full, Shade::Dark)
}

fn buffer(lab: &Lab, view: &View, (width, height): (u16, u16)) -> Buffer {
    let mut terminal = Terminal::new(TestBackend::new(width, height)).unwrap();
    terminal.draw(|frame| ui::render(frame, lab, view)).unwrap();
    terminal.backend().buffer().clone()
}

fn text(buffer: &Buffer) -> String {
    let rows = buffer.content.chunks(usize::from(buffer.area.width.max(1)));
    let lines: Vec<String> = rows
        .map(|row| row.iter().map(ratatui::buffer::Cell::symbol).collect::<String>().trim_end().to_owned())
        .collect();
    lines.join("\n")
}

pub fn picture(lab: &Lab, view: &View, size: (u16, u16)) -> String {
    text(&buffer(lab, view, size))
}

/// The model at both sizes.
fn both(label: &str, model: &Lab, view: &View) {
    assert_snapshot!(format!("{label}_80x24"), picture(model, view, (80, 24)));
    assert_snapshot!(format!("{label}_160x45"), picture(model, view, (160, 45)));
}

#[test]
fn bring_up() {
    both("starting", &crate::kit::models::starting(), &view());
    both("failed", &crate::kit::models::failed(), &view());
}

/// Terminal control sequences are never drawn, whatever the source of the text.
#[test]
fn nothing_that_a_terminal_acts_on_is_drawn() {
    let hostile = "red\x1b[31m \u{9b}2J turned\u{202e} round\u{2066} \u{200f}and\u{200b}\u{feff} \x07";
    let mut model = crate::kit::models::lesson();
    crate::kit::models::tell(&mut model, 9.0, Who::Lab, Tone::Bad, hostile, &[hostile]);
    model.shared.runtime = hostile.to_owned();
    if let Some(script) = &mut model.shared.script {
        script.title = hostile.to_owned();
        let (say, name) = (format!("# {hostile}\n\n`{hostile}`\n\n    {hostile}\n"), hostile.to_owned());
        let at = script.at;
        (script.steps[at].kind, script.steps[at].name) = (StepKind::Say(say), name);
        script.steps[at].chapter = Some(hostile.to_owned());
    }
    for view in [view(), with(ContentsWindow { picked: None }), with(StepsWindow { entry: 0, scroll: 0 })] {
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
        let drawn = picture(model, &view(), (80, 24)).replace('│', " ");
        drawn.split_whitespace().collect::<Vec<_>>().join(" ")
    };
    let mut model = crate::kit::models::promoted();
    model.groups[0].verification.as_mut().unwrap().unread.clear();
    let drawn = words(&model);
    assert!(drawn.contains("▲ No promise was broken No rule promised to keep the missing writes."), "{drawn}");
    assert!(!drawn.contains("✔ No"), "no green tick beside lost writes: {drawn}");
    model.groups[0].verification.as_mut().unwrap().uncovered = vec!["s2 is ahead of s1".into()];
    let drawn = words(&model);
    assert!(drawn.contains("▲ No promise was broken None covered that election (s2 is ahead of s1)."), "{drawn}");
    assert!(!drawn.contains("allowed"), "{drawn}");
}

/// Passed checks aren't shown to a learner; failed ones are.
#[test]
fn only_a_failed_check_is_told() {
    let mut model = crate::kit::models::lesson();
    let script = model.shared.script.as_mut().unwrap();
    let condition = "verdict = sound".parse().unwrap();
    script.steps[2].kind = StepKind::Expect { condition, within_ms: 0, during_ms: 0 };
    script.results[2].detail = "writes are missing".into();
    assert!(!picture(&model, &view(), (160, 45)).contains("writes are missing"));
    model.shared.script.as_mut().unwrap().results[2].ok = false;
    let drawn = picture(&model, &view(), (160, 45));
    assert!(drawn.contains("✖") && drawn.contains("writes are missing"), "{drawn}");
}

#[test]
fn a_running_lab() {
    both("idle", &crate::kit::models::live(2, ""), &view());
    both("loaded", &crate::kit::models::loaded(), &view());
    both("busy", &crate::kit::models::busy(), &view());
    both("many", &crate::kit::models::many(), &view());
}

/// Clients read from two standbys, of which s1 shows everything late.
fn read_from(mut model: Lab) -> Lab {
    model.groups[0].readers.ask(Some("4 at 200/s from standbys".parse().unwrap()));
    model.groups[0].readers.orders.nodes = vec![name("s1"), name("s2")];
    let now = model.shared.now;
    for second in (0..40).rev() {
        let (mut late, mut fresh) = (Tally::default(), Tally::default());
        for read in 0..100 {
            late.add(&if read % 5 < 3 { Tally::of_read(2, 40_000 + read * 900) } else { Tally::of_read(0, 0) });
            fresh.add(&Tally::of_read(0, 0));
        }
        (late.own, late.back) = (31, 7);
        let pulse = ReadPulse {
            asked: model.groups[0].readers.asked,
            interval_us: 1_000_000,
            nodes: vec![(name("s1"), late), (name("s2"), fresh)],
            p50_us: Some(410),
            p99_us: Some(1_900),
            trouble: None,
        };
        model.groups[0].readers.add_pulse(Stamp(now.0.saturating_sub(second * 1_000_000)), pulse);
    }
    model
}

#[test]
fn reads() {
    both("reads", &read_from(crate::kit::models::loaded()), &view());
    let mut at_reads = view();
    at_reads.focus_on(Panel::Reads);
    both("reads_beside_a_lesson", &read_from(crate::kit::models::lesson()), &at_reads);
    let mut nobody = read_from(crate::kit::models::loaded());
    nobody.groups[0].readers.orders.nodes.clear();
    nobody.groups[0].readers.pulse.trouble = Some("s1: no answer to the log-in within 3 s".into());
    assert!(picture(&nobody, &view(), (160, 45)).contains("from nobody: no server answers"));
}

#[test]
fn faults() {
    both("frozen", &crate::kit::models::frozen(), &view());
    both("killed", &crate::kit::models::killed(), &view());
    both("promoted", &crate::kit::models::promoted(), &view());
    assert_snapshot!("promoted_120x36", picture(&crate::kit::models::promoted(), &view(), (120, 36)));
    both("stale", &crate::kit::models::stale(), &view());
    both("links", &crate::kit::models::links(), &view());
    both("isolated", &crate::kit::models::isolated(), &view());
    let mut on_slots = view();
    on_slots.focus_on(Panel::Slots);
    both("slots", &crate::kit::models::slots(), &on_slots);
    assert_snapshot!("zoom_Slots", picture(&crate::kit::models::slots(), &View { zoom: true, ..on_slots }, (100, 30)));
    both("split_brain", &crate::kit::models::split_brain(), &view());
    both("left_on_the_old_primary", &crate::kit::models::left_on_the_old_primary(), &view());
    assert!(
        picture(&crate::kit::models::split_brain(), &view(), (80, 24)).contains("SPLIT BRAIN: s1 and p accept writes")
    );
    let small = ["diverged · seen", "s2 primary", "s1 down"];
    let large = ["diverged", "tl 1→2 of s2 at 0/5A1C3F0", "s1"];
    for (size, wanted) in [((80, 24), small), ((160, 45), large)] {
        let drawn = picture(&crate::kit::models::two_of_one_number(), &view(), size);
        assert!(wanted.iter().all(|part| drawn.contains(part)), "{drawn}");
    }
    both("waiting_election", &crate::kit::models::waiting_election(), &view());
    let waits = picture(&crate::kit::models::waiting_election(), &view(), (80, 24));
    assert!(waits.contains("the election waits for s2") && waits.contains("heartbeat off"), "{waits}");
    for (cut_off, words) in
        [(false, "p is silent: failover in 1.5 s"), (true, "p has lost every standby: failover in 1.5 s")]
    {
        let model = crate::kit::models::counting(cut_off);
        both(if cut_off { "counting_cut_off" } else { "counting" }, &model, &view());
        assert!(picture(&model, &view(), (80, 24)).contains(words));
    }
}

/// A slow link that is cut besides: one word where there is little room, else both.
#[test]
fn beside_a_cut_the_rest_is_told_where_there_is_room() {
    let mut model = crate::kit::models::live(2, "");
    for command in ["slow p s1 80ms", "cut p s1"] {
        let command: Command = command.parse().unwrap();
        let (harm, which) = command.harm().unwrap();
        let pairs = which.pairs(model.groups[0].names());
        model.shared.links.harm(pairs, harm);
    }
    let drawn = |size| picture(&model, &view(), size);
    assert!(drawn((160, 45)).contains(" cut + slow 80ms "), "{}", drawn((160, 45)));
    assert!(!drawn((80, 24)).contains("cut + slow"), "{}", drawn((80, 24)));
}

/// In the frame where that is wide enough, else at the primary that began the timeline.
#[test]
fn a_fork_is_told_at_every_size() {
    for size in [(80, 24), (100, 30), (110, 36), (120, 36), (134, 40), (136, 40), (137, 40), (160, 45)] {
        let mut model = crate::kit::models::promoted();
        crate::kit::models::tell(&mut model, 192.0, Who::Lab, Tone::Plain, "s2 streams", &[]);
        let drawn = picture(&model, &view(), size);
        let (header, node) = (drawn.contains("tl 1→2 at 0/5A1C3F0"), drawn.contains("fork 0/5A1C3F0"));
        assert_ne!(header, node, "{size:?}\n{drawn}");
        // Boxes beside each other have no line for it, so it is in the frame.
        assert_eq!(header, size.0 > 136 || size.0 < 110, "{size:?}\n{drawn}");
        assert!(drawn.contains(" 3 nodes "), "{size:?}\n{drawn}");
    }
}

/// Whether commits wait on a server that doesn't answer isn't known; on one that is down none do.
#[test]
fn nothing_is_claimed_of_commits_on_a_server_that_does_not_answer() {
    let told = |change: fn(&mut replab::model::Node)| {
        let mut model = crate::kit::models::live(2, "");
        change(&mut model.groups[0].nodes[0]);
        in_a_row(&picture(&model, &view(), (160, 45)))
    };
    let flushes = "p flushes it ▸ answer";
    let drawn = told(|_| ());
    assert!(drawn.contains("None: commits don't wait for standbys now.") && drawn.contains(flushes), "{drawn}");
    let drawn = told(|p| p.unreachable = Some((crate::kit::models::at(1.0), "timed out".into())));
    assert!(drawn.contains("p does not answer: whether commits wait there is not known."), "{drawn}");
    assert!(!drawn.contains("None:") && !drawn.contains(flushes), "{drawn}");
    let drawn = told(|p| p.state = replab::model::nodes::sample::NodeState::Exited(None));
    assert!(
        drawn.contains("p is down. The commits that waited there got no answer.") && !drawn.contains("None:"),
        "{drawn}"
    );
}

/// Who comes next in a FIRST rule may be as silent as the one that is given up on.
#[test]
fn what_comes_after_a_silent_standby_is_what_will_be() {
    let told = |s2: fn(&mut Lab)| {
        let mut model = crate::kit::models::frozen();
        s2(&mut model);
        in_a_row(&picture(&model, &view(), (160, 45)))
    };
    let drawn = told(|_| ());
    assert!(drawn.contains("then s2 takes over"), "{drawn}");
    let drawn = told(|m| m.groups[0].nodes[2].state = replab::model::nodes::sample::NodeState::Frozen);
    assert!(drawn.contains("and then commits still wait: s2 comes next and does not answer"), "{drawn}");
    let drawn = told(|m| m.groups[0].nodes[0].sample.as_mut().unwrap().senders.truncate(1));
    assert!(drawn.contains("and then commits still wait: too few standbys are left"), "{drawn}");
}

/// Clients use a standby only after its promotion, but faults on that link are already marked.
#[test]
fn what_is_wrong_between_clients_and_a_standby_is_told_there() {
    let mut model = crate::kit::models::live(2, "");
    let cut: Command = "cut client s1".parse().unwrap();
    let (harm, which) = cut.harm().unwrap();
    let pairs = which.pairs(model.groups[0].names());
    model.shared.links.harm(pairs, harm);
    for size in [(120, 36), (160, 45)] {
        let drawn = picture(&model, &view(), size);
        let rows: Vec<Vec<char>> = drawn.lines().map(|line| line.chars().collect()).collect();
        let at = |row: usize, text: &str| {
            let line: String = rows[row].iter().collect();
            line.split_once(text).map(|(left, _)| left.chars().count())
        };
        let border = (0..rows.len()).find(|row| at(*row, " ╳ clients cut ").is_some());
        let border = border.unwrap_or_else(|| panic!("{size:?}\n{drawn}"));
        assert_eq!(at(border, " ╳ clients cut "), at(border + 1, " ◇ s1 "), "{size:?}\n{drawn}");
    }
    let drawn = picture(&model, &view(), (80, 24));
    let lines: Vec<&str> = drawn.lines().collect();
    let s1 = lines.iter().position(|line| line.contains("◇ s1 standby")).unwrap();
    assert!(lines[s1 + 2].contains("clients cut"), "{drawn}");
}

#[test]
fn a_lesson() {
    both("lesson", &crate::kit::models::lesson(), &view());
    both("lesson_waits", &crate::kit::models::lesson_waits(), &view());
    both("lesson_asks", &crate::kit::models::lesson_asks(), &view());
    both("lesson_tells", &crate::kit::models::lesson_tells(), &view());
    both("lesson_auto", &crate::kit::models::lesson_auto(), &view());
    let stopped = crate::kit::models::lesson_stopped();
    both("lesson_stopped", &stopped, &view());
    for size in [(80, 24), (160, 45)] {
        let drawn = picture(&stopped, &view(), size);
        for part in ["it is 8 (after 8004 ms)", "[ begins the chapter anew, X leaves"] {
            assert!(drawn.contains(part), "{part} is not in\n{drawn}");
        }
    }
    both("lesson_over", &crate::kit::models::lesson_over(), &view());
    both("contents", &crate::kit::models::lesson_asks(), &with(ContentsWindow { picked: None }));
    both("contents_at_the_end", &crate::kit::models::lesson_tells(), &with(ContentsWindow { picked: Some(2) }));
}

/// The picture of a moment of the past, and the keys there.
#[test]
fn the_past() {
    use replab::model::Stamp;
    use replab::ui::past::{PACE, share};
    use replab::ui::view::Past;
    let (at, end) = (Stamp(190_000_000), Stamp(400_000_000));
    let marks = [31.5, 120.0, 260.0].map(|s| share(crate::kit::models::at(s), end)).to_vec();
    let past = Past { at, end, playing: false, speed: PACE, live: true, marks, last: "freeze s1".into() };
    let mut view = View { past: Some(past), ..view() };
    both("past", &crate::kit::models::frozen(), &view);
    view.windows = vec![Box::new(HelpWindow::new(TABLE))];
    both("past_help", &crate::kit::models::frozen(), &view);
    view.windows.clear();
    let text = picture(&crate::kit::models::frozen(), &view, (80, 24));
    let line = text.lines().nth(22).unwrap();
    assert!(line.matches('╋').count() == 2 && line.matches('┼').count() == 1 && line.ends_with("freeze s1"), "{line}");
}

fn with(window: impl Window) -> View {
    View { windows: vec![Box::new(window)], ..view() }
}

fn windows() -> Vec<Box<dyn Window>> {
    let model = crate::kit::models::frozen();
    let input = InputLine::with("日本 sync first 1 (s1");
    vec![
        Box::new(HelpWindow { scroll: 3, ..HelpWindow::new(TABLE) }),
        Box::new(CommandWindow { input: input.clone(), picked: Some(9) }),
        Box::new(ConfirmWindow { question: Question::Run(Command::RESET), choice: 1 }),
        Box::new(ConfirmWindow { question: Question::Quit, choice: 2 }),
        Box::new(RuleWindow::new(model.first())),
        Box::new(WriterWindow { line: 3 }),
        Box::new(FollowWindow { standby: name("s1"), choice: 7 }),
        Box::new(SqlWindow { input: input.clone(), scroll: 4, ..SqlWindow::new(name("s1")) }),
        Box::new(LogsWindow { node: name("p"), filter: input, typing: true, up: 99 }),
        Box::new(LinkWindow { list: CommandList { with: 9, line: 9 }, amount: 9, ..LinkWindow::new(name("s1")) }),
        Box::new(StepsWindow { entry: 99, scroll: 99 }),
        Box::new(FilesWindow { node: name("s1"), scroll: 99 }),
        Box::new(ContentsWindow { picked: Some(99) }),
    ]
}

fn all_models() -> &'static [Lab] {
    static ALL: LazyLock<Vec<Lab>> = LazyLock::new(made_models);
    &ALL
}

fn made_models() -> Vec<Lab> {
    use crate::kit::models as m;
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
        m::lesson_tells(),
        m::lesson_auto(),
        m::lesson_over(),
        m::lesson_stopped(),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(150))]

    #[test]
    fn no_size_is_a_problem(width in 1u16..=220, height in 1u16..=60, window in 0usize..20, which in 0usize..19, focus in 0usize..9, zoom: bool, scroll in 0usize..300) {
        use Panel as P;
        let panels = [P::Cluster, P::Replication, P::Commits, P::Words, P::Writes, P::Latency, P::Throughput, P::Journal, P::Lesson];
        let mut view = View { zoom, glyphs: if zoom { Glyphs::Ascii } else { Glyphs::All }, journal: Some(scroll), ..view() };
        view.focus_on(panels[focus]);
        view.scroll.insert(panels[focus], scroll);
        view.windows = windows().into_iter().nth(window).into_iter().collect();
        let drawn = buffer(&all_models()[which], &view, (width, height));
        prop_assert_eq!(drawn.area.width, width);
    }

    /// Whatever is pressed and clicked, nothing breaks and the picture can be drawn.
    #[test]
    fn any_keys_may_be_pressed(keys in prop::collection::vec((0usize..70, 0u16..160, 0u16..45), 1..60), which in 0usize..19) {
        let model = &all_models()[which];
        let mut view = View { size: (160, 45), ..view() };
        for (n, x, y) in keys {
            let input = match n {
                0 => KeyInput::Click(x, y),
                1 => KeyInput::Wheel(x % 2 == 0, x, y),
                2 => KeyInput::Paste("fre\neze s1".into()),
                3..9 => KeyInput::Key([Key::Enter, Key::Esc, Key::Tab, Key::Backspace, Key::Left, Key::Down][n - 3]),
                n => KeyInput::Key(keyboard()[n % keyboard().len()]),
            };
            view.key(model, input);
        }
        buffer(model, &view, (160, 45));
    }
}

fn keyboard() -> Vec<Key> {
    replab::ui::bindings::TABLE.iter().flat_map(|r| r.keys.iter().copied()).collect()
}

pub fn press(view: &mut View, model: &Lab, key: Key) -> Vec<Intent> {
    view.key(model, KeyInput::Key(key)).into_iter().collect()
}

/// One command out of one key, with the node selected.
fn command(model: &Lab, node: &str, key: char) -> Option<String> {
    let mut view = View { node: Some(name(node)), ..view() };
    match press(&mut view, model, Key::Char(key)).pop() {
        Some(Intent::Command(command)) => Some(command.to_string()),
        _ => view.toast.map(|t| t.text),
    }
}

#[test]
fn whether_anybody_waits_is_as_the_list_says() {
    let waits: Vec<bool> = all_models().iter().map(|model| !model.first().waits().is_empty()).collect();
    assert_eq!(waits, all_models().iter().map(|lab| lab.first().anybody_waits()).collect::<Vec<_>>());
    assert!(waits.contains(&true) && waits.contains(&false));
}

/// The text with lines joined and borders removed.
fn in_a_row(drawn: &str) -> String {
    let frames = |c: char| "│┃━─╭╮╰╯┏┓┗┛".contains(c);
    drawn.replace(frames, " ").split_whitespace().collect::<Vec<_>>().join(" ")
}
