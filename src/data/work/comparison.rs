//! Alternatives measured side by side on the lab's own servers: the result of `compare`.

use Dimension::{Bytes, Count, Time};
use serde::{Deserialize, Serialize};

use crate::durations::format_micros;
use crate::text::format_bytes;
use crate::units::Dimension;
use crate::{NodeName, worded};

worded! {
    #[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
    #[serde(rename_all = "kebab-case")]
    pub enum ComparisonSubject {
        Reads = "reads",
        Statements = "statements",
        Wal = "wal",
        Rules = "rules",
        Regions = "regions",
    }
}

impl ComparisonSubject {
    /// The description, for the middle of a sentence.
    pub fn description(self) -> &'static str {
        match self {
            Self::Reads => "the same reads from one server, two and three",
            Self::Statements => "the same 100 rows written and read in different ways, near and far",
            Self::Wal => "what replication sends for the same 1,000 rows",
            Self::Rules => "what each rule costs, and what it protects from",
            Self::Regions => "how long clients in each region wait, and what is lost with the region",
        }
    }
}

/// The servers on which something is measured.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BenchTarget {
    pub primary: NodeName,
    /// The standbys that follow it.
    pub standbys: Vec<NodeName>,
    /// Its synchronous_standby_names, verbatim, to be restored afterwards.
    pub rule: String,
}

/// What is measured of a case.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum ComparisonColumn {
    Far,
    Expected,
    Mid,
    Near,
    Trips,
    Messages,
    Bytes,
    Rate,
    Times,
    Median,
    Slowest,
    Writes,
    Lost,
    WithoutOne,
    Unseen,
    PerRow,
    Sent,
    Write,
    Read,
    Abroad,
    Behind,
    AtRisk,
}

/// Each column with its short name, its long name and its unit: milliseconds, bytes, or a count.
const COLUMNS: [(ComparisonColumn, &str, &str, Dimension); 22] = [
    (ComparisonColumn::Far, "80 ms", "Time with a round trip of 80 ms", Time),
    (
        ComparisonColumn::Expected,
        "expected",
        "Expected: round trips × 80 ms + near",
        Time,
    ),
    (ComparisonColumn::Mid, "10 ms", "Time with a round trip of 10 ms", Time),
    (ComparisonColumn::Near, "near", "Time on the server's own machine", Time),
    (ComparisonColumn::Trips, "trips", "Round trips", Count),
    (ComparisonColumn::Messages, "messages", "Messages", Count),
    (ComparisonColumn::Bytes, "bytes", "Bytes", Bytes),
    (ComparisonColumn::Rate, "per s", "Reads or commits per second", Count),
    (ComparisonColumn::Times, "times", "Speedup over one server", Count),
    (ComparisonColumn::Median, "median", "Median latency", Time),
    (ComparisonColumn::Slowest, "p99", "99th percentile latency", Time),
    (ComparisonColumn::Writes, "writes/s", "Writes per second", Count),
    (
        ComparisonColumn::Lost,
        "lost",
        "Acknowledged writes that no other server had",
        Count,
    ),
    (
        ComparisonColumn::WithoutOne,
        "1 down",
        "Commits per second with one standby down",
        Count,
    ),
    (
        ComparisonColumn::Unseen,
        "unseen",
        "Own writes not yet seen on a standby, per 100",
        Count,
    ),
    (ComparisonColumn::PerRow, "per row", "Bytes per changed row", Bytes),
    (ComparisonColumn::Sent, "sent", "Bytes sent", Bytes),
    (ComparisonColumn::Write, "write", "Write latency", Time),
    (ComparisonColumn::Read, "read", "Read latency", Time),
    (
        ComparisonColumn::Abroad,
        "abroad",
        "Read latency in another region",
        Time,
    ),
    (ComparisonColumn::Behind, "behind", "Behind the other regions", Time),
    (
        ComparisonColumn::AtRisk,
        "at risk",
        "Maximum age of writes in no other region",
        Time,
    ),
];

impl ComparisonColumn {
    fn definition(self) -> &'static (Self, &'static str, &'static str, Dimension) {
        COLUMNS
            .iter()
            .find(|(column, ..)| *column == self)
            .unwrap_or(&COLUMNS[0])
    }

    /// The short name, for a narrow column.
    pub fn short_heading(self) -> &'static str {
        self.definition().1
    }

    /// The long name.
    pub fn description(self) -> &'static str {
        self.definition().2
    }

    /// A value with its unit.
    pub fn format_value(self, value: f64) -> String {
        match self.definition().3 {
            Time => format_micros((value * 1e3).round().max(0.0) as u64),
            Bytes => format_bytes(value.round().max(0.0) as u64),
            Count | Dimension::Text | Dimension::Lines if self == ComparisonColumn::Times => format!("{value:.1}"),
            Count | Dimension::Text | Dimension::Lines => format!("{value:.0}"),
        }
    }
}

/// One alternative and its measurements. Its JSON is part of the documented report.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ComparisonCase {
    /// Its name in conditions.
    pub name: NodeName,
    /// Its name on the screen.
    #[serde(rename = "told")]
    pub label: String,
    /// The measurements. The first is the one that bars show.
    #[serde(with = "by_column")]
    #[serde(rename = "figures")]
    pub values: Vec<(ComparisonColumn, f64)>,
}

impl ComparisonCase {
    /// The value in this column.
    pub fn get(&self, column: ComparisonColumn) -> Option<f64> {
        self.values
            .iter()
            .find(|(other, _)| *other == column)
            .map(|(_, value)| *value)
    }

