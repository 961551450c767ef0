//! Gets the image for Docker nodes.

use std::time::Duration;

use indicatif::{ProgressBar, ProgressStyle};
use replab_runtime::docker::{self, Engine, Image, ImageChoice, PullProgress};
use replab_runtime::{Dirs, RuntimeError};

use super::{
    LocalPrograms, Requirements, capacity, confirm, failed_pull, find_local_programs, format_hint_suffix, print_notice,
    progress_printer,
};
use crate::cli::GlobalOptions;

const PULL_BAR: &str = "{msg:11} [{wide_bar}] {decimal_bytes:>9} of {decimal_total_bytes:9} {elapsed:>4}";
/// How long a lab that can do without the image waits for the registry's first answer.
const FALLBACK_AFTER: Duration = Duration::from_secs(10);

/// What a lab does if the engine has no image.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Pull {
    /// It tries local binaries first.
    Postponed,
    /// It pulls the image, and quickly falls back to local binaries if that fails.
    Preferred,
    /// It pulls the image, or else builds it.
    Required,
}

impl Pull {
    pub fn for_lab(required: &Requirements<'_>, dirs: &Dirs) -> Self {
        if !required.allows_process_runtime() {
            return Self::Required;
        }
        if !required.needs.has_screen {
            // The kernel limits a container's CPU time more evenly than replab can limit that of processes.
            return if required.needs.cpu_limits {
                Self::Required
            } else {
                Self::Postponed
            };
        }

        match find_local_programs(required, dirs) {
            Err(_) => Self::Required,
            Ok(_) if failed_pull::is_recent() => Self::Postponed,
            Ok(LocalPrograms::Installed(_)) if !required.common.prefers_docker => Self::Postponed,
            Ok(_) => Self::Preferred,
        }
    }
}

/// The engine's image, if it has one. Fails if the engine or the image doesn't suit the lab.
pub(super) async fn find(required: &Requirements<'_>, engine: &Engine) -> Result<Option<Image>, RuntimeError> {
    let common = required.common;
    capacity::raise_and_check_rlimits(false)?;
    if let Some(root) = engine.local_storage_dir().await {
        capacity::check_disk_space(&root, common.disk_floor)?;
    }

    if required.needs.cpu_limits
        && let Some((why, hint)) = engine.cpu_limit_problem_and_hint().await
    {
        let what = "play a lesson that limits each server's CPU time";
        let why = format!("this engine can't limit a container's CPU time: {why}");
        return Err(RuntimeError::new(what, why).with_hint(hint));
    }

    required.local_image(engine).await
}

/// Gets the missing image. Returns None if that has failed and the pull was only preferred.
pub(super) async fn download(
    required: &Requirements<'_>,
    engine: &Engine,
    pull: Pull,
) -> Result<Option<Image>, RuntimeError> {
    let choice = required.image_choice();
    required.check_may_fetch(&choice)?;
    match pull_or_build_image(required, engine, &choice, pull).await {
        Ok(image) => required.validate_image(image).map(Some),
        Err(why) if pull == Pull::Required => Err(why),
        Err(why) => {
            // The cause stays in the terminal, behind the lab's screen.
            print_notice(required.common, &format!("{why}{}", format_hint_suffix(&why)));
            if let Err(error) = failed_pull::record() {
                tracing::warn!(%error, "the next lab will try to pull again");
            }
            Ok(None)
        }
    }
}

/// Pulls an image, and builds it if that fails. replab's own images are in no registry, so they are built directly.
async fn pull_or_build_image(
    required: &Requirements<'_>,
    engine: &Engine,
    choice: &ImageChoice,
    pull: Pull,
) -> Result<Image, RuntimeError> {
    let common = required.common;
    let local_build = choice.as_local_build();
    let why = match &choice.explicit {
        Some(name) if local_build.is_some() => {
            RuntimeError::new(format!("use image {name}"), "it isn't here, and no registry has it")
        }
        named => {
            let missing = match named {
                Some(name) => format!("the image {name} isn't here"),
                None => format!("Docker has no PostgreSQL {} image yet", choice.major),
            };
            print_notice(common, &format!("{missing}: pulling it"));
            match pull_with_progress_bar(common, engine, choice, pull).await {
                Ok(image) => return Ok(image),
                Err(why) => why,
            }
        }
    };

    // A build takes minutes, which is only worth it for someone who has asked for Docker.
    if pull == Pull::Preferred && !common.prefers_docker {
        return Err(why);
    }

    let to_build = local_build.as_ref().unwrap_or(choice);
    if let Some(refusal) = docker::why_image_cannot_be_built(to_build) {
        let hint = match why.hint {
            Some(hint) => format!("{hint}; {refusal}"),
            None => refusal,
        };
        return Err(RuntimeError {
            hint: Some(hint),
            ..why
        });
    }

    print_notice(
        common,
        &format!("{why}: building the image from Debian's packages; this takes a minute or two, once"),
    );
    if confirm("Build it now?".to_owned()).await == Some(false) {
        return Err(why.with_hint("you chose not to build it"));
    }

    docker::build(engine, to_build, &progress_printer(common)).await
}

/// The bar is drawn only if standard error is a terminal, and is erased when the pull ends.
async fn pull_with_progress_bar(
    common: &GlobalOptions,
    engine: &Engine,
    choice: &ImageChoice,
    pull: Pull,
) -> Result<Image, RuntimeError> {
    let bar = if common.quiet {
        ProgressBar::hidden()
    } else {
        ProgressBar::no_length()
    };
    let style = ProgressStyle::with_template(PULL_BAR).expect("the template is valid");
    bar.set_style(style.progress_chars("=> "));
    bar.enable_steady_tick(Duration::from_millis(200));

    let show = |progress: PullProgress| {
        // A bar with a length of zero would be drawn full.
        if progress.total_bytes > 0 {
            bar.set_length(progress.total_bytes);
        }
        bar.set_position(progress.downloaded_bytes);
        bar.set_message(if progress.is_unpacking {
            "unpacking"
        } else {
            "downloading"
        });
    };
    show(PullProgress::default());

    let start_timeout = (pull == Pull::Preferred).then_some(FALLBACK_AFTER);
    docker::pull(engine, choice, start_timeout, show).await
}
