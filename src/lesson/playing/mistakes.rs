//! Notices when the learner stops or promotes a server that the step didn't ask for, and has the cost of a mistake
//! measured.
//!
//! Nothing here moves the lesson. The screen shows the mistake instead of the text, unless it is a detour.

use std::collections::BTreeMap;

use replab_cluster::command::{Command, CommandOrigin};
use replab_cluster::effect::Effect;
use replab_cluster::{Model, Node};
use replab_data::NodeName;

use crate::playing::LessonRunner;
use crate::script::{ExpectedRole, Mistake, MistakeKind, StepProgress};

impl LessonRunner<'_> {
    /// Records a new mistake, or follows up the recorded one. Called whenever the lesson has to wait.
    pub(super) fn track_mistakes(&mut self) {
        if !self.script.is_interactive() {
            return;
        }

        if self.script.playback.mistake.is_some() {
            self.forget_undone_mistake();
            self.count_lost_writes();
            return;
        }

        if !self.is_only_learner_acting() {
            self.script.playback.expected_roles = None;
            return;
        }

        if self.script.playback.expected_roles.is_none() {
            let roles = self.running_roles();
            self.script.playback.expected_roles = Some(roles);
        } else if let Some(kind) = self.find_unplanned_change() {
            self.record_mistake(kind);
        }
    }

    pub(super) fn record_mistake(&mut self, kind: MistakeKind) {
        let mistake = Mistake {
            kind,
            step_began: self.step_started_at(),
            at: self.now(),
            counted_at: None,
        };
        self.script.playback.mistake = Some(mistake);
    }

    /// Whether the current step has failed, and waits until the learner repairs the cluster or has it rebuilt.
    pub(super) fn has_step_failed(&self) -> bool {
        let mistake = self.script.playback.mistake.as_ref();
        mistake.is_some_and(|mistake| matches!(mistake.kind, MistakeKind::StepFailed(_)))
    }

    /// Whether the lesson waits for the learner, and nothing but the learner can change a server's state or role.
    fn is_only_learner_acting(&self) -> bool {
        let waits = matches!(
            self.script.playback.progress,
            StepProgress::Reading(_) | StepProgress::Asking(_) | StepProgress::AwaitingLearner(_)
        );
        waits && self.cluster.groups.iter().all(|group| group.detector.auto.is_none())
    }

    fn running_roles(&self) -> BTreeMap<NodeName, ExpectedRole> {
        let role = |node: &Node| {
            if node.is_standby() {
                ExpectedRole::Standby
            } else {
                ExpectedRole::Primary
            }
        };
        self.nodes()
            .filter(|node| node.is_responding())
            .map(|node| (node.name.clone(), role(node)))
            .collect()
    }

    fn find_unplanned_change(&self) -> Option<MistakeKind> {
        let script = &*self.script;
        if !script.playback.learner_acted && script.learner.shells == 0 {
            return None;
        }

        // Patroni stops and promotes servers too, for example during a switchover that the lesson has asked for.
        let is_under_patroni = self.cluster.first_group().patroni.is_some();
        if is_under_patroni && script.playback.deviating_command.is_none() {
            return None;
        }

        let expected = script.playback.expected_roles.as_ref()?;
        for node in self.nodes() {
            let Some(role) = expected.get(&node.name) else {
                continue;
            };
            let is_promoted = *role == ExpectedRole::Standby && node.is_primary_now();
            let has_changed = is_promoted || node.is_down();
            if !has_changed || self.is_planned(&node.name) || script.only_texts_remain() {
                continue;
            }

            let name = node.name.clone();
            return Some(if is_promoted {
                MistakeKind::Promoted(name)
            } else {
                MistakeKind::Stopped(name)
            });
        }
        None
    }

    /// Whether the learner's turn may stop or promote this node.
    fn is_planned(&self, node: &NodeName) -> bool {
        let changes_node = |command: &Command| match command.shell_line() {
            Some(line) => {
                line.node == *node
                    && ["stop", "restart", "promote"]
                        .iter()
                        .any(|word| line.script.contains(word))
            }
            None => {
                let promotes = command
                    .sql()
                    .is_some_and(|sql| sql.node == *node && sql.text.contains("promote"));
                let facts = command.facts();
                let fences = facts.keeps_running_primary && facts.names.contains(node);
                promotes || fences || facts.effect_on(node).is_some() || command.promoted_standby() == Some(node)
            }
        };
        self.script.is_learners_turn() && self.script.current_commands().iter().any(changes_node)
    }

    fn forget_undone_mistake(&mut self) {
        let Some(mistake) = &self.script.playback.mistake else {
            return;
        };
        let Some(node) = self.nodes().find(|node| Some(&node.name) == mistake.node()) else {
            return;
        };

        let is_undone = match mistake.kind {
            MistakeKind::Stopped(_) => node.is_responding(),
            MistakeKind::Promoted(_) => node.is_responding() && node.is_standby(),
            MistakeKind::Forbidden(_) | MistakeKind::StepFailed(_) => false,
        };
        if is_undone {
            self.script.playback.mistake = None;
        }
    }

    /// Requests one `verify` if the mistake may have lost writes. After a promotion, or with two primaries, only
    /// reading the nodes shows what it has cost.
    fn count_lost_writes(&mut self) {
        let Some(mistake) = &self.script.playback.mistake else {
            return;
        };
        if mistake.counted_at.is_some() {
            return;
        }

        let may_have_lost_writes = |model: Model| {
            let has_promoted = model
                .timelines
                .last()
                .is_some_and(|timeline| timeline.at > mistake.step_began);
            let is_settled = model.seen_promotion.is_none() && model.primary_node().is_some_and(Node::is_responding);
            is_settled && (has_promoted || model.split_brain_primaries().is_some())
        };
        let is_learner_busy = self
            .cluster
            .shared
            .ops
            .values()
            .any(|op| op.origin == CommandOrigin::User);

        if !is_learner_busy && self.cluster.iter().any(may_have_lost_writes) {
            let now = self.now();
            if let Some(mistake) = &mut self.script.playback.mistake {
                mistake.counted_at = Some(now);
            }
            self.effects.push(Effect::Verify);
        }
    }
}
