//! The lab's situation: which one wins, how long it lasts, and where the screen shows it.

use replab_cluster::incident::lanes::LaneState;
use replab_cluster::symptom::Symptom;
use replab_cluster::work::loss_estimate::LossEstimate;
use replab_cluster::work::loss_status::{ClientLoss, Loss};
use replab_cluster::work::verdict::Verdict;
use replab_control::commands::admit::check_admission;
use replab_control::diagnosis::situation::{Severity, Situation};
use replab_data::nodes::sample::{LogLine, NodeObservation, NodeState, Observation};
use replab_data::nodes::setup::Setup;
use replab_data::outcome::{HandoverResult, Milestone, OpOutput};
use replab_data::work::writer::{InFlight, WriterPulse};
use replab_data::{Lsn, OpId};
use replab_lab::Lab;
use replab_lab::messages::Msg;
use replab_ui::input::keys::Key;
use replab_ui::view::View;
use replab_ui::{ColourMode, Glyphs, Shade};

use crate::cluster::timeline::story::{self, Story};
use crate::lab::answer;
use crate::support::models::{self, name};
use crate::ui::screens::{buffer, picture, press, view};

fn situation(story: &Story) -> Situation {
    story.lab.model.first_group().situation()
}

fn state_line(lab: &Lab, view: &View) -> String {
    picture(lab, view, (80, 24)).lines().nth(1).unwrap().to_owned()
}

fn healthy() -> Story {
    let mut story = Story::new(2);
    story.run(4);
    story
}

/// p is cut off from its standbys for three seconds.
fn cut_off(is_synchronous: bool) -> Story {
    let mut story = healthy();
    story.is_synchronous = is_synchronous;
    story.command("cut p | s1 s2").run(3);
    story
}

fn killed(mut story: Story) -> Story {
    story.command("kill p").run(2);
    story
}

fn failed_over(story: Story) -> Story {
    let mut story = killed(story);
    story.promote("s1").run(2);
    story
}

/// A lab in each situation, with its label and its severity. Those that are worse than a fault have a fault too.
fn examples() -> Vec<(Lab, &'static str, Severity)> {
    let stories = vec![
        (story::split_brain(), "SPLIT BRAIN", Severity::Suffering),
        (killed(cut_off(true)), "NO PRIMARY", Severity::Suffering),
        (cut_off(true), "BLOCKED", Severity::Suffering),
        (failed_over(cut_off(false)), "FAILED OVER", Severity::Suffering),
        (failed_over(healthy()), "FAILED OVER", Severity::Notice),
        (cut_off(false), "FAULT", Severity::AtRisk),
        (healthy(), "OK", Severity::Fine),
    ];
    stories
        .into_iter()
        .map(|(story, label, severity)| (story.lab.model, label, severity))
        .collect()
}

#[test]
fn the_state_line_names_the_worst_situation_in_its_colour() {
    let theme = view().theme;
    for (lab, label, severity) in examples() {
        assert_eq!(lab.first_group().situation().severity(), severity, "{label}");
        let style = match severity {
            Severity::Suffering => theme.badge_bad,
            Severity::AtRisk => theme.badge_warn,
            Severity::Notice => theme.badge_info,
            Severity::Fine => theme.badge_good,
        };
        assert_eq!(Some(buffer(&lab, &view(), (80, 24))[(2, 1)].bg), style.bg, "{label}");

        let plain = View {
            glyphs: Glyphs::Ascii,
            ..View::new(ColourMode::None, Shade::Dark)
        };
        let line = state_line(&lab, &plain);
        assert!(line.contains(label) && line.is_ascii(), "{line}");
    }
}

#[test]
fn a_lesson_and_its_large_text_have_the_same_situation() {
    let lab = models::lesson();
    let mut view = view();
    assert!(state_line(&lab, &view).contains("8 commits are waiting for s1"));
    press(&mut view, &lab, Key::Char('Z'));
    let drawn = picture(&lab, &view, (80, 24));
    assert!(drawn.contains("waiting for s1"), "{drawn}");
}

