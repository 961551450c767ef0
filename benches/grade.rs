//! `replab grade` on the hand-ins of 300 students: its time and its peak memory.
//!
//! The messages are a real lab's, looped. Its task is open, and its goal is evaluated, nearly all the time.

use std::fs::{self, File};
use std::path::Path;
use std::process::{Command, ExitCode, Stdio};
use std::time::{Duration, Instant};

use replab_data::Stamp;
use replab_lab::messages::Msg;
use replab_lesson::playback::Playback;
use replab_lesson::script::HandIn;
use replab_scenario::{StudentCopy, parse};

use crate::common::long::LoopedRecording;
use crate::common::{Bench, Goal, Run, cpu, ms, processes, program};
use crate::hand_ins::encode_hand_in;

const HAND_INS: usize = 300;

struct Case {
    name: &'static str,
    standbys: u32,
    /// Writes per second.
    rate: u64,
    /// The length of each hand-in.
    seconds: u64,
}

/// The lesson of `replab new`, at its stated length.
const CASE: Case = Case {
    name: "3 minutes, 2 nodes",
    standbys: 1,
    rate: 20,
    seconds: 180,
};

impl Case {
    fn lesson(&self, steps: &str) -> String {
        let standbys = self.standbys;
        let rate = self.rate;
        format!("title = 'Homework'\nsummary = 'S'\n[cluster]\nstandbys = {standbys}\n[writer]\nrate = {rate}\n{steps}")
    }

    /// A question, and a task whose goal is reached near the end.
    fn homework(&self) -> String {
        let writes = self.rate * self.seconds * 5 / 6;
        self.lesson(&format!(
            "[[step]]\nask = 'Which?'\nchoices = ['this', 'that']\nanswer = 2\nwhy = 'So.'\n\
             [[step]]\ntask = 'Wait for the writes.'\ngoal = ['acked >= {writes}', 'waiting = 0']\nhint = 'Wait.'\n\
             [[step]]\nsolution = 1\npause = '1s'\n"
        ))
    }
}

pub fn run() -> ExitCode {
    crate::common::run("grade", grade, async || {})
}

async fn grade(bench: &mut Bench) -> Run<()> {
    let one_lesson_ms = grade_class(bench, &CASE, 1).await?;
    bench.goal(&format!("{}, s", CASE.name), one_lesson_ms / 1e3, Goal::AtMost(30.0));

    // This takes several minutes, so it runs only if it is named.
    if bench.has_named_cases() && bench.wants("ten lessons") {
        let ratio = grade_class(bench, &CASE, 10).await? / one_lesson_ms;
        bench.goal("ten lessons, times one lesson", ratio, Goal::AtMost(10.0));
    }
    Ok(())
}

/// Returns how many milliseconds the grading took.
async fn grade_class(bench: &mut Bench, case: &Case, lesson_count: u64) -> Run<f64> {
    let dir = processes::work_dir()?;
    // The hand-ins may not fit where the lab runs, which is in memory.
    let class = tempfile::tempdir()?;
    let folder = class.path().to_owned();
    let output = dir.path().join("out.json");
    let mut played = student_messages(case, dir.path())?;
    let count = bench.rounds(HAND_INS);

    let mut course = "title = 'Term'\n".to_owned();
    for week in 0..lesson_count {
        let name = format!("hw{week}.toml");
        let text = case.homework().replace("Which?", &format!("Which in week {week}?"));
        fs::write(dir.path().join(&name), &text)?;
        course += &format!("[[part]]\ntitle = '{week}'\nlessons = ['{name}']\ndue = 2026-02-01T00:00:00Z\n");

        let copy = StudentCopy::of_text(&name, &text, None)?;
        set_lesson(&mut played, &copy.text)?;
        for number in 0..count {
            let hand_in = HandIn {
                name: format!("Student {number}"),
                fingerprint: copy.fingerprint.clone(),
            };
            let file = encode_hand_in(
                &hand_in,
                &format!("{week}{number:07x}"),
                "2026-01-01T00:00:00Z",
                &played,
            );
            let own = folder.join(&hand_in.name);
            fs::create_dir_all(&own)?;
            fs::write(own.join(format!("hw{week}.replab")), &file)?;
        }
    }
    fs::write(dir.path().join("course.toml"), course)?;

    let label = format!("{count} × {lesson_count} hand-ins of {} messages", played.len());
    bench.quiet().await;
    let mut command = Command::new(program()?);
    command
        .args(["grade", "--json"])
        .arg(&folder)
        .arg("--course")
        .arg(dir.path());
    let began = Instant::now();
    let mut child = command.stdin(Stdio::null()).stdout(File::create(&output)?).spawn()?;
    let mut peak_kb: u64 = 0;
    while child.try_wait()?.is_none() {
        peak_kb = peak_kb.max(cpu::peak_memory_kb(child.id()).unwrap_or(0));
        tokio::time::sleep(Duration::from_millis(10)).await;
    }

    let took_ms = ms(began);
    let grades: serde_json::Value = serde_json::from_slice(&fs::read(&output)?)?;
    let is_right = |student: &&serde_json::Value| {
        student["points_on_time"].as_u64() == Some(2 * lesson_count)
            && student["hand_ins"][0]["flags"].as_array().is_some_and(Vec::is_empty)
    };
    let right = grades["students"]
        .as_array()
        .map_or(0, |students| students.iter().filter(is_right).count());
    if right != count || peak_kb == 0 {
        return Err(format!("{right} of {count} students have all their points; peak memory {peak_kb} kB").into());
    }

    bench.goal(&format!("{label}, peak MB"), peak_kb as f64 / 1e3, Goal::AtMost(200.0));
    Ok(took_ms)
}

fn set_lesson(messages: &mut [(Stamp, Msg)], lesson: &str) -> Run<()> {
    let Some((_, Msg::Open(config))) = messages.first_mut() else {
        return Err("the recording has no start".into());
    };
    let script = config.script.insert(parse("hw.toml", lesson)?.script);
    script.interactive = true;
    Ok(())
}

/// A real lab's messages, and the keys of a student who answers, reads the answer and takes a hint.
fn student_messages(case: &Case, dir: &Path) -> Run<Vec<(Stamp, Msg)>> {
    let idle = dir.join("idle.toml");
    let recording = dir.join("idle.replab");
    fs::write(
        &idle,
        case.lesson("[[step]]\npause = '20s'\n[[step]]\nexpect = 'acked > 300'\n"),
    )?;
    let mut command = Command::new(program()?);
    command
        .args(["play", "--headless", "--runtime", "process", "--record"])
        .args([&recording, &idle]);
    command
        .env("XDG_CACHE_HOME", dir.join("cache"))
        .env("XDG_STATE_HOME", dir.join("state"));
    let output = command.stdin(Stdio::null()).output()?;
    if !output.status.success() {
        return Err(format!("the lab failed: {}", String::from_utf8_lossy(&output.stderr)).into());
    }

    let bytes = fs::read(&recording)?;
    let looped = LoopedRecording::of(crate::recordings::messages(&bytes).collect())?;
    let mut all: Vec<(Stamp, Msg)> = looped.until(case.seconds * 1_000_000).collect();
    let position = all.len() / 10;
    let at = all[position].0;
    for key in [Playback::Hint, Playback::Next, Playback::Answer(1)] {
        all.insert(position, (at, Msg::Play(key)));
    }
    Ok(all)
}
