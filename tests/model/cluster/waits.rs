//! Reported waits, rules and links refer to the server that the clients use, and claim no more than the lab knows.
//! Driven by messages alone.

mod commit_cost;
mod fresh_samples;
mod peer_awareness;

use insta::assert_snapshot;
use replab_cluster::journal::EntryKind;
use replab_cluster::replication::status::LinkStatus;
use replab_cluster::symptom::Symptom;
use replab_cluster::work::loss_estimate::LossEstimate;
use replab_data::Lsn;
use replab_data::nodes::sample::{NodeState, Role, Sample, SenderRow, WaitingCommit};
use replab_data::outcome::OpOutput;
use replab_data::tone::Tone;
use replab_data::work::writer::{InFlight, WriterPulse};
use replab_lab::messages::Msg;

use crate::support::journal::{HasJournal as _, accepted, finding, result_of};
use crate::support::simulated::{Lab, journals, name, primary_with_rule, sample, sender, standby, waiting};

impl Lab {
    /// A primary and this many caught-up streaming standbys; the heartbeat has run for a while.
    fn live(standbys: u32) -> Self {
        let mut lab = Self::opened(standbys, None, 0);
        lab.finish_startup();
        lab.wait_ms(2_000);
        lab.observe_all("", &[]);
        lab
    }

    fn promote(&mut self, node: &str) {
        self.command(&format!("promote {node}"));
        self.complete_last(OpOutput::Promoted {
            timeline: 2,
            fork: Some(Lsn(100)),
            names: String::new(),
        });
    }

    /// A sample of each node: p with all its standbys level and this rule, but for those that last replied this many
    /// milliseconds ago.
    fn observe_all(&mut self, rule: &str, silent: &[(&str, i64)]) {
        let standbys: Vec<String> = self
            .model
            .first_group()
            .node_names()
            .skip(1)
            .map(ToString::to_string)
            .collect();
        let word = if rule.starts_with("ANY") { "quorum" } else { "sync" };
        let rows = standbys.iter().map(|s| {
            let listed = rule.contains(s.as_str());
            let age = silent.iter().find(|(n, _)| n == s).map_or(1, |(_, ms)| *ms);
            row(s, if listed { word } else { "async" }, age)
        });

        let p = Sample {
            senders: rows.collect(),
            ..primary_with_rule(rule)
        };
        self.observe("p", p);
        for standby in &standbys {
            self.observe(standby, self::standby(100));
        }
    }

    /// p lists commits that have waited for this many milliseconds; its standbys as they were.
    fn waiting(&mut self, ages_ms: &[i64]) {
        let mut p = self
            .model
            .first_group()
            .node(&name("p"))
            .unwrap()
            .sample
            .clone()
            .unwrap();

        p.waiting = ages_ms
            .iter()
            .zip(1..)
            .map(|(ms, n)| crate::support::simulated::waiting(n, *ms))
            .collect();
        self.observe("p", p);
    }

    /// The writer misses answers for so long.
    fn in_flight(&mut self, ages_ms: &[u64]) {
        let flight = |(ms, client): (&u64, u32)| InFlight {
            client,
            seq: 7,
            age_us: ms * 1_000,
        };
        let waiting = ages_ms.iter().zip(1..).map(flight).collect();
        self.msg(Msg::Pulse(WriterPulse {
            interval_us: 250_000,
            waiting,
            ..WriterPulse::default()
        }));
    }

    fn needs(&self) -> (String, bool) {
        let needs = self.model.first_group().required_standbys();
        (needs.describe(), needs.blocked)
    }

    fn link(&self, node: &str) -> LinkStatus {
        self.model
            .first_group()
            .standby_status(self.model.first_group().node(&name(node)).unwrap())
            .link
    }

    fn value(&self, condition: &str) -> bool {
        condition
            .parse::<replab_lesson::condition::Condition>()
            .unwrap()
            .holds_with_value(self.model.first_group().state())
            .0
    }
}

/// A standby that is level, and last replied so long ago.
fn row(name: &str, sync: &str, reply_age_ms: i64) -> SenderRow {
    sender(name, sync, 100, reply_age_ms)
}

