//! Exporting recordings as an animation, a screenshot or a scenario, none of which may contain secrets.

use std::path::Path;
use std::process::{Command, Output};

use ratatui::buffer::Buffer;
use replab::app::playhead::playback_status_at;
use replab_data::Stamp;
use replab_data::nodes::topology::Topology;
use replab_data::work::writer::WriterPlan;
use replab_recording::{RecordingIndex, RecordingPlayer};
use replab_report::{EXTENSIONS, Report};
use replab_ui::past::NORMAL_SPEED;
use replab_ui::view::Medium;
use replab_ui::{ColourMode, Shade, View};

use crate::support::env::{Backend, TestEnv};
use crate::support::harness::Harness;
use crate::support::recordings::messages;

const SIZE: (u16, u16) = (100, 30);
const LESSON: &str = "07";

fn replab(words: &[&str], dir: &Path) -> Output {
    let mut command = Command::new(env!("CARGO_BIN_EXE_replab"));
    command
        .args(words)
        .env("XDG_STATE_HOME", dir)
        .env("XDG_CACHE_HOME", dir);
    command
        .env("DOCKER_HOST", "unix:///nowhere")
        .env("PATH", "")
        .current_dir(dir)
        .output()
        .unwrap()
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8(bytes.to_vec()).expect("plain text")
}

fn stdout_of_success(output: &Output) -> String {
    assert!(output.status.success(), "{output:?}");
    text(&output.stdout)
}

/// The screen of the shipped recording at a moment, drawn here.
fn screen(at: Stamp, playing: bool) -> Buffer {
    let (_, recording) = replab_recording::shipped::find_shipped_recording(LESSON).unwrap();
    let recording = recording.to_vec();
    let (reel, _) = RecordingIndex::load(&recording).unwrap();
    let mut player = RecordingPlayer::default();
    player.seek(&reel, &recording, at).unwrap();
    let mut view = View {
        size: SIZE,
        medium: Medium::Animation,
        ..View::new(ColourMode::Full, Shade::Dark)
    };
    view.past = Some(playback_status_at(&reel, at, playing, NORMAL_SPEED, false));
    replab_ui::render_to_buffer(&player.lab, &view)
}

fn rows(buffer: &Buffer) -> Vec<String> {
    let rows = buffer.content.chunks(usize::from(buffer.area.width));
    rows.map(|row| {
        row.iter()
            .map(ratatui::buffer::Cell::symbol)
            .collect::<String>()
            .trim_end()
            .to_owned()
    })
    .collect()
}

#[lab_test(ci)]
fn animation_matches_last_screen_and_duration() {
    let dir = tempfile::tempdir().unwrap();
    let recording = stdout_of_success(&replab(
        &["export", LESSON, "--cast", "-", "--cast-version", "3"],
        dir.path(),
    ));
    let mut lines = recording.lines();
    let head: serde_json::Value = serde_json::from_str(lines.next().unwrap()).unwrap();
    assert_eq!(
        (&head["version"], &head["term"]["cols"], &head["term"]["rows"]),
        (&3.into(), &100.into(), &30.into())
    );
    let mut parser = vt100::Parser::new(SIZE.1, SIZE.0, 0);
    let mut lasted = 0.0;
    let mut marks = Vec::new();
    let mut shown = String::new();
    let mut last = String::new();

    for line in lines {
        let (since, kind, data): (f64, String, String) = serde_json::from_str(line).unwrap();
        assert!(since >= 0.0);
        lasted += since;
        match kind.as_str() {
            "o" => {
                // The very last line gives the cursor back, below the picture.
                shown = parser.screen().contents();
                parser.process(data.as_bytes());
            }
            "m" => marks.push(data),
            _ => last = kind,
        }
    }

    let end = {
        let (_, bytes) = replab_recording::shipped::find_shipped_recording(LESSON).unwrap();
        RecordingIndex::load(bytes).unwrap().0.last_message_at()
    };
    assert!(
        (lasted - end.0 as f64 / 1e6).abs() < 0.01 && last == "x",
        "{lasted} s, {last}"
    );
    assert!(marks.len() >= 2, "{marks:?}");
    let wanted = rows(&screen(Stamp(end.0 / 100_000 * 100_000), true)).join("\n");
    let trimmed = shown.lines().map(str::trim_end).collect::<Vec<_>>().join("\n");
    assert_eq!(trimmed.trim_end(), wanted.trim_end());
}

