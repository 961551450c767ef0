//! What learners take to their own servers: the real command of each turn, and the recipes at the end. And what they must not see too early.

use std::fs;

use replab::model::commands::Command;
use replab::model::lab::messages::Msg;
use replab::model::lessons::script::{Script, Step, StepKind, StepProgress, StepResult};
use replab::model::work::exam::{Grade, Trial};
use replab::model::work::shop::ShopActivity;
use replab::model::{Lab, update};
use replab::recording::messages;
use replab::scenario::{self, SHIPPED};

use crate::readable::{reads, words};
use crate::screens::{picture, view};
use crate::support::models;

/// The recorded lab when each of these steps begins, with the texts that the lesson has today.
fn labs_at(name: &str, is_wanted: impl Fn(&Step) -> bool) -> Vec<Lab> {
    let root = env!("CARGO_MANIFEST_DIR");
    let recording = fs::read(format!("{root}/tests/recordings/{name}.replab")).unwrap();
    let today = scenario::load(&format!("{root}/scenarios/{name}.toml")).unwrap().script.steps;
    let actions_before = |steps: &[Step], at: usize| steps[..at].iter().filter(|step| !step.is_text()).count();
    let (mut lab, mut messages, mut found) = (Lab::default(), messages(&recording), Vec::new());
    for at in (0..today.len()).filter(|at| is_wanted(&today[*at])) {
        let has_begun = |script: &Script| {
            script.started_at.is_some() && actions_before(&script.steps, script.at) >= actions_before(&today, at)
        };
        let mut links = lab.shared.links.clone();
        while !lab.shared.script.as_ref().is_some_and(has_begun) {
            links = lab.shared.links.clone();
            let (now, msg) = messages.next().unwrap();
            update(&mut lab, now, msg);
        }
        let mut seen = lab.snapshot_at_lesson_step(at);
        // The step's own command has started already.
        seen.shared.links = links;
        let script = seen.shared.script.as_mut().unwrap();
        script.steps.clone_from(&today);
        script
            .results
            .resize(at, StepResult { ok: true, ms: 0, detail: String::new(), wording: String::new(), after: 1 });
        found.push(seen);
    }
    found
}

#[test]
fn every_turn_shows_its_real_command_on_the_usual_screen() {
    let (mut wrong, mut turns) = (Vec::new(), 0);
    for (name, _) in SHIPPED {
        for mut lab in labs_at(name, |step| step.by_learner) {
            turns += 1;
            let script = lab.shared.script.as_mut().unwrap();
            script.progress = StepProgress::AwaitingLearner(lab.shared.now);
            let commands = script.current_step().unwrap().commands().to_vec();
            let drawn = picture(&lab, &view(), (80, 24));
            for command in commands {
                // These two commands consist of a node and the real command.
                let typed = match command.to_string().splitn(3, ' ').collect::<Vec<_>>()[..] {
                    ["sql" | "shell", _, typed] => Some(typed.to_owned()),
                    _ => command.by_hand(lab.first_group()),
                };
                let is_shown = typed.is_some_and(|typed| words(&drawn).contains(&words(&typed.replace('`', ""))));
                if !is_shown || drawn.contains("lines more") {
                    wrong.push(format!("{name}, {command}:\n{drawn}"));
                }
            }
        }
    }
    assert!(turns > 50 && wrong.is_empty(), "{} of {turns} turns:\n{}", wrong.len(), wrong.join("\n"));
}

#[test]
fn real_commands_name_the_servers_of_the_moment() {
    let by_hand = |lab: &Lab, command: &str| command.parse::<Command>().unwrap().by_hand(lab.first_group());
    let (before, after) = (models::live(2, ""), models::promoted());
    assert_eq!(
        by_hand(&before, "sync first 1 (s1)").unwrap(),
        "on p: `ALTER SYSTEM SET synchronous_standby_names = 'FIRST 1 (s1)'; SELECT pg_reload_conf();`"
    );
    let new = after.groups[0].primary.as_ref().unwrap();
    assert!(new.as_str() != "p" && by_hand(&after, "sync off").unwrap().starts_with(&format!("on {new}: ")));
    assert!(by_hand(&after, "rejoin p").unwrap().contains(&format!("--source-server 'host={new} ")));
    assert_eq!(by_hand(&before, "reset"), None);
}

