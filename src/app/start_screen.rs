//! The start screen's loop: shows the menu, and opens what the user chooses.

use color_eyre::eyre::Result;
use replab_data::tone::Tone;
use replab_ui::start_menu::MenuTarget;

use self::recordings::Substitute;
use super::class::share::Classroom;
use super::cmd::{clean, replay};
use super::headless::RunMode;
use super::lab_spec::LabSpec;
use super::{LabOutcome, NextScreen, open_labs_in_sequence, sandboxes, setup, signals, terminal};
use crate::cli::{CleanArgs, EarlyExit, GlobalOptions, exit};

mod docker_choice;
mod joined_class;
mod lessons;
mod menu;
mod points;
pub(super) mod recordings;

/// Opens what is chosen on the start screen until the user leaves it. Errors are shown there.
pub(super) async fn run(common: &GlobalOptions, classroom: &Classroom) -> Result<u8> {
    let mode = RunMode {
        classroom: classroom.clone(),
        ..RunMode::from_args(common, false)
    };
    let mut notices = Vec::new();
    let mut substitute: Option<Substitute> = None;
    // These aren't saved, because such a lesson may be able to start next time.
    let mut watched = Vec::new();
    loop {
        let common = &GlobalOptions {
            prefers_docker: docker_choice::load(),
            ..common.clone()
        };
        let mut menu = menu::build(common, std::mem::take(&mut notices), &watched).await?;
        joined_class::add_to_menu(&mut menu, common, classroom).await?;
        if let Some(substitute) = &substitute {
            menu.home.insert(0, substitute.entry.clone());
        }
        let Some(chosen) =
            terminal::choose_from_start_menu(common, menu, &mut signals::install_shutdown_handlers()).await?
        else {
            return Ok(exit::OK);
        };

        if let Some(substitute) = substitute.take()
            && substitute.entry.target == chosen
        {
            substitute.move_past_lesson(&common.open_course()?);
            watched.push(substitute.lesson);
        }

        match open(common, chosen, &mode, &mut notices).await {
            Ok((_, NextScreen::Start)) => {}
            Ok((code, _)) => return Ok(code),
            Err(why) if why.is::<EarlyExit>() => return Err(why),
            Err(why) => {
                substitute = setup::offered_recording(&why).and_then(Substitute::for_lesson);
                for line in format!("{why:#}").lines() {
                    notices.push((Tone::Warn, line.trim().to_owned()));
                }
            }
        }
    }
}

/// `notices` collects what the start screen shows afterwards.
async fn open(
    common: &GlobalOptions,
    chosen: MenuTarget,
    mode: &RunMode,
    notices: &mut Vec<(Tone, String)>,
) -> Result<LabOutcome> {
    match chosen {
        MenuTarget::Sandbox(command) => {
            return open_labs_in_sequence(common, sandboxes::spec_of(&command)?, mode).await;
        }
        MenuTarget::Lesson(name) => {
            let mode = RunMode {
                on_core_path: common.open_course()?.is_core_lesson(&name),
                ..mode.clone()
            };
            return open_labs_in_sequence(common, LabSpec::lesson(common, &name)?, &mode).await;
        }
        MenuTarget::Recording(path) => {
            let code = replay::run(common, Some(path), mode).await?;
            if code != exit::OK {
                return Ok((code, NextScreen::Nothing));
            }
        }
        MenuTarget::Leftovers => notices.push(remove_leftovers(common).await?),
        MenuTarget::PreferDocker(prefers_docker) => docker_choice::save(prefers_docker)?,
        // The menu changes pages itself.
        MenuTarget::Page(_) => {}
    }
    Ok((exit::OK, NextScreen::Start))
}

async fn remove_leftovers(common: &GlobalOptions) -> Result<(Tone, String)> {
    common.refuse_if_read_only("removing leftovers deletes their data")?;
    let quiet = GlobalOptions {
        quiet: true,
        ..common.clone()
    };

    Ok(match clean::run(&quiet, &CleanArgs::default()).await {
        Ok(exit::OK) => (Tone::Good, "Removed the leftovers of earlier labs.".to_owned()),
        _ => (
            Tone::Warn,
            "Some leftovers could not be removed. Run `replab clean` to see why.".to_owned(),
        ),
    })
}
