//! Corrects the advice for a standby after the primary has changed. Its own error says nothing about that, and the usual
//! fix for the error would tie it to a former primary, or repoint it to a server that it can't follow.

use replab_cluster::symptom::Symptom;
use replab_data::log::cause_name::CauseName;
use replab_data::log::known_errors::Remedy;

use crate::Diagnoser;
use crate::diagnosis::analysis::{Analysis, explained};
use crate::diagnosis::findings::{Cause, Finding, Subject};

impl Diagnoser<'_> {
    /// None if the usual analysis is right.
    pub(super) fn analysis_after_change(self, finding: &Finding, usual: &Analysis) -> Option<Analysis> {
        let corrected = self.advice_for_current_primary(finding, usual);
        corrected.or_else(|| self.advice_below_lagging_upstream(finding, usual))
    }

    /// Keeps a standby from being rebuilt from another one that merely has less of the same WAL.
    fn advice_below_lagging_upstream(self, finding: &Finding, usual: &Analysis) -> Option<Analysis> {
        let standby = finding.node;
        let upstream = self.upstream_of(standby).filter(|upstream| upstream.is_standby())?;
        let has_same_history = standby.history.is_some() && standby.history == upstream.history;
        let (name, upstream) = (&standby.name, &upstream.name);
        let text = format!(
            "{name} has more WAL than {upstream}, and will stream once {upstream} has caught up. Don't rebuild it from \
             there, because that would discard the writes that {upstream} lacks."
        );
        (usual.cause == CauseName::StandbyAhead && has_same_history).then(|| explained(usual.cause, text))
    }

    /// None if the usual advice is right.
    fn advice_for_current_primary(self, finding: &Finding, usual: &Analysis) -> Option<Analysis> {
        let standby = finding.node;
        let primary = self.primary_node().filter(|primary| primary.accepts_writes())?;
        let is_about_stream = matches!(
            finding.symptom,
            Symptom::NotConnected | Symptom::FollowsRival | Symptom::Diverged
        );
        let has_own_cause = !matches!(finding.cause, Cause::Command(_) | Cause::LinkFault | Cause::Paused(_));
        if !is_about_stream || !has_own_cause || finding.subject != Subject::Node || self.patroni.is_some() {
            return None;
        }
        if usual.cause == CauseName::PrimaryWentBack {
            return None;
        }

        let upstream = self
            .upstream_of(standby)
            .filter(|upstream| upstream.name != primary.name);
        let former_primary = upstream.filter(|upstream| upstream.is_primary());
        let to_primary = Finding {
            peer: Some(&primary.name),
            ..finding.clone()
        };
        let name = &primary.name;

        if !self.can_follow(standby, primary) {
            let would_repoint = usual.remedy == Remedy::Repoint || former_primary.is_some();
            let is_unexplained = matches!(usual.cause, CauseName::Unknown | CauseName::OtherError);
            return (would_repoint || is_unexplained).then(|| self.explain_history(&to_primary));
        }

        let text = if let Some(former) = former_primary.filter(|former| former.is_running()) {
            format!(
                "It is set to follow {}, but the primary is {name} now, so it gets none of the writes made there.",
                former.name
            )
        } else if let Some(upstream) = upstream.filter(|upstream| upstream.follows(&standby.name))
            && finding.cause != Cause::Circle
        {
            format!(
                "It is set to follow {}, which is set to follow it, but the primary is {name}.",
                upstream.name
            )
        } else if let Some(upstream) = upstream
            && usual.remedy == Remedy::Rebuild
            && !self.primary_changes.is_empty()
        {
            format!(
                "{} can't serve the WAL that {} needs, but {name} may still have it. Follow {name} before you rebuild \
                 anything.",
                upstream.name, standby.name
            )
        } else {
            return None;
        };
        Some(self.with_repointing(&to_primary, explained(usual.cause, text)))
    }
}
