//! Copies of a recording without what its readers must not get.

use std::borrow::Cow;

use flate2::Compression;
use replab_lab::messages::Msg;
use replab_lesson::script::{Revision, Step, StepKind};

use crate::migration::FIRST_WITH_DECISIONS;
use crate::reader::{has_links, parse_message};
use crate::{ChainLink, PasswordMask, Reader, compress, entries, json_line};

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

/// The recording without the presenter's notes, and without the drafts that a later save of the lesson has replaced.
pub fn without_notes_and_drafts(bytes: &[u8]) -> Vec<u8> {
    let revisions: Vec<Revision> = entries(bytes)
        .filter_map(|entry| match entry.msg {
            Msg::Revise(revision) => Some(*revision),
            _ => None,
        })
        .collect();

    let mut later = &revisions[..];
    rewrite_lines(bytes, |line, format| {
        change_message(line, format, |msg| {
            let (title, summary, steps) = match msg {
                Msg::Open(config) => match &mut config.script {
                    Some(script) => (&mut script.title, &mut script.summary, &mut script.steps),
                    None => return false,
                },
                Msg::Revise(revision) => {
                    later = later.get(1..).unwrap_or_default();
                    (&mut revision.title, &mut revision.summary, &mut revision.steps)
                }
                _ => return false,
            };

            if let Some(last) = later.last() {
                title.clone_from(&last.title);
                summary.clone_from(&last.summary);
                *steps = (0..steps.len()).map(|index| final_version_of(index, later)).collect();
            }
            for step in steps {
                step.note = None;
            }
            true
        })
    })
}

/// What these revisions have made of a step. A deleted one must keep its place, because the decisions count the steps.
fn final_version_of(index: usize, revisions: &[Revision]) -> Step {
    let moved = revisions
        .iter()
        .try_fold(index, |index, revision| revision.new_index_of(index));
    let kept = moved.and_then(|index| revisions.last()?.steps.get(index).cloned());
    kept.unwrap_or_else(|| Step::new("deleted", StepKind::Say("This step was deleted later.".to_owned())))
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
