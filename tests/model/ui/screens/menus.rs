//! Lists and windows.

use insta::assert_snapshot;
use replab_cluster::command::Command;
use replab_lab::Lab;
use replab_ui::input::bindings::TABLE;
use replab_ui::input::keys::{Intent, Key};
use replab_ui::view::{Panel, View};
use replab_ui::windows::command::CommandWindow;
use replab_ui::windows::command_list::CommandList;
use replab_ui::windows::confirm::{ConfirmWindow, Confirmation};
use replab_ui::windows::contents::ContentsWindow;
use replab_ui::windows::files::FilesWindow;
use replab_ui::windows::follow::FollowWindow;
use replab_ui::windows::help::HelpWindow;
use replab_ui::windows::input_line::InputLine;
use replab_ui::windows::link::LinkWindow;
use replab_ui::windows::logs::LogsWindow;
use replab_ui::windows::rule::RuleWindow;
use replab_ui::windows::steps::StepsWindow;
use replab_ui::windows::writer::WriterWindow;

use super::{both, picture, press, view, with};
use crate::support::models::name;

/// The step list reveals no answers.
#[test]
fn the_list_of_steps_spoils_nothing() {
    let at = |model: &Lab| picture(model, &with(ContentsWindow { selected: None }), (160, 45));
    let mut model = crate::support::models::lesson();
    model.edit_lesson(|script| script.file.steps[2].name = "nothing returns any more".into());
    let begun = at(&model);
    assert!(begun.contains("Last."), "{begun}");
    assert!(begun.contains("nothing returns any more"), "{begun}");
    model.edit_lesson(|script| {
        (script.playback.at, script.playback.progress) = (0, replab_lesson::script::StepProgress::NotStarted);
        script.playback.results.clear();
    });
    let fresh = at(&model);
    assert!(!fresh.contains("nothing returns any more"), "{fresh}");
    let asks = at(&crate::support::models::lesson_asks());
    assert!(
        asks.contains("ask     What will the commits do?") && asks.contains("answer  to text 2"),
        "{asks}"
    );
    assert!(
        !asks.contains("hears nothing") && !asks.contains("Connected, but silent"),
        "{asks}"
    );
}

/// Enter in the list goes to the step under the cursor, but not to the one where the lesson is.
#[test]
fn the_list_of_steps_leads_to_each() {
    use replab_lesson::playback::Playback;
    let model = crate::support::models::lesson_asks();
    let go = |keys: &[Key]| {
        let mut view = with(ContentsWindow { selected: None });
        keys.iter()
            .flat_map(|key| press(&mut view, &model, *key))
            .collect::<Vec<_>>()
    };
    assert_eq!(go(&[Key::Enter]), []);
    assert_eq!(
        go(&[Key::Down, Key::Enter]),
        [Intent::Play(Playback::Step(5))],
        "a wait that is still to come isn't listed"
    );
    assert_eq!(go(&[Key::Home, Key::Enter]), [Intent::Play(Playback::Restart)]);
    let over = crate::support::models::lesson_over();
    let mut view = with(ContentsWindow { selected: Some(4) });
    assert_eq!(press(&mut view, &over, Key::Enter), [Intent::Play(Playback::Step(4))]);
}

#[test]
fn windows() {
    let model = crate::support::models::frozen();
    both("help", &model, &with(HelpWindow::new(TABLE)));
    both(
        "help_words",
        &model,
        &with(HelpWindow {
            shows_glossary: true,
            ..HelpWindow::new(TABLE)
        }),
    );

    both(
        "help_found",
        &model,
        &with(HelpWindow {
            filter: InputLine::with_text("freeze"),
            ..HelpWindow::new(TABLE)
        }),
    );

    both(
        "palette",
        &model,
        &with(CommandWindow {
            input: InputLine::with_text("fr"),
            selected: Some(0),
            recalled: None,
        }),
    );
    both("palette_why", &model, &with(CommandWindow::with_text("promote p")));
    both(
        "confirm",
        &model,
        &with(ConfirmWindow {
            question: Confirmation::Run(Command::RESET),
            choice: 1,
        }),
    );

    both(
        "laggard",
        &crate::support::models::laggard(),
        &with(ConfirmWindow {
            question: Confirmation::Run("promote s1".parse().unwrap()),
            choice: 1,
        }),
    );
    both("large", &model, &View { large: true, ..view() });
    both(
        "large_asks",
        &crate::support::models::lesson_asks(),
        &View { large: true, ..view() },
    );

    both(
        "quit",
        &model,
        &with(ConfirmWindow {
            question: Confirmation::Quit,
            choice: 0,
        }),
    );
    both("rule", &model, &with(RuleWindow::new(model.first_group())));
    both("writer", &model, &with(WriterWindow { line: 1 }));
    both(
        "follow",
        &model,
        &with(FollowWindow {
            standby: name("s2"),
            choice: 1,
        }),
    );

    both(
        "link",
        &crate::support::models::links(),
        &with(LinkWindow {
            list: CommandList {
                partner_index: 0,
                line: 4,
                requested: None,
            },
            ..LinkWindow::new(name("s1"))
        }),
    );
    let mut sidecar = model.clone();
    sidecar.shared.platform.sidecar_reason = Some("containers can't reach this host".to_owned());
    both("link_beside", &sidecar, &with(LinkWindow::new(name("s1"))));
    both("steps", &model, &with(StepsWindow { entry: 0, scroll: 0 }));
    let files = FilesWindow {
        node: name("s1"),
        scroll: 0,
    };
    both(
        "files",
        &crate::support::models::with_files(model.clone()),
        &with(files),
    );

    let logs = LogsWindow {
        node: name("p"),
        filter: InputLine::default(),
        typing: false,
        scrolled_back: 0,
    };
    both("logs", &crate::support::models::with_logs(model.clone()), &with(logs));
}

#[test]
fn small_and_zoomed() {
    assert_snapshot!(
        "too_small",
        picture(&crate::support::models::frozen(), &view(), (48, 10))
    );
    assert_snapshot!("narrow", picture(&crate::support::models::frozen(), &view(), (62, 18)));
    for panel in [Panel::Replication, Panel::Latency, Panel::Journal] {
        let view = View {
            zoom: true,
            focus: panel,
            ..view()
        };
        assert_snapshot!(
            format!("zoom_{panel:?}"),
            picture(&crate::support::models::frozen(), &view, (100, 30))
        );
    }
}
