//! Puts the repairs into words: in a diagnosis, in a dialog's warning, and wherever a rejoin is suggested.

use replab_cluster::Node;
use replab_data::NodeName;

use super::rule::Reason;
use super::saving::Discard;
use super::{Repair, Repairs};
use crate::Diagnoser;

impl Repairs<'_> {
    pub(in crate::diagnosis) fn describe_open_choice(&self) -> String {
        format!(
            "{} and {} have different histories, so first decide which of them to keep. `why {}` shows both repairs.",
            self.sides.challenger.name,
            self.sides.primary.name,
            self.presenting_node().name
        )
    }
}

impl<'a> Diagnoser<'a> {
    /// What only `name` has, as the object of "discards". A task may hide the count.
    pub(in crate::diagnosis) fn describe_discard(self, discard: &Discard, name: &NodeName) -> String {
        match discard {
            Discard::Counted(count) if !self.shared.disclosure().hides_causes => {
                format!("what only {name} has: {}", count.describe())
            }
            Discard::Counted(_) | Discard::Uncounted => format!("whatever only {name} has"),
        }
    }

    /// The node whose `why` shows the repairs for this one.
    fn node_to_ask(self, name: &'a NodeName) -> &'a NodeName {
        let primary = self.group.primary.as_ref();
        let is_after_restore = self.server_ahead_of_restored_primary().is_some();
        match self.repairs() {
            Some(repairs) if repairs.goes_back_first() || primary == Some(name) => &repairs.presenting_node().name,
            _ if is_after_restore => primary.unwrap_or(name),
            _ => name,
        }
    }

    /// What replacing a node's data discards, and where the lab saves that. None if it discards nothing.
    pub(crate) fn warn_of_discard(self, name: &NodeName) -> Option<String> {
        let discard = self.describe_discard(&self.discard_of_rejoin(name)?, name);
        let warning = format!("That discards {discard}.");
        if self.would_dump(name) {
            return Some(format!("{warning} {}", self.announce_dump(name)));
        }
        Some(warning)
    }

    /// Where a command is going to save the user's rows, and how to read them there.
    pub(crate) fn announce_dump(self, name: &NodeName) -> String {
        let Some(file) = self.shared.next_dump_file(name) else {
            return "The lab has no directory to save your rows in.".to_owned();
        };
        let otherwise = if self.shared.dumps.is_given_up(name) {
            " If that fails, they are gone."
        } else {
            ""
        };
        format!(
            "Any rows of yours are first saved in {}. {}.{otherwise}",
            file.quoted_path(),
            file.describe_use()
        )
    }

    /// Suggests a rejoin, as the end of a sentence. `effect` says what it achieves, as in "fixes it".
    pub(crate) fn suggest_rejoin(self, name: &'a NodeName, effect: &str) -> String {
        let Some(discard) = self.discard_of_rejoin(name) else {
            return format!("`rejoin {name}` {effect}");
        };

        let asked = self.node_to_ask(name);
        if self
            .repairs()
            .is_some_and(|repairs| repairs.list[0].keeps.name == *name)
        {
            return format!("`why {asked}` shows the repairs, and what each discards");
        }
        let discard = self.describe_discard(&discard, name);
        let saving = if self.would_dump(name) {
            ". It first saves your rows in a file"
        } else {
            ""
        };
        format!("`rejoin {name}` {effect}, but discards {discard}{saving}")
    }

    /// What a failover would leave behind: on a primary that is accepting writes, or else on the server that has the
    /// user's rows.
    pub(crate) fn warn_of_failover_from(self, primary: &Node) -> String {
        if let Some(holder) = self.holder_of_users_rows()
            && !primary.accepts_writes()
        {
            let name = &holder.name;
            return format!(
                "{name} has rows of yours that {} lacks, and a failover may promote a standby without them. `why {}` shows \
                 the repairs, and what each discards.",
                primary.name,
                self.node_to_ask(name)
            );
        }

        let name = &primary.name;
        let repairs = self.repairs();
        let going_back = repairs
            .iter()
            .flat_map(|repairs| &repairs.list)
            .find(|repair| repair.rebuilds.name == *name);
        let left = match going_back.and_then(|repair| repair.discards.as_ref()) {
            Some(discard) => self.describe_discard(discard, name),
            None => "any commits that haven't reached that standby".to_owned(),
        };
        let undone = if self.server_ahead_of_restored_primary().is_some() {
            " It undoes the restore."
        } else {
            ""
        };
        format!(
            "{name} is accepting writes. A failover kills it, and promotes a standby.{undone} The new primary won't have {left}."
        )
    }

    pub(in crate::diagnosis) fn describe_first_repair(self, repairs: &Repairs) -> String {
        let first = &repairs.list[0];
        format!(
            "The fix keeps {}, {}, and discards {}.",
            first.keeps.name,
            self.describe_reason(repairs),
            self.describe_cost(first)
        )
    }

    pub(in crate::diagnosis) fn describe_second_repair(self, repairs: &Repairs) -> String {
        let second = &repairs.list[1];
        let steps = if repairs.goes_back_first() {
            " The fix takes several steps, so ask again after each."
        } else {
            ""
        };
        format!(
            "Keeping {} instead would discard {}.{steps}",
            second.keeps.name,
            self.describe_cost(second)
        )
    }

    fn describe_cost(self, repair: &Repair) -> String {
        match &repair.discards {
            Some(discard) => self.describe_discard(discard, &repair.rebuilds.name),
            None => "no committed transaction".to_owned(),
        }
    }

    fn describe_reason(self, repairs: &Repairs) -> &'static str {
        match repairs.reason {
            Reason::HasClients => "because the clients are using it",
            Reason::LosesNothing => "because it was still working when the other server was promoted",
            Reason::Larger => "because neither is serving the clients, and it has at least as many rows of its own",
            Reason::OnlyChoice if repairs.goes_back_first() => "because the primary's own data is gone",
            Reason::OnlyChoice if self.group_name.is_some() => "because the subscriptions have moved there",
            Reason::OnlyChoice => "because going back has just failed",
        }
    }
}
