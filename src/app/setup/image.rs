//! Gets the image for Docker nodes.

use std::time::Duration;

use indicatif::{ProgressBar, ProgressStyle};
use replab_runtime::RuntimeError;
use replab_runtime::docker::{self, Engine, Image, ImageChoice, PullProgress};

use super::{Requirements, capacity, confirm, find_local_programs, print_notice, progress_printer};
use crate::app::paths::xdg_base_dirs;
use crate::cli::GlobalOptions;

const PULL_BAR: &str = "{msg:11} [{wide_bar}] {decimal_bytes:>9} of {decimal_total_bytes:9} {elapsed:>4}";

/// An image: a local one, else pulled, else built. None: the image isn't here, and `may_fetch` is false.
pub(super) async fn obtain(
    required: &Requirements<'_>,
    engine: &Engine,
    may_fetch: bool,
) -> Result<Option<Image>, RuntimeError> {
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

    let image = match required.local_image(engine).await? {
        Some(image) => image,
        None if !may_fetch => return Ok(None),
        None => {
            let choice = required.image_choice();
            required.check_may_fetch(&choice)?;
            required.validate_image(pull_or_build_image(required, engine, &choice).await?)?
        }
    };
    if let Some(warning) = &image.warning {
        print_notice(common, warning);
    }

    Ok(Some(image))
}

/// Pulls an image, and builds it if that fails. replab's own images are in no registry, so they are built directly.
async fn pull_or_build_image(
    required: &Requirements<'_>,
    engine: &Engine,
    choice: &ImageChoice,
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
            match pull_with_progress_bar(common, engine, choice).await {
                Ok(image) => return Ok(image),
                Err(why) => why,
            }
        }
    };

    // The start screen has offered a download, not a build that takes minutes.
    if common.prefers_docker && can_run_as_processes(required) {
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

fn can_run_as_processes(required: &Requirements<'_>) -> bool {
    required.allows_process_runtime() && xdg_base_dirs().is_ok_and(|dirs| find_local_programs(required, &dirs).is_ok())
}

/// The bar is drawn only if standard error is a terminal, and is erased when the pull ends.
async fn pull_with_progress_bar(
    common: &GlobalOptions,
    engine: &Engine,
    choice: &ImageChoice,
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
    docker::pull(engine, choice, show).await
}
