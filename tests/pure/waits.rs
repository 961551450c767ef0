//! Reported waits, rules and links refer to the server that the clients use, and claim no more than the lab knows. Driven by messages alone.

mod looks;
mod news;

use crate::kit::by_hand::{Lab, name, ruled, sample, sender, standby};
use replab::model::Lsn;
use replab::model::lab::messages::{Happened, InFlight, Msg, WriterPulse};
use replab::model::nodes::sample::{NodeState, Role, Sample, SenderRow};
use replab::model::replication::status::Link;

impl Lab {
    /// A primary and this many caught-up streaming standbys; the heartbeat has run for a while.
    fn live(standbys: u32) -> Self {
        let mut lab = Self::opened(standbys, None, 0);
        lab.comes_up();
        lab.wait_ms(2_000);
        lab.see_all("", &[]);
        lab
    }

    fn promote(&mut self, node: &str) {
        self.say(&format!("promote {node}"));
        self.ends(Happened::Promoted { timeline: 2, fork: Some(Lsn(100)), names: String::new() });
    }

    /// A sample of each node: p with all its standbys level and this rule, but for those that last replied this many milliseconds ago.
    fn see_all(&mut self, rule: &str, silent: &[(&str, i64)]) {
        let standbys: Vec<String> = self.model.first().names().skip(1).map(ToString::to_string).collect();
        let word = if rule.starts_with("ANY") { "quorum" } else { "sync" };
        let rows = standbys.iter().map(|s| {
            let listed = rule.contains(s.as_str());
            let age = silent.iter().find(|(n, _)| n == s).map_or(1, |(_, ms)| *ms);
            row(s, if listed { word } else { "async" }, age)
        });
        let p = Sample { senders: rows.collect(), ..ruled(rule) };
        self.see("p", p);
        for standby in &standbys {
            self.see(standby, self::standby(100));
        }
    }

    /// p lists commits that have waited for this many milliseconds; its standbys as they were.
    fn waiting(&mut self, ages_ms: &[i64]) {
        let mut p = self.model.first().node(&name("p")).unwrap().sample.clone().unwrap();
        p.waiting = ages_ms.iter().zip(1..).map(|(ms, n)| crate::kit::by_hand::waiting(n, *ms)).collect();
        self.see("p", p);
    }

    /// The writer misses answers for so long.
    fn flights(&mut self, ages_ms: &[u64]) {
        let flight = |(ms, client): (&u64, u32)| InFlight { client, seq: 7, age_us: ms * 1_000 };
        let waiting = ages_ms.iter().zip(1..).map(flight).collect();
        self.msg(Msg::Pulse(WriterPulse { interval_us: 250_000, waiting, ..WriterPulse::default() }));
    }

    fn needs(&self) -> (String, bool) {
        let needs = self.model.first().needs();
        (needs.in_words(), needs.held)
    }

    fn link(&self, node: &str) -> Link {
        self.model.first().rung(self.model.first().node(&name(node)).unwrap()).link
    }

    fn value(&self, condition: &str) -> bool {
        condition.parse::<replab::model::lessons::condition::Condition>().unwrap().check(self.model.first()).0
    }
}

/// A standby that is level, and last replied so long ago.
fn row(name: &str, sync: &str, reply_age_ms: i64) -> SenderRow {
    sender(name, sync, 100, reply_age_ms)
}

/// The story: the clients stay on p under its rule, cut off from both standbys, and s1 is promoted over there.
fn two_primaries() -> Lab {
    let mut lab = Lab::live(2);
    lab.say("sync any 1 (s1, s2)");
    lab.ends(Happened::Rule { names: "ANY 1 (s1, s2)".into() });
    lab.say("target p");
    lab.act("cut p | s1 s2");
    lab.see_all("ANY 1 (s1, s2)", &[("s1", 700), ("s2", 700)]);
    lab.promote("s1");
    lab.see("s1", Sample { timeline: 2, ..ruled("") });
    let p = Sample { senders: vec![row("s1", "quorum", 3_000), row("s2", "quorum", 3_000)], ..ruled("ANY 1 (s1, s2)") };
    lab.see("p", p);
    lab.waiting(&[2_000, 2_000]);
    lab
}