/// The story: the clients stay on p under its rule, cut off from both standbys, and s1 is promoted over there.
fn two_primaries() -> Lab {
    let mut lab = Lab::live(2);
    lab.command("sync any 1 (s1, s2)");
    lab.complete_last(OpOutput::Rule {
        names: "ANY 1 (s1, s2)".into(),
    });
    lab.command("target p");
    lab.command_ok("cut p | s1 s2");
    lab.observe_all("ANY 1 (s1, s2)", &[("s1", 700), ("s2", 700)]);
    lab.promote("s1");
    lab.observe(
        "s1",
        Sample {
            timeline: 2,
            ..primary_with_rule("")
        },
    );

    let p = Sample {
        senders: vec![row("s1", "quorum", 3_000), row("s2", "quorum", 3_000)],
        ..primary_with_rule("ANY 1 (s1, s2)")
    };
    lab.observe("p", p);
    lab.waiting(&[2_000, 2_000]);
    lab
}

#[test]
fn status_refers_to_the_server_the_clients_use() {
    let mut lab = two_primaries();
    lab.in_flight(&[2_100, 2_100]);
    assert_eq!(
        (
            lab.model.first_group().primary.clone(),
            lab.model.first_group().write_target_name()
        ),
        (Some(name("s1")), Some(&name("p")))
    );
    assert!(lab.model.first_group().has_other_primary());
    assert_eq!(lab.model.first_group().write_target_rule_text(), Some("ANY 1 (s1, s2)"));
    let waits = lab.model.first_group().blocked_commits();
    assert_eq!(
        waits.iter().map(|w| (w.client.as_str(), w.listed)).collect::<Vec<_>>(),
        [("client 1", true), ("client 2", true)]
    );
    assert_eq!(lab.needs(), ("1 of s1, s2".to_owned(), true));
    assert_snapshot!(
        "commit_wait_on_the_old_primary",
        lab.model.first_group().describe_commit_wait().text
    );
    assert!(
        matches!(lab.link("s2"), LinkStatus::LastKnown { ms, .. } if ms >= 3_000),
        "{:?}",
        lab.link("s2")
    );
    let countdown = lab.model.first_group().sync_standby_countdown().unwrap();
    assert_eq!((countdown.by, countdown.on), (name("p"), name("s2")));

    for condition in [
        "rule = ANY 1 (s1, s2)",
        "waiting = 2",
        "longest_wait >= 2s",
        "streaming = 0",
    ] {
        assert!(lab.value(condition), "{condition}");
    }

    assert!(lab.has(EntryKind::BlockedCommits(2), Tone::Warn));
    // What the panel shows is what its keys act on.
    for (command, on) in [("cancel", "p"), ("sync off", "p")] {
        let effects = lab.command(command);
        assert!(
            format!("{effects:?}").contains(&format!("node: NodeName(\"{on}\")")),
            "{command}: {effects:?}"
        );
        lab.complete_last(if command == "cancel" {
            OpOutput::Sessions(2)
        } else {
            OpOutput::Rule { names: String::new() }
        });
    }

    assert!(!lab.has(EntryKind::LinkState(name("s2")), Tone::Good));
    assert_eq!(lab.count(&EntryKind::BlockedCommits(0)), 0);
    assert!(lab.value("rule = off"));
    assert_snapshot!(journals());
}

/// Only the new primary gets heartbeats, but across a cut the old one's rows are stale however quiet it is.
#[test]
fn no_standby_streams_across_a_cut() {
    let mut lab = two_primaries();
    for age in [4_000, 9_000, 30_000] {
        lab.wait_ms(5_000);
        lab.observe(
            "p",
            Sample {
                senders: vec![row("s2", "quorum", age)],
                ..primary_with_rule("ANY 1 (s1, s2)")
            },
        );

        assert!(
            matches!(lab.link("s2"), LinkStatus::LastKnown { .. }),
            "{age}: {:?}",
            lab.link("s2")
        );
    }

    assert!(!lab.has(EntryKind::LinkState(name("s2")), Tone::Good));
    lab.command_ok("heal p s2");
    lab.observe(
        "p",
        Sample {
            senders: vec![row("s2", "quorum", 1)],
            ..primary_with_rule("ANY 1 (s1, s2)")
        },
    );
    assert!(lab.has(EntryKind::LinkState(name("s2")), Tone::Good));
}

