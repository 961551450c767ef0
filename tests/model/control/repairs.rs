//! Which of two histories the advice keeps, and that every place which gives advice agrees.

use replab_cluster::symptom::Symptom;
use replab_control::commands::admit::confirmation_warning;
use replab_control::diagnosis::repairs::rule::{Facts, Reason, Side, SideFacts, choose};
use replab_control::diagnosis::repairs::saving::Discard;
use replab_data::Lsn;
use replab_data::nodes::sample::{NodeState, Role, Sample};
use replab_data::nodes::setup::Setup;
use replab_report::Report;
use replab_ui::input::keys::Key;

use crate::cluster::timeline::story::Story;
use crate::support::lesson_lab;
use crate::support::simulated::{Lab, name, sample, standby};
use crate::ui::screens::{picture, press, view};

const fn stopped(own_rows: u64) -> SideFacts {
    SideFacts {
        has_data: true,
        is_working: false,
        has_clients: false,
        own_rows,
        may_have_more: false,
    }
}

const fn working(own_rows: u64) -> SideFacts {
    SideFacts {
        is_working: true,
        ..stopped(own_rows)
    }
}

const fn in_use(own_rows: u64) -> SideFacts {
    SideFacts {
        has_clients: true,
        ..working(own_rows)
    }
}

const fn or_more(side: SideFacts) -> SideFacts {
    SideFacts {
        may_have_more: true,
        ..side
    }
}

#[test]
fn the_rule_keeps_the_primary_that_the_clients_use() {
    use Reason::{HasClients, Larger, LosesNothing, OnlyChoice};
    use Side::{Challenger, Primary};

    let emptied = SideFacts {
        has_data: false,
        ..stopped(0)
    };
    // The primary, the challenger, whether the promotion was an accident, whether going back is possible.
    for (primary, challenger, is_accidental, can_go_back, expected) in [
        (in_use(0), stopped(70), false, true, (Primary, HasClients)),
        (in_use(3), working(70), false, true, (Primary, HasClients)),
        (in_use(3), working(70), true, true, (Primary, HasClients)),
        (in_use(0), working(70), true, true, (Challenger, LosesNothing)),
        (or_more(in_use(0)), working(70), true, true, (Primary, HasClients)),
        (working(70), in_use(3), true, true, (Challenger, HasClients)),
        (stopped(3), stopped(70), false, true, (Challenger, Larger)),
        (stopped(70), working(3), false, true, (Primary, Larger)),
        (stopped(3), stopped(3), false, true, (Primary, Larger)),
        (stopped(0), or_more(stopped(0)), false, true, (Challenger, Larger)),
        (stopped(3), working(70), false, false, (Primary, OnlyChoice)),
        (emptied, stopped(1), false, true, (Challenger, OnlyChoice)),
    ] {
        let facts = Facts {
            primary,
            challenger,
            is_accidental,
            can_go_back,
        };
        assert_eq!(choose(&facts), expected, "{facts:?}");
    }
}

/// Plays these commands with a paused writer. p and s1 then have so many rows of the user's, or unreadable WAL.
fn after(commands: &str, [on_p, on_s1]: [Option<u64>; 2]) -> Lab {
    let mut story = Story::new(2);
    story.lab.own_rows = [(name("p"), on_p), (name("s1"), on_s1)].into();
    story.run(2).command("pause").run(1);
    for command in commands.split("; ") {
        match command.strip_prefix("promote ") {
            Some(node) => story.promote(node),
            None => story.command(command),
        };
        story.run(2);
    }
    story.run(2);
    story.lab
}

/// The first advice about p and s1.
fn first_advice(lab: &Lab) -> String {
    let mut advice = lab.model.first_group().advice().into_iter();
    let command = advice.find(|command| !command.facts().repoints).unwrap();
    command.to_string()
}

const FAILOVER: &str = "kill p; promote s1";

#[test]
fn mistakes_get_these_repairs() {
    let both_down = "kill p; promote s1; stop s1";
    // The server that the first repair keeps, and its first command.
    for (commands, rows, expected) in [
        (FAILOVER, [Some(70), Some(0)], ("s1", "rejoin p")),
        (FAILOVER, [Some(70), Some(3)], ("s1", "rejoin p")),
        (FAILOVER, [None, Some(3)], ("s1", "rejoin p")),
        ("kill p; promote s1; start p", [Some(70), Some(0)], ("s1", "fence p")),
        ("promote s1", [Some(70), Some(0)], ("p", "fence s1")),
        ("promote s1", [Some(70), Some(3)], ("s1", "fence p")),
        ("target p; promote s1", [Some(3), Some(70)], ("p", "fence s1")),
        (both_down, [Some(70), Some(3)], ("p", "start p")),
    ] {
        let lab = after(commands, rows);
        let repairs = lab.model.first_group().repairs().unwrap();
        let advice = first_advice(&lab);
        let found = (repairs.list[0].keeps.name.as_str(), advice.as_str());
        assert_eq!(found, expected, "{commands}: {rows:?}");

        // Each repair says what the other side has.
        for repair in &repairs.list {
            let discarded = match &repair.discards {
                None => Some(0),
                Some(Discard::Counted(count)) => count.is_exact.then(|| count.rows()),
                Some(Discard::Uncounted) => panic!("{commands}: {} isn't counted", repair.rebuilds.name),
            };
            let expected = rows[usize::from(repair.rebuilds.name == name("s1"))];
            assert_eq!(discarded, expected, "{commands}: {rows:?}");
        }
    }
}