/// Older players count the seconds from the beginning, and know no exit code.
#[lab_test(extended)]
fn legacy_animation_has_the_same_frames() {
    let dir = tempfile::tempdir().unwrap();
    let recording = |version| {
        stdout_of_success(&replab(
            &["export", "01", "--cast", "-", "--cast-version", version],
            dir.path(),
        ))
    };
    let two = recording("2");
    let three = recording("3");
    assert!(
        !three.contains("This is a replay"),
        "an animation shows no replay key hints"
    );
    let events = |recording: &str| -> Vec<(f64, String, String)> {
        recording
            .lines()
            .skip(1)
            .map(|line| serde_json::from_str(line).unwrap())
            .collect()
    };
    let head: serde_json::Value = serde_json::from_str(two.lines().next().unwrap()).unwrap();
    assert_eq!(
        (&head["version"], &head["width"], &head["height"]),
        (&2.into(), &100.into(), &30.into())
    );
    let mut at = 0.0;
    let mut wanted = events(&three);
    assert_eq!(wanted.pop().unwrap().1, "x");
    assert_eq!(events(&two).len(), wanted.len());

    for ((seconds, kind, data), (since, same, drawn)) in events(&two).into_iter().zip(wanted) {
        at += since;
        assert!(
            (seconds - at).abs() < 0.01 && kind == same && data == drawn,
            "{seconds} {at} {kind}"
        );
    }
}

#[lab_test(ci)]
fn page_export_errors_give_the_reason() {
    let dir = tempfile::tempdir().unwrap();
    let (_, recording) = replab_recording::shipped::find_shipped_recording(LESSON).unwrap();
    let write = |name: &str, bytes: &[u8]| std::fs::write(dir.path().join(name), bytes).unwrap();
    write("cut.replab", &recording[..recording.len() / 2]);
    write("other.replab", b"no recording");
    for (words, code, part) in [
        (
            &["export", "nosuch.replab", "--page"][..],
            2,
            "can't read nosuch.replab",
        ),
        (&["export", "other.replab", "--page"], 2, "it is not a replab recording"),
        (&["export", LESSON, "--page", "."], 4, "can't write ."),
        (&["export", "cut.replab", "--page"], 1, "only the part up to"),
    ] {
        let out = replab(words, dir.path());
        assert!(
            out.status.code() == Some(code) && text(&out.stderr).contains(part),
            "{words:?}: {out:?}"
        );
    }

    let page = std::fs::read_to_string(dir.path().join("cut.html")).unwrap();
    assert!(page.contains("<article") && page.ends_with("</html>\n"));
}

#[lab_test]
fn screenshot_positions_every_character() {
    let dir = tempfile::tempdir().unwrap();
    let svg = stdout_of_success(&replab(&["export", LESSON, "--svg", "12.5s", "-o", "-"], dir.path()));
    let document = roxmltree::Document::parse(&svg).unwrap();
    let mut grid = vec![vec![' '; usize::from(SIZE.0)]; usize::from(SIZE.1)];
    for node in document.descendants().filter(|n| n.has_tag_name("text")) {
        let number = |text: &str| text.parse::<f64>().unwrap();
        let row = (number(node.attribute("y").unwrap()) / 18.0) as usize;
        let columns = node
            .attribute("x")
            .unwrap()
            .split(' ')
            .map(|x| (number(x) / 8.4).round() as usize);
        let characters: Vec<char> = node.text().unwrap().chars().collect();
        assert_eq!(columns.clone().count(), characters.len());
        columns.zip(characters).for_each(|(column, c)| grid[row][column] = c);
    }

    let lines: Vec<String> = grid
        .iter()
        .map(|row| row.iter().collect::<String>().trim_end().to_owned())
        .collect();
    // Blocks are rectangles, because a font's blocks leave stripes.
    let without_blocks = |row: &String| row.replace(|c| ('▁'..='▉').contains(&c), " ").trim_end().to_owned();
    let shown = rows(&screen(Stamp(12_500_000), false));
    assert_eq!(lines, shown.iter().map(without_blocks).collect::<Vec<_>>());
    assert_ne!(lines, shown);
    let colours = document
        .descendants()
        .filter_map(|n| n.attribute("fill"))
        .collect::<std::collections::BTreeSet<_>>();
    assert!(colours.len() > 5, "{colours:?}");
}

#[lab_test]
fn moving_picture_shows_its_last_frame_where_animation_is_off() {
    let dir = tempfile::tempdir().unwrap();
    let words = [
        "export", LESSON, "--svg", "5s", "--svg", "9s", "--svg", "30s", "--moving", "-o", "-",
    ];
    let svg = stdout_of_success(&replab(&words, dir.path()));
    let document = roxmltree::Document::parse(&svg).unwrap();
    let frames = document.descendants().filter(|node| node.has_tag_name("g"));
    let visibility: Vec<_> = frames.filter_map(|frame| frame.attribute("visibility")).collect();
    assert_eq!(visibility, ["hidden", "hidden", "visible"]);
}

