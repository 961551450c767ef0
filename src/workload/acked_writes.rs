//! Acknowledged writes and when each was acknowledged, for readers that want to know what a read lacks. A write is
//! recorded as soon as its answer has arrived: every read that starts later should show it.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard};
use std::time::Instant;

use replab_data::{WriteId, lock_ignoring_poison};

/// How many acknowledgements are kept for each client. Above that, every second one of the older half is dropped, but
/// never the first.
const MAX_ACKS_PER_CLIENT: usize = 1_024;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct AckRecord {
    pub(super) seq: u64,
    at: Instant,
    /// Its position among the client's acknowledged writes, from 1. Failed writes have numbers too.
    count: u64,
}

/// How many acknowledged writes a read lacked, and when the first of them was acknowledged.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct MissingWrites {
    pub(super) writes: u64,
    pub(super) since: Option<Instant>,
}

#[derive(Debug, Default)]
struct ClientAcks {
    acked: Vec<AckRecord>,
    /// Its connection has ended, and the next server hasn't reported yet which of these writes it has.
    in_doubt: bool,
    /// The last range of lost writes: all numbers between these two.
    lost_range: (u64, u64),
}

impl ClientAcks {
    /// How many writes were acknowledged up to `seq`. Where records were dropped, it assumes that none of those writes
    /// failed.
    fn acked_count_up_to(&self, seq: u64) -> u64 {
        let after = self.acked.partition_point(|record| record.seq <= seq);
        let Some(previous) = self.acked[..after].last() else {
            return 0;
        };

        let at_most = self.acked.get(after).map_or(u64::MAX, |next| next.count - 1);
        (previous.count + seq - previous.seq).min(at_most)
    }
}

/// The acknowledged writes of a group: its writers record them, and its readers look them up.
#[derive(Debug, Default)]
pub struct AckedWrites {
    clients: Mutex<BTreeMap<u32, ClientAcks>>,
}

