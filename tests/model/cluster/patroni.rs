//! A lab under Patroni, by messages alone: the lease, observed handovers, the screen, and what a lesson may contain.

use insta::assert_snapshot;
use replab_cluster::failover::detector::FailoverCause;
use replab_cluster::journal::EntryKind;
use replab_cluster::symptom::Symptom;
use replab_control::commands::admit::check_admission;
use replab_data::nodes::sample::{NodeObservation, NodeState, Observation, Role, Sample};
use replab_data::nodes::setup::Setup;
use replab_data::nodes::topology::Topology;
use replab_data::patroni::{
    DynamicConfig, EtcdKeys, Lease, MemberStatus, PatroniObservation, PatroniPlan, Service, ServiceState,
    SynchronousMode,
};
use replab_data::tone::Tone;
use replab_lab::messages::Msg;
use replab_report::Report;
use replab_ui::input::keys::{Intent, Key};
use replab_ui::panels::terminal::Program;
use replab_ui::view::Panel;

use crate::support::journal::HasJournal as _;
use crate::support::screen::{at_panel, enter_terminal, picture, view};
use crate::support::simulated::{Lab, journals, name, primary_with_rule, sample, sender, standby};
use crate::ui::screens::press;

fn observe(lab: &mut Lab, observation: PatroniObservation) {
    lab.msg(Msg::Observed(Observation::Patroni(Box::new(observation))));
}

fn observe_lease(lab: &mut Lab, lease: Option<(&str, u64)>) {
    let keys = EtcdKeys {
        lease: lease.map(|(holder, left_s)| Lease {
            holder: name(holder),
            left_s,
        }),
        config: DynamicConfig {
            ttl_s: 20,
            loop_wait_s: 1,
            ..DynamicConfig::default()
        },
        ..EtcdKeys::default()
    };
    observe(lab, PatroniObservation::Keys(Ok(keys)));
}

fn observe_status(lab: &mut Lab, node: &str, role: &str) {
    let status = MemberStatus {
        passes_primary_check: role == "primary",
        role: role.to_owned(),
        state: "running".to_owned(),
        ..MemberStatus::default()
    };
    observe(lab, PatroniObservation::Status(name(node), Some(status)));
}

fn observe_servers(lab: &mut Lab) {
    let primary = Sample {
        senders: vec![sender("s1", "async", 100, 0), sender("s2", "async", 100, 0)],
        ..primary_with_rule("")
    };
    lab.observe("p", primary);
    lab.observe("s1", standby(100));
    lab.observe("s2", standby(100));
}

fn healthy_lab() -> Lab {
    let plan = PatroniPlan {
        etcd_members: 3,
        haproxy: false,
    };
    let mut lab = Lab::of(Topology::under_patroni(plan), None, 0);
    observe_lease(&mut lab, Some(("p", 19)));
    for (node, role) in [("p", "primary"), ("s1", "replica"), ("s2", "replica")] {
        observe_status(&mut lab, node, role);
    }
    lab.finish_startup();
    observe_servers(&mut lab);
    lab
}

fn end_service(lab: &mut Lab, service: Service) {
    observe(lab, PatroniObservation::Process(service, ServiceState::Down));
}

fn refusal(lab: &Lab, command: &str) -> Option<String> {
    check_admission(lab.model.first_group().state(), &command.parse().unwrap()).err()
}

#[test]
fn screen_counts_the_lease_down() {
    let mut lab = healthy_lab();
    end_service(&mut lab, Service::Etcd(3));
    end_service(&mut lab, Service::Patroni(name("p")));
    lab.wait_ms(8_000);
    observe_servers(&mut lab);
    observe_lease(&mut lab, Some(("p", 11)));

    insta::assert_snapshot!("patroni_80x24", picture(&lab.model, &view(), (80, 24)));
    insta::assert_snapshot!("patroni_160x45", picture(&lab.model, &view(), (160, 45)));
}

#[test]
fn the_rule_key_reaches_every_mode() {
    for (synchronous_mode, count, next) in [
        (SynchronousMode::Off, 1, "sync first 1 (s1, s2)"),
        (SynchronousMode::On, 1, "sync first 2 (s1, s2)"),
        (SynchronousMode::On, 2, "sync any 1 (s1, s2)"),
        (SynchronousMode::Quorum, 1, "sync off"),
    ] {
        let mut lab = healthy_lab();
        let config = &mut lab.model.groups[0].patroni.as_mut().unwrap().keys.config;
        config.synchronous_mode = synchronous_mode;
        config.synchronous_node_count = Some(count);
        let intents = press(&mut view(), &lab.model, Key::Char('S'));
        assert_eq!(intents, [Intent::Command(next.parse().unwrap())]);
    }
}

