//! Makes hand-ins from messages, without a lab.

use replab_data::Stamp;
use replab_lab::messages::Msg;
use replab_lesson::script::HandIn;
use replab_recording::{FORMAT, Header};

/// The file that `play --hand-in` writes for these messages. `lab` tells one run from another; `started` is in
/// RFC 3339.
pub fn encode_hand_in(hand_in: &HandIn, lab: &str, started: &str, messages: &[(Stamp, Msg)]) -> Vec<u8> {
    let header = Header {
        replab_recording: FORMAT,
        lab: lab.into(),
        started: started.into(),
        ..Header::default()
    };

    let mut messages = messages.to_vec();
    for (_, msg) in &mut messages {
        if let Msg::Open(config) = msg {
            config.lab = lab.into();
            config.script.as_mut().expect("a lesson").hand_in = Some(hand_in.clone());
        }
    }
    super::recordings::encode(&header, &messages)
}
