//! A user with their own table, who writes on any primary, often with the lab's clients paused.
//!
//! Two claims are checked after every step. The lab never reassures while one of that user's acknowledged rows is missing
//! or differs. And a row that no server has any more is in a dump that the journal has named, unless Patroni has
//! discarded it, and the lab doesn't call that change lossless.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use replab_cluster::Node;
use replab_cluster::command::Command;
use replab_cluster::failover::primary_change::PrimaryChange;
use replab_cluster::work::verdict::Verification;
use replab_control::diagnosis::situation::Situation;
use replab_data::nodes::topology::GroupName;
use replab_data::{OpId, Stamp};
use replab_lab::{Lab, LabModel};

use super::{STEPS, Shape, Walk, commands, start_lab};
use crate::support::harness::Harness;

/// A walk with this seed or a higher one is of this kind.
pub const FIRST_SEED: u64 = 3_000;

const CREATE: &str = "CREATE TABLE public.notes (id int PRIMARY KEY, note text)";
const ROWS: &str = "SELECT id || ' ' || note FROM public.notes";
/// The row that every primary updates.
const SHARED_ROW: &str = "INSERT INTO public.notes VALUES (0, 'shared')";

/// A comparison has to find a difference twice, and may be void once.
const REACTION_TIME: Duration = Duration::from_secs(8);
const ANSWER_TIME: Duration = Duration::from_secs(2);

/// `write` is an insert on any primary, and `{p}` and `{q}` before it choose one. `update` changes the shared row.
const ACCIDENTS: &[&str] = &[
    "pause",
    "write",
    "isolate {p}; {p} write; {p} write; kill {p}; failover; lease skip; heal",
    "isolate {p}; {p} write; kill {p}; failover; lease skip; verify; heal; rejoin {p}; start {p}",
    "cut {p} {s}; {p} write; promote {s}; {p} write; write; heal",
    "write; switchover {s}; write",
    "kill {p}; failover; lease skip; start {p}; {p} write; fence {p}; remove {p}",
    "cut {p} {q}; {p} update; {q} update; heal",
    "cut {p} {q}; {p} write 7; {q} write 7; heal",
    "{p} update; {q} update",
];

#[derive(Debug)]
pub struct OwnRow {
    /// It is in no other row.
    note: String,
    group: usize,
    /// That of the server, when it was sent.
    history: Option<usize>,
    sent_at: Stamp,
    op: Option<OpId>,
    is_acknowledged: bool,
}

impl OwnRow {
    /// None unless the command inserts a row of this user's.
    pub fn written_by(command: &Command, lab: &Lab) -> Option<Self> {
        let sql = command
            .sql()
            .filter(|sql| sql.text.starts_with("INSERT INTO public.notes"))?;
        let group = lab.group_index_of_node(&sql.node)?;
        Some(Self {
            note: sql.text.split('\'').nth(1)?.to_owned(),
            group,
            history: lab.group_at(group).node(&sql.node)?.history,
            sent_at: lab.shared.now,
            op: None,
            is_acknowledged: false,
        })
    }

    pub fn sent_as(self, op: OpId) -> Self {
        Self { op: Some(op), ..self }
    }

    pub fn note_answer(&mut self, lab: &Lab) {
        let result = self.op.and_then(|op| lab.shared.sql_results.get(&op));
        self.is_acknowledged |= result.is_some_and(|result| result.error.is_none() && !result.timed_out);
    }

    /// Whether the lab calls every change lossless that may have lost it.
    fn is_called_safe(&self, group: LabModel) -> bool {
        let changes = &group.primary_changes;
        let was_on_labs_primary = changes.iter().any(|change| change.old_history == self.history);
        let may_have_lost_it =
            |change: &&PrimaryChange| change.at >= self.sent_at || change.old_history == self.history;
        was_on_labs_primary
            && changes
                .iter()
                .filter(may_have_lost_it)
                .all(|change| group.loss_of(change).is_nothing())
    }

    fn is_in(&self, rows: &BTreeSet<String>) -> bool {
        rows.iter().any(|row| row.ends_with(&self.note))
    }
}

pub async fn create(harness: &mut Harness, primary: &str) {
    if harness.session.lab.group_count() > 1 {
        harness.command(&format!("ddl {CREATE}")).await;
    } else {
        harness.psql(primary, CREATE).await;
    }
    harness.psql(primary, SHARED_ROW).await;
}

impl Walk {
    pub(super) async fn work_on_own_table(&mut self) {
        if self.rng.chance(60) {
            let groups = &self.lab().shared.group_names;
            let pauses: Vec<String> = groups
                .iter()
                .map(|group: &GroupName| format!("pause by {group}"))
                .collect();
            self.play(&if pauses.is_empty() {
                "pause".to_owned()
            } else {
                pauses.join(";")
            })
            .await;
        }

        while self.history.commands.len() < STEPS {
            if self.rng.chance(25) {
                if let Some(command) = commands::draw(&self.harness.session.lab, &mut self.rng) {
                    self.step(command, false).await.ok();
                }
                continue;
            }

            let accident = self.rng.pick(ACCIDENTS).unwrap().split("; ");
            let steps: Vec<String> = accident
                .enumerate()
                .map(|(index, step)| self.expand(step, index))
                .collect();
            let lab = &self.harness.session.lab;
            for command in commands::fill_all(&steps.join("; "), lab, &mut self.rng).unwrap_or_default() {
                self.step(command, false).await.ok();
            }
        }
    }

    pub(super) async fn write_to_own_table(&mut self) {
        let text = self.expand("write", 0);
        if let Some(command) = commands::fill(&text, &self.harness.session.lab, &mut self.rng) {
            self.step(command, false).await.ok();
        }
    }

