//! Turns a file into the model's values: head, settings and writer here, the rest in `cluster` and `edition`. The
//! format: docs/reference/scenario-format.md.

use std::collections::{BTreeMap, BTreeSet};

use replab_cluster::command::SettingContext;
use replab_data::nodes::topology::Topology;
use replab_data::settings::is_setting_allowed;
use replab_data::work::writer::{Rate, WriterPlan};
use replab_lesson::script::{Drill, ScriptFile, Step};

use crate::drill::{self, TaskAdditions};
use crate::edition::{self, Edition};
use crate::table::{SpannedText, TomlTable, scalar_as_setting_text, span_without_quotes};
use crate::tree::FileReader;
use crate::vars::{self, Vars};
use crate::{
    Consent, Diagnostics, Scenario, cluster, fields, flow, is_trusted, markdown, recipes, settings, student_copy,
};

/// What a lesson is read for. A valid lesson gives the same result for both.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Purpose {
    PlayOrCheck,
    /// A built-in lesson's commands aren't validated, because that takes half of the time.
    List,
}

/// Reads a lesson with the steps of this edition; None if there is an error. The diagnostics cover the steps of all
/// editions: of every PostgreSQL version and of every built-in solution.
pub(crate) fn parse_scenario(
    name: &str,
    source: &str,
    edition: Edition,
    consent: Consent,
    purpose: Purpose,
) -> (Option<Scenario>, Diagnostics) {
    let is_trusted = is_trusted(source);
    let source = &*student_copy::variants::decode(source);

    let mut reader = FileReader::new(name, source);
    reader.allows_shell = is_trusted || consent == Consent::Given;
    reader.validates_commands = !is_trusted || purpose == Purpose::PlayOrCheck;

    let tree = reader.parse_and_check_toml(&fields::LESSON);
    let lesson = tree.and_then(|tree| {
        let file = TomlTable {
            source,
            fields: &tree,
            heading: 0..0,
        };
        let (mut lesson, uses) = read_lesson(&mut reader, name, &file, edition)?;

        for script in lesson.by_version.values_mut().chain([&mut lesson.script]) {
            script.limits_learner_sql = !is_trusted && uses.limits_learner_sql(consent);
            script.has_consent = script.limits_learner_sql && consent == Consent::Given;
        }
        Some(lesson)
    });
    reader.finish(lesson)
}

/// What a lesson's steps run, in all its editions.
#[derive(Default)]
struct Uses {
    sql: bool,
    shell_in_solution: bool,
    shell_elsewhere: bool,
}

impl Uses {
    fn add(&mut self, step: &Step) {
        self.sql |= step.has_own_sql();
        self.shell_in_solution |= step.runs_shell() && step.is_solution;
        self.shell_elsewhere |= step.runs_shell() && !step.is_solution;
    }

    /// Whether the learner's SQL runs with limited rights, as it does in a lesson with SQL of its own. Consent lifts
    /// the limit, unless only a solution uses the shell: students play such a lesson without consent, and their teacher
    /// must see what they will see.
    fn limits_learner_sql(&self, consent: Consent) -> bool {
        let is_only_for_solution = self.shell_in_solution && !self.shell_elsewhere;
        self.sql && (consent == Consent::Withheld || is_only_for_solution)
    }
}

pub(crate) fn parse_topology(name: &str, source: &str) -> Result<Topology, Diagnostics> {
    let mut reader = FileReader::new(name, source);
    let topology = reader.parse_and_check_toml(&fields::TOPOLOGY).map(|tree| {
        let file = TomlTable {
            source,
            fields: &tree,
            heading: 0..0,
        };
        let topology = cluster::read_explicit_topology(&mut reader, &file);
        if topology.nodes.is_empty() && !reader.has_errors() {
            reader.error(0..0, "a topology needs at least one [[node]]");
        }

        add_settings_to_topology(&mut reader, &file, topology)
    });

    let (topology, diagnostics) = reader.finish(topology);
    topology.ok_or(diagnostics)
}

