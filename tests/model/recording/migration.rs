//! The names and wordings of format 2 that the stored recordings don't have, or whose loss their outcomes wouldn't show.

use replab_data::error_report::ErrorKind;
use replab_data::nodes::sample::{NodeObservation, Observation};
use replab_data::outcome::OpOutput;
use replab_lab::messages::Msg;
use replab_lesson::playback::Playback;
use replab_recording::{ChainLink, Header, encode_header};
use serde_json::{Value, json};

use super::gzip;
use crate::support::recordings::messages;

fn read_format_2(msg: &Value) -> Msg {
    let header = encode_header(&Header {
        replab_recording: 2,
        ..Header::default()
    });
    let text = format!("{}\n[7,{msg}]\n", json!(ChainLink::after_header(&header)));
    let file = [header, gzip(text.as_bytes())].concat();
    messages(&file).next().unwrap_or_else(|| panic!("{msg}")).1
}

fn output_of(output: &Value) -> OpOutput {
    match read_format_2(&json!({ "Done": [1, { "result": { "Ok": output }, "steps": [] }] })) {
        Msg::Done(_, outcome) => outcome.result.unwrap(),
        other => panic!("{other:?}"),
    }
}

#[test]
fn the_wording_of_an_error_shows_its_kind() {
    for (message, kind) in [
        (
            "FATAL 53300: sorry, too many clients",
            ErrorKind::Server("53300".into()),
        ),
        ("no answer within 600 ms", ErrorKind::Timeout),
        ("can't connect to 127.0.0.1:53300: refused", ErrorKind::Connect),
        ("the connection ended: reset", ErrorKind::ConnectionLost),
        ("cancelled by a reset", ErrorKind::Cancelled),
        ("s1 is not promoted", ErrorKind::Other),
    ] {
        let msg = read_format_2(&json!({ "Observed": { "Node": ["p", { "Unreachable": message }] } }));
        let Msg::Observed(Observation::Node(_, NodeObservation::Unreachable(error))) = msg else {
            panic!("{msg:?}");
        };
        assert_eq!((error.kind, error.message.as_str()), (kind, message));
    }
}

#[test]
fn old_names_become_todays() {
    let observed = |what: Value| json!({ "Observed": { "Node": ["p", what] } });
    for (old, today) in [
        (json!({ "StoodStill": 5 }), json!({ "Stalled": 5 })),
        (json!({ "Play": { "Resume": 2 } }), json!(Msg::Play(Playback::Jump(2)))),
        (
            json!({ "Command": ["settle last-writer", "You"] }),
            json!({ "Command": ["conflict-policy last-writer", "User"] }),
        ),
        (
            observed(json!({ "KeptAway": null })),
            observed(json!({ "HostUnreachable": null })),
        ),
        (
            observed(json!({ "Moved": { "from": 1, "to": 2 } })),
            observed(json!({ "PortChanged": { "from": 1, "to": 2 } })),
        ),
    ] {
        assert_eq!(json!(read_format_2(&old)), today);
        assert_eq!(
            json!(read_format_2(&today)),
            today,
            "converting it again changes nothing"
        );
    }

    let moved = output_of(&json!({ "Rewired": { "led": [], "anew": ["b"], "missed": [] } }));
    assert!(matches!(moved, OpOutput::Reconnected { new_slots, .. } if new_slots.len() == 1));
    let rehearsed = output_of(&json!({ "Rehearsed": { "clashes": [], "contests": [] } }));
    assert!(matches!(rehearsed, OpOutput::Rehearsed { .. }));
}

#[test]
fn users_text_and_names_stay_as_they_are() {
    let text = r#"sql p SELECT '{"Open":{"you":1}}', '{"Compared":{"left":"You"]'"#;
    assert_eq!(
        json!(read_format_2(&json!({ "Command": [text, "You"] })))["Command"][0],
        text
    );

    let stats = json!({ "reads": 9, "stale": 3, "own": 1, "back": 2, "most": 3, "oldest_us": 0, "by_age": [] });
    let pulse = json!({ "asked": 1, "interval_us": 1, "nodes": [["back", stats]], "trouble": "back: no answer" });
    let Msg::Reads(pulse) = read_format_2(&json!({ "Reads": pulse })) else {
        panic!("it is another message");
    };
    let (node, stats) = &pulse.nodes[0];
    assert_eq!((node.as_str(), stats.went_back_in_time), ("back", 2));
    assert_eq!(pulse.failed_node.as_ref(), Some(node));
}
