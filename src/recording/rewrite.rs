//! Copies of a recording without what its readers must not get.

use std::borrow::Cow;

use flate2::Compression;
use replab_model::cluster::messages::Msg;

use crate::migration::FIRST_WITH_DECISIONS;
use crate::reader::{has_links, parse_message};
use crate::{ChainLink, PasswordMask, Reader, compress, json_line};

/// The recording with its passwords masked. Those of formats 1 and 2 may have them as they were typed.
pub fn without_passwords(bytes: Vec<u8>) -> Vec<u8> {
    if !Reader::new(&bytes).is_ok_and(|reader| reader.header.replab_recording < FIRST_WITH_DECISIONS) {
        return bytes;
    }

    let mut mask = PasswordMask::default();
    rewrite_lines(&bytes, |line, format| {
        if mask.needs_line(line) {
            change_message(line, format, |msg| mask.mask(msg))
        } else {
            None
        }
    })
}

/// The recording without the presenter's notes.
pub fn without_notes(bytes: &[u8]) -> Vec<u8> {
    rewrite_lines(bytes, |line, format| {
        change_message(line, format, |msg| {
            let steps = match msg {
                Msg::Open(config) => config.script.as_mut().map(|script| &mut script.steps),
                Msg::Revise(revision) => Some(&mut revision.steps),
                _ => return false,
            };
            for step in steps.into_iter().flatten() {
                step.note = None;
            }
            true
        })
    })
}

/// The new line, if `change` says that it has changed the message.
fn change_message(line: &str, format: u32, change: impl FnOnce(&mut Msg) -> bool) -> Option<Vec<u8>> {
    let (at, mut msg) = parse_message(line, format).ok()?;
    change(&mut msg).then(|| json_line(&(at, msg)))
}

/// Replaces each line for which `change` returns another. From the first damage on, the bytes stay as they are, so a
/// reader finds the same damage.
fn rewrite_lines(bytes: &[u8], mut change: impl FnMut(&str, u32) -> Option<Vec<u8>>) -> Vec<u8> {
    let Ok(mut reader) = Reader::new(bytes) else {
        return bytes.to_vec();
    };
    let format = reader.header.replab_recording;
    let mut copy = bytes[..reader.offset()].to_vec();
    let mut chain = ChainLink::after_header(&copy);
    let mut has_changed = false;

    while let Ok(member) = reader.peek_member() {
        let mut text = if has_links(format) {
            json_line(&chain)
        } else {
            Vec::new()
        };
        for line in member.lines.lines() {
            if let Some(changed) = change(line, format) {
                has_changed = true;
                text.extend(changed);
            } else {
                text.extend_from_slice(line.as_bytes());
                text.push(b'\n');
            }
        }

        // A change also alters the links of all later members.
        let new_member = if has_changed {
            Cow::Owned(compress(&text, Compression::default()))
        } else {
            Cow::Borrowed(member.bytes)
        };
        chain.advance_past(&new_member);
        copy.extend_from_slice(&new_member);
        reader.advance_past(&member);
    }

    copy.extend_from_slice(&bytes[reader.offset()..]);
    copy
}
