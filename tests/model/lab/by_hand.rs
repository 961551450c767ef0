//! Changes that no command made: the lab derives roles, upstreams and histories from samples.

use insta::assert_snapshot;
use replab_cluster::journal::EntryKind;
use replab_cluster::symptom::Symptom;
use replab_data::nodes::setup::{DataCopy, Peer, Setup, Source};
use replab_data::passwords::without_passwords;
use replab_data::tone::Tone;
use replab_observe::addresses::AddressBook;
use replab_pg::conninfo::Conninfo;

use super::slots::slot;
use super::*;
use crate::support::journal::{HasJournal as _, finding};
use crate::support::simulated::journals;

const RULE: &str = "ANY 1 (s1, s2)";

fn leading(sample: Sample, timeline: u32, fork: Option<u64>) -> Sample {
    Sample {
        timeline,
        setup: Some(Setup {
            fork: fork.map(Lsn),
            ..Setup::default()
        }),
        ..sample
    }
}

pub(super) fn following(upstream: &str, application_name: &str, wal: u64) -> Sample {
    let peer = Peer {
        is_direct: false,
        address: "relay:1".into(),
        node: upstream.parse().ok(),
    };
    let source = Source {
        user: None,
        peer,
        application_name: application_name.into(),
        slot: None,
    };

    Sample {
        setup: Some(Setup {
            source: Some(source),
            ..Setup::default()
        }),
        ..standby(wal)
    }
}

/// p with this rule, and s1 and s2 under these names.
pub(super) fn lab(rule: &str, names: [&str; 2]) -> Lab {
    let mut lab = Lab::open(None);
    lab.finish_startup();
    lab.observe("s1", following("p", names[0], 100));
    lab.observe("s2", following("p", names[1], 100));
    lab.observe(
        "p",
        leading(
            primary(rule, &[(names[0], "quorum", 100), (names[1], "quorum", 100)], 0),
            1,
            None,
        ),
    );
    lab
}

fn promote_s1(lab: &mut Lab) -> Vec<Effect> {
    lab.observe("s1", leading(primary("", &[], 0), 2, Some(100)))
}

fn upstream_of(lab: &Lab, node: &str) -> Option<String> {
    lab.model
        .first_group()
        .node(&name(node))
        .unwrap()
        .upstream
        .as_ref()
        .map(ToString::to_string)
}

#[test]
fn a_promotion_is_judged_by_samples_from_after_the_primary_ended() {
    for (s2_has, risk) in [(100, None), (120, Some("s2 is ahead of s1"))] {
        let mut lab = lab("ANY 1 (one, two)", ["one", "two"]);
        lab.state("p", NodeState::Exited(Some(137)));
        promote_s1(&mut lab);
        assert_eq!(
            lab.model.first_group().primary,
            Some(name("p")),
            "what s2 has isn't known yet"
        );
        let effects = lab.observe("s2", following("p", "two", s2_has));
        assert!(effects.contains(&Effect::Heartbeat(Some(name("s1")))), "{effects:?}");
        let group = lab.model.first_group();
        assert_eq!(
            (&group.primary, &group.writer.plan.target),
            (&Some(name("s1")), &Some(name("s1")))
        );
        assert_eq!(group.unsafe_election.as_deref(), risk);
        assert_eq!(
            group.timelines.last().map(|t| (t.id, t.fork)),
            Some((2, Some(Lsn(100))))
        );
    }
}

#[test]
fn a_standby_that_has_followed_already_is_not_ahead() {
    let mut lab = lab(RULE, ["s1", "s2"]);
    lab.state("p", NodeState::Exited(Some(137)));
    promote_s1(&mut lab);
    let effects = lab.observe(
        "s2",
        Sample {
            timeline: 2,
            ..following("s1", "s2", 300)
        },
    );

    assert!(
        effects.contains(&Effect::Upstream(name("s2"), Some(name("s1")))),
        "{effects:?}"
    );
    let group = lab.model.first_group();
    assert_eq!((&group.primary, &group.unsafe_election), (&Some(name("s1")), &None));
}

#[test]
fn a_standby_that_is_seen_on_the_new_timeline_first_is_not_ahead() {
    let mut lab = lab(RULE, ["s1", "s2"]);
    lab.state("p", NodeState::Exited(Some(137)));
    lab.observe(
        "s2",
        Sample {
            timeline: 2,
            ..following("s1", "s2", 300)
        },
    );
    promote_s1(&mut lab);
    let group = lab.model.first_group();
    assert_eq!((&group.primary, &group.unsafe_election), (&Some(name("s1")), &None));
}