#[test]
fn waits_rule_stream_and_countdown_are_those_of_the_server_where_the_clients_are() {
    let mut lab = two_primaries();
    lab.flights(&[2_100, 2_100]);
    assert_eq!((lab.model.first().primary.clone(), lab.model.first().serving()), (Some(name("s1")), Some(&name("p"))));
    assert!(lab.model.first().has_other_primary());
    assert_eq!(lab.model.first().serving_rule_text(), Some("ANY 1 (s1, s2)"));
    let waits = lab.model.first().waits();
    assert_eq!(
        waits.iter().map(|w| (w.who.as_str(), w.listed)).collect::<Vec<_>>(),
        [("client 1", true), ("client 2", true)]
    );
    assert_eq!(lab.needs(), ("1 of s1, s2".to_owned(), true));
    let words = lab.model.first().commits_in_words();
    assert!(
        words.contains("p. There, a commit returns when any 1 of s1, s2 has flushed it. None answers: commits wait."),
        "{words}"
    );
    assert!(matches!(lab.link("s2"), Link::LastKnown { ms, .. } if ms >= 3_000), "{:?}", lab.link("s2"));
    let countdown = lab.model.first().gives_up_in().unwrap();
    assert_eq!((countdown.by, countdown.on), (name("p"), name("s2")));
    for condition in ["rule = ANY 1 (s1, s2)", "waiting = 2", "longest_wait >= 2s", "streaming = 0"] {
        assert!(lab.value(condition), "{condition}");
    }
    assert!(lab.said("2 commits wait for a synchronous standby (1 of s1, s2): done on p, not acknowledged"));
    // What the panel tells is what its keys act on.
    for (command, on) in [("cancel", "p"), ("sync off", "p")] {
        let effects = lab.say(command);
        assert!(format!("{effects:?}").contains(&format!("node: NodeName(\"{on}\")")), "{command}: {effects:?}");
        lab.ends(if command == "cancel" { Happened::Sessions(2) } else { Happened::Rule { names: String::new() } });
    }
    assert!(!lab.said("s2 streams from p") && !lab.said("no commit waits any more"));
    assert!(lab.value("rule = off"));
}

/// Only the new primary gets heartbeats, but across a cut the old one's rows are stale however quiet it is.
#[test]
fn nobody_streams_across_a_cut() {
    let mut lab = two_primaries();
    for age in [4_000, 9_000, 30_000] {
        lab.wait_ms(5_000);
        lab.see("p", Sample { senders: vec![row("s2", "quorum", age)], ..ruled("ANY 1 (s1, s2)") });
        assert!(matches!(lab.link("s2"), Link::LastKnown { .. }), "{age}: {:?}", lab.link("s2"));
    }
    assert!(!lab.said("s2 streams from p"));
    lab.act("heal p s2");
    lab.see("p", Sample { senders: vec![row("s2", "quorum", 1)], ..ruled("ANY 1 (s1, s2)") });
    assert!(lab.said("s2 streams from p"));
}

/// A target that takes no writes has no commits: what is reported is the primary's.
#[test]
fn a_standby_serves_nobody() {
    let mut lab = Lab::live(2);
    lab.see_all("FIRST 1 (s1)", &[]);
    lab.say("target s2");
    assert_eq!(lab.model.first().serving(), Some(&name("p")));
    assert!(!lab.model.first().has_other_primary());
    assert!(lab.value("rule = FIRST 1 (s1)"));
}