    /// Turns a `write` or an `update` into its SQL. `index` is its position in its accident.
    fn expand(&mut self, step: &str, index: usize) -> String {
        let number = 100 * (self.history.commands.len() + 1) + index;
        let insert =
            |node: &str, id: &str| format!("sql {node} INSERT INTO public.notes VALUES ({id}, 'note-{number}.')");
        match step.split(' ').collect::<Vec<_>>()[..] {
            ["write"] => {
                let nodes = self.harness.session.lab.groups.iter().flat_map(|group| &group.nodes);
                let primaries: Vec<String> = nodes
                    .filter(|node| node.accepts_writes())
                    .map(|node| node.name.to_string())
                    .collect();
                insert(
                    self.rng.pick(&primaries).map_or("{p}", String::as_str),
                    &number.to_string(),
                )
            }
            [node, "write"] => insert(node, &number.to_string()),
            [node, "write", id] => insert(node, id),
            [node, "update"] => format!("sql {node} UPDATE public.notes SET note = 'update-{number}' WHERE id = 0"),
            _ => step.to_owned(),
        }
    }

    pub(super) async fn check_own_rows(&mut self) {
        let began = Instant::now();
        loop {
            self.record_progress();
            let is_last_try = began.elapsed() > REACTION_TIME;
            let copies = self.read_own_table().await;

            match self.false_reassurance(&copies).or_else(|| self.unsaved_row(&copies)) {
                None => return,
                Some(what) if is_last_try => self.fail(&what),
                Some(_) => self.harness.sync_ledger().await,
            }
        }
    }

    /// The rows on each running server.
    async fn read_own_table(&mut self) -> BTreeMap<String, BTreeSet<String>> {
        let nodes = self.lab().groups.iter().flat_map(|group| &group.nodes);
        let running: Vec<String> = nodes
            .filter(|node| node.is_running())
            .map(|node| node.name.to_string())
            .collect();
        let answers = self.harness.psql_of_all(&running, ROWS, ANSWER_TIME).await;
        answers
            .into_iter()
            .map(|(node, rows)| (node, rows.lines().map(String::from).collect()))
            .collect()
    }

    fn acknowledged_rows(&self) -> impl Iterator<Item = &OwnRow> {
        self.own_rows.iter().filter(|row| row.is_acknowledged)
    }

    fn false_reassurance(&self, copies: &BTreeMap<String, BTreeSet<String>>) -> Option<String> {
        let lab = self.lab();
        let copy_of_primary = |group: LabModel| copies.get(group.primary.as_ref()?.as_str());
        let of_primaries: BTreeSet<_> = lab.iter().filter_map(copy_of_primary).collect();
        if of_primaries.len() > 1 && lab.situation(0).1 == Situation::Ok {
            return Some(format!(
                "false reassurance: the state line is green, and the primaries have {of_primaries:?}"
            ));
        }

        // Among several primaries, a repair may have replaced a row, which is then in a dump.
        let dumps = self.harness.named_dumps();
        self.acknowledged_rows().find_map(|row| {
            let group = lab.group_at(row.group);
            let is_replaced = lab.group_count() > 1 && dumps.contains(&row.note);
            if row.is_in(copy_of_primary(group)?) || is_replaced {
                return None;
            }

            let verification = group.current_verification().filter(|last| last.asked > row.sent_at);
            let is_verified = verification.is_some_and(Verification::is_healthy);
            (row.is_called_safe(group) || is_verified).then(|| format!("false reassurance: {row:?} is missing"))
        })
    }

    /// A server that is down or behind may still have any row.
    fn unsaved_row(&self, copies: &BTreeMap<String, BTreeSet<String>>) -> Option<String> {
        let lab = self.lab();
        let mut nodes = lab.groups.iter().flat_map(|group| &group.nodes);
        let is_read = |node: &Node| copies.contains_key(node.name.as_str()) || node.is_restored;
        if !nodes.all(is_read) || !lab.status().healthy {
            return None;
        }

        let dumps = self.harness.named_dumps();
        let is_accounted_for = |row: &&OwnRow| {
            let group = lab.group_at(row.group);
            let is_reported =
                group.patroni.is_some() && !group.primary_changes.is_empty() && !row.is_called_safe(group);
            copies.values().any(|rows| row.is_in(rows)) || dumps.contains(&row.note) || is_reported
        };
        let row = self.acknowledged_rows().find(|row| !is_accounted_for(row))?;
        Some(format!("{row:?} is on no server, and in no dump"))
    }
}

#[lab_test(extended, multi_thread, without_docker)]
async fn both_checks_notice_a_planted_bug() {
    let Some(harness) = Box::pin(start_lab(Shape::Standbys(2), false)).await else {
        return;
    };
    let mut walk = Walk::begin(harness, FIRST_SEED).await;
    walk.play("pause; sql p INSERT INTO public.notes VALUES (1, 'kept'); switchover s1")
        .await;
    let mut copies = walk.read_own_table().await;
    assert_eq!(walk.false_reassurance(&copies), None);
    copies.get_mut("s1").unwrap().remove("1 kept");
    assert!(walk.false_reassurance(&copies).is_some());

    walk.play("cut s1 | p s2; sql s1 INSERT INTO public.notes VALUES (2, 'discarded'); kill s1; failover; heal")
        .await;
    walk.harness.command("rejoin s1").await;
    walk.harness
        .until_lab("health", |lab| lab.status().healthy.then_some(()))
        .await;
    let copies = walk.read_own_table().await;
    assert_eq!(walk.unsaved_row(&copies), None);
    for (_, file) in &walk.lab().shared.dumps.saved {
        std::fs::write(&file.path, "").unwrap();
    }
    assert!(walk.unsaved_row(&copies).is_some());
    walk.harness.close().await;
}
