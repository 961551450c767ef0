//! Gets the image for Docker nodes.

use std::time::Duration;

use indicatif::{ProgressBar, ProgressStyle};
use replab_runtime::docker::{self, Engine, Image, ImageChoice, PullError, PullProgress, PullTimeouts};
use replab_runtime::{Dirs, RuntimeError};

use super::{
    DefaultAnswer, LocalPrograms, Requirements, capacity, confirm, failed_pull, find_local_programs,
    format_hint_suffix, print_notice, progress_printer, waiting,
};

const PULL_BAR: &str = "{msg:11} [{wide_bar}] {decimal_bytes:>9} of {decimal_total_bytes:9} {elapsed:>4}";

/// What a lab does if the engine has no image.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Pull {
    /// It tries local binaries first.
    Postponed,
    /// It pulls the image, and falls back to local binaries if that fails.
    Preferred,
    /// It pulls the image, or else builds it.
    Required,
}

impl Pull {
    pub(crate) fn for_lab(required: &Requirements<'_>, dirs: &Dirs) -> Self {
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
            // An installation for the whole machine is the last resort.
            Ok(LocalPrograms::Fetchable { client, .. }) if client.installs_system_wide() => Self::Preferred,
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
    dirs: &Dirs,
    engine: &Engine,
    pull: Pull,
) -> Result<Option<Image>, RuntimeError> {
    let choice = required.image_choice();
    required.check_may_fetch(&choice)?;

    let alternative = waiting::alternative_to_docker(required, dirs);
    let has_postgres = pull == Pull::Preferred && matches!(alternative, Some(LocalPrograms::Installed(_)));
    let timeouts = if has_postgres {
        PullTimeouts::Short
    } else if waiting::is_attended(required) {
        PullTimeouts::None
    } else {
        PullTimeouts::Usual
    };

    match pull_or_build_image(required, engine, &choice, pull, timeouts).await {
        Ok(image) => required.validate_image(image).map(Some),
        Err(error) if pull == Pull::Required => Err(error.cause),
        Err(PullError { cause, is_timeout }) => {
            // The cause stays in the terminal, behind the lab's screen.
            print_notice(required.common, &format!("{cause}{}", format_hint_suffix(&cause)));
            if (has_postgres || !is_timeout)
                && let Err(error) = failed_pull::record()
            {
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
    timeouts: PullTimeouts,
) -> Result<Image, PullError> {
    let common = required.common;
    let local_build = choice.as_local_build();
    let failure = match &choice.explicit {
        Some(name) if local_build.is_some() => {
            RuntimeError::new(format!("use image {name}"), "it isn't here, and no registry has it").into()
        }
        named => {
            let notice = match named {
                Some(name) => format!("the image {name} isn't here: pulling it"),
                None => format!(
                    "Docker has no PostgreSQL {} image yet: pulling it ({})",
                    choice.major,
                    docker::IMAGE_SIZE
                ),
            };
            print_notice(common, &notice);
            match pull_unless_stopped(required, engine, choice, timeouts).await {
                Ok(image) => return Ok(image),
                Err(why) => why,
            }
        }
    };

    // A build takes minutes, which is only worth it for someone who has asked for Docker.
    if pull == Pull::Preferred && !common.prefers_docker {
        return Err(failure);
    }

    let built = build_image(required, engine, local_build.as_ref().unwrap_or(choice), failure.cause).await;
    built.map_err(|cause| PullError { cause, ..failure })
}

/// `why` is the reason that the image couldn't be pulled.
async fn build_image(
    required: &Requirements<'_>,
    engine: &Engine,
    to_build: &ImageChoice,
    why: RuntimeError,
) -> Result<Image, RuntimeError> {
    let common = required.common;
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
    if confirm("Build it now?", DefaultAnswer::Yes).await == Some(false) {
        return Err(why.with_hint("you chose not to build it"));
    }

    docker::build(engine, to_build, &progress_printer(common)).await
}

async fn pull_unless_stopped(
    required: &Requirements<'_>,
    engine: &Engine,
    choice: &ImageChoice,
    timeouts: PullTimeouts,
) -> Result<Image, PullError> {
    let pull = Box::pin(pull_with_progress_bar(required, engine, choice, timeouts));
    if !waiting::is_attended(required) {
        return pull.await;
    }

    let stopped = PullError {
        cause: RuntimeError::new(format!("pull {}", choice.registry_image_name()), "you stopped waiting"),
        is_timeout: true,
    };
    waiting::until_enter("waiting for the download", pull)
        .await
        .unwrap_or(Err(stopped))
}

/// The bar is drawn only if standard error is a terminal, and is erased when the pull ends.
async fn pull_with_progress_bar(
    required: &Requirements<'_>,
    engine: &Engine,
    choice: &ImageChoice,
    timeouts: PullTimeouts,
) -> Result<Image, PullError> {
    let bar = if required.common.quiet {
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
    bar.set_message("connecting");
    docker::pull(engine, choice, timeouts, show).await
}
