//! Keys and the mouse: which command comes of them.

use insta::assert_snapshot;
use replab_cluster::command::{Command, RuleCommand};
use replab_ui::input::keys::{Intent, Key, KeyInput, QuitMode};
use replab_ui::view::{Panel, View};

use super::{command, keyboard, picture, press, view};
use crate::support::models::name;

#[test]
fn every_key_is_unique_and_documented() {
    let keys = keyboard();
    let mut once = keys.clone();
    once.sort_by_key(|k| format!("{k:?}"));
    once.dedup();
    assert_eq!(once.len(), keys.len());
    let table = replab_ui::input::bindings::markdown_table();
    for row in replab_ui::input::bindings::TABLE {
        assert!(!row.help.is_empty() && table.contains(row.help), "{}", row.label);
        assert!(!row.help.ends_with('.') && row.help.len() < 100, "{}", row.help);
    }

    assert_snapshot!("keys_table", table);
}

#[test]
fn keys_give_commands() {
    let model = crate::support::models::loaded();
    let first = |node, key| command(&model, node, key).unwrap();
    for (node, key, text) in [
        ("s1", 'k', "kill s1"),
        ("s1", 'f', "freeze s1"),
        ("s1", 'x', "cut p s1"),
        ("s2", 'p', "promote s2"),
        ("s1", 'o', "stop s1"),
        ("s1", 'z', "replay pause s1"),
        ("p", 'a', "add s3"),
        ("s1", 'a', "add s3 from s1"),
        ("p", 'S', "sync first 2 (s1, s2)"),
        ("p", 'l', "commit remote_apply"),
        ("p", 'W', "pause"),
        ("p", '1', "write"),
        ("p", '!', "write 100"),
        ("p", 'v', "verify"),
        ("p", 'h', "heartbeat off"),
        ("p", 'p', "not now: p is already a primary"),
        ("p", 'B', "not now: nothing is broken"),
        ("p", 'c', "not now: no commit is waiting for a standby"),
        ("p", ' ', "not now: no lesson is running"),
    ] {
        assert_eq!(first(node, key), text, "{key}");
    }

    let broken = crate::support::models::frozen();
    assert_eq!(command(&broken, "s1", 'f').as_deref(), Some("thaw s1"));
    assert_eq!(command(&broken, "s1", 'B').as_deref(), Some("heal"));
    assert_eq!(command(&broken, "p", 'c').as_deref(), Some("cancel"));
    assert_eq!(
        command(&crate::support::models::killed(), "p", 'o').as_deref(),
        Some("start p")
    );
    assert_eq!(
        command(&crate::support::models::busy(), "s1", 'x').as_deref(),
        Some("heal p s1")
    );
}

#[test]
fn rule_key_cycles() {
    let mut seen = Vec::new();
    let mut rule = String::new();
    for _ in 0..4 {
        let model = crate::support::models::live(2, &rule);
        seen.push(command(&model, "p", 'S').unwrap());
        rule = seen
            .last()
            .unwrap()
            .parse::<Command>()
            .map(|c| match c {
                Command::Rule(RuleCommand::Sync(r)) => r.to_setting_value(),
                _ => unreachable!(),
            })
            .unwrap();
    }

    assert_eq!(
        seen,
        [
            "sync first 1 (s1, s2)",
            "sync first 2 (s1, s2)",
            "sync any 1 (s1, s2)",
            "sync off"
        ]
    );
}

#[test]
fn windows_take_keys() {
    let model = crate::support::models::loaded();
    let mut view = view();
    let keys = |view: &mut View, keys: &[Key]| keys.iter().flat_map(|k| press(view, &model, *k)).collect::<Vec<_>>();
    let typed = |text: &str| text.chars().map(Key::Char).collect::<Vec<_>>();

    assert_eq!(keys(&mut view, &[Key::Char('R'), Key::Enter]), []); // no is the default
    assert_eq!(
        keys(&mut view, &[Key::Char('R'), Key::Char('y')]),
        [Intent::Command(Command::RESET)]
    );
    assert_eq!(
        keys(&mut view, &[Key::Char('q'), Key::Char('k')]),
        [Intent::Quit(QuitMode::Keep)]
    );
    assert_eq!(
        keys(&mut view, &[Key::Ctrl('c'), Key::Ctrl('c')]),
        [Intent::Quit(QuitMode::Destroy)]
    );
    view.windows.clear();
    view.keep = true;
    assert_eq!(
        keys(&mut view, &[Key::Char('q'), Key::Enter]),
        [Intent::Quit(QuitMode::Keep)]
    );
    assert_eq!(
        keys(&mut view, &[Key::Char('q'), Key::Char('d')]),
        [Intent::Quit(QuitMode::Destroy)]
    );
    view.keep = false;

    let mut palette = typed(":fre");
    palette.extend([Key::Tab, Key::Char('s'), Key::Char('1'), Key::Enter]);
    assert_eq!(
        keys(&mut view, &palette),
        [Intent::Command("freeze s1".parse().unwrap())]
    );

    // any 2 (s2), s1 taken off the list
    let rule = [
        Key::Char('s'),
        Key::Right,
        Key::Down,
        Key::Right,
        Key::Down,
        Key::Char(' '),
        Key::Enter,
    ];

    assert_eq!(
        keys(&mut view, &rule),
        [Intent::Command("sync any 2 (s2)".parse().unwrap())]
    );

    let writer = [Key::Char('w'), Key::Right, Key::Down, Key::Left];
    assert_eq!(
        keys(&mut view, &writer),
        [
            Intent::Command("clients 12".parse().unwrap()),
            Intent::Command("rate 5000".parse().unwrap())
        ]
    );
    assert_eq!(keys(&mut view, &[Key::Esc]), []);
    assert!(view.windows.is_empty());

    // p and its second link, to s2; the fifth action is a delay, and the next longer one.
    let mut link = vec![Key::Char('n'), Key::Tab];
    link.extend([Key::Down; 4]);
    link.extend([Key::Right, Key::Enter]);
    assert_eq!(
        keys(&mut view, &link),
        [Intent::Command("slow s2 p 150ms ±20ms".parse().unwrap())]
    );

    // What can't be done now is refused with the reason, and the window is gone.
    assert_eq!(
        keys(
            &mut view,
            &[
                Key::Char('n'),
                Key::Up,
                Key::Down,
                Key::Down,
                Key::Down,
                Key::Down,
                Key::Down,
                Key::Down,
                Key::Down,
                Key::Down,
                Key::Enter
            ]
        ),
        []
    );

    assert!(
        view.toast
            .take()
            .is_some_and(|t| t.text.contains("nothing is wrong with the link between s1 and p"))
    );

    assert_eq!(
        keys(&mut view, &[Key::Down, Key::Char('k')]),
        [Intent::Command("kill s1".parse().unwrap())]
    );
}

#[test]
fn clicks_find_what_is_drawn() {
    let model = crate::support::models::frozen();
    for size in [(80, 24), (160, 45)] {
        let mut view = View { size, ..view() };
        let drawn = picture(&model, &view, size);
        let left = |line: &str| line.chars().take(usize::from(size.0) / 3).collect::<String>();
        let (y, line) = drawn
            .lines()
            .map(left)
            .enumerate()
            .find(|(_, l)| l.contains("◇ s2"))
            .unwrap();
        let x = line.chars().position(|c| c == '◇').unwrap();
        view.handle_input(&model, KeyInput::Click(x as u16, y as u16));
        assert_eq!(view.node, Some(name("s2")), "{size:?}");
        assert_eq!(view.focus, Panel::Cluster);
    }
}
