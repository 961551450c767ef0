//! `replab exam`: opens a lab for a program, prints the result of each trial, and writes the reports.

pub(crate) mod args;
pub(super) mod examiner;
pub(super) mod schema;
pub(crate) mod testdb;

use std::io;

use color_eyre::eyre::{Result, WrapErr as _};
use replab_data::nodes::topology::Topology;
use replab_data::work::exam::{Grade, Trial};
use replab_exam::report::{HEAD, render_exam_report, summary, trial_row_cells};
use replab_exam::{ExamReport, TrialReport, plan_trials_with_pauses};
use replab_report::ReportFormat;
use tokio::sync::watch;
use tokio_util::task::AbortOnDropHandle;

use self::examiner::{ExamOptions, LabHandle};
use self::schema::Schema;
use crate::app::headless::RunMode;
use crate::app::print::{print, print_message};
use crate::app::signals::ShutdownSignal;
use crate::app::{LabSpec, Purpose, is_interactive_terminal, open_and_run_lab, paths, reports, resolve_topology};
use crate::cli::{ExamArgs, GlobalOptions, exit};

/// The column at which the table's explanations wrap.
const WIDTH: usize = 76;

/// An exam that waits for its lab.
pub(crate) struct Exam {
    options: ExamOptions,
    report: watch::Sender<ExamReport>,
    /// Whether each result is printed as it comes.
    print_results: bool,
}

impl Exam {
    /// Starts the trials. The lab closes when they finish, or on a signal.
    pub(crate) fn spawn_trials(self, cluster: LabHandle, signal: ShutdownSignal) -> ShutdownSignal {
        let Self {
            options,
            report,
            print_results,
        } = self;

        let trials = AbortOnDropHandle::new(tokio::spawn(async move {
            let on_result = |trial| {
                report.send_modify(|report| {
                    report.postgres.clone_from(&cluster.lab().shared.postgres);
                    if print_results {
                        let _ = print_trial(report.trials.len(), &trial);
                    }
                    report.trials.push(trial);
                });
            };
            let Err(abort) = examiner::run_all_trials(&cluster, &options, on_result).await else {
                return exit::OK;
            };

            report.send_modify(|report| report.error = Some(abort.to_string()));
            abort.exit_code()
        }));

        Box::pin(async {
            tokio::select! {
                code = signal => code,
                code = trials => code.unwrap_or(exit::ENGINE),
            }
        })
    }
}

/// Runs an exam, and returns the exit code: 1 if a trial failed or is inconclusive, 2 if the program can't be examined.
pub(crate) async fn run(common: &GlobalOptions, args: ExamArgs) -> Result<u8> {
    let topology = match args.masters {
        Some(masters) => Topology::with_primaries(masters.into(), 0),
        None => resolve_topology(args.topology.as_deref(), 2)?,
    };
    let plan = plan_trials_with_pauses(args.seed, &args.only);
    let schema = args.schema.as_deref().map(Schema::read).transpose()?;
    let check = args.check.as_deref().map(examiner::read_check).transpose()?;
    let planned = plan.len();

    let (report, result) = watch::channel(ExamReport {
        replab_exam: 1,
        program: args.argv[0].clone(),
        seed: args.seed,
        recover_ms: args.limits.recover.as_millis() as u64,
        strict: args.strict,
        warm_up_ms: args.limits.warm_up.as_millis() as u64,
        ..ExamReport::default()
    });

    let headless = !(args.watch && is_interactive_terminal());
    let print_results = !common.json && !common.quiet;
    let cuts_links = plan.iter().any(|(trial, _)| *trial == Trial::Cut);
    let dir = paths::exam_outputs_dir()?;
    let output = examiner::create_output_file(&dir).wrap_err_with(|| format!("can't write to {}", dir.display()))?;
    let options = ExamOptions {
        args: args.clone(),
        plan,
        check,
        schema,
        output: output.clone(),
    };

    let exam = Exam {
        options,
        report,
        print_results: print_results && headless,
    };
    let mut spec = LabSpec::for_program(topology, Purpose::Exam(Box::new(exam)));
    spec.needs.links |= cuts_links;
    let mode = RunMode {
        quiet: !(args.watch && print_results),
        headless,
        ..RunMode::default()
    };
    let (code, _) = open_and_run_lab(common, spec, &mode).await?;

    let mut report = result.borrow().clone();
    let has_output = output.metadata().is_ok_and(|file| file.len() > 0);
    report.output = has_output.then(|| output.display().to_string());
    if report.trials.len() < planned {
        report.error.get_or_insert(format!(
            "the exam was interrupted after {} of {planned} trials",
            report.trials.len()
        ));
    } else if report.count_trials_with_grade(Grade::Skipped) == planned {
        report.error = Some("no trial could be run".to_owned());
    }

    reports::write_report_files(&args.reports, |form| render_exam_report(&report, form))?;
    print_final_report(common, &report, headless)?;
    Ok(match code {
        exit::OK if report.error.is_some() => exit::USAGE,
        exit::OK if report.has_failure() => exit::FAILED,
        code => code,
    })
}

fn print_final_report(common: &GlobalOptions, report: &ExamReport, trials_already_printed: bool) -> io::Result<()> {
    if common.json {
        print(&render_exam_report(report, ReportFormat::Json))?;
    } else {
        let is_to_print = |trial: &&TrialReport| {
            if common.quiet {
                report.is_failure(trial.grade)
            } else {
                !trials_already_printed
            }
        };

        for (number, trial) in report.trials.iter().filter(is_to_print).enumerate() {
            print_trial(number, trial)?;
        }
        if !common.quiet && !report.trials.is_empty() {
            print(&format!("\n{}\n", summary(report)))?;
        }
    }

    if let Some(error) = &report.error {
        print_message(error)?;
    }

    let wants_output_note = !common.quiet || report.error.is_some() || report.has_failure();
    if wants_output_note
        && !common.json
        && let Some(note) = report.output_note()
    {
        print_message(&note)?;
    }
    Ok(())
}

/// Prints a trial's row and its explanation, after the table's header if `number` is 0.
fn print_trial(number: usize, trial: &TrialReport) -> io::Result<()> {
    let row = |[name, grade, outage, after, errors]: [String; 5]| {
        format!("{name:11} {grade:12} {outage:>7} {after:>18}  {errors}")
            .trim_end()
            .to_owned()
            + "\n"
    };

    let head = if number == 0 {
        row(HEAD.map(str::to_owned))
    } else {
        String::new()
    };
    let sentences = trial.why.lines().chain(trial.advice.lines());
    let lines = sentences.flat_map(|line| replab_ui::text::prose::wrap(line, ratatui::style::Style::new(), WIDTH));
    let lines: String = lines
        .map(|line| format!("    {}\n", line.to_string().trim_end()))
        .collect();
    print(&(head + &row(trial_row_cells(trial)) + &lines))
}
