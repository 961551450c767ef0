//! Lessons that are played with a single key: the lecture with a presenter's remote, and a lesson by a slow reader.

use std::fs;

use replab_scenario::course::BUILT_IN;

use super::leave;
use crate::e2e::share::Shared;
use crate::support::browser::{Browser, has_chromium};
use crate::support::env::{Backend, TestEnv};
use crate::support::phrases::{self, fill};
use crate::support::screen::{lab_seconds, text_number};
use crate::support::terminal::Terminal;

pub const PAGE_DOWN: &str = "\x1b[6~";
pub const PAGE_UP: &str = "\x1b[5~";
const PROJECTOR: (u16, u16) = (120, 30);

/// The number of the text, and the line with which the lesson waits for a key.
pub type Prompt = (usize, String);

pub fn prompt_on(screen: &str) -> Option<Prompt> {
    const PROMPTS: [&str; 5] = [
        phrases::SPACE_CONTINUES,
        phrases::ANSWERS_OR_HINT,
        phrases::ENDS_VOTE,
        phrases::YOUR_TURN,
        phrases::FINISHED,
    ];
    assert!(!screen.contains(phrases::LESSON_STOPPED), "{screen}");
    let line = screen
        .lines()
        .rfind(|line| PROMPTS.iter().any(|prompt| line.contains(prompt)))?;
    Some((text_number(screen)?, line.to_owned()))
}

fn press_until_next_prompt(terminal: &mut Terminal, key: &str, current: &Prompt) -> Prompt {
    terminal.keys(key);
    terminal.until("the next prompt", |screen| {
        prompt_on(screen).filter(|next| next != current)
    })
}

/// Plays the class's lessons from the first text on, and checks that every text and every vote was on the screen.
/// `inspect` gets the name of the lesson and the screen at each prompt.
fn present(terminal: &mut Terminal, lessons: &[String], mut inspect: impl FnMut(&str, &Terminal)) {
    let mut prompt = terminal.until("the first text", prompt_on);
    for (index, lesson) in lessons.iter().enumerate() {
        if index > 0 {
            prompt = press_until_next_prompt(terminal, PAGE_DOWN, &prompt);
        }

        let mut texts = Vec::new();
        let mut votes = 0;
        while !prompt.1.contains(phrases::FINISHED) {
            inspect(lesson, terminal);
            texts.push(prompt.0);
            votes += usize::from(prompt.1.contains(phrases::ANSWERS_OR_HINT));
            prompt = press_until_next_prompt(terminal, PAGE_DOWN, &prompt);
        }

        let script = replab_scenario::load(lesson).unwrap().script;
        texts.dedup();
        assert_eq!(texts, (1..=script.text_count()).collect::<Vec<_>>(), "{lesson}");
        let questions = script.steps.iter().filter(|step| step.kind_name() == "ask");
        assert_eq!(votes, questions.count(), "{lesson}");
    }
}

/// The open question's choices are all between the top of the window and the buttons at its bottom.
const CHOICES_IN_VIEW: &str = "[...document.querySelectorAll('article:not([hidden]) .choices button')] \
    .map((choice) => choice.getBoundingClientRect()) \
    .every(({ top, bottom }) => top >= 0 && bottom <= Math.min(innerHeight, $('steps').getBoundingClientRect().top))";

/// Checks the page of a student who votes on every question, and saves pictures of the votes.
fn follow_on_phone(phone: &mut Browser, lesson: &str, projector: &Terminal) {
    let screen = projector.text();
    let name = format!("vote-{}-{}", &lesson[..2], text_number(&screen).unwrap_or(0));
    if screen.contains(phrases::ANSWERS_OR_HINT) {
        phone.until("document.body.classList.contains('asks')");
        phone.screenshot(&name);
        assert_eq!(phone.eval(CHOICES_IN_VIEW), true, "{screen}");
        phone.press("2");
        projector.until_text(&fill(phrases::VOTES_SO_FAR, &["1 vote"]));
        phone.eval("scrollTo(0, 9999)");
    } else if screen.contains("▇▇▇▇   1 ") {
        fs::write(format!("{}/pictures/{name}.txt", env!("CARGO_TARGET_TMPDIR")), &screen).unwrap();
    }

    for (on_projector, on_page) in [
        ("On p: pg_hba.conf", "p$ pg_ctl reload"),
        ("Why is s1 refused?", "no pg_hba.conf entry for replication connection"),
    ] {
        if words(&screen).contains(on_projector) {
            phone.until_text(on_page);
        }
    }
}

fn words(screen: &str) -> String {
    screen.split_whitespace().collect::<Vec<_>>().join(" ")
}

#[lab_test(extended, servers = 6, browses)]
fn page_down_alone_plays_the_whole_lecture_and_a_phone_can_vote() {
    if !has_chromium() {
        return;
    }
    let Some(env) = TestEnv::on(Backend::Docker(18)) else {
        return;
    };
    let mut terminal = Terminal::start(&env, &["class", "--lecture", "--share", "127.0.0.1:0"], (80, 24));
    let shared = Shared::on(&mut terminal);
    let mut phone = Browser::start((390, 664));
    phone.open(&format!("http://{}/{}", shared.at, shared.word));
    for lesson in &BUILT_IN.lecture {
        terminal.until_text(&replab_scenario::load(lesson).unwrap().script.title);
    }

    terminal.keys(PAGE_DOWN);
    present(&mut terminal, &BUILT_IN.lecture, |lesson, projector| {
        follow_on_phone(&mut phone, lesson, projector);
    });
    leave(&env, &mut terminal);
}

#[lab_test(short)]
fn page_down_solves_tasks_and_page_up_goes_back() {
    let Some(env) = TestEnv::on(Backend::Process) else {
        return;
    };
    let mut terminal = Terminal::start(&env, &["class", "20"], PROJECTOR);
    present(&mut terminal, &["20".to_owned()], |_, _| {});

    let end = terminal.until("the result", prompt_on);
    terminal.keys(PAGE_UP);
    terminal.until("the previous text", |screen| {
        (screen.contains(phrases::REREADING) && text_number(screen)? == end.0 - 1).then_some(())
    });
    leave(&env, &mut terminal);
}

/// Clients that kept writing would fill the segment in about three minutes.
#[lab_test(extended, lesson = "35")]
fn lesson_35_waits_for_a_slow_reader_to_switch_the_segment() {
    let Some(env) = TestEnv::on(Backend::Process) else {
        return;
    };
    let mut terminal = Terminal::start(&env, &["class", "35"], PROJECTOR);
    let play_until = |terminal: &mut Terminal, words: &str| {
        let mut prompt = terminal.until("a prompt", prompt_on);
        while !terminal.text().contains(words) {
            prompt = press_until_next_prompt(terminal, PAGE_DOWN, &prompt);
        }
        prompt
    };

    let turn = play_until(&mut terminal, "Get the newest WAL into the archive");
    let start = terminal.until("the clock", lab_seconds);
    for second in (start..=start + 300).step_by(10) {
        terminal.until("the clock to advance", |screen| {
            (lab_seconds(screen)? >= second).then_some(())
        });
        assert_eq!(terminal.until("the turn", prompt_on), turn);
    }

    terminal.command("archive switch");
    terminal.until("the next text", |screen| (text_number(screen)? > turn.0).then_some(()));
    play_until(&mut terminal, phrases::FINISHED);
    leave(&env, &mut terminal);
}
