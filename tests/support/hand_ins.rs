//! Makes hand-ins from messages, without a lab.

use replab_model::Stamp;
use replab_model::cluster::messages::Msg;
use replab_model::lessons::script::HandIn;
use replab_recording::{ChainLink, FORMAT, Header, RecordingChunk, encode_header};

/// The file that `play --hand-in` writes for these messages. `lab` tells one run from another; `started` is in
/// RFC 3339.
pub fn encode_hand_in(hand_in: &HandIn, lab: &str, started: &str, messages: &[(Stamp, Msg)]) -> Vec<u8> {
    let header = Header {
        replab_recording: FORMAT,
        lab: lab.into(),
        started: started.into(),
        ..Header::default()
    };
    let mut file = encode_header(&header);
    let mut chain = ChainLink::after_header(&file);
    let mut chunk = RecordingChunk::default();

    for (number, (at, msg)) in messages.iter().enumerate() {
        let mut msg = msg.clone();
        if let Msg::Open(config) = &mut msg {
            config.lab = lab.into();
            config.script.as_mut().expect("a lesson").hand_in = Some(hand_in.clone());
        }

        if chunk.push_and_check_full(*at, &msg).expect("plain data") || number + 1 == messages.len() {
            let (_, bytes) = chunk
                .take_compressed(file.len() as u64, &chain)
                .expect("it has a message");
            chain.advance_past(&bytes);
            file.extend(bytes);
        }
    }

    file.extend(chain.encode_end_of_recording());
    file
}
