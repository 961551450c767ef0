//! Writes recordings from messages that a test has edited.

use replab_model::Stamp;
use replab_model::cluster::messages::Msg;
use replab_recording::{ChainLink, Header, RecordingChunk, encode_header};

/// A complete, undamaged recording.
pub fn encode(header: &Header, messages: &[(Stamp, Msg)]) -> Vec<u8> {
    let mut bytes = encode_header(header);
    let mut chain = ChainLink::after_header(&bytes);
    let mut chunk = RecordingChunk::default();

    for (index, (at, msg)) in messages.iter().enumerate() {
        let is_full = chunk.push_and_check_full(*at, msg).unwrap();
        if is_full || index + 1 == messages.len() {
            let (_, member) = chunk.take_compressed(bytes.len() as u64, &chain).unwrap();
            chain.advance_past(&member);
            bytes.extend(member);
        }
    }

    bytes.extend(chain.encode_end_of_recording());
    bytes
}