#[test]
fn a_rule_waits_for_the_one_before_it() {
    let mut lab = healthy_lab();
    lab.command("sync first 1 (s1, s2)");
    lab.command("sync any 1 (s1, s2)");
    assert_eq!(lab.model.shared.ops.values().filter(|op| !op.deferred).count(), 1);
}

#[test]
fn lease_is_unknown_without_a_quorum() {
    let mut lab = healthy_lab();
    end_service(&mut lab, Service::Etcd(1));
    end_service(&mut lab, Service::Etcd(2));

    let header = picture(&lab.model, &view(), (80, 24));
    assert!(header.lines().nth(2).unwrap().contains("no quorum"), "{header}");
    let screen = picture(&lab.model, &at_panel(Panel::Patroni), (80, 24));
    assert!(
        screen.contains("lease ? unknown") && screen.contains("1 of 3: no quorum"),
        "{screen}"
    );
    assert!(refusal(&lab, "switchover s1").unwrap().contains("no quorum"));
}

#[test]
fn switchover_is_refused_while_etcd_does_not_answer() {
    let mut lab = healthy_lab();
    observe(&mut lab, PatroniObservation::Keys(Err("timeout".to_owned())));
    let why = refusal(&lab, "switchover s1").unwrap();
    assert!(why.contains("etcd isn't responding"), "{why}");

    observe_lease(&mut lab, Some(("p", 19)));
    assert_eq!(refusal(&lab, "switchover s1"), None);
}

#[test]
fn small_panel_shows_the_broken_member_first() {
    let mut lab = healthy_lab();
    end_service(&mut lab, Service::Patroni(name("s2")));
    let mut view = view();
    view.focus_on(Panel::Patroni);
    enter_terminal(&mut view, &lab.model, Program::Shell, &name("p"), "");

    let screen = picture(&lab.model, &view, (80, 19));
    assert!(screen.contains("s2    down") && screen.contains("▼ 2 more"), "{screen}");
}

#[test]
fn long_refusal_is_shown_once() {
    let lab = healthy_lab();
    let mut view = view();
    view.show_toast(Tone::Bad, refusal(&lab, "sync first 1 (s1)").unwrap().repeat(2));

    let screen = picture(&lab.model, &view, (80, 24));
    assert_eq!(screen.matches("✖ Patroni chooses").count(), 1, "{screen}");
    assert!(screen.contains("✔ OK"), "{screen}");
}

#[test]
fn cause_of_a_handover_depends_on_how_the_key_ended() {
    for (left_s, skips, cause) in [
        (0, false, FailoverCause::LeaseExpired),
        (12, false, FailoverCause::KeyReleased),
        (12, true, FailoverCause::LeaseSkipped),
    ] {
        let mut lab = healthy_lab();
        lab.command_ok("kill p");
        end_service(&mut lab, Service::Patroni(name("p")));
        observe_lease(&mut lab, Some(("p", left_s)));
        if skips {
            lab.command_ok("lease skip");
        }

        observe_lease(&mut lab, None);
        observe_lease(&mut lab, Some(("s2", 19)));
        lab.wait_ms(1_000);
        let promoted = Sample {
            timeline: 2,
            setup: Some(Setup::default()),
            ..sample(Role::Primary, 200)
        };
        for _ in 0..2 {
            lab.observe("s2", promoted.clone());
            lab.observe("s1", standby(100));
            lab.wait_ms(200);
        }
        assert_eq!(lab.count(&EntryKind::WriterTarget), 0);
        observe_status(&mut lab, "s2", "primary");
        assert!(lab.has(EntryKind::WriterTarget, Tone::Plain));

        let handovers = Report::from_lab(&lab.model).handovers;
        assert_eq!(handovers.len(), 1);
        assert!(handovers[0].cause.contains(cause.description()), "{handovers:?}");
        assert!(handovers[0].by_patroni && handovers[0].new.as_deref() == Some("s2"));
    }
    assert_snapshot!(journals());
}

#[test]
fn freeze_and_thaw_say_that_patroni_is_down() {
    let mut lab = healthy_lab();
    end_service(&mut lab, Service::Patroni(name("s1")));
    lab.command_ok("freeze s1");
    lab.state("s1", NodeState::Frozen);
    lab.command_ok("thaw s1");
    assert_snapshot!(journals());
}

