//! Whatever a lesson says, the screen shows: every text of every lesson is drawn at five sizes.
//!
//! `tests/postgres/slow_reader.rs` does the same on real servers, for a learner who waits a minute at each text.
//!
//! To read the screens yourself, set `REPLAB_SCREENS` to a folder.

use std::collections::BTreeSet;
use std::fs;

use ratatui::buffer::Cell;
use replab_cluster::command::ShellLine;
use replab_lab::Lab;
use replab_lesson::script::{HighlightTarget, Jump, Script, Step, StepKind};
use replab_scenario::SHIPPED;
use replab_scenario::course::BUILT_IN;
use replab_ui::input::keys::Key;
use replab_ui::panels::terminal::Program;
use replab_ui::saved_progress::StageStatus;
use replab_ui::{Panel, View, render_and_report};

use crate::course::read_along::{check_lessons, read_along};
use crate::course::turn_keys::named_keys_do_the_turn;
use crate::support::phrases;
use crate::support::screen::enter_terminal;
use crate::ui::screens::{picture, press, text, view};

const SMALL: (u16, u16) = (80, 24);
const SIZES: [(u16, u16); 5] = [SMALL, (100, 30), (120, 30), (120, 36), (160, 45)];

fn is_in_first_stage(name: &str) -> bool {
    BUILT_IN
        .lessons_in(&BUILT_IN.stages[0])
        .any(|lesson| lesson.name == name)
}

fn letters_and_digits(text: &str) -> String {
    text.replace(|c: char| !c.is_alphanumeric(), "")
}

/// What must be on the screen, apart from the panels: the value that the text relies on, and the beginning of the
/// last command that the lab has typed for it.
fn expected_texts(lab: &Lab, script: &Script, at: usize) -> Vec<String> {
    let step = &script.steps[at];
    let mut expected = Vec::new();
    if !["say", "look", "reveal"].contains(&step.kind_name()) {
        return expected;
    }

    if step.show.is_empty() {
        for condition in step
            .holds
            .iter()
            .filter(|condition| condition.quantity_name() != "watched")
        {
            let model = lab
                .iter()
                .find(|model| condition.metric().belongs_to_group(model.state()))
                .unwrap();
            expected.push(condition.metric().describe_current(model.state()));
        }
    }

    let previous_text = script.steps[..at].iter().rposition(Step::is_text);
    if let Some(entry) = script
        .playback
        .transcript
        .last()
        .filter(|entry| script.step_index(entry.step) > previous_text)
    {
        expected.push(format!("{}$ {:.12}", entry.node, entry.script));
    }
    expected
}

fn check_screens(name: &str, stops: &[(usize, Lab)]) -> Vec<String> {
    let mut faults = Vec::new();
    for (at, _) in stops.iter().filter(|(_, lab)| !named_keys_do_the_turn(lab)) {
        faults.push(format!("{name}-{at:03}: the keys that the turn names don't do it"));
    }
    for size in SIZES {
        let mut view = View { size, ..view() };
        let mut dividers = BTreeSet::new();
        for (at, lab) in stops {
            let script = lab.script().unwrap();
            view.sync_with_lesson(lab);
            let (buffer, mut omissions) = render_and_report(lab, &view);
            let screen = text(&buffer);
            let label = format!("{name}-{at:03}-{}-{}x{}", script.steps[*at].kind_name(), size.0, size.1);
            if let Ok(folder) = std::env::var("REPLAB_SCREENS") {
                fs::write(format!("{folder}/{label}.txt"), &screen).unwrap();
            }

            let is_marked = screen.lines().any(|line| line.contains('▼') && line.contains(" more"));
            // A long recipe has pages.
            if is_marked && (script.steps[*at].is_recipe() || (size == SMALL && !BUILT_IN.is_core_lesson(name))) {
                omissions.cuts.clear();
            }
            let mut missing = expected_texts(lab, script, *at);
            missing.retain(|expected| !letters_and_digits(&screen).contains(&letters_and_digits(expected)));
            if omissions != replab_ui::Omissions::default() || !missing.is_empty() {
                faults.push(format!("{label}: {omissions:?}, {missing:?}\n{screen}"));
            }

            if !script.disclosure().hides_panels && !script.steps[*at].is_recipe() {
                dividers.insert(screen.lines().position(|line| line.contains("─ text ")));
            }
        }
        if dividers.len() > 1 {
            faults.push(format!(
                "{name} at {size:?}: the text jumps between the rows {dividers:?}"
            ));
        }
    }
    faults.extend(stops.iter().filter_map(|(at, lab)| {
        let screen = screen_that_the_console_covers(lab)?;
        Some(format!(
            "{name}-{at:03}: the console covers the text or a server\n{screen}"
        ))
    }));
    faults
}

