//! The `synchronous_commit` of the lab's clients. Like any application, they get it from PostgreSQL, unless the user or a
//! lesson has chosen one.

use replab_data::NodeName;
use replab_data::terms::CommitLevel;
use replab_data::work::commit_level::{DefaultLevel, LevelSource};

use crate::effect::Effect;
use crate::{ModelMut, Writer};

impl Writer {
    /// The level that is in force. While the clients are committing, their own answers say which that is.
    pub fn level(&self) -> CommitLevel {
        match (self.plan.level, self.acked_level) {
            (Some(chosen), _) => chosen,
            (None, Some(acked)) if self.pulse.commits > 0 => acked,
            (None, _) => self.default_level.level,
        }
    }

    pub fn level_source(&self) -> LevelSource {
        match self.plan.level {
            Some(_) => LevelSource::Session,
            None => self.default_level.source,
        }
    }

    /// Such as "remote_apply (server)".
    pub fn describe_level(&self) -> String {
        format!("{} ({})", self.level(), self.level_source())
    }

    /// The weakest level of the commits that were acknowledged last.
    pub(super) fn level_of_acks(&self) -> CommitLevel {
        self.acked_level.unwrap_or_else(|| self.level())
    }

    /// The argument of `commit` that chooses this level: PostgreSQL's own needs none.
    pub fn choice_for(&self, level: CommitLevel) -> Option<CommitLevel> {
        (level != self.default_level.level).then_some(level)
    }
}

/// Takes the default level from a sample of the clients' server.
pub fn follow_sample(model: &mut ModelMut, name: &NodeName) -> Option<Effect> {
    if model.writer.plan.target.as_ref() != Some(name) {
        return None;
    }
    let settings = &model.group.node(name)?.sample.as_ref()?.settings;
    let login_level = settings.login_level;
    let of_server = DefaultLevel {
        level: settings.synchronous_commit.parse().ok()?,
        source: LevelSource::Server,
    };

    let default_level = login_level.unwrap_or(of_server);
    let previous = std::mem::replace(&mut model.writer.default_level, default_level);
    // A reload can come between a statement and its commit, so the writes around it aren't guaranteed.
    if previous != default_level && model.writer.plan.level.is_none() {
        model.sampled_rule = None;
    }

    let login_level = login_level.map(|login| login.level);
    let previous = std::mem::replace(&mut model.writer.plan.login_level, login_level);
    (previous != login_level).then(|| Effect::Writer(model.writer.plan.clone()))
}
