//! `replab student-copy` and `replab play --hand-in`.

use std::fs;
use std::path::Path;

use color_eyre::eyre::{Result, WrapErr, bail};
use hand_in_file::HandInFile;
use replab_data::escape_control_chars;
use replab_data::text::count_with_noun;
use replab_homework::{normalize_name, replay_hand_in};
use replab_lesson::script::HandIn;
use replab_report::learner::LearnerReport;
use replab_scenario::course::{AttemptRule, Course};
use replab_scenario::{Consent, Diagnostics, Edition, LoadError, StudentCopy};

use crate::app::headless::RunMode;
use crate::app::lab_spec::LabSpec;
use crate::app::print::{print, print_message};
use crate::app::{files, open_lab_then_start_screen};
use crate::cli::{GlobalOptions, HandInArgs, StudentCopyArgs, UsageError, exit};

pub(crate) mod args;
mod automatic;
pub(super) mod grade;
mod hand_in_file;

pub(in crate::app) use automatic::{AutomaticHandIns, OpenHandIn};

/// The course's rule for attempts, for the dialogs of a lesson that is handed in.
pub(in crate::app) fn describe_attempt_rule(course: &Course) -> String {
    let rule = course.attempt.unwrap_or_default();
    let mut text = rule.describe().to_owned();
    if !matches!(rule, AttemptRule::Highest | AttemptRule::FirstAnswer) {
        text += " After a crash, resume the attempt so that it counts.";
    }
    if course.attempt.is_none() {
        text += " Your teacher may choose another rule.";
    }
    text
}

/// Writes a lesson without its solutions and notes.
pub(crate) fn write_student_copy(
    common: &GlobalOptions,
    StudentCopyArgs { lesson, out, hints }: &StudentCopyArgs,
) -> Result<u8> {
    refuse_what_check_refuses(common, lesson)?;
    let copy = StudentCopy::load(lesson, *hints)?;
    let name = out.display().to_string();
    if let Err(diagnostics) = replab_scenario::parse_with(&name, &copy.text, Edition::default(), Consent::Given) {
        let why = diagnostics.shown.first().map_or("", |first| first.message.as_str());
        bail!(UsageError(format!(
            "without its solutions the lesson is not valid: {why}. Later steps must not depend on a solution"
        )));
    }

    if fs::symlink_metadata(out).is_ok() && !is_student_copy(out) {
        bail!(UsageError(format!(
            "{name} exists, and is not a student's copy: choose another name"
        )));
    }

    files::write_atomically(out, copy.text.as_bytes()).wrap_err_with(|| format!("can't write {name}"))?;
    if !common.quiet {
        let consent = if replab_scenario::parse(&name, &copy.text).is_ok() {
            ""
        } else {
            " --allow-shell"
        };
        let name = escape_control_chars(&name);
        let fingerprint = &copy.fingerprint;
        let left_out = match copy.solution_hints {
            0 => String::new(),
            count => format!(
                "It also leaves out {} that gave away the solution.\n",
                count_with_noun(count as u64, "hint")
            ),
        };

        print(&format!(
            "Wrote {name} (fingerprint {fingerprint}), without solutions, notes or comments.\n{left_out}The copy \
             includes the goals and the steps that prepare each task. The right answers and a drill's variants are \
             encoded, not encrypted.\nStudents run: replab play FILE{consent} --hand-in OUT.replab --name \"Their Name\"\n"
        ))?;
    }
    Ok(exit::OK)
}

/// A lesson or its course may still be playable with an error that would make its grades wrong. Without `--course`, the
/// course is the one in the lesson's folder.
fn refuse_what_check_refuses(common: &GlobalOptions, lesson: &str) -> Result<(), LoadError> {
    let mut all = vec![replab_scenario::load_and_check(lesson, Consent::Given)?];
    let own_folder = Path::new(lesson).parent().filter(|_| Path::new(lesson).is_file());
    if let Some(folder) = common.course.as_deref().or(own_folder)
        && let Ok((Some(_), diagnostics)) = Course::check(folder)
    {
        all.push(diagnostics);
    }

    match all.into_iter().find(Diagnostics::has_errors) {
        Some(diagnostics) => Err(diagnostics.into()),
        None => Ok(()),
    }
}

fn is_student_copy(path: &Path) -> bool {
    let lesson = replab_scenario::load_with(
        &Path::new(".").join(path).to_string_lossy(),
        Edition::default(),
        Consent::Given,
    );
    lesson.is_ok_and(|lesson| lesson.script.is_student_copy)
}

