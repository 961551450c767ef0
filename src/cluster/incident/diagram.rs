//! An incident on a time axis: bars and brackets with their columns and labels. The screen and the HTML report draw the
//! same diagram.

use std::ops::Range;

use replab_data::durations::format_micros;
use replab_data::failover::histories::RejoinedBy;
use replab_data::text::{count_with_noun, singular_or_plural};
use replab_data::time_axis::TimeAxis;
use replab_data::{NodeName, Stamp};

use crate::incident::archive::{self, ArchiveLanes};
use crate::incident::lanes::{Lane, LaneOwner, LaneSpan, LaneState, SpanDetail};
use crate::incident::{Incident, IncidentLog, LossPeriod};

/// The time shown before an incident and after it, at least.
const BEFORE_US: u64 = 1_000_000;
const AFTER_US: u64 = 1_500_000;
/// The time shown while there is no incident.
const NO_INCIDENT_US: u64 = 60_000_000;
/// The axis is at least this long while there is no incident.
const MIN_NO_INCIDENT_MS: u64 = 15_000;
/// After its last change, an incident that isn't resolved grows on the axis for at most this long.
const MAX_GROWTH_MS: u64 = 60_000;
/// Time travel shows an incident from so long before it.
const APPROACH_MS: u64 = 5_000;
/// The lab learns of a stop a little late, so two primaries may seem to overlap for this long in a switchover.
const MIN_OVERLAP_MS: u64 = 300;
/// The clients take less than this to connect to another server.
const MOVE_MS: u64 = 1_000;

/// A span on the axis.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Bar {
    /// Never empty.
    pub columns: Range<usize>,
    pub span: LaneSpan,
    pub to: Stamp,
    /// Whether it began before the axis.
    pub is_clipped: bool,
}

/// The bars of a lane, from left to right.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LaneRow<'a> {
    pub owner: &'a LaneOwner,
    pub bars: Vec<Bar>,
}

/// What a bracket measures, the most important first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum BracketKind {
    Loss,
    SplitBrain,
    Hole,
    Outage,
    /// A moment: this promotion is known to have lost nothing.
    NoLoss,
    /// A moment: a WAL timeline began.
    Fork,
}

/// A length or a moment below the lanes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Bracket {
    pub kind: BracketKind,
    /// Never empty.
    pub columns: Range<usize>,
    /// A long label and a short one; and one for very narrow screens, if the short one may not fit there.
    pub labels: Vec<String>,
}

/// The timeline of one incident.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Diagram<'a> {
    pub axis: TimeAxis,
    /// The lanes that have something to show.
    pub rows: Vec<LaneRow<'a>>,
    /// By kind, and the latest first.
    pub brackets: Vec<Bracket>,
    /// The incident's last change, if the present is beyond the axis.
    pub unchanged_since: Option<Stamp>,
}

impl IncidentLog {
    /// The incident that belongs to a moment: the latest one of its cluster, or else the next.
    pub fn incident_at(&self, at: Stamp) -> Option<&Incident> {
        let of_run = || {
            self.incidents
                .iter()
                .filter(|i| i.run_start <= at && i.run_end.is_none_or(|end| at <= end))
        };
        of_run()
            .rfind(|incident| incident.from <= at.plus_ms(APPROACH_MS))
            .or_else(|| of_run().next())
    }