/// The smallest screen with psql, if that hides a server or a part of the text. A recipe may have pages, and so may a
/// text without panels, where a terminal is the learner's only tool and keeps its rows.
fn screen_that_the_console_covers(lab: &Lab) -> Option<String> {
    let mut view = View { size: SMALL, ..view() };
    view.sync_with_lesson(lab);
    let draw = |view: &View| {
        let (buffer, omissions) = render_and_report(lab, view);
        let screen = text(&buffer);
        let above_text = screen.lines().skip(2).take_while(|line| !line.contains("─ text "));
        let words: BTreeSet<&str> = above_text.flat_map(str::split_whitespace).collect();
        let nodes = lab.groups[view.group].node_names();
        let servers = nodes.filter(|node| words.contains(node.as_str())).count();
        let is_cut = omissions.cuts.iter().any(|(panel, _)| *panel == Panel::Lesson);
        (servers, is_cut, screen)
    };

    let (servers_before, was_cut, _) = draw(&view);
    press(&mut view, lab, Key::Char('i'));
    let (servers, is_cut, screen) = draw(&view);
    let script = lab.script()?;
    let may_have_pages = script.displayed_text_step()?.is_recipe() || script.disclosure().hides_panels;
    (servers < servers_before || (is_cut && !was_cut && !may_have_pages)).then_some(screen)
}

#[test]
fn the_first_stage_shows_its_evidence() {
    let names = SHIPPED.iter().map(|(name, _)| *name);
    check_lessons(names.filter(|name| is_in_first_stage(name)), check_screens);
}

/// The learner types every turn and task in a shell, and never leaves it.
fn check_screens_by_hand(name: &str, stops: &[(usize, Lab)]) -> Vec<String> {
    let mut faults = Vec::new();
    for size in [SMALL, (120, 30)] {
        let mut view = View { size, ..view() };
        for (at, lab) in stops {
            let mut lab = lab.clone();
            let script = lab.script().unwrap();
            let is_about_node = |target: &HighlightTarget| matches!(target, HighlightTarget::Node(_));
            let highlights = script.highlights();
            let needs_output = script.explains_output_of_previous_text()
                && !highlights.is_empty()
                && highlights.iter().all(is_about_node);
            let is_work = script.is_learners_turn() || script.steps[*at].kind_name() == "task";
            lab.edit_lesson(|script| {
                script.playback.transcript.clear();
                script.learner.shells = view.terminals.all.len();
            });

            view.sync_with_lesson(&lab);
            let model = lab.group_at(view.group);
            let shells = lab.script().unwrap().shells_of_step(model.state());
            let (buffer, omissions) = render_and_report(&lab, &view);
            let screen = text(&buffer);
            let lacks_output = needs_output && !view.terminals.all.is_empty() && !screen.contains(phrases::SHELL_TITLE);
            // A text with commands to try is about the shell.
            if !is_work && shells.is_empty() && (omissions != replab_ui::Omissions::default() || lacks_output) {
                faults.push(format!("{name}-{at:03} by hand: {omissions:?}\n{screen}"));
            }

            if is_work || !shells.is_empty() {
                let node = shells.first().unwrap_or(&model.nodes[0].name);
                enter_terminal(&mut view, &lab, Program::Shell, node, "");
            }
        }
    }
    faults
}