#[test]
fn bad_news_needs_no_time_to_pass() {
    let mut story = healthy();
    story.set_state("s2", NodeState::Frozen);
    assert!(matches!(situation(&story), Situation::Fault(_)));
    story.set_state("p", NodeState::Exited(None));
    assert_eq!(situation(&story), Situation::NoPrimary(Some(name("p"))));
    assert!(picture(&story.lab.model, &view(), (80, 24)).contains("commits 0/s"));
}

#[test]
fn a_failover_keeps_its_result_until_the_next_action() {
    let mut story = failed_over(healthy());
    story.run(60);
    let Situation::FailedOver(failover, _) = situation(&story) else {
        panic!("{:?}", situation(&story));
    };
    assert_eq!(failover.primary, name("s1"));
    assert!((2_000_000..2_500_000).contains(&failover.outage_us.unwrap()));

    story.verify();
    assert!(matches!(situation(&story), Situation::FailedOver(same, Some(Loss::Nothing(_))) if same == failover));
    story.command("rate 10");
    assert!(matches!(situation(&story), Situation::Fault(_)), "p is still down");
}

#[test]
fn the_estimate_of_a_loss_gives_way_to_the_count() {
    let mut story = failed_over(cut_off(false));
    let lost_writes = |story: &Story| match situation(story) {
        Situation::LostWrites(Some(_), work) => work.writes,
        other => panic!("{other:?}"),
    };
    let estimate = lost_writes(&story);
    assert!(
        matches!(estimate, ClientLoss::Estimated(LossEstimate::About(55..=65))),
        "{estimate:?}"
    );

    story.verify();
    assert_eq!(lost_writes(&story), ClientLoss::Counted(60));
}

#[test]
fn a_loss_is_predicted_after_the_primary_has_died() {
    let story = killed(cut_off(false));
    let model = story.lab.model.first_group();
    assert_eq!(model.estimate_loss(&model.takeover().unwrap()), LossEstimate::About(60));
}

#[test]
fn servers_keep_their_rows_and_only_the_old_primary_has_wal_beyond_the_fork() {
    let rows = |story: &Story, size| {
        let drawn = picture(&story.lab.model, &view(), size);
        let row_of = |node: &str| {
            let titles = ["◆", "◇", "✖"].map(|glyph| format!("{glyph} {node} "));
            let has_title = |line: &str| titles.iter().any(|title| line.contains(title));
            drawn.lines().skip(3).position(has_title).unwrap()
        };
        let overhang = drawn.lines().skip(3).position(|line| line.contains('▚'));
        (["p", "s1", "s2"].map(row_of), overhang)
    };

    for size in [(80, 24), (101, 37), (120, 30), (200, 50)] {
        let (before, overhang) = rows(&healthy(), size);
        assert_eq!(overhang, None);
        assert_eq!(rows(&failed_over(healthy()), size), (before, None));
        assert_eq!(rows(&failed_over(cut_off(false)), size), (before, Some(before[0] + 1)));
    }
}

/// The commits take 600 ms, until one of them has waited for so long.
fn slow_commits(age_us: u64) -> Story {
    let mut story = healthy();
    for (commits, age_us) in [(1, 0), (0, 100_000), (0, 350_000), (0, age_us)] {
        story.lab.msg(Msg::Pulse(WriterPulse {
            interval_us: 250_000,
            commits,
            p50_us: (commits > 0).then_some(600_000),
            waiting: vec![InFlight {
                client: 1,
                seq: 1_000,
                age_us,
            }],
            connected: 1,
            ..WriterPulse::default()
        }));
        story.lab.wait_ms(400);
    }
    story
}

#[test]
fn a_commit_that_takes_as_long_as_usual_is_not_blocked() {
    assert_eq!(situation(&slow_commits(590_000)), Situation::Ok);
    let overdue = situation(&slow_commits(1_500_000));
    assert!(matches!(overdue, Situation::Blocked { commits: 1, .. }), "{overdue:?}");
}

#[test]
fn commits_of_a_dead_primary_are_not_blocked_on_its_successor() {
    let mut story = cut_off(true);
    assert!(matches!(situation(&story), Situation::Blocked { .. }));

    // The writer doesn't report between the crash and the promotion.
    story.command("kill p").promote("s1");
    assert!(matches!(situation(&story), Situation::FailedOver(..)));
}