#[test]
fn freeze_and_thaw_do_not_wait_for_the_runtimes_event() {
    let down = NodeState::Exited(Some(1));
    for (before, frozen) in [(NodeState::Running, NodeState::Frozen), (down.clone(), down)] {
        let mut lab = healthy_lab();
        let state = |lab: &Lab| lab.model.first_group().node(&name("s1")).unwrap().state.clone();
        lab.state("s1", before.clone());
        lab.command_ok("freeze s1");
        assert_eq!(state(&lab), frozen);
        if frozen == NodeState::Frozen {
            lab.command_ok("thaw s1");
            assert_eq!(state(&lab), before);
        }
    }
}

#[test]
fn patronis_messages_do_not_repeat_a_finding() {
    let mut lab = healthy_lab();
    for message in [
        "starting as a secondary",
        "restarting after failure",
        "Still starting up as a standby.",
    ] {
        let refusal = NodeObservation::Unreachable("FATAL 57P03: the database system is starting up".into());
        lab.msg(Msg::Observed(Observation::Node(name("s1"), refusal)));
        observe(&mut lab, PatroniObservation::Log(name("s1"), vec![message.to_owned()]));
        lab.settle();
    }
    assert_eq!(lab.count(&EntryKind::Finding(name("s1"), Symptom::NoAnswer)), 1);
}

/// Whether the lab advises killing s1's Patroni, this long after that fell silent and `then` happened.
fn advises_kill(silent_ms: u64, then: impl FnOnce(&mut Lab)) -> bool {
    let mut lab = healthy_lab();
    observe(&mut lab, PatroniObservation::Status(name("s1"), None));
    lab.state("s1", NodeState::Exited(None));
    then(&mut lab);
    lab.wait_ms(silent_ms);
    let kill = "patroni kill s1".parse().unwrap();
    lab.model.first_group().advice().contains(&kill)
}

#[test]
fn only_a_hung_patroni_without_a_server_is_to_be_killed() {
    assert!(advises_kill(6_000, |_| {}));
    assert!(!advises_kill(1_000, |_| {}));
    assert!(!advises_kill(6_000, |lab| observe_status(lab, "s1", "replica")));
    assert!(!advises_kill(6_000, |lab| lab.state("s1", NodeState::Running)));
    assert!(!advises_kill(6_000, |lab| lab.command_ok("cut s1 etcd")));
    assert!(!advises_kill(6_000, |lab| drop(lab.command("stop s1"))));
}

#[test]
fn commands_are_refused_with_the_next_step() {
    let lab = healthy_lab();
    for (command, part) in [
        ("promote s1", "`patronictl failover --candidate s1 --force`"),
        ("rejoin s1", "`patronictl reinit lab s1 --force`"),
        ("sync first 1 (s1)", "nosync: true"),
        ("lease skip", "isn't down"),
        ("patroni resume", "not paused"),
        ("archive on", "`replab up` starts one that can"),
    ] {
        let why = refusal(&lab, command).unwrap_or_default();
        assert!(why.contains(part), "{command}: {why}");
    }
    assert_eq!(refusal(&lab, "cut p etcd"), None);

    let mut plain = Lab::opened(2, None, 0);
    plain.finish_startup();
    assert!(
        refusal(&plain, "patroni kill p")
            .unwrap()
            .contains("`replab up --patroni`")
    );
    assert!(refusal(&plain, "cut p etcd").is_some());
}

#[test]
fn lesson_files_are_validated() {
    for (cluster, command, part) in [
        ("patroni = true\netcd = 2", "verify", "1 or 3 members"),
        ("patroni = true\nstandbys = 4", "verify", "remove this field"),
        ("etcd = 3", "verify", "needs patroni = true"),
        ("patroni = true", "promote s1", "patronictl failover"),
        ("patroni = true", "kill etcd", "no node etcd"),
        ("standbys = 2", "lease skip", "has no Patroni"),
        // These would let a lesson run programs.
        ("patroni = true", "set archive_command id", "archive_command"),
        ("patroni = true", "patroni set postgresql.callbacks.on_reload id", "ttl"),
        (
            "patroni = true",
            "shell p patronictl edit-config -s x=y",
            "--allow-shell",
        ),
    ] {
        let text = format!("title = 'T'\nsummary = 'S'\n[cluster]\n{cluster}\n[[step]]\ndo = '{command}'");
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("lesson.toml");
        std::fs::write(&file, text).unwrap();

        let error = replab_scenario::load(file.to_str().unwrap())
            .expect_err(command)
            .to_string();
        assert!(error.contains(part), "{command}: {error}");
    }
}
