//! Changes to the cluster that the lesson hasn't planned.

use replab_data::nodes::sample::NodeState;
use replab_data::outcome::OpOutput;
use replab_ui::input::keys::{Intent, Key};

use super::presenter::Class;
use super::*;
use crate::support::phrases::PUTS_CLUSTER_BACK;

const TALK: &str = r#"step = [{ say = "Opening" }, { do = "rate 50" }, { say = "Closing", at = ["p"] }]"#;
const TURN: &str = r#"step = [{ say = "Opening" }, { do = "pause", you = true }, { say = "Closing", at = ["p"] }]"#;

impl Lab {
    fn offers_rebuild(&self) -> bool {
        self.script().offers_rebuild(self.model.shared.now)
    }

    fn set_by_command(&mut self, command: &str, state: NodeState) {
        self.asked(command);
        let (id, _) = self.actions.pop().unwrap();
        self.set_state("s1", state);
        self.done(id, Ok(OpOutput::Plain));
        self.wait(3_000);
    }
}

#[test]
fn the_text_stays_and_the_button_puts_the_cluster_back() {
    let players = vec![
        (Class::new(TALK), false),
        (Class::new(TALK), true),
        (Class::self_study(TALK), true),
        (Class::new(TURN), false),
    ];
    for (mut player, leaves_lesson) in players {
        let step = player.lab.script().playback.at;
        if leaves_lesson {
            player.lab.key(Playback::Leave);
        }
        player.lab.set_by_command("kill s1", NodeState::Exited(None));
        player.lab.key(Playback::Return);

        let screen = player.screen();
        assert!(
            screen.contains("Opening") && screen.contains(PUTS_CLUSTER_BACK),
            "{screen}"
        );
        assert_eq!(player.lab.script().playback.last_error, None);

        player.press(Key::PageDown);
        assert!(player.screen().contains("Opening"));
        player.lab.complete_reset();
        assert_eq!(
            (player.lab.script().playback.at, player.lab.offers_rebuild()),
            (step, false)
        );
    }
}

#[test]
fn a_presenter_is_not_asked_to_confirm_a_key() {
    assert!(matches!(
        Class::new(TALK).press(Key::Char('W'))[..],
        [Intent::Command(_)]
    ));
    assert_eq!(Class::self_study(TALK).press(Key::Char('W')), []);
}

#[test]
fn the_offer_can_be_declined() {
    let mut class = Class::new(TALK);
    class.lab.set_by_command("kill s1", NodeState::Exited(None));
    class.press(Key::Char('I'));
    class.press(Key::PageDown);
    assert_eq!((class.lab.script().playback.at, class.lab.actions.len()), (2, 0));
}

#[test]
fn a_detour_ends_when_all_its_commands_are_undone() {
    let mut lab = Lab::live(TALK, true);
    lab.asked("pause");
    lab.set_by_command("freeze s1", NodeState::Frozen);
    lab.set_by_command("thaw s1", NodeState::Running);
    assert!(lab.offers_rebuild());
    lab.asked("resume");
    assert!(!lab.offers_rebuild());
}

#[test]
fn only_sql_that_may_have_changed_data_is_a_detour() {
    let tagged = |tag: &str| SqlResult {
        tag: tag.to_owned(),
        ..SqlResult::default()
    };
    let refused = SqlResult {
        error: Some(("25006".into(), "read-only".into())),
        ..SqlResult::default()
    };
    let returning = SqlResult {
        tag: "UPDATE 1".into(),
        ..rows(&["1"])
    };
    for (result, is_detour) in [
        (rows(&["1"]), false),
        (refused, false),
        (tagged("SET"), false),
        (tagged("UPDATE 1"), true),
        (tagged("SELECT 1"), true),
        (returning, true),
    ] {
        let mut lab = Lab::live(TALK, true);
        lab.asked("sql p anything");
        assert!(!lab.offers_rebuild());
        lab.answer(result.clone());
        assert_eq!(lab.offers_rebuild(), is_detour, "{result:?}");
    }
}

#[test]
fn a_learners_turn_and_homework_keep_their_feedback() {
    let mut turn = Lab::live(TURN, true);
    turn.asked("rate 5");
    assert!(turn.script().playback.last_error.is_some() && !turn.offers_rebuild());

    let mut homework = Class::self_study(TALK);
    homework
        .lab
        .model
        .edit_lesson(|script| script.file.is_student_copy = true);
    homework.lab.asked("pause");
    homework.press(Key::PageDown);
    assert_eq!((homework.lab.script().playback.at, homework.lab.actions.len()), (2, 0));
}

#[test]
fn autoplay_waits_during_a_detour() {
    let mut lab = Lab::live(TALK, true);
    lab.key(Playback::Auto);
    lab.asked("pause");
    lab.wait(60_000);
    assert_eq!(lab.script().playback.at, 0);
}

/// The lab can't see a change that was made from outside.
#[test]
fn a_presenters_step_gets_a_second_try_but_no_third() {
    for failing in [r#"{ expect = "acked > 5" }"#, r#"{ do = "rate 5", refused = "no" }"#] {
        let mut class = Class::new(&format!(
            r#"step = [{{ say = "Opening" }}, {failing}, {{ say = "Closing" }}]"#
        ));
        class.press(Key::PageDown);
        class.lab.wait(3_000);
        assert!(class.lab.offers_rebuild() && !class.lab.script().is_over());

        class.press(Key::PageDown);
        class.lab.complete_reset();
        class.lab.wait(3_000);
        assert_eq!(class.lab.script().fatal_step_index(), Some(1));
    }
}
