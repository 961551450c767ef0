//! A finding in words: its symptom, the evidence, the explanation and the next step. This is the last stage: it reads
//! the `analysis` and the `plan`, and nothing changes its text afterwards.

use replab_cluster::command::{Command, ShellLine};
use replab_data::NodeName;
use replab_data::log::cause_name::CauseName;
use replab_data::log::known_errors::Remedy;
use replab_data::text::joined;
use serde::{Deserialize, Serialize};

use crate::Diagnoser;
use crate::diagnosis::findings::Finding;
use crate::diagnosis::plan::PlannedCommand;
use crate::diagnosis::plan::recipe::RecipeLine;

/// One finding in words.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Diagnosis {
    /// The word of its `Symptom`.
    pub state: String,
    /// The symptom in a sentence.
    pub summary: String,
    pub cause: CauseName,
    /// The SQLSTATE of the error in `evidence`, if the log has it.
    pub sqlstate: Option<String>,
    /// What the server has logged in its current run, has answered, or shows in its views.
    pub evidence: Vec<String>,
    pub explanation: String,
    /// The real commands that fix it, in order.
    pub fix: Vec<RecipeLine>,
    /// The real commands that show the evidence. There is always at least one.
    pub inspect: Vec<ShellLine>,
    /// The lab's own command that fixes it.
    pub lab_command: Option<Command>,
    /// The lab command that replaces a failed primary instead of repairing it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lab_alternative: Option<Command>,
    /// The second choice, if two servers each have a history and only one can be kept.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub other_repair: Option<OtherRepair>,
    /// What kind of step `fix` is.
    #[serde(skip)]
    pub remedy: Remedy,
    /// The explanation's first sentence.
    #[serde(skip)]
    pub brief: String,
    /// What the repair discards, in a short sentence.
    #[serde(skip)]
    pub discards: Option<String>,
}

/// The first step of the repair that keeps the other history.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct OtherRepair {
    /// The server whose writes survive.
    pub keeps: NodeName,
    pub fix: Vec<RecipeLine>,
    pub lab_command: Option<Command>,
}

impl Diagnosis {
    /// All of it in one paragraph.
    pub fn describe(&self) -> String {
        let mut text = format!("{}. {}", self.summary, self.explanation);
        if !self.evidence.is_empty() {
            text += &format!(" Evidence: {}.", self.evidence.join(" / ").trim_end_matches('.'));
        }

        let fix = joined(self.fix.iter().map(|line| format!("`{line}`")), ", ");
        let inspect = joined(self.inspect.iter().map(|line| format!("`{line}`")), ", ");
        for (label, lines) in [("Fix", fix), ("Inspect", inspect)] {
            if !lines.is_empty() {
                text += &format!(" {label}: {lines}.");
            }
        }
        let commands = joined(self.lab_commands().map(|command| format!("`{command}`")), " or ");
        if !commands.is_empty() {
            text += &format!(" In the lab: {commands}.");
        }
        if let Some(other) = &self.other_repair
            && let Some(command) = &other.lab_command
        {
            text += &format!(" To keep {} instead: `{command}`.", other.keeps);
        }
        text
    }

    /// The lab commands to choose from.
    pub fn lab_commands(&self) -> impl Iterator<Item = &Command> {
        self.lab_command.iter().chain(&self.lab_alternative)
    }
}

impl<'a> Diagnoser<'a> {
    /// Puts a finding into words.
    pub fn diagnose(self, finding: &Finding<'a>) -> Diagnosis {
        let analysis = self.analyze(finding);
        let plan = self.plan_from(finding, &analysis);
        let explanation = self.describe_plan(finding, &analysis.explanation, &plan);
        let command = |planned: Option<PlannedCommand>| Some(planned?.command);

        Diagnosis {
            state: finding.symptom.word().to_owned(),
            summary: finding.summary(),
            cause: analysis.cause,
            sqlstate: analysis.sqlstate,
            evidence: analysis.evidence,
            brief: first_sentence(&explanation).to_owned(),
            explanation,
            discards: self.describe_discards_briefly(&plan),
            fix: self.recipe(&plan.steps),
            inspect: plan.inspect.unwrap_or(analysis.inspect),
            lab_command: command(plan.command),
            lab_alternative: command(plan.alternative),
            other_repair: plan.other.map(|other| OtherRepair {
                keeps: other.keeps.name.clone(),
                fix: self.recipe(&other.steps),
                lab_command: other.command,
            }),
            remedy: plan.remedy,
        }
    }
}

fn first_sentence(text: &str) -> &str {
    text.find(". ").map_or(text, |end| &text[..=end])
}
