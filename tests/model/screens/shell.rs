//! The shell pane's place on the screen.

use insta::assert_snapshot;
use replab::model::Lab;
use replab::ui::shell::ShellScreen;
use replab::ui::view::View;

use super::{picture, view};
use crate::support::models::{self, name};

/// A view whose shell has the keys, and has printed thirty lines and a prompt.
fn typing(lab: &Lab, size: (u16, u16)) -> View {
    let (mut view, mut shell) = (View { size, ..view() }, ShellScreen::new(name("s1")));
    shell.process_output(((1..=30).map(|n| format!("line {n}\r\n")).collect::<String>() + "s1$ ").as_bytes());
    view.shell.screens.push(shell);
    view.enter_shell(name("s1"));
    let size = view.focused_shell_size(lab).unwrap();
    view.shell.screens[0].resize(size);
    view
}

#[test]
fn shell_pane_beside_cluster_and_lesson() {
    for (label, lab) in [("sandbox", models::loaded()), ("lesson", models::lesson())] {
        for size in [(80, 24), (160, 45)] {
            assert_snapshot!(format!("{label}_{}x{}", size.0, size.1), picture(&lab, &typing(&lab, size), size));
        }
    }
}

#[test]
fn shell_prompt_is_visible_at_every_size() {
    for lab in [models::loaded(), models::lesson(), models::many()] {
        for size in [60, 80, 110, 150, 250].into_iter().flat_map(|w| [16, 20, 24, 31, 32, 70].map(|h| (w, h))) {
            let mut view = typing(&lab, size);
            let drawn = picture(&lab, &view, size);
            assert!(["Cluster", "line 30", "s1$", "Ctrl-]"].iter().all(|part| drawn.contains(part)), "{drawn}");
            view.leave_shell();
            let drawn = picture(&lab, &view, size);
            assert!(drawn.contains("s1$") && !drawn.contains("Ctrl-]"), "{drawn}");
        }
    }
}

#[test]
fn wide_character_at_the_new_edge_can_be_overwritten() {
    let mut shell = ShellScreen::new(name("p"));
    shell.process_output("abc漢\r".as_bytes());
    shell.resize((4, 5));
    shell.process_output(b"wxyz");
    assert_eq!(shell.terminal().contents(), "wxyz");
}
