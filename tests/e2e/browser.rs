//! Pages in a real browser: a lesson from a file, a report, the course, and a class that follows live.

use std::path::Path;
use std::process::Command;

use replab_data::network::links::DirectionFaults;
use replab_recording::{RecordingIndex, shipped};
use replab_relay::{DialTarget, ListenAddress, Relay, RelayFaults};
use replab_runtime::install::find_in_path;
use replab_scenario::SHIPPED;
use serde_json::json;

use crate::e2e::share::{LESSON, Shared, lesson};
use crate::support::browser::{Browser, has_chromium};
use crate::support::env::{Backend, TestEnv};
use crate::support::skip::require;
use crate::support::terminal::Terminal;

const TEXT: &str = "document.querySelector('article:not([hidden])')";
const ASKS: &str = "document.body.classList.contains('asks')";
const PLAYS: &str = "document.body.classList.contains('plays') && $('screen').innerText.includes('replab')";
const FITS: &str =
    "document.documentElement.scrollWidth <= innerWidth && $('screen').scrollWidth <= $('screen').clientWidth";

/// Playback has paused at a text.
const STOPPED: &str = "$('play').ariaLabel === 'Play'";
/// The button that continues is whole in the window, and the picture's letters have at least 13 pixels.
const IN_REACH: &str = "$('on').getBoundingClientRect().bottom <= innerHeight && $('on').getBoundingClientRect().top >= 0 \
                        && parseFloat($('screen').style.fontSize) >= 13";

fn run(env: &TestEnv, words: &[&str]) -> String {
    let out = env.replab(words).current_dir(env.path()).output().unwrap();
    assert!(out.status.success(), "{}", String::from_utf8_lossy(&out.stderr));
    String::from_utf8_lossy(&out.stdout).into_owned()
}

fn url(env: &TestEnv, file: &str) -> String {
    format!("file://{}", env.path().join(file).display())
}

fn choose(browser: &mut Browser, choice: usize) {
    browser.until(ASKS);
    browser.click(&format!("article:not([hidden]) .choices li:nth-child({choice}) button"));
}

#[lab_test(extended)]
fn a_lesson_plays_from_a_file_on_a_phone_a_laptop_and_a_projector() {
    if !has_chromium() {
        return;
    }
    let env = TestEnv::prepared(Backend::Process);
    run(&env, &["export", "07", "--page", "07.html"]);
    let (_, recording) = shipped::find_shipped_recording("07").unwrap();
    let script = RecordingIndex::load(recording).unwrap().1.script().cloned().unwrap();
    for (size, scheme) in [((390, 720), "light"), ((1280, 720), "light"), ((1920, 1080), "dark")] {
        let mut browser = Browser::start(size);
        browser.call(
            "Emulation.setEmulatedMedia",
            json!({"features": [{"name": "prefers-color-scheme", "value": scheme}]}),
        );
        browser.open(&url(&env, "07.html"));
        browser.until(PLAYS);
        (0..6).for_each(|_| browser.press(">"));
        let mut is_first = true;
        let texts: Vec<usize> = (0..script.steps.len())
            .filter(|at| script.steps[*at].is_text())
            .collect();
        let questions = texts
            .iter()
            .filter(|at| script.question_at_step(**at).is_some())
            .count();

        for &at in &texts[..texts.len() - 1] {
            browser.until(&format!("{TEXT}.dataset.step == {at} && {STOPPED}"));
            browser.until(FITS);
            browser.until(IN_REACH);
            let Some(question) = script.question_at_step(at) else {
                browser.click("#on");
                continue;
            };

            browser.click("#play");
            assert_eq!(browser.eval(ASKS), true, "playback waits for the answer");
            browser.screenshot(&format!("lesson-{}", size.0));

            // The first one right by the mouse, the second one wrong by a key.
            if std::mem::take(&mut is_first) {
                choose(&mut browser, question.answer + 1);
                browser.until_text("✔ Right");
            } else {
                browser.press(if question.answer == 0 { "2" } else { "1" });
                browser.until_text("Not quite");
            }
        }

        browser.until_text(&format!("You answered 1 of {questions} questions correctly"));
        browser.until_text("replab play 09");
        for (button, order) in [
            ("#back", texts.iter().rev().collect::<Vec<_>>()),
            ("#next", texts.iter().collect()),
        ] {
            for at in &order[1..] {
                browser.click(button);
                assert_eq!(
                    browser.eval(&format!("Number({TEXT}.dataset.step)")),
                    **at,
                    "{button} moves by one text"
                );
            }
        }

        let end = browser.eval("$('screen').innerText");
        browser.drag("#bar", 0.99, 0.3);
        browser.until("Math.abs($('bar').value / $('bar').max - 0.3) < 0.05");
        assert_ne!(browser.eval("$('screen').innerText"), end);
        browser.press("End");
        assert_eq!(browser.eval("$('screen').innerText"), end);
    }
}

