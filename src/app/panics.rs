//! The optional log file, and the panic hook: any panic ends the program, even in a detached task, unless it is
//! contained.

use std::cell::Cell;
use std::fs::OpenOptions;
use std::io::IsTerminal;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{LazyLock, Mutex};

use color_eyre::config::{HookBuilder, Theme};
use replab_data::lock_ignoring_poison;
use tokio_util::sync::CancellationToken;
use tracing_subscriber::filter::Targets;
use tracing_subscriber::layer::SubscriberExt as _;
use tracing_subscriber::util::SubscriberInitExt as _;
use tracing_subscriber::{Layer as _, fmt};

use crate::app::paths;

/// The exit code after a panic, as of any Rust program.
pub(super) const EXIT_CODE: u8 = 101;

/// What must run before a panic is printed.
type BeforeReport = Box<dyn Fn() + Send>;

static PANICKED: LazyLock<CancellationToken> = LazyLock::new(CancellationToken::new);
static BEFORE_REPORT: Mutex<Option<BeforeReport>> = Mutex::new(None);

thread_local! {
    static IS_CONTAINED: Cell<bool> = const { Cell::new(false) };
}

/// Installs the panic hook (coloured only on a colour terminal) and the logger.
pub(super) fn install_panic_hook_and_logger() {
    let is_dumb = std::env::var_os("TERM").is_some_and(|term| term == "dumb");
    let wants_no_colour = std::env::var_os("NO_COLOR").is_some_and(|value| !value.is_empty());
    let is_plain = is_dumb || !std::io::stderr().is_terminal() || wants_no_colour;
    let theme = if is_plain { Theme::new() } else { Theme::dark() };
    let (panic_hook, _) = HookBuilder::default()
        .theme(theme)
        .display_env_section(false)
        .into_hooks();
    let hook = panic_hook.into_panic_hook();

    std::panic::set_hook(Box::new(move |info| {
        if IS_CONTAINED.get() {
            tracing::error!(%info, "a contained panic");
            return;
        }

        let before_report = lock_ignoring_poison(&BEFORE_REPORT).take();
        if let Some(run) = before_report {
            run();
        }
        hook(info);
        PANICKED.cancel();
    }));

    init_logging();
}

/// Sets what runs before a panic is printed, or removes it. Unlike `std::panic::set_hook`, it may be called during a
/// panic.
pub(super) fn set_before_report(run: Option<BeforeReport>) {
    *lock_ignoring_poison(&BEFORE_REPORT) = run;
}

/// Runs work whose panic must not end the program. None if it panicked: the caller must discard what it was changing.
pub(super) fn contain<T>(work: impl FnOnce() -> T) -> Option<T> {
    IS_CONTAINED.set(true);
    let result = catch_unwind(AssertUnwindSafe(work));
    IS_CONTAINED.set(false);
    result.ok()
}

/// For tests of the cleanup: a debug build panics here if `REPLAB_PANIC_AT` names this site.
pub(super) fn inject_if_requested(site: &str) {
    debug_assert!(
        std::env::var_os("REPLAB_PANIC_AT").is_none_or(|wanted| wanted != site),
        "injected at {site}"
    );
}

/// Waits for a panic.
pub(super) async fn wait_for_panic() {
    PANICKED.cancelled().await;
}

/// Parses the value of `REPLAB_LOG`. There `replab::drive` also stands for the crate `replab_drive`.
fn log_filter(levels: &str) -> Option<Targets> {
    let for_crates = levels.replace("replab::", "replab_");
    format!("{levels},{for_crates}").parse().ok()
}

/// `REPLAB_LOG=debug` writes a log into the state directory. It takes a level, or levels by module:
/// `replab::drive=debug,warn`.
fn init_logging() {
    let Ok(levels) = std::env::var("REPLAB_LOG") else {
        return;
    };

    let Some(filter) = log_filter(&levels) else { return };
    let Ok(dirs) = paths::xdg_base_dirs() else { return };
    let opened = std::fs::create_dir_all(&dirs.state).and_then(|()| {
        OpenOptions::new()
            .create(true)
            .append(true)
            .open(dirs.state.join("replab.log"))
    });

    match opened {
        Ok(file) => {
            let lines = fmt::layer().with_ansi(false).with_writer(Mutex::new(file));
            tracing_subscriber::registry().with(lines.with_filter(filter)).init();
        }
        Err(why) => {
            let _ = crate::app::print::print_message(&format!("can't open the log: {why}"));
        }
    }
}

#[cfg(test)]
mod tests {
    use tracing::Level;

    use super::*;

    #[test]
    fn log_levels_apply_to_modules_and_to_crates() {
        let filter = log_filter("replab::drive=debug,replab::app=info,warn").unwrap();
        assert!(filter.would_enable("replab_drive::link", &Level::DEBUG));
        assert!(filter.would_enable("replab::app::session", &Level::INFO));
        assert!(!filter.would_enable("replab_relay", &Level::INFO));
    }
}