fn read_lesson(
    reader: &mut FileReader<'_>,
    name: &str,
    file: &TomlTable<'_>,
    requested: Edition,
) -> Option<(Scenario, Uses)> {
    let topology = cluster::read_topology(reader, file);
    let topology = add_settings_to_topology(reader, file, topology);
    let vars = vars::read(reader, file);

    let steps = file.tables("step");
    markdown::check_steps(reader, &steps);

    let is_student_copy = file.has(student_copy::FIELD);
    let variants = drill::read_variants(reader, file, &steps);

    let text_of = |field| file.text(field).map_or(String::new(), |value| value.text);
    let title = text_of("title");
    let summary = text_of("summary");
    let level = text_of("level");
    if let Some(SpannedText { text, span }) = file.text("title")
        && text.trim().is_empty()
    {
        reader.warning(span, "the title is empty");
    }

    let closing = recipes::ClosingRecipes::read(reader, file);
    let mut step_reader = StepReader {
        header: flow::LessonHeader::new(reader, file, &topology),
        vars,
        requested,
        is_student_copy,
        uses: Uses {
            sql: file.flag(student_copy::SQL_FIELD),
            ..Uses::default()
        },
    };

    // Every variant is validated, not only the one that is drawn.
    let mut all = Vec::new();
    for variant in &variants {
        let additions = variant.task_additions(&variants);
        all.push(step_reader.read(reader, &variant.merge_steps(&steps), Some(additions)));
    }
    let mut drill = None;
    if variants.is_empty() {
        all.push(step_reader.read(reader, &steps, None));
    } else {
        drill = Some(Drill {
            seed: requested.seed,
            shown_order: Vec::new(),
            variants: variants.iter().map(|variant| variant.name.clone()).collect(),
        });
    }
    let drawn = all.swap_remove(Drill::index_for_seed(requested.seed, all.len()));
    let uses = step_reader.uses;

    let mut scripts = BTreeMap::new();
    for (major, mut steps) in drawn.by_major {
        closing.append_to(&mut steps);
        let script = ScriptFile {
            is_student_copy,
            drill: drill.clone(),
            ..ScriptFile::new(name, &title, &summary, steps)
        };
        scripts.insert(major, script);
    }

    if steps.is_empty() && !reader.has_errors() {
        reader.error(0..0, "a lesson without a [[step]] shows nothing");
    }

    let lesson = Scenario {
        by_version: scripts
            .clone()
            .into_iter()
            .filter(|(major, _)| drawn.majors.contains(major))
            .collect(),
        script: scripts.remove(&requested.major)?,
        topology,
        writer: read_writer_plan(file),
        level,
        minutes: file.number("minutes"),
        requires: file.number("requires"),
        solutions: drawn.solutions,
        has_own_sql: uses.sql,
    };
    Some((lesson, uses))
}

/// Reads the steps of a lesson, or those of one variant of a drill.
struct StepReader<'a> {
    header: flow::LessonHeader<'a>,
    vars: Vars,
    requested: Edition,
    is_student_copy: bool,
    uses: Uses,
}

/// The result of [`StepReader::read`].
struct ReadSteps {
    /// The steps with the requested solution, for each major version of PostgreSQL that was read.
    by_major: BTreeMap<u32, Vec<Step>>,
    /// The major versions at which the steps change.
    majors: BTreeSet<u32>,
    /// How many built-in solutions there are.
    solutions: u32,
}

impl StepReader<'_> {
    /// Parses and validates all editions of these steps.
    fn read(
        &mut self,
        reader: &mut FileReader<'_>,
        tables: &[TomlTable<'_>],
        additions: Option<TaskAdditions>,
    ) -> ReadSteps {
        let majors = edition::majors_where_steps_differ(reader, tables);
        let solutions = edition::solution_count(reader, tables, self.is_student_copy);
        let editions = self.requested.all_editions_self_first(&majors, solutions);

        let mut by_major = BTreeMap::new();
        for (edition, mut steps) in edition::read_steps_per_edition(reader, tables, &self.vars, editions, additions) {
            flow::check(reader, &self.header, &mut steps);
            for spanned in &steps {
                self.uses.add(&spanned.step);
            }
            if edition.solution == self.requested.solution {
                by_major.insert(edition.major, steps.into_iter().map(|spanned| spanned.step).collect());
            }
        }
        ReadSteps {
            by_major,
            majors,
            solutions,
        }
    }
}

/// Adds the file's `[settings]` to its cluster, and checks them.
fn add_settings_to_topology(reader: &mut FileReader<'_>, file: &TomlTable<'_>, topology: Topology) -> Topology {
    let Some(given) = file.table("settings") else {
        return topology;
    };

    let topology = Topology {
        settings: given.scalar_fields_as_text(),
        ..topology
    };
    let too_low = topology.too_low_settings();
    for (key, value) in given.fields {
        let name = key.get_ref();
        let span = span_without_quotes(file.source, value.span());
        // Any other kind of value was already reported by `check_shape`.
        let Some(value) = scalar_as_setting_text(value.get_ref()) else {
            continue;
        };
        if reader.is_error_limit_reached() && !is_setting_allowed(name) {
            reader.count_omitted_diagnostic();
        } else if let Err(why) = settings::check_name(name, reader.allows_shell) {
            reader.error(key.span(), why);
        } else if value.contains('\n') {
            reader.error(span.clone(), "a setting's value must be on one line");
        } else if let Err((severity, why)) = settings::check_value(name, &value, SettingContext::Start) {
            reader.report(span.clone(), why, severity);
        }

        // The second condition skips a value that no server accepts, because that was reported above.
        if let Some(low) = too_low.iter().find(|low| low.setting.eq_ignore_ascii_case(name))
            && settings::check_value(name, &low.value.to_string(), SettingContext::Start).is_ok()
        {
            reader.error(span, low.to_string());
        }
    }
    topology
}

pub(crate) fn read_writer_plan(file: &TomlTable<'_>) -> WriterPlan {
    let mut plan = WriterPlan::default();
    let Some(writer) = file.table("writer") else {
        return plan;
    };

    plan.paused = writer.flag("paused");
    plan.clients = writer.number("clients").unwrap_or(plan.clients);
    if writer.has("rate") {
        plan.rate = writer.number("rate").map_or(Rate::Max, Rate::PerSecond);
    }
    if let Some(level) = writer.text("commit") {
        plan.level = level.text.parse().ok();
    }
    plan
}