#[lab_test(extended)]
fn page_hides_a_solution_until_asked_and_slows_quick_events_down() {
    if !has_chromium() {
        return;
    }
    let env = TestEnv::prepared(Backend::Process);
    let recordings = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/recordings");
    run(
        &env,
        &["course", "site", "51", "52", "--from", recordings.to_str().unwrap()],
    );
    let mut browser = Browser::start((390, 720));
    browser.open(&url(&env, "site/51-lose-nothing-while-p-dies.html"));
    browser.until(PLAYS);
    browser.until_text("Prepare the cluster");
    let text = browser.text().to_lowercase();
    assert!(
        !text.contains("any 1") && !text.contains("look here") && text.contains("play the solution"),
        "{text}"
    );
    browser.click("article:not([hidden]) .solution summary");
    browser.until_text("'ANY 1 (s1, s2)'");

    // Setting the rule took milliseconds, and is still shown five frames later.
    browser.eval("$('bar').stepUp(5), $('bar').dispatchEvent(new Event('input'))");
    browser.until_text("Slowed down · shell p psql");
    browser.press("End");
    browser.until_text("Next lesson");
    browser.click("#on");
    browser.until("location.href.endsWith('52-survive-one-slow-standby.html')");
}

#[lab_test(extended)]
fn transcripts_and_recipes_fit_a_phone() {
    if !has_chromium() {
        return;
    }
    let env = TestEnv::prepared(Backend::Process);
    let recording =
        Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/recordings/35-replication-is-not-a-backup.replab");
    run(&env, &["export", recording.to_str().unwrap(), "--page", "35.html"]);
    let mut browser = Browser::start((390, 844));
    browser.open(&url(&env, "35.html"));
    browser.until(PLAYS);
    let mut seen = String::new();

    for _ in 1..browser
        .eval("document.querySelectorAll('article').length")
        .as_u64()
        .unwrap()
    {
        browser.click("#next");
        browser.until(FITS);
        seen += browser.eval(&format!("{TEXT}.innerText")).as_str().unwrap();
    }

    browser.screenshot("recipe-390");
    assert!(
        seen.contains("s2$ pg_dump -t shop_orders") && seen.contains("COPY 2"),
        "{seen}"
    );
    assert_eq!(
        browser.eval(&format!("{TEXT}.querySelector('a').hostname")),
        "www.postgresql.org"
    );
}

#[lab_test(short)]
fn report_page_shows_verdict_with_steps_collapsed() {
    if !has_chromium() {
        return;
    }
    let env = TestEnv::prepared(Backend::Process);
    run(&env, &["replay", "07", "--headless", "--report", "07.html"]);
    let mut browser = Browser::start((1280, 1400));
    browser.open(&url(&env, "07.html"));
    browser.until(PLAYS);
    let text = browser.text();

    for part in [
        "The settings allowed this loss",
        "What to remember",
        "Questions and answers",
        "Continue",
    ] {
        assert!(text.contains(part), "{part} is not in {text}");
    }

    assert!(!text.contains("sync_state(s1)"));
    browser.screenshot("report");
    browser.click(".folded summary");
    browser.until_text("sync_state(s1)");
}

/// The first lesson, one with several primaries, and a drill.
#[lab_test(extended, without_docker)]
fn pages_of_the_course_open_from_the_index() {
    open_pages_from_the_index(&["01", "30", "73"]);
}

#[lab_test(nightly, without_docker)]
fn each_page_of_the_course_opens_from_the_index() {
    let numbers: Vec<_> = SHIPPED.iter().map(|(name, _)| &name[..2]).collect();
    open_pages_from_the_index(&numbers);
}

