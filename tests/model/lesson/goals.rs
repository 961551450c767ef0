//! Steps and goals that are recognised by their effect.

use replab_cluster::command::Command;
use replab_cluster::failover::handover::Timeline;
use replab_cluster::work::verdict::Verification;
use replab_data::action::{Action, SqlRights};
use replab_data::nodes::sample::NodeState;
use replab_data::nodes::sql_result::SqlResult;
use replab_data::outcome::OpOutput;
use replab_lab::messages::Msg;
use replab_lesson::playback::Playback;
use replab_lesson::script::MistakeKind;
use replab_scenario::{Consent, Edition};

use super::{Lab, name, rows};

const GRADES: &str = r#"
[[step]]
task = "Bring the grades back."
goal = { name = "grades", sql = "SELECT count(*) FROM grades", on = "p", value = 3 }
[[step]]
solution = 1
do = "pause"
[[step]]
say = "Done"
"#;

fn turn(action: &str) -> String {
    format!("[[step]]\nsay = \"Do it\"\n[[step]]\n{action}\nyou = true\n[[step]]\nsay = \"Done\"\n")
}

impl Lab {
    /// Answers the one query that is due.
    fn answer_query(&mut self, answer: Result<&str, &str>) {
        self.wait_ms(1_000);
        let run = self.queries.pop().expect("a query in progress");
        assert!(self.queries.is_empty(), "a query runs once at a time");
        self.msg(Msg::Queried(run, answer.map(str::to_owned).map_err(str::to_owned)));
    }

    fn query_text(&self) -> String {
        self.script()
            .current_goal_queries()
            .map(|(query, reading)| query.describe(reading))
            .collect()
    }

    fn goal_text(&self) -> String {
        self.script().current_goal_conditions()[0].describe_progress(self.model.first_group().state())
    }

    fn is_done(&self) -> bool {
        self.script().current_step().is_some_and(|step| step.name == "Done")
    }

    /// The step has failed, and nothing happens until the learner accepts the rebuild.
    fn accept_rebuild(&mut self) {
        self.wait(60_000);
        let mistake = self.script().playback.mistake.as_ref().map(|mistake| &mistake.kind);
        assert!(matches!(mistake, Some(MistakeKind::StepFailed(_))), "{mistake:?}");
        assert_eq!(self.actions, []);

        self.key(Playback::Step(self.script().step_to_retry()));
        self.complete_reset();
    }

    fn refuse_sql(&mut self) {
        self.answer(SqlResult {
            error: Some(("23505".into(), "duplicate key".into())),
            ..SqlResult::default()
        });
    }
}

#[test]
fn goal_counts_only_the_answer_to_its_own_query() {
    let mut lab = Lab::live(GRADES, true);
    lab.asked("sql s1 SELECT 3");
    lab.answer(rows(&["3"]));
    assert_eq!(lab.query_text(), "grades: unknown; goal: 3");
    lab.answer_query(Err("no such table"));
    assert_eq!(lab.query_text(), "grades: unknown (no such table); goal: 3");
    lab.answer_query(Ok("2"));
    assert_eq!(
        (lab.query_text().as_str(), lab.script().has_open_task()),
        ("grades: 2; goal: 3", true)
    );
    lab.answer_query(Ok("3"));
    assert!(lab.is_done());
}

#[test]
fn answer_from_before_a_rebuild_does_not_count() {
    let mut lab = Lab::live(GRADES, true);
    let late = lab.queries.pop().unwrap();
    lab.key(Playback::Restart);
    lab.complete_reset();
    lab.msg(Msg::Queried(late, Ok("3".to_owned())));
    assert!(lab.script().has_open_task());
}

#[test]
fn check_refuses_goals_on_the_last_answer_and_validates_queries() {
    let check = |goal: &str| {
        let text = format!(
            "title = \"T\"\nsummary = \"S\"\n[[step]]\ntask = \"T\"\ngoal = {goal}\n[[step]]\nsolution = 1\ndo = \"pause\""
        );
        let found = replab_scenario::check("t", &text);
        (
            found.has_errors(),
            found.shown.iter().map(|one| one.message.clone()).collect::<String>(),
        )
    };

    for (goal, is_error, part) in [
        ("\"sql_value = 3\"", true, "give the goal its own"),
        ("\"sql_rows > 0\"", true, "give the goal its own"),
        ("\"sqlstate == OK\"", true, "give the goal its own"),
        ("\"sqlstate != 42P01\"", true, "give the goal its own"),
        (
            "{ sql = \"SELECT 1\", on = \"s9\", value = 1 }",
            true,
            "there is no node s9",
        ),
        (
            "[\"waiting = 0\", { sql = \"SELECT 1\", on = \"p\" }]",
            true,
            "needs `value`",
        ),
        ("[3]", true, "a condition in quotes, a query in braces"),
    ] {
        let (has_errors, text) = check(goal);
        assert!(has_errors == is_error && text.contains(part), "{goal}: {text}");
    }

    assert_eq!(
        check("[\"waiting = 0\", { sql = \"SELECT 1\", on = \"p\", value = 1 }]"),
        (false, String::new())
    );
}

