//! Counts the protocol messages and the round trips of one connection. Reads only each message's type and length
//! (manual, "Message Formats").
//!
//! A round trip is a response after a request: bytes up, then bytes down. In a stream of WAL these are turns of the
//! conversation, not waits.

use replab_pg::framing::{Framer, MessageHeader};

/// Request codes that stand in place of a protocol version.
const CANCEL: u32 = 80_877_102;
const SSL: u32 = 80_877_103;
const GSS: u32 = 80_877_104;
const MAX_STARTUP_LEN: u32 = 10_000;
const MAX_MESSAGE_LEN: u32 = 0x4000_0000;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct WireActivity {
    /// Messages that began in these bytes; None: they can't be counted any more.
    pub messages: Option<u64>,
    /// Whether the bytes complete a round trip.
    pub completes_round_trip: bool,
    /// Whether they start a request while none is pending.
    pub starts_request: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum FramerPhase {
    /// Length and code, at the beginning of a connection.
    Start,
    /// One letter in answer to a request for encryption, before the first message.
    EncryptionReply,
    /// Type and length.
    #[default]
    Messages,
    /// Encrypted, or not PostgreSQL at all.
    Opaque,
}

/// One direction of the connection.
#[derive(Debug, Default)]
struct HalfStream {
    phase: FramerPhase,
    framer: Framer,
}

#[derive(Debug, Default)]
pub(super) struct MessageCounter {
    up: HalfStream,
    down: HalfStream,
    pub request_pending: bool,
    /// Whether the upstream has ever answered.
    pub answered: bool,
}

impl MessageCounter {
    pub(super) fn new() -> Self {
        Self {
            up: HalfStream {
                phase: FramerPhase::Start,
                ..HalfStream::default()
            },
            ..Self::default()
        }
    }

    pub(super) fn observe(&mut self, direction: Direction, bytes: &[u8]) -> WireActivity {
        let completes_round_trip = direction == Direction::Down && self.request_pending;
        let starts_request = direction == Direction::Up && !self.request_pending;
        self.request_pending = direction == Direction::Up;
        self.answered |= direction == Direction::Down;

        WireActivity {
            messages: self.count_messages(direction, bytes),
            completes_round_trip,
            starts_request,
        }
    }

    /// The position in one direction's stream, while that consists of ordinary, unencrypted messages.
    pub(super) fn framer(&self, direction: Direction) -> Option<Framer> {
        let half = self.half(direction);
        let has_messages = half.phase == FramerPhase::Messages && self.down.phase == FramerPhase::Messages;
        has_messages.then(|| half.framer.clone())
    }

    fn half(&self, direction: Direction) -> &HalfStream {
        match direction {
            Direction::Up => &self.up,
            Direction::Down => &self.down,
        }
    }

    fn half_mut(&mut self, direction: Direction) -> &mut HalfStream {
        match direction {
            Direction::Up => &mut self.up,
            Direction::Down => &mut self.down,
        }
    }

    fn count_messages(&mut self, direction: Direction, mut bytes: &[u8]) -> Option<u64> {
        let mut messages = 0;
        while !bytes.is_empty() {
            let half = self.half_mut(direction);
            half.framer.consume_body(&mut bytes);
            let Some(&first) = bytes.first() else { break };

            match half.phase {
                FramerPhase::Opaque => return None,
                FramerPhase::EncryptionReply => {
                    // An `E` is no reply of one letter, but the start of an ordinary error message.
                    if first != b'E' {
                        bytes = &bytes[1..];
                        messages += 1;
                    }
                    self.take_encryption_reply(first);
                }
                FramerPhase::Start | FramerPhase::Messages => {
                    if let Some(header) = half.framer.consume_header(&mut bytes, half.phase == FramerPhase::Start) {
                        messages += 1;
                        self.take_header(direction, header);
                    }
                }
            }
        }

        (self.half(direction).phase != FramerPhase::Opaque).then_some(messages)
    }

    /// Handles the server's answer to a request for encryption. After `N` or an error the connection continues
    /// unencrypted.
    fn take_encryption_reply(&mut self, reply_byte: u8) {
        if matches!(reply_byte, b'N' | b'E') {
            self.down.phase = FramerPhase::Messages;
        } else {
            self.up.phase = FramerPhase::Opaque;
            self.down.phase = FramerPhase::Opaque;
        }
    }

    fn take_header(&mut self, direction: Direction, MessageHeader { kind, length, code }: MessageHeader) {
        let half = self.half_mut(direction);

        let Some(code) = code else {
            let sane = kind.is_ascii_alphanumeric() && (4..=MAX_MESSAGE_LEN).contains(&length);
            half.phase = if sane {
                FramerPhase::Messages
            } else {
                FramerPhase::Opaque
            };
            return;
        };

        half.phase = match code {
            SSL | GSS if length == 8 => FramerPhase::Start,
            CANCEL => FramerPhase::Start,
            _ if code >> 16 == 3 && (8..=MAX_STARTUP_LEN).contains(&length) => FramerPhase::Messages,
            _ => FramerPhase::Opaque,
        };
        if half.phase == FramerPhase::Start && code != CANCEL {
            self.down.phase = FramerPhase::EncryptionReply;
        }
    }
}

/// Up to the upstream, or down from it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Direction {
    Up,
    Down,
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn message(kind: u8, body: usize) -> Vec<u8> {
        let mut bytes = vec![kind];
        bytes.extend((body as u32 + 4).to_be_bytes());
        bytes.resize(5 + body, b'x');
        bytes
    }

    fn start(code: u32, body: usize) -> Vec<u8> {
        let mut bytes = (body as u32 + 8).to_be_bytes().to_vec();
        bytes.extend(code.to_be_bytes());
        bytes.resize(8 + body, b'x');
        bytes
    }

    proptest! {
        /// However the stream is cut into pieces, the same number comes out.
        #[test]
        fn count_is_independent_of_chunking(bodies in prop::collection::vec(0_usize..9_000, 0..12), piece in 1_usize..5_000, tls: bool) {
            let mut tracker = MessageCounter::new();
            let mut up = if tls { start(SSL, 0) } else { Vec::new() };
            let before = u64::from(tls);
            prop_assert_eq!(tracker.observe(Direction::Up, &up).messages, Some(before));
            if tls {
                prop_assert_eq!(tracker.observe(Direction::Down, b"N"), WireActivity { messages: Some(1), completes_round_trip: true, starts_request: false });
            }
            up = start(196_608, 40);
            up.extend(bodies.iter().flat_map(|b| message(b'd', *b)));
            let down: Vec<u8> = bodies.iter().flat_map(|b| message(b'Z', *b)).collect();
            let mut count = |direction, bytes: &[u8]| bytes.chunks(piece).map(|c| tracker.observe(direction, c).messages.unwrap()).sum::<u64>();
            prop_assert_eq!(count(Direction::Up, &up), bodies.len() as u64 + 1);
            prop_assert_eq!(count(Direction::Down, &down), bodies.len() as u64);
        }

        #[test]
        fn arbitrary_bytes_do_not_panic(chunks in prop::collection::vec((any::<bool>(), prop::collection::vec(any::<u8>(), 0..40)), 0..20)) {
            let mut tracker = MessageCounter::new();
            for (up, bytes) in chunks {
                tracker.observe(if up { Direction::Up } else { Direction::Down }, &bytes);
            }
        }
    }

    #[test]
    fn unparsable_stream_has_no_message_count() {
        let mut encrypted = MessageCounter::new();
        assert_eq!(encrypted.observe(Direction::Up, &start(SSL, 0)).messages, Some(1));
        assert_eq!(encrypted.observe(Direction::Down, b"S").messages, None);
        assert_eq!(encrypted.observe(Direction::Up, b"anything").messages, None);
        assert_eq!(
            MessageCounter::new().observe(Direction::Up, b"GET / HTTP/1.1").messages,
            None
        );
        assert_eq!(
            MessageCounter::new()
                .observe(Direction::Down, &[b'Z', 0, 0, 0, 3])
                .messages,
            None
        );
    }

    #[test]
    fn responses_complete_round_trips() {
        let mut tracker = MessageCounter::new();
        let turns = [
            (Direction::Up, false),
            (Direction::Up, false),
            (Direction::Down, true),
            (Direction::Down, false),
            (Direction::Up, false),
        ];
        tracker.observe(Direction::Up, &start(196_608, 0));
        for (direction, turn) in turns {
            assert_eq!(tracker.observe(direction, &message(b'Q', 1)).completes_round_trip, turn);
        }
    }
}
