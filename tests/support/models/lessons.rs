//! A lesson at each of its stages, on the frozen picture.

#![allow(clippy::wildcard_imports, reason = "what the models are made of")]

use replab_lesson::script::ScriptFile;

use super::*;

/// The frozen picture inside a lesson.
pub fn lesson() -> Lab {
    let mut model = frozen();
    let say = |text: &str| StepKind::Say(text.into());
    let expect = StepKind::Expect {
        condition: "waiting > 0".parse().unwrap(),
        within_ms: 3_000,
        during_ms: 0,
    };
    let step = |name: &str, kind| Step::new(name, kind);
    let mut script = Script::from(ScriptFile {
        name: "10-freeze-is-not-crash".into(),
        title: "Freeze is not crash".into(),
        summary: "s1 frozen: commits wait until the primary gives up on it".into(),
        steps: vec![
            step("say", say("First.")),
            step("freeze s1", StepKind::Do(vec!["freeze s1".parse().unwrap()])),
            step("commits wait", expect),
            step(
                "say",
                say(
                    "## Nothing returns\n\ns1 is **frozen**, not dead: its socket is open, so `p` still counts it as *connected*, \
                     and under `FIRST 1 (s1, s2)` only s1 will do.\n\n- The rows are on disk on p already.\n- No client sees them yet.\n\n\
                     **Question:** how long will the writers wait? Look at the countdown.",
                ),
            ),
            step(
                "wait",
                StepKind::Wait {
                    condition: "waiting = 0".parse().unwrap(),
                    within_ms: 8_000,
                },
            ),
            step("say", say("Last.")),
        ],
        interactive: true,
        ..ScriptFile::default()
    });
    script.playback.at = 3;
    script.playback.progress = StepProgress::Reading(at(190.0));
    script.playback.results = vec![
        StepResult {
            ok: true,
            ms: 0,
            detail: String::new(),
            wording: String::new(),
            log_line: None,
            after: 0,
        },
        StepResult {
            ok: true,
            ms: 80,
            detail: String::new(),
            wording: String::new(),
            log_line: None,
            after: 0,
        },
        StepResult {
            ok: true,
            ms: 310,
            detail: "waiting was 8 after 0.3 s".into(),
            wording: String::new(),
            log_line: None,
            after: 0,
        },
    ];
    model.set_lesson(Some(script));
    model
}

/// The lesson waits for a condition.
pub fn lesson_waits() -> Lab {
    let mut model = lesson();
    model.edit_lesson(|script| {
        script.playback.at = 4;
        script.playback.progress = StepProgress::Watching {
            since: at(191.0),
            held: None,
        };
        script.playback.results.push(StepResult {
            ok: true,
            ms: 900,
            detail: String::new(),
            wording: String::new(),
            log_line: None,
            after: 0,
        });
    });
    model
}

/// The lesson asks, with a hint taken.
pub fn lesson_asks() -> Lab {
    let mut model = lesson();
    model.edit_lesson(|script| {
        let question = QuizQuestion {
            text: "## What will the commits do?\n\ns1 is **frozen**, s2 is healthy.".into(),
            choices: vec![
                "They continue with s2".into(),
                "They wait until p gives up on s1".into(),
            ],
            answer: 1,
            why: "# Connected, but silent\n\np hears nothing, and nothing tells it otherwise.".into(),
        };

        script.file.steps[3] = Step {
            chapter: Some("A freeze".into()),
            hints: vec!["What does p know of s1?".into(), "Look at the countdown.".into()],
            ..Step::new("ask", StepKind::Ask(question))
        };
        script.file.steps[5] = Step::new("answer", StepKind::Reveal(3));
        script.playback.progress = StepProgress::Asking(at(190.0));
        script.playback.hints = 1;
    });
    model
}

/// The lesson reveals that the answer was wrong.
pub fn lesson_reveals() -> Lab {
    let mut model = lesson_asks();
    model.edit_lesson(|script| {
        script.set_answer(3, 0);
        let passed = StepResult {
            ok: true,
            ms: 900,
            detail: "no commit waits after 0.9 s".into(),
            wording: String::new(),
            log_line: None,
            after: 0,
        };
        script.playback.results.extend([passed.clone(), passed]);
        (script.playback.at, script.playback.hints, script.playback.progress) =
            (5, 0, StepProgress::Reading(at(192.0)));
    });
    model
}

/// The lesson autoplays at twice the usual pace.
pub fn lesson_auto() -> Lab {
    let mut model = lesson();
    let now = model.shared.now;
    model.edit_lesson(|script| {
        (
            script.playback.autoplay_since,
            script.playback.speed,
            script.playback.progress,
        ) = (Some(at(10.0)), 2, StepProgress::Reading(now));
    });
    model
}

/// The lesson has finished.
pub fn lesson_over() -> Lab {
    let mut model = lesson_reveals();
    model.edit_lesson(|script| {
        let text = StepResult {
            ok: true,
            ms: 9_000,
            detail: "answered wrongly".into(),
            wording: String::new(),
            log_line: None,
            after: 0,
        };
        script.playback.results.push(text);
        script.playback.at = script.steps.len();
    });
    model
}

/// It stopped: what it waited for did not come.
pub fn lesson_stopped() -> Lab {
    let mut model = lesson_waits();
    model.edit_lesson(|script| {
        script.file.steps[4].name = "no commit is blocked".into();
        let detail = "waiting = 0: it is 8 (after 8004 ms)".into();
        script.playback.results.push(StepResult {
            ok: false,
            ms: 8_004,
            detail,
            wording: String::new(),
            log_line: None,
            after: 0,
        });
        script.playback.at = script.steps.len();
    });
    model
}

/// The lesson before its first step, with texts that wait for a reader.
pub fn interactive(file: ScriptFile) -> Script {
    Script::from(ScriptFile {
        interactive: true,
        ..file
    })
}

/// The same with these steps, at one of them.
pub fn waiting_at(steps: Vec<Step>, at: usize, progress: StepProgress) -> Script {
    let mut script = interactive(ScriptFile::new("", "", "", steps));
    script.playback.at = at;
    script.playback.progress = progress;
    script
}