#[test]
fn reading_from_before_a_promotion_loses_its_tick() {
    let mut lab = Lab::live(
        "[[step]]\ntask = \"T\"\ngoal = [\"lost = 0\", \"state(s1) = frozen\"]\n",
        true,
    );
    let read = |lab: &mut Lab, lost| {
        let at = lab.model.shared.now;
        let primary = Some(name("p"));
        lab.model.groups[0].verification = Some(Verification {
            at,
            primary,
            lost,
            evaluated: true,
            ..Verification::default()
        });
        lab.wait(1_000);
    };
    read(&mut lab, 0);
    assert_eq!(
        (lab.script().playback.met[0], lab.goal_text().as_str()),
        (true, "acknowledged writes that are lost: 0")
    );
    let promotion = Timeline {
        id: 2,
        at: lab.model.shared.now,
        ..lab.model.groups[0].timelines[0].clone()
    };
    lab.model.groups[0].timelines.push(promotion);
    lab.frozen("s1");
    assert!(lab.script().has_open_task() && !lab.script().playback.met[0]);
    assert_eq!(
        lab.goal_text(),
        "acknowledged writes that are lost: run verify; goal: 0"
    );
    read(&mut lab, 80);
    assert_eq!(lab.goal_text(), "acknowledged writes that are lost: 80; goal: 0");
    assert!(lab.script().playback.goal.dead_end.is_some());
}

#[test]
fn task_fails_when_the_learner_does_what_it_forbids() {
    let mut lab = Lab::live(
        &GRADES.replace("goal =", "forbid = \"state(s1) = frozen\"\ngoal ="),
        true,
    );
    lab.frozen("s1");
    let failed = lab.script().fatal_step_index().expect("the task has failed");
    let text = lab.script().playback.results[failed].describe(&lab.script().steps[failed]);
    assert_eq!(
        text,
        "the goal was not reached: s1 is frozen, and the task forbids that"
    );
}

#[test]
fn shell_only_task_refuses_lab_commands_that_change_the_cluster() {
    let text = GRADES
        .replace("goal =", "shell_only = true\ngoal =")
        .replace("\"pause\"", "\"freeze s1\"");
    let mut lab = Lab::live(&text, true);
    for command in ["kill p", "sync first 1 (s1)", "commit off", "reset"] {
        lab.asked(command);
        assert!(
            lab.actions.is_empty() && lab.last().contains("use the shell and SQL"),
            "{}",
            lab.last()
        );
    }

    lab.asked("verify");
    lab.asked("sql p SELECT 1");
    assert_eq!(lab.actions.len(), 2);
    lab.key(Playback::Hint);
    assert_eq!(lab.actions.len(), 3, "the lab's own solution may use them");
}

#[test]
fn turn_is_done_when_the_cluster_reaches_its_state() {
    let mut lab = Lab::live(&turn("do = \"kill s1\""), true);
    lab.set_state("s1", NodeState::Exited(None));
    assert!(lab.is_done() && lab.actions.is_empty());

    // A clean stop is no crash.
    let mut lab = Lab::live(&turn("do = \"kill s1\""), true);
    lab.asked("stop s1");
    let (id, _) = lab.actions.pop().unwrap();
    lab.set_state("s1", NodeState::Exited(None));
    lab.done(id, Ok(OpOutput::Plain));
    assert!(lab.is_yours());
}

#[test]
fn turn_with_a_target_state_waits_for_it() {
    let text = turn("do = [\"clients 2\", \"clients 3\"]\ndone = { sql = \"SHOW x\", on = \"p\", value = \"on\" }");
    let mut lab = Lab::live(&text, true);
    lab.answer_query(Ok("off"));
    lab.msg(Msg::ShellTyping);
    lab.answer_query(Ok("on"));
    assert!(lab.is_done() && lab.model.first_group().writer.plan.clients == 4);

    let mut lab = Lab::live(&text, true);
    lab.answer_query(Ok("off"));
    lab.key(Playback::Next);
    lab.answer_query(Ok("off"));
    assert!(
        !lab.is_done() && lab.model.first_group().writer.plan.clients == 3,
        "the lab checks its own effect"
    );
    lab.answer_query(Ok("on"));
    assert!(lab.is_done());

    let mut lab = Lab::live(&text, true);
    lab.answer_query(Ok("on"));
    assert!(lab.is_yours(), "the text is read, even if the learner was ahead");
    lab.key(Playback::Next);
    assert!(lab.is_done() && lab.model.first_group().writer.plan.clients == 4);
}

