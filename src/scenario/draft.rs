//! A scenario that a program writes: cluster, writer and steps as values, and the file's text.

use std::collections::BTreeMap;

use replab_cluster::command::Command;
use replab_data::NodeName;
use replab_data::action::Sql;
use replab_data::nodes::topology::{Distance, NodePlan, Subscription, Topology};
use replab_data::settings::is_setting_allowed;
use replab_data::text::joined;
use replab_data::units::{TIMES, format_exact};
use replab_data::work::writer::{Rate, WriterPlan};

use crate::{Consent, Severity, check_with};

#[derive(Clone, Debug, PartialEq)]
pub enum DraftStep {
    /// Narration.
    Say(String),
    /// Narration about an effect, with the conditions that must hold and what it highlights.
    Observe {
        text: String,
        holds: Vec<String>,
        at: Vec<String>,
    },
    /// SQL in its session, which later steps don't wait for.
    BackgroundSql(Sql),
    /// A pause in milliseconds.
    Pause(u64),
    Do {
        commands: Vec<Command>,
        /// Whether they run at once, not in this order.
        together: bool,
        /// They may be refused or fail.
        may_fail: bool,
    },
    /// Waits until a condition holds.
    Wait {
        condition: String,
        /// The time limit in milliseconds.
        within_ms: u64,
    },
    /// A condition that must hold.
    Expect(String),
}

/// A scenario to be written.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Draft {
    pub title: String,
    /// Its summary in a line.
    pub summary: String,
    pub topology: Topology,
    /// The writer's first plan.
    pub writer: WriterPlan,
    pub entries: Vec<DraftStep>,
    /// The time limit of each command, if it has one.
    pub command_within_ms: Option<u64>,
}

impl Draft {
    /// The file's text.
    pub fn to_toml(&self) -> String {
        self.toml_and_step_line_numbers(&BTreeMap::new()).0
    }

    /// The text, with a comment instead of each step that `check` refuses, and a list of those steps with the reasons.
    /// Fails if the text has an error outside the steps.
    pub fn to_valid_toml_and_omissions(&self, consent: Consent) -> Result<(String, Vec<String>), String> {
        let mut left_out = BTreeMap::new();
        loop {
            let (text, lines) = self.toml_and_step_line_numbers(&left_out);
            let diagnostics = check_with("export", &text, consent).shown;
            let Some(error) = diagnostics.iter().find(|c| c.severity == Severity::Error) else {
                let reasons = left_out
                    .iter()
                    .map(|(n, why)| format!("{}: {why}", describe(&self.entries[*n])));
                return Ok((text, reasons.collect()));
            };

            // The last entry that starts before the error. Each is left out once, so the loop ends.
            let entry = lines.partition_point(|first| *first <= error.line).checked_sub(1);
            let entry = entry
                .filter(|n| !left_out.contains_key(n))
                .ok_or_else(|| error.to_string())?;
            left_out.insert(entry, error.message.clone());
        }
    }

    /// The text, and the line at which each entry starts. The entries whose indexes are in `omitted_step_reasons`
    /// become comments.
    fn toml_and_step_line_numbers(&self, omitted_step_reasons: &BTreeMap<usize, String>) -> (String, Vec<usize>) {
        let mut text = self.header_toml();
        let mut line = text.lines().count() + 1;
        let mut lines = Vec::new();
        for (n, entry) in self.entries.iter().enumerate() {
            let piece = match omitted_step_reasons.get(&n) {
                Some(why) => {
                    format!(
                        "# left out: {}\n# {}\n\n",
                        collapse_whitespace(&describe(entry)),
                        collapse_whitespace(why)
                    )
                }
                None => step_toml(entry, self.command_within_ms),
            };
            lines.push(line);
            line += piece.lines().count();
            text.push_str(&piece);
        }
        (text, lines)
    }

    fn header_toml(&self) -> String {
        let mut text = format!(
            "title = {}\nsummary = {}\n\n",
            quote_toml_string(&self.title),
            quote_toml_string(&collapse_whitespace(&self.summary))
        );

        let mut cluster_fields = String::new();
        if let Some(region) = &self.topology.clients {
            cluster_fields.push_str(&format!("clients = \"{region}\"\n"));
        }
        let mode = self.topology.archive;
        if !mode.is_off() {
            cluster_fields.push_str(&format!("archive = \"{mode}\"\n"));
        }
        if let Some(plan) = self.topology.patroni {
            cluster_fields.push_str(&format!("patroni = true\netcd = {}\n", plan.etcd_members));
            cluster_fields.push_str(if plan.haproxy { "haproxy = true\n" } else { "" });
        }
        let shorthand = cluster_shorthand(&self.topology);
        cluster_fields.extend(shorthand.clone());
        if !cluster_fields.is_empty() {
            text.push_str(&format!("[cluster]\n{cluster_fields}\n"));
        }

        if self.topology.patroni.is_none() && shorthand.is_none() {
            text.extend(self.topology.nodes.iter().map(node_toml));
            text.extend(self.topology.distances.iter().map(distance_toml));
            text.extend(self.topology.subscriptions.iter().map(subscription_toml));
        }

        let settings = self
            .topology
            .settings
            .iter()
            .filter(|(name, _)| is_setting_allowed(name));
        let settings: String = settings
            .map(|(name, value)| format!("{} = {}\n", toml_key(name), quote_toml_string(value)))
            .collect();
        if !settings.is_empty() {
            text.push_str(&format!("[settings]\n{settings}\n"));
        }

        text + &writer_toml(&self.writer)
    }
}

