//! The rows that the shown group shares with another one: compare them, create a conflict, set the conflict policy.

use ratatui::buffer::Buffer;

use crate::keys::Key;
use crate::model::Model;
use crate::model::commands::{SharedRowsCommand, SubscriptionCommand};
use crate::model::nodes::topology::GroupName;
use crate::model::primaries::shared_rows::{ConflictKind, Settling};
use crate::ui::view::{Made, Outcome, View, Window};
use crate::ui::widgets::window;
use crate::ui::windows::command_list::{Choice, CommandList};

const CLASHES: [(ConflictKind, &str); 6] = [
    (ConflictKind::UpdateUpdate, "both change one row"),
    (ConflictKind::InsertInsert, "both insert a row with the same key"),
    (ConflictKind::UpdateDelete, "one changes a row, the other deletes it"),
    (ConflictKind::DeleteDelete, "both delete one row"),
    (ConflictKind::Unique, "one value twice in a unique column"),
    (ConflictKind::ThreeUpdates, "the first writes before and after"),
];

const SETTLINGS: [(Settling, &str); 4] = [
    (Settling::LastWriter, "the later write wins"),
    (Settling::FirstWriter, "the earlier write wins"),
    (Settling::Owners, "only the group that created a row changes it"),
    (Settling::Off, "PostgreSQL's default behaviour"),
];

/// The groups whose writes the shown one gets.
fn sharers(model: Model<'_>) -> Vec<&GroupName> {
    model.incoming().map(|subscription| &subscription.from).collect()
}

#[derive(Debug, Default)]
pub struct SharedRowsWindow {
    /// The cursor; each of the other groups has a list of commands.
    pub list: CommandList,
}

impl SharedRowsWindow {
    pub(in crate::ui) fn open(model: Model, _: &View) -> Made<Box<dyn Window>> {
        let why =
            "this group subscribes to no other group; `replab up --masters 2` opens a lab with two that share rows";
        model.incoming().next().ok_or(why)?;
        Ok(Box::new(Self::default()))
    }

    /// The commands for rows that the shown group shares with another one, and what each does.
    fn commands(&self, model: Model) -> Vec<Choice> {
        let others = sharers(model);
        let (Some(own), Some(other)) = (&model.called, others.get(self.list.with)) else { return Vec::new() };
        let sides = || [own.clone(), (*other).clone()];
        let resolve =
            |keep: &GroupName| SharedRowsCommand::Resolve { sides: sides(), keep: keep.clone(), table: None }.into();
        let skip = SubscriptionCommand::Skip { from: (*other).clone(), to: own.clone() };
        let mut acts: Vec<Choice> = vec![
            (SharedRowsCommand::Diff { sides: sides(), table: None }.into(), "compare all rows that both share"),
            (resolve(own), "where rows differ, keep this group's"),
            (resolve(other), "where rows differ, keep the other's"),
            (skip.into(), "skip the change that can't be applied"),
        ];
        acts.extend(CLASHES.map(|(clash, what)| (SharedRowsCommand::Conflict(clash, sides()).into(), what)));
        acts.push((SharedRowsCommand::Contend(sides()).into(), "both change the same rows for two seconds"));
        acts.extend(SETTLINGS.map(|(settling, what)| (SubscriptionCommand::Settle(settling).into(), what)));
        acts
    }
}

impl Window for SharedRowsWindow {
    fn name(&self) -> &'static str {
        "shared rows"
    }

    fn draw(&self, buf: &mut Buffer, model: Model, view: &View) {
        let commands = self.commands(model);
        let own = model.called.as_ref().map_or("", |name| name.as_str());
        let other = sharers(model).get(self.list.with).map_or("", |name| name.as_str());
        let title = format!("Rows that {own} and {other} share");
        let foot = "↑↓ select   Tab other group   Enter runs   Esc";
        let inner = window(buf, (78, commands.len() as u16 + 2), &title, foot, &view.theme);
        self.list.draw(buf, inner, &commands, model, view);
    }

    fn key(&mut self, key: Key, model: Model, view: &mut View) -> Outcome {
        self.list.key(key, &self.commands(model), sharers(model).len(), model, view)
    }
}