#[test]
fn every_lesson_ends_with_recipes_that_are_seen_whole() {
    for (name, _) in SHIPPED {
        let script = scenario::load(name).unwrap().script;
        assert!(script.steps.last().unwrap().is_recipe(), "{name} has no `own_server`");
        for (at, step) in script.steps.iter().enumerate().filter(|(_, step)| step.is_recipe()) {
            let StepKind::Say(text) = &step.kind else { panic!("{name}: {step:?}") };
            let mut lab = reads(&script, at);
            if at + 1 == script.steps.len() {
                // The last one stays above the result, which takes a line more.
                let script = lab.shared.script.as_mut().unwrap();
                script.results.push(script.results[0].clone());
                script.at += 1;
            }
            for size in [(80, 24), (120, 35)] {
                let drawn = picture(&lab, &view(), size);
                let code = text.split("```").nth(1).unwrap().lines();
                for line in code.chain(text.lines().last()) {
                    assert!(drawn.contains(line), "{name}: {line}\n{drawn}");
                }
            }
        }
    }
}

#[test]
fn a_teacher_names_recipes_and_writes_others() {
    let lesson = |head: &str| format!("title = \"T\"\nsummary = \"S\"\n{head}\n[[step]]\nsay = \"Hello\"\n");
    let own = "own_server = \"slots\"\n[[recipe]]\ntitle = \"Mine\"\ncommands = \"echo ${HOME} ```\"";
    let steps = scenario::parse("t", &lesson(own)).unwrap().script.steps;
    let [_, StepKind::Say(shipped), StepKind::Say(mine)] = &steps.into_iter().map(|s| s.kind).collect::<Vec<_>>()[..]
    else {
        panic!("recipes are texts, and never actions");
    };
    assert!(shipped.contains("pg_drop_replication_slot"), "{shipped}");
    assert_eq!(mine, "# On your own server (2 of 2)\n\n**Mine.** \n\n````\necho ${HOME} ```\n````");
    for (head, message) in [
        ("own_server = \"slot\"", "there is no recipe `slot`; did you mean `slots`?"),
        ("[[recipe]]\ntitle = \"Mine\"", "a recipe needs `commands`"),
        (&format!("own_server = {:?}", ["slots"; 10]), "at most 9 recipes"),
    ] {
        let said = scenario::parse("t", &lesson(head)).unwrap_err().to_string();
        assert!(said.contains(message), "{said}");
    }
}

#[test]
fn the_screen_names_the_cause_of_an_incident_only_after_a_hint() {
    let mut lab = labs_at("41-commits-hang", |step| step.kind_name() == "task").remove(0);
    let script = lab.shared.script.as_mut().unwrap();
    script.at = script.steps.iter().position(|step| step.kind_name() == "goal").unwrap();
    for (hints, is_named) in [(0, false), (1, true)] {
        lab.shared.script.as_mut().unwrap().hints = hints;
        let drawn = picture(&lab, &view(), (250, 70));
        assert_eq!(drawn.contains("called"), is_named, "{drawn}");
    }
}

#[test]
fn the_orders_and_errors_of_the_shop_are_shown() {
    let mut shop = ShopActivity { idle_ms: 4_000, ..ShopActivity::default() };
    let printed = "CREATE TABLE\nINSERT 0 1\nINSERT 0 1\nNOTICE:  relation exists\nERROR:  cannot execute INSERT in a read-only transaction";
    assert_eq!(printed.lines().filter(|line| shop.count_line(line)).count(), 2);
    let mut lab = labs_at("56-the-shop-stays-with-the-old-primary", |step| step.kind_name() == "goal").remove(0);
    let now = lab.shared.now;
    update(&mut lab, now, Msg::Graded(Trial::Switchover, Grade::Running, String::new()));
    update(&mut lab, now, Msg::Shop(shop));
    for size in [(80, 24), (160, 45)] {
        let drawn = picture(&lab, &view(), size);
        for part in ["shop: 2 orders saved, then none for 4", "1 error, last: cannot execute INSERT in a read-only"] {
            assert!(drawn.contains(part) && !drawn.contains("tried"), "{drawn}");
        }
    }
}

#[test]
fn a_subscription_by_hand_is_drawn_with_its_state() {
    let drawn_at = |command: &str| {
        let is_it = |step: &Step| step.commands().first().is_some_and(|first| first.to_string().starts_with(command));
        picture(&labs_at("38-publication-and-subscription", is_it)[0], &view(), (250, 70))
    };
    let before = drawn_at("sql a CREATE PUBLICATION");
    assert!(!before.contains("━▶") && !before.contains("━✖"), "{before}");
    let working = drawn_at("sql a UPDATE");
    assert!(working.contains("━▶") && working.contains("streaming"), "{working}");
    let failing = drawn_at("sql b ALTER TABLE");
    assert!(failing.contains("━✖") && failing.contains("b can't apply what a wrote"), "{failing}");
    let dropped = drawn_at("sql b INSERT");
    assert!(!dropped.contains("━▶") && !dropped.contains("━✖"), "{dropped}");
}