/// Plays a lesson. A hand-in is the lab's recording, so it is written however the lab ends.
pub(crate) async fn play(
    common: &GlobalOptions,
    lesson: &str,
    edition: Edition,
    mode: &RunMode,
    args: HandInArgs,
) -> Result<u8> {
    let mut spec = LabSpec::lesson_edition(common, lesson, edition)?;
    let course = common.open_course()?;
    let on_core_path = spec
        .script
        .as_ref()
        .is_some_and(|script| course.is_core_lesson(&script.name));
    let mode = &RunMode {
        on_core_path,
        ..mode.clone()
    };

    let Some((out, name)) = args.hand_in.as_deref().zip(args.name) else {
        return Box::pin(open_lab_then_start_screen(common, spec, mode)).await;
    };

    if mode.headless {
        bail!(UsageError(
            "--hand-in records your own answers, so it needs a terminal: omit --json and pipes".to_owned()
        ));
    }

    if common.record.is_some() {
        bail!(UsageError("a hand-in is a recording itself: omit --record".to_owned()));
    }

    let file = start_hand_in(&mut spec, lesson, &name, out)?;

    // As with `--record`, no other lab opens after this one.
    let recording = GlobalOptions {
        record: Some(out.to_owned()),
        ..common.clone()
    };
    let played = Box::pin(open_lab_then_start_screen(&recording, spec, mode)).await;
    let checked = finish_hand_in(&file, &name);
    let message = match &checked {
        Ok(text) => (!common.quiet || !file.is_at_its_path()).then(|| text.clone()),
        // Only the lab's error is returned, but the student must also learn what has become of their work.
        Err(why) => played.is_err().then(|| format!("{why:#}")),
    };
    if let Some(message) = message {
        // The terminal may be gone.
        let _ = print_message(&message);
    }

    let code = played?;
    checked?;
    Ok(code)
}

/// Creates the file `out`, and has the lab record the lesson into it under the student's name.
fn start_hand_in(spec: &mut LabSpec, lesson: &str, student: &str, out: &Path) -> Result<HandInFile> {
    let hand_in = HandIn {
        name: student.to_owned(),
        fingerprint: StudentCopy::load(lesson, None)?.fingerprint,
    };
    for script in spec.by_version.values_mut().chain(&mut spec.script) {
        script.hand_in = Some(hand_in.clone());
    }

    let file = HandInFile::create(out)?;
    spec.recording = Some(file.recording_target()?);
    Ok(file)
}

/// Replays the file as `grade` does. It is removed if the lab never started, so that the same command can be given
/// again, and saved under another name if somebody has deleted or replaced it. Returns the message for the student.
fn finish_hand_in(file: &HandInFile, student: &str) -> Result<String> {
    let mut name = file.path.display().to_string();
    let bytes = file.read().wrap_err_with(|| format!("can't read the hand-in {name}"))?;
    let played = match replay_hand_in(&bytes) {
        Some(Ok(played)) if played.hand_in.name != normalize_name(student) => {
            bail!(
                "your work is lost: {name} was overwritten with {}'s hand-in",
                played.hand_in.name
            )
        }
        Some(Ok(played)) if played.major.is_some() || played.damage.is_some() => played,
        Some(Err(why)) => bail!("the hand-in {name} can't be graded: {why}"),
        None if !bytes.is_empty() => bail!("the hand-in {name} was overwritten by another program"),
        _ => {
            if file.is_at_its_path() {
                files::remove_if_exists(&file.path)?;
            }
            return Ok(format!("the lesson didn't start, so {name} was not written"));
        }
    };

    let mut reason = String::new();
    if !file.is_at_its_path() {
        let gone = format!("{name} was deleted or replaced during the lesson");
        let saved = file
            .save_again(&bytes)
            .wrap_err_with(|| format!("{gone}, and your work can't be saved"))?;
        name = saved.display().to_string();
        reason = format!("{gone}, so replab ");
    }

    if let Some(why) = &played.damage {
        bail!(
            "the hand-in {name} counts only up to {}: {why}",
            played.now.format_elapsed()
        );
    }

    let learner = LearnerReport::from_script(&played.script, played.now);
    let mut parts = learner.summary_parts("you");
    let state = if learner.finished {
        "lesson finished"
    } else {
        "lesson not finished"
    };
    parts.push(state.to_owned());

    let mut advice = "Hand in this file as it is.".to_owned();
    if played.is_resumed {
        advice += " It continues your earlier work, so hand in the earlier files too.";
    }
    if !learner.finished {
        advice += " To resume later, repeat the command with a new file name.";
    }

    Ok(format!(
        "{reason}wrote {name} for {}: {}. {advice}",
        played.hand_in.name,
        parts.join(", ")
    ))
}