/// A target that takes no writes has no commits: what is reported is the primary's.
#[test]
fn status_falls_back_to_the_primary_when_the_target_is_a_standby() {
    let mut lab = Lab::live(2);
    lab.observe_all("FIRST 1 (s1)", &[]);
    lab.command("target s2");
    assert_eq!(lab.model.first_group().write_target_name(), Some(&name("p")));
    assert!(!lab.model.first_group().has_other_primary());
    assert!(lab.value("rule = FIRST 1 (s1)"));
}

#[test]
fn commits_left_on_another_server_are_reported() {
    let mut lab = two_primaries();
    lab.command("target s1");
    assert!(lab.has(EntryKind::CommitsLeftBehind, Tone::Warn));
    assert_eq!(lab.model.first_group().write_target_name(), Some(&name("s1")));
    assert!(lab.value("waiting = 0") && lab.value("rule = off"));
    assert_snapshot!(journals());
}

#[test]
fn silent_standby_does_not_hold_up_a_commit_that_it_has_confirmed() {
    for rule in ["FIRST 2 (s1, s2)", "ANY 2 (s1, s2)"] {
        let mut lab = Lab::live(2);
        lab.observe_all(rule, &[]);
        let state = if rule.starts_with("ANY") { "quorum" } else { "sync" };
        // s1 has confirmed the WAL up to 100, and s2 up to 200.
        let observe = |lab: &mut Lab, wal: u64, commits: Vec<WaitingCommit>| {
            lab.wait_ms(1_000);
            let p = Sample {
                wal: Lsn(wal),
                senders: vec![sender("s1", state, 100, 1), sender("s2", state, 200, 1)],
                waiting: commits,
                ..primary_with_rule(rule)
            };
            lab.observe("p", p);
            lab.needs()
        };

        lab.command_ok("cut p s1");
        assert_eq!(observe(&mut lab, 200, vec![waiting(1, 600)]), ("s1".into(), true));

        // Later WAL, such as a checkpoint's, doesn't matter to the commit.
        lab.command_ok("cut p s2");
        assert_eq!(observe(&mut lab, 300, vec![waiting(1, 1_600)]), ("s1".into(), true));

        let both = ("s1 and s2".into(), true);
        assert_eq!(
            observe(&mut lab, 400, vec![waiting(1, 900)]),
            both,
            "the client's next commit"
        );
        assert_eq!(observe(&mut lab, 400, vec![]), both);
    }
}

#[test]
fn commit_waits_only_for_required_standbys() {
    let needs = |rule: &str, standbys, faults: &[&str], silent: &[(&str, i64)], gone: &[&str]| {
        let mut lab = Lab::live(standbys);
        lab.observe_all(rule, &[]);
        for fault in faults {
            lab.command_ok(fault);
        }

        lab.observe_all(rule, silent);
        let mut p = lab
            .model
            .first_group()
            .node(&name("p"))
            .unwrap()
            .sample
            .clone()
            .unwrap();
        p.senders.retain(|r| !gone.contains(&r.name.as_str()));
        lab.observe("p", p);
        lab.needs()
    };
    let summary = |text: &str, held| (text.to_owned(), held);

    // s2 was just cut: p needs s1, which is healthy, and isn't blocked.
    assert_eq!(
        needs("ANY 1 (s1, s2)", 2, &["cut p s2"], &[], &[]),
        summary("s1", false)
    );
    assert_eq!(
        needs("ANY 1 (s1, s2)", 2, &["cut p s2"], &[("s2", 2_000)], &[]),
        summary("s1", false)
    );
    assert_eq!(needs("ANY 1 (s1, s2)", 2, &[], &[], &[]), summary("1 of s1, s2", false));
    assert_eq!(needs("ANY 2 (s1, s2)", 2, &["cut p s2"], &[], &[]), summary("s2", true));
    assert_eq!(
        needs("ANY 2 (s1, s2, s3)", 3, &["cut p | s2 s3"], &[], &[]),
        summary("1 of s2, s3", true)
    );
    assert_eq!(
        needs("ANY 2 (s1, s2, s3)", 3, &["cut p s3"], &[], &["s2"]),
        summary("1 of s2, s3", true)
    );

    // A rule that names the server itself never waits for it.
    assert_eq!(
        needs("ANY 1 (p, s1, s2)", 2, &["cut p s1"], &[], &["s2"]),
        summary("1 of s1, s2", true)
    );
    assert_eq!(needs("FIRST 1 (s1)", 2, &["cut p s1"], &[], &[]), summary("s1", true));
    assert_eq!(needs("FIRST 1 (s1)", 2, &[], &[], &["s1"]), summary("s1", true));
    assert_eq!(needs("FIRST 1 (s1)", 2, &[], &[], &[]), summary("s1", false));
    assert_eq!(
        needs("FIRST 2 (s1, s2)", 2, &["cut p s1"], &[], &["s2"]),
        summary("s1 and s2", true)
    );
    assert_eq!(
        needs("FIRST 2 (s1, s2, s3)", 3, &["cut p s1"], &[], &["s2", "s3"]),
        summary("s1 and 1 of s2, s3", true)
    );
    assert_eq!(needs("", 2, &["cut p s1"], &[], &[]), summary("", false));

    // More than there are.
    assert_eq!(
        needs("ANY 3 (s1, s2)", 2, &[], &[], &["s2"]),
        summary("s2 and another standby", true)
    );
}

