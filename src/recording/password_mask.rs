//! Keeps typed passwords out of the model, and so out of everything that is made from it: recordings, hand-ins, reports,
//! exports and shared screens.
//!
//! Every message passes [`PasswordMask::mask`] first, whether it comes from a running lab or from a file. Each password
//! becomes a numbered placeholder, which is a valid password itself, so an exported scenario still plays. A running lab
//! [restores](PasswordMask::restore) the passwords in what it sends to the servers.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use replab_cluster::command::{Command, FreeText};
use replab_cluster::effect::Effect;
use replab_data::action::{Action, PatroniAction};
use replab_data::nodes::psql::PsqlEvent;
use replab_data::nodes::sample::{NodeObservation, Observation};
use replab_data::passwords::{HIDDEN, Origin, find_passwords, may_have_password, replace_passwords};
use replab_lab::messages::{LabConfig, Msg};
use serde_json::{Value, json};

use self::echo::{Context, Echoes};

mod echo;

const PLACEHOLDER_PREFIX: &str = "hidden_password_";
/// The fields of a message that have errors, notices or lines of a log.
const MESSAGE_FIELDS: [&str; 7] = [
    "notices",
    "error",
    "error_details",
    "Err",
    "Log",
    "Unreachable",
    "SessionEnded",
];

#[derive(Default)]
pub struct PasswordMask {
    /// The passwords by the numbers of their placeholders, and the reverse.
    passwords: BTreeMap<u32, String>,
    numbers: BTreeMap<String, u32>,
    echoes: Echoes,
    /// The lesson's own passwords, which are made up. Its steps and goals depend on them.
    lesson_passwords: BTreeSet<String>,
    /// The placeholders in the lesson, which may be an exported scenario. They never stand for a typed password.
    lesson_numbers: BTreeSet<u32>,
    /// The passwords that the lab has generated. They are random, so they are masked wherever they are.
    lab_passwords: Vec<String>,
}

impl fmt::Debug for PasswordMask {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PasswordMask").finish_non_exhaustive()
    }
}

impl PasswordMask {
    pub fn with_lab_passwords(lab_passwords: Vec<String>) -> Self {
        Self {
            lab_passwords,
            ..Self::default()
        }
    }

    /// Replaces the passwords in a message. Returns whether it had any.
    pub fn mask(&mut self, msg: &mut Msg) -> bool {
        match msg {
            Msg::Open(config) => self.open(config),
            Msg::Revise(revision) => {
                self.learn_lesson(&json!(revision));
                false
            }
            Msg::Command(command, _) => self.mask_command(command),
            Msg::Psql(_, PsqlEvent::Sent(text)) => {
                let typed = std::mem::take(text);
                *text = self.mask_typed_text(&typed);
                *text != typed
            }
            _ if has_free_text(msg) => {
                let origin = match msg {
                    Msg::Done(_, outcome) => Origin::of(&json!(outcome.steps).to_string()),
                    _ => Origin::Other,
                };
                let mut value = json!(msg);
                let has_changed = self.mask_value(&mut value, origin, Context::Data);
                if has_changed {
                    // If the masked message were invalid, dropping it would be better than leaking the password.
                    // `from_value` would generate a second deserializer for every type in a message.
                    *msg = serde_json::from_str(&value.to_string()).unwrap_or(Msg::Tick);
                }
                has_changed
            }
            _ => false,
        }
    }