    /// The diagram of an incident, or of the last minute. The axis includes `cursor`; see [`TimeAxis::covering`] for
    /// the sizes.
    pub fn diagram(
        &self,
        incident: Option<&Incident>,
        cursor: Option<Stamp>,
        columns: usize,
        min_tick_columns: usize,
    ) -> Diagram<'_> {
        static NO_ARCHIVE: ArchiveLanes = ArchiveLanes {
            lanes: Vec::new(),
            period: None,
        };
        self.diagram_with_archive(&NO_ARCHIVE, incident, cursor, columns, min_tick_columns)
    }

    /// Like [`Self::diagram`], with the archive's lanes, and in the archive's period if it has one.
    pub fn diagram_with_archive<'a>(
        &'a self,
        archive: &'a ArchiveLanes,
        incident: Option<&Incident>,
        cursor: Option<Stamp>,
        columns: usize,
        min_tick_columns: usize,
    ) -> Diagram<'a> {
        let mut period = match (&archive.period, incident) {
            (Some(period), _) => period.clone(),
            (None, Some(incident)) => self.period_around(incident),
            (None, None) => self.period_without_incident(cursor),
        };
        if let Some(cursor) = cursor {
            period = period.start.min(cursor)..period.end.max(cursor);
        }

        let axis = TimeAxis::covering(period.start, period.end, columns, min_tick_columns);
        let run = incident.map_or(Stamp(0)..self.now, |i| i.run_start..i.run_end.unwrap_or(self.now));

        // The current span may have begun a moment after `now`: see `Lane::enter`.
        let shown = axis.period().start.max(run.start)..axis.period().end.min(run.end.plus_ms(1));

        let row = |lane| self.row(lane, axis, &shown, run.end);
        let logged = self
            .lanes
            .iter()
            .map(|lane| archive.lanes.iter().find(|l| l.owner == lane.owner).unwrap_or(lane));
        let added = archive
            .lanes
            .iter()
            .filter(|lane| !matches!(lane.owner, LaneOwner::Node(_)));
        let rows: Vec<LaneRow> = logged
            .chain(added)
            .map(row)
            .filter(|row| !row.bars.is_empty())
            .collect();
        let brackets = self.brackets(&rows, axis, &shown);

        let has_ended = archive.period.is_none() && self.now >= axis.period().end;
        let unchanged_since = match incident {
            Some(incident) if has_ended && self.is_current(incident) => Some(incident.to),
            _ => None,
        };

        Diagram {
            axis,
            rows,
            brackets,
            unchanged_since,
        }
    }

    /// The rows of a sandbox's own lanes on this axis.
    pub fn sandbox_rows(&self, axis: TimeAxis) -> impl Iterator<Item = LaneRow<'_>> {
        let shown = axis.period().start..axis.period().end.min(self.now.plus_ms(1));
        let rows = self
            .sandbox_lanes
            .iter()
            .map(move |lane| self.row(lane, axis, &shown, self.now));
        rows.filter(|row| !row.bars.is_empty())
    }

    /// Whether this is the last incident, and its cluster still exists.
    fn is_current(&self, incident: &Incident) -> bool {
        self.incidents.last() == Some(incident) && incident.run_end.is_none()
    }

    /// The minute before the cursor or the present, as far as the cluster existed.
    fn period_without_incident(&self, cursor: Option<Stamp>) -> Range<Stamp> {
        let to = cursor.unwrap_or(self.now);
        let start = self.run_start.filter(|start| *start <= to).unwrap_or_default();
        let from = start.max(Stamp(to.0.saturating_sub(NO_INCIDENT_US)));
        from..to.max(from.plus_ms(MIN_NO_INCIDENT_MS))
    }

    /// Until when the current incident is shown. It grows while the clients can't write; and for a while if they write
    /// to one of two primaries, or during a fault that no promotion has answered.
    fn end_of_current(&self, incident: &Incident) -> Stamp {
        let count = |state: LaneState| self.lanes.iter().filter(|lane| lane.state() == state).count();
        let is_promotion =
            |span: &LaneSpan| span.from >= incident.from && matches!(span.detail, SpanDetail::Fork { .. });
        let is_unanswered =
            !self.is_healthy && !self.lanes.iter().filter_map(|lane| lane.spans.last()).any(is_promotion);

        if self.lanes.iter().any(|lane| lane.state().is_outage()) {
            self.now
        } else if count(LaneState::Acknowledged) > 0 && (is_unanswered || count(LaneState::Primary) > 1) {
            self.now.min(incident.to.plus_ms(MAX_GROWTH_MS))
        } else {
            incident.to
        }
    }

    /// The incident with a margin on each side. The margin after it leaves space for the last labels.
    fn period_around(&self, incident: &Incident) -> Range<Stamp> {
        let to = if self.is_current(incident) {
            self.end_of_current(incident)
        } else {
            incident.to
        };

        let length_us = to.us_since(incident.from);
        let before = (length_us / 4).max(BEFORE_US);
        let after = (length_us / 3).max(AFTER_US);
        Stamp(incident.from.0.saturating_sub(before))..Stamp(to.0.saturating_add(after))
    }

    /// The bars of a lane in the period `shown`; its last span lasts until `end`. A span gets a column even if it is
    /// shorter, unless another short one has taken that column. A landmark then gets the next one.
    fn row<'a>(&self, lane: &'a Lane, axis: TimeAxis, shown: &Range<Stamp>, end: Stamp) -> LaneRow<'a> {
        let first = lane
            .spans
            .partition_point(|span| span.from <= shown.start)
            .saturating_sub(1);
        let mut pieces = Vec::new();
        for (n, span) in lane.spans.iter().enumerate().skip(first) {
            if span.from >= shown.end {
                break;
            }

            let to = lane.spans.get(n + 1).map_or(end.max(span.from), |next| next.from);
            self.split_at_losses(span, to, &mut pieces);
        }

        let mut bars = Vec::new();
        let mut first_free_column = 0;
        for (span, to) in pieces {
            let is_clipped = span.from < shown.start;
            if span.state == LaneState::Absent || span.from >= shown.end || (is_clipped && to <= shown.start) {
                continue;
            }

            let mut start = axis.clamped_column(span.from.max(shown.start));
            if span.state.is_landmark() {
                start = start.max(first_free_column);
            }
            let columns = start.max(first_free_column)..axis.clamped_column(to).max(start + 1).min(axis.columns());

            if !columns.is_empty() {
                first_free_column = columns.end;
                bars.push(Bar {
                    columns,
                    span,
                    to,
                    is_clipped,
                });
            }
        }

        LaneRow {
            owner: &lane.owner,
            bars,
        }
    }

    /// Adds a span that ends at `to` to `pieces`. In a span of acknowledged writes, each loss becomes a piece of its
    /// own.
    fn split_at_losses(&self, span: &LaneSpan, to: Stamp, pieces: &mut Vec<(LaneSpan, Stamp)>) {
        if span.state != LaneState::Acknowledged {
            pieces.push((span.clone(), to));
            return;
        }

        let mut from = span.from;
        let add_rest = |pieces: &mut Vec<(LaneSpan, Stamp)>, from: Stamp, to: Stamp| match pieces.last_mut() {
            // While the clients move to another server nothing is acknowledged, so nothing is shown as safe.
            Some((_, end)) if from > span.from && to.ms_since(from) < MOVE_MS => *end = to,
            _ => pieces.push((LaneSpan { from, ..span.clone() }, to)),
        };

        for loss in &self.losses {
            let start = loss.period.from.max(from);
            let end = Stamp(loss.period.to.0.saturating_add(1)).min(to);
            if start >= end {
                continue;
            }
            if from < start {
                add_rest(pieces, from, start);
            }

            let state = if loss.is_one_sided {
                LaneState::OneSided
            } else {
                LaneState::Lost
            };

            // The last answers of an old primary may arrive after the clients have moved.
            let continued = pieces.pop_if(|(last, to)| last.state == state && *to == start && start > loss.period.from);
            let start = continued.map_or(start, |(last, _)| last.from);
            let is_whole = start == loss.period.from && end >= loss.period.to;
            let detail = if is_whole {
                SpanDetail::Writes(loss.period.writes)
            } else {
                SpanDetail::None
            };

            pieces.push((
                LaneSpan {
                    from: start,
                    state,
                    peer: Some(loss.server.clone()),
                    detail,
                },
                end,
            ));
            from = end;
        }

        add_rest(pieces, from, to);
    }

    fn brackets(&self, rows: &[LaneRow], axis: TimeAxis, shown: &Range<Stamp>) -> Vec<Bracket> {
        let mut all = Vec::new();
        let mut add = |kind, from: Stamp, to: Stamp, labels: &dyn Fn() -> Vec<String>| {
            if to >= shown.start && from < shown.end {
                let start = axis.clamped_column(from);
                all.push(Bracket {
                    kind,
                    columns: start..axis.clamped_column(to).max(start + 1),
                    labels: labels(),
                });
            }
        };

        for loss in &self.losses {
            add(BracketKind::Loss, loss.period.from, loss.period.to, &|| {
                loss_labels(loss)
            });
        }

        for outage in &self.outages {
            add(BracketKind::Outage, outage.from, outage.to, &|| {
                let length = format_micros(outage.to.us_since(outage.from));
                vec![format!("RTO {length} without writes"), format!("RTO {length}")]
            });
        }

        for bar in rows.iter().flat_map(|row| &row.bars) {
            if let SpanDetail::Segments { first, count } = bar.span.detail {
                let short = format!("hole: {}", count_with_noun(count, "segment"));
                add(BracketKind::Hole, bar.span.from, bar.to, &|| {
                    vec![format!("{short} from {first}"), short.clone()]
                });
            }
        }

        let mut primaries: Vec<(&str, &Bar)> = Vec::new();
        for row in rows {
            let is_own =
                |bar: &&Bar| bar.span.state == LaneState::Primary && bar.span.detail != SpanDetail::OtherCluster;
            let bars = row.bars.iter().filter(is_own);
            primaries.extend(bars.map(|bar| (row.owner.name(), bar)));
        }

        primaries.sort_by_key(|(_, bar)| bar.span.from);
        for (n, (name, bar)) in primaries.iter().enumerate() {
            let from = bar.span.from;
            let earlier = primaries[..n].iter().max_by_key(|(_, earlier)| earlier.to);
            if let Some((other, to)) = earlier.map(|(other, earlier)| (other, earlier.to.min(bar.to)))
                && to.ms_since(from) >= MIN_OVERLAP_MS
            {
                let labels = || {
                    vec![
                        format!("split brain: {other} and {name} are primaries"),
                        "split brain".to_owned(),
                    ]
                };
                add(BracketKind::SplitBrain, from, to, &labels);
            }

            if let SpanDetail::Fork { timeline, parent, lsn } = bar.span.detail {
                let position = lsn.map_or(String::new(), |lsn| format!(" at {lsn}"));
                let short = format!("timeline {timeline} forks from {parent}");
                add(BracketKind::Fork, from, from, &|| {
                    vec![format!("{short}{position}"), short.clone()]
                });
            }
        }

        for point in &self.recovery_points {
            add(point.bracket_kind(), point.at, point.at, &|| point.labels());
        }

        all.sort_by_key(|bracket| (bracket.kind, std::cmp::Reverse(bracket.columns.start)));
        all
    }
}

