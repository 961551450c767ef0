//! The psql that `i` opens: how soon it has a prompt, how soon it echoes a key, and what a million rows cost the screen.

use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Instant;

use pty_process::blocking::Command;

use crate::common::terminal::{FRAME_MS, Terminal, think};
use crate::common::{Bench, Goal, Run, Spread, cpu, docker, ms, processes, program};
use crate::phrases;

const ROUNDS: usize = 20;
const PROMPT: &str = "lab@p=#";
const MILLION_ROWS: &str = "SELECT n, md5(n::text) FROM generate_series(1, 1000000) n;\r";
/// The picture's pace without any output is taken from so many of its moves.
const QUIET_MOVES: usize = 10;
const MAX_INTERRUPTION_MS: f64 = 100.0;
const MAX_GROWTH_MB: f64 = 30.0;

pub fn run() -> ExitCode {
    crate::common::run("psql", psql, docker::sweep)
}

async fn psql(bench: &mut Bench) -> Run<()> {
    let dir = processes::work_dir()?;
    for runtime in ["process", "docker"] {
        if bench.wants(runtime) {
            let lab = Lab::start(runtime, dir.path())?;
            measure_start(bench, &lab)?;
            think();
            lab.open_psql()?;
            measure_echo(bench, &lab)?;
            measure_million_rows(bench, &lab)?;
        }
    }
    Ok(())
}

