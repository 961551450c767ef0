//! Checks the text of each sandbox's suggestions against what the servers answer.

use std::collections::BTreeMap;

use replab::app::sandboxes::prepare_view;
use replab_cluster::command::Command;
use replab_data::archive::ArchiveMode;
use replab_data::nodes::topology::Topology;
use replab_data::patroni::PatroniPlan;
use replab_data::work::writer::WriterPlan;
use replab_lab::Lab;
use replab_ui::suggestions::Suggestion;
use serde::Deserialize;

use super::{PATIENCE, Walk};
use crate::oracle::servers::snapshot_with;
use crate::support::harness::Harness;
use crate::support::patroni::INSTALLED;

const QUERY: &str = "
SELECT json_build_object(
  'is_primary', NOT pg_is_in_recovery(),
  'rule', current_setting('synchronous_standby_names'),
  'sync_states', (SELECT coalesce(json_object_agg(application_name, sync_state), '{}') FROM pg_stat_replication),
  'is_paused', CASE WHEN pg_is_in_recovery() THEN pg_is_wal_replay_paused() ELSE false END,
  'archives', current_setting('archive_mode') <> 'off',
  'has_archived', (SELECT archived_count > 0 FROM pg_stat_archiver),
  'items', CASE WHEN to_regclass('replab.items') IS NOT NULL
      THEN query_to_xml('SELECT id, value FROM replab.items ORDER BY id', true, false, '')::text END)";

#[derive(Debug, Default, Deserialize)]
struct Server {
    is_primary: bool,
    rule: String,
    /// For each connected standby.
    sync_states: BTreeMap<String, String>,
    is_paused: bool,
    archives: bool,
    has_archived: bool,
    /// The rows of the table that several primaries share.
    items: Option<String>,
}

/// Whether the servers that answer bear out the text that suggests this command. Panics for a command without a check.
fn is_suggestion_true(command: &str, servers: &BTreeMap<String, Server>) -> bool {
    let primary = |name: &str| servers.get(name).filter(|server| server.is_primary);
    let is_primary = |name: &str| primary(name).is_some();
    let is_standby = |name: &str| servers.get(name).is_some_and(|server| !server.is_primary);
    let p = primary("p");
    let sync_state = |standby: &str| p?.sync_states.get(standby).map(String::as_str);
    let connected = p.map_or(0, |p| p.sync_states.len());

    match command {
        "sync first 1 (s1, s2)" | "sync any 1 (s1, s2, s3)" => sync_state("s1").is_some(),
        "sync first 2 (s1, s2, s3)" | "sync any 1 (s1, s2)" | "sync any 2 (s1, s2)" => {
            sync_state("s1").and(sync_state("s2")).is_some()
        }
        "sync any 2 (s1, s2, s3)" => connected >= 2,
        "sync any 3 (s1, s2, s3)" => connected >= 3,
        "freeze s1" | "slow p s1 40ms" => sync_state("s1") == Some("sync"),
        "kill s2" => sync_state("s1") == Some("quorum"),
        "region down zb" => sync_state("s2") == Some("quorum"),
        "thaw s1" | "region up zb" => p.is_some() && !servers.contains_key("s1"),
        "commit local" => p.is_some_and(|p| !p.rule.is_empty()),
        "kill p" | "write" => p.is_some(),
        "rejoin p" => !servers.contains_key("p") && servers.values().any(|server| server.is_primary),
        "failover" | "lease skip" | "start p" => p.is_none(),

        "set recovery_min_apply_delay '500ms' on s1" => sync_state("s1") == Some("async"),
        "commit remote_apply" | "replay pause s1" => p.is_some_and(|p| p.rule.contains('2')),
        "replay resume s1" => servers.get("s1").is_some_and(|s1| s1.is_paused),

        "backup" => servers.values().any(|server| server.archives),
        // A backup ends when its last segment has been archived.
        "restore-point good" | "archive switch" | "restore r to good" => {
            servers.values().any(|server| server.has_archived)
        }

        "write by a" | "kill c" => ["a", "b", "c"].into_iter().all(is_primary),
        "conflict update-update a b" | "conflict-policy last-writer" => is_primary("a") && is_primary("b"),
        "resolve a b keep a" => primary("a").zip(primary("b")).is_some_and(|(a, b)| a.items != b.items),

        "sync first 1 (eu1) in eu" => is_standby("eu1"),
        "region cut ap" => primary("ap").is_some_and(|ap| ap.rule.is_empty()),
        "write by eu" => is_primary("eu"),
        "region heal ap" | "verify" => servers.values().any(|server| server.is_primary),
        _ => panic!("the suggestion of `{command}` needs a check"),
    }
}

impl Walk {
    /// The suggestion on the screen, unless it is done.
    fn open_suggestion(&self) -> Option<Suggestion> {
        let view = self.view.borrow();
        let suggestions = view.suggestions.as_ref().filter(|all| !all.is_done())?;
        suggestions.current().cloned()
    }

