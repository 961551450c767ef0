//! What learners take to their own servers: the real command of each turn, and the recipes at the end. And what they
//! must not see too early.

use std::collections::BTreeSet;
use std::fs;

use replab_cluster::command::Command;
use replab_control::commands::by_hand::by_hand;
use replab_data::work::exam::{Grade, Trial};
use replab_data::work::shop::ShopActivity;
use replab_lab::messages::Msg;
use replab_lab::{Lab, update};
use replab_lesson::script::{Script, Step, StepKind, StepProgress, StepResult};
use replab_scenario::SHIPPED;
use replab_scenario::recipes::SHIPPED_RECIPES;
use replab_ui::input::keys::Key;

use crate::support::recordings::messages;
use crate::support::screen::shown_commands;
use crate::support::{models, phrases};
use crate::ui::readable::{reads, words};
use crate::ui::screens::{picture, press, view};

/// The recorded lab when each of these steps begins, with the texts that the lesson has today.
fn labs_at(name: &str, is_wanted: impl Fn(&Step) -> bool) -> Vec<Lab> {
    let root = crate::ROOT;
    let recording = fs::read(format!("{root}/tests/recordings/{name}.replab")).unwrap();
    let today = replab_scenario::load(&format!("{root}/scenarios/{name}.toml"))
        .unwrap()
        .script
        .steps;
    let actions_before = |steps: &[Step], at: usize| steps[..at].iter().filter(|step| !step.is_text()).count();
    let mut lab = Lab::default();
    let mut messages = messages(&recording);
    let mut found = Vec::new();

    for at in (0..today.len()).filter(|at| is_wanted(&today[*at])) {
        let has_begun = |script: &Script| {
            script.playback.started_at.is_some()
                && actions_before(&script.steps, script.playback.at) >= actions_before(&today, at)
        };
        let mut links = lab.shared.links.clone();
        while !lab.script().is_some_and(has_begun) {
            links = lab.shared.links.clone();
            let (now, msg) = messages.next().unwrap();
            update(&mut lab, now, msg);
        }

        let mut seen = lab.snapshot_at_lesson_step(at);
        // The step's own command has started already.
        seen.shared.links = links;
        seen.edit_lesson(|script| {
            script.file.steps.clone_from(&today);
            script.playback.results.resize(
                at,
                StepResult {
                    ok: true,
                    ms: 0,
                    detail: String::new(),
                    wording: String::new(),
                    log_line: None,
                    after: 1,
                },
            );
        });
        found.push(seen);
    }
    found
}

#[test]
fn every_turn_shows_its_real_command_on_the_usual_screen() {
    let mut wrong = Vec::new();
    let mut turns = 0;
    for (name, _) in SHIPPED {
        for mut lab in labs_at(name, |step| step.by_learner) {
            turns += 1;
            let now = lab.shared.now;
            lab.edit_lesson(|script| script.playback.progress = StepProgress::AwaitingLearner(now));
            let drawn = picture(&lab, &view(), (80, 24));
            if !shows_real_command(&lab, &drawn) || drawn.contains("lines more") {
                wrong.push(format!("{name}:\n{drawn}"));
            }
        }
    }

    assert!(
        turns > 50 && wrong.is_empty(),
        "{} of {turns} turns:\n{}",
        wrong.len(),
        wrong.join("\n")
    );
}

/// The lines to type, or the key that shows them; the statement; or else the key for an example. A crash only has its key.
fn shows_real_command(lab: &Lab, drawn: &str) -> bool {
    let script = lab.script().unwrap();
    let to_type = script.lines_to_type(lab.first_group().state());
    if script
        .expected_command()
        .is_some_and(|command| command.to_string().starts_with("kill"))
    {
        return drawn.contains(":kill");
    }
    if !to_type.is_empty() {
        let joined = |(node, command): (String, String)| format!("{node}$ {}", command.replace("\\\n", ""));
        let shown: Vec<String> = shown_commands(drawn).into_iter().map(joined).collect();
        let wanted: Vec<String> = to_type
            .iter()
            .map(|line| format!("{}$ {}", line.node, line.script))
            .collect();
        let is_shown = shown == wanted || drawn.contains(phrases::SHELL_SHOWS_COMMANDS);
        return is_shown && !drawn.contains("or type :");
    }

    let command = &script.current_step().unwrap().commands()[0];
    match command.sql() {
        Some(sql) => words(drawn).contains(&words(&sql.text)),
        None => {
            let mut view = view();
            press(&mut view, lab, Key::Char('M'));
            drawn.contains("M example") && picture(lab, &view, (80, 24)).contains(&command.to_string())
        }
    }
}