#[test]
fn commits_that_the_clients_leave_on_another_server_are_told() {
    let mut lab = two_primaries();
    lab.say("target s1");
    assert!(lab.said("2 commits still wait on p; the writer moved on and won't learn what becomes of them"));
    assert_eq!(lab.model.first().serving(), Some(&name("s1")));
    assert!(lab.value("waiting = 0") && lab.value("rule = off"));
}

#[test]
fn a_commit_waits_for_those_whom_it_truly_needs() {
    let needs = |rule: &str, standbys, faults: &[&str], silent: &[(&str, i64)], gone: &[&str]| {
        let mut lab = Lab::live(standbys);
        lab.see_all(rule, &[]);
        for fault in faults {
            lab.act(fault);
        }
        lab.see_all(rule, silent);
        let mut p = lab.model.first().node(&name("p")).unwrap().sample.clone().unwrap();
        p.senders.retain(|r| !gone.contains(&r.name.as_str()));
        lab.see("p", p);
        lab.needs()
    };
    let told = |text: &str, held| (text.to_owned(), held);
    // s2 was just cut: p needs s1, which is healthy, and isn't blocked.
    assert_eq!(needs("ANY 1 (s1, s2)", 2, &["cut p s2"], &[], &[]), told("s1", false));
    assert_eq!(needs("ANY 1 (s1, s2)", 2, &["cut p s2"], &[("s2", 2_000)], &[]), told("s1", false));
    assert_eq!(needs("ANY 1 (s1, s2)", 2, &[], &[], &[]), told("1 of s1, s2", false));
    assert_eq!(needs("ANY 2 (s1, s2)", 2, &["cut p s2"], &[], &[]), told("s2", true));
    assert_eq!(needs("ANY 2 (s1, s2, s3)", 3, &["cut p | s2 s3"], &[], &[]), told("1 of s2, s3", true));
    assert_eq!(needs("ANY 2 (s1, s2, s3)", 3, &["cut p s3"], &[], &["s2"]), told("1 of s2, s3", true));
    // A rule that names the server itself never waits for it.
    assert_eq!(needs("ANY 1 (p, s1, s2)", 2, &["cut p s1"], &[], &["s2"]), told("1 of s1, s2", true));
    assert_eq!(needs("FIRST 1 (s1)", 2, &["cut p s1"], &[], &[]), told("s1", true));
    assert_eq!(needs("FIRST 1 (s1)", 2, &[], &[], &["s1"]), told("s1", true));
    assert_eq!(needs("FIRST 1 (s1)", 2, &[], &[], &[]), told("s1", false));
    assert_eq!(needs("FIRST 2 (s1, s2)", 2, &["cut p s1"], &[], &["s2"]), told("s1 and s2", true));
    assert_eq!(needs("FIRST 2 (s1, s2, s3)", 3, &["cut p s1"], &[], &["s2", "s3"]), told("s1 and 1 of s2, s3", true));
    assert_eq!(needs("", 2, &["cut p s1"], &[], &[]), told("", false));
    // More than there are.
    assert_eq!(needs("ANY 3 (s1, s2)", 2, &[], &[], &["s2"]), told("s2 and another standby", true));
}

/// At 100 writes a second some commit is always in flight, and none waits.
#[test]
fn a_wait_is_shown_when_it_is_long_or_held() {
    let mut lab = Lab::live(2);
    lab.see_all("ANY 1 (s1, s2)", &[]);
    for age in [1, 80, 499] {
        lab.waiting(&[age]);
        lab.flights(&[u64::try_from(age).unwrap()]);
        lab.wait_ms(200);
        assert_eq!((lab.model.first().waits(), lab.model.first().waiting().len()), (vec![], 1), "{age}");
    }
    lab.waiting(&[700, 20]);
    assert_eq!(lab.model.first().waits().len(), 1, "the one that is long");
    assert!(
        lab.last_words().contains("1 commit waits for a synchronous standby (1 of s1, s2)"),
        "{}",
        lab.last_words()
    );
    lab.waiting(&[20]);
    assert_eq!(lab.last_words(), "no commit waits any more", "one is always on its way");
    // Blocked by a fault: reported without delay.
    lab.act("cut p | s1 s2");
    lab.waiting(&[20]);
    assert_eq!(lab.model.first().waits().len(), 1);
    assert!(
        lab.last_words().contains("1 commit waits for a synchronous standby (1 of s1, s2)"),
        "{}",
        lab.last_words()
    );
}

