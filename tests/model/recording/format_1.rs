//! Recordings of format 1 open whole. `tests/recordings/format-1` has the three that came with commit 516ff45.

use std::collections::BTreeSet;
use std::fs;
use std::io::Write as _;

use flate2::Compression;
use flate2::write::GzEncoder;
use replab_cluster::command::Command;
use replab_cluster::effect::Effect;
use replab_cluster::journal::Actor;
use replab_cluster::work::verdict::Verdict;
use replab_data::{ExactStep, Stamp};
use replab_lab::messages::Msg;
use replab_lab::{Lab, update};
use replab_recording::RecordingIndex;

use crate::support::recordings::messages;

fn fixture(name: &str) -> Vec<u8> {
    fs::read(format!("{}/tests/recordings/format-1/{name}.replab", crate::ROOT)).unwrap()
}

/// Expected contents of a recording: the moment of its last message, the writes acknowledged since the last reset, and
/// the lesson's actions.
struct Expected {
    name: &'static str,
    last: Stamp,
    acked: u64,
    actions: &'static [&'static str],
}

const EXPECTED: [Expected; 3] = [
    Expected {
        name: "01-first-steps",
        last: Stamp(60_074_361),
        acked: 430,
        actions: &[
            "pause",
            "sql p CREATE TABLE greeting (words text)",
            "sql p INSERT INTO greeting VALUES ('hello from p')",
            "sql s1 SELECT words FROM greeting",
            "sql s2 SELECT words FROM greeting",
            "sql s1 INSERT INTO greeting VALUES ('hello from s1')",
            "sql s1 CREATE TABLE mine (n int)",
            "resume",
            "pause",
            "verify",
        ],
    },
    Expected {
        name: "07-async-failover-loses",
        last: Stamp(71_349_037),
        acked: 1_746,
        actions: &[
            "sync first 1 (s1)",
            "cut p s1",
            "cut p s2",
            "kill p",
            "promote s1",
            "pause",
            "verify",
            "reset",
            "cut p s1",
            "cut p s2",
            "kill p",
            "promote s1",
            "pause",
            "verify",
        ],
    },
    Expected {
        name: "23-split-brain",
        last: Stamp(71_168_379),
        acked: 106,
        actions: &[
            "target p",
            "cut p | s1 s2",
            "promote s1",
            "follow s2 s1",
            "target s1",
            "sql p CREATE TABLE stayed AS SELECT 'on timeline 1' AS said",
            "pause",
            "verify",
            "fence p",
            "heal p | s1 s2",
            "rejoin p",
            "reset",
            "sync any 1 (s1, s2)",
            "target p",
            "cut p | s1 s2",
            "sql p SELECT count(*) FROM replab.writes",
            "auto-failover on timeout 2s no-fence",
            "auto-failover off",
            "target primary",
            "pause",
            "verify",
            "fence p",
            "heal p | s1 s2",
            "rejoin p",
        ],
    },
];

#[test]
fn old_recordings_reach_the_same_final_state() {
    for text in EXPECTED {
        let name = text.name;
        let recording = fixture(name);
        let (reel, end) = RecordingIndex::load(&recording).unwrap();
        assert_eq!((&reel.damage, reel.header.replab_recording), (&None, 1), "{name}");
        assert_eq!(
            (reel.last_message_at(), end.first_group().ledger.counts().acked),
            (text.last, text.acked),
            "{name}"
        );
        let script = end.script().unwrap();
        assert!(
            script.playback.results.len() == script.steps.len() && script.playback.results.iter().all(|step| step.ok),
            "{name}"
        );
        assert_eq!(
            end.first_group().verification.as_ref().map(|last| &last.verdict),
            Some(&Verdict::Sound),
            "{name}"
        );

        let actions: Vec<&str> = end
            .shared
            .journal
            .entries_since(0)
            .filter(|e| e.actor == Actor::Script)
            .map(|e| e.text.as_str())
            .collect();
        assert_eq!(actions.len(), text.actions.len(), "{name}: {actions:#?}");
        for (action, was) in actions.iter().zip(text.actions) {
            assert!(action.starts_with(was), "{name}: {action}, where it was {was}");
        }
    }
}

