//! Recordings of real sandboxes: the screen is calm while nothing happens, has little to read, and keeps its proportions.
//! `tests/recordings/sandbox/record.sh` records them again.

use std::collections::BTreeSet;
use std::fs;
use std::mem::{Discriminant, discriminant};

use replab::app::sandboxes::prepare_view;
use replab_cluster::work::loss_estimate::LossEstimate;
use replab_cluster::work::stale_share::StaleShare;
use replab_control::diagnosis::situation::{Severity, Situation};
use replab_data::Stamp;
use replab_lab::messages::Msg;
use replab_lab::{Lab, update};
use replab_ui::View;

use crate::support::screen::{picture, view};

/// The most words and numbers in the first sandbox, and in the others.
const FIRST_LIMITS: (usize, usize) = (120, 14);
const OTHER_LIMITS: (usize, usize) = (130, 18);

/// Calls `look` after each message of a recording, from this second on.
fn replay(name: &str, from_s: u64, mut look: impl FnMut(&Lab, &mut View)) {
    let path = format!("{}/tests/recordings/sandbox/{name}.replab", env!("CARGO_MANIFEST_DIR"));
    let mut lab = Lab::default();
    let mut view = view();

    for (at, msg) in crate::support::recordings::messages(&fs::read(path).unwrap()) {
        if let Msg::Open(config) = &msg {
            prepare_view(&mut view, &config.topology, config.readers.is_some()).unwrap();
        }
        update(&mut lab, at, msg);
        view.sync_with_sandbox(&lab);
        if at >= Stamp(from_s * 1_000_000) {
            look(&lab, &mut view);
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
    replay(name, from_s, |lab, _| all.push(lab.situation(0).1));
    all.dedup_by_key(|situation| -> Discriminant<Situation> { discriminant(situation) });
    all
}

#[test]
#[ignore = "it is slow, so .ci/check and .ci/run run it"]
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
#[ignore = "it is slow, so .ci/check and .ci/run run it"]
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
            assert_eq!(layouts.first().unwrap()[0].1, "History");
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
#[ignore = "it is slow, so .ci/check and .ci/run run it"]
fn there_is_little_to_read_at_120x30() {
    let first = ["healthy", "failover", "lossy-failover"].map(|name| (name, FIRST_LIMITS));
    let others = ["stale-reads", "conflict", "region-cut"].map(|name| (name, OTHER_LIMITS));
    for (name, (max_words, max_numbers)) in first.into_iter().chain(others) {
        let mut most = (0, 0);
        let mut busiest = String::new();
        watch(name, 3, (120, 30), |_, screen| {
            let (words, numbers) = (count_words(screen), count_numbers(screen));
            if words > most.0.max(max_words) || numbers > most.1.max(max_numbers) {
                screen.clone_into(&mut busiest);
            }
            most = (most.0.max(words), most.1.max(numbers));
        });
        println!("{name}: at most {} words and {} numbers", most.0, most.1);
        assert!(busiest.is_empty(), "{name}: {most:?}\n{busiest}");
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

/// The last screen at 120x30 of which this is true of the lab.
fn last_screen(name: &str, holds: impl Fn(&Lab) -> bool) -> String {
    let mut last = None;
    let mut next = Stamp(0);
    replay(name, 3, |lab, view| {
        if lab.shared.now >= next && holds(lab) {
            next = lab.shared.now.plus_ms(500);
            last = Some(picture(lab, view, (120, 30)));
        }
    });
    last.expect("such a moment")
}

/// The line below a server's name, which has its bars.
fn bars_of<'a>(screen: &'a str, title: &str) -> &'a str {
    let mut lines = screen.lines().skip(4).skip_while(|line| !line.contains(title));
    lines.nth(1).unwrap_or_else(|| panic!("no {title} in\n{screen}"))
}

fn is_down(lab: &Lab, name: &str) -> bool {
    let mut nodes = lab.groups.iter().flat_map(|group| &group.nodes);
    nodes.any(|node| node.name.as_str() == name && node.is_down())
}

#[test]
fn the_gap_behind_a_slow_link_is_the_wal_that_the_standby_lacks() {
    let gap = |screen: String| bars_of(&screen, "◇ s1").matches('·').count();
    let before = gap(last_screen("old-primary", |lab| !is_down(lab, "p")));
    let is_just_killed = |lab: &Lab| {
        let p = &lab.groups[0].nodes[0];
        p.is_down() && lab.shared.now.ms_since(p.state_since) < 300
    };
    let after = gap(last_screen("old-primary", is_just_killed));
    assert!(
        before > 10 && after * 100 >= before * 80,
        "{before} and {after} columns"
    );
}

#[test]
fn a_dead_primary_runs_off_the_scale_instead_of_flattening_other_lags() {
    let screen = last_screen("old-primary", |_| true);
    assert!(bars_of(&screen, "✖ p").contains('«'), "{screen}");
    assert!(bars_of(&screen, "◇ s1").matches('░').count() >= 20, "{screen}");
}

#[test]
fn a_cut_stays_marked_after_a_promotion() {
    let screen = last_screen("lossy-failover", |_| true);
    assert!(bars_of(&screen, "✖ p").contains('╳'), "{screen}");
    assert!(bars_of(&screen, "✖ p").contains('▚'), "{screen}");
}

#[test]
fn the_estimated_loss_does_not_flicker_between_0_and_1() {
    let mut shown = BTreeSet::new();
    let mut estimated = Vec::new();
    watch("healthy", 6, (120, 30), |lab, screen| {
        let model = lab.first_group();
        estimated.push(model.estimate_loss(&model.takeover().unwrap()));
        let number = screen.split_once("lose ~").unwrap().1.split(' ').next().unwrap();
        shown.insert(number.parse::<u64>().unwrap());
    });
    assert!(
        estimated.contains(&LossEstimate::About(1)),
        "this recording can't show it"
    );
    assert!(shown.contains(&0) && !shown.contains(&1), "{shown:?}");
}

#[test]
fn each_level_of_the_latency_has_its_own_height_and_value() {
    let screen = last_screen("abroad", |_| true);
    let graph: Vec<&str> = screen
        .lines()
        .skip_while(|line| !line.starts_with("│ clients"))
        .skip(1)
        .collect();
    let lowest = graph.iter().position(|line| line.starts_with("│ latency")).unwrap();

    // The eighths of a line that are filled, just before each of the last two values.
    let heights = graph[lowest].match_indices(" ms ").map(|(at, _)| {
        let column = graph[lowest][..at].chars().count() + " ms ".len();
        let cells = graph[..=lowest].iter().filter_map(|line| line.chars().nth(column));
        cells
            .filter_map(|cell| "▁▂▃▄▅▆▇█".chars().position(|block| block == cell))
            .map(|at| at + 1)
            .sum::<usize>()
    });
    let [.., america, asia] = heights.collect::<Vec<_>>()[..] else {
        panic!("fewer than two values in\n{screen}")
    };
    assert!(asia * 100 >= america * 160, "{america} and {asia} in\n{screen}");
}

#[test]
fn stale_reads_are_reported_without_flapping_until_their_cure() {
    let all = situations("stale-reads", 3);
    assert!(
        matches!(all[..], [Situation::Ok, Situation::StaleReads(_), Situation::Ok]),
        "{all:?}"
    );

    let mut shares = Vec::new();
    replay("stale-reads", 3, |lab, _| {
        shares.extend(lab.groups[0].readers.last_seconds.share());
    });
    shares.dedup();
    let halves = shares.iter().filter(|share| **share == StaleShare::Half).count();
    assert_eq!((halves, shares.last()), (1, Some(&StaleShare::None)), "{shares:?}");

    let screen = last_screen("stale-reads", |lab| {
        lab.situation(0).1 == Situation::StaleReads(StaleShare::Half)
    });
    let is_stale = ["◇ s1", "◇ s2"].map(|title| {
        let bars = bars_of(&screen, title);
        bars.contains("stale") && !bars.contains("few")
    });
    assert_eq!(is_stale, [true, false], "{screen}");
    assert!(
        screen
            .lines()
            .any(|line| line.starts_with("│ readers") && line.contains('▒')),
        "{screen}"
    );
}

#[test]
fn a_conflict_shows_the_row_on_each_server_and_covers_nothing() {
    let mut marks = Vec::new();
    watch("conflict", 4, (120, 30), |lab, screen| {
        if is_down(lab, "b") {
            return;
        }
        let bars = ["◆ a ", "◆ b ", "◆ c "].map(|title| bars_of(screen, title));
        assert!(screen.lines().nth(3).unwrap().contains("written on a"), "{screen}");
        if let Some(row) = lab.shared.current_conflict_row() {
            let values = lab.shared.values_of_conflict_row(&row);
            let shown = bars.iter().zip(values.values());
            let shown = shown.filter(|(bars, value)| bars.contains(value.as_ref().unwrap()));
            assert_eq!(shown.count(), 3, "{screen}");
            marks.push(bars.map(|bars| bars.contains('≠')));
        }
    });
    marks.dedup();
    assert_eq!(marks, [[true; 3], [false; 3]]);
}

#[test]
fn a_dead_primary_whose_clients_have_moved_is_no_outage() {
    let mut last = None;
    replay("conflict", 3, |lab, _| last = Some(lab.situation(0).1));
    let last = last.unwrap();
    assert!(
        matches!(&last, Situation::ClientsMoved(host) if host.as_str() == "a"),
        "{last:?}"
    );
    assert_eq!(last.severity(), Severity::AtRisk);
}

#[test]
#[ignore = "it is slow, so .ci/check and .ci/run run it"]
fn the_timeline_and_the_numbers_are_about_all_primaries() {
    let screen = last_screen("region-cut", |_| true);
    for primary in ["eu", "us", "ap"] {
        let lane = screen.lines().find(|line| line.starts_with(&format!("│ {primary} ")));
        assert!(lane.is_some_and(|lane| lane.contains('▒')), "{screen}");
    }

    let rate = screen.split_once("/s ").unwrap().0.rsplit(' ').next().unwrap();
    assert!((50..=70).contains(&rate.parse::<u32>().unwrap()), "{screen}");
    let conflict = last_screen("conflict", |_| true);
    assert!(!conflict.contains("a failover would"), "{conflict}");
}

#[test]
fn the_projector_view_fills_the_screen_and_holds_still() {
    for size in [(80, 24), (120, 30), (200, 50)] {
        let mut layouts = BTreeSet::new();
        let mut next = Stamp(0);
        replay("failover", 3, |lab, view| {
            if lab.shared.now < next {
                return;
            }
            next = lab.shared.now.plus_ms(1_000);
            view.large = true;
            let screen = picture(lab, view, size);

            let row_of = |text: &str| screen.lines().skip(3).position(|line| line.contains(text));
            layouts.insert((row_of(" s2 ").unwrap(), row_of("╭ History").unwrap()));
            let blank = screen.lines().filter(|line| line.is_empty()).count();
            assert!(blank * 3 <= usize::from(size.1), "{screen}");
        });
        assert_eq!(layouts.len(), 1, "{size:?}: {layouts:?}");
    }
}
