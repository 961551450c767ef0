//! The specification of a lab: its topology, its host requirements, and the lesson, chaos run or program that it
//! serves.

use std::collections::BTreeMap;
use std::path::PathBuf;

use replab_cluster::work::dumps::DumpDirectory;
use replab_cluster::work::reader_plan::ReaderPlan;
use replab_data::nodes::topology::Topology;
use replab_data::work::writer::WriterPlan;
use replab_lab::messages::LabConfig;
use replab_lesson::script::{ScreenWait, ScriptFile};
use replab_runtime::dumps;
use replab_runtime::hash::{FNV_BASIS, fnv};
use replab_scenario::{Edition, LoadError, SHIPPED, Scenario};

use crate::app::chaos;
use crate::app::exam::{self, testdb};
use crate::app::headless::RunMode;
use crate::app::homework::AutomaticHandIns;
use crate::app::lesson_file::LessonFile;
use crate::app::recorder::RecordingTarget;
use crate::app::setup::{RuntimeInfo, RuntimeNeeds};
use crate::app::{paths, progress};
use crate::cli::GlobalOptions;

pub(super) struct LabSpec {
    pub topology: Topology,
    pub needs: RuntimeNeeds,
    /// For a lesson whose steps depend on the PostgreSQL version: the script from each of these major versions on.
    pub by_version: BTreeMap<u32, ScriptFile>,
    pub script: Option<ScriptFile>,
    /// None unless it is a lesson from a file.
    pub file: Option<LessonFile>,
    /// How long a text waits for its screen if nobody is reading it, at least.
    pub screen_wait: ScreenWait,
    pub writer: WriterPlan,
    pub readers: Option<ReaderPlan>,
    pub purpose: Purpose,
    /// Where the lab is recorded, if the options don't decide that.
    pub recording: Option<RecordingTarget>,
}

pub(super) enum Purpose {
    /// A sandbox or a lesson.
    Learning,
    Chaos(chaos::ChaosOptions),
    /// The lab is the database of this test run, and ends with it.
    Test(Box<testdb::TestRun>),
    /// The lab serves one exam and ends with it.
    Exam(Box<exam::Exam>),
}

impl LabSpec {
    pub(super) fn sandbox(topology: Topology) -> Self {
        Self {
            needs: RuntimeNeeds {
                min_version: topology.min_postgres_major(),
                links: topology.needs_relays(),
                patroni: topology.patroni,
                ..RuntimeNeeds::default()
            },
            topology,
            by_version: BTreeMap::new(),
            script: None,
            file: None,
            screen_wait: ScreenWait::None,
            writer: WriterPlan::default(),
            readers: None,
            purpose: Purpose::Learning,
            recording: None,
        }
    }

    /// A lab whose own clients don't write.
    pub(super) fn for_program(topology: Topology, purpose: Purpose) -> Self {
        Self {
            writer: WriterPlan {
                paused: true,
                ..WriterPlan::default()
            },
            purpose,
            ..Self::sandbox(topology)
        }
    }

    /// A lesson for a learner.
    pub(super) fn lesson(common: &GlobalOptions, name: &str) -> Result<Self, LoadError> {
        let edition = Edition {
            seed: draw_seed(common, name, None)?,
            ..Edition::default()
        };
        Self::lesson_edition(common, name, edition)
    }

    /// A lesson with this built-in solution and this seed. Its version of PostgreSQL is chosen later.
    pub(super) fn lesson_edition(common: &GlobalOptions, name: &str, edition: Edition) -> Result<Self, LoadError> {
        let scenario = replab_scenario::load_with(name, edition, common.consent())?;
        if edition.solution > scenario.solutions.max(1) {
            return Err(LoadError::NoSuchSolution {
                name: scenario.script.name,
                solutions: scenario.solutions,
            });
        }

        if common.read_only {
            return Err(LoadError::ReadOnly(scenario.script.name));
        }

        let is_shipped = SHIPPED.iter().any(|(name, _)| *name == scenario.script.name);
        let file = (!is_shipped).then(|| LessonFile {
            path: scenario.script.name.clone(),
            edition,
            topology: scenario.topology.clone(),
            writer: scenario.writer.clone(),
        });
        Ok(Self {
            by_version: scenario.by_version.clone(),
            file,
            ..Self::from_scenario(scenario)
        })
    }

    fn from_scenario(scenario: Scenario) -> Self {
        let Scenario {
            topology,
            script,
            writer,
            requires,
            ..
        } = scenario;
        let links = script.needs_link_relays(&topology);
        let cpu_limits = script.needs_cpu_shares();
        let min_version = requires.max(topology.min_postgres_major());
        let needs = RuntimeNeeds {
            min_version,
            links,
            cpu_limits,
            patroni: topology.patroni,
            ..RuntimeNeeds::default()
        };

        Self {
            needs,
            script: Some(script),
            writer,
            ..Self::sandbox(topology)
        }
    }

