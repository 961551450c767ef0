//! If two servers have different writes, the advice keeps the one that has more of them, and offers the other too.

use replab_model::Lsn;
use replab_model::cluster::nodes::sample::{NodeState, Role, Sample};
use replab_model::cluster::nodes::setup::Setup;
use replab_model::cluster::symptom::Symptom;
use replab_model::diagnosis::explanation::Diagnosis;

use crate::support::simulated::{Lab, name, sample, standby};
use crate::timeline::story::Story;

/// p has 60 writes that s1 lacks, and the clients then write on s1 for so many seconds, 20 times in each.
fn after_a_failover(seconds_on_s1: u64) -> Story {
    let mut story = Story::new(2);
    story.run(4).command("cut p | s1 s2").run(3).command("kill p").run(2);
    story.command("pause").promote("s1").run(1).command("heal");
    story.command("resume").run(seconds_on_s1).command("pause").run(3);
    story
}

fn advice(lab: &Lab) -> Vec<String> {
    let commands = lab.model.first_group().advice();
    commands.iter().map(ToString::to_string).collect()
}

fn first_problem(lab: &Lab, node: usize) -> Diagnosis {
    lab.model.status().nodes.remove(node).problems.remove(0)
}

#[test]
fn the_repair_that_keeps_more_comes_first() {
    for (seconds_on_s1, runs_again, expected, other) in [
        (1, false, &["stop s1"][..], ("s1", "rejoin p")),
        (1, true, &["fence s1"], ("s1", "fence p")),
        (5, false, &["rejoin p", "follow s2 s1"], ("p", "stop s1")),
        (5, true, &["fence p", "follow s2 s1"], ("p", "fence s1")),
    ] {
        let mut story = after_a_failover(seconds_on_s1);
        if runs_again {
            story.command("start p").run(3);
        }

        // A count must lead to the same advice as the estimate.
        for _ in 0..2 {
            let mut found = advice(&story.lab);
            found.sort_by_key(|command| command.starts_with("follow"));
            assert_eq!(found, expected, "{seconds_on_s1} s, {runs_again}");

            let repair = first_problem(&story.lab, 0).other_repair.unwrap();
            let command = repair.lab_command.unwrap().to_string();
            assert_eq!((repair.keeps.as_str(), command.as_str()), other);
            story.verify();
        }
    }
}

#[test]
fn a_number_of_writes_only_comes_from_a_verify_that_has_read_both_servers() {
    let has_count = |story: &Story| first_problem(&story.lab, 0).explanation.contains(" 60 ");
    let mut story = after_a_failover(5);
    assert!(!has_count(story.verify()));
    assert!(!has_count(story.command("start p").run(3)));
    assert!(has_count(story.verify()));
}

#[test]
fn there_is_no_other_repair_if_the_old_primary_has_nothing_of_its_own() {
    let mut story = Story::new(2);
    story.run(4).command("pause").run(2).command("kill p").run(2);
    story.promote("s1").run(3);
    assert_eq!(first_problem(&story.lab, 0).other_repair, None);
    assert!(advice(&story.lab).contains(&"rejoin p".to_owned()));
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
