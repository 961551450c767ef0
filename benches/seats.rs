//! What a hosted class costs: how many seats play at once, the time from the login to the start screen, a seat's
//! memory, and the CPU time of a lab that waits for its reader.

use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode, Stdio};
use std::thread::sleep;
use std::time::{Duration, Instant};

use crate::common::{Bench, Goal, Run, cpu, ms, program};
use crate::hosting::class::{Class, password_of};
use crate::hosting::tab::Tab;
use crate::hosting::{Resources, build_image, docker, output_of};

/// The goal is for the first number. The others run only if they are named, as in `seats "24 at once"`.
const SEAT_COUNTS: [usize; 6] = [16, 12, 20, 24, 32, 48];
const LOGIN_ROUNDS: usize = 5;
/// The seat's own proxy and terminal, with a shell in place of tmux and replab.
const BARE_SHELL: &str = "c.Spawner.cmd = '/opt/jupyterhub/bin/jupyter-standaloneproxy --timeout=60 -- \
                          ttyd --writable --interface 127.0.0.1 --port {port} bash'.split()";
const CPU_SPAN: Duration = Duration::from_secs(20);

/// A lab on the screen, whose CPU time is compared with that of an earlier release.
struct CpuCase {
    name: &'static str,
    arguments: &'static str,
    warm_up: Duration,
    /// It prints the CPU time so far, in microseconds.
    script: &'static str,
    /// The variable that names the other program, and its commit.
    baseline: (&'static str, &'static str),
    max_ratio: f64,
}

const WAITING_IN_02: CpuCase = CpuCase {
    name: "waiting in 02",
    arguments: "play 02",
    // A lab samples less often once it has waited for a minute.
    warm_up: Duration::from_secs(75),
    script: CPU_SCRIPT,
    baseline: ("REPLAB_BASELINE", "7f14deec"),
    max_ratio: 0.5,
};
const WAITING_IN_64: CpuCase = CpuCase {
    name: "waiting in 64",
    arguments: "play 64",
    ..WAITING_IN_02
};
/// Only replab's own process counts, with three nodes and 20 writes a second.
const SANDBOX: CpuCase = CpuCase {
    name: "sandbox",
    arguments: "up",
    warm_up: Duration::from_secs(15),
    script: "awk '{ sum += $1 } END { printf \"%.0f\", sum / 1000 }' /proc/$(pgrep -ox replab)/task/*/schedstat",
    baseline: ("REPLAB_LAST_RELEASE", "e77a63f5"),
    max_ratio: 0.7,
};

/// A container's memory in bytes, without the cache of files. The names are those of cgroup v1 and v2.
const MEMORY_SCRIPT: &str = "cat /sys/fs/cgroup/memory.stat /sys/fs/cgroup/memory/memory.stat 2>/dev/null | \
                             awk '$1 ~ /^(rss|anon|shmem)$/ { sum += $2 } END { print sum }'";
/// A container's CPU time in microseconds.
const CPU_SCRIPT: &str = "awk '{ printf \"%.0f\", $1 / 1000 }' /sys/fs/cgroup/cpuacct/cpuacct.usage 2>/dev/null || \
                          awk '$1 == \"usage_usec\" { print $2 }' /sys/fs/cgroup/cpu.stat";

pub fn run() -> ExitCode {
    crate::common::run("seats", seats, crate::common::docker::sweep)
}

async fn seats(bench: &mut Bench) -> Run<()> {
    crate::common::docker::engine_and_image().await?;
    let image = build_image("class", Some(&program()?));

    for count in SEAT_COUNTS {
        let case = format!("{count} at once");
        if bench.wants(&case) && (count == SEAT_COUNTS[0] || bench.has_named_cases()) {
            bench.quiet().await;
            play_at_once(bench, &case, &image, count)?;
        }
    }

    if bench.wants("login") {
        login(bench, &image).await?;
    }

    for (case, command, limit_mib) in [("memory, class", "class", 150.0), ("memory, Patroni", "play 64", 300.0)] {
        if bench.wants(case) {
            bench.goal(
                &format!("{case}, MiB"),
                peak_memory_mib(&image, command)?,
                Goal::AtMost(limit_mib),
            );
        }
    }

    for case in [WAITING_IN_02, WAITING_IN_64, SANDBOX] {
        if bench.wants(case.name) {
            compare_cpu_time(bench, &case, &image)?;
        }
    }
    Ok(())
}

