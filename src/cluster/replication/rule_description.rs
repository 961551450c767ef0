//! What a commit waits for now on the server that the clients write to, as sentences. `sync_rule/wording.rs` has those
//! about the rule itself.

use replab_data::NodeName;
use replab_data::sentences::Sentences;
use replab_data::sync_rule::SyncRule;
use replab_data::text::joined;

use crate::Model;
use crate::replication::rule_wording::{RuleContext, explain};

impl Model<'_> {
    /// What a commit waits for now where the clients write; if several primaries run, that comes first.
    pub fn describe_commit_wait(self) -> Sentences {
        let rule = self.describe_rule();
        match (self.describe_split_brain(), self.write_target_name()) {
            (Some(split), Some(serving)) => Sentences::from(format!("{split} On {serving}:")).then(rule),
            _ => rule,
        }
    }

    /// Which primaries run, and where the writer writes; None unless there are several.
    pub fn describe_split_brain(self) -> Option<String> {
        let primaries = self.split_brain_primaries()?;
        let writer = match &self.writer.plan.target {
            Some(node) if !self.writer.plan.paused => format!("The writer is writing to {node}."),
            _ => "The writer is paused.".to_owned(),
        };
        let count = if primaries.len() == 2 {
            "Two".to_owned()
        } else {
            primaries.len().to_string()
        };
        Some(format!("{count} primaries: {}. {writer}", joined(primaries, " and ")))
    }

    /// The rule of the server that the clients write to, and what it means now, in plain words.
    pub fn describe_rule(self) -> Sentences {
        let Some(server) = self.write_target_node() else {
            return "There is no primary.".into();
        };

        let name = &server.name;
        let Some(rule) = server.sync_rule_text() else {
            return format!("Nothing is known about {name} yet.").into();
        };

        let others = if self.primary.as_ref() == Some(name) {
            "or a standby is promoted"
        } else {
            "or the clients go to another server (`target primary`)"
        };

        if server.is_down() {
            format!("{name} is down: nothing can commit until {name} is started {others}.").into()
        } else if server.is_frozen() {
            format!("{name} is frozen: connections stay open, and nothing can commit until {name} is thawed {others}.")
                .into()
        } else if !server.is_responding() {
            let seen = match rule {
                "" => "At the last sample no rule was set.".to_owned(),
                rule => format!("Last known rule: {rule}."),
            };
            format!("{name} isn't responding, so the lab can't tell what commits are waiting for. {seen}").into()
        } else if let Some(rule) = SyncRule::from_setting(rule) {
            self.explain_rule(&rule).then(self.describe_foreign_senders().join(" "))
        } else {
            "The lab can't explain this rule.".into()
        }
    }

    /// What a rule would mean now on the server that the clients write to.
    pub fn explain_rule(self, rule: &SyncRule) -> Sentences {
        let server = self.write_target_name().map_or("", NodeName::as_str);
        let effective = self.effective_rule(rule);
        let sync_candidates = self.sync_candidates(rule);
        let outgoing = self
            .shared
            .subscription_status
            .iter()
            .filter(|out| Some(&out.from) == self.group_name.as_ref());

        let others: Vec<&str> = outgoing
            .filter(|out| out.state.is_healthy())
            .map(|out| out.to.as_str())
            .collect();
        let level = self.writer.level();
        let followed = self.has_connected_standby();
        let context = RuleContext {
            server,
            level,
            sync_candidates: &sync_candidates,
            followed,
            others: &others,
        };

        let mut text = explain(&effective, &context);
        if effective.names().len() < rule.names().len() {
            text = text.then(format!(
                "The rule names {server} too. A server is not its own standby, so {server} never counts."
            ));
        }
        text
    }
}
