//! Tests of writing, reading, corrupting and seeking recordings, without a server.

mod as_scenario;
mod decisions;
mod format_1;
mod migration;
mod passwords;
pub mod pinned;
mod recorded;

use std::io::Write as _;
use std::path::Path;

use flate2::Compression;
use flate2::write::GzEncoder;
use proptest::prelude::*;
use replab_cluster::command::{Command, CommandOrigin, LabCommand};
use replab_data::nodes::sample::{NodeObservation, NodeState, Observation};
use replab_data::nodes::topology::Topology;
use replab_data::outcome::{OpOutcome, OpOutput, Platform};
use replab_data::work::write_ids::{Ack, IdRange};
use replab_data::work::writer::WriterPlan;
use replab_data::{NodeName, OpId, Stamp};
use replab_lab::messages::{LabConfig, Msg};
use replab_lab::{Lab, update};
use replab_recording::keyframes::{MAX_KEYFRAME_BYTES, RecordingSource as _};
use replab_recording::{
    ChunkLocation, FORMAT, Header, Home, RecordingError, RecordingIndex, RecordingPlayer, encode_header, read_header,
};

fn lab_config(standbys: u32) -> LabConfig {
    LabConfig {
        lab: "lab".into(),
        runtime: "fake".into(),
        source: String::new(),
        topology: Topology::primary_with_standbys(standbys),
        script: None,
        read_only: false,
        writer: WriterPlan::default(),
        readers: None,
        disk_floor: 0,
        dump_directory: None,
        old_rules: None,
    }
}

fn brought_up_message(id: u64) -> Msg {
    let up = OpOutput::BroughtUp {
        ms: 500,
        postgres: "18.6".into(),
        system_identifier: 7,
        others: Vec::new(),
        samples: Vec::new(),
        platform: Platform::default(),
    };
    Msg::Done(
        OpId(id),
        OpOutcome {
            result: Ok(up),
            steps: Vec::new(),
        },
    )
}

/// The messages of a lab that writes continuously, with a user command every ten seconds.
fn busy_lab_messages(seconds: u64) -> Vec<(Stamp, Msg)> {
    let mut all = vec![
        (Stamp(0), Msg::Open(Box::new(lab_config(2)))),
        (Stamp(500_000), brought_up_message(0)),
    ];
    for tenth in 6..seconds * 10 {
        let at = Stamp(tenth * 100_000);
        let range = IdRange {
            client: 1,
            first: tenth,
            last: tenth,
        };
        all.push((at, Msg::Tick));
        all.push((at, Msg::Tried(vec![range])));
        all.push((at, Msg::Wrote(vec![(range, Ack::Acked)])));

        if tenth % 100 == 0 {
            let s1: NodeName = "s1".parse().unwrap();
            let state = if tenth % 200 == 0 {
                NodeState::Frozen
            } else {
                NodeState::Running
            };

            all.push((
                at,
                Msg::Command(LabCommand::Heartbeat(tenth % 200 == 0).into(), CommandOrigin::User),
            ));
            all.push((at, Msg::Observed(Observation::Node(s1, NodeObservation::State(state)))));
        }
    }
    all
}

fn encode_recording(messages: &[(Stamp, Msg)]) -> Vec<u8> {
    let header = Header {
        replab_recording: FORMAT,
        lab: "lab".into(),
        ..Header::default()
    };
    crate::support::recordings::encode(&header, messages)
}

fn replay_until(messages: &[(Stamp, Msg)], until: Stamp) -> Lab {
    let mut model = Lab::default();
    for (at, msg) in messages.iter().take_while(|(at, _)| *at <= until) {
        update(&mut model, *at, msg.clone());
    }
    model.advance_clock(until);
    model
}

/// Whether some prefix of these messages produces this model.
fn is_model_of_prefix(model: &Lab, messages: &[(Stamp, Msg)]) -> bool {
    let mut so_far = Lab::default();
    if so_far == *model {
        return true;
    }

    for (at, msg) in messages {
        update(&mut so_far, *at, msg.clone());
        if so_far == *model {
            return true;
        }
    }
    false
}

#[test]
fn replay_reproduces_model() {
    let messages = busy_lab_messages(30);
    let bytes = encode_recording(&messages);
    let (index, end) = RecordingIndex::load(&bytes).unwrap();
    assert_eq!(
        (index.damage.clone(), index.last_message_at()),
        (None, messages.last().unwrap().0)
    );
    assert_eq!(end, replay_until(&messages, index.last_message_at()));
    assert_eq!(end.first_group().ledger.counts().acked, 294);
}

#[test]
fn seek_reaches_any_position() {
    let messages = busy_lab_messages(400);
    let bytes = encode_recording(&messages);
    let (index, _) = RecordingIndex::load(&bytes).unwrap();
    let mut player = RecordingPlayer::default();
    for second in [399, 3, 200, 201, 40, 39, 0, 398] {
        let at = Stamp(second * 1_000_000 + 50_000);
        player.seek(&index, &bytes, at).unwrap();
        assert_eq!(player.position(), at);
        assert_eq!(player.lab, replay_until(&messages, at), "at {second} s");
    }
}