/// The fields that describe the nodes without listing them, if they are those of `--standbys` or `--masters`.
fn cluster_shorthand(topology: &Topology) -> Option<String> {
    let masters = topology.groups().len().max(1);
    let standbys = (topology.nodes.len() / masters).checked_sub(1)?;
    let (usual, fields) = match (masters, standbys) {
        (1, _) => (
            Topology::primary_with_standbys(standbys as u32),
            format!("standbys = {standbys}\n"),
        ),
        (2..=4, 0) => (Topology::with_primaries(masters, 0), format!("masters = {masters}\n")),
        (2..=4, 1..=3) => (
            Topology::with_primaries(masters, standbys),
            format!("masters = {masters}\nstandbys_each = {standbys}\n"),
        ),
        _ => return None,
    };
    let is_usual = usual.nodes == topology.nodes && usual.subscriptions == topology.subscriptions;
    (is_usual && topology.patroni.is_none()).then_some(fields)
}

fn node_toml(plan: &NodePlan) -> String {
    let line = |field, name: &Option<NodeName>| name.as_ref().map_or(String::new(), |n| format!("{field} = \"{n}\"\n"));
    let lines = [
        line("follows", &plan.upstream),
        line("group", &plan.group),
        line("region", &plan.region),
    ]
    .concat();
    format!("[[cluster.node]]\nname = \"{}\"\n{lines}\n", plan.name)
}

fn distance_toml(distance: &Distance) -> String {
    let [a, b] = &distance.between;
    let ms = distance.round_trip_us / 1_000;
    format!("[[cluster.distance]]\nbetween = [\"{a}\", \"{b}\"]\nround_trip = \"{ms}ms\"\n\n")
}

fn subscription_toml(subscription: &Subscription) -> String {
    let from = &subscription.from;
    let to = &subscription.to;
    let origin = subscription.origin_option();
    format!("[[cluster.subscription]]\nfrom = \"{from}\"\nto = \"{to}\"\norigin = \"{origin}\"\n\n")
}

/// A setting's name as a TOML key. The name of an extension's setting has a dot, so it needs quotes.
fn toml_key(name: &str) -> String {
    if name.contains('.') {
        quote_toml_string(name)
    } else {
        name.to_owned()
    }
}

fn writer_toml(plan: &WriterPlan) -> String {
    let rate = match plan.rate {
        Rate::Max => "\"max\"".to_owned(),
        Rate::PerSecond(n) => n.to_string(),
    };
    let clients = plan.clients;
    let commit = plan.level.map_or_default(|level| format!("commit = \"{level}\"\n"));
    let paused = plan.paused;
    format!("[writer]\nclients = {clients}\nrate = {rate}\n{commit}paused = {paused}\n\n")
}

fn step_toml(entry: &DraftStep, command_within_ms: Option<u64>) -> String {
    let body = match entry {
        DraftStep::Say(text) => format!("say = {}", quote_toml_string(text)),
        DraftStep::Observe { text, holds, at } => {
            format!(
                "observe = {}{}{}",
                quote_toml_string(text),
                list_field("holds", holds),
                list_field("at", at)
            )
        }
        DraftStep::BackgroundSql(Sql { node, session, text }) => {
            let session = session
                .as_ref()
                .map_or_default(|name| format!("\nsession = \"{name}\""));
            format!(
                "sql = {}\non = \"{node}\"{session}\nbackground = true",
                quote_toml_string(text)
            )
        }
        DraftStep::Pause(ms) => format!("pause = \"{ms}ms\""),
        DraftStep::Do {
            commands,
            together,
            may_fail,
        } => {
            let flag = |on: &bool, name: &str| if *on { format!("\n{name} = true") } else { String::new() };
            let within = command_within_ms.map_or(String::new(), |ms| format!("\nwithin = \"{ms}ms\""));
            format!(
                "do = {}{}{}{within}",
                format_commands(commands),
                flag(together, "together"),
                flag(may_fail, "may_fail")
            )
        }
        DraftStep::Wait { condition, within_ms } => {
            let within = format_exact(within_ms * 1_000, TIMES);
            format!("wait = {}\nwithin = \"{within}\"", quote_toml_string(condition))
        }
        DraftStep::Expect(condition) => format!("expect = {}", quote_toml_string(condition)),
    };
    format!("[[step]]\n{body}\n\n")
}

/// A further line of a step; empty if there are no values.
fn list_field(name: &str, values: &[String]) -> String {
    if values.is_empty() {
        return String::new();
    }
    format!(
        "\n{name} = [{}]",
        joined(values.iter().map(|value| quote_toml_string(value)), ", ")
    )
}

fn format_commands(commands: &[Command]) -> String {
    match commands {
        [one] => quote_toml_string(&one.to_string()),
        many => {
            let quoted: Vec<String> = many
                .iter()
                .map(|command| quote_toml_string(&command.to_string()))
                .collect();
            format!("[{}]", quoted.join(", "))
        }
    }
}

fn describe(entry: &DraftStep) -> String {
    match entry {
        DraftStep::Say(text) | DraftStep::Observe { text, .. } | DraftStep::Expect(text) => text.clone(),
        DraftStep::BackgroundSql(sql) => sql.to_string(),
        DraftStep::Pause(ms) => format!("pause {ms}ms"),
        DraftStep::Do { commands, .. } => commands.iter().map(ToString::to_string).collect::<Vec<_>>().join("; "),
        DraftStep::Wait { condition, .. } => condition.clone(),
    }
}

fn collapse_whitespace(text: &str) -> String {
    text.split_whitespace().collect::<Vec<_>>().join(" ")
}

/// A TOML string in which `${` begins no variable.
fn quote_toml_string(text: &str) -> String {
    toml::Value::String(text.replace("${", "$${")).to_string()
}