    /// False if the message in this line of a recording needn't pass [`Self::mask`].
    pub(crate) fn needs_line(&self, line: &str) -> bool {
        let teaches_words = line.contains(r#"{"Open":{"#) || line.contains(r#"{"Command":["#);
        teaches_words || !self.echoes.is_empty() || may_have_password(line)
    }

    /// Returns whether the command had any password.
    pub fn mask_command(&mut self, command: &mut Command) -> bool {
        let typed = command.clone();
        match command.free_text_mut() {
            Some(FreeText::Any(text)) => *text = self.mask_typed_text(text),
            // It must keep its keywords and its closing quote.
            Some(FreeText::SettingsLine(line)) => {
                let (start, quote) = line.split_at(line.trim_end_matches('\'').len());
                *line = self.mask_typed_text(start) + quote;
            }
            Some(FreeText::Conninfo(pairs)) => {
                for (keyword, value) in pairs {
                    if !find_passwords(&format!("{keyword}=x"), Origin::Other).is_empty() {
                        *value = self.placeholder_for(value);
                    }
                }
            }
            None => {}
        }
        *command != typed
    }

    /// Puts the passwords back into the work that goes to the servers.
    pub fn restore(&self, effect: &mut Effect) {
        match effect {
            Effect::Run(_, Action::BringUp(topology) | Action::Reset(topology)) => {
                for value in topology.settings.values_mut() {
                    self.restore_text(value);
                }
            }
            Effect::Run(_, Action::Sql { sql, .. }) => self.restore_text(&mut sql.text),
            Effect::Run(
                _,
                Action::Set { value: text, .. }
                | Action::Patroni(PatroniAction::SetParameter { value: text, .. })
                | Action::File { line: text, .. }
                | Action::Shell { script: text, .. }
                | Action::Ddl { text, .. }
                | Action::Watch(text),
            )
            | Effect::Watch(Some((_, text))) => self.restore_text(text),
            Effect::Exam(_, conninfo) => {
                for (_, value) in conninfo {
                    self.restore_text(value);
                }
            }
            _ => {}
        }
    }

    fn restore_text(&self, text: &mut String) {
        *text = self.restored(text);
    }

    fn restored(&self, text: &str) -> String {
        let mut parts = text.split(PLACEHOLDER_PREFIX);
        let mut restored = parts.next().unwrap_or_default().to_owned();
        for part in parts {
            match split_number(part).and_then(|(number, rest)| Some((self.passwords.get(&number)?, rest))) {
                Some((password, rest)) => restored.extend([password, rest]),
                None => restored.extend([PLACEHOLDER_PREFIX, part]),
            }
        }
        restored
    }

    /// The lesson stays as its author wrote it, because `grade` compares it. The settings may be from `--set`.
    fn open(&mut self, config: &mut LabConfig) -> bool {
        self.learn_lesson(&json!(config.script));
        for node in &config.topology.nodes {
            self.echoes.learn_public_text(node.name.as_str());
        }

        let given = config.topology.settings.clone();
        for value in config.topology.settings.values_mut() {
            *value = self.mask_typed_text(value);
        }
        config.topology.settings != given
    }

    fn learn_lesson(&mut self, value: &Value) {
        match value {
            Value::String(text) => {
                let passwords = find_passwords(text, Origin::of(text));
                self.lesson_passwords
                    .extend(passwords.into_iter().map(|range| text[range].to_owned()));
                let placeholders = text.split(PLACEHOLDER_PREFIX).skip(1).filter_map(split_number);
                self.lesson_numbers.extend(placeholders.map(|(number, _)| number));
                self.echoes.learn_public_text(text);
            }
            Value::Array(items) => items.iter().for_each(|item| self.learn_lesson(item)),
            Value::Object(fields) => fields.values().for_each(|field| self.learn_lesson(field)),
            _ => {}
        }
    }

    fn mask_value(&mut self, value: &mut Value, origin: Origin, context: Context) -> bool {
        let mut has_changed = false;
        match value {
            Value::String(text) => {
                let masked = self.mask_by_syntax(text, origin);
                let masked = self.echoes.replace_in(masked, context);
                has_changed = masked != *text;
                *text = masked;
            }
            Value::Array(items) => {
                for item in items {
                    has_changed |= self.mask_value(item, origin, context);
                }
            }
            Value::Object(fields) => {
                for (name, field) in fields {
                    let is_message = MESSAGE_FIELDS.contains(&name.as_str());
                    has_changed |= self.mask_value(field, origin, if is_message { Context::Message } else { context });
                }
            }
            _ => {}
        }
        has_changed
    }

    fn mask_typed_text(&mut self, text: &str) -> String {
        let masked = self.mask_by_syntax(text, Origin::of(text));
        self.echoes.learn_public_text(&masked);
        masked
    }

    fn mask_by_syntax(&mut self, text: &str, origin: Origin) -> String {
        let mut masked = replace_passwords(text, origin, |password| self.placeholder_for(password));
        while let Some(password) = self
            .lab_passwords
            .iter()
            .find(|password| masked.contains(*password))
            .cloned()
        {
            masked = masked.replace(&password, &self.register(&password));
        }
        masked
    }

    /// What stands for a password that its syntax has revealed.
    fn placeholder_for(&mut self, password: &str) -> String {
        let after_number = password.strip_prefix(PLACEHOLDER_PREFIX).and_then(split_number);
        let is_placeholder = after_number.is_some_and(|(_, rest)| rest.is_empty());
        if is_placeholder || password == HIDDEN || self.lesson_passwords.contains(password) {
            return password.to_owned();
        }

        // It may contain a placeholder.
        let password = self.restored(password);
        let placeholder = self.register(&password);
        self.echoes.add(&password, &placeholder);
        placeholder
    }

    /// The placeholder of a password, which gets the next free number if it is new.
    fn register(&mut self, password: &str) -> String {
        let number = *self.numbers.entry(password.to_owned()).or_insert_with(|| {
            let mut number = self.passwords.last_key_value().map_or(1, |(last, _)| last + 1);
            while self.lesson_numbers.contains(&number) {
                number += 1;
            }
            self.passwords.insert(number, password.to_owned());
            number
        });
        format!("{PLACEHOLDER_PREFIX}{number}")
    }
}

/// Most messages are frequent, and have only numbers and names.
fn has_free_text(msg: &Msg) -> bool {
    match msg {
        Msg::Of(_, msg) => has_free_text(msg),
        Msg::Observed(Observation::Node(_, NodeObservation::Sample(sample))) => !sample.waiting.is_empty(),
        Msg::Observed(Observation::Traffic(_) | Observation::Store(_))
        | Msg::Tick
        | Msg::Tried(_)
        | Msg::Wrote(_)
        | Msg::Pulse(_)
        | Msg::Reads(_)
        | Msg::Probed(..)
        | Msg::Resume(_) => false,
        _ => true,
    }
}

/// The number that a text starts with, and the rest.
fn split_number(text: &str) -> Option<(u32, &str)> {
    let rest = text.trim_start_matches(|c: char| c.is_ascii_digit());
    Some((text[..text.len() - rest.len()].parse().ok()?, rest))
}
