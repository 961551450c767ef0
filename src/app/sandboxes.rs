//! The sandboxes that the start screen offers, and what each of them suggests. They are in `assets/sandboxes.toml`.

use clap::{Args as _, Command, FromArgMatches as _};
use color_eyre::eyre::Result;
use replab_data::nodes::topology::Topology;
use replab_lesson::condition::Condition;
use replab_ui::View;
use replab_ui::start_menu::{MenuEntry, MenuTarget};
use replab_ui::suggestions::{Suggestion, Suggestions};
use serde::Deserialize;

use crate::app::lab_spec::LabSpec;
use crate::app::sandbox_spec;
use crate::cli::UpArgs;

#[derive(Deserialize)]
struct SandboxFile {
    sandbox: Vec<Sandbox>,
}

#[derive(Deserialize)]
struct Sandbox {
    command: String,
    title: String,
    summary: String,
    closing: String,
    #[serde(default)]
    closing_needs: Vec<String>,
    #[serde(rename = "try")]
    suggestions: Vec<SuggestionFields>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct SuggestionFields {
    say: String,
    #[serde(rename = "do")]
    command: String,
    #[serde(default)]
    until: Vec<String>,
    #[serde(default)]
    needs: Vec<String>,
}

/// The lab of a sandbox's command line. The start screen opens it in this way too, so the two always agree.
pub(super) fn spec_of(command: &str) -> Result<LabSpec> {
    let parser = UpArgs::augment_args(Command::new("up"));
    let matches = parser.try_get_matches_from(command.split(' ').skip(1))?;
    sandbox_spec(&UpArgs::from_arg_matches(&matches)?)
}

impl Sandbox {
    fn into_suggestions(self) -> Result<Suggestions> {
        let mut list = Vec::new();
        for fields in self.suggestions {
            list.push(Suggestion {
                text: fields.say,
                command: fields.command.parse()?,
                until: parse_conditions(&fields.until)?,
                needs: parse_conditions(&fields.needs)?,
            });
        }
        Ok(Suggestions::new(
            list,
            self.closing,
            parse_conditions(&self.closing_needs)?,
        ))
    }
}

fn parse_conditions(texts: &[String]) -> Result<Vec<Condition>> {
    texts.iter().map(|text| Ok(text.parse()?)).collect()
}

fn all() -> Result<Vec<Sandbox>> {
    let file: SandboxFile = toml::from_str(include_str!("../../assets/sandboxes.toml"))?;
    Ok(file.sandbox)
}

pub(super) fn entries() -> Result<Vec<MenuEntry>> {
    let mut entries = Vec::new();
    for sandbox in all()? {
        entries.push(MenuEntry {
            command: Some(sandbox.command.clone()),
            cluster: Some(spec_of(&sandbox.command)?.topology),
            ..MenuEntry::new(MenuTarget::Sandbox(sandbox.command), &sandbox.title, &sandbox.summary)
        });
    }
    Ok(entries)
}

/// Gives the view the suggestions of the sandbox with this cluster, whatever its settings, if there is one. A lab that
/// starts with readers is another sandbox than the same cluster without them.
pub fn prepare_view(view: &mut View, cluster: &Topology, has_readers: bool) -> Result<()> {
    for sandbox in all()? {
        let spec = spec_of(&sandbox.command)?;
        let with_same_settings = Topology {
            settings: cluster.settings.clone(),
            ..spec.topology
        };
        if with_same_settings == *cluster && spec.readers.is_some() == has_readers {
            view.suggestions = Some(sandbox.into_suggestions()?);
            break;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_sandbox_is_recognised_by_its_cluster() {
        for sandbox in all().unwrap() {
            let mut view = View::default();
            let spec = spec_of(&sandbox.command).unwrap();
            prepare_view(&mut view, &spec.topology, spec.readers.is_some()).unwrap();

            let suggestions = view.suggestions.unwrap();
            assert_eq!(suggestions.closing_text, sandbox.closing);
            assert!((3..=8).contains(&suggestions.list.len()));
        }

        let mut view = View::default();
        prepare_view(&mut view, &Topology::primary_with_standbys(1), false).unwrap();
        assert!(view.suggestions.is_none());
    }
}