#[test]
fn real_commands_name_the_servers_of_the_moment() {
    let by_hand = |lab: &Lab, command: &str| {
        let lines = by_hand(&command.parse::<Command>().unwrap(), lab.first_group().state())?.lines;
        Some(
            lines
                .into_iter()
                .map(|line| Command::from(line).as_typed())
                .collect::<Vec<_>>()
                .join("\n"),
        )
    };
    let before = models::live(2, "");
    let after = models::promoted();
    assert_eq!(
        by_hand(&before, "sync first 1 (s1)").unwrap(),
        r#"p$ psql -c "ALTER SYSTEM SET synchronous_standby_names = 'FIRST 1 (s1)'" -c "SELECT pg_reload_conf()""#
    );
    let new = after.groups[0].primary.as_ref().unwrap().as_str();
    assert!(new != "p" && by_hand(&after, "sync off").unwrap().starts_with(&format!("{new}$ ")));
    assert!(
        by_hand(&after, "rejoin p")
            .unwrap()
            .contains(&format!("host=${}_HOST ", new.to_uppercase()))
    );
    assert_eq!([by_hand(&before, "reset"), by_hand(&before, "cut p s1")], [None, None]);
}

#[test]
fn a_recipe_is_shown_in_one_lesson_and_named_in_the_others() {
    let mut shown = BTreeSet::new();
    for (name, _) in SHIPPED {
        let steps = replab_scenario::load(name).unwrap().script.steps;
        let recipes: Vec<&Step> = steps.iter().filter(|step| step.is_recipe()).collect();
        let has_related = steps.iter().any(|step| !step.related_recipes.is_empty());
        assert!(recipes.len() <= 2 && (has_related || !recipes.is_empty()), "{name}");
        assert!(
            recipes.is_empty() || !name.starts_with("01"),
            "the first lesson stays gentle"
        );

        for step in recipes {
            let StepKind::Say(text) = &step.kind else {
                panic!("{name}: {step:?}")
            };
            assert!(
                shown.insert(text.split("**").nth(1).unwrap().to_owned()),
                "{name} repeats {text}"
            );
        }
    }
}

/// The height of a terminal that shows as much text as three pages at 80x24.
const THREE_SCREENS: u16 = 60;

#[test]
fn the_purpose_and_steps_of_most_recipes_fit_one_screen() {
    let mut longer = Vec::new();
    for recipe in SHIPPED_RECIPES.iter() {
        let name = recipe.name.as_str();
        assert!(recipe.purpose.ends_with('.'), "{name} has no purpose");
        for sentence in [&recipe.purpose, &recipe.warning] {
            assert!(!sentence.contains(". "), "{name}: {sentence}");
        }

        let lesson = format!("title = 'T'\nsummary = 'S'\nown_server = '{name}'\n[[step]]\nsay = 'Hello'");
        let mut lab = models::live(2, "");
        lab.set_lesson(
            reads(&replab_scenario::parse("t", &lesson).unwrap().script, 1)
                .script()
                .cloned(),
        );
        let drawn = picture(&lab, &view(), (80, 24));
        let mut steps = recipe.commands.lines().chain(recipe.query.lines());
        if !(drawn.contains(&recipe.title) && steps.all(|line| drawn.contains(line))) {
            assert!(!["failover", "standby"].contains(&name), "{drawn}");
            longer.push(name);
        }
    }
    println!("longer than a screen: {longer:?}");
    assert!(SHIPPED_RECIPES.len() - longer.len() >= 55);
}