/// The clients already write to s1, while the failover is still repointing s2. Returns the failover's operation too.
fn unfinished_failover() -> (Story, OpId) {
    let mut story = killed(cut_off(false));
    let id = OpId(story.lab.model.shared.next_op);
    story.lab.command("failover");
    let answers = vec![answer("s1", 100), answer("s2", 90)];
    story.lab.done(id.0, Ok(OpOutput::StandbysPolled(answers)));
    story.lab.msg(Msg::Reached(id, Milestone::Open(name("s1"))));
    assert!(matches!(situation(&story), Situation::LostWrites(Some(_), _)));
    (story, id)
}

/// On a narrower screen, the keys for repairs may leave no room for it. On a wider one, it is among the main keys.
fn is_verify_suggested(story: &Story) -> bool {
    picture(&story.lab.model, &view(), (109, 24)).contains("v verify")
}

#[test]
fn verify_is_suggested_once_it_can_count_and_until_it_has_counted() {
    let (mut story, id) = unfinished_failover();
    assert!(!is_verify_suggested(&story));

    story.verify();
    let result = HandoverResult {
        timeline: 2,
        fork: Some(Lsn(100)),
        names: String::new(),
        missed: vec![],
        followed: vec![name("s2")],
    };
    story.lab.done(id.0, Ok(OpOutput::HandedOver(result)));
    assert!(is_verify_suggested(&story));

    story.verify();
    assert!(!is_verify_suggested(&story));
}

#[test]
fn verify_is_not_suggested_while_the_new_primary_is_down() {
    let mut story = failed_over(cut_off(false));
    assert!(is_verify_suggested(&story));

    story.command("kill s1").run(2).verify();
    assert!(!is_verify_suggested(&story));

    story.promote("s2").run(2);
    assert!(is_verify_suggested(&story));
}

#[test]
fn a_verify_that_could_not_count_says_why() {
    let (mut story, _) = unfinished_failover();
    story.verify();
    let model = story.lab.model.first_group();
    let Verdict::Unknown(why) = &model.verification.as_ref().unwrap().verdict else {
        panic!("{:?}", model.verification)
    };

    let screen = picture(&story.lab.model, &view(), (80, 24));
    assert!(screen.contains(why), "{screen}");
}

#[test]
fn a_slow_commit_does_not_block_the_clients_lane() {
    let story = slow_commits(590_000);
    let mut lanes = story.lab.model.groups[0].incidents.lanes.iter();
    assert!(!lanes.any(|lane| lane.state() == LaneState::Blocked));
}

/// s1 has been promoted while p keeps running, and s2 is still streaming from p.
fn standby_of_the_old_primary() -> Story {
    let mut story = healthy();
    story.promote("s1").run(4);
    story
}

#[test]
fn a_standby_of_the_old_primary_has_a_problem_and_no_known_lag() {
    let story = standby_of_the_old_primary();
    let model = story.lab.model.first_group();
    let findings = model.findings_of(model.node(&name("s2")).unwrap());
    assert!(findings.iter().any(|finding| finding.symptom == Symptom::FollowsRival));
    assert!(model.lags().iter().all(|status| status.behind.is_none()));

    let admission = check_admission(model.state(), &"rejoin s2".parse().unwrap());
    assert!(admission.is_ok(), "{admission:?}");
}

#[test]
fn a_standby_that_has_just_left_the_old_primary_is_not_said_to_diverge_from_that() {
    let text = "new timeline 2 forked off current database system timeline 1 before current recovery point 0/1";
    let mut story = standby_of_the_old_primary();
    story.lab.model.groups[0].nodes[2].sample.as_mut().unwrap().setup = Some(Setup::default());
    let logged = NodeObservation::Log(vec![LogLine::new("LOG", text)]);
    story.lab.msg(Msg::Observed(Observation::Node(name("s2"), logged)));
    let model = story.lab.model.first_group();
    assert!(!model.has_diverged(model.node(&name("s2")).unwrap()));
}
