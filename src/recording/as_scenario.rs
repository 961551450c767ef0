//! Converts the user's actions in a recorded lab to the draft of a lesson.
//!
//! `transcript` collects the commands, each with what the screen showed before the next one (`facts`). This file turns
//! them into steps: a command, a wait for whatever changed on the screen, and a text to fill in.

use std::collections::BTreeMap;

use replab_cluster::command::{Command, WorkloadCommand};
use replab_data::NodeName;
use replab_data::action::Sql;
use replab_scenario::draft::{Draft, DraftStep};

use self::facts::{Fact, Role, shown_seconds};
use self::transcript::{Action, Transcript};
use crate::{Entry, Header};

mod facts;
mod psql;
mod transcript;

/// The step limit, below that of scenarios in general.
const MAX_STEPS: usize = 950;
/// A state that has lasted this long was seen. A shorter one may only be a transition.
const SEEN_MS: u64 = 1_000;
/// A text waits ten seconds for its conditions, so an effect that took longer than this gets a `wait`.
const QUICK_MS: u64 = 3_000;
/// A `wait` gets three times what the effect took, rounded up to a multiple of this.
const WAIT_UNIT_MS: u64 = 30_000;

const OPENING: &str = "# The cluster\n\nTODO: introduce your example.\n";
const PLACEHOLDER: &str = "TODO: explain what the class sees here.";

/// A recording as a scenario.
#[derive(Clone, Debug, PartialEq)]
pub struct ExtractedScenario {
    pub draft: Draft,
    /// The lesson that was played meanwhile; its own commands are not in the scenario.
    pub lesson: Option<String>,
    /// Whether there were more commands than a scenario may have.
    pub truncated: bool,
    /// Whether statements of psql became `shell` steps, which need consent.
    pub runs_psql_in_shell: bool,
}

/// Builds the scenario; the error says why there is none.
pub fn extract_scenario(header: &Header, recorded: impl Iterator<Item = Entry>) -> Result<ExtractedScenario, String> {
    let transcript = Transcript::of(recorded);
    let opening = transcript.opening.ok_or("this recording is empty")?;
    if transcript.actions.is_empty() {
        return Err(match opening.script {
            Some(script) => format!(
                "nothing was done by hand in this recording; it only contains the lesson {}",
                script.name
            ),
            None => "nothing was done by hand in this recording".to_owned(),
        });
    }

    let mut writer = StepWriter {
        steps: vec![DraftStep::Say(OPENING.to_owned())],
        states: transcript
            .first_facts
            .into_iter()
            .map(|fact| (fact.subject, fact.state))
            .collect(),
        blocked_s: BTreeMap::new(),
        running: Vec::new(),
    };
    if let Some(readers) = &opening.readers {
        writer
            .steps
            .push(command_step(WorkloadCommand::Readers(Some(readers.clone())).into()));
    }
    let truncated = !writer.add_actions(&transcript.actions);
    if transcript
        .actions
        .last()
        .is_some_and(|action| action.command != Command::VERIFY)
        || truncated
    {
        writer.steps.push(command_step(Command::VERIFY));
        if !truncated {
            writer.steps.extend(transcript.final_checks);
        }
    }

    let draft = Draft {
        title: format!("By hand, {}", header.started.get(..10).unwrap_or_default()),
        summary: format!("What was done by hand in lab {}", header.lab),
        topology: opening.topology,
        writer: opening.writer,
        entries: writer.steps,
        command_within_ms: None,
    };

    Ok(ExtractedScenario {
        draft,
        lesson: opening.script.map(|script| script.name),
        truncated,
        runs_psql_in_shell: transcript.actions.iter().any(Action::runs_psql_in_shell),
    })
}

fn command_step(command: Command) -> DraftStep {
    DraftStep::Do {
        commands: vec![command],
        together: false,
        may_fail: false,
    }
}

fn wait_step(condition: String, took_ms: u64) -> DraftStep {
    DraftStep::Wait {
        condition,
        within_ms: (took_ms * 3).max(1).next_multiple_of(WAIT_UNIT_MS),
    }
}

struct StepWriter<'a> {
    steps: Vec<DraftStep>,
    /// The state of each subject that the steps have reached so far.
    states: BTreeMap<String, String>,
    /// For how many seconds the steps have waited with blocked commits, for each group that has some.
    blocked_s: BTreeMap<String, u64>,
    /// The statements that are running in the background, with their sessions.
    running: Vec<(&'a Action, NodeName)>,
}

impl<'a> StepWriter<'a> {
    /// Returns whether all of them fit.
    fn add_actions(&mut self, mut actions: &'a [Action]) -> bool {
        while let Some(first) = actions.first() {
            if self.steps.len() >= MAX_STEPS {
                return false;
            }

            let count = if let Some(sql) = first.blocked_sql() {
                self.add_background_sql(first, sql);
                1
            } else {
                self.add_overlapping_commands(actions)
            };
            self.add_effects(&actions[count - 1]);
            actions = &actions[count..];
        }
        true
    }

