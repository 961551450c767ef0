//! The rows that the shown group shares with another one: compare them, create a conflict, set the conflict policy.

use ratatui::buffer::Buffer;
use replab_cluster::command::{SharedRowsCommand, SubscriptionCommand};
use replab_data::nodes::topology::GroupName;
use replab_data::primaries::shared_rows::{ConflictKind, ConflictPolicy};
use replab_lab::LabModel;

use crate::input::keys::Key;
use crate::view::{KeyResult, View, Window, WindowOutcome};
use crate::widgets::draw_window_frame;
use crate::windows::command_list::{CommandChoice, CommandList};

const CONFLICTS: [(ConflictKind, &str); 6] = [
    (ConflictKind::UpdateUpdate, "both change one row"),
    (ConflictKind::InsertInsert, "both insert a row with the same key"),
    (ConflictKind::UpdateDelete, "one updates a row, one deletes it"),
    (ConflictKind::DeleteDelete, "both delete one row"),
    (ConflictKind::Unique, "one value twice in a unique column"),
    (ConflictKind::ThreeUpdates, "one writes both first and last"),
];

const POLICIES: [(ConflictPolicy, &str); 4] = [
    (ConflictPolicy::LastWriter, "the later write wins"),
    (ConflictPolicy::FirstWriter, "the earlier write wins"),
    (ConflictPolicy::Owners, "only a row's creator changes it"),
    (ConflictPolicy::Off, "PostgreSQL's default behaviour"),
];

/// The groups whose writes the shown one gets.
fn publishing_groups(model: LabModel<'_>) -> Vec<&GroupName> {
    model
        .incoming_subscriptions()
        .map(|subscription| &subscription.from)
        .collect()
}

#[derive(Debug, Default)]
pub struct SharedRowsWindow {
    /// The cursor; each of the other groups has a list of commands.
    list: CommandList,
}

impl SharedRowsWindow {
    pub(crate) fn open(model: LabModel, _: &View) -> KeyResult<Box<dyn Window>> {
        let why = "this group doesn't subscribe to another; `replab up --masters 2` opens a lab with two groups that \
             share rows";
        model.incoming_subscriptions().next().ok_or(why)?;
        Ok(Box::new(Self {
            list: CommandList::for_key('G', model),
        }))
    }

    /// The commands for rows that the shown group shares with another one, and what each does.
    fn command_choices(&self, model: LabModel) -> Vec<CommandChoice> {
        let others = publishing_groups(model);
        let Some(shown) = &model.group_name else {
            return Vec::new();
        };
        let Some(&other) = others.get(self.list.partner_index) else {
            return Vec::new();
        };

        let sides = || [shown.clone(), other.clone()];
        let resolve = |keep: &GroupName| {
            SharedRowsCommand::Resolve {
                sides: sides(),
                keep: keep.clone(),
                table: None,
            }
            .into()
        };

        let skip = SubscriptionCommand::Skip {
            from: other.clone(),
            to: shown.clone(),
        };
        let diff = SharedRowsCommand::Diff {
            sides: sides(),
            table: None,
        };

        let mut choices: Vec<CommandChoice> = vec![
            (diff.into(), "compare all rows that both share"),
            (resolve(shown), "where rows differ, keep this group's"),
            (resolve(other), "where rows differ, keep the other's"),
            (skip.into(), "skip the change that can't be applied"),
        ];
        choices.extend(CONFLICTS.map(|(conflict, what)| (SharedRowsCommand::Conflict(conflict, sides()).into(), what)));
        choices.push((
            SharedRowsCommand::Contend(sides()).into(),
            "both change the same rows for 2 s",
        ));
        choices.extend(POLICIES.map(|(policy, what)| (SubscriptionCommand::ConflictPolicy(policy).into(), what)));
        self.list.with_requested(choices)
    }
}

impl Window for SharedRowsWindow {
    fn name(&self) -> &'static str {
        "shared rows"
    }

    fn draw(&self, buf: &mut Buffer, model: LabModel, view: &View) {
        let commands = self.command_choices(model);
        let shown = model.group_name.as_ref().map_or("", |name| name.as_str());
        let other = publishing_groups(model)
            .get(self.list.partner_index)
            .map_or("", |name| name.as_str());
        let title = format!("Rows that {shown} and {other} share");
        let foot = "↑↓ select   Tab other group   Enter runs   Esc";
        let inner = draw_window_frame(buf, (78, commands.len() as u16 + 2), &title, foot, &view.theme);
        self.list.draw(buf, inner, &commands, model, view);
    }

    fn key(&mut self, key: Key, model: LabModel, view: &mut View) -> WindowOutcome {
        self.list.handle_key(
            key,
            &self.command_choices(model),
            publishing_groups(model).len(),
            model,
            view,
        )
    }
}
