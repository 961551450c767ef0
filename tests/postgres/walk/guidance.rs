//! Checks the lines above the panels: the suggestion, a refusal, the measured effect, and a prediction of no loss.

use std::time::{Duration, Instant};

use replab_cluster::replication::takeover::Takeover;
use replab_cluster::work::commit_cost::SetupChange;
use replab_data::sync_rule::SyncRule;
use replab_lab::Lab;
use replab_ui::View;
use replab_ui::input::keys::{Key, KeyInput};

use super::Walk;
use crate::oracle::servers::{self, Snapshots};

pub const CREATE_OWN_TABLE: &str =
    "CREATE TABLE replab.own (level text, lsn pg_lsn DEFAULT pg_current_wal_insert_lsn())";

/// The screen may be this far behind the servers.
const REACTION_TIME: Duration = Duration::from_secs(3);

/// Does what the terminal does before each frame.
pub fn follow_lab(view: &mut View, lab: &Lab) {
    view.sync_with_sandbox(lab);
    view.sync_with_lesson(lab);
}

/// Presses the key for a failover, but doesn't run its command.
fn press_failover(view: &mut View, lab: &Lab) -> Option<String> {
    view.handle_input(lab, KeyInput::Key(Key::Char('O')));
    view.windows.clear();
    Some(view.toast.as_ref()?.text.clone())
}

impl Walk {
    /// Commits a row as the user, in the SQL window or in a shell.
    pub(super) async fn write_own_row(&mut self) {
        let Some(primary) = &self.harness.model().group.primary else {
            return;
        };
        let level = if self.rng.chance(50) { "local" } else { "on" };
        let sql = format!("INSERT INTO replab.own SELECT set_config('synchronous_commit', '{level}', false)");
        let text = if self.rng.chance(50) {
            format!("sql {primary} {sql}")
        } else {
            format!("shell {primary} psql -c \"{sql}\"")
        };
        self.step(text.parse().unwrap(), false).await.ok();
    }

    pub(super) fn provoke_refusal(&self) {
        press_failover(&mut self.view.borrow_mut(), self.lab());
    }

    pub(super) async fn check_guidance(&mut self) {
        let began = Instant::now();
        loop {
            let is_last_try = began.elapsed() > REACTION_TIME;
            let false_prediction = self.false_prediction().await;
            let false_suggestion = self.false_suggestion().await;
            let servers = servers::snapshot(&mut self.harness).await;
            follow_lab(&mut self.view.borrow_mut(), self.lab());
            let found = [
                false_prediction,
                false_suggestion,
                self.missing_suggestion(),
                self.outdated_refusal(),
                self.outdated_effect(&servers),
            ];
            match found.into_iter().flatten().next() {
                None => return,
                Some(what) if is_last_try => self.fail(&format!("false statement: {what}")),
                Some(_) => self.harness.sync_ledger().await,
            }
        }
    }

    /// While there is a fault, a suggestion leads on.
    fn missing_suggestion(&self) -> Option<String> {
        let view = self.view.borrow();
        let all = view.suggestions.as_ref()?;
        let model = self.harness.model();
        let is_waiting = !self.lab().shared.ops.is_empty() || model.patroni.is_some();
        let has_given_up = all.shown().is_none() && !all.is_closing(model) && !is_waiting;
        let fault = model.lab_faults().pop()?;
        has_given_up.then(|| format!("there is no suggestion, although {}", fault.describe()))
    }

    fn outdated_refusal(&self) -> Option<String> {
        let shown = self.view.borrow().toast.as_ref()?.text.clone();
        let mut fresh = View {
            group: self.view.borrow().group,
            ..View::default()
        };
        (press_failover(&mut fresh, self.lab()).as_ref() != Some(&shown)).then_some(shown)
    }

    fn outdated_effect(&self, servers: &Snapshots) -> Option<String> {
        self.lab().iter().find_map(|group| {
            let effect = group.measured_effect()?;
            let server = servers.get(group.write_target_name()?.as_str())?;
            let is_current = match &effect.change {
                SetupChange::Rule(_, new) => SyncRule::from_setting(&server.rule).as_ref() == Some(new),
                SetupChange::Level(_, new) => *new == group.writer.level(),
                SetupChange::Links(_, new) => new.iter().all(|fault| group.shared.links.faults().contains(fault)),
                SetupChange::Distance => true,
            };
            (!is_current).then(|| format!("{effect:?}"))
        })
    }

    /// None if the server doesn't answer in time.
    async fn ask(&mut self, server: String, sql: &str) -> Option<String> {
        let (_, answer) = self.harness.psql_of_all(&[server], sql, REACTION_TIME).await.pop()?;
        Some(answer)
    }

    /// The successor must have the user's rows, unless the prediction allows for them.
    async fn false_prediction(&mut self) -> Option<String> {
        let model = self.harness.model();
        let primary = model
            .primary_node()
            .filter(|node| node.accepts_writes() && model.patroni.is_none())?
            .name
            .to_string();
        let Takeover::By {
            node,
            may_lack_more: false,
            has_other_writers: false,
            ..
        } = model.takeover()?
        else {
            return None;
        };

        let received = "SELECT greatest(pg_last_wal_receive_lsn(), pg_last_wal_replay_lsn())";
        let end = self.ask(node.to_string(), received).await?;
        let query = format!("SELECT count(*) FROM replab.own WHERE lsn >= '{end}'");
        let missing = self.ask(primary, &query).await?;
        (missing != "0").then(|| format!("{node} lacks {missing} of the user's rows, and the prediction ignores them"))
    }
}