#[lab_test]
fn default_output_is_next_to_the_recording_and_never_overwritten() {
    let dir = tempfile::tempdir().unwrap();
    let (_, shipped) = replab_recording::shipped::find_shipped_recording(LESSON).unwrap();
    let file = dir.path().join("mine.replab");
    std::fs::write(&file, shipped).unwrap();
    let words = ["export", file.to_str().unwrap(), "--svg", "1s", "--svg", "2s"];
    let printed = stdout_of_success(&replab(&words, dir.path()));
    let names = ["mine-1s.svg", "mine-2s.svg"].map(|name| dir.path().join(name));
    assert_eq!(printed, names.each_ref().map(|n| format!("{}\n", n.display())).concat());
    assert!(names.iter().all(|n| n.is_file()));
    let again = replab(&words, dir.path());
    assert_eq!(again.status.code(), Some(2));
    assert!(text(&again.stderr).contains("mine-1s.svg already exists"), "{again:?}");

    // A built-in recording is exported to the current directory.
    stdout_of_success(&replab(&["export", LESSON, "--svg", "1m3s"], dir.path()));
    assert!(dir.path().join("07-async-failover-loses-63s.svg").is_file());
}

/// A recorded session becomes a passing scenario, and neither the recording nor its report contains a password.
#[lab_test(short, multi_thread)]
async fn manual_session_replays_and_leaks_no_password() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("hand.replab");
    let writer = WriterPlan {
        clients: 2,
        ..WriterPlan::default()
    };
    let Some(mut harness) = Harness::of_processes_recorded(Topology::primary_with_standbys(2), writer, &file).await
    else {
        return;
    };

    harness.until_true("writes", |m| m.ledger.counts().acked > 20).await;
    let done = [
        "rate 50",
        "sync first 1 (s1, s2)",
        "freeze s2",
        "thaw s2",
        "kill s1",
        "start s1",
        "sql p CREATE TABLE mine AS SELECT 1 AS one",
        "verify",
    ];
    for command in done {
        harness.command(command).await;
    }

    let passwords = harness.session.context.passwords.clone();
    let key = harness.session.context.key.clone();
    harness.close().await;

    let bytes = std::fs::read(&file).unwrap();
    let stream: String = messages(&bytes)
        .map(|line| serde_json::to_string(&line).unwrap() + "\n")
        .collect();
    assert!(stream.contains("CREATE TABLE mine"), "the stream is unpacked");
    let (reel, end) = RecordingIndex::load(&bytes).unwrap();
    assert_eq!(reel.damage, None);
    let report = Report::from_group(end.first_group());
    let mut pages: Vec<String> = EXTENSIONS.iter().map(|(_, form)| form.render(&report, &end)).collect();
    pages.push(stream);

    for secret in [
        passwords.control,
        passwords.writer,
        passwords.lesson,
        passwords.replication,
        key.secret,
    ] {
        assert_eq!(secret.reveal().len(), 24);
        assert!(
            pages.iter().all(|page| !page.contains(secret.reveal())),
            "a password leaked"
        );
    }

    assert!(
        pages.iter().all(|page| !page.contains("SCRAM-SHA-256$")),
        "a verifier leaked"
    );

    let env = TestEnv::prepared(Backend::Process);
    let scenario = dir.path().join("hand.toml");
    let file = file.to_str().unwrap();
    let scenario = scenario.to_str().unwrap();
    stdout_of_success(&replab(&["export", file, "--scenario", scenario], dir.path()));
    let lesson = std::fs::read_to_string(scenario).unwrap();
    for command in done {
        assert!(
            lesson.contains(&format!("do = \"{command}\"")),
            "no {command} in\n{lesson}"
        );
    }

    assert!(
        lesson.contains("expect = \"verdict = sound\"") && !lesson.contains("may_fail"),
        "{lesson}"
    );
    stdout_of_success(&replab(&["check", scenario], dir.path()));
    let played = tokio::task::spawn_blocking({
        let scenario = scenario.to_owned();
        move || env.replab(&["play", &scenario, "--headless"]).output().unwrap()
    });
    let played = played.await.unwrap();
    assert!(
        played.status.success(),
        "{lesson}\n{}\n{}",
        text(&played.stdout),
        text(&played.stderr)
    );
}
