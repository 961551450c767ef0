//! Seeded properties of the time axis, the lanes and the log of acknowledgements.

use std::collections::BTreeMap;

use fastrand::Rng;
use replab_cluster::incident::acks::{AckLog, MAX_BATCHES};
use replab_cluster::incident::diagram::Diagram;
use replab_cluster::incident::lanes::{LaneState, MAX_SPANS};
use replab_data::Stamp;
use replab_data::nodes::sample::NodeState;
use replab_data::time_axis::TimeAxis;
use replab_data::work::write_ids::{IdRange, WriteIds};
use replab_ui::Panel;

use super::story::Story;
use super::zoomed;

#[test]
fn axis_covers_its_period_with_evenly_spaced_round_ticks() {
    for seed in 0..2_000 {
        let mut rng = Rng::with_seed(seed);
        let [from, length] = [rng.u32(0..44), rng.u32(0..44)].map(|bits| rng.u64(0..=1 << bits));
        let (from, to, columns, apart) = (
            Stamp(from),
            Stamp(from + length),
            rng.usize(20..1_000),
            rng.usize(8..20),
        );
        let axis = TimeAxis::covering(from, to, columns, apart);
        let first = axis.column(from).expect("from");
        let last = axis.column(to).expect("to");
        assert!(
            length < 1_000_000 || (last - first + 2) * 8 >= columns * 7,
            "seed {seed}: it wastes the width"
        );
        let ticks: Vec<(usize, Stamp)> = axis.ticks().collect();

        for (column, at) in &ticks {
            assert!(
                axis.column(*at) == Some(*column) && at.0.is_multiple_of(1_000_000),
                "seed {seed}"
            );
        }

        let steps: Vec<_> = ticks
            .windows(2)
            .map(|two| (two[1].0 - two[0].0, two[1].1.us_since(two[0].1)))
            .collect();
        assert!(
            steps.iter().all(|step| *step == steps[0] && step.0 >= apart),
            "seed {seed}: {ticks:?}"
        );
        let period = axis.period();
        let ends = [period.start, Stamp(period.end.0 - 1), period.end].map(|at| axis.column(at));
        assert_eq!(ends, [Some(0), Some(columns - 1), None], "seed {seed}");

        // Scrolling moves all moments by the same number of columns.
        let by = rng.u64(0..=length);
        let later = TimeAxis::covering(Stamp(from.0 + by), Stamp(to.0 + by), columns, apart);
        assert_eq!(
            later.position(to, 1) - later.position(from, 1),
            (last - first).cast_signed() as i64,
            "seed {seed}"
        );
    }
    assert_eq!(
        TimeAxis::covering(Stamp(0), Stamp(u64::MAX), 0, 9).ticks().next(),
        Some((0, Stamp(0)))
    );
}

#[test]
fn ack_log_is_bounded_counts_exactly_and_is_exact_at_events() {
    for seed in 0..20 {
        let mut rng = Rng::with_seed(seed);
        let clients = rng.u32(1..12);
        let batches = rng.u64(100..6_000);
        let first = rng.u64(0..batches / 2);
        let last = rng.u64(batches / 2..batches);
        let time = |batch: u64| Stamp(batch * 20_000);

        // Half of the losses begin and end at an event.
        let events = if seed % 2 == 0 {
            vec![time(first), time(last)]
        } else {
            Vec::new()
        };
        let mut log = AckLog::default();
        let mut next = BTreeMap::new();
        let mut missing = WriteIds::new();
        let mut count = 0;

        for batch in 0..batches {
            let mut ranges = Vec::new();
            for client in rng.u32(0..clients)..clients {
                let seq = next.entry(client).or_insert(1);
                let range = IdRange {
                    client,
                    first: *seq,
                    last: *seq + rng.u64(0..3),
                };
                *seq = range.last + 1;
                if (first..=last).contains(&batch) {
                    missing.entry(client).or_default().insert(range.first, range.last);
                    count += range.count();
                }

                ranges.push(range);
            }

            log.record(time(batch), ranges, || {
                events.iter().copied().filter(|at| *at <= time(batch)).collect()
            });
            assert!(log.batch_count() <= MAX_BATCHES, "seed {seed}");
        }

        let [period] = log.periods_of(&missing)[..] else {
            panic!("seed {seed}: {:?}", log.periods_of(&missing))
        };

        assert!(
            period.writes == count && period.from <= time(first) && period.to >= time(last),
            "seed {seed}"
        );
        let excess = time(first).us_since(period.from) + period.to.us_since(time(last));
        let whole = time(batches).0;
        assert!(
            excess <= if events.is_empty() { whole / 20 } else { 0 },
            "seed {seed}: {excess} of {whole} µs"
        );
    }
}

