//! Finds steps that can't succeed, without a server: plays them in a dry run. What depends on how things turn out is
//! accepted.
//!
//! A command is an error only if nothing can make it work. If the learner could, while the lesson waits, it gets a
//! warning.
//!
//! After a step that can't be read, the cluster's state is unknown, so later steps aren't blamed for that mistake.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use commit_setup::CommitSetup;
use dry_run::DryRun;
use replab_cluster::command::{Command, closest_spelling};
use replab_control::commands::routing::SEVERAL_PRIMARIES;
use replab_data::NodeName;
use replab_data::action::Sql;
use replab_data::experiment::Experiment;
use replab_data::nodes::topology::Topology;
use replab_lesson::condition::Condition;
use replab_lesson::script::{FaultTest, Feedback, HighlightTarget, SCREEN_PARTS, Step, StepKind};

use crate::fields::LESSON;
use crate::spanned::{NodeRef, SpannedStep};
use crate::steps;
use crate::table::{SpannedText, TomlTable};
use crate::tree::FileReader;

mod commit_setup;
mod dry_run;
mod likely_failures;
mod refusal;
mod rule_names;

/// What a lesson says about its cluster before the first step.
pub(crate) struct LessonHeader<'a> {
    topology: &'a Topology,
    /// False if an error may have hidden some nodes or steps.
    is_complete: bool,
    /// The synchronous rule in `[settings]`.
    rule: Option<SpannedText>,
    extra_standby_names: Vec<String>,
    /// How many clients write.
    clients: u32,
}

impl<'a> LessonHeader<'a> {
    pub(crate) fn new(reader: &FileReader<'_>, file: &TomlTable<'_>, topology: &'a Topology) -> Self {
        let has_unknown_field = file.fields.keys().any(|key| LESSON.field(key.get_ref()).is_none());
        let has_malformed_cluster =
            file.has("cluster") && file.table("cluster").is_none_or(|table| reader.is_malformed(&table));
        Self {
            topology,
            is_complete: !has_unknown_field && !has_malformed_cluster,
            rule: file
                .table("settings")
                .and_then(|settings| settings.text(rule_names::SETTING)),
            extra_standby_names: file
                .texts("extra_standby_names")
                .into_iter()
                .map(|name| name.text)
                .collect(),
            clients: crate::file::read_writer_plan(file).clients,
        }
    }
}

struct FlowChecker<'r, 'a> {
    reader: &'r mut FileReader<'a>,
    header: &'r LessonHeader<'r>,
    /// The lesson as it probably goes: a learner does only what its conditions suggest.
    run: DryRun,
    /// What is certain whatever the learner did during the last wait; None before the first wait.
    since_wait: Option<DryRun>,
    /// The node of each session.
    sessions: BTreeMap<NodeName, NodeName>,
    /// Sessions that the server closed, as a condition of the lesson says.
    closed: BTreeSet<NodeName>,
    /// False once a step couldn't be played because of an error, and if commands aren't validated.
    knows_state: bool,
    /// Whether `verify` may have run since the primary last changed.
    has_verified: bool,
    commit_setup: CommitSetup,
    /// Unknown names that aren't reported: an unreadable step may have created them, or they already have an error.
    excused_names: BTreeSet<String>,
}

/// Checks the steps. A step that names only its session gets the session's node.
pub(crate) fn check(reader: &mut FileReader<'_>, header: &LessonHeader<'_>, steps: &mut [SpannedStep]) {
    let run = DryRun::new(header.topology);
    let knows_state = header.is_complete && reader.validates_commands;
    let mut checker = FlowChecker {
        reader,
        header,
        run,
        since_wait: None,
        sessions: BTreeMap::new(),
        closed: BTreeSet::new(),
        knows_state,
        has_verified: false,
        commit_setup: CommitSetup::at_start(header),
        excused_names: BTreeSet::new(),
    };
    for spanned in steps.iter_mut() {
        checker.check_step(spanned);
    }

    if checker.knows_state {
        rule_names::check(checker.reader, header, steps, &checker.run.all_nodes);
    }
}