#[test]
#[ignore = "it is slow, so .ci/check and .ci/run run it"]
fn the_first_stage_shows_its_evidence_to_a_learner_in_a_shell() {
    let names = SHIPPED.iter().map(|(name, _)| *name);
    check_lessons(names.filter(|name| is_in_first_stage(name)), check_screens_by_hand);
}

#[test]
fn the_conflict_that_postgresql_logs_is_shown_with_its_setting() {
    let lab = stop_at(&read_along("28-conflicts"), |step| {
        step.headline() == "Replication carries on"
    });
    let screen = picture(&lab, &view(), SMALL);
    for part in ["conflict=update_origin_differs", "track_commit_timestamp"] {
        assert!(screen.contains(part), "{screen}");
    }
}

#[test]
fn nothing_names_the_standby_that_the_learner_must_find() {
    let lab = stop_at(&read_along("51-lose-nothing-while-p-dies"), |step| {
        step.headline() == "p is dead"
    });
    for size in SIZES {
        let screen = picture(&lab, &view(), size);
        assert!(!screen.contains("s1") && !screen.contains("s2"), "{screen}");
    }
}

#[test]
fn a_jump_shows_no_goal_of_a_task_that_it_passes() {
    let mut lab = stop_at(&read_along("08-sync-blocks"), |step| step.kind_name() == "task");
    assert!(picture(&lab, &view(), SMALL).contains("○ "));

    let jump = Jump {
        to: lab.script().unwrap().steps.len() - 1,
        reset: Some(Vec::new()),
    };
    lab.edit_lesson(|script| script.playback.jump = Some(jump));
    let screen = picture(&lab, &view(), SMALL);
    assert!(!screen.contains("○ "), "{screen}");
}

#[test]
fn feedback_has_no_raw_backticks() {
    let mut lab = stop_at(&read_along("08-sync-blocks"), |step| step.kind_name() == "task");
    lab.edit_lesson(|script| {
        script.playback.goal.feedback = Some("Press `B` now".to_owned());
    });
    let screen = picture(&lab, &view(), SMALL);
    assert!(screen.contains("Press B now"), "{screen}");
}

#[test]
fn a_highlighted_verdict_is_a_table_of_the_servers() {
    let lab = stop_at(&read_along("07-async-failover-loses"), |step| {
        step.headline() == "Acknowledged writes are lost"
    });
    let verdict = lab.groups[0].verification.as_ref().unwrap();
    let counts = [verdict.acked_count, verdict.acked_count - verdict.lost, verdict.lost];
    let screen = picture(&lab, &view(), SMALL);
    let is_row = |line: &str| {
        let cells: Vec<String> = line.split_whitespace().map(letters_and_digits).collect();
        cells
            .windows(3)
            .any(|cells| cells == counts.map(|count| count.to_string()))
    };
    assert!(screen.lines().any(is_row), "{screen}");
}

#[test]
#[ignore = "it is slow, so .ci/check and .ci/run run it"]
fn the_other_lessons_show_their_evidence() {
    let names = SHIPPED.iter().map(|(name, _)| *name);
    check_lessons(names.filter(|name| !is_in_first_stage(name)), check_screens);
}

fn stop_at(stops: &[(usize, Lab)], is_wanted: impl Fn(&Step) -> bool) -> Lab {
    let found = stops
        .iter()
        .find(|(at, lab)| is_wanted(&lab.script().unwrap().steps[*at]));
    found.unwrap().1.clone()
}

#[test]
fn the_output_of_a_printed_command_is_shown_where_it_is_discussed() {
    let by_hand = read_along("02-by-hand");
    let on_call = read_along("71-an-order-of-checks");
    for stops in [&by_hand, &on_call] {
        let script = stops.last().unwrap().1.script().unwrap();
        for (at, step) in script.steps.iter().enumerate() {
            if let StepKind::Say(text) | StepKind::Observe(text) = &step.kind {
                for line in ShellLine::all_in(text) {
                    let mut typed = script.playback.transcript.iter();
                    assert!(
                        typed.any(|entry| script.step_index(entry.step) == Some(at + 1) && entry.script == line.script),
                        "{text}"
                    );
                }
            }
        }
    }

    for (lab, output) in [
        (
            stop_at(&by_hand, |step| step.chapter.as_deref() == Some("The first error")),
            "127.0.0.1",
        ),
        (stop_at(&on_call, |step| step.kind_name() == "ask"), "| SyncRep"),
        (stop_at(&on_call, |step| step.kind_name() == "reveal"), "| SyncRep"),
    ] {
        for size in SIZES {
            let screen = picture(&lab, &view(), size);
            assert!(screen.contains(output), "{screen}");
        }
    }
}

