//! The shell pane's place on the screen.

use insta::assert_snapshot;
use proptest::prelude::*;
use ratatui::style::Modifier;
use replab_lab::Lab;
use replab_ui::panels::terminal::{Emulator, Program};
use replab_ui::view::View;

use super::{picture, view};
use crate::support::models::{self, name};
use crate::support::screen::enter_terminal;

/// A view whose shell has the keys, and has printed thirty lines and a prompt.
fn typing(lab: &Lab, size: (u16, u16)) -> View {
    let mut view = View { size, ..view() };
    let output = (1..=30).map(|n| format!("line {n}\r\n")).collect::<String>() + "s1$ ";
    enter_terminal(&mut view, lab, Program::Shell, &name("s1"), &output);
    view
}

#[test]
fn shell_pane_beside_cluster_and_lesson() {
    for (label, lab) in [("sandbox", models::loaded()), ("lesson", models::lesson())] {
        for size in [(80, 24), (160, 45)] {
            assert_snapshot!(
                format!("{label}_{}x{}", size.0, size.1),
                picture(&lab, &typing(&lab, size), size)
            );
        }
    }
}

#[test]
fn shell_prompt_is_visible_at_every_size() {
    for lab in [models::loaded(), models::lesson(), models::many()] {
        for size in [60, 80, 110, 150, 250]
            .into_iter()
            .flat_map(|w| [16, 20, 24, 31, 32, 70].map(|h| (w, h)))
        {
            let mut view = typing(&lab, size);
            let drawn = picture(&lab, &view, size);
            assert!(
                [" p ", "line 30", "s1$", "lab keys"]
                    .iter()
                    .all(|part| drawn.contains(part)),
                "{drawn}"
            );
            view.leave_terminal();
            let drawn = picture(&lab, &view, size);
            // A lesson's text comes first once the shell no longer has the keys.
            let is_shown = drawn.contains("s1$") || lab.script().is_some();
            assert!(is_shown && !drawn.contains("lab keys"), "{drawn}");
        }
    }
}

#[test]
fn wide_character_at_the_new_edge_can_be_overwritten() {
    let mut shell = Emulator::default();
    shell.process_output("\x1b[?1049habc漢\r".as_bytes());
    shell.resize((4, 5));
    shell.process_output(b"wxyz");
    assert_eq!(shell.screen().contents(), "wxyz");
}

#[test]
fn wide_character_on_the_hidden_screen_survives_a_resize() {
    let mut shell = Emulator::default();
    shell.process_output(format!("{}\r\n\x1b[?1049h", "漢".repeat(36)).as_bytes());
    shell.resize((71, 10));
    shell.process_output(b"\x1b[?1049l\x1b[H\x1b[Jprompt");
    assert_eq!(shell.screen().contents(), "prompt");
}

#[test]
fn resize_does_not_break_an_unfinished_escape_sequence() {
    let mut shell = Emulator::default();
    shell.process_output(b"\x1b[3");
    shell.resize((40, 5));
    shell.process_output(b"1mred");
    assert_eq!(shell.screen().contents(), "red");
}

#[test]
fn a_prompt_with_only_blanks_is_empty() {
    for (line, is_empty) in [
        ("p$ ", true),
        ("p$    ", true),
        ("p$  l", false),
        ("lab@p=# ", true),
        ("lab@p=*> ", true),
        ("lab@p=# SELECT ", false),
        ("lab@p-# ", false),
        ("lab@p'# ", false),
    ] {
        let mut view = View {
            size: (80, 24),
            ..view()
        };
        enter_terminal(&mut view, &models::loaded(), Program::Shell, &name("p"), line);
        assert_eq!(view.terminals.all[0].is_at_empty_prompt(), is_empty, "{line:?}");
    }
}

#[test]
fn a_resize_wraps_the_lines_again_and_loses_no_text() {
    let mut shell = Emulator::default();
    let text = format!("{}\nlab@p=# SELECT", "x".repeat(70));
    shell.process_output(text.replace('\n', "\r\n").as_bytes());
    for size in [(39, 10), (80, 10)] {
        shell.resize(size);
        assert_eq!(shell.screen().contents(), text);
    }
}

#[test]
fn standout_is_drawn_in_reverse() {
    let lab = models::loaded();
    let mut view = typing(&lab, (80, 24));
    view.terminals.all[0]
        .emulator
        .process_output("\x1b[3m§\x1b[23m".as_bytes());
    let drawn = replab_ui::render_to_buffer(&lab, &view);
    assert_eq!(
        drawn.content.iter().find(|cell| cell.symbol() == "§").unwrap().modifier,
        Modifier::REVERSED
    );
}

#[derive(Clone, Debug)]
enum TerminalEvent {
    Output(Vec<u8>),
    Resize(u16, u16),
    ScrollBack(isize),
}

fn terminal_event() -> impl Strategy<Value = TerminalEvent> {
    let output = |pattern: &'static str| pattern.prop_map(|text| TerminalEvent::Output(text.into_bytes()));
    prop_oneof![
        4 => output("[a漢字😀\u{301}\t\r\n\x08]{0,60}"),
        3 => output("\x1b\\[([0-9]{1,2}(;[0-9]{1,2})?)?[@ABCDEFGHJKLMPSTXdmr]"),
        2 => output("\x1b(\\[\\?(6|47|1049)[hl]|[78Mc]|\\[)"),
        1 => prop::collection::vec(any::<u8>(), 0..20).prop_map(TerminalEvent::Output),
        3 => (0..30_u16, 0..12_u16).prop_map(|(columns, rows)| TerminalEvent::Resize(columns, rows)),
        1 => (-30..30_isize).prop_map(TerminalEvent::ScrollBack),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(1_000))]

    #[test]
    fn random_output_and_resizes_never_panic(events in prop::collection::vec(terminal_event(), 0..80)) {
        let lab = models::loaded();
        let mut view = typing(&lab, (60, 16));
        let shell = &mut view.terminals.all[0].emulator;
        for event in events {
            match event {
                TerminalEvent::Output(bytes) => drop(shell.process_output(&bytes)),
                TerminalEvent::Resize(columns, rows) => drop(shell.resize((columns, rows))),
                TerminalEvent::ScrollBack(lines) => shell.scroll_back(lines),
            }
        }
        prop_assert!(picture(&lab, &view, (60, 16)).contains("Shell on s1"));
    }
}