/// The end of a message about a node that the lesson never has. It is empty if there is nothing to suggest.
fn advise_on_unknown_node<'a>(name: &str, nodes: impl Iterator<Item = &'a str>) -> String {
    let nodes: Vec<&str> = nodes.collect();
    if name == format!("s{}", nodes.len()) {
        return format!("; to add it, write standbys = {} under [cluster]", nodes.len());
    }
    closest_spelling(name, nodes.into_iter()).map_or(String::new(), |near| format!("; did you mean `{near}`?"))
}

/// Whether the step waits until the cluster is in some state, so that a lesson may count on the learner to bring it
/// there.
fn waits_for_learner(step: &Step) -> bool {
    matches!(
        step.kind,
        StepKind::Wait { .. } | StepKind::Goal { .. } | StepKind::Expect { within_ms: 1.., .. }
    ) || step.query().is_some_and(|query| query.within_ms.is_some())
}

impl FlowChecker<'_, '_> {
    /// The dry runs that every step is played in.
    fn runs(&mut self) -> impl Iterator<Item = &mut DryRun> {
        std::iter::once(&mut self.run).chain(&mut self.since_wait)
    }

    fn assume_condition_holds(&mut self, condition: &Condition) {
        for run in self.runs() {
            run.assume_condition_holds(condition);
        }
    }

    fn simulate_command(&mut self, command: &Command, may_fail: bool) {
        for run in self.runs() {
            run.simulate_command(command, may_fail);
        }
    }

    /// Whether the lab has a node of this name, or had one earlier in the lesson.
    fn has_ever_had_node(&self, name: &str) -> bool {
        self.is_primary_alias(name) || self.run.all_nodes.iter().any(|known| known.as_str() == name)
    }

    /// Whether it is the word `primary`, in a lab where that names one node.
    fn is_primary_alias(&self, name: &str) -> bool {
        name == NodeName::PRIMARY_ALIAS && self.run.lab.group_count() == 1
    }

    /// Whether the lab has a node of this name now.
    fn has_node(&self, name: &NodeName) -> bool {
        self.is_primary_alias(name.as_str()) || self.run.node_names().any(|known| known == name)
    }

    /// Checks the nodes that a text highlights or shows a metric of. If a node has the name of a part of the screen, the
    /// name means the node.
    fn check_referenced_nodes(&mut self, spanned: &mut SpannedStep) {
        for target in &mut spanned.step.highlights {
            if matches!(target, HighlightTarget::Part(_))
                && let Some(node) = self
                    .run
                    .all_nodes
                    .iter()
                    .find(|node| node.as_str() == target.to_string())
            {
                *target = HighlightTarget::Node(node.clone());
            }
        }

        for NodeRef { node, span, part } in spanned.text_spans.referenced_nodes(&spanned.step) {
            if self.has_ever_had_node(&node) {
                continue;
            }

            match part {
                Some(part) => {
                    let text = format!("there is no part of the screen called {node}; did you mean `{part}`?");
                    self.reader.error(span, text);
                }
                None if spanned.text_spans.at.contains(&span) && !node.contains(char::is_numeric) => {
                    let parts = SCREEN_PARTS.map(|(word, _)| word).join(", ");
                    self.reader.error(
                        span,
                        format!("{node} is neither a node nor a part of the screen; the parts are {parts}"),
                    );
                }
                None => self.report_unknown_node(&node, &span),
            }
        }
    }

    fn skip_unreadable_steps(&mut self, span: &Range<usize>) {
        let words = self
            .reader
            .source_of(span)
            .split(|c: char| !c.is_alphanumeric() && c != '_');
        self.excused_names.extend(words.map(str::to_lowercase));
        self.knows_state = false;
    }