#[test]
fn recipes_and_the_key_for_the_others_are_seen_whole() {
    let mut wrong = Vec::new();
    for (name, _) in SHIPPED {
        let script = replab_scenario::load(name).unwrap().script;
        for (at, step) in script.steps.iter().enumerate() {
            let StepKind::Say(text) = &step.kind else { continue };
            let mut wanted = Vec::new();
            if step.is_recipe() {
                wanted.extend(text.split("```").skip(1).step_by(2).flat_map(str::lines));
                wanted.extend(text.lines().last().map(|link| link.trim_matches(['<', '>'])));
            }

            if !step.related_recipes.is_empty() {
                wanted.push("M recipes");
                let is_summary = step.headline() == "What to remember";
                wanted.extend(
                    text.split_whitespace()
                        .last()
                        .filter(|word| is_summary && !word.contains(['*', '`'])),
                );
            }

            let mut lab = reads(&script, at);
            if at + 1 == script.steps.len() {
                // The last one stays above the result, which takes a line more.
                lab.edit_lesson(|script| {
                    script.playback.results.push(script.playback.results[0].clone());
                    script.playback.at += 1;
                });
            }

            let height = if step.is_recipe() { THREE_SCREENS } else { 24 };
            for size in [(80, height), (120, height.max(35))] {
                let drawn = picture(&lab, &view(), size);
                wrong.extend(
                    wanted
                        .iter()
                        .find(|line| !drawn.contains(*line))
                        .map(|line| format!("{name}: {line}\n{drawn}")),
                );
            }
        }
    }

    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn a_key_shows_each_recipe_that_a_lesson_only_names() {
    // A whole patroni.yml is longer than the screen, and is scrolled.
    for recipe in SHIPPED_RECIPES.iter().filter(|recipe| recipe.name != "patroni-config") {
        let lesson = format!(
            "title = 'T'\nsummary = 'S'\nsee_also = '{}'\n[[step]]\nsay = 'Hello'",
            recipe.name
        );
        let lab = reads(&replab_scenario::parse("t", &lesson).unwrap().script, 0);
        let mut view = view();
        press(&mut view, &lab, Key::Char('M'));
        let pages = lab.script().unwrap().steps[0].related_recipes.len();
        let is_whole = (0..pages).any(|_| {
            let drawn = picture(&lab, &view, (80, THREE_SCREENS));
            let last_line = drawn.lines().take_while(|line| !line.contains("←→ recipes")).last();
            let is_full = drawn.contains("▼ more") || last_line.unwrap().contains(char::is_alphanumeric);
            assert!(is_full, "{drawn}");
            press(&mut view, &lab, Key::Right);
            recipe
                .commands
                .lines()
                .chain(recipe.query.lines())
                .chain([&*recipe.manual])
                .all(|line| drawn.contains(line))
        });
        assert!(is_whole, "{}", recipe.name);
    }
}

#[test]
fn a_teacher_names_recipes_and_writes_others() {
    let lesson = |head: &str| format!("title = \"T\"\nsummary = \"S\"\n{head}\n[[step]]\nsay = \"Hello\"\n");
    let own = "own_server = \"slots\"\n[[recipe]]\ntitle = \"Mine\"\ncommands = \"echo ${HOME} ```\"";
    let steps = replab_scenario::parse("t", &lesson(own)).unwrap().script.steps;
    let [_, StepKind::Say(shipped), StepKind::Say(mine)] = &steps.into_iter().map(|s| s.kind).collect::<Vec<_>>()[..]
    else {
        panic!("recipes are texts, and never actions");
    };

    assert!(shipped.contains("pg_drop_replication_slot"), "{shipped}");
    assert_eq!(
        mine,
        "# On your own server (2 of 2)\n\n**Mine.** \n\n````\necho ${HOME} ```\n````"
    );
    for (head, message) in [
        (
            "own_server = \"slot\"",
            "there is no recipe `slot`; did you mean `slots`?",
        ),
        ("[[recipe]]\ntitle = \"Mine\"", "a recipe needs `commands`"),
        (&format!("own_server = {:?}", ["slots"; 10]), "at most 9 recipes"),
    ] {
        let said = replab_scenario::parse("t", &lesson(head)).unwrap_err().to_string();
        assert!(said.contains(message), "{said}");
    }
}

#[test]
fn the_screen_names_the_cause_of_an_incident_only_after_a_hint() {
    let mut lab = labs_at("41-commits-hang", |step| step.kind_name() == "task").remove(0);
    lab.edit_lesson(|script| {
        script.playback.at = script.steps.iter().position(|step| step.kind_name() == "goal").unwrap();
    });
    for (hints, is_named) in [(0, false), (1, true)] {
        lab.edit_lesson(|script| script.playback.hints = hints);
        let drawn = picture(&lab, &view(), (250, 70));
        assert_eq!(drawn.contains("called"), is_named, "{drawn}");
    }
}

#[test]
fn the_orders_and_errors_of_the_shop_are_shown() {
    let mut shop = ShopActivity {
        idle_ms: 4_000,
        ..ShopActivity::default()
    };
    let printed = "CREATE TABLE\nINSERT 0 1\nINSERT 0 1\nNOTICE:  relation exists\nERROR:  cannot execute INSERT in a read-only transaction";
    assert_eq!(printed.lines().filter(|line| shop.count_line(line)).count(), 2);
    let mut lab = labs_at("56-the-shop-stays-with-the-old-primary", |step| {
        step.kind_name() == "goal"
    })
    .remove(0);
    let now = lab.shared.now;
    update(
        &mut lab,
        now,
        Msg::Graded(Trial::Switchover, Grade::Running, String::new()),
    );
    update(&mut lab, now, Msg::Shop(shop));

    for size in [(80, 24), (160, 45)] {
        let drawn = picture(&lab, &view(), size);
        for part in [
            "shop: 2 orders saved, then none for 4",
            "1 error, last: cannot execute INSERT in a read-only",
        ] {
            assert!(drawn.contains(part) && !drawn.contains("tried"), "{drawn}");
        }
    }
}

#[test]
fn a_subscription_by_hand_is_drawn_with_its_state() {
    let drawn_at = |command: &str| {
        let is_it = |step: &Step| {
            step.commands()
                .first()
                .is_some_and(|first| first.to_string().starts_with(command))
        };
        picture(
            &labs_at("38-publication-and-subscription", is_it)[0],
            &view(),
            (250, 70),
        )
    };
    let before = drawn_at("sql a CREATE PUBLICATION");
    assert!(before.matches("not subscribed").count() == 2, "{before}");
    let working = drawn_at("sql a UPDATE");
    assert!(working.contains("▶ streaming"), "{working}");
    let failing = drawn_at(r#"shell b psql -Atc "SELECT apply_error_count"#);
    assert!(
        failing.contains("✖ can't apply") && failing.contains("missing replicated column"),
        "{failing}"
    );
    let dropped = drawn_at("sql b INSERT");
    assert!(dropped.matches("not subscribed").count() == 2, "{dropped}");
}

/// The recorded Patroni demotes the old leader, while the lesson is held at the learner's turn.
#[test]
fn patronis_switchover_is_not_the_learners_mistake() {
    let recording = fs::read(format!("{}/tests/recordings/64-the-leader-key.replab", crate::ROOT)).unwrap();
    let mut lab = Lab::default();
    let mut has_seen_stop = false;
    for (now, msg) in messages(&recording) {
        update(&mut lab, now, msg);
        let script = lab.script().unwrap();
        if !script
            .current_step()
            .is_some_and(|step| step.by_learner && step.runs_shell())
        {
            continue;
        }

        if !script.interactive {
            lab.edit_lesson(|script| {
                script.file.interactive = true;
                script.playback.learner_acted = true;
                script.playback.progress = replab_lesson::script::StepProgress::AwaitingLearner(now);
            });
        }
        assert_eq!(lab.script().unwrap().playback.mistake, None);
        has_seen_stop |= lab.first_group().nodes.iter().any(replab_cluster::Node::is_down);
    }
    assert!(has_seen_stop);
}
