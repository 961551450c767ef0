//! A finished plan in sentences.

use replab_cluster::Node;
use replab_data::log::known_errors::Remedy;
use replab_data::log::known_errors::steps::ServerAction;
use replab_data::text::{count_with_noun, joined};

use super::{Caveat, Note, PatroniNote, Plan, PlannedCommand, Stakes, Step};
use crate::Diagnoser;
use crate::diagnosis::findings::Finding;
use crate::diagnosis::repairs::saving::Discard;

impl<'a> Diagnoser<'a> {
    /// The explanation of a finding: `why` it is there, and what the user has to know about the plan.
    pub(in crate::diagnosis) fn describe_plan(self, finding: &Finding, why: &str, plan: &Plan<'a>) -> String {
        // The usual explanation assumes that the primary is kept.
        if let Stakes::Undecided(repairs) = &plan.stakes {
            return repairs.describe_open_choice();
        }

        let mut sentences = vec![why.to_owned()];
        sentences.extend(plan.notes.iter().map(|note| self.describe_note(note, finding.node)));
        sentences.extend(plan.alternative.iter().chain(&plan.command).filter_map(describe_caveat));
        match &plan.stakes {
            Stakes::Rebuilds(node) => {
                sentences.extend(self.describe_rebuild(node));
                sentences.extend(self.describe_saving(node, plan));
            }
            Stakes::Choice(repairs) => {
                sentences.push(self.describe_first_repair(repairs));
                sentences.extend(self.describe_saving(repairs.list[0].rebuilds, plan));
                sentences.push(self.describe_second_repair(repairs));
            }
            Stakes::None | Stakes::Undecided(_) => {}
        }
        sentences.join(" ")
    }

    /// What the plan discards, for the card of `why`.
    pub(in crate::diagnosis) fn describe_discards_briefly(self, plan: &Plan) -> Option<String> {
        let (name, discard) = match &plan.stakes {
            Stakes::Rebuilds(node) => (&node.name, self.discard_of_rejoin(&node.name)?),
            Stakes::Choice(repairs) => (&repairs.list[0].rebuilds.name, repairs.list[0].discards.clone()?),
            Stakes::None | Stakes::Undecided(_) => return None,
        };
        if self.shared.dumps.has_failed(name) {
            return Some(format!(
                "{name}'s rows couldn't be saved. `:discard {name}` gives them up."
            ));
        }

        let count = match discard {
            Discard::Counted(count) if !count.may_have_uncounted_rows() => count,
            Discard::Counted(_) | Discard::Uncounted => {
                return Some(format!("The repair discards whatever only {name} has."));
            }
        };
        let mut parts = Vec::new();
        if count.transactions > 0 {
            parts.push(format!(
                "{} of yours",
                count_with_noun(count.transactions, "transaction")
            ));
        }
        if count.client_writes > 0 {
            parts.push(count_with_noun(count.client_writes, "client write"));
        }
        Some(format!("The repair discards {} on {name}.", joined(parts, " and ")))
    }

    fn describe_rebuild(self, node: &Node) -> Option<String> {
        let name = &node.name;
        match self.discard_of_rejoin(name) {
            Some(discard) => Some(format!("The fix discards {}.", self.describe_discard(&discard, name))),
            None if node.has_sampled_data() => Some(format!("{name} has no commit that the primary lacks.")),
            None => None,
        }
    }

    /// Who saves a rebuilt node's rows, and what else it loses.
    fn describe_saving(self, node: &Node, plan: &Plan) -> Vec<String> {
        let name = &node.name;
        let mut sentences = Vec::new();
        if self.shared.dumps.has_failed(name) {
            sentences.push(format!(
                "The lab couldn't save {name}'s rows, so it only goes ahead once that works, or after `discard {name}`."
            ));
        } else if plan.commands().any(|command| command.facts().is_rejoin()) && self.would_dump(name) {
            sentences.push("`rejoin` first saves your rows in a file.".to_owned());
        }

        let is_dump = |step: &Step| step.is(ServerAction::DumpOldData) || step.is(ServerAction::DumpRunningServer);
        if plan.steps.iter().any(is_dump) {
            sentences.push(format!(
                "The shell commands save all of {name}'s rows in its home directory, as SQL."
            ));
        }
        if node.is_primary() && !self.archive.is_unused() && plan.remedy == Remedy::Rebuild {
            let text = "A rebuilt primary also loses any WAL that it hasn't archived, so first copy the segments that have \
                        a .ready file in pg_wal/archive_status to the archive.";
            sentences.push(text.to_owned());
        }
        sentences
    }

