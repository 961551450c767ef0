//! Failover and switchover: failure detection, election, promotion, and repointing of standbys and clients.
//!
//! A *failover* replaces a failed primary with an elected standby. A *switchover* stops a working primary, and promotes
//! the standby that the user named once it has replayed all the WAL. Both are *handovers*, and a `Handover` records
//! when each phase ended. The modules here make the decisions, and `drive/handover.rs` carries them out.
//!
//! # Phases of a failover
//!
//! 1. **Detection.** `detector` concludes from its probes that the primary has failed, or a user runs `failover`.
//! 2. **Election.** `poll_standbys` asks the standbys for their WAL positions, and `election` picks the most advanced.
//!    Unless fencing is off, the old primary is *fenced* (killed) before the deciding poll, because the positions
//!    aren't final while it can still send WAL.
//! 3. **Promotion.** The winner gets the synchronous rule without its own name (`carried_rule`), and is then promoted.
//!    `promotion` makes it the lab's primary, records a `PrimaryChange`, and moves the writer and the heartbeat to it.
//! 4. **Repointing.** The old primary's other standbys follow the winner. `late_standbys` repoints those that were
//!    unreachable when they respond again.
//!
//! # The quorum
//!
//! If the rule requires k of n standbys, every write that it guarantees is on at least k of them, so any n-k+1 include
//! one that has the write. That many answers are a *quorum*. Without a quorum, a requested failover fails. An automatic
//! one keeps polling, and is cancelled if the old primary returns or a standby is promoted manually.
//!
//! `allow-loss` accepts a single answer. An election without a quorum is *unsafe*: it has a `loss_risk`, which voids
//! the guarantees in the ledger. `promotion_check` applies the same test to a manual promotion, which is also unsafe if
//! another standby is ahead, or if the old primary is still running.
//!
//! An election considers only the current rule. After a rule change, it can have a quorum and still lose writes that
//! the previous rule guaranteed (see `work/durability_guarantee.rs`). The lab warns of that before and after it.
//!
//! # Invariants
//!
//! - A primary that may still be running isn't fenced until a first poll (`PollPurpose::Quorum`) has shown that a
//!   standby could be elected. If fencing fails, no standby is promoted.
//! - A standby isn't a candidate if it has another system identifier, or is known to have diverged from the primary.
//! - All polls and the promotion belong to one operation, and share its `OpId`.
//!
//! # Example
//!
//! The rule is `ANY 1 (s1, s2)`, automatic failover is on, and s2 is frozen when p is killed. The quorum is two, and
//! only s1 answers, so the election waits: s2 may be the only standby that confirmed some commit. After `thaw s2`, both
//! answer. If s1 has more WAL, it is promoted with the rule `ANY 1 (s2)`, and s2 follows it.

pub mod carried_rule;
pub mod client_failover;
pub mod detector;
pub mod downtime;
pub mod election;
pub mod handover;
pub mod late_standbys;
pub mod lineage;
pub mod lost_writes;
pub mod poll_standbys;
pub mod primary_change;
pub mod promotion;
pub mod promotion_check;
pub mod reach;
pub mod wal_counts;