    fn check_step(&mut self, spanned: &mut SpannedStep) {
        if let Some(span) = &spanned.unreadable_before {
            self.skip_unreadable_steps(span);
        }

        let span = spanned.span.clone();
        // A step that must be refused may be wrong.
        let may_be_wrong = spanned.step.refused.is_some();
        self.check_referenced_nodes(spanned);

        if self.knows_state && waits_for_learner(&spanned.step) {
            self.since_wait = Some(self.run.after_any_action());
        }

        for (condition, span) in spanned.step.holds.iter().zip(&spanned.text_spans.holds) {
            self.check_condition(condition, span);
            self.assume_condition_holds(condition);
        }

        match &mut spanned.step.kind {
            StepKind::Do(commands) | StepKind::Together(commands) => {
                for (command, span) in commands.iter().zip(&spanned.spans) {
                    if !may_be_wrong {
                        self.check_command(command, span, spanned.step.may_fail);
                    } else if commands.len() > 1 {
                        // Only one of them must be refused.
                        self.simulate_command(command, true);
                    }
                }
            }
            StepKind::Sql(query) => {
                let node_span = spanned.spans.first().unwrap_or(&span);
                let session_span = spanned.spans.get(1).unwrap_or(&span);
                if let Sql {
                    node,
                    session: Some(session),
                    ..
                } = &mut query.sql
                    && !(may_be_wrong && spanned.names_node)
                {
                    self.open_session_or_fill_in_node(node, session, spanned.names_node, session_span);
                }

                // The error may be the one with which the server has ended the session.
                let may_end_session = query.expected.error.is_some() || spanned.step.may_fail;
                if may_end_session && let Some(session) = &query.sql.session {
                    self.closed.insert(session.clone());
                }
                if !spanned.has_name {
                    spanned.step.name = steps::default_step_name(&StepKind::Sql(query.clone()));
                }

                if !may_be_wrong {
                    self.check_node_exists(&query.sql.node, node_span, spanned.step.may_fail);
                    for run in self.runs() {
                        run.simulate_sql(&query.sql);
                    }
                }
            }
            StepKind::Wait { condition, .. } => {
                self.check_condition(condition, &span);
                self.assume_condition_holds(condition);
                if !spanned.has_within {
                    self.reader.warning(
                        span,
                        "a wait without a deadline: add within = \"10s\", or however long it may take",
                    );
                }
            }
            StepKind::Expect { condition, .. } => {
                self.check_condition(condition, &span);
                self.assume_condition_holds(condition);
            }
            StepKind::Goal { conditions, .. } => {
                for (condition, span) in conditions.iter().zip(&spanned.spans) {
                    self.check_condition(condition, span);
                    self.assume_condition_holds(condition);
                }
            }
            StepKind::Say(_)
            | StepKind::Observe(_)
            | StepKind::Ask(_)
            | StepKind::Reveal(_)
            | StepKind::Pause(_)
            | StepKind::Task(_) => {}
        }

        self.check_goal_parts(spanned);
        self.warn_of_likely_failure(spanned);
    }

    fn warn_of_likely_failure(&mut self, spanned: &SpannedStep) {
        self.commit_setup.apply(&spanned.step);
        if self.knows_state
            && let Some(why) = likely_failures::explain(&spanned.step, &self.run, &self.commit_setup, self.has_verified)
        {
            self.reader.warning(spanned.span.clone(), why);
            // Later steps may fail for the same reason.
            self.commit_setup = CommitSetup::default();
        }
        self.has_verified = likely_failures::has_verified_after(&spanned.step, self.has_verified);
    }