    fn add_background_sql(&mut self, action: &'a Action, sql: &Sql) {
        let new_session = || format!("blocked{}", self.count_background_steps() + 1).parse().ok();
        let session = sql.session.clone().or_else(new_session);
        self.running.extend(session.clone().map(|name| (action, name)));
        self.steps
            .push(DraftStep::BackgroundSql(Sql { session, ..sql.clone() }));
    }

    fn count_background_steps(&self) -> usize {
        let is_background = |step: &&DraftStep| matches!(step, DraftStep::BackgroundSql(_));
        self.steps.iter().filter(is_background).count()
    }

    /// Adds the first command, together with those that were given before it had finished. Returns their number.
    fn add_overlapping_commands(&mut self, actions: &[Action]) -> usize {
        let is_complete = |count: &usize| {
            let until = actions[count - 1].watched_until;
            actions[..*count].iter().all(|action| action.has_ended_by(until))
        };
        let count = (1..=actions.len()).find(is_complete).unwrap_or(actions.len());
        let batch = &actions[..count];

        // A command that was still in progress at the end may wait for something that never came.
        let has_failed = |action: &Action| action.has_failed || action.ended.is_none();
        let checked_error = match batch {
            [only] if only.command.sql().is_some() => only.sqlstate.as_ref(),
            _ => None,
        };
        let has_unchecked_error = checked_error.is_none() && batch.iter().any(|action| action.sqlstate.is_some());
        self.steps.push(DraftStep::Do {
            commands: batch.iter().map(|action| action.command.clone()).collect(),
            together: count > 1,
            may_fail: has_unchecked_error || batch.iter().any(has_failed),
        });
        if let Some(code) = checked_error {
            self.steps.push(DraftStep::Expect(format!("sqlstate = {code}")));
        }
        self.steps
            .extend(batch.iter().flat_map(|action| action.checks.iter().cloned()));
        count
    }

    /// Adds the waits for what had changed when the user moved on, and a text if they had time to look at it.
    fn add_effects(&mut self, action: &Action) {
        let until = action.watched_until;
        for (_, session) in self
            .running
            .extract_if(.., |(blocked, _)| blocked.has_returned_by(until))
        {
            self.steps.push(wait_step(format!("session({session}) != running"), 0));
        }

        let idle_since = match action.ended {
            Some(ended) if action.blocked_sql().is_none() => ended,
            _ => action.at,
        };
        let was_watched = until.ms_since(idle_since) >= SEEN_MS;

        let mut changed: Vec<&Fact> = Vec::new();
        let mut holds = Vec::new();
        for (fact, since) in &action.facts {
            let is_seen = was_watched && until.ms_since(*since) >= SEEN_MS / 2;
            let is_new = self.states.get(&fact.subject) != Some(&fact.state);
            let is_still_blocking = fact.role == Role::Blocked && action.blocked_sql().is_some();
            if !(is_new || is_still_blocking) || (fact.role == Role::State && !is_seen) {
                continue;
            }

            self.states.insert(fact.subject.clone(), fact.state.clone());
            changed.push(fact);
            let took_ms = since.ms_since(idle_since);
            if fact.role == Role::Blocked {
                // The oldest commit may have been waiting since an earlier command.
                let earlier_s = if is_new {
                    0
                } else {
                    self.blocked_s.get(&fact.subject).copied().unwrap_or(0)
                };
                let began = if action.blocked_sql().is_some() {
                    action.at
                } else {
                    *since
                };
                let seconds = earlier_s + shown_seconds(until.ms_since(began) + 500);
                self.blocked_s.insert(fact.subject.clone(), seconds);
                self.steps.push(wait_step(
                    format!("{} >= {seconds}s", fact.subject),
                    took_ms + seconds * 1_000,
                ));
            }
            for condition in fact.conditions.iter().cloned() {
                if fact.role == Role::State && took_ms < QUICK_MS {
                    holds.push(condition);
                } else {
                    self.steps.push(wait_step(condition, took_ms));
                }
            }
        }

        let heading = match (&action.heading, changed.first()) {
            (Some(heading), _) => heading.clone(),
            (None, Some(fact)) => fact.heading.clone(),
            (None, None) if action.sqlstate.is_some() => "PostgreSQL refuses the statement".to_owned(),
            (None, None) if action.command.sql().is_some() => return,
            (None, None) => format!("After `{}`", action.command.without_free_text()),
        };
        if was_watched || action.heading.is_some() {
            // The user's own rows matter most.
            let panels = changed.iter().filter_map(|fact| fact.panel);
            let at = panels.min_by_key(|panel| *panel != "rows");
            self.steps.push(DraftStep::Observe {
                text: format!("# {heading}\n\n{PLACEHOLDER}\n"),
                holds,
                at: at.into_iter().map(str::to_owned).collect(),
            });
        }
    }
}