/// At 100 writes a second some commit is always in flight, and none waits.
#[test]
fn wait_is_shown_when_long_or_blocked() {
    let mut lab = Lab::live(2);
    lab.observe_all("ANY 1 (s1, s2)", &[]);
    for age in [1, 80, 499] {
        lab.waiting(&[age]);
        lab.in_flight(&[u64::try_from(age).unwrap()]);
        lab.wait_ms(200);
        assert_eq!(
            (
                lab.model.first_group().blocked_commits(),
                lab.model.first_group().commits_awaiting_standby().len()
            ),
            (vec![], 1),
            "{age}"
        );
    }

    lab.waiting(&[700, 20]);
    assert_eq!(
        lab.model.first_group().blocked_commits().len(),
        1,
        "the one that is long"
    );

    assert_eq!(lab.last_kind(), EntryKind::BlockedCommits(1));
    lab.waiting(&[20]);
    assert_eq!(lab.last_kind(), EntryKind::BlockedCommits(0));

    // Blocked by a fault: reported without delay.
    lab.command_ok("cut p | s1 s2");
    lab.waiting(&[20]);
    assert_eq!(lab.model.first_group().blocked_commits().len(), 1);
    assert_eq!(lab.last_kind(), EntryKind::BlockedCommits(1));
    assert_snapshot!(journals());
}

#[test]
fn a_slow_commit_in_an_old_sample_is_not_blocked() {
    let mut lab = Lab::live(2);
    lab.command_ok("slow p s1 300ms");
    lab.observe_all("FIRST 1 (s1)", &[]);
    lab.waiting(&[550]);
    lab.wait_ms(900);
    assert_eq!(lab.model.first_group().blocked_commits(), []);

    lab.waiting(&[1_450]);
    assert_eq!(lab.model.first_group().blocked_commits().len(), 1);
}

/// Its clients have lost it: whatever becomes of their commits, they wait for no standby.
#[test]
fn no_commit_waits_on_a_stopped_server() {
    let mut lab = Lab::live(2);
    lab.observe_all("ANY 1 (s1, s2)", &[]);
    lab.command_ok("cut p | s1 s2");
    lab.waiting(&[900, 900]);
    assert_eq!(lab.model.first_group().blocked_commits().len(), 2);
    lab.command_ok("kill p");
    lab.wait_ms(3_000);
    assert_eq!(lab.model.first_group().blocked_commits(), vec![]);
}

/// What the writer alone knows of: the server's answers can't come.
#[test]
fn missing_reply_is_a_wait_when_long_or_the_link_is_cut() {
    let mut lab = Lab::live(2);
    lab.in_flight(&[120]);
    assert_eq!(lab.model.first_group().blocked_commits(), []);
    lab.in_flight(&[620]);
    assert_eq!(lab.model.first_group().blocked_commits().len(), 1);
    lab.in_flight(&[120]);
    lab.command_ok("cut client p");
    assert_eq!(
        lab.model
            .first_group()
            .blocked_commits()
            .iter()
            .map(|w| (w.client.as_str(), w.listed))
            .collect::<Vec<_>>(),
        [("client 1", false)]
    );
}