/// Its clients have lost it: whatever becomes of their commits, they wait for nobody.
#[test]
fn nobody_waits_on_a_server_that_is_down() {
    let mut lab = Lab::live(2);
    lab.see_all("ANY 1 (s1, s2)", &[]);
    lab.act("cut p | s1 s2");
    lab.waiting(&[900, 900]);
    assert_eq!(lab.model.first().waits().len(), 2);
    lab.act("kill p");
    lab.wait_ms(3_000);
    assert_eq!(lab.model.first().waits(), vec![]);
}

/// What the writer alone knows of: the server's answers can't come.
#[test]
fn an_answer_that_is_missed_is_a_wait_when_it_is_long_or_the_way_is_cut() {
    let mut lab = Lab::live(2);
    lab.flights(&[120]);
    assert_eq!(lab.model.first().waits(), []);
    lab.flights(&[620]);
    assert_eq!(lab.model.first().waits().len(), 1);
    lab.flights(&[120]);
    lab.act("cut client p");
    assert_eq!(
        lab.model.first().waits().iter().map(|w| (w.who.as_str(), w.listed)).collect::<Vec<_>>(),
        [("client 1", false)]
    );
}

/// How far a dead server was isn't known: what its standbys lack of it isn't either.
#[test]
fn nobody_is_level_with_a_dead_primary() {
    let mut lab = Lab::live(2);
    lab.act("kill p");
    let behind =
        |lab: &Lab| lab.model.first().ladder().into_iter().map(|r| (r.behind, r.lag_us, r.idle)).collect::<Vec<_>>();
    assert_eq!(behind(&lab), [(None, None, false); 2]);
    lab.wait_ms(500);
    for node in ["s1", "s2"] {
        lab.see(node, sample(Role::Standby, 100));
    }
    assert_eq!((lab.link("s1"), behind(&lab)), (Link::Disconnected, vec![(None, None, false); 2]));
    assert!(!lab.value("replay_lag(s1) = 0") && !lab.value("replay_lag(s1) > 0"));
}

#[test]
fn standbys_follow_where_there_are_any() {
    let mut lab = Lab::live(1);
    assert!(lab.model.first().rule_in_words().contains("Standbys follow later"));
    lab.see("p", ruled(""));
    let words = lab.model.first().rule_in_words();
    assert!(words.contains("No standby is connected") && !words.contains("follow"), "{words}");
}

/// What is reported of the rule names the server that has it.
#[test]
fn the_rule_is_told_of_the_server_that_has_it() {
    let mut lab = two_primaries();
    lab.say("sync off");
    lab.ends(Happened::Rule { names: String::new() });
    assert_eq!(lab.last_words(), "the rule is off: commits return when p has flushed them");
    let words = lab.model.first().rule_in_words();
    assert!(
        words.starts_with("A commit returns when p has flushed it. Standbys follow later. If p dies and"),
        "{words}"
    );
    lab.say("cancel");
    lab.ends(Happened::Sessions(1));
    assert_eq!(
        lab.last_words(),
        "1 wait cancelled: that commit is acknowledged with a warning; it is there on p, perhaps nowhere else"
    );
    lab.say("terminate");
    lab.ends(Happened::Sessions(1));
    assert_eq!(lab.last_words(), "1 session ended: its client never learns that the commit is there");
    lab.say("sync any 1 (p, s1, s2)");
    assert!(lab.said("p is the server itself, no standby of its own"), "{}", lab.last_words());
    // s1 is the lab's primary; here it is a name like any other.
    lab.act("freeze p");
    let words = "p is frozen: connections stay open, and no commit returns until p is thawed or the clients go to another server";
    assert!(lab.model.first().rule_in_words().starts_with(words), "{}", lab.model.first().rule_in_words());
}