fn check_diagram(diagram: &Diagram, seed: u64) {
    for row in &diagram.rows {
        assert!(
            row.bars
                .windows(2)
                .all(|two| two[0].columns.end <= two[1].columns.start),
            "seed {seed}: {row:?}"
        );
        for bar in &row.bars {
            let [from, to] = [bar.span.from, bar.to].map(|at| diagram.axis.clamped_column(at));
            let is_in_place = bar.columns.start.abs_diff(from) <= 1 && bar.columns.end.abs_diff(to) <= 1;
            assert!(
                is_in_place && !bar.columns.is_empty() && bar.columns.end <= diagram.axis.columns(),
                "{seed}: {bar:?}"
            );
        }
    }

    let mut taken = BTreeMap::new();
    for (n, positioned) in diagram.lay_out_brackets(3, 1).iter().enumerate() {
        for column in positioned
            .bracket
            .columns
            .clone()
            .chain(positioned.label_columns.clone())
        {
            let owner = *taken.entry((positioned.row, column)).or_insert(n);
            assert!(
                owner == n && column < diagram.axis.columns(),
                "seed {seed}: {positioned:?}"
            );
        }
    }
}

#[test]
fn lanes_follow_the_nodes_through_random_faults() {
    let mut losses = 0;
    for seed in 0..25 {
        let mut rng = Rng::with_seed(seed);
        let mut story = Story::new(3);
        for _ in 0..10 {
            let node = ["p", "s1", "s2", "s3"][rng.usize(0..4)];
            match rng.u8(0..9) {
                0 => story.set_state(node, NodeState::Exited(Some(137))),
                1 => story.set_state(node, NodeState::Frozen),
                2 | 3 => story.set_state(node, NodeState::Running),
                4 | 5 => story.command("cut p | s1 s2 s3"),
                6 => story.command(["pause", "resume"][rng.usize(0..2)]),
                _ => story.promote(node),
            };
            story.run(1).verify();
            let lab = &story.lab.model;
            let group = &story.lab.model.groups[0];
            let log = &group.incidents;

            for (node, lane) in group.nodes.iter().zip(&log.lanes) {
                let is = [LaneState::Down, LaneState::Frozen, LaneState::Primary].map(|state| lane.state() == state);
                assert_eq!(
                    is,
                    [node.is_down(), node.is_frozen(), node.accepts_writes()],
                    "seed {seed}: {lane:?}"
                );
            }

            assert!(
                log.lanes
                    .iter()
                    .all(|lane| lane.spans.is_sorted_by(|a, b| a.from < b.from)),
                "seed {seed}"
            );
            check_diagram(&log.diagram(log.incidents.last(), None, rng.usize(2..200), 9), seed);
            let panel = [Panel::Timeline, Panel::Lag][rng.usize(0..2)];
            zoomed(lab, panel, (rng.u16(60..120), rng.u16(16..30)));
            losses += log.losses.len();
        }
    }

    assert!(losses > 10, "{losses}");
}

#[test]
fn lanes_are_bounded() {
    let mut story = Story::new(1);
    for _ in 0..MAX_SPANS {
        story
            .set_state("s1", NodeState::Frozen)
            .set_state("s1", NodeState::Exited(None));
        story.lab.wait_ms(400_000);
    }

    let log = &story.lab.model.groups[0].incidents;
    assert_eq!(
        (log.lanes[1].spans.len(), log.lanes[1].state()),
        (MAX_SPANS, LaneState::Down)
    );
    assert!(log.incidents.len() < MAX_SPANS / 2);
}