fn loss_labels(loss: &LossPeriod) -> Vec<String> {
    let LossPeriod { period, server, .. } = loss;
    let writes = count_with_noun(period.writes, "acknowledged write");
    let are = singular_or_plural(period.writes, "is", "are");
    if loss.is_one_sided {
        let short = format!("{} only on {server}", period.writes);
        return vec![format!("{writes} only on {server}"), short, period.writes.to_string()];
    }

    // Answers are reported in batches, so a shorter time can't be measured.
    let us = period.to.us_since(period.from);
    let length = if us < 100_000 {
        "< 0.1 s".to_owned()
    } else {
        format_micros(us)
    };
    let rpo = format!("RPO {length}");
    vec![
        format!("{rpo}: {writes} {are} not on {server}"),
        format!("{rpo}: {} lost", period.writes),
        rpo,
    ]
}

impl Bar {
    /// Whether this is the lane of the span's peer.
    pub fn is_peer(&self, owner: &LaneOwner) -> bool {
        matches!(owner, LaneOwner::Node(name) if self.span.peer.as_ref() == Some(name))
    }

    /// Its longest label of at most so many characters.
    pub fn label(&self, max_width: usize) -> Option<String> {
        if max_width < 2 {
            None
        } else {
            self.labels().into_iter().find(|label| label.len() <= max_width)
        }
    }

