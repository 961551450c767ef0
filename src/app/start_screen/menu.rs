//! Builds the start screen's menu from the course, the learner's progress and the state of this machine.

use color_eyre::eyre::Result;
use replab_data::text::{count_with_noun, joined};
use replab_data::tone::Tone;
use replab_runtime::{Leftover, RuntimeError};
use replab_ui::start_menu::{MenuEntry, MenuTarget, Page, StartMenu};

use super::lessons::CourseStatus;
use super::{points, recordings};
use crate::app::cmd::doctor;
use crate::app::homework::AutomaticHandIns;
use crate::app::setup::tools::ToolGaps;
use crate::app::{progress, sandboxes};
use crate::cli::GlobalOptions;

/// `notes` report the result of the previous choice. If there are any, they replace the warnings.
pub(super) async fn build(
    common: &GlobalOptions,
    mut notes: Vec<(Tone, String)>,
    watched: &[String],
) -> Result<StartMenu> {
    let course = common.open_course()?;
    let files = course.read_for_listing()?;
    let (runtime, version_gap, leftovers) = doctor::survey_machine(common, &files).await?;
    let (progress, progress_warning) = progress::saved_progress_and_warning(&course);
    let status = CourseStatus {
        course: &course,
        progress: &progress,
        watched,
        can_run_labs: runtime.usable,
        version_gap: version_gap.as_ref(),
        tool_gaps: &ToolGaps::find(common, &files),
    };
    let mut lessons = status.entries(&files);

    if notes.is_empty() {
        let problems = runtime.problems.iter().map(|why| describe_problem(why, runtime.usable));
        let gap = status
            .version_gap
            .map(|gap| format!("{}: {}", gap.summary(&files), gap.hint));
        let warnings = runtime
            .docker_notice
            .clone()
            .into_iter()
            .chain(problems)
            .chain(gap)
            .chain(progress_warning);
        notes.extend(warnings.map(|text| (Tone::Warn, text)));
    }
    if let Some(hand_ins) = AutomaticHandIns::from_environment()? {
        let student = &hand_ins.student;
        let total = points::add_points(&mut lessons, &hand_ins, &course, &files);
        let total = total.unwrap_or_else(|why| format!("Your points are unknown: {why}"));
        notes.push((
            Tone::Plain,
            format!("Every lesson you play is handed in to your teacher as {student}."),
        ));
        notes.push((
            Tone::Plain,
            format!("{total} {}", course.attempt.unwrap_or_default().describe()),
        ));
    }
    if let Some(note) = status.next_due_note() {
        notes.push((Tone::Plain, note));
    }

    let mut menu = StartMenu {
        latest: status.latest(),
        stages: course.stages,
        course: course.dir.is_some().then_some(course.title),
        machine: runtime.machine,
        notes,
        prefers_docker: runtime.offers_docker.then_some(common.prefers_docker),
        sandboxes: sandboxes::entries()?,
        lessons,
        recordings: recordings::saved(),
        ..StartMenu::default()
    };
    menu.home = first_choices(&menu, runtime.usable);
    menu.home.extend(leftovers_entry(&leftovers));
    menu.recordings.extend(recordings::built_in());
    Ok(menu)
}

fn describe_problem(problem: &RuntimeError, can_run_labs: bool) -> String {
    let RuntimeError { what, why, .. } = problem;
    if can_run_labs {
        format!("Labs run without Docker, because {why}. See `replab doctor`.")
    } else {
        format!("Can't {what}: {why}. See `replab doctor`.")
    }
}

/// Where no lab can run, what needs no servers comes first.
fn first_choices(menu: &StartMenu, can_run_labs: bool) -> Vec<MenuEntry> {
    let sandbox = MenuEntry::new(
        MenuTarget::Page(Page::Sandboxes),
        "Open the sandbox",
        "Experiment on a live cluster: switch to sync, kill nodes and fail over.",
    );
    let drills = MenuEntry::new(
        MenuTarget::Page(Page::Drills),
        "Try a drill",
        "You are on call. Find a hidden fault with psql and the log, and fix it.",
    );
    let lesson_count = count_with_noun(menu.lessons.len() as u64, "lesson");
    let lessons = MenuEntry::new(
        MenuTarget::Page(Page::Lessons),
        "Browse all lessons",
        format!("The course has {lesson_count}. Press / to search, or type a lesson's number."),
    );
    let replays = MenuEntry::new(
        MenuTarget::Page(Page::Recordings),
        "Replay a recording",
        "Watch a recorded lesson, or one of your earlier labs.",
    );
    if !can_run_labs {
        return vec![recordings::demo(), replays, sandbox, lessons];
    }

    let mut choices = Vec::from_iter(next_lesson_entry(menu));
    choices.push(sandbox);
    if menu.lessons.iter().any(|lesson| lesson.is_drill) {
        choices.push(drills);
    }
    choices.extend([recordings::demo(), lessons]);
    if !menu.recordings.is_empty() {
        choices.push(replays);
    }
    choices
}

/// None once every lesson has been played.
fn next_lesson_entry(menu: &StartMenu) -> Option<MenuEntry> {
    let next = menu.next_lesson()?;
    let name = format!("lesson {}: {}", next.number_label(), next.title);
    let has_begun = menu.latest.is_some()
        || menu
            .lessons
            .iter()
            .any(|lesson| lesson.is_played() || lesson.is_started);
    let (title, summary) = if next.is_started {
        ("Continue the course", format!("Resume {name}"))
    } else if has_begun {
        ("Continue the course", format!("Next is {name}"))
    } else {
        ("Start the course", format!("Learn step by step, beginning with {name}"))
    };

    Some(MenuEntry {
        minutes: next.minutes,
        ..MenuEntry::new(next.target.clone(), title, summary)
    })
}

fn leftovers_entry(leftovers: &[Leftover]) -> Option<MenuEntry> {
    if leftovers.is_empty() {
        return None;
    }

    let title = format!("Remove leftovers of earlier labs ({})", leftovers.len());
    let names = joined(leftovers.iter().map(|leftover| &leftover.name).take(3), ", ");
    Some(MenuEntry::new(MenuTarget::Leftovers, title, names))
}