    /// The value in this column with its unit; a dash if there is none.
    pub fn format_value(&self, column: ComparisonColumn) -> String {
        self.get(column)
            .map_or_else(|| "–".to_owned(), |value| column.format_value(value))
    }
}

/// As an object: `{"median": 3.4, "lost": 0.0}`.
mod by_column {
    use std::fmt;

    use serde::de::{Deserializer, MapAccess, Visitor};
    use serde::ser::Serializer;

    use super::ComparisonColumn;

    pub(super) fn serialize<S: Serializer>(values: &[(ComparisonColumn, f64)], to: S) -> Result<S::Ok, S::Error> {
        to.collect_map(values.iter().map(|(column, value)| (column, value)))
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Vec<(ComparisonColumn, f64)>, D::Error> {
        from.deserialize_map(ValuesVisitor)
    }

    struct ValuesVisitor;

    impl<'de> Visitor<'de> for ValuesVisitor {
        type Value = Vec<(ComparisonColumn, f64)>;

        fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            f.write_str("values by column")
        }

        fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Self::Value, A::Error> {
            let mut all = Vec::new();
            while let Some(entry) = map.next_entry()? {
                all.push(entry);
            }
            Ok(all)
        }
    }
}

/// Alternatives, side by side.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ComparisonTable {
    pub subject: ComparisonSubject,
    /// Each alternative; while `compare` runs, those that are done.
    pub cases: Vec<ComparisonCase>,
    /// What a reader must know about the measurements, in sentences.
    pub notes: Vec<String>,
}

impl ComparisonTable {
    /// The columns, in the order in which the cases name them.
    pub fn columns(&self) -> Vec<ComparisonColumn> {
        let mut found = Vec::new();
        for (column, _) in self.cases.iter().flat_map(|case| &case.values) {
            if !found.contains(column) {
                found.push(*column);
            }
        }
        found
    }

    /// As plain text: a table, and the notes under it.
    pub fn lines(&self) -> Vec<String> {
        let columns = self.columns();
        let mut headings = vec![String::new()];
        headings.extend(columns.iter().map(|column| column.short_heading().to_owned()));

        let mut rows = vec![headings];
        for case in &self.cases {
            let mut row = vec![case.label.clone()];
            row.extend(columns.iter().map(|column| case.format_value(*column)));
            rows.push(row);
        }

        let width = |column: usize| rows.iter().map(|row| row[column].chars().count()).max().unwrap_or(0);
        let widths: Vec<usize> = (0..=columns.len()).map(width).collect();

        let mut lines = Vec::new();
        for row in &rows {
            let mut line = format!("{:<width$}", row[0], width = widths[0]);
            for (cell, width) in row.iter().zip(&widths).skip(1) {
                line.push_str(&format!("  {cell:>width$}"));
            }
            lines.push(line);
        }

        lines.extend_from_slice(&self.notes);
        lines
    }
}

/// The value of a case, from the newest table that has it.
pub fn find_value(tables: &[ComparisonTable], case: &NodeName, column: ComparisonColumn) -> Option<f64> {
    tables
        .iter()
        .rev()
        .flat_map(|table| &table.cases)
        .find(|found| found.name == *case)?
        .get(column)
}

/// Adds a table, and removes the one with the same subject.
pub fn replace_table(tables: &mut Vec<ComparisonTable>, table: ComparisonTable) {
    tables.retain(|old| old.subject != table.subject);
    tables.push(table);
}

#[cfg(test)]
mod tests {
    use super::*;

    fn table() -> ComparisonTable {
        let case = |name: &str, label: &str, far: f64, trips: f64| ComparisonCase {
            name: name.parse().unwrap(),
            label: label.to_owned(),
            values: vec![(ComparisonColumn::Far, far), (ComparisonColumn::Trips, trips)],
        };

        let cases = vec![
            case("single", "one by one", 8_012.0, 100.0),
            case("copy", "COPY", 243.0, 3.0),
        ];
        ComparisonTable {
            subject: ComparisonSubject::Statements,
            cases,
            notes: vec!["Near and far.".to_owned()],
        }
    }

    #[test]
    fn table_renders_as_text() {
        let lines = [
            "             80 ms  trips",
            "one by one   8.0 s    100",
            "COPY        243 ms      3",
            "Near and far.",
        ];
        assert_eq!(table().lines(), lines);
    }

    #[test]
    fn table_round_trips_as_json() {
        let text = serde_json::to_string(&table()).unwrap();
        assert!(text.contains(r#""figures":{"far":243.0,"trips":3.0}"#), "{text}");
        assert_eq!(serde_json::from_str::<ComparisonTable>(&text).unwrap(), table());
    }

    #[test]
    fn newest_table_per_subject_is_kept() {
        let mut all = vec![table()];
        let mut newer = table();
        newer.cases[1].values[1].1 = 4.0;
        replace_table(&mut all, newer);
        assert_eq!(all.len(), 1);
        let copy: NodeName = "copy".parse().unwrap();
        assert_eq!(
            (
                find_value(&all, &copy, ComparisonColumn::Trips),
                find_value(&all, &copy, ComparisonColumn::Lost)
            ),
            (Some(4.0), None)
        );
        for (subject, word) in ComparisonSubject::ALL.map(|subject| (subject, subject.word())) {
            assert_eq!((word.parse(), subject.to_string()), (Ok(subject), word.to_owned()));
        }
    }
}