struct Lab {
    runtime: &'static str,
    variables: [(&'static str, PathBuf); 2],
    terminal: Terminal,
}

impl Lab {
    fn start(runtime: &'static str, dir: &Path) -> Run<Self> {
        let variables = [
            ("XDG_CACHE_HOME", dir.join("cache")),
            ("XDG_STATE_HOME", dir.join("state")),
        ];
        let command = Command::new(program()?).args(["up", "--runtime", runtime]);
        let terminal = Terminal::start(command.envs(variables.clone()))?;
        terminal.until_text(phrases::ALL_IS_WELL)?;
        Ok(Self {
            runtime,
            variables,
            terminal,
        })
    }

    fn output_of(&self, words: &[&str]) -> Run<String> {
        let mut command = std::process::Command::new(program()?);
        let output = command.args(words).envs(self.variables.clone()).output()?;
        Ok(String::from_utf8_lossy(&output.stdout).into_owned())
    }

    /// The command line that starts the node's own psql without the lab.
    fn psql_by_hand(&self) -> Run<Vec<String>> {
        let script = "echo env; env | grep '^PG[A-Z]*='; which -a psql | sed -n 2p";
        let printed = self.output_of(&["shell", "p", "--", "sh", "-c", script])?;
        let mut words = Vec::new();
        if self.runtime == "docker" {
            let owner = format!("label=replab.owner={}", self.terminal.pid());
            let mut list = std::process::Command::new("docker");
            let found = list
                .args(["ps", "-q", "-f", &owner, "-f", "label=replab.node=p"])
                .output()?;
            let container = String::from_utf8_lossy(&found.stdout);
            words.extend(["docker", "exec", "-it", container.trim()].map(str::to_owned));
        }
        words.extend(printed.lines().map(str::to_owned));
        words.push("--no-psqlrc".to_owned());
        words.push("--variable=HISTFILE=/dev/null".to_owned());
        Ok(words)
    }

    fn open_psql(&self) -> Run<()> {
        self.terminal.send("i")?;
        self.terminal.until_text(PROMPT)
    }

    fn close_psql(&self) -> Run<()> {
        self.terminal.send("\x04")?;
        self.terminal.until_text(phrases::START_AGAIN)?;
        self.terminal.send("\x1b")?;
        self.terminal.until("no psql", |screen| !screen.contains(PROMPT))
    }
}

fn measure_start(bench: &mut Bench, lab: &Lab) -> Run<()> {
    let by_hand = lab.psql_by_hand()?;
    let mut theirs = Vec::new();
    let mut ours = Vec::new();
    for _ in 0..bench.rounds(ROUNDS) {
        think();
        let began = Instant::now();
        let psql = Terminal::start(Command::new(&by_hand[0]).args(&by_hand[1..]))?;
        psql.until_text("lab=#")?;
        theirs.push(ms(began));
        psql.send("\x04")?;
        psql.until_text("\\q")?;

        think();
        let began = Instant::now();
        lab.open_psql()?;
        ours.push(ms(began));
        lab.close_psql()?;
    }

    let case = format!("{}: prompt", lab.runtime);
    let first = ours[0];
    let ours = Spread::of(&ours);
    let theirs = Spread::of(&theirs);
    bench.report(
        &case,
        &format!("ours {ours:.0} ms, the first {first:.0} ms, by hand {theirs:.0} ms"),
    );
    let allowed = 1.3 * theirs.median + 50.0;
    bench.goal(
        &format!("{case} / (1.3 × by hand + 50 ms)"),
        ours.median / allowed,
        Goal::AtMost(1.0),
    );
    Ok(())
}

fn measure_echo(bench: &mut Bench, lab: &Lab) -> Run<()> {
    let mut times = Vec::new();
    for count in 1..=bench.rounds(ROUNDS).min(100) {
        think();
        let began = Instant::now();
        lab.terminal.send("x")?;
        lab.terminal.until_text(&format!("{PROMPT} {}", "x".repeat(count)))?;
        times.push(ms(began));
    }
    lab.terminal.send("\x15")?;

    let case = format!("{}: echo", lab.runtime);
    let times = Spread::of(&times);
    bench.report(&case, &format!("{times:.1} ms"));
    bench.goal(
        &format!("{case}, slowest / one frame"),
        times.max / FRAME_MS,
        Goal::AtMost(1.0),
    );
    Ok(())
}

fn measure_million_rows(bench: &mut Bench, lab: &Lab) -> Run<()> {
    let terminal = &lab.terminal;
    let peak_mb = || cpu::peak_memory_kb(terminal.pid()).unwrap_or_default() as f64 / 1_024.0;
    let picture = |screen: &str| screen.lines().skip(3).take(6).collect::<String>();
    let time_next_move = || -> Run<f64> {
        let shown = picture(&terminal.text());
        let shown_at = Instant::now();
        terminal.until("the picture's next frame", |screen| picture(screen) != shown)?;
        Ok(ms(shown_at))
    };
    let quiet_pauses = (0..QUIET_MOVES).map(|_| time_next_move()).collect::<Run<Vec<f64>>>()?;
    let longest_quiet_pause = Spread::of(&quiet_pauses).max.round();
    let before_mb = peak_mb();

    think();
    let began = Instant::now();
    terminal.send(MILLION_ROWS)?;
    let mut pauses = Vec::new();
    while !terminal.text().contains("(1000000 rows)") {
        pauses.push(time_next_move()?);
    }
    let whole_ms = ms(began);

    let mut interruptions = Vec::new();
    for _ in 0..bench.rounds(5) {
        terminal.send("\x0c")?;
        terminal.until("an empty screen", |screen| !screen.contains(" | "))?;
        think();
        terminal.send(MILLION_ROWS)?;
        terminal.until_text(" | ")?;
        think();
        let began = Instant::now();
        terminal.send("\x03")?;
        terminal.until("the prompt", |screen| {
            screen.lines().any(|line| line.trim_end().ends_with(PROMPT))
        })?;
        interruptions.push(ms(began));
    }

    let case = format!("{}: a million rows", lab.runtime);
    let pauses = Spread::of(&pauses);
    let interruptions = Spread::of(&interruptions);
    let growth_mb = peak_mb() - before_mb;
    bench.report(
        &case,
        &format!("{whole_ms:.0} ms, the picture moves every {pauses:.0} ms, Ctrl-C takes {interruptions:.0} ms, {growth_mb:.0} MB more"),
    );
    for (what, value, limit) in [
        (
            "longest pause of the picture",
            pauses.max,
            longest_quiet_pause + FRAME_MS,
        ),
        ("Ctrl-C", interruptions.median, MAX_INTERRUPTION_MS),
        ("memory", growth_mb, MAX_GROWTH_MB),
    ] {
        bench.goal(&format!("{case}, {what} / {limit}"), value / limit, Goal::AtMost(1.0));
    }
    Ok(())
}