/// How far a dead server was isn't known: what its standbys lack of it isn't either.
#[test]
fn no_standby_is_caught_up_with_a_dead_primary() {
    let mut lab = Lab::live(2);
    lab.command_ok("kill p");
    let behind = |lab: &Lab| {
        lab.model
            .first_group()
            .replication_status()
            .into_iter()
            .map(|r| (r.behind, r.lag_us, r.idle))
            .collect::<Vec<_>>()
    };
    assert_eq!(behind(&lab), [(None, None, false); 2]);
    lab.wait_ms(500);
    for node in ["s1", "s2"] {
        lab.observe(node, sample(Role::Standby, 100));
    }

    assert_eq!(
        (lab.link("s1"), behind(&lab)),
        (LinkStatus::Disconnected, vec![(None, None, false); 2])
    );
    assert!(!lab.value("replay_lag(s1) = 0") && !lab.value("replay_lag(s1) > 0"));
}

#[test]
fn standbys_follow_where_there_are_any() {
    let mut lab = Lab::live(1);
    assert!(
        lab.model
            .first_group()
            .describe_rule()
            .text
            .contains("Standbys catch up later")
    );
    lab.observe("p", primary_with_rule(""));
    let words = lab.model.first_group().describe_rule().text;
    assert!(
        words.contains("No standby is connected") && !words.contains("catch up"),
        "{words}"
    );
}

/// What is reported of the rule names the server that has it.
#[test]
fn rule_status_names_its_server() {
    let mut lab = two_primaries();
    lab.command("sync off");
    lab.complete_last(OpOutput::Rule { names: String::new() });
    assert_eq!(lab.last_kind(), result_of("sync off"));
    let words = lab.model.first_group().describe_rule().text;
    assert!(
        words.starts_with("A commit returns when p has flushed it. Standbys catch up later. If p dies and"),
        "{words}"
    );
    lab.command("cancel");
    lab.complete_last(OpOutput::Sessions(1));
    assert_eq!(lab.last_kind(), result_of("cancel"));
    lab.command("terminate");
    lab.complete_last(OpOutput::Sessions(1));
    assert_eq!(lab.last_kind(), result_of("terminate"));
    lab.command("sync any 1 (p, s1, s2)");
    assert!(lab.has(EntryKind::UnknownNameInRule, Tone::Plain));

    // s1 is the lab's primary; here it is a name like any other.
    lab.command_ok("freeze p");
    let words = "p is frozen: connections stay open, and nothing can commit until p is thawed or the clients go to another server";
    assert!(
        lab.model.first_group().describe_rule().text.starts_with(words),
        "{}",
        lab.model.first_group().describe_rule().text
    );
    assert_snapshot!(journals());
}

/// A namesake on the server where the clients are is reported there, and not of the lab's primary.
#[test]
fn namesake_is_reported_on_the_server_the_clients_use() {
    let mut lab = two_primaries();
    let slot = |name: &str, pid| replab_data::nodes::sample::SlotRow {
        name: name.into(),
        active: true,
        restart: None,
        wal_status: None,
        kept_bytes: None,
        safe_bytes: None,
        pid: Some(pid),
        logical: false,
        invalidated: None,
        ..Default::default()
    };

    let other = SenderRow {
        pid: 99,
        ..row("s2", "quorum", 1)
    };
    let own = SenderRow {
        pid: 12,
        ..row("s2", "quorum", 3_000)
    };
    lab.observe(
        "p",
        Sample {
            senders: vec![own, other],
            slots: vec![slot("s2", 12)],
            ..primary_with_rule("ANY 1 (s1, s2)")
        },
    );
    lab.settle();
    assert!(lab.has(finding("p", Symptom::ForeignSender), Tone::Warn));
    assert_snapshot!("rule_with_a_namesake", lab.model.first_group().describe_rule().text);
    assert_eq!(lab.needs(), ("another s2".to_owned(), false));
    lab.command("target s1");
    assert_snapshot!(
        "rule_without_the_namesake",
        lab.model.first_group().describe_rule().text
    );
    assert_snapshot!(journals());
}

