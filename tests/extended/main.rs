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
  --changed[=COMMIT] only what the files touch that differ from this commit; without one, from what stood a day ago
  --minutes N        begin nothing more after so long, and name what is left
  --list             say which items there are and how they ended, and run nothing
  --again            run what has passed, too";

#[derive(Default)]
struct Args {
    list: bool,
    again: bool,
    /// The commit, where one is named.
    changed: Option<Option<String>>,
    limit: Option<Duration>,
    filters: Vec<String>,
}

fn parse_args() -> Result<Args, String> {
    let mut wish = Args::default();
    let mut words = std::env::args().skip(1);
    while let Some(word) = words.next() {
        match word.as_str() {
            "--list" => wish.list = true,
            "--again" => wish.again = true,
            "--changed" => wish.changed = Some(None),
            "--minutes" => {
                let minutes = words.next().and_then(|n| n.parse().ok()).ok_or("--minutes wants a whole number")?;
                wish.limit = Some(Duration::from_mins(minutes));
            }
            _ => match word.strip_prefix("--changed=") {
                Some(commit) => wish.changed = Some(Some(commit.to_owned())),
                None if word.starts_with('-') => return Err(format!("what is {word}?\n{USAGE}")),
                None => wish.filters.push(word),
            },
        }
    }
    Ok(wish)
}

/// The items that are meant.
fn select<'a>(all: &'a [Item], args: &Args) -> Result<Vec<&'a Item>, String> {
    let is_named =
        |item: &&Item| args.filters.is_empty() || args.filters.iter().any(|f| item.name.contains(f.as_str()));
    let named: Vec<&Item> = all.iter().filter(is_named).collect();
    if named.is_empty() {
        return Err("no item is called so; --list shows all".to_owned());
    }
    match &args.changed {
        Some(since) => Ok(changed::select(&named, &changed::files(since.as_deref())?)),
        None => Ok(named),
    }
}

fn main() -> ExitCode {
    let wish = match parse_args() {
        Ok(wish) => wish,
        Err(why) => {
            eprintln!("{why}");
            return ExitCode::from(2);
        }
    };
    let all = items::all();
    let items = match select(&all, &wish) {
        Ok(items) => items,
        Err(why) => {
            eprintln!("{why}");
            return ExitCode::from(2);
        }
    };
    let mut state = State::load();
    if wish.list {
        for item in items {
            println!("{:40} {}", item.name, state.result(&item.name).map_or("not run".to_owned(), ItemResult::summary));
        }
        return ExitCode::SUCCESS;
    }
    stop::watch();
    println!("{} items at {}", items.len(), state.commit);
    let (began, mut left) = (Instant::now(), Vec::new());
    for item in &items {
        if !wish.again && state.result(&item.name).is_some_and(|e| e.error.is_none()) {
            continue;
        }
        if wish.limit.is_some_and(|limit| began.elapsed() > limit) {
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
        println!("no time was left for {} items (--list names each): {}", left.len(), counted(&left));
    }
    let names: Vec<&str> = all.iter().map(|item| item.name.as_str()).collect();
    for line in state.publish(&names) {
        println!("{line}");
    }
    let ended = items.iter().filter_map(|item| state.result(&item.name));
    let (passed, failed): (Vec<_>, Vec<_>) = ended.partition(|ended| ended.error.is_none());
    println!("{} passed, {} failed", passed.len(), failed.len());
    if failed.is_empty() { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

/// Counts items by name prefix: "lesson/docker-17 12, matrix/processes 3".
fn counted(names: &[&str]) -> String {
    let mut counts = std::collections::BTreeMap::<String, usize>::new();
    for name in names {
        let begin: Vec<&str> = name.split('/').take(2).collect();
        *counts.entry(begin.join("/").split("::").next().unwrap_or_default().to_owned()).or_default() += 1;
    }
    counts.iter().map(|(begin, count)| format!("{begin} {count}")).collect::<Vec<_>>().join(", ")
}

/// Runs an item and retries it once on failure, since machine load may be the cause. A pass on retry is reported as flaky.
fn run(item: &Item, state: &State) -> ItemResult {
    let began = Instant::now();
    let first = item.run(state).err();
    let (error, unsteady) = match first {
        Some(why) if !stop::requested() => {
            print!("again, because {why} ... ");
            let _ = std::io::stdout().flush();
            let second = item.run(state).err();
            let unsteady = second.is_none().then_some(why);
            (second, unsteady)
        }
        first => (first, None),
    };
    ItemResult { seconds: began.elapsed().as_secs_f64(), error, flaky: unsteady }
}