/// A namesake on the server where the clients are is reported there, and not of the lab's primary.
#[test]
fn what_bears_a_standbys_name_is_told_of_the_server_where_the_clients_are() {
    let mut lab = two_primaries();
    let slot = |name: &str, pid| replab::model::nodes::sample::SlotRow {
        name: name.into(),
        active: true,
        restart: None,
        wal_status: None,
        kept_bytes: None,
        safe_bytes: None,
        pid: Some(pid),
        logical: false,
        invalidated: None,
        copy: None,
    };
    let other = SenderRow { pid: 99, ..row("s2", "quorum", 1) };
    let own = SenderRow { pid: 12, ..row("s2", "quorum", 3_000) };
    lab.see("p", Sample { senders: vec![own, other], slots: vec![slot("s2", 12)], ..ruled("ANY 1 (s1, s2)") });
    let told = "Another connection to p is called s2 too, and PostgreSQL counts both.";
    assert!(lab.said(told), "{}", lab.last_words());
    let words = lab.model.first().rule_in_words();
    assert!(words.contains(told) && words.contains("any 1 of s1, s2, another s2"), "{words}");
    assert!(!words.contains("None answers"), "{words}");
    assert_eq!(lab.needs(), ("another s2".to_owned(), false));
    lab.say("target s1");
    assert!(!lab.model.first().rule_in_words().contains(told), "s1 has no such connection");
}

/// If the writer is pinned to a server, another primary doesn't help.
#[test]
fn writes_that_wait_for_a_server_name_it() {
    let mut lab = Lab::live(2);
    lab.act("kill p");
    lab.say("write 5");
    assert_eq!(lab.last_words(), "write 5: p does not answer; the writes wait until p or another primary takes them");
    lab.say("target p");
    lab.promote("s1");
    lab.say("write 5");
    assert_eq!(lab.last_words(), "write 5: p does not answer; the writes wait until p takes them");
}

/// Frozen, with a failover counting down: what ends that is said.
#[test]
fn a_frozen_primarys_commits_may_go_on_elsewhere() {
    let mut lab = Lab::live(2);
    lab.act("freeze p");
    let words = "p is frozen: connections stay open, and no commit returns until p is thawed or a standby is promoted.";
    assert_eq!(lab.model.first().rule_in_words(), words);
}

/// No heartbeat comes from or through a frozen node, so its absence starts no countdown.
#[test]
fn nobody_is_given_up_on_for_a_heartbeat_that_cannot_come() {
    for fault in ["freeze p", "kill p"] {
        let mut lab = Lab::live(2);
        lab.act("follow s2 s1");
        let below = Sample { senders: vec![row("s2", "async", 1)], ..standby(100) };
        lab.see("s1", below);
        lab.act(fault);
        lab.wait_ms(2_000);
        let quiet = |age_ms: i64| {
            let mut sample = standby(100);
            sample.receiver.as_mut().unwrap().last_msg_age_us = Some(age_ms * 1_000);
            sample
        };
        lab.see("s2", quiet(2_000));
        assert_eq!(lab.model.first().receiver_countdown(lab.model.first().node(&name("s2")).unwrap()), None, "{fault}");
    }
}

/// Whether a crash was to be expected is a matter of what the commands in progress do, not of how their text ends.
#[test]
fn a_crash_is_expected_only_where_a_command_ends_that_node() {
    let crash = |command: &str, node: &str| {
        let mut lab = Lab::live(3);
        lab.say(command);
        lab.state(node, NodeState::Exited(Some(2)));
        lab.said(&format!("{node} went down by itself (exit code 2)"))
    };
    for (command, node, told) in [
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
        assert_eq!(crash(command, node), told, "{command}: {node}");
    }
}
