//! The extended suite: all that is too long for `cargo test`. Started by `cargo test --release --test extended`; resumable. docs/testing.md says how to
//! use it.

mod changed;
mod items;
#[macro_use]
#[path = "../support/mod.rs"]
mod support;
#[path = "../postgres/matrix/mod.rs"]
mod matrix;
#[path = "../postgres/oracle/mod.rs"]
mod oracle;
mod state;
mod stop;

use std::io::Write as _;
use std::process::ExitCode;
use std::time::{Duration, Instant};

use items::Item;
use state::{ItemResult, State};

const USAGE: &str = "\
cargo test --release --test extended -- [--changed[=COMMIT]] [--minutes N] [--list] [--again] [FILTER ...]
  FILTER             only items whose name contains one of these
  --changed[=COMMIT] only items affected by changes since this commit (default: HEAD as of a day ago)
  --minutes N        start no item after N minutes, and list the remaining ones
  --list             list the items and their results without running them
  --again            also run items that have passed";

#[derive(Default)]
struct Args {
    list: bool,
    again: bool,
    /// `--changed`, with its commit if one is given.
    changed: Option<Option<String>>,
    limit: Option<Duration>,
    filters: Vec<String>,
}

fn parse_args() -> Result<Args, String> {
    let mut args = Args::default();
    let mut words = std::env::args().skip(1);
    while let Some(word) = words.next() {
        match word.as_str() {
            "--list" => args.list = true,
            "--again" => args.again = true,
            "--changed" => args.changed = Some(None),
            "--minutes" => {
                let minutes = words
                    .next()
                    .and_then(|n| n.parse().ok())
                    .ok_or("--minutes needs a whole number")?;
                args.limit = Some(Duration::from_mins(minutes));
            }
            _ => match word.strip_prefix("--changed=") {
                Some(commit) => args.changed = Some(Some(commit.to_owned())),
                None if word.starts_with('-') => return Err(format!("unknown option {word}\n{USAGE}")),
                None => args.filters.push(word),
            },
        }
    }
    Ok(args)
}

/// The items that the arguments select.
fn select<'a>(all: &'a [Item], args: &Args) -> Result<Vec<&'a Item>, String> {
    let is_named =
        |item: &&Item| args.filters.is_empty() || args.filters.iter().any(|f| item.name.contains(f.as_str()));
    let named: Vec<&Item> = all.iter().filter(is_named).collect();
    if named.is_empty() {
        return Err("no item matches; --list shows all".to_owned());
    }
    match &args.changed {
        Some(since) => Ok(changed::select(&named, &changed::files(since.as_deref())?)),
        None => Ok(named),
    }
}

fn main() -> ExitCode {
    let args = match parse_args() {
        Ok(args) => args,
        Err(why) => {
            eprintln!("{why}");
            return ExitCode::from(2);
        }
    };
    let all = items::all();
    let items = match select(&all, &args) {
        Ok(items) => items,
        Err(why) => {
            eprintln!("{why}");
            return ExitCode::from(2);
        }
    };
    let mut state = State::load();
    if args.list {
        for item in items {
            println!(
                "{:40} {}",
                item.name,
                state
                    .result(&item.name)
                    .map_or("not run".to_owned(), ItemResult::summary)
            );
        }
        return ExitCode::SUCCESS;
    }
    stop::watch();
    println!("{} items at {}", items.len(), state.commit);
    let (began, mut left) = (Instant::now(), Vec::new());
    for item in &items {
        if !args.again && state.result(&item.name).is_some_and(ItemResult::passed) {
            continue;
        }
        if args.limit.is_some_and(|limit| began.elapsed() > limit) {
            left.push(item.name.as_str());
            continue;
        }
        print!("{:40} ", item.name);
        let _ = std::io::stdout().flush();
        let ended = run(item, &state);
        if stop::requested() {
            println!("stopped");
            return ExitCode::from(130);
        }
        println!("{}", ended.summary());
        state.save(&item.name, ended);
    }
    if !left.is_empty() {
        println!(
            "no time was left for {} items (--list names each): {}",
            left.len(),
            counted(&left)
        );
    }
    let names: Vec<&str> = all.iter().map(|item| item.name.as_str()).collect();
    for line in state.publish(&names) {
        println!("{line}");
    }
    let count = |of: fn(&ItemResult) -> bool| items.iter().filter(|i| state.result(&i.name).is_some_and(of)).count();
    let (failed, skipped) = (
        count(|ended| ended.error.is_some()),
        count(|ended| ended.skipped.is_some()),
    );
    println!(
        "{} passed, {failed} failed, {skipped} skipped",
        count(ItemResult::passed)
    );
    if failed == 0 {
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    }
}

/// Counts items by name prefix: "lesson/docker-17 12, matrix/processes 3".
fn counted(names: &[&str]) -> String {
    let mut counts = std::collections::BTreeMap::<String, usize>::new();
    for name in names {
        let prefix: Vec<&str> = name.split('/').take(2).collect();
        *counts
            .entry(prefix.join("/").split("::").next().unwrap_or_default().to_owned())
            .or_default() += 1;
    }
    counts
        .iter()
        .map(|(prefix, count)| format!("{prefix} {count}"))
        .collect::<Vec<_>>()
        .join(", ")
}

/// Runs an item and retries it once on failure, since machine load may be the cause. A pass on retry is reported as flaky.
fn run(item: &Item, state: &State) -> ItemResult {
    let began = Instant::now();
    let first = item.run(state).err();
    let (error, flaky) = match first {
        Some(why) if !stop::requested() => {
            print!("retrying after: {why} ... ");
            let _ = std::io::stdout().flush();
            let second = item.run(state).err();
            let flaky = second.is_none().then_some(why);
            (second, flaky)
        }
        first => (first, None),
    };
    let skipped = support::skip::take_reasons().filter(|_| error.is_none());
    ItemResult {
        seconds: began.elapsed().as_secs_f64(),
        error,
        flaky,
        skipped,
    }
}