/// Each seat plays the lessons of the 90-minute class without pausing to read, which is harder than a real class.
fn play_at_once(bench: &mut Bench, case: &str, image: &str, count: usize) -> Run<()> {
    let resources = Resources::new();
    let homes: Vec<String> = (0..count).map(|_| resources.new_home()).collect();
    let play = |home: &String| resources.run(&[home, image, "replab", "class", "--headless"]).output();

    let began = Instant::now();
    let (idle_before, all_before) = cpu::idle_and_all();
    let results: Vec<_> = std::thread::scope(|scope| {
        let seats: Vec<_> = homes.iter().map(|home| scope.spawn(|| play(home))).collect();
        seats.into_iter().map(|seat| seat.join().expect("no panic")).collect()
    });
    let (idle, all) = cpu::idle_and_all();
    let busy_percent = 100.0 * (1.0 - (idle - idle_before) / (all - all_before));
    bench.report(
        case,
        &format!(
            "{} s, with the cores {busy_percent:.0} % busy",
            began.elapsed().as_secs()
        ),
    );

    let mut passed = 0;
    for result in results {
        let output = result?;
        if output.status.success() {
            passed += 1;
            continue;
        }

        let printed = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
        let failures = printed
            .lines()
            .filter(|line| line.contains("FAILED") || line.starts_with("replab:"));
        bench.report(
            case,
            &format!("{}: {}", output.status, failures.collect::<Vec<_>>().join(" | ")),
        );
    }
    bench.goal(
        &format!("{case}, seats that pass"),
        f64::from(passed),
        Goal::AtLeast(count as f64),
    );
    Ok(())
}

/// Each login is a student's first.
async fn login(bench: &mut Bench, image: &str) -> Run<()> {
    let rounds = bench.rounds(LOGIN_ROUNDS);
    let names: Vec<String> = (0..2 * rounds).map(|number| format!("student{number}")).collect();
    let names: Vec<&str> = names.iter().map(String::as_str).collect();
    let dirs = [tempfile::tempdir()?, tempfile::tempdir()?];
    let classes = dirs.each_ref().map(|dir| Class::new(dir.path(), image, &names));
    classes[0].set_own_config(BARE_SHELL);
    classes.iter().for_each(Class::up);

    let mut names = names.iter();
    let log_in = async |side: usize| {
        let name = names.next().ok_or("no student is left")?;
        let tab = Tab::new(&[]);
        tab.open(&classes[side].url());
        let began = Instant::now();
        tab.submit_login(name, &password_of(name));
        tab.until_text(["student@", "Open the sandbox"][side]);
        Ok(ms(began))
    };
    let [bare, ours] = bench.alternate::<2>(rounds, log_in).await?;
    bench.compare("login", "ms", ("a bare shell", &bare), &ours, Goal::AtMost(1.25));
    Ok(())
}

fn read_number(container: &str, script: &str) -> Run<f64> {
    Ok(docker(&["exec", container, "sh", "-c", script]).parse()?)
}

/// The highest of one sample a second, in a seat of a real hub, with its tab open.
fn peak_memory_mib(image: &str, command: &str) -> Run<f64> {
    let dir = tempfile::tempdir()?;
    let class = Class::new(dir.path(), image, &["ada"]);
    class.up();
    let tab = class.log_in("ada");
    tab.run_in_shell(&format!("replab {command} --headless; echo status=$?."));

    let mut peak = 0.0_f64;
    loop {
        peak = peak.max(read_number(&class.seat("ada"), MEMORY_SCRIPT)?);
        let text = tab.text();
        match text.lines().find_map(|line| line.strip_prefix("status=")) {
            Some("0.") => return Ok(peak / f64::from(1 << 20)),
            Some(_) => return Err(format!("the lesson failed:\n{text}").into()),
            None => sleep(Duration::from_secs(1)),
        }
    }
}

/// Both programs run at the same time, each in a container with its servers.
fn compare_cpu_time(bench: &mut Bench, case: &CpuCase, image: &str) -> Run<()> {
    let (variable, release) = case.baseline;
    let Some(baseline) = std::env::var_os(variable).map(PathBuf::from) else {
        bench.report(
            case.name,
            &format!("left out; set {variable} to a release build of {release}"),
        );
        return Ok(());
    };

    let resources = Resources::new();
    let start = |program: &Path| -> Run<String> {
        let mount = format!(
            "--volume={}:/usr/local/bin/replab:ro",
            program.canonicalize()?.display()
        );
        let play = format!("stty cols 120 rows 35; exec replab {}", case.arguments);
        let mut run: Command = resources.run(&["-dit", &mount, &resources.new_home(), image, "sh", "-c", &play]);
        Ok(output_of(run.stdin(Stdio::null())))
    };
    let containers = [start(&baseline)?, start(&program()?)?];
    sleep(case.warm_up);

    let mut ms_per_second = [Vec::new(), Vec::new()];
    for _ in 0..bench.rounds(2) {
        let before = [
            read_number(&containers[0], case.script)?,
            read_number(&containers[1], case.script)?,
        ];
        sleep(CPU_SPAN);
        for side in 0..2 {
            let used_us = read_number(&containers[side], case.script)? - before[side];
            ms_per_second[side].push(used_us / 1e3 / CPU_SPAN.as_secs_f64());
        }
    }

    let [theirs, ours] = ms_per_second;
    bench.compare(
        case.name,
        "ms of CPU a second",
        (release, &theirs),
        &ours,
        Goal::AtMost(case.max_ratio),
    );
    Ok(())
}