#[test]
fn step_skips_routine_messages_and_commands_are_marks() {
    let bytes = encode_recording(&busy_lab_messages(45));
    let (index, _) = RecordingIndex::load(&bytes).unwrap();
    let seconds: Vec<u64> = index.marks.iter().map(|mark| mark.at.0 / 1_000_000).collect();
    assert_eq!(seconds, [10, 20, 30, 40]);
    assert_eq!(
        index.adjacent_mark(Stamp(10_000_000), true).unwrap().at,
        Stamp(20_000_000)
    );
    assert_eq!(index.adjacent_mark(Stamp(10_000_000), false), None);
    let mut player = RecordingPlayer::default();
    player.seek(&index, &bytes, Stamp(5_000_000)).unwrap();
    assert!(player.step_to_next_change(&index, &bytes).unwrap());
    assert_eq!(player.position(), Stamp(10_000_000));
}

#[test]
fn chapters_of_a_lesson_are_marks_too() {
    let text = "title = \"T\"\nsummary = \"S\"\n[[step]]\nchapter = \"One\"\npause = \"1s\"\n[[step]]\npause = \"5s\"\n\
                [[step]]\nchapter = \"Two\"\nsay = \"Hello\"\n";
    let mut messages = busy_lab_messages(45);
    let script = replab_scenario::parse("t", text).unwrap().script;
    messages[0].1 = Msg::Open(Box::new(LabConfig {
        script: Some(script),
        ..lab_config(2)
    }));
    let (index, _) = RecordingIndex::load(&encode_recording(&messages)).unwrap();
    let chapters: Vec<(u64, &str)> = index
        .marks
        .iter()
        .filter(|mark| mark.text.starts_with("chapter"))
        .map(|mark| (mark.at.0 / 1_000_000, mark.text.as_str()))
        .collect();
    assert_eq!(chapters, [(0, "chapter 1: One"), (6, "chapter 2: Two")]);
    assert!(index.marks.is_sorted_by_key(|mark| mark.at));
}

#[test]
fn a_day_keeps_few_keyframes() {
    let mut index = RecordingIndex::new(Header::default());
    let model = replay_until(&busy_lab_messages(20), Stamp(20_000_000));
    index.start_chunk(&model);
    let one = index.keyframe_bytes();

    for chunk in 0..43_200_u64 {
        index.start_chunk(&model);
        let from = Stamp(chunk * 2_000_000);
        let to = Stamp(chunk * 2_000_000 + 1_999_999);
        index.push_chunk(ChunkLocation {
            from,
            to,
            offset: chunk * 100,
            len: 100,
        });
    }

    assert!(index.keyframe_bytes() <= 256 * one, "{} bytes", index.keyframe_bytes());
    assert!(index.keyframe_bytes() >= 128 * one, "{} bytes", index.keyframe_bytes());
}

#[test]
fn large_keyframes_are_thinned_by_their_size() {
    let mut model = Lab::default();
    let mut rng = fastrand::Rng::with_seed(1);
    model.shared.phase = (0..1_600_000).map(|_| rng.digit(16)).collect();
    let mut index = RecordingIndex::new(Header::default());
    index.start_chunk(&model);
    let one = index.keyframe_bytes();
    assert!(50 * one > MAX_KEYFRAME_BYTES + one, "{one} bytes");

    // Without the limit, these chunks would have 50 keyframes.
    for chunk in 0..400 {
        index.start_chunk(&model);
        index.push_chunk(ChunkLocation {
            from: Stamp(chunk),
            to: Stamp(chunk),
            offset: chunk,
            len: 1,
        });
        assert!(index.keyframe_bytes() <= MAX_KEYFRAME_BYTES + one);
    }
}

fn gzip(text: &[u8]) -> Vec<u8> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
    encoder.write_all(text).unwrap();
    encoder.finish().unwrap()
}

#[test]
fn foreign_and_newer_files_are_refused() {
    for bytes in [&b""[..], b"hello", &gzip(b"hello"), &gzip(b"{}")] {
        assert_eq!(read_header(bytes).unwrap_err(), RecordingError::Foreign);
    }

    let newer = encode_header(&Header {
        replab_recording: FORMAT + 1,
        ..Header::default()
    });
    assert_eq!(read_header(&newer).unwrap_err(), RecordingError::Newer(FORMAT + 1));
}

#[test]
fn truncated_source_is_an_error() {
    let short: Vec<u8> = vec![0; 10];
    let location = ChunkLocation {
        from: Stamp(0),
        to: Stamp(1),
        offset: 8,
        len: 4,
    };
    assert!(short.read_chunk_bytes(&location).is_err());
}