#[test]
fn a_log_line_that_the_lesson_expects_is_shown() {
    let lab = stop_at(&read_along("37-wal-already-removed"), |step| {
        step.kind_name() == "reveal"
    });
    let screen = picture(&lab, &view(), (120, 30));
    assert!(
        letters_and_digits(&screen).contains("hasalreadybeenremoved"),
        "{screen}"
    );
}

#[test]
fn large_text_keeps_the_highlighted_panel() {
    for (_, lab) in read_along("01-first-steps") {
        if lab.script().unwrap().is_learners_turn() {
            continue;
        }
        for size in SIZES {
            let (buffer, omissions) = render_and_report(
                &lab,
                &View {
                    size,
                    large: true,
                    ..view()
                },
            );
            assert!(omissions.unplaced.is_empty(), "{}", text(&buffer));
        }
    }
}

#[test]
fn the_right_answer_is_green_after_a_wrong_one() {
    let mut lab = stop_at(&read_along("01-first-steps"), |step| step.kind_name() == "reveal");
    let script = lab.script().unwrap();
    let asked_at = script.steps[script.playback.at].revealed_question_index().unwrap();
    let question = script.question_at_step(asked_at).unwrap().clone();
    let wrong_choice = (question.answer + 1) % question.choices.len();
    lab.edit_lesson(|script| script.set_answer(asked_at, wrong_choice));

    let view = view();
    let (buffer, _) = render_and_report(&lab, &view);
    let green = buffer.content.iter().filter(|cell| Some(cell.fg) == view.theme.good.fg);
    let green: String = green.map(Cell::symbol).collect();
    assert!(
        letters_and_digits(&green).contains(&letters_and_digits(question.correct_choice())),
        "{green}"
    );
}

#[test]
fn the_first_stage_ends_each_lesson_on_its_summary_and_announces_its_own_end() {
    let stage = &BUILT_IN.stages[0];
    for lesson in BUILT_IN.lessons_in(stage) {
        let steps = replab_scenario::load(&lesson.source).unwrap().script.steps;
        assert_eq!(
            steps.iter().rfind(|step| step.is_text()).unwrap().headline(),
            "What to remember"
        );
    }

    for (status, shown) in [
        (StageStatus::Complete(stage.title.clone()), stage.title.as_str()),
        (StageStatus::Unplayed(vec![2, 28]), "02, 28"),
    ] {
        let view = View {
            stage_status: Some(status),
            lesson_number: Some(8),
            ..view()
        };
        let screen = picture(&crate::support::models::lesson_over(), &view, SMALL);
        assert!(screen.contains(shown) && screen.contains("lesson 08 ·"), "{screen}");
    }
}

#[test]
fn the_layout_holds_still_while_the_lab_types() {
    let stops = read_along("02-by-hand");
    for size in SIZES {
        let position_of_transcript = |(_, lab): &(usize, Lab)| {
            let screen = picture(lab, &view(), size);
            let (before, _) = screen.split_once(Panel::Transcript.title())?;
            Some((before.lines().count(), before.lines().last()?.chars().count()))
        };
        let with_two_servers = stops.iter().filter(|(_, lab)| lab.groups[0].nodes.len() == 2);
        let mut positions: Vec<_> = with_two_servers.map(position_of_transcript).collect();
        positions.dedup();

        // It only gives way to the waiting commits.
        let is_steady = matches!(positions[..], [None, Some(first), None, Some(second)] if first == second);
        assert!(is_steady, "{size:?}: {positions:?}");
    }
}