fn open_pages_from_the_index(numbers: &[&str]) {
    if !has_chromium() {
        return;
    }
    let env = TestEnv::prepared(Backend::Process);
    let recordings = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/recordings");
    run(&env, &[&["course", "site", "--from", recordings], numbers].concat());
    let mut browser = Browser::start((1280, 720));
    browser.open(&url(&env, "site/index.html"));
    browser.screenshot("course");
    let links = browser.eval("[...document.querySelectorAll('.part a')].map((link) => link.href)");
    let links = links.as_array().unwrap();
    assert_eq!(links.len(), numbers.len());

    let lessons = replab_scenario::course::BUILT_IN.lessons.iter();
    let exported = lessons.filter(|lesson| numbers.contains(&&lesson.name[..2]));
    for (link, lesson) in links.iter().zip(exported) {
        browser.open(link.as_str().unwrap());
        browser.until(PLAYS);
        browser.press("End");
        browser.until_text("This is the end of the lesson");
        browser.until_text(&format!("replab play {}", &lesson.name[..2]));
    }
}

#[lab_test(extended, without_docker)]
fn page_down_leads_through_the_pages_of_the_course_text_by_text() {
    if !has_chromium() {
        return;
    }
    let env = TestEnv::prepared(Backend::Process);
    let recordings = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/recordings");
    run(&env, &["course", "site", "--from", recordings, "03", "09", "11"]);
    let mut browser = Browser::start((1280, 720));
    browser.open(&url(&env, "site/09-first-n.html"));

    for lesson in ["09", "11", "03"] {
        let script = replab_scenario::load(lesson).unwrap().script;
        browser.until_text(&script.title);
        browser.until(PLAYS);
        (0..6).for_each(|_| browser.press(">"));
        for at in (0..script.steps.len()).filter(|at| script.steps[*at].is_text()) {
            browser.until(&format!("{TEXT}.dataset.step == {at} && {STOPPED}"));
            if script.page_number_of_step(at) == 2 {
                browser.press("PageUp");
                browser.until("$('clock').textContent.startsWith('Text 1 of')");
                browser.press("n");
            }
            browser.press("PageDown");
        }
    }
}

#[lab_test(extended, without_docker)]
fn the_page_of_a_sandbox_opens_on_a_running_cluster() {
    if !has_chromium() {
        return;
    }
    let env = TestEnv::prepared(Backend::Process);
    let recording = concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/tests/recordings/format-2/sandbox-535975fd.replab"
    );
    run(&env, &["export", recording, "--page", "sandbox.html"]);
    let mut browser = Browser::start((1280, 720));
    browser.open(&url(&env, "sandbox.html"));
    browser.until(PLAYS);
    assert!(browser.text().contains("p primary"), "{}", browser.text());
}

#[lab_test(extended)]
fn the_course_plays_a_lesson_again_only_when_it_has_changed() {
    let Some(env) = TestEnv::on(Backend::Process) else {
        return;
    };

    let recorded = |text: &str| {
        run(&env, &["course", "site", &lesson(&env, "mine", text)]);
        std::fs::read(env.path().join("site/mine.replab")).unwrap()
    };
    let first = recorded(LESSON);
    assert!(recorded(LESSON) == first);
    assert!(recorded(&LESSON.replace("Welcome", "Hello")) != first);
    assert!(
        std::fs::read_to_string(env.path().join("site/mine.html"))
            .unwrap()
            .contains("Hello")
    );
}