#[test]
fn a_promotion_beside_a_running_primary_is_a_split_brain_until_the_rewind() {
    let mut lab = lab("", ["s1", "s2"]);
    promote_s1(&mut lab);
    lab.observe("s2", following("p", "s2", 100));
    lab.observe("p", leading(primary("", &[], 0), 1, None));
    assert_eq!(
        lab.model.first_group().split_brain_primaries(),
        Some(vec![&name("s1"), &name("p")])
    );
    assert_eq!(lab.count(&EntryKind::SecondPrimary(name("p"))), 1);

    // The other way round: the promoted node is rewound, and the old primary is the only one again.
    lab.wait_ms(600);
    let mut rewound = following("p", "s1", 100);
    rewound.setup.as_mut().unwrap().copy = Some(DataCopy {
        rewound: true,
        started: "now".into(),
    });
    lab.observe("s1", rewound);
    let group = lab.model.first_group();
    assert_eq!(
        (&group.primary, group.split_brain_primaries()),
        (&Some(name("p")), None)
    );
    assert!(!group.has_other_history_than_primary(group.node(&name("s1")).unwrap()));
    assert!(lab.has(EntryKind::DataReplaced(name("s1")), Tone::Plain));
    assert_snapshot!(journals());
}

#[test]
fn a_primary_that_restarts_as_a_standby_leaves_no_primary() {
    let mut lab = lab("", ["s1", "s2"]);
    lab.observe("p", following("s1", "p", 100));
    assert_eq!(lab.model.first_group().primary, None);
    for (width, height) in [(80, 24), (160, 45)] {
        let mut terminal = ratatui::Terminal::new(ratatui::backend::TestBackend::new(width, height)).unwrap();
        let view = replab_ui::view::View::new(replab_ui::ColourMode::Full, replab_ui::Shade::Dark);
        terminal
            .draw(|frame| replab_ui::render(frame, &lab.model, &view))
            .unwrap();
    }

    promote_s1(&mut lab);
    lab.observe("s2", following("p", "s2", 100));
    lab.observe("p", following("s1", "p", 100));
    assert_eq!(lab.model.first_group().primary, Some(name("s1")));
}

#[test]
fn a_sample_overrules_a_command_unless_it_may_be_older() {
    let mut lab = lab("", ["s1", "s2"]);
    lab.command_ok("follow s2 s1");
    lab.observe("s2", following("p", "s2", 100));
    assert_eq!(upstream_of(&lab, "s2").as_deref(), Some("s1"));
    lab.wait_ms(600);
    lab.observe("s2", following("p", "s2", 100));
    assert_eq!(upstream_of(&lab, "s2").as_deref(), Some("p"));
}

#[test]
fn an_unknown_address_is_shown_as_unknown_and_reported_once() {
    let mut lab = lab("", ["s1", "s2"]);
    for _ in 0..2 {
        lab.observe("s2", following("", "s2", 100));
    }

    assert_eq!(
        (
            upstream_of(&lab, "s2"),
            lab.count(&EntryKind::UpstreamChanged(name("s2")))
        ),
        (None, 1)
    );
    let status = lab.model.first_group().replication_status().pop().unwrap();
    assert_eq!(
        (status.name, status.link, status.behind),
        (name("s2"), LinkStatus::Unseen, None)
    );
    assert_snapshot!(journals());
}

#[test]
fn of_two_standbys_with_one_name_the_one_that_is_down_is_disconnected() {
    let mut lab = lab("", ["walreceiver", "walreceiver"]);
    lab.state("s1", NodeState::Exited(Some(137)));
    lab.observe("p", leading(primary("", &[("walreceiver", "async", 100)], 0), 1, None));
    let links: Vec<LinkStatus> = lab
        .model
        .first_group()
        .replication_status()
        .into_iter()
        .map(|s| s.link)
        .collect();

    assert_eq!(
        links,
        [LinkStatus::Disconnected, LinkStatus::Connected("streaming".into())]
    );
}

