//! One frame of a lab of 16 nodes: a sample of every node processed, then the whole screen of 200 by 50 drawn and
//! compared with the frame before. Two cases have the timeline of an incident, or the graph of lag, in front.
//!
//! The baseline is what ratatui needs to draw the same screen as plain text that is already laid out.

use std::process::ExitCode;
use std::time::Instant;

use ratatui::Terminal;
use ratatui::backend::TestBackend;
use ratatui::buffer::{Buffer, Cell};
use ratatui::text::Text;
use replab_data::nodes::sample::{NodeObservation, NodeState, Observation};
use replab_data::work::write_ids::{Ack, IdRange};
use replab_data::{Lsn, Stamp};
use replab_lab::messages::Msg;
use replab_lab::{Lab, LabModel, update};
use replab_ui::{ColourMode, Panel, Shade, View};

use crate::common::{Bench, Goal, Run, Spread, ms};

const SIZE: (u16, u16) = (200, 50);
const FRAMES: usize = 2_000;
/// Frames that aren't counted.
const WARM: usize = 50;
/// Between two frames.
const FRAME_US: u64 = 33_000;
/// The most that a frame may take, as a multiple of the baseline.
const MAX_RATIO: f64 = 2.5;

pub fn run() -> ExitCode {
    crate::common::run("frame", frames, async || {})
}

async fn frames(bench: &mut Bench) -> Run<()> {
    let cases = vec![
        ("idle", crate::models::live(15, ""), Panel::Cluster, ""),
        ("loaded", loaded(), Panel::Cluster, ""),
        ("timeline", after_incident(), Panel::Timeline, "❄ frozen"),
        ("lag", loaded(), Panel::Lag, "0 B ┤"),
    ];

    for (case, model, focus, expected) in cases {
        let case = format!("{case} 16 nodes 200x50");
        if !bench.wants(&case) {
            continue;
        }

        bench.quiet().await;
        let [updates, draws, baselines] = measure(bench, model, focus, expected)?;
        let all: Vec<f64> = updates.iter().zip(&draws).map(|(a, b)| a + b).collect();
        let ratios: Vec<f64> = all.iter().zip(&baselines).map(|(ours, plain)| ours / plain).collect();
        let baseline = Spread::of(&baselines);
        let update = Spread::of(&updates);
        let draw = Spread::of(&draws);
        let all = Spread::of(&all);
        bench.report(
            &case,
            &format!("update {update:.3} ms, draw {draw:.3} ms, both {all:.3} ms, plain text {baseline:.3} ms"),
        );
        bench.goal(
            &format!("{case} / plain text"),
            Spread::of(&ratios).median,
            Goal::AtMost(MAX_RATIO),
        );
    }
    Ok(())
}

/// A rule over all standbys, charts full, the ledger in use.
fn loaded() -> Lab {
    let names: Vec<String> = (1..=15).map(|n| format!("s{n}")).collect();
    let mut model = crate::models::live(15, &format!("ANY 2 ({})", names.join(", ")));
    let busy = crate::models::loaded();
    (model.groups[0].history, model.groups[0].ledger) = (busy.groups[0].history.clone(), busy.groups[0].ledger.clone());
    (model.groups[0].writer, model.shared.journal) = (busy.groups[0].writer.clone(), busy.shared.journal.clone());
    model
}

/// The same after each standby was frozen for a while, one after the other.
fn after_incident() -> Lab {
    let mut model = loaded();
    for step in 0..20_usize {
        let at = model.shared.now.plus_ms(1_000);
        for (standby, state) in [(step, NodeState::Frozen), (step.saturating_sub(4), NodeState::Running)] {
            let Some(node) = model.groups[0].nodes.get(standby).filter(|_| standby > 0) else {
                continue;
            };
            let msg = Msg::Observed(Observation::Node(node.name.clone(), NodeObservation::State(state)));
            update(&mut model, at, msg);
        }

        model.groups[0]
            .nodes
            .iter_mut()
            .for_each(|node| node.sampled_at = Some(at));
        update(&mut model, at, Msg::Tick);
    }
    model
}

/// Milliseconds of each update, drawing and baseline. It is an error if the last frame lacks the `expected` text.
fn measure(bench: &Bench, mut model: Lab, focus: Panel, expected: &str) -> Run<[Vec<f64>; 3]> {
    let mut terminal = Terminal::new(TestBackend::new(SIZE.0, SIZE.1))?;
    let mut plain_terminal = Terminal::new(TestBackend::new(SIZE.0, SIZE.1))?;
    let mut view = View {
        size: SIZE,
        // Otherwise the incident would scroll out of the timeline.
        zoom: focus == Panel::Timeline,
        ..View::new(ColourMode::Full, Shade::Dark)
    };
    view.focus_on(focus);
    let mut values = [const { Vec::new() }; 3];

    for frame in 0..WARM + bench.rounds(FRAMES) {
        let messages = messages(model.first_group(), frame as u64);
        let began = Instant::now();
        let at = Stamp(model.shared.now.0 + FRAME_US);
        for msg in messages {
            update(&mut model, at, msg);
        }

        let updated = ms(began);
        let began = Instant::now();
        terminal.draw(|frame| replab_ui::render(frame, &model, &view))?;
        let drawn = ms(began);

        let text = Text::from(text_of(terminal.backend().buffer()));
        let began = Instant::now();
        plain_terminal.draw(|frame| frame.render_widget(&text, frame.area()))?;
        let baseline = ms(began);

        if frame >= WARM {
            values[0].push(updated);
            values[1].push(drawn);
            values[2].push(baseline);
        }
    }

    if text_of(plain_terminal.backend().buffer()).contains(expected) {
        Ok(values)
    } else {
        Err(format!("the frame has no `{expected}`").into())
    }
}

/// The screen's lines, without the blanks at their ends.
fn text_of(screen: &Buffer) -> String {
    let mut text = String::new();
    for row in screen.content.chunks(usize::from(SIZE.0)) {
        text += row.iter().map(Cell::symbol).collect::<String>().trim_end();
        text.push('\n');
    }
    text
}

/// What comes in before a frame: more than a real one, where a node is sampled four times a second.
fn messages(model: LabModel, frame: u64) -> Vec<Msg> {
    let samples = model.nodes.iter().filter_map(|node| {
        let mut sample = node.sample.clone()?;
        sample.wal = Lsn(sample.wal.0 + 4_096);
        for sender in &mut sample.senders {
            sender.replay = sender.replay.map(|lsn| Lsn(lsn.0 + 4_000));
        }
        Some(Msg::Observed(Observation::Node(
            node.name.clone(),
            NodeObservation::Sample(Box::new(sample)),
        )))
    });

    let ranges: Vec<IdRange> = (11..19)
        .map(|client| IdRange {
            client,
            first: 1 + frame * 40,
            last: 40 + frame * 40,
        })
        .collect();
    let wrote = ranges.iter().map(|range| (*range, Ack::Acked)).collect();
    let news = [
        Msg::Tried(ranges),
        Msg::Wrote(wrote),
        Msg::Pulse(model.writer.pulse.clone()),
        Msg::Tick,
    ];
    samples.chain(news).collect()
}