#[test]
fn sql_matches_in_any_case_outside_quotes() {
    let same = |a: &str, b: &str| {
        let [a, b]: [Command; 2] = [a, b].map(|text| format!("sql p {text}").parse().unwrap());
        a.is_equivalent(&b, [].iter())
    };
    assert!(same(
        "INSERT INTO t (id, item) VALUES (1, 'Tea')",
        "insert into T(id,item)  values(1,'Tea') ;"
    ));
    assert!(same("SELECT 'it''s', $x$A$x$ FROM t", "select 'it''s',$x$A$x$ from T"));

    for (a, b) in [
        ("'tea'", "'Tea'"),
        ("'a b'", "'a  b'"),
        ("\"t\"", "\"T\""),
        ("$$a$$", "$$A$$"),
        ("a b", "ab"),
    ] {
        assert!(!same(&format!("SELECT {a}"), &format!("SELECT {b}")), "{a} /= {b}");
    }
}

#[test]
fn lab_offers_one_rebuild_if_its_attempt_fails_after_the_learner_has_interfered() {
    let interfered = || {
        let mut lab = Lab::live(&turn("do = \"sql p INSERT INTO t VALUES (1)\""), true);
        lab.asked("sql p INSERT INTO t SELECT 1");
        lab.answer(SqlResult::default());
        lab.key(Playback::Next);
        lab.refuse_sql();
        lab.accept_rebuild();
        lab.key(Playback::Next);
        lab
    };
    let mut lab = interfered();
    lab.answer(SqlResult::default());
    assert!(lab.is_done() && !lab.script().has_skipped_texts() && lab.script().passed_and_failed_counts().1 == 0);
    let mut lab = interfered();
    lab.refuse_sql();
    lab.wait_ms(50);
    assert!(
        lab.script().fatal_step_index() == Some(1) && lab.actions.is_empty(),
        "a second failure stands"
    );
}

#[test]
fn failure_without_interference_stays_a_failure() {
    let mut lab = Lab::live(&turn("do = \"sql p INSERT INTO t VALUES (1)\""), true);
    lab.key(Playback::Next);
    lab.refuse_sql();
    lab.wait_ms(50);
    assert_eq!(lab.script().fatal_step_index(), Some(1));
    assert!(!lab.actions.iter().any(|(_, action)| matches!(action, Action::Reset(_))));
}

#[test]
fn opening_a_shell_counts_as_interference() {
    let mut lab = Lab::live(&turn("do = \"sql p INSERT INTO t VALUES (1)\""), true);
    lab.msg(Msg::ShellOpened);
    lab.key(Playback::Next);
    lab.refuse_sql();
    lab.accept_rebuild();
}

#[test]
fn check_assumes_nothing_after_a_shell_step() {
    for (before, after) in [
        ("\"stop s1\"", "\"stop s1\""),
        ("\"pause\"", "\"start s1\""),
        ("\"pause\"", "\"replay resume s2\""),
        ("\"kill p\"", "\"rejoin p\""),
        ("\"add s3 empty\"", "\"follow s2 s3\", \"promote s3\""),
    ] {
        let parse = |between: &str| {
            let text = format!("title = \"T\"\nsummary = \"S\"\n[[step]]\ndo = [{before}, {between}{after}]");
            replab_scenario::parse_with("t", &text, Edition::default(), Consent::Given)
                .map(drop)
                .map_err(|e| e.to_string())
        };
        assert_eq!(parse("\"shell s1 true\", "), Ok(()), "{before}, {after}");
    }
}

/// A file could leave a trigger that runs a program when the learner, a superuser, writes a row.
#[test]
fn learners_sql_has_no_more_rights_than_an_untrusted_lesson_with_sql() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let is_superuser = |steps: &str, consent| {
        std::fs::write(file.path(), format!("title = \"T\"\nsummary = \"S\"\n{steps}")).unwrap();
        let mut lab = Lab::live(steps, true);
        let loaded = replab_scenario::load_with(file.path().to_str().unwrap(), Edition::default(), consent).unwrap();
        lab.model
            .edit_lesson(|script| script.file.limits_learner_sql = loaded.script.limits_learner_sql);
        lab.asked("sql p SELECT 1");
        matches!(
            lab.answer(SqlResult::default()),
            Action::Sql {
                rights: SqlRights::Superuser,
                ..
            }
        )
    };
    let with_sql = turn("do = \"sql p SELECT 1\"");
    assert!(!is_superuser(&with_sql, Consent::Withheld));
    assert!(is_superuser(&with_sql, Consent::Given));
    assert!(is_superuser(&turn("do = \"pause\""), Consent::Withheld));
    assert!(!replab_scenario::load("50").unwrap().script.limits_learner_sql);
}
