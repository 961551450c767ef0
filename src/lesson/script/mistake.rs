//! An action of the learner after which the lesson's text no longer applies, and what it has cost.

use replab_cluster::work::verdict::Verification;
use replab_cluster::{Model, Node};
use replab_data::text::{count_with_noun, joined, singular_or_plural};
use replab_data::{NodeName, Stamp};
use serde::{Deserialize, Serialize};

use crate::script::{Script, StepKind};

/// A server may be down for this long without being reported: the learner may be restarting it.
const RESTART_MS: u64 = 1_500;

/// A mistake that still has its effect.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Mistake {
    pub kind: MistakeKind,
    /// When the step began in which it was made.
    pub step_began: Stamp,
    /// When the lab noticed it.
    pub at: Stamp,
    /// When the lab began to count the lost writes.
    pub counted_at: Option<Stamp>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum MistakeKind {
    /// A node is down, although the step didn't ask for that.
    Stopped(NodeName),
    /// A standby was promoted, although the step didn't ask for that.
    Promoted(NodeName),
    /// The task forbids what has happened; the sentence says what that is.
    Forbidden(String),
    /// The current step has failed for this reason, after the learner had done something of their own.
    StepFailed(String),
}

/// What a lesson's texts take for granted about a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ExpectedRole {
    Primary,
    Standby,
}

impl Mistake {
    /// The node that it happened to, if it is about one.
    pub(crate) fn node(&self) -> Option<&NodeName> {
        match &self.kind {
            MistakeKind::Stopped(node) | MistakeKind::Promoted(node) => Some(node),
            MistakeKind::Forbidden(_) | MistakeKind::StepFailed(_) => None,
        }
    }

    /// What has happened, as a sentence.
    pub fn describe(&self) -> String {
        match &self.kind {
            MistakeKind::Stopped(node) => format!("{node} is down, and the lesson didn't ask you to stop it."),
            MistakeKind::Promoted(node) => {
                format!("{node} is a primary now, and the lesson didn't ask you to promote it.")
            }
            MistakeKind::Forbidden(sentence) => format!("{}.", sentence.trim_end_matches('.')),
            MistakeKind::StepFailed(why) => format!(
                "The lesson can't continue, perhaps because of your own changes: {}.",
                why.trim_end_matches('.')
            ),
        }
    }

    /// Its measured cost, as a sentence; None if nothing was measured.
    pub fn describe_cost(&self, model: Model) -> Option<String> {
        if let Some(counted_at) = self.counted_at {
            return Some(match &model.verification {
                Some(verification) if verification.asked >= counted_at => describe_loss(verification),
                _ => "The lab is counting the lost writes.".to_owned(),
            });
        }

        let has_clients = model.writer.plan.clients > 0 && !model.writer.plan.paused;
        if has_clients
            && let Some(primary) = model.primary_node()
            && primary.is_down()
        {
            let seconds = model.shared.now.ms_since(primary.state_since) / 1_000;
            return Some(format!("No client has been able to write for {seconds} s."));
        }

        let waiting = model.commits_awaiting_standby().len() as u64;
        let are = singular_or_plural(waiting, "is", "are");
        let is_blocked = model.has_long_waits() && model.primary_node().is_some_and(Node::is_responding);
        is_blocked.then(|| format!("{} {are} waiting for a standby.", count_with_noun(waiting, "commit")))
    }
}

fn describe_loss(verification: &Verification) -> String {
    let primary = match &verification.primary {
        Some(primary) if verification.evaluated => primary,
        _ => return "It is unknown whether acknowledged writes are lost.".to_owned(),
    };
    if let Some((other, side)) = verification.sides.iter().find(|(name, _)| *name != primary) {
        let writes = count_with_noun(side.acked_only, "acknowledged write");
        let on_primary = verification.sides.get(primary).map_or(0, |side| side.acked_only);
        return format!(
            "Two primaries are accepting writes: only {other} has {writes}, and only {primary} has {on_primary}."
        );
    }

    if verification.lost == 0 {
        return "No acknowledged write is lost.".to_owned();
    }

    let writes = count_with_noun(verification.lost, "acknowledged write");
    let are = singular_or_plural(verification.lost, "is", "are");
    if verification.held.is_empty() {
        return format!("{writes} {are} lost.");
    }

    format!(
        "{} had more WAL than {primary}; {writes} {are} lost.",
        joined(verification.held.keys(), " and ")
    )
}

impl Script {
    /// The mistake, unless it is only a restart in progress.
    pub(super) fn lasting_mistake(&self, now: Stamp) -> Option<&Mistake> {
        let mistake = self.playback.mistake.as_ref()?;
        let may_be_restart = matches!(mistake.kind, MistakeKind::Stopped(_)) && now.ms_since(mistake.at) < RESTART_MS;
        (!may_be_restart).then_some(mistake)
    }

    /// The mistake that the screen shows instead of the lesson's text.
    pub fn shown_mistake(&self, now: Stamp) -> Option<&Mistake> {
        if !self.interactive || self.playback.reread.is_some() || self.offers_rebuild(now) {
            return None;
        }
        self.lasting_mistake(now)
    }

    /// The step up to which the cluster is rebuilt for another try: the current one, or its task.
    pub fn step_to_retry(&self) -> usize {
        let at = self.current_index();
        let is_in_task = self
            .steps
            .get(at)
            .is_some_and(|step| step.is_solution || matches!(step.kind, StepKind::Goal { .. }));
        let task = if is_in_task { self.latest_text_index() } else { None };
        task.unwrap_or(at)
    }
}