/// If the writer is pinned to a server, another primary doesn't help.
#[test]
fn writes_that_wait_for_a_server_name_it() {
    let mut lab = Lab::live(2);
    lab.command_ok("kill p");
    lab.command("write 5");
    assert_eq!(lab.last_kind(), accepted("write 5"));
    lab.command("target p");
    lab.promote("s1");
    lab.command("write 5");
    assert_eq!(lab.last_kind(), accepted("write 5"));
    assert_snapshot!(journals());
}

/// Frozen, with a failover counting down: the screen says what ends that.
#[test]
fn commits_of_a_frozen_primary_may_continue_elsewhere() {
    let mut lab = Lab::live(2);
    lab.command_ok("freeze p");
    let words =
        "p is frozen: connections stay open, and nothing can commit until p is thawed or a standby is promoted.";
    assert_eq!(lab.model.first_group().describe_rule().text, words);
}

/// No heartbeat comes from or through a frozen node, so its absence starts no countdown.
#[test]
fn no_countdown_when_no_heartbeat_can_arrive() {
    for fault in ["freeze p", "kill p"] {
        let mut lab = Lab::live(2);
        lab.command_ok("follow s2 s1");
        let below = Sample {
            senders: vec![row("s2", "async", 1)],
            ..standby(100)
        };
        lab.observe("s1", below);
        lab.command_ok(fault);
        lab.wait_ms(2_000);
        let quiet = |age_ms: i64| {
            let mut sample = standby(100);
            sample.receiver.as_mut().unwrap().last_msg_age_us = Some(age_ms * 1_000);
            sample
        };
        lab.observe("s2", quiet(2_000));
        assert_eq!(
            lab.model
                .first_group()
                .receiver_countdown(lab.model.first_group().node(&name("s2")).unwrap()),
            None,
            "{fault}"
        );
    }
}

/// Whether a crash was to be expected is a matter of what the commands in progress do, not of how their text ends.
#[test]
fn a_crash_is_expected_only_where_a_command_ends_that_node() {
    let crash = |command: &str, node: &str| {
        let mut lab = Lab::live(3);
        lab.command(command);
        lab.state(node, NodeState::Exited(Some(2)));
        lab.has_unexpected_exit()
    };
    for (command, node, text) in [
        ("kill p", "p", false),
        ("stop s1", "s1", false),
        ("restart p", "p", false),
        ("reset", "s2", false),
        ("switchover s1", "p", false),
        ("remove s3", "s3", false),
        ("add s4 from s1", "s1", true),
        ("sql p SELECT 1 AS p", "p", true),
        ("sql s1 SELECT 'a backup'", "p", true),
        ("follow s2 s1", "s1", true),
        ("follow s2 s1", "s2", true),
        ("kill s1", "s2", true),
        ("switchover s1", "s1", true),
        ("switchover s1", "s2", true),
        ("freeze s1", "s1", true),
        ("cut p s1", "s1", true),
        ("verify", "p", true),
    ] {
        assert_eq!(crash(command, node), text, "{command}: {node}");
    }
}

#[test]
fn a_cancelled_wait_is_at_risk_even_if_a_sample_arrives_before_the_result() {
    const RULE: &str = "FIRST 1 (s1)";
    let primary = |waiting| Sample {
        wal: Lsn(50_100),
        waiting,
        senders: vec![sender("s1", "sync", 100, 1)],
        ..primary_with_rule(RULE)
    };
    let foreign_commit = WaitingCommit {
        application: "psql".to_owned(),
        ..waiting(1, 900)
    };

    let mut lab = Lab::live(1);
    lab.observe_all(RULE, &[]);
    lab.observe("p", primary(vec![foreign_commit]));
    lab.command("cancel");
    lab.observe("p", primary(Vec::new()));
    lab.complete_last(OpOutput::Sessions(1));
    lab.observe("p", primary(Vec::new()));

    let model = lab.model.first_group();
    assert_eq!(
        model.estimate_loss(&model.takeover().unwrap()),
        LossEstimate::Wal(50_000)
    );
}