    /// Checks a goal's queries and test, what it forbids, the target state of a "Your turn", and their feedback.
    fn check_goal_parts(&mut self, SpannedStep { step, text_spans, .. }: &SpannedStep) {
        let queries = step
            .queries
            .iter()
            .chain(step.feedback.iter().filter_map(Feedback::query));
        for (query, span) in queries.zip(&text_spans.queries) {
            self.check_node_exists(&query.node, span, true);
        }

        for (experiment, span) in step.experiments.iter().zip(&text_spans.experiments) {
            for node in experiment.nodes() {
                self.check_node_exists(node, span, true);
            }
            if let Experiment::Fault { index, .. } = experiment {
                self.check_fault_test(&step.fault_tests[*index], span);
            }
            if experiment.is_restart() && self.header.topology.patroni.is_some() {
                let why = "under Patroni, a test can't restart servers: remove this experiment";
                self.reader.error(span.clone(), why);
            }
        }

        let feedback_conditions = step.feedback.iter().flat_map(|entry| &entry.when);
        let conditions = step.done.iter().chain(&step.forbidden).chain(feedback_conditions);
        for (condition, span) in conditions.zip(&text_spans.conditions) {
            self.check_condition(condition, span);
        }

        for condition in &step.done {
            self.assume_condition_holds(condition);
        }

        self.run.has_waited |= !step.queries.is_empty();
    }

    /// Whether its commands are accepted depends on the learner's repair, so only the names are checked.
    fn check_fault_test(&mut self, test: &FaultTest, span: &Range<usize>) {
        let named = test.commands().flat_map(|command| command.facts().names);
        for node in named.chain(test.queries.iter().map(|query| query.node.clone())) {
            if !self.run.lab.first_group().is_etcd(&node) {
                self.check_node_exists(&node, span, true);
            }
        }
        for condition in &test.conditions {
            self.check_condition(condition, span);
        }
    }

    fn open_session_or_fill_in_node(
        &mut self,
        node: &mut NodeName,
        session: &NodeName,
        step_names_node: bool,
        span: &Range<usize>,
    ) {
        match (self.sessions.get(session), step_names_node) {
            (None, true) => {
                self.sessions.insert(session.clone(), node.clone());
            }
            (None, false) if self.excused_names.contains(session.as_str()) => {}
            (None, false) => {
                let hint = match closest_spelling(session.as_str(), self.sessions.keys().map(NodeName::as_str)) {
                    Some(near) => format!("did you mean `{near}`?"),
                    None => "its first step must name a node: on = \"p\"".to_owned(),
                };
                self.reader.error(
                    span.clone(),
                    format!("session {session} is used before it is opened; {hint}"),
                );

                // One diagnostic is enough: assume from here on that it is on the primary.
                if let Some(primary) = self.header.topology.primary() {
                    node.clone_from(primary);
                    self.sessions.insert(session.clone(), primary.clone());
                }
            }
            (Some(session_node), false) => node.clone_from(session_node),
            (Some(_), true) => self.check_session_node(node, session, span),
        }
    }

    /// Records that the session is on this node, or reports that it is still on another one. A session stays on its
    /// node until the server or the lesson ends it.
    fn check_session_node(&mut self, node: &NodeName, session: &NodeName, span: &Range<usize>) {
        let closed = self.closed.remove(session);
        match self.sessions.get(session) {
            Some(at) if at != node && !node.is_primary_alias() && self.run.is_certainly_running(at) && !closed => {
                self.reader
                    .error(span.clone(), format!("session {session} is on {at}, not on {node}"));
            }
            _ => {
                self.sessions.insert(session.clone(), node.clone());
            }
        }
    }

    fn check_condition(&mut self, condition: &Condition, span: &Range<usize>) {
        if let Some(why) = condition
            .why_always_true_or_false()
            .or_else(|| self.condition_group_error(condition))
        {
            self.reader.error(span.clone(), why);
        }

        let node = condition.node().map(NodeName::as_str);
        for name in node.into_iter().chain(condition.expected_primary_name()) {
            if !self.has_ever_had_node(name) {
                self.report_unknown_node(name, span);
            }
        }

        if let Some(session) = condition.session_argument() {
            if !self.sessions.contains_key(session) && !self.excused_names.contains(session.as_str()) {
                let name_span = self.reader.span_of_word_within(span, session.as_str());
                self.reader
                    .error(name_span, format!("session {session} is queried before it is opened"));
            } else if condition.expected_word() == Some("closed") {
                self.closed.insert(session.clone());
            }
        }
    }