    /// A scenario generated by replab itself.
    pub(super) fn from_generated_scenario(name: &str, text: &str) -> color_eyre::Result<Self> {
        Ok(Self::from_scenario(replab_scenario::parse(name, text)?))
    }

    /// The lesson's edition for this PostgreSQL major version.
    pub(super) fn script_for(&self, major: u32) -> Option<ScriptFile> {
        let edition = self
            .by_version
            .range(..=major)
            .next_back()
            .or(self.by_version.first_key_value());
        let mut script = edition.map(|(_, script)| script).or(self.script.as_ref()).cloned()?;
        shuffle_causes(&mut script);
        Some(script)
    }

    /// The lab's configuration for this PostgreSQL major version.
    pub(super) fn to_lab_config(
        &self,
        common: &GlobalOptions,
        info: &RuntimeInfo,
        major: u32,
        mode: &RunMode,
    ) -> LabConfig {
        let mut script = self.script_for(major);
        if let Some(script) = &mut script {
            script.interactive = !mode.headless;
            script.has_presenter = script.interactive && mode.class.is_some() && !script.is_homework();

            // A user can go back to the texts that a jump has passed, and a recording or an HTML report can be published.
            let has_player = |report: &PathBuf| report.extension().is_some_and(|end| end.eq_ignore_ascii_case("html"));
            let keeps_screens = script.interactive || common.record.is_some() || mode.reports.iter().any(has_player);
            if keeps_screens {
                script.screen_wait = self.screen_wait.max(ScreenWait::UpToDate);
            }
        }

        LabConfig {
            lab: info.lab.clone(),
            runtime: info.kind.to_owned(),
            source: info.source.clone(),
            topology: self.topology.clone(),
            script,
            read_only: common.read_only,
            writer: self.writer.clone(),
            readers: self.readers.clone(),
            disk_floor: common.disk_floor,
            dump_directory: paths::dumps_dir().ok().map(|directory| DumpDirectory {
                path: dumps::abbreviate(&directory),
                is_throwaway: !matches!(self.purpose, Purpose::Learning),
            }),
            old_rules: None,
        }
    }
}

/// Shuffles a drill's choices, so that the seed doesn't give the answer away. A class with one seed gets one order.
fn shuffle_causes(script: &mut ScriptFile) {
    let Some(drill) = &script.drill else { return };
    let order_seed = fnv(FNV_BASIS, format!("{} {}", drill.seed, script.title).as_bytes());

    let mut order: Vec<usize> = (0..drill.variants.len()).collect();
    fastrand::Rng::with_seed(order_seed).shuffle(&mut order);
    script.show_causes_in_order(&order);
}

/// A drill's seed: that of the course, or of the student's unfinished attempt. Otherwise it is one of those that
/// suit the learner's progress. `student` is the value of `--name`.
pub(super) fn draw_seed(common: &GlobalOptions, name: &str, student: Option<&str>) -> Result<u64, LoadError> {
    let script = replab_scenario::load_with(name, Edition::default(), common.consent())?.script;
    if script.drill.is_none() {
        return Ok(Edition::default().seed);
    }

    // Invalid variables are reported when the lab opens.
    let automatic = AutomaticHandIns::from_environment().ok().flatten();
    let student = student.or(automatic.as_ref().map(|hand_ins| hand_ins.student.as_str()));

    let course = common.open_course()?;
    let saved = progress::saved_progress_of(&script, &course);
    let mut bookmarks = saved
        .bookmarks_of(&script, &course)
        .into_iter()
        .map(|attempt| &attempt.bookmark);
    let unfinished = bookmarks.find(|bookmark| bookmark.student() == student);
    if let Some(seed) = course.seed_of(&script.name).or_else(|| unfinished?.seed) {
        return Ok(seed);
    }

    Ok(fastrand::choice(saved.seeds_to_draw(&script, &course)).unwrap_or(Edition::default().seed))
}

#[cfg(test)]
mod tests {
    use replab_lesson::script::Script;

    use super::*;

    #[test]
    fn the_seed_is_no_better_a_guess_than_any_other_choice() {
        let mut lucky_guesses = 0;
        for drill in ["72", "73", "74", "75"] {
            for seed in 1..=6 {
                let edition = Edition {
                    seed,
                    ..Edition::default()
                };
                let original = replab_scenario::load_for_edition(drill, edition).unwrap().script;
                let mut played = original.clone();
                shuffle_causes(&mut played);

                let question = played.question_at_step(played.goal_step_of_task(0) + 1).unwrap();
                lucky_guesses += u32::from(question.answer as u64 + 1 == seed);
                let mut played = Script::from(played);
                played.restore_order_of_causes();
                assert_eq!(played.file, original);
            }
        }

        // By chance, 4 of the 24 would be right.
        assert!(lucky_guesses <= 8, "{lucky_guesses}");
    }
}
