//! src/data/settings.tsv against pg_settings of each version. This also generates that file: where a server has
//! more than the table, `SETTINGS=write cargo test --test postgres settings:: -- --test-threads 1` puts it in.

use std::collections::BTreeMap;
use std::path::Path;

use replab_data::work::writer::WriterPlan;

use crate::support::harness::Harness;

/// A name with a dot belongs to an extension.
const ASKED: &str =
    "SELECT concat_ws(E'\\t', lower(name), vartype, coalesce(unit, ''), coalesce(min_val, ''), coalesce(max_val, ''),
    CASE context WHEN 'internal' THEN 'fixed' WHEN 'postmaster' THEN 'restart' ELSE '' END,
    coalesce(array_to_string(enumvals, ','), ''))
    FROM pg_settings WHERE name !~ '[.]' ORDER BY lower(name)";

everywhere! { WriterPlan::default();
    the_table_has_every_setting [as_processes: Quick, in_docker_17: Extended, in_docker_18: Extended, in_docker_19: Extended];
}

async fn the_table_has_every_setting(mut harness: Harness) {
    let file = Path::new(env!("CARGO_MANIFEST_DIR")).join("src/data/settings.tsv");
    let before = std::fs::read_to_string(&file).unwrap();
    let mut table: BTreeMap<String, SettingRow> = before.lines().map(read).collect();
    let asked = harness.psql("p", ASKED).await;
    assert!(asked.lines().count() > 300, "{asked}");
    for (name, row) in asked.lines().map(read) {
        let row = table.get(&name).map_or(row.clone(), |known| known.union(&row));
        table.insert(name, row);
    }

    let after: String = table
        .iter()
        .map(|(name, row)| format!("{name}\t{}\n", row.0.join("\t")))
        .collect();
    if std::env::var_os("SETTINGS").is_some_and(|what| what == "write") {
        std::fs::write(&file, &after).unwrap();
    } else {
        lacks_nothing(&before, &after, &harness.model().shared.postgres);
    }

    harness.close().await;
}

/// vartype, unit, least, greatest, when it can be changed, words.
#[derive(Clone, Debug, PartialEq)]
struct SettingRow([String; 6]);

fn read(line: &str) -> (String, SettingRow) {
    let mut fields = line.split('\t').map(str::to_owned);
    let name = fields.next().unwrap();
    // What ends the last line is trimmed from what psql says.
    (
        name,
        SettingRow(std::array::from_fn(|_| fields.next().unwrap_or_default())),
    )
}

impl SettingRow {
    /// What either allows.
    fn union(&self, other: &Self) -> Self {
        let [kind, unit, least, greatest, change, words] = &self.0;
        let o = &other.0;
        assert_eq!(unit, &o[1], "the table has one unit for all versions");

        // What once was on or off became one of several words, and what was a word became a list of them.
        let freedom = |kind: &String| ["bool", "enum", "string"].iter().position(|known| kind == known);
        let kind = if freedom(&o[0]) > freedom(kind) { &o[0] } else { kind };
        let number = |text: &str| text.parse::<f64>().ok();
        let wider = |ours: &String, theirs: &String, sign: f64| match (number(ours), number(theirs)) {
            (Some(a), Some(b)) if b * sign > a * sign => theirs.clone(),
            _ => ours.clone(),
        };
        let mut all: Vec<&str> = words.split(',').filter(|word| !word.is_empty()).collect();
        all.extend(
            o[5].split(',')
                .filter(|word| !word.is_empty() && !words.split(',').any(|known| known == *word)),
        );
        all.retain(|_| kind == "enum");
        let least = wider(least, &o[2], -1.0);
        let greatest = wider(greatest, &o[3], 1.0);

        // Where one version can change it while it runs, the lab can't refuse it.
        let change = if o[4].is_empty() { String::new() } else { change.clone() };
        Self([kind.clone(), unit.clone(), least, greatest, change, all.join(",")])
    }
}

fn lacks_nothing(before: &str, after: &str, version: &str) {
    let new: Vec<&str> = after
        .lines()
        .filter(|line| !before.lines().any(|known| known == *line))
        .collect();
    assert!(
        new.is_empty(),
        "settings.tsv lacks what PostgreSQL {version} has:\n{}",
        new.join("\n")
    );
}