impl AckedWrites {
    fn lock_clients(&self) -> MutexGuard<'_, BTreeMap<u32, ClientAcks>> {
        lock_ignoring_poison(&self.clients)
    }

    pub(super) fn record_ack(&self, id: WriteId) {
        let mut clients = self.lock_clients();
        let known = &mut clients.entry(id.client).or_default().acked;
        if known.len() == MAX_ACKS_PER_CLIENT {
            let mut index = 0;
            known.retain(|_| {
                let is_kept = index >= MAX_ACKS_PER_CLIENT / 2 || index % 2 == 0;
                index += 1;
                is_kept
            });
        }

        let count = known.last().map_or(0, |last| last.count) + 1;
        known.push(AckRecord {
            seq: id.seq,
            at: Instant::now(),
            count,
        });
    }

    /// A client's connection has ended: its server may have failed, and the next one may lack some of its writes.
    pub(super) fn mark_in_doubt(&self, client: u32) {
        if let Some(written) = self.lock_clients().get_mut(&client) {
            written.in_doubt = true;
        }
    }

    /// Records that, of the client's writes before `session_first_seq`, its server has only those up to
    /// `newest_present_seq`. The others are lost: no read can show them.
    pub(super) fn resolve_doubt(&self, client: u32, newest_present_seq: u64, session_first_seq: u64) {
        let mut clients = self.lock_clients();
        let Some(written) = clients.get_mut(&client) else {
            return;
        };

        written.in_doubt = false;
        if newest_present_seq + 1 >= session_first_seq {
            return;
        }

        written.lost_range = (newest_present_seq, session_first_seq);
        let lost = written.acked_count_up_to(session_first_seq - 1) - written.acked_count_up_to(newest_present_seq);
        written
            .acked
            .retain(|record| record.seq <= newest_present_seq || record.seq >= session_first_seq);
        for record in &mut written.acked {
            if record.seq >= session_first_seq {
                record.count -= lost;
            }
        }
    }

    /// Whether a client's write that a reader has seen surely still exists.
    pub(super) fn write_surely_exists(&self, client: u32, seq: u64) -> bool {
        let is_lost = |written: &ClientAcks| (written.lost_range.0 + 1..written.lost_range.1).contains(&seq);
        self.lock_clients()
            .get(&client)
            .is_none_or(|written| !written.in_doubt && !is_lost(written))
    }

    pub(super) fn remove_client(&self, client: u32) {
        self.lock_clients().remove(&client);
    }

    /// The newest acknowledged write of one client, chosen by its position among the writing clients (from 0, wrapping
    /// around).
    pub(super) fn newest_ack_of_nth_client(&self, position: usize) -> Option<(u32, AckRecord)> {
        let clients = self.lock_clients();
        let (client, written) = clients.iter().nth(position.checked_rem(clients.len())?)?;
        Some((*client, *written.acked.last()?))
    }

    /// What a read lacks that shows a client's writes up to `shown_seq`, and that began when `newest_acked_seq` was the
    /// newest. None if some of the missing writes may be lost.
    pub(super) fn writes_missing_from_read(
        &self,
        client: u32,
        shown_seq: u64,
        newest_acked_seq: u64,
    ) -> Option<MissingWrites> {
        let clients = self.lock_clients();
        let Some(written) = clients.get(&client) else {
            return Some(MissingWrites::default());
        };

        let known = &written.acked;
        let start = known.partition_point(|record| record.seq <= shown_seq);
        let end = known.partition_point(|record| record.seq <= newest_acked_seq);
        if start >= end {
            return Some(MissingWrites::default());
        }
        if written.in_doubt {
            return None;
        }

        Some(MissingWrites {
            writes: known[end - 1].count - written.acked_count_up_to(shown_seq),
            since: Some(known[start].at),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn missing_counts_acks_after_the_last_visible_write() {
        let acked = AckedWrites::default();
        assert_eq!(acked.newest_ack_of_nth_client(0), None);

        // 4 failed: it doesn't exist, so no read misses it.
        for seq in [2, 3, 5, 6] {
            acked.record_ack(WriteId { client: 1, seq });
        }

        acked.record_ack(WriteId { client: 7, seq: 1 });
        let (client, newest) = acked.newest_ack_of_nth_client(2).unwrap();
        assert_eq!((client, newest.seq), (1, 6));
        let writes = |shown, newest| acked.writes_missing_from_read(1, shown, newest).unwrap().writes;
        assert_eq!(
            (writes(6, 6), writes(3, 6), writes(3, 5), writes(0, 6), writes(9, 6)),
            (0, 2, 1, 4, 0)
        );
        let since = |shown| acked.writes_missing_from_read(1, shown, 6).unwrap().since;
        assert!(since(6).is_none() && since(3).is_some());
        for seq in 7..=10_000 {
            acked.record_ack(WriteId { client: 1, seq });
        }

        for (shown, missing) in [(0, 9_998_u64), (6, 9_994), (5_000, 5_000), (9_990, 10)] {
            assert!(
                writes(shown, 10_000).abs_diff(missing) <= 1,
                "{shown}: one that failed far back may be taken for another"
            );
        }

        assert!(acked.lock_clients()[&1].acked.len() <= MAX_ACKS_PER_CLIENT);
        acked.remove_client(1);
        assert_eq!(acked.newest_ack_of_nth_client(0).unwrap().0, 7);
    }

    /// A failover from a primary that had 20 writes to one that has 12. The client continues with 21.
    #[test]
    fn lost_writes_do_not_count_as_stale_reads() {
        let acked = AckedWrites::default();
        let write = |seqs: std::ops::RangeInclusive<u64>| {
            for seq in seqs {
                acked.record_ack(WriteId { client: 1, seq });
            }
        };
        let lacks = |shown, newest| {
            acked
                .writes_missing_from_read(1, shown, newest)
                .map(|missing| missing.writes)
        };
        write(1..=20);
        assert_eq!((lacks(12, 20), lacks(20, 20)), (Some(8), Some(0)));
        acked.mark_in_doubt(1);
        assert_eq!(
            (lacks(12, 20), lacks(20, 20)),
            (None, Some(0)),
            "it is unknown whether they are lost"
        );
        write(21..=22);
        acked.resolve_doubt(1, 12, 21);
        assert_eq!(
            (lacks(12, 20), lacks(12, 22), lacks(10, 22), lacks(21, 22)),
            (Some(0), Some(2), Some(4), Some(1))
        );
        assert_eq!(
            [12, 13, 20, 21].map(|seq| acked.write_surely_exists(1, seq)),
            [true, false, false, true]
        );

        // A connection that ended, and nothing is missing.
        acked.mark_in_doubt(1);
        acked.resolve_doubt(1, 22, 23);
        assert_eq!((lacks(12, 22), acked.write_surely_exists(1, 20)), (Some(2), false));
    }
}
