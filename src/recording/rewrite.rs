//! Copies of a recording without what its readers must not get.

use std::borrow::Cow;

use flate2::Compression;
use replab_model::cluster::messages::Msg;

use crate::{ChainLink, PasswordMask, compress, decompress, json_line, lines, parse_message, read_header};

/// The recording with its passwords masked. Those of 0.4.0 and earlier have them as they were typed.
pub fn without_passwords(bytes: &[u8]) -> Vec<u8> {
    let mut mask = PasswordMask::default();
    rewrite_lines(bytes, |line| {
        if mask.needs_line(&String::from_utf8_lossy(line)) {
            change_message(line, |msg| mask.mask(msg))
        } else {
            None
        }
    })
}

/// The recording without the presenter's notes.
pub fn without_notes(bytes: &[u8]) -> Vec<u8> {
    rewrite_lines(bytes, |line| {
        change_message(line, |msg| {
            let Msg::Open(config) = msg else { return false };
            for step in config.script.iter_mut().flat_map(|script| &mut script.steps) {
                step.note = None;
            }
            true
        })
    })
}

/// The new line, if `change` says that it has changed the message.
fn change_message(line: &[u8], change: impl FnOnce(&mut Msg) -> bool) -> Option<Vec<u8>> {
    let (at, mut msg) = parse_message(line).ok()?;
    change(&mut msg).then(|| json_line(&(at, msg)))
}

/// Replaces each message for which `change` returns a line. From the first damage on, the bytes stay as they are, so
/// a reader finds the same damage.
fn rewrite_lines(bytes: &[u8], mut change: impl FnMut(&[u8]) -> Option<Vec<u8>>) -> Vec<u8> {
    let Ok((_, header_length)) = read_header(bytes) else {
        return bytes.to_vec();
    };
    let (header, mut rest) = bytes.split_at(header_length);
    let mut copy = header.to_vec();
    let mut old_chain = ChainLink::after_header(header);
    let mut new_chain = old_chain.clone();

    while let Ok((text, length)) = decompress(rest) {
        let mut lines = lines(&text);
        let link = lines.next().and_then(|line| serde_json::from_slice(line).ok());
        if link.as_ref() != Some(&old_chain) {
            break;
        }

        let mut new_text = json_line(&new_chain);
        for line in lines {
            match change(line) {
                Some(changed) => new_text.extend(changed),
                None => new_text.extend([line, b"\n"].concat()),
            }
        }
        let member = if new_text == text {
            Cow::Borrowed(&rest[..length])
        } else {
            Cow::Owned(compress(&new_text, Compression::default()))
        };

        old_chain.advance_past(&rest[..length]);
        new_chain.advance_past(&member);
        copy.extend_from_slice(&member);
        rest = &rest[length..];
    }

    copy.extend_from_slice(rest);
    copy
}
