//! `--join` on the start screen: whether the class was reached, and the teacher's lesson as the first choice.

use color_eyre::eyre::Result;
use replab_data::text::capitalize;
use replab_data::tone::Tone;
use replab_ui::next_lesson::NextLesson;
use replab_ui::start_menu::{MenuEntry, MenuTarget, StartMenu};

use crate::app::class::share::{Classroom, JoinedClass};
use crate::cli::GlobalOptions;

/// Does nothing without `--join`. Fails if the course can't be read.
pub(super) async fn add_to_menu(menu: &mut StartMenu, common: &GlobalOptions, classroom: &Classroom) -> Result<()> {
    if let Err(why) = classroom.join_class(common).await {
        // A lab that couldn't join has left the same sentence.
        menu.notes.retain(|(_, note)| *note != why);
        menu.notes.insert(0, (Tone::Warn, capitalize(&why)));
        return Ok(());
    }
    let Some(class) = classroom.joined_class(&common.open_course()?) else {
        return Ok(());
    };

    menu.notes.insert(0, describe_connection(&class));
    match class.lesson {
        Some(NextLesson::Named(source)) if class.is_connected => {
            let lesson = replab_scenario::load_with(&source, replab_scenario::Edition::default(), common.consent());
            let title = lesson.map_or(source.clone(), |lesson| lesson.script.title);
            let summary = format!("Play your teacher's lesson: {title}");
            let entry = MenuEntry::new(MenuTarget::Lesson(source), "Follow the class", summary);
            menu.home.insert(0, entry);
        }
        Some(NextLesson::Missing(why)) => menu.notes.insert(1, (Tone::Warn, why)),
        _ => {}
    }
    Ok(())
}

fn describe_connection(class: &JoinedClass) -> (Tone, String) {
    if class.is_connected {
        (
            Tone::Good,
            format!("You have joined the class as pair {}.", class.number),
        )
    } else {
        (Tone::Warn, "The teacher's lab isn't answering any more.".to_owned())
    }
}
