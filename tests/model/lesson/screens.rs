//! The screen that belongs to each text.

use replab_cluster::effect::Effect;
use replab_data::Stamp;
use replab_data::nodes::sample::NodeState;
use replab_data::outcome::OpOutput;
use replab_lab::update;
use replab_lesson::script::{ScreenWait, ScriptFile};
use replab_ui::input::keys::{Intent, Key};

use super::presenter::Class;
use super::*;
use crate::support::phrases::REREADING;
use crate::ui::screens::{picture, view};

fn earlier_screen(live: &Lab, earlier: replab_lab::Lab) -> String {
    let lab = live.model.with_earlier_screen(earlier);
    let mut view = view();
    view.sync_with_lesson(&lab);
    picture(&lab, &view, (80, 24))
}

#[test]
fn an_earlier_text_has_its_own_cluster_or_none() {
    let steps =
        r#"step = [{ sql = "SELECT 4711", on = "p" }, { say = "Opening" }, { do = "rate 5" }, { say = "Next" }]"#;
    let mut class = Class::new(steps);
    class.lab.answer(rows(&["815"]));
    let earlier = class.lab.model.clone();
    class.press(Key::PageDown);
    class.lab.set_state("s1", NodeState::Frozen);
    assert!(class.screen().contains("frozen"));

    class.press(Key::PageUp);
    let screen = earlier_screen(&class.lab, earlier);
    for part in ["Opening", "815", "s1", REREADING] {
        assert!(screen.contains(part), "{screen}");
    }
    assert!(
        !screen.contains("frozen") && !class.screen().contains("frozen"),
        "{screen}"
    );

    assert_eq!(class.press(Key::Char('W')), []);
    assert_eq!(class.press(Key::Esc), [Intent::Play(Playback::Present)]);
    assert!(class.screen().contains("frozen"));
}

#[test]
fn an_earlier_screen_hides_what_the_current_task_hides() {
    let steps = r#"step = [
        { task = "First", goal = "state(s1) = frozen" },
        { solution = 1, do = "rate 5" },
        { task = "Second", goal = "acked > 5", hides_panels = true },
        { solution = 1, do = "rate 5" },
    ]"#;
    let mut lab = Lab::live(steps, true);
    let earlier = lab.model.clone();
    assert!(picture(&earlier, &view(), (80, 24)).contains("s1"));
    lab.frozen("s1");
    lab.wait(3_000);

    lab.key(Playback::Back);
    let screen = earlier_screen(&lab, earlier);
    assert!(screen.contains("First") && !screen.contains("s1"), "{screen}");
}

#[test]
fn a_detour_is_not_part_of_a_texts_screen() {
    let mut lab = Lab::live(r#"step = [{ say = "Opening", at = ["p"] }]"#, true);
    lab.wait(3_000);
    let before = lab.model.shared.now;
    lab.asked("pause");
    lab.wait(3_000);
    assert_eq!(lab.script().moment_of_text(0).unwrap().at, before);
}

/// Lets time pass, and returns the request for the watched query that follows.
fn watch_request(lab: &mut Lab) -> Stamp {
    lab.at += 2_100_000;
    let effects = update(&mut lab.model, Stamp(lab.at), Msg::Tick);
    let [Effect::ReadWatch(at)] = effects[..] else {
        panic!("{effects:?}");
    };
    at
}

fn watching(steps: &str) -> Lab {
    let text = format!("title = 'T'\nsummary = 'S'\nstep = [{{ do = 'watch TABLE t' }}, {steps}]");
    let script = ScriptFile {
        screen_wait: ScreenWait::UpToDate,
        ..replab_scenario::parse("test", &text).unwrap().script
    };
    let mut lab = Lab::of_script(script, false);
    let (id, _) = lab.actions.pop().unwrap();
    lab.done(id, Ok(OpOutput::Watched(Vec::new())));
    lab
}

#[test]
fn a_text_that_nobody_reads_waits_for_the_watched_query() {
    let mut lab = watching("{ say = 'Rows' }, { do = 'rate 5' }");
    lab.wait(1_000);
    let asked_at = lab
        .script()
        .playback
        .text_screen
        .unwrap()
        .watch_asked_at
        .unwrap_or_else(|| watch_request(&mut lab));
    lab.msg(Msg::WatchRead(Stamp(asked_at.0 - 1), vec![name("p"), name("s1")]));
    lab.wait_ms(50);
    assert_eq!(lab.script().playback.at, 1, "that was the answer to another request");

    lab.msg(Msg::WatchRead(asked_at, vec![name("p"), name("s1")]));
    lab.wait_ms(50);
    assert!(lab.script().is_over());
}

#[test]
fn a_server_is_only_killed_after_its_new_rows_have_been_read() {
    let mut lab = watching("{ do = ['sql p DELETE FROM t', 'kill p'] }");
    lab.answer(SqlResult::default());
    assert_eq!(lab.actions.len(), 0);

    lab.msg(Msg::WatchRead(
        lab.script().playback.last_rows_asked_at.unwrap(),
        Vec::new(),
    ));
    assert_eq!(lab.actions.len(), 1);
}
