//! `exam`: the shop, a script that ships with the lab, runs one trial with a connection string.

use replab_cluster::command::{CommandOrigin, ExamCommand, PRIMARY_HOST};
use replab_cluster::effect::Effect;
use replab_cluster::{Model, ModelMut};
use replab_data::NodeName;
use replab_data::work::exam::Grade;

use crate::commands::checks::{require_primary, require_stable_topology};
use crate::commands::handler::{CommandHandler, Started, ValidationResult};

/// The libpq keywords that the shop accepts. Others would let a lesson's file lead psql to servers and files that
/// aren't the lab's.
const KEYWORDS: [&str; 7] = [
    "host",
    "target_session_attrs",
    "connect_timeout",
    "tcp_user_timeout",
    "keepalives_idle",
    "keepalives_interval",
    "keepalives_count",
];

fn validate_conninfo_option(keyword: &str, value: &str) -> ValidationResult {
    const ROLES: [&str; 6] = ["any", "read-write", "read-only", "primary", "standby", "prefer-standby"];
    match keyword {
        "target_session_attrs" if !ROLES.contains(&value) => {
            Err(format!("{keyword} must be one of {}", ROLES.join(", ")))
        }
        "host" | "target_session_attrs" => Ok(()),
        _ if KEYWORDS.contains(&keyword) => value
            .parse::<u32>()
            .map(drop)
            .map_err(|_| format!("{keyword} must be a number without a unit")),
        _ => Err(format!(
            "the shop doesn't accept {keyword}. Valid keywords: {}",
            KEYWORDS.join(", ")
        )),
    }
}

impl CommandHandler for ExamCommand {
    fn validate(&self, model: Model) -> ValidationResult {
        for (keyword, value) in &self.1 {
            validate_conninfo_option(keyword, value)?;
        }

        let known: Vec<&str> = model.node_names().map(NodeName::as_str).chain([PRIMARY_HOST]).collect();
        if let Some(host) = self.conninfo_hosts().find(|host| !known.contains(host)) {
            return Err(format!("there is no host `{host}`. Valid hosts: {}", known.join(", ")));
        }
        if let Some((trial, Grade::Running, _)) = model.shared.exam {
            return Err(format!("`exam {trial}` is in progress"));
        }
        if !model.faults().is_empty() {
            return Err("the cluster has a fault: `heal` first".to_owned());
        }

        require_stable_topology(model)?;
        require_primary(model.primary_node())
    }

    fn start(&self, model: &mut ModelMut, _: CommandOrigin) -> Result<Started, String> {
        model.shared.exam = Some((self.0, Grade::Running, "the shop is starting".to_owned()));
        model.shared.shop = None;
        Ok(Started::Immediate(
            self.to_string(),
            vec![Effect::Exam(self.0, self.1.clone())],
        ))
    }
}
