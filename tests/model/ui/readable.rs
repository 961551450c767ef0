//! What a learner reads, at every size that a terminal may have: no choice and no heading of a shipped lesson is cut
//! off.

use insta::assert_snapshot;
use replab_lab::Lab;
use replab_lesson::script::{Script, ScriptFile, Step, StepKind, StepProgress};
use replab_scenario::SHIPPED;
use replab_ui::view::View;
use replab_ui::windows::verdict::VerdictWindow;

pub use crate::support::screen::reads;
use crate::ui::screens::{picture, view};

pub const SIZES: [(u16, u16); 5] = [(60, 20), (80, 24), (120, 35), (160, 45), (250, 70)];

/// The words of a picture, without its frames.
pub fn words(drawn: &str) -> String {
    let bare: String = drawn
        .chars()
        .map(|c| {
            if "│║┃╭╮╰╯═─".contains(c) {
                ' '
            } else {
                c
            }
        })
        .collect();
    bare.split_whitespace().collect::<Vec<_>>().join(" ")
}

#[test]
fn every_choice_of_every_lesson_is_drawn_whole() {
    for (name, text) in SHIPPED {
        let script = replab_scenario::parse(name, text).unwrap().script;
        for (at, step) in script.steps.iter().enumerate() {
            let StepKind::Ask(question) = &step.kind else { continue };
            let model = reads(&script, at);
            for size in SIZES {
                let drawn = picture(&model, &view(), size);
                for choice in &question.choices {
                    assert!(
                        words(&drawn).contains(choice.as_str()),
                        "{name}, {size:?}: {choice}\n{drawn}"
                    );
                }
            }
        }
    }
}

/// On a terminal of the usual size one sees a text whole, without turning a page. A recipe may take two pages.
#[test]
fn every_text_of_every_lesson_fits_the_usual_screen() {
    let mut long = Vec::new();
    for (name, text) in SHIPPED {
        let script = replab_scenario::parse(name, text).unwrap().script;
        for (at, step) in script
            .steps
            .iter()
            .enumerate()
            .filter(|(_, step)| step.is_text() && !step.is_recipe())
        {
            let drawn = picture(&reads(&script, at), &view(), (80, 24));
            if let Some(more) = drawn
                .lines()
                .find(|line| line.contains('▼') && line.contains(" lines more"))
            {
                let more = more.trim_matches(['│', ' ']);
                long.push(format!("{name}, {} {:?}: {more}", step.kind_name(), step.headline()));
            }
        }
    }

    assert!(long.is_empty(), "{} texts don't fit:\n{}", long.len(), long.join("\n"));
}

/// Wherever a lesson leaves an action to the learner, the screen says how to do it, below the whole text.
#[test]
fn every_learner_action_is_explained() {
    let mut wrong = Vec::new();
    for (name, text) in SHIPPED {
        let script = replab_scenario::parse(name, text).unwrap().script;
        for (at, step) in script.steps.iter().enumerate().filter(|(_, step)| step.by_learner) {
            let mut model = reads(&script, at);
            let now = model.shared.now;
            model.edit_lesson(|script| script.playback.progress = StepProgress::AwaitingLearner(now));
            let drawn = picture(&model, &view(), (80, 24));
            let reported = words(&drawn);
            let asked = step.commands()[0].to_string();
            let asked = asked.split_whitespace().take(2).collect::<Vec<_>>().join(" ");
            let asked = asked
                .strip_prefix("shell ")
                .map_or_else(|| asked.clone(), |node| format!("{node}$ "));
            let is_sql = asked.starts_with("sql ");
            let is_typed = reported.contains("press $ for");

            if !reported.contains("Your turn")
                || !(is_sql || is_typed || reported.contains(&asked))
                || ["line more", "lines more"].iter().any(|more| drawn.contains(more))
            {
                wrong.push(format!("{name}, {asked}:\n{drawn}"));
            }
        }
    }

    assert!(wrong.is_empty(), "{} of them:\n{}", wrong.len(), wrong.join("\n"));
}

/// If an earlier action of the learner blocks the lesson's action, the screen doesn't ask for it.
#[test]
fn blocked_action_is_not_requested() {
    let (name, text) = SHIPPED.iter().find(|(name, _)| name.starts_with("10")).unwrap();
    let script = replab_scenario::parse(name, text).unwrap().script;
    let freezes = |step: &Step| step.by_learner && step.commands()[0].to_string() == "freeze s1";
    let mut model = reads(&script, script.steps.iter().position(freezes).unwrap());
    let now = model.shared.now;
    model.edit_lesson(|script| {
        (script.playback.progress, script.playback.interfering_command) =
            (StepProgress::AwaitingLearner(now), Some("freeze s1".to_owned()));
    });
    let reported = words(&picture(&model, &view(), (80, 24)));
    assert!(
        reported.contains("Your turn s1 is frozen") && reported.contains("Or Space resets the lab"),
        "{reported}"
    );
    assert!(!reported.contains("the lab does it"), "{reported}");
}

