//! Recordings of real sandboxes: the screen is calm while nothing happens, and has little to read.
//! `tests/recordings/sandbox/record.sh` records them again.

use std::collections::BTreeSet;
use std::fs;
use std::mem::{Discriminant, discriminant};

use replab::app::sandboxes::prepare_view;
use replab_model::cluster::nodes::topology::Topology;
use replab_model::diagnosis::situation::Situation;
use replab_model::{Lab, Stamp, update};
use replab_ui::View;

use crate::support::screen::{picture, view};

const MAX_WORDS: usize = 120;
const MAX_NUMBERS: usize = 14;

/// Calls `look` after each message of a recording, from this second on.
fn replay(name: &str, from_s: u64, mut look: impl FnMut(&Lab, &View)) {
    let path = format!("{}/tests/recordings/sandbox/{name}.replab", env!("CARGO_MANIFEST_DIR"));
    let mut lab = Lab::default();
    let mut view = view();
    prepare_view(&mut view, &Topology::primary_with_standbys(2)).unwrap();

    for (at, msg) in replab_recording::messages(&fs::read(path).unwrap()) {
        update(&mut lab, at, msg);
        view.sync_with_sandbox(&lab);
        if at >= Stamp(from_s * 1_000_000) {
            look(&lab, &view);
        }
    }
}

/// Calls `look` with the screen of this size, five times a second.
fn watch(name: &str, from_s: u64, size: (u16, u16), mut look: impl FnMut(&Lab, &str)) {
    let mut next = Stamp(0);
    replay(name, from_s, |lab, view| {
        if lab.shared.now >= next {
            next = lab.shared.now.plus_ms(200);
            look(lab, &picture(lab, view, size));
        }
    });
}

/// The kinds of situation that follow each other.
fn situations(name: &str, from_s: u64) -> Vec<Situation> {
    let mut all: Vec<Situation> = Vec::new();
    replay(name, from_s, |lab, _| all.push(lab.first_group().situation()));
    all.dedup_by_key(|situation| -> Discriminant<Situation> { discriminant(situation) });
    all
}

#[test]
fn the_situation_only_changes_when_something_happens() {
    use Situation::{Blocked, FailedOver, Fault, LostWrites, NoPrimary, Ok};

    let healthy = situations("healthy", 3);
    assert!(matches!(healthy[..], [Ok]), "{healthy:?}");
    let slow = situations("slow-link", 3);
    assert!(matches!(slow[..], [Ok, Fault(_)]), "{slow:?}");
    let lossy = situations("lossy-failover", 3);
    assert!(
        matches!(lossy[..], [Ok, Fault(_), NoPrimary(_), LostWrites(..)]),
        "{lossy:?}"
    );

    let mut failover = situations("failover", 3);
    // s1 is frozen for a moment before the first commit has to wait for it.
    failover.retain(|situation| !matches!(situation, Fault(_)));
    assert!(
        matches!(failover[..], [Ok, Blocked { .. }, Ok, NoPrimary(_), FailedOver(..)]),
        "{failover:?}"
    );
}

#[test]
fn the_layout_never_changes_by_itself() {
    for name in ["healthy", "slow-link", "failover"] {
        for size in [(80, 24), (120, 30), (200, 50)] {
            let mut layouts = BTreeSet::new();
            watch(name, 3, size, |_, screen| {
                let titles = screen.lines().enumerate().filter_map(|(row, line)| {
                    let title = line.strip_prefix('╭')?.split_whitespace().next()?;
                    Some((row, title.to_owned()))
                });
                layouts.insert(titles.collect::<Vec<_>>());
            });
            assert_eq!(layouts.len(), 1, "{name} at {size:?}: {layouts:?}");
            assert_eq!(layouts.first().unwrap()[0].1, "Timeline");
        }
    }
}

/// The words of two letters or more.
fn count_words(screen: &str) -> usize {
    let words = screen.split(|c: char| !c.is_alphabetic());
    words.filter(|word| word.chars().count() >= 2).count()
}

/// The distinct numbers. A time such as 00:10 is one, and the 1 of s1 is none.
fn count_numbers(screen: &str) -> usize {
    let tokens = screen.split(|c: char| !c.is_alphanumeric() && !".,:".contains(c));
    let numbers = tokens.filter(|token| token.starts_with(|c: char| c.is_ascii_digit()));
    let numbers: BTreeSet<&str> = numbers.map(|number| number.trim_end_matches(['.', ',', ':'])).collect();
    numbers.len()
}

#[test]
fn words_and_numbers_are_counted() {
    let screen = "s1 is 0.9 ms behind, a 0.9 s wait ┴00:10 FIRST 1: 1,266/s";
    assert_eq!((count_words(screen), count_numbers(screen)), (5, 4));
}

#[test]
fn there_is_little_to_read_at_120x30() {
    for name in ["healthy", "failover", "lossy-failover"] {
        let mut most = (0, 0);
        let mut busiest = String::new();
        watch(name, 3, (120, 30), |_, screen| {
            let (words, numbers) = (count_words(screen), count_numbers(screen));
            if words > most.0.max(MAX_WORDS) || numbers > most.1.max(MAX_NUMBERS) {
                screen.clone_into(&mut busiest);
            }
            most = (most.0.max(words), most.1.max(numbers));
        });
        println!("{name}: at most {} words and {} numbers", most.0, most.1);
        assert!(busiest.is_empty(), "{most:?}\n{busiest}");
    }
}

#[test]
fn the_four_numbers_and_the_outage_are_shown_at_every_size() {
    for size in [(80, 24), (101, 37), (120, 30), (200, 50)] {
        let mut last = String::new();
        watch("failover", 3, size, |_, screen| {
            let has_numbers = |line: &str| ["latency", "/s", "lag", "failover"].iter().all(|it| line.contains(it));
            assert!(screen.lines().any(has_numbers), "{screen}");
            screen.clone_into(&mut last);
        });
        assert!(last.lines().nth(1).unwrap().contains("s without writes"), "{last}");
    }
}