    /// What is wrong with the group that a condition names, or doesn't name.
    fn condition_group_error(&self, condition: &Condition) -> Option<String> {
        let groups = self.header.topology.groups();
        let names: Vec<&str> = if groups.len() > 1 {
            groups.iter().flatten().map(NodeName::as_str).collect()
        } else {
            Vec::new()
        };
        let quantity = condition.quantity_name();

        match condition.group().map(NodeName::as_str) {
            Some(_) if names.is_empty() => Some(format!("`{quantity}` takes no node")),
            Some(name) if !names.contains(&name) => {
                Some(format!("there is no group {name}; the groups are {}", names.join(", ")))
            }
            None if condition.needs_group_name() && !names.is_empty() => {
                let choices: Vec<String> = names.iter().map(|name| format!("`{quantity}({name})`")).collect();
                Some(format!("name the group: {}", choices.join(" or ")))
            }
            _ => None,
        }
    }

    fn report_unknown_node(&mut self, node: &str, span: &Range<usize>) {
        let is_first_mention = self.excused_names.insert(node.to_owned());
        if !is_first_mention || !self.header.is_complete {
            return;
        }

        let name_span = self.reader.span_of_word_within(span, node);
        let names: Vec<&str> = self.run.node_names().map(NodeName::as_str).collect();
        let list = names.join(", ");
        let message = if node == NodeName::PRIMARY_ALIAS {
            SEVERAL_PRIMARIES.to_owned()
        } else if self.has_ever_had_node(node) {
            format!("there is no longer a node {node}; the nodes are {list}")
        } else {
            let advice = advise_on_unknown_node(node, names.into_iter());
            format!("there is no node {node:.40}; the nodes are {list}{advice}")
        };
        self.reader.error(name_span, message);
    }

    /// Reports a node that doesn't exist now. A step that `may_fail` may name a node that was removed.
    fn check_node_exists(&mut self, node: &NodeName, span: &Range<usize>, may_fail: bool) {
        let gone = may_fail && self.run.all_nodes.contains(node);
        if !gone && !self.has_node(node) {
            self.report_unknown_node(node.as_str(), span);
        }
    }

    fn check_command(&mut self, command: &Command, span: &Range<usize>, may_fail: bool) {
        let mut names = command.facts().names;
        if command.facts().crosses_groups {
            names.retain(|name| !self.run.lab.first_group().is_etcd(name));
        }
        for node in &names {
            self.check_node_exists(node, span, may_fail);
        }
        if !names.iter().all(|node| self.has_node(node)) {
            // A step that may fail can name a removed node without being wrong.
            self.knows_state &= may_fail;
            return;
        }

        if self.knows_state
            && !may_fail
            && let Some(why) = refusal::reason_if_certainly_refused(&self.run, command)
        {
            let is_refused_whatever_learner_did = self
                .since_wait
                .as_ref()
                .is_none_or(|run| refusal::reason_if_certainly_refused(run, command).is_some());
            if is_refused_whatever_learner_did {
                self.reader.error(span.clone(), why);
                return;
            }

            self.reader.warning(
                span.clone(),
                format!("refused unless the learner acts while the lesson waits: {why}"),
            );
        } else if self.knows_state
            && !may_fail
            && let Some(command) = self.run.resolve_primary(command)
            && let Some(why) = likely_failures::explain_command(&command, &self.run)
        {
            self.reader.warning(span.clone(), why);
        }

        if *command == Command::HEAL && self.knows_state && self.run.is_fault_free() {
            self.reader.warning(span.clone(), "there is no fault to heal here");
        }

        if let Some(Sql {
            node,
            session: Some(session),
            ..
        }) = command.sql()
        {
            self.check_session_node(node, session, span);
        }

        if *command == Command::RESET {
            self.sessions.clear();
            self.closed.clear();
            self.since_wait = None;
        }

        self.simulate_command(command, may_fail);
    }
}
