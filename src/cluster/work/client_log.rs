//! What one client of the writer sent last and the responses, for users who want to see the answers themselves.

use std::collections::VecDeque;

use replab_data::Stamp;
use replab_data::work::write_ids::{Ack, IdRange};
use serde::{Deserialize, Serialize};

const MAX_EXCHANGES: usize = 100;

/// Writes that were sent, or answered, together.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Exchange {
    /// When the lab learned of it.
    pub at: Stamp,
    pub writes: IdRange,
    /// The response; None when they were sent.
    pub answer: Option<Ack>,
}

/// The log of the client with the lowest number.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClientLog {
    client: Option<u32>,
    exchanges: VecDeque<Exchange>,
}

impl ClientLog {
    /// The client's number.
    pub fn client(&self) -> Option<u32> {
        self.client
    }

    /// The last exchanges, oldest first.
    pub fn exchanges(&self) -> impl DoubleEndedIterator<Item = &Exchange> + ExactSizeIterator {
        self.exchanges.iter()
    }

    /// Adds an exchange, unless a client with a lower number is known.
    pub(crate) fn record(&mut self, at: Stamp, writes: IdRange, answer: Option<Ack>) {
        if self.client.is_none_or(|client| writes.client < client) {
            self.client = Some(writes.client);
            self.exchanges = VecDeque::new();
        }

        if self.client == Some(writes.client) {
            if self.exchanges.len() == MAX_EXCHANGES {
                self.exchanges.pop_front();
            }
            self.exchanges.push_back(Exchange { at, writes, answer });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_lowest_client_is_logged() {
        let mut log = ClientLog::default();
        for (client, answer) in [
            (2, None),
            (1, None),
            (2, Some(Ack::Acked)),
            (1, Some(Ack::AckedWithWarning)),
        ] {
            log.record(
                Stamp(1),
                IdRange {
                    client,
                    first: 1,
                    last: 1,
                },
                answer,
            );
        }

        let kept: Vec<_> = log.exchanges().map(|e| (e.writes.client, e.answer)).collect();
        assert_eq!(
            (log.client(), kept),
            (Some(1), vec![(1, None), (1, Some(Ack::AckedWithWarning))])
        );

        for n in 0..1_000 {
            let writes = IdRange {
                client: 1,
                first: n,
                last: n,
            };
            log.record(Stamp(n), writes, None);
        }
        assert_eq!(log.exchanges().len(), MAX_EXCHANGES);
    }
}