proptest! {
    /// After truncation or corruption anywhere, the prefix is replayed and the damage is reported.
    #[test]
    fn damage_loses_only_later_chunks(at in 0.0..1.0_f64, cut in any::<bool>(), flip in 1..=255_u8) {
        let messages = busy_lab_messages(12);
        let intact = encode_recording(&messages);
        let mut bytes = intact.clone();
        let location = (at * bytes.len() as f64) as usize;
        if cut { bytes.truncate(location) } else { bytes[location] ^= flip }
        // A corrupt header makes the file unreadable; the checksum doesn't cover all of a gzip header (its timestamp,
        // for example).
        if let Ok((index, model)) = RecordingIndex::load(&bytes) {
            prop_assert!(is_model_of_prefix(&model, &messages), "the replay is a prefix of the original");
            let all = index.last_message_at() == messages.last().unwrap().0;
            prop_assert!(index.damage.is_some() || (all && !cut) || bytes == intact);
        }
    }
}

/// The bytes of each member: the header, the chunks and the end marker.
fn split_gzip_members(bytes: &[u8]) -> Vec<Vec<u8>> {
    let (index, _) = RecordingIndex::load(bytes).unwrap();
    let mut cuts: Vec<usize> = index.chunks.iter().map(|location| location.offset as usize).collect();
    let last = index.chunks.last().unwrap();
    cuts.push(last.offset as usize + last.len);
    let all: Vec<usize> = std::iter::once(0).chain(cuts).chain([bytes.len()]).collect();
    all.windows(2).map(|ends| bytes[ends[0]..ends[1]].to_vec()).collect()
}

/// Each chunk links to the previous one: the first missing, duplicated or misplaced chunk is damage, as is everything
/// after it.
#[test]
fn missing_duplicated_or_swapped_chunk_is_damage() {
    let messages = busy_lab_messages(30);
    let intact = split_gzip_members(&encode_recording(&messages));
    assert!(intact.len() > 10, "{} parts", intact.len());
    for at in 1..intact.len() {
        let mut missing = intact.clone();
        let mut doubled = intact.clone();
        let mut swapped = intact.clone();
        missing.remove(at);
        doubled.insert(at + 1, intact[at].clone());
        swapped.swap(at, (at + 1).min(intact.len() - 1));

        for (what, chunks) in [("missing", missing), ("doubled", doubled), ("swapped", swapped)] {
            if chunks == intact {
                continue;
            }

            let (index, model) = RecordingIndex::load(&chunks.concat()).unwrap();
            let damage = index.damage.unwrap_or_default();
            let reported = ["out of order", "after the end"]
                .iter()
                .any(|words| damage.contains(words))
                || (what == "missing" && damage.contains("no end"));
            assert!(reported, "{what} at {at}: {damage}");
            assert!(
                is_model_of_prefix(&model, &messages),
                "{what} at {at}: what comes before is shown"
            );
        }
    }

    // A chunk with the same number from another recording.
    let mut foreign = intact.clone();
    foreign[3] = split_gzip_members(&encode_recording(&self::busy_lab_messages(31)[4..]))[3].clone();
    let damage = RecordingIndex::load(&foreign.concat()).unwrap().0.damage.unwrap();
    assert!(damage.contains("not what was written"), "{damage}");
}

#[test]
fn a_recording_whose_time_goes_backward_is_damaged() {
    let mut back = busy_lab_messages(30);
    back[100].0 = Stamp(1);
    let (index, _) = RecordingIndex::load(&encode_recording(&back)).unwrap();
    assert!(index.damage.unwrap().contains("its timestamps go backward"));
}

/// The ledger restarts only at startup or on a reset.
#[test]
fn a_recording_whose_ledger_shrinks_is_damaged() {
    let reset = Msg::Command(Command::RESET, CommandOrigin::User);
    let end = Stamp(30_000_000);
    let mut valid = busy_lab_messages(30);
    valid.extend([(end, reset), (end, brought_up_message(1))]);
    let (index, model) = RecordingIndex::load(&encode_recording(&valid)).unwrap();
    assert_eq!(
        (index.damage, model.first_group().ledger.counts().tried),
        (None, 0),
        "a reset empties the ledger"
    );

    let mut false_start = busy_lab_messages(30);
    false_start.extend([(end, Msg::Open(Box::new(lab_config(2)))), (end, brought_up_message(1))]);
    let (index, _) = RecordingIndex::load(&encode_recording(&false_start)).unwrap();
    let damage = index.damage.unwrap();
    assert!(damage.contains("a ledger total decreases"), "{damage}");
}

#[test]
fn truncation_between_chunks_is_detected() {
    let intact = encode_recording(&busy_lab_messages(12));
    let (index, _) = RecordingIndex::load(&intact).unwrap();
    for location in &index.chunks {
        let (cut, _) = RecordingIndex::load(&intact[..location.offset as usize]).unwrap();
        assert!(cut.damage.unwrap().contains("no end"), "cut at {}", location.offset);
    }
    let last = split_gzip_members(&intact).pop().unwrap().len();
    let (cut, _) = RecordingIndex::load(&intact[..intact.len() - last]).unwrap();
    assert!(cut.damage.is_some());
}

#[test]
fn only_the_whole_directory_is_hidden() {
    let home = Home::new(["/home/ann/", "/usr/home/ann", "/"].map(Path::new));
    assert_eq!(
        home.hide("'/home/ann/a' /usr/home/ann/b /home/anna /home/ann"),
        "'~/a' ~/b /home/anna ~"
    );
}