    /// The text of the suggestion on the screen, if the servers contradict it.
    pub(super) async fn false_suggestion(&mut self) -> Option<String> {
        self.open_suggestion()?;
        let servers = snapshot_with(&mut self.harness, QUERY).await;
        super::guidance::follow_lab(&mut self.view.borrow_mut(), self.lab());

        let shown = self.open_suggestion()?;
        let is_true = is_suggestion_true(&shown.command.to_string(), &servers);
        (!is_true && self.lab().shared.ops.is_empty()).then_some(shown.text)
    }
}

#[lab_test(ci)]
fn every_suggestion_has_a_check_that_can_fail() {
    let lone_primary = Server {
        is_primary: true,
        ..Server::default()
    };
    let clusters = [BTreeMap::new(), BTreeMap::from([("p".to_owned(), lone_primary)])];
    let file: toml::Table = include_str!("../../../assets/sandboxes.toml").parse().unwrap();
    for sandbox in file["sandbox"].as_array().unwrap() {
        for suggestion in sandbox["try"].as_array().unwrap() {
            let command: Command = suggestion["do"].as_str().unwrap().parse().unwrap();
            let command = &command.to_string();
            assert!(
                clusters.iter().any(|servers| !is_suggestion_true(command, servers)),
                "{command}"
            );
        }
    }
}

/// Follows a sandbox's suggestions in their order, and checks each while it is shown.
async fn follow_suggestions(harness: Harness, has_readers: bool) {
    let mut walk = Walk::begin(harness, 0).await;
    prepare_view(&mut walk.view.borrow_mut(), &walk.lab().shared.topology, has_readers).unwrap();
    let count = walk.view.borrow().suggestions.as_ref().unwrap().list.len();
    for index in 0..count {
        while walk.open_suggestion().is_none() || walk.view.borrow().suggestions.as_ref().unwrap().at != index {
            let has_passed = walk.view.borrow().suggestions.as_ref().unwrap().at > index;
            assert!(!has_passed, "suggestion {index} was skipped");
            walk.harness.sync_ledger().await;
            super::guidance::follow_lab(&mut walk.view.borrow_mut(), walk.lab());
        }

        walk.check_guidance().await;
        let ops = walk.submit(walk.open_suggestion().unwrap().command).unwrap();
        walk.wait_for_ops(&ops, PATIENCE).await;
    }
    walk.harness.close().await;
}

#[lab_test(extended, multi_thread, without_docker, servers = 8)]
async fn suggestions_are_true_in_their_own_order() {
    let mut with_archive = Topology::primary_with_standbys(2);
    with_archive.archive = ArchiveMode::On;
    let mut topologies = vec![
        Topology::primary_with_standbys(2),
        Topology::primary_with_standbys(3),
        with_archive,
        Topology::with_primaries(3, 0),
    ];
    for name in ["zones", "abroad", "regions"] {
        topologies.push(replab_scenario::load_topology(name.as_ref()).unwrap());
    }

    let read_replicas = (Topology::primary_with_standbys(2), true);
    let sandboxes = topologies.into_iter().map(|topology| (topology, false));
    for (topology, has_readers) in sandboxes.chain([read_replicas]) {
        let started = Harness::of_processes_on(replab_data::POSTGRES, topology, WriterPlan::default());
        let Some(harness) = Box::pin(started).await else {
            return;
        };
        Box::pin(follow_suggestions(harness, has_readers)).await;
    }

    let topology = Topology::under_patroni(PatroniPlan {
        etcd_members: 1,
        haproxy: false,
    });
    if let Some(harness) = Harness::under_patroni(INSTALLED, (topology, WriterPlan::default()), None).await {
        Box::pin(follow_suggestions(harness, false)).await;
    }
}

#[lab_test(extended, multi_thread)]
async fn counting_is_not_suggested_after_the_new_primary_has_died() {
    let topology = Topology::primary_with_standbys(2);
    let Some(harness) = Harness::of_processes_on(replab_data::POSTGRES, topology, WriterPlan::default()).await else {
        return;
    };
    let mut walk = Walk::begin(harness, 0).await;
    walk.play("kill p; failover").await;
    let is_counting_suggested = |lab: &Lab| {
        let mut view = walk.view.borrow_mut();
        super::guidance::follow_lab(&mut view, lab);
        (view.suggestions.as_ref()?.current()?.command == Command::VERIFY).then_some(())
    };
    walk.harness.until_lab("the suggestion", is_counting_suggested).await;

    let primary = walk.harness.model().group.primary.clone().unwrap();
    walk.play(&format!("kill {primary}")).await;
    assert!(
        walk.open_suggestion()
            .is_none_or(|shown| shown.command != Command::VERIFY)
    );
    walk.harness.close().await;
}