#[test]
fn connection_strings_lead_to_nodes_and_keep_no_password() {
    let book = AddressBook::default();
    book.insert("127.0.0.1", 4001, &name("p"));
    book.insert("s1", 5432, &name("s1"));
    for (text, node, application_name) in [
        ("host=localhost port=4001 password=secret", Some("p"), None),
        (
            r"password='se\'cret host=s1' host = '127.0.0.1' port= 4001 application_name='a b'",
            Some("p"),
            Some("a b"),
        ),
        ("port=4001", Some("p"), None),
        ("host=S1 user=x", Some("s1"), None),
        (
            "postgresql://u:se/cret@localhost:4001/lab?application_name=a%20b",
            Some("p"),
            Some("a b"),
        ),
        ("postgres://s1", Some("s1"), None),
        ("host=s1,localhost port=5432,4001", None, None),
        ("host=localhost port=4002", None, None),
        ("service=secret", None, None),
        ("host='unfinished", None, None),
        ("", None, None),
    ] {
        let read = Conninfo::parse(text);
        assert_eq!(book.node_at(&read.peer.address), node.map(name), "{text}");
        assert_eq!(read.application_name.as_deref(), application_name, "{text}");
        assert!(!format!("{read:?}").contains("cret"), "{read:?}");
    }
}

#[test]
fn lost_slot_names_the_standby_that_is_configured_to_use_it() {
    let mut lab = lab("", ["s1", "s2"]);
    let mut s1 = following("p", "s1", 100);
    s1.setup.as_mut().unwrap().source.as_mut().unwrap().slot = Some("mine".into());
    lab.observe("s1", s1);

    for status in ["reserved", "lost"] {
        let slots = vec![slot("mine", status, 0), slot("s1", status, 0)];
        lab.observe(
            "p",
            Sample {
                slots,
                ..primary("", &[], 0)
            },
        );
    }
    lab.settle();
    assert_eq!(lab.tones(&finding("p", Symptom::SlotLost)), [Tone::Bad; 2]);
    assert_snapshot!(journals());
}

#[test]
fn passwords_that_contain_quotes_are_hidden_completely() {
    for (line, shown) in [
        ("PASSWORD 'a''b' LOGIN", "PASSWORD '(password)' LOGIN"),
        ("PASSWORD '''a''' LOGIN", "PASSWORD '(password)' LOGIN"),
        ("'PASSWORD ''a''''b'' LOGIN'", "'PASSWORD ''(password)'' LOGIN'"),
        ("'password=''a b''';", "'password=''(password)''';"),
        (r"password='a\'b' port=1", "password='(password)' port=1"),
        // After a backslash and a quote inside another string, the end of the password is uncertain.
        (r"'password=''a\''b'' port=1'", "'password=''(password)"),
        (r"'password=''a\\''b'' port=1'", "'password=''(password)"),
    ] {
        assert_eq!(without_passwords(line), shown);
    }
}

#[test]
fn passwords_are_hidden_in_log_lines() {
    for (line, shown) in [
        (
            "changed to \"host=p password=abc\"",
            "changed to \"host=p password=(password)\"",
        ),
        (
            "CONNECTION 'password=''a b'' port=1'",
            "CONNECTION 'password=''(password)'' port=1'",
        ),
        (
            "STATEMENT: CREATE ROLE é PASSWORD 'mine';",
            "STATEMENT: CREATE ROLE é PASSWORD '(password)';",
        ),
        (
            "to \"postgresql://u:p@ss@h:1/db\"",
            "to \"postgresql://u:(password)@h:1/db\"",
        ),
        ("host=p password = abc port=1", "host=p password = (password) port=1"),
        ("see https://example.org:443/a", "see https://example.org:443/a"),
        ("password authentication failed", "password authentication failed"),
    ] {
        assert_eq!(without_passwords(line), shown);
    }
}

#[test]
fn lesson_cannot_write_a_host_that_is_an_address_in_disguise() {
    let parses = |host: &str| {
        format!("file s1 postgresql.conf primary_conninfo = 'host={host}'")
            .parse::<replab_cluster::command::Command>()
            .is_ok()
    };
    assert!(parses("smk"));
    assert!(!parses("2130706433") && !parses("0x7f000001"));
}

#[test]
fn a_standby_of_itself_is_not_healthy() {
    let mut lab = lab("", ["s1", "s2"]);
    lab.observe("s1", following("s1", "s1", 100));
    assert!(!lab.model.status().nodes[1].healthy);
}
