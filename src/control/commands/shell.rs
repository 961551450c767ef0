//! `shell`: one line of `sh` on a node, with the rights of its server.

use replab_cluster::command::{CommandOrigin, ShellCommand};
use replab_cluster::{Model, ModelMut};
use replab_data::action::Action;
use replab_data::outcome::OpOutput;
use replab_data::text::summarize_output;
use replab_data::tone::Tone;

use crate::commands::checks::{require_no_pending_start, require_node};
use crate::commands::handler::{CommandHandler, Completed, Started, ValidationResult};

impl CommandHandler for ShellCommand {
    fn validate(&self, model: Model) -> ValidationResult {
        let Self::Run { node, .. } = self;
        require_node(model, node)?;
        require_no_pending_start(model, node)
    }

    fn start(&self, _: &mut ModelMut, _: CommandOrigin) -> Result<Started, String> {
        let Self::Run { node, script } = self.clone();
        Ok(Started::Work(Action::Shell { node, script }))
    }

    fn describe_completion(&self, _: Model, ended: &Completed<'_>) -> (Tone, String) {
        let Self::Run { node, .. } = self;
        let printed = if let OpOutput::Printed(text) = ended.outcome {
            text.as_str()
        } else {
            ""
        };

        let summary = if printed.is_empty() {
            "no output".to_owned()
        } else {
            summarize_output(printed)
        };
        (Tone::Plain, format!("shell on {node}: {summary}"))
    }
}
