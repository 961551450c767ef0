//! Every "Your turn" can be done with the keys that it names, and a DBA's work with the lab's command too. `evidence.rs` checks that for each lesson.

use replab_lab::Lab;
use replab_ui::View;
use replab_ui::input::keys::{Intent, Key};
use replab_ui::panels::terminal::Program;
use replab_ui::windows::confirm::ConfirmWindow;

use crate::ui::readable::words;
use crate::ui::screens::{picture, press, view};

/// Follows the instruction on the screen: selects the node, presses the key, and accepts what its window offers.
pub fn named_keys_do_the_turn(lab: &Lab) -> bool {
    let script = lab.script().unwrap();
    let Some(wanted) = script
        .expected_command()
        .filter(|command| command.shell_script().is_none())
    else {
        return true;
    };
    let mut view = view();
    view.sync_with_lesson(lab);
    let instruction = |view: &View| {
        let screen = picture(lab, view, (200, 50));
        screen.split("Your turn").nth(1).unwrap().trim().to_owned()
    };

    press(&mut view, lab, Key::Home);
    for _ in lab.iter().flat_map(|model| &model.group.nodes) {
        if instruction(&view).starts_with("select") {
            press(&mut view, lab, Key::Down);
        }
    }

    let typed: Vec<Key> = format!(":{wanted}").chars().map(Key::Char).collect();
    let mut keys: Vec<Key> = match instruction(&view).strip_prefix("press ") {
        Some(rest) => rest.chars().take(1).map(Key::Char).collect(),
        None if instruction(&view).starts_with("type :") => typed.clone(),
        None => return false,
    };
    if script.asks_for_real_commands(lab.group_at(view.group).state()) {
        assert_eq!(keys, [Key::Char('$')]);
        keys = typed;
    }
    if let Some(sql) = wanted.sql().filter(|_| keys == [Key::Char('i')]) {
        press(&mut view, lab, Key::Char('i'));
        let is_on_its_node = view
            .focused_program(Program::Psql)
            .is_some_and(|psql| psql.node == sql.node);
        return is_on_its_node && words(&instruction(&view)).contains(&words(&sql.text));
    }
    let mut intents: Vec<Intent> = keys.into_iter().flat_map(|key| press(&mut view, lab, key)).collect();
    for _ in ["the key's window", "a confirmation"] {
        if intents.is_empty() {
            let is_confirmation = view.top_window::<ConfirmWindow>().is_some();
            intents = press(
                &mut view,
                lab,
                if is_confirmation { Key::Char('y') } else { Key::Enter },
            );
        }
    }

    let nodes = lab.group_at(view.group).group.nodes.iter().map(|node| &node.name);
    matches!(&intents[..], [Intent::Command(given)] if wanted.is_equivalent(given, nodes))
}