#[test]
fn a_failure_and_the_verdict_at_every_size() {
    let verdict = View {
        windows: vec![Box::new(VerdictWindow::default())],
        ..view()
    };
    for size in SIZES {
        let label = |what: &str| format!("{what}_{}x{}", size.0, size.1);
        let stopped = picture(&crate::support::models::lesson_stopped(), &view(), size);
        assert!(
            words(&stopped).contains("[ restarts the chapter, X leaves"),
            "{stopped}"
        );
        assert_snapshot!(label("stops"), stopped);
        let model = crate::support::models::promoted();
        let drawn = picture(&model, &verdict, size);
        let reported = model.groups[0].verification.as_ref().unwrap().describe_losses();

        // On a wide screen other panels are next to the window.
        let is_whole = size.0 > 80 || words(&drawn).to_lowercase().contains(&reported.to_lowercase());
        assert!(is_whole, "{reported}\n{drawn}");
        assert_snapshot!(label("verdict"), drawn);
    }
}

#[test]
fn a_lesson_at_every_size() {
    let (name, text) = SHIPPED.iter().find(|(name, _)| name.starts_with("08")).unwrap();
    let script = replab_scenario::parse(name, text).unwrap().script;
    for (word, label) in [("ask", "asks"), ("look", "looks")] {
        let at = script.steps.iter().position(|step| step.kind_name() == word).unwrap();
        for size in SIZES {
            assert_snapshot!(
                format!("{label}_{}x{}", size.0, size.1),
                picture(&reads(&script, at), &view(), size)
            );
        }
    }
}

/// Boxes with links at the usual size too, whatever happens to a link.
#[test]
fn a_small_screen_has_the_drawing() {
    use crate::support::models;
    let reads = |mut model: Lab, text: &str| {
        let steps = vec![Step::new("say", StepKind::Say(text.into()))];
        let mut script = Script::from(ScriptFile::new("", "", "", steps));
        script.playback.progress = StepProgress::Reading(model.shared.now);
        model.set_lesson(Some(script));
        picture(&model, &view(), (80, 24))
    };
    let three = models::live(3, "ANY 1 (s1, s2, s3)");
    let cases = vec![
        ("one", models::live(1, "")),
        ("loaded", models::loaded()),
        ("frozen", models::frozen()),
        ("links", models::links()),
        ("three", three),
        ("promoted", models::promoted()),
        ("split_brain", models::split_brain()),
    ];

    for (name, model) in cases {
        let drawn = reads(model, "A text of seven lines.\n\nIt goes on.\n\nAnd on.\n\nAnd on.");
        assert!(drawn.contains('╭') && !drawn.contains(" lines more"), "{drawn}");
        assert_snapshot!(format!("drawn_{name}_80x24"), drawn);
    }
}

/// The cluster panel alone says which standbys are synchronous, and which one a cascading standby follows.
#[test]
fn the_drawing_marks_synchronous_and_cascading_standbys() {
    use crate::support::models;
    let cluster = |model: &Lab, size: (u16, u16)| {
        let drawn = picture(model, &view(), size);
        let lines = drawn.lines().skip(3).take_while(|line| !line.contains("latency"));
        lines.collect::<Vec<_>>().join("\n")
    };

    // The word on the links, how many have it, and the top of their trunk.
    let cases = vec![
        (models::live(2, ""), " async ", 2, "─╮"),
        (models::loaded(), " sync ", 1, "━┓"),
        (models::frozen(), " sync ", 1, "━┓"),
        (models::live(3, "ANY 1 (s1, s2, s3)"), " quorum ", 3, "═╗"),
    ];
    for (model, word, count, corner) in cases {
        for size in [(80, 24), (160, 45)] {
            let drawn = cluster(&model, size);
            assert_eq!(drawn.matches(word).count(), count, "{drawn}");
            let top = drawn.lines().find(|line| line.contains('█')).unwrap();
            assert!(top.ends_with(corner), "{drawn}");
        }
    }

    let mut cascade = models::busy();
    cascade.groups[0].nodes.retain(|node| node.name.as_str() != "s4");
    for size in [(80, 24), (80, 30)] {
        let drawn = cluster(&cascade, size);
        assert!(drawn.contains("from s2"), "{drawn}");
        assert_snapshot!(format!("cascade_{}x{}", size.0, size.1), drawn);
    }
}