    /// Like [`Self::label`], but a node or the clients only get a word for their state.
    pub fn brief_label(&self, max_width: usize) -> Option<String> {
        let word = match (self.span.state, self.span.detail) {
            (LaneState::Primary, SpanDetail::Fork { .. }) if !self.is_clipped => "promoted",
            (LaneState::Primary, _) => "primary",
            (LaneState::Standby, SpanDetail::None) => "standby",
            (LaneState::SlowLink, _) => "slow link",
            (LaneState::CutOff, _) => "cut off",
            (LaneState::Disconnected, _) => "disconnected",
            (LaneState::NotReceiving, _) => "not receiving",
            (LaneState::Acknowledged, _) => "acknowledged",
            (LaneState::Blocked, _) => "blocked",
            (LaneState::Failing, _) => "failing",
            _ => return self.label(max_width),
        };
        self.label(max_width.min(word.len()))
    }

    /// All labels that describe it, the longest first.
    fn labels(&self) -> Vec<String> {
        let LaneSpan {
            from,
            state,
            peer,
            detail,
        } = &self.span;

        let with_peer = |word: &str, preposition: &str| match peer {
            Some(peer) => vec![format!("{word} {preposition} {peer}"), word.to_owned()],
            None => vec![word.to_owned()],
        };
        let or = |long: String, shorter: &[&str]| {
            let mut labels = vec![long];
            labels.extend(shorter.iter().map(|&label| label.to_owned()));
            labels
        };
        let timed = |word: &str| or(format!("{word} {}", format_micros(self.to.us_since(*from))), &[word]);

        match (state, detail) {
            (LaneState::Primary, SpanDetail::Fork { timeline, .. }) if !self.is_clipped => {
                let middle = format!("primary, timeline {timeline}");
                or(
                    format!("promoted: {middle}"),
                    &["promoted: primary", "new primary", "promoted", "primary"],
                )
            }
            (LaneState::Primary, SpanDetail::Fork { timeline, .. } | SpanDetail::Timeline(timeline)) => {
                or(format!("primary, timeline {timeline}"), &["primary"])
            }
            (LaneState::Primary, SpanDetail::OtherCluster) => or("primary of another cluster".to_owned(), &["primary"]),
            (LaneState::Primary, _) => vec!["primary".to_owned()],
            (LaneState::Standby, SpanDetail::Rejoined(method)) if *method != RejoinedBy::Straight => {
                let long = with_peer("standby", "of")
                    .into_iter()
                    .map(|rest| format!("{}: {rest}", method.word()));
                long.chain([method.word().to_owned()]).collect()
            }
            (LaneState::Standby, _) => with_peer("standby", "of"),
            (LaneState::SlowLink, _) => with_peer("slow link", "to"),
            (LaneState::CutOff, _) => [with_peer("cut off", "from"), vec!["cut".to_owned()]].concat(),
            (LaneState::Disconnected, _) => with_peer("disconnected", "from"),
            (LaneState::Diverged, _) => with_peer("diverged", "from"),
            (LaneState::FromArchive, _) => or("WAL from the archive".to_owned(), &["from archive"]),
            (LaneState::ReplayPaused, _) => or("replay paused".to_owned(), &["paused"]),
            (LaneState::Restored, SpanDetail::Writes(n)) => {
                or(format!("restored, {n} missing"), &[&format!("{n} missing"), "restored"])
            }
            (LaneState::Restored, _) => or("restored copy".to_owned(), &["restored"]),
            (LaneState::Starting, _) => vec!["starting".to_owned()],
            (LaneState::Rejoining, _) => or("rejoining".to_owned(), &["rejoin"]),
            (LaneState::NoAnswer, _) => vec!["no answer".to_owned()],
            (LaneState::Frozen, _) => vec!["frozen".to_owned()],
            (LaneState::Down, _) => vec!["down".to_owned()],
            (LaneState::Acknowledged, _) => [
                with_peer("acknowledged", "by"),
                with_peer("acked", "by"),
                vec!["OK".to_owned()],
            ]
            .concat(),
            (LaneState::Paused, _) => vec!["paused".to_owned()],
            (LaneState::Idle, _) => or("nothing acknowledged".to_owned(), &["none"]),
            (LaneState::Blocked, _) => timed("blocked"),
            (LaneState::Failing, _) => timed("failing"),
            (LaneState::Lost, SpanDetail::Writes(n)) => or(
                format!("{n} acknowledged, but lost"),
                &[&format!("{n} acked, but lost"), &format!("{n} lost"), "lost"],
            ),
            (LaneState::Lost, _) => or("acknowledged, but lost".to_owned(), &["lost"]),
            (LaneState::OneSided, _) => {
                let side = peer.as_ref().map_or("one side", NodeName::as_str);
                or(
                    format!("acknowledged, only on {side}"),
                    &[&format!("only on {side}"), &format!("on {side}")],
                )
            }
            (
                LaneState::Backup
                | LaneState::Archived
                | LaneState::Hole
                | LaneState::NotArchived
                | LaneState::ForeignTimeline
                | LaneState::Replayed
                | LaneState::LeftOut
                | LaneState::Missing,
                _,
            ) => archive::labels(&self.span, self.is_clipped),
            (
                LaneState::Renewed
                | LaneState::RunningOut
                | LaneState::NoLeader
                | LaneState::Quorum
                | LaneState::Degraded
                | LaneState::NoQuorum,
                _,
            ) => patroni_labels(&self.span),
            (LaneState::FreshReads, _) => vec!["fresh".to_owned()],
            (LaneState::FewStaleReads, _) => or("a few are stale".to_owned(), &["a few stale"]),
            (LaneState::StaleReads, _) => or("many are stale".to_owned(), &["stale"]),
            (LaneState::NotReceiving, _) => with_peer("not receiving", "from"),
            (LaneState::RowsDiffer, _) => vec!["differ".to_owned()],
            (LaneState::Absent, _) => Vec::new(),
        }
    }
}