    fn describe_note(self, note: &Note, server: &Node) -> String {
        let name = &server.name;
        match note {
            Note::RefusedBackup(refusal) => format!(
                "{} refused a connection at {}. If that was {name}'s pg_basebackup, {}",
                refusal.server,
                refusal.at.format_elapsed(),
                refusal.advice
            ),
            Note::StartAfterCorrection => {
                "Then run `pg_ctl start`. Until you do, this shows the error of the last attempt.".to_owned()
            }
            Note::WouldBeSecondPrimary(other) => format!(
                "{other} is running as a primary, so starting this node without standby.signal would give you two \
                 primaries. Decide which one to keep, and save the rows that only the other has."
            ),
            Note::FailoverMayLose(why) => {
                format!("Once it responds, the failover may lose acknowledged writes: {why}.")
            }
            Note::MustBeRebuilt(primary) => {
                format!(
                    "{name} also has commits that {} lacks, so it must be rebuilt.",
                    primary.name
                )
            }
            Note::Patroni(note) => self.describe_patroni_note(*note, server),
        }
    }

    fn describe_patroni_note(self, note: PatroniNote, server: &Node) -> String {
        let text = match note {
            PatroniNote::ChangeSettingThere => {
                "Change the setting where it is defined. `patronictl edit-config -p NAME=` removes a setting from \
                 Patroni's configuration."
            }
            PatroniNote::OverwritesHba => {
                "Patroni overwrites that file with `postgresql.pg_hba` from its configuration, so change the lines \
                 there, with `patronictl edit-config`."
            }
            PatroniNote::Rewinds { is_on: false } => "Patroni won't rewind it, because use_pg_rewind is off.",
            PatroniNote::Rewinds { is_on: true } => {
                "With use_pg_rewind, Patroni tries to rewind it automatically, without keeping a copy."
            }
            PatroniNote::DropsOldSlots => {
                "Patroni drops the slot of a member that has been away for longer than member_slots_ttl."
            }
            PatroniNote::StillHoldsLease => {
                "It still holds the leader key: no standby will be promoted until that lease expires."
            }
            PatroniNote::ForeignRule => {
                "Patroni didn't choose that rule. The fix removes it from postgresql.auto.conf; if the rule persists, \
                 look for it in `patronictl show-config`."
            }
            PatroniNote::MayBeHung => {
                "Patroni should start it, but its REST API isn't responding, so it may be hung. Kill Patroni, and then \
                 start the node."
            }
            PatroniNote::IsPaused => "The cluster is paused, so Patroni won't repair that.",
            PatroniNote::IsStartingIt => "Patroni is running there and is trying to start it again.",
            PatroniNote::RewindsOnReturn => return self.describe_rewind_on_return(server),
        };
        text.to_owned()
    }

    fn describe_rewind_on_return(self, node: &Node) -> String {
        let name = &node.name;
        let warning =
            format!("Once it is back, Patroni will rewind {name}, which discards any rows that only {name} has.");
        if node.is_down() {
            return format!("{warning} The lab's `start {name}` first saves yours in a file.");
        }
        if !node.is_responding() {
            return warning;
        }

        let dump = self.recipe(&[Step::server(name, ServerAction::DumpRunningServer)]);
        let dump = joined(dump.iter().map(|line| &line.script), " ");
        format!("{warning} To keep them, first run `{dump}` in its shell.")
    }
}

fn describe_caveat(planned: &PlannedCommand) -> Option<String> {
    let effect = match planned.caveat.as_ref()? {
        Caveat::MakesWay { primary, rival } => {
            &format!("makes way for {primary}, which won't have the rows that were written on {rival}")
        }
        Caveat::ReplacesPrimary => {
            "replaces the primary instead, and loses any asynchronous writes that haven't reached a standby"
        }
        Caveat::RepairsLinkTo(source) => &format!("repairs its link to {source}, which can't carry any WAL now"),
        Caveat::LastResort => "is the last resort, if nothing else helps",
        Caveat::StopsArchivingCopy(copy) => &format!("keeps the restored copy {copy} from writing to the same archive"),
        Caveat::ReplacesUnknownNames => "replaces the names that match none of the lab's standbys",
        Caveat::WeakensRule => "weakens the guarantee, so a failover could lose more; to keep it, add standbys instead",
        Caveat::SkipsTransaction => "discards that whole transaction on the subscriber",
        Caveat::SkipsCounting => "goes ahead even if the rows can't be counted",
        Caveat::SetsArchivedFilesAside => {
            let text = "The lab command moves the other primary's files out of the archive, so a restore can no longer \
                        recover the writes that only that server had.";
            return Some(text.to_owned());
        }
    };
    Some(format!("`{}` {effect}.", planned.command))
}