/// Each operation result matches the operation that the current model started under that id.
#[test]
fn old_operation_ids_match() {
    for text in EXPECTED {
        let mut model = Lab::default();
        let mut ordered = BTreeSet::new();
        let mut done = BTreeSet::new();
        for (at, msg) in messages(&fixture(text.name)) {
            if let Msg::Done(op, _) = &msg {
                done.insert(*op);
            }
            let effects = update(&mut model, at, msg);
            ordered.extend(
                effects
                    .iter()
                    .filter_map(|e| if let Effect::Run(op, _) = e { Some(*op) } else { None }),
            );
        }

        assert_eq!(ordered, done, "{}", text.name);
    }
}

/// A file of format 1.
fn old(end_marked: bool, members: &[String]) -> Vec<u8> {
    let head = serde_json::json!({
        "replab_recording": 1, "replab": "0.1.0", "lab": "a", "runtime": "docker", "source": "", "title": null, "began": "", "seed": null,
        "end_marked": end_marked,
    });
    let packed = |text: &String| {
        let mut packer = GzEncoder::new(Vec::new(), Compression::default());
        packer.write_all(text.as_bytes()).unwrap();
        packer.finish().unwrap()
    };
    [head.to_string()].iter().chain(members).flat_map(packed).collect()
}

/// Every command of format 1, and the text that it has today.
const COMMANDS: &[(&str, &str)] = &[
    (r#"{"Sync":"Off"}"#, "sync off"),
    (r#"{"Sync":{"First":[1,["s1","s2"]]}}"#, "sync first 1 (s1, s2)"),
    (r#"{"Sync":{"Any":[2,["s1","*"]]}}"#, "sync any 2 (s1, *)"),
    (r#"{"Commit":"remote_apply"}"#, "commit remote_apply"),
    (
        r#"{"Set":{"name":"work_mem","value":"8MB","node":null}}"#,
        "set work_mem '8MB'",
    ),
    (
        r#"{"Set":{"name":"wal_sender_timeout","value":"5s","node":"p"}}"#,
        "set wal_sender_timeout '5s' on p",
    ),
    (r#"{"Clients":8}"#, "clients 8"),
    (r#"{"Rate":{"PerSecond":100}}"#, "rate 100"),
    (r#"{"Rate":"Max"}"#, "rate max"),
    (r#""Pause""#, "pause"),
    (r#""Resume""#, "resume"),
    (r#"{"Write":1}"#, "write"),
    (r#"{"Write":50}"#, "write 50"),
    (r#"{"Target":null}"#, "target primary"),
    (r#"{"Target":"s1"}"#, "target s1"),
    (r#""Cancel""#, "cancel"),
    (r#""Terminate""#, "terminate"),
    (r#"{"Kill":"p"}"#, "kill p"),
    (r#"{"Stop":"s1"}"#, "stop s1"),
    (r#"{"Start":"s1"}"#, "start s1"),
    (r#"{"Freeze":"s1"}"#, "freeze s1"),
    (r#"{"Thaw":"s1"}"#, "thaw s1"),
    (r#"{"Promote":"s1"}"#, "promote s1"),
    (r#"{"Follow":{"standby":"s2","upstream":"s1"}}"#, "follow s2 s1"),
    (r#"{"FollowAll":"s1"}"#, "follow all s1"),
    (r#"{"Switchover":"s1"}"#, "switchover s1"),
    (r#"{"Failover":{"allow_loss":false}}"#, "failover"),
    (r#"{"Failover":{"allow_loss":true}}"#, "failover allow-loss"),
    (r#"{"AutoFailover":null}"#, "auto-failover off"),
    (
        r#"{"AutoFailover":{"timeout_ms":3000,"fence":true,"allow_loss":false}}"#,
        "auto-failover on timeout 3s",
    ),
    (
        r#"{"AutoFailover":{"timeout_ms":500,"fence":false,"allow_loss":true}}"#,
        "auto-failover on timeout 500ms no-fence allow-loss",
    ),
    (r#"{"Fence":"p"}"#, "fence p"),
    (r#"{"Rejoin":{"node":"p","way":null}}"#, "rejoin p"),
    (r#"{"Rejoin":{"node":"p","way":"Rewind"}}"#, "rejoin p rewind"),
    (r#"{"Rejoin":{"node":"p","way":"Rebuild"}}"#, "rejoin p rebuild"),
    (r#"{"Add":{"name":"s3","from":null}}"#, "add s3"),
    (r#"{"Add":{"name":"s3","from":"s1"}}"#, "add s3 from s1"),
    (r#"{"AddFresh":"x"}"#, "add x fresh"),
    (r#"{"Remove":"s3"}"#, "remove s3"),
    (r#"{"PauseReplay":"s1"}"#, "replay pause s1"),
    (r#"{"ResumeReplay":"s1"}"#, "replay resume s1"),
    (r#"{"Link":["Cut",{"Between":["p","s1"]}]}"#, "cut p s1"),
    (r#"{"Link":["Cut",{"Toward":["client","p"]}]}"#, "cut client -> p"),
    (r#"{"Link":["Cut",{"Across":[["p"],["s1","s2"]]}]}"#, "cut p | s1 s2"),
    (r#"{"Link":["Cut",{"Of":"client"}]}"#, "isolate client"),
    (r#"{"Link":["Refuse",{"Between":["p","s1"]}]}"#, "refuse p s1"),
    (r#"{"Link":["Refuse",{"Toward":["s1","p"]}]}"#, "refuse s1 -> p"),
    (
        r#"{"Link":["Refuse",{"Across":[["p"],["s1","s2"]]}]}"#,
        "refuse p | s1 s2",
    ),
    (
        r#"{"Link":[{"Slow":{"delay_us":80000,"jitter_us":0}},{"Between":["p","s1"]}]}"#,
        "slow p s1 80ms",
    ),
    (
        r#"{"Link":[{"Slow":{"delay_us":1500,"jitter_us":10}},{"Toward":["p","s1"]}]}"#,
        "slow p -> s1 1500us ±10us",
    ),
    (
        r#"{"Link":[{"Slow":{"delay_us":80000,"jitter_us":10000}},{"Across":[["p"],["s1","client"]]}]}"#,
        "slow p | s1 client 80ms ±10ms",
    ),
    (
        r#"{"Link":[{"Throttle":65536},{"Between":["p","s1"]}]}"#,
        "throttle p s1 64kB/s",
    ),
    (
        r#"{"Link":[{"Throttle":1048576},{"Toward":["p","s1"]}]}"#,
        "throttle p -> s1 1MB/s",
    ),
    (
        r#"{"Link":[{"Throttle":1000},{"Across":[["p"],["s1","s2"]]}]}"#,
        "throttle p | s1 s2 1000B/s",
    ),
    (r#"{"Heal":null}"#, "heal"),
    (r#"{"Heal":{"Of":"s1"}}"#, "heal s1"),
    (r#"{"Heal":{"Between":["p","s1"]}}"#, "heal p s1"),
    (r#"{"Heal":{"Toward":["p","s1"]}}"#, "heal p -> s1"),
    (r#"{"Heal":{"Across":[["p"],["s1","s2"]]}}"#, "heal p | s1 s2"),
    (r#"{"Heartbeat":true}"#, "heartbeat on"),
    (r#"{"Heartbeat":false}"#, "heartbeat off"),
    (r#""Verify""#, "verify"),
    (r#""Reset""#, "reset"),
    (
        r#"{"Sql":{"node":"p","session":null,"text":"SELECT 1;\nSELECT 'a'  -- \"b\""}}"#,
        "sql p SELECT 1;\nSELECT 'a'  -- \"b\"",
    ),
    (r#"{"Sql":{"node":"p","session":"a","text":"BEGIN"}}"#, "sql p:a BEGIN"),
];

#[test]
fn every_command_has_its_text() {
    let lines = COMMANDS
        .iter()
        .map(|(old, _)| format!("[7,{{\"Command\":[{old},{{\"Outside\":3}}]}}]\n"))
        .collect();
    let read: Vec<Command> = messages(&old(true, &[lines]))
        .map(|(_, msg)| {
            if let Msg::Command(command, _) = msg {
                command
            } else {
                panic!("{msg:?}")
            }
        })
        .collect();
    assert_eq!(read.len(), COMMANDS.len());
    for (command, (old, text)) in read.iter().zip(COMMANDS) {
        assert_eq!(command.to_string(), *text, "{old}");
    }
}

#[test]
fn action_steps_are_unchanged() {
    let line = r#"[7,{"Done":[1,{"result":{"Ok":"Plain"},"steps":["s1: SELECT 1","docker kill replab-a-p","p: pg_rewind -P","s1: its data"]}]}]"#;
    let recording = old(true, &[line.to_owned()]);
    let Some((_, Msg::Done(_, outcome))) = messages(&recording).next() else {
        panic!("it isn't there")
    };

    let note = |text: &str| ExactStep::Note(text.into());
    let steps = [
        ExactStep::Sql {
            node: "s1".parse().unwrap(),
            text: "SELECT 1".into(),
        },
        ExactStep::Engine("docker kill replab-a-p".into()),
        note("p: pg_rewind -P"),
        note("s1: its data"),
    ];
    assert_eq!(outcome.steps, steps);
}

#[test]
fn damaged_recording_opens_up_to_the_damage() {
    let whole = fixture("07-async-failover-loses");
    let all: Vec<_> = messages(&whole).collect();
    let cut = whole[..whole.len() * 2 / 3].to_vec();
    let mut changed = whole.clone();
    changed[whole.len() / 2] ^= 0x55;
    for (what, recording) in [("cut off", cut), ("changed", changed)] {
        let (reel, end) = RecordingIndex::load(&recording).unwrap();
        let damage = reel.damage.unwrap_or_default();
        assert!(
            damage.starts_with("part ") && damage.contains("is damaged: "),
            "{what}: {damage}"
        );
        let left: Vec<_> = messages(&recording[..reel.valid_len]).collect();
        assert!(
            left.len() > all.len() / 4 && left.len() < all.len() && all.starts_with(&left),
            "{what}"
        );
        assert!(end.first_group().ledger.counts().acked > 0, "{what}");
    }
}

#[test]
fn missing_end_marker_is_reported() {
    let tick = "[7,\"Tick\"]\n".to_owned();
    let end = String::new();
    for (marked, members, is_whole) in [
        (true, vec![tick.clone(), end], true),
        (true, vec![tick.clone()], false),
        (false, vec![tick], true),
    ] {
        let (reel, _) = RecordingIndex::load(&old(marked, &members)).unwrap();
        assert_eq!(
            reel.damage.is_none(),
            is_whole,
            "{marked}, {members:?}: {:?}",
            reel.damage
        );
    }
}

/// Nothing in the file is trusted: the replay stops at anything unparsable.
#[test]
fn unknown_messages_end_the_replay() {
    for line in [
        "7",
        "[]",
        "[7,{\"Command\":[{\"Explode\":\"p\"},\"You\"]}]",
        "[7,{\"Open\":{\"script\":{\"steps\":[{\"kind\":{\"Sql\":1}}]}}}]",
        "x",
    ] {
        let recording = old(true, &["[7,\"Tick\"]".to_owned(), line.to_owned()]);
        let (reel, _) = RecordingIndex::load(&recording).unwrap();
        assert!(reel.damage.is_some(), "{line}");
    }
}