/// The labels of a span of the lease or of etcd, the longest first.
#[expect(clippy::wildcard_enum_match_arm, reason = "other lanes have the other states")]
fn patroni_labels(span: &LaneSpan) -> Vec<String> {
    let holder = span.peer.as_ref().map_or("the leader", NodeName::as_str);
    let labels: &[&str] = match span.state {
        LaneState::Renewed => &[&format!("renewed by {holder}"), "renewed", holder],
        LaneState::RunningOut => &[
            &format!("Patroni on {holder} isn't renewing it"),
            "not renewed",
            "ending",
        ],
        LaneState::NoLeader => &["no leader", "none"],
        LaneState::Quorum => &["all members up", "OK"],
        LaneState::Degraded => &["2 of 3: still a quorum", "2 of 3"],
        LaneState::NoQuorum => &["no quorum"],
        _ => &[],
    };
    labels.iter().map(|&label| label.to_owned()).collect()
}

/// A bracket with its row, and with the label that fits there.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PositionedBracket<'a> {
    pub bracket: &'a Bracket,
    /// From 0.
    pub row: usize,
    pub label: &'a str,
    /// The columns of the label, with a blank on each side: within the bracket, or beside it.
    pub label_columns: Range<usize>,
}

impl Diagram<'_> {
    /// Distributes the brackets over so many rows, so that nothing overlaps. Those that don't fit are left out.
    /// A character of a label takes `char_columns`.
    pub fn lay_out_brackets(&self, rows: usize, char_columns: usize) -> Vec<PositionedBracket<'_>> {
        let mut positioned: Vec<PositionedBracket> = Vec::new();
        for bracket in &self.brackets {
            let Range { start, end } = bracket.columns;
            let is_free = |row: usize, from: usize, to: usize| {
                let is_apart = |other: &Range<usize>| to.max(end) <= other.start || other.end <= from.min(start);
                let mut others = positioned.iter().filter(|other| other.row == row);
                to <= self.axis.columns() && others.all(|o| is_apart(&o.bracket.columns) && is_apart(&o.label_columns))
            };

            let free_position = label_positions(bracket, char_columns)
                .into_iter()
                .find_map(|(label, columns)| {
                    let row = (0..rows).find(|row| is_free(*row, columns.start, columns.end))?;
                    Some((label, row, columns))
                });
            if let Some((label, row, label_columns)) = free_position {
                positioned.push(PositionedBracket {
                    bracket,
                    row,
                    label,
                    label_columns,
                });
            }
        }
        positioned
    }
}

/// A bracket's labels with the columns that each could take, the best choice first. Within the bracket a label is
/// clearest, even the short one; then to its right, then to its left. The label for very narrow screens comes last.
fn label_positions(bracket: &Bracket, char_columns: usize) -> Vec<(&str, Range<usize>)> {
    let Range { start, end } = bracket.columns;
    let mut positions = Vec::new();
    for labels in bracket.labels.chunks(2) {
        let with_widths = labels
            .iter()
            .map(|label| (label.as_str(), (label.len() + 2) * char_columns));

        for (label, width) in with_widths.clone() {
            if width + 2 <= end - start {
                let from = start + (end - start - width) / 2;
                positions.push((label, from..from + width));
            }
        }
        for (label, width) in with_widths.clone() {
            positions.push((label, end..end + width));
        }
        for (label, width) in with_widths {
            if width <= start {
                positions.push((label, start - width..start));
            }
        }
    }
    positions
}