#[lab_test(extended, browses)]
fn viewers_follow_a_class_through_rewind_and_reconnect() {
    if !has_chromium() {
        return;
    }
    let Some(env) = TestEnv::on(Backend::Process) else {
        return;
    };

    let lessons = [
        lesson(&env, "first", LESSON),
        lesson(&env, "second", &LESSON.replace("Welcome", "Once more")),
    ];
    let mut projector = Terminal::start(
        &env,
        &["class", &lessons[0], &lessons[1], "--share", "127.0.0.1:0"],
        (100, 30),
    );
    let shared = Shared::on(&mut projector);
    let (_upstream, dialled) = tokio::sync::watch::channel(Some(DialTarget::Tcp(shared.at)));
    let wifi = Relay::listen_at(ListenAddress::on_loopback("127.0.0.1:0".parse().unwrap()), dialled).unwrap();
    let viewers = [
        ((390, 844), shared.at),
        ((1280, 720), shared.at),
        ((1280, 720), wifi.address()),
    ];

    let [mut pinned, mut back, mut lost] = viewers.map(|(size, at)| {
        let mut browser = Browser::start(size);
        browser.open(&format!("http://{at}/{}", shared.word));
        browser.until_text("Welcome");
        browser.until_text("standby");
        browser
    });
    projector.until_text("3 viewers");
    back.click("#play");
    back.press("ArrowLeft");
    back.until_text("Viewing the past");
    let refuses = DirectionFaults {
        refuse: true,
        ..DirectionFaults::default()
    };
    wifi.set_faults(RelayFaults {
        up: refuses,
        down: refuses,
    });
    lost.until_text("No connection");

    projector.keys(" ");
    choose(&mut pinned, 1);
    choose(&mut pinned, 2);
    assert_eq!(pinned.eval("$('now').hidden"), true, "a vote doesn't leave the present");
    pinned.click("#stuck");
    projector.until_text("1 vote so far");
    projector.until_text("1 stuck");
    pinned.until(FITS);
    assert!(!back.text().contains("Do commits wait") && !lost.text().contains("Do commits wait"));

    for (browser, name) in [
        (&mut pinned, "live-vote"),
        (&mut back, "live-past"),
        (&mut lost, "live-lost"),
    ] {
        browser.screenshot(name);
    }

    back.press("t");
    choose(&mut back, 2);
    wifi.set_faults(RelayFaults::default());
    choose(&mut lost, 1);
    projector.until_text("3 votes so far");
    projector.keys("2");
    projector.until_text("2 ✔ No");
    pinned.until_text("✔ Right");
    lost.until_text("Not quite");
    let result = format!("{TEXT}.querySelector('.votes').innerText.split(/\\s+/).join(' ').trim()");
    assert_eq!(pinned.eval(&result), "3 votes Yes 1 No ✔ 2");
    pinned.screenshot("live-result");

    // Without a lesson the page shows the last action. On a phone that doesn't cover the button.
    let covering = "$('act').textContent = 'kill p', scrollTo(0, 0), \
                    $('act').getBoundingClientRect().top < $('stuck').getBoundingClientRect().bottom";
    assert_eq!(pinned.eval(covering), false);

    // A reloaded page remembers its vote.
    pinned.open(&format!("http://{}/{}", shared.at, shared.word));
    pinned.until_text("✔ Right");

    // No frame was missed, and none came twice.
    let frame = lost.eval("$('bar').max");
    let [missed, whole] = [&mut lost, &mut back].map(|browser| {
        browser.until(&format!("Number($('bar').max) > {frame}"));
        browser.eval(&format!(
            "$('bar').value = {frame}, $('bar').dispatchEvent(new Event('input')), $('screen').innerText"
        ))
    });
    assert!(missed.is_string() && missed == whole);

    projector.keys("N");
    projector.until_text("This lesson isn't over");
    projector.keys("y");
    pinned.until_text("Once more");
}

#[lab_test(extended)]
fn the_manuals_search_lists_guides_before_design_decisions() {
    if !has_chromium() || !require(find_in_path("micromamba").is_some(), "needs micromamba") {
        return;
    }
    let env = TestEnv::prepared(Backend::Process);
    let mut build = Command::new("bash");
    build.arg(concat!(env!("CARGO_MANIFEST_DIR"), "/.ci/book"));
    assert!(build.arg(env.path().join("book")).status().unwrap().success());

    // Both words are in the titles of decisions.
    let mut browser = Browser::start((1280, 800));
    for word in ["sidecar", "sampling"] {
        browser.open(&format!("{}?search={word}", url(&env, "book/index.html")));
        let links = "[...document.querySelectorAll('#mdbook-searchresults a')]";
        browser.until(&format!("{links}.length > 0"));

        let found = browser.eval(&format!("{links}.map(link => link.href.includes('/decisions/'))"));
        let is_decision: Vec<bool> = serde_json::from_value(found).unwrap();
        assert!(is_decision.is_sorted(), "{word}: {is_decision:?}");
        assert!(
            !is_decision[0] && is_decision.contains(&true),
            "{word}: {is_decision:?}"
        );
    }
}
