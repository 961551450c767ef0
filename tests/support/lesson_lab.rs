//! A lesson in a lab without servers.

use replab_cluster::effect::Effect;
use replab_data::action::Action;
use replab_data::experiment::Experiment;
use replab_data::goal_query::QueryRun;
use replab_data::nodes::sample::{NodeObservation, NodeState, Observation};
use replab_data::nodes::sql_result::SqlResult;
use replab_data::nodes::topology::Topology;
use replab_data::outcome::{OpOutcome, OpOutput};
use replab_data::work::writer::WriterPlan;
use replab_data::{NodeName, OpId, Stamp};
use replab_lab::messages::{LabConfig, Msg};
use replab_lab::update;
use replab_lesson::playback::Playback;
use replab_lesson::script::{Script, ScriptFile};

use super::simulated::brought_up;

/// A simulated lab: time advances with each message, and effects are collected.
pub struct Lab {
    pub model: replab_lab::Lab,
    pub at: u64,
    pub actions: Vec<(OpId, Action)>,
    pub queries: Vec<QueryRun>,
    pub experiments: Vec<(QueryRun, Experiment)>,
    pub closed: bool,
    /// All that came in, as a recording has it.
    pub text: Vec<(Stamp, Msg)>,
}

pub fn name(text: &str) -> NodeName {
    text.parse().unwrap()
}

impl Lab {
    pub fn live(steps: &str, by_hand: bool) -> Self {
        Self::of_file(&format!("title = \"T\"\nsummary = \"S\"\n{steps}"), by_hand)
    }

    pub fn of_file(text: &str, by_hand: bool) -> Self {
        let script = replab_scenario::parse("test", text)
            .unwrap_or_else(|e| panic!("{e}"))
            .script;
        Self::of_script(script, by_hand)
    }

    pub fn of_script(script: ScriptFile, by_hand: bool) -> Self {
        let opening = LabConfig {
            lab: "lab".into(),
            runtime: "fake".into(),
            source: String::new(),
            topology: Topology::primary_with_standbys(1),
            script: Some(ScriptFile {
                interactive: by_hand,
                ..script
            }),
            read_only: false,
            writer: WriterPlan::default(),
            readers: None,
            disk_floor: 0,
            dump_directory: None,
            old_rules: None,
        };

        let mut lab = Self {
            model: replab_lab::Lab::default(),
            at: 0,
            actions: Vec::new(),
            queries: Vec::new(),
            experiments: Vec::new(),
            closed: false,
            text: Vec::new(),
        };
        lab.msg(Msg::Open(Box::new(opening)));
        lab.actions.clear();
        lab.up(0);
        lab
    }

    /// The nodes run, and startup or a reset with that number is done.
    pub fn up(&mut self, id: u64) {
        for node in ["p", "s1"] {
            self.msg(Msg::Observed(Observation::Node(
                name(node),
                NodeObservation::State(NodeState::Running),
            )));
        }
        self.done(OpId(id), Ok(brought_up([7])));
    }

    /// The reset that was asked for last is done.
    pub fn complete_reset(&mut self) {
        let (id, action) = self.actions.pop().expect("a reset in progress");
        assert!(matches!(action, Action::Reset(_)), "{action:?}");
        self.up(id.0);
    }

    /// Freezes a node from outside the lesson.
    pub fn frozen(&mut self, node: &str) {
        self.msg(Msg::Observed(Observation::Node(
            name(node),
            NodeObservation::State(NodeState::Frozen),
        )));
    }

    pub fn msg(&mut self, msg: Msg) {
        self.at += 1_000;
        self.text.push((Stamp(self.at), msg.clone()));
        for effect in update(&mut self.model, Stamp(self.at), msg) {
            match effect {
                Effect::Run(id, action) => self.actions.push((id, action)),
                Effect::Query(run, _) | Effect::CheckConfigFiles(run, _) => self.queries.push(run),
                Effect::SaveBaseline(run, _) => self.msg(Msg::Tested(run, Ok(()))),
                Effect::Experiment(run, request) => self.experiments.push((run, request.experiment)),
                Effect::CloseSql => self.closed = true,
                _ => {}
            }
        }
    }

    pub fn wait_ms(&mut self, ms: u64) {
        self.at += ms * 1_000;
        self.msg(Msg::Tick);
    }

    /// Waits with periodic clock ticks.
    pub fn wait(&mut self, ms: u64) {
        (0..5).for_each(|_| self.wait_ms(ms / 5));
    }

    pub fn key(&mut self, key: Playback) {
        self.msg(Msg::Play(key));
    }

    pub fn done(&mut self, id: OpId, result: Result<OpOutput, String>) {
        self.msg(Msg::Done(
            id,
            OpOutcome {
                result: result.map_err(Into::into),
                steps: Vec::new(),
            },
        ));
    }

    /// Answers the last action, which must be SQL.
    pub fn answer(&mut self, result: SqlResult) -> Action {
        let (id, action) = self.actions.pop().expect("an action in progress");
        assert!(matches!(action, Action::Sql { .. }), "{action:?}");
        self.done(id, Ok(OpOutput::Sql(result)));
        action
    }

    pub fn script(&self) -> &Script {
        self.model.script().unwrap()
    }

    pub fn details(&self) -> Vec<&str> {
        self.script()
            .playback
            .results
            .iter()
            .map(|r| r.detail.as_str())
            .collect()
    }
}
