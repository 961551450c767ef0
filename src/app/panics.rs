//! The optional log file, and the panic hook: any panic ends the program, even in a detached task.

use std::fs::OpenOptions;
use std::io::IsTerminal;
use std::sync::{LazyLock, Mutex};

use color_eyre::config::{HookBuilder, Theme};
use tokio_util::sync::CancellationToken;
use tracing_subscriber::filter::Targets;
use tracing_subscriber::layer::SubscriberExt as _;
use tracing_subscriber::util::SubscriberInitExt as _;
use tracing_subscriber::{Layer as _, fmt};

use crate::app::paths;

static PANICKED: LazyLock<CancellationToken> = LazyLock::new(CancellationToken::new);

/// Installs the panic hook (coloured only on a colour terminal) and the logger.
pub fn install_panic_hook_and_logger() {
    let dumb = std::env::var_os("TERM").is_some_and(|term| term == "dumb");
    let plain = dumb || !std::io::stderr().is_terminal() || std::env::var_os("NO_COLOR").is_some_and(|v| !v.is_empty());
    let theme = if plain { Theme::new() } else { Theme::dark() };
    let (panic_hook, _) = HookBuilder::default().theme(theme).display_env_section(false).into_hooks();
    let hook = panic_hook.into_panic_hook();
    std::panic::set_hook(Box::new(move |info| {
        hook(info);
        PANICKED.cancel();
    }));
    init_logging();
}

/// Waits for a panic.
pub async fn wait_for_panic() {
    PANICKED.cancelled().await;
}

/// `REPLAB_LOG=debug` writes a log into the state directory. It takes a level, or levels by module: `replab::drive=debug,warn`.
fn init_logging() {
    let Some(filter) = std::env::var("REPLAB_LOG").ok().and_then(|words| words.parse::<Targets>().ok()) else { return };
    let Ok(dirs) = paths::xdg_base_dirs() else { return };
    let opened = std::fs::create_dir_all(&dirs.state)
        .and_then(|()| OpenOptions::new().create(true).append(true).open(dirs.state.join("replab.log")));
    match opened {
        Ok(file) => {
            let lines = fmt::layer().with_ansi(false).with_writer(Mutex::new(file));
            tracing_subscriber::registry().with(lines.with_filter(filter)).init();
        }
        Err(why) => drop(crate::app::print::print_message(&format!("can't open the log: {why}"))),
    }
}