#[test]
fn every_place_says_what_a_rejoin_discards_and_saves_it_first() {
    let mut lab = after(FAILOVER, [Some(70), Some(3)]);
    let model = lab.model.first_group();
    let why = lab.model.status().nodes.remove(0).problems.remove(0);
    assert!(why.explanation.contains("70 inserted") && why.explanation.contains("3 inserted"));
    let position = |program: &str| why.fix.iter().position(|line| line.script.starts_with(program));
    assert!(
        position("pg_dumpall").unwrap() < position("pg_rewind").unwrap(),
        "{:?}",
        why.fix
    );
    assert_eq!(why.other_repair.unwrap().keeps, name("p"));

    let dialog = confirmation_warning(model.state(), &"rejoin p".parse().unwrap());
    let file = lab.model.shared.next_dump_file(&name("p")).unwrap();
    assert!(dialog.contains(&file.path), "{dialog}");
    lab.command("heal");
    let texts = lab.model.shared.journal.entries().map(|entry| entry.text.clone());
    let offer = texts.rev().find(|text| text.contains("`rejoin p`")).unwrap();
    for text in [dialog, offer] {
        assert!(text.contains("70 inserted"), "{text}");
    }
    assert_eq!(why.lab_command.unwrap().to_string(), "rejoin p");
}

#[test]
fn a_failover_past_the_users_rows_asks_first() {
    for (on_p, asks) in [(70, true), (0, false)] {
        let lab = after("kill p; promote s1; follow s2 s1; stop s1", [Some(on_p), Some(3)]);
        let mut view = view();
        let intents = press(&mut view, &lab.model, Key::Char('O'));
        assert_eq!(
            (intents.is_empty(), view.windows.len()),
            (asks, usize::from(asks)),
            "{on_p}"
        );
    }
}

#[test]
fn a_task_hides_the_count() {
    let mut lab = after(FAILOVER, [Some(70), Some(3)]);
    let reveals = |lab: &Lab| {
        let dialog = confirmation_warning(lab.model.first_group().state(), &"rejoin p".parse().unwrap());
        let mut view = view();
        press(&mut view, &lab.model, Key::Char('V'));
        let report = Report::from_lab(&lab.model).lost_transactions;
        [
            dialog.contains("public.mine"),
            picture(&lab.model, &view, (80, 24)).contains("public.mine"),
            report.is_some(),
        ]
    };
    assert_eq!(reveals(&lab), [true; 3]);

    let task = "[[step]]\ntask = 'Repair it.'\ngoal = 'state(s1) = frozen'\nhint = ['o']\n[[step]]\nsolution = 1\ndo = 'pause'";
    lab.model
        .set_lesson(lesson_lab::Lab::live(task, true).model.script().cloned());
    assert_eq!(reveals(&lab), [false; 3]);
}

#[test]
fn there_is_only_one_repair_if_the_old_primary_has_nothing_of_its_own() {
    let lab = after(FAILOVER, [Some(0), Some(3)]);
    assert!(lab.model.first_group().repairs().is_none());
    assert_eq!(first_advice(&lab), "rejoin p");
}

#[test]
fn only_a_primary_that_restarts_from_older_data_has_gone_back() {
    for (checkpoint, has_gone_back) in [(4_000, true), (9_000, false)] {
        let mut lab = Lab::opened(1, None, 0);
        lab.finish_startup();
        lab.observe("p", sample(Role::Primary, 9_000));
        lab.observe("s1", standby(9_000));
        lab.command_ok("stop p");
        lab.wait_ms(1_000);
        lab.state("p", NodeState::Running);
        let restarted = Sample {
            start_epoch_us: 1_000_000,
            checkpoint: Some(Lsn(checkpoint)),
            setup: Some(Setup::default()),
            ..sample(Role::Primary, checkpoint + 120)
        };
        lab.observe("p", restarted);

        let group = lab.model.first_group();
        let findings = group.findings_of(group.node(&name("p")).unwrap());
        let is_found = findings.iter().any(|finding| finding.symptom == Symptom::WentBack);
        assert_eq!(is_found, has_gone_back, "{checkpoint}");
    }
}
