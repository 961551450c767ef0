//! Reads the messages of recordings, and writes recordings from messages that a test has edited.

use replab_data::Stamp;
use replab_lab::messages::Msg;
use replab_lab::{Lab, apply};
use replab_recording::{ChainLink, Entry, Header, RecordingChunk, encode_header, entries};

pub fn messages(bytes: &[u8]) -> impl Iterator<Item = (Stamp, Msg)> {
    entries(bytes).map(|entry| (entry.at, entry.msg))
}

/// The messages with what a lab decides when it receives them.
pub fn decide(messages: impl IntoIterator<Item = (Stamp, Msg)>) -> Vec<Entry> {
    let mut lab = Lab::default();
    let decided = messages.into_iter().map(|(at, msg)| {
        let decisions = Some(apply(&mut lab, at, msg.clone(), None).decisions);
        Entry { at, msg, decisions }
    });
    decided.collect()
}

/// The complete recording of a lab that receives these messages.
pub fn encode(header: &Header, messages: &[(Stamp, Msg)]) -> Vec<u8> {
    encode_entries(header, &decide(messages.iter().cloned()))
}

pub fn encode_entries(header: &Header, entries: &[Entry]) -> Vec<u8> {
    let mut bytes = encode_header(header);
    let mut chain = ChainLink::after_header(&bytes);
    let mut chunk = RecordingChunk::default();

    for (index, entry) in entries.iter().enumerate() {
        chunk.push(entry.at, &entry.msg).unwrap();
        chunk
            .push_decisions(entry.decisions.as_deref().unwrap_or_default())
            .unwrap();
        if chunk.is_full() || index + 1 == entries.len() {
            let (_, member) = chunk.take_compressed(bytes.len() as u64, &chain).unwrap();
            chain.advance_past(&member);
            bytes.extend(member);
        }
    }

    bytes.extend(chain.encode_end_of_recording());
    bytes
}
