//! The options that every subcommand accepts.

use std::path::PathBuf;

use clap::{Args, ValueEnum};
use replab_scenario::course::{self, Course};
use replab_scenario::{Consent, LoadError};
use replab_ui::Shade;

use super::UsageError;
use super::values::{parse_byte_size, parse_setting_assignment, recording_path_parser};

/// Options that every subcommand accepts. `help` lists which of them affect which subcommand.
#[derive(Args, Clone, Debug, Default)]
pub struct GlobalOptions {
    /// Where nodes run.
    #[arg(long, global = true, value_enum, default_value_t)]
    pub runtime: RuntimeChoice,
    /// The image for Docker nodes, e.g. postgres:17.
    #[arg(long, global = true, value_name = "IMAGE")]
    pub image: Option<String>,
    /// Where to run the relays, which cut and slow down the links between Docker nodes.
    #[arg(long, global = true, value_enum, default_value_t)]
    pub relays: RelaysChoice,
    /// The directory of PostgreSQL's programs, for the process runtime.
    #[arg(long, global = true, value_name = "DIR")]
    pub pg_bin: Option<PathBuf>,
    /// The major version of PostgreSQL.
    #[arg(long, global = true, value_name = "MAJOR")]
    pub postgres: Option<u32>,
    /// Don't fetch PostgreSQL if none is installed.
    #[arg(long, global = true)]
    pub no_fetch: bool,
    /// A PostgreSQL setting for every node; repeatable.
    #[arg(long = "set", global = true, value_name = "NAME=VALUE", value_parser = parse_setting_assignment)]
    pub settings: Vec<(String, String)>,
    /// Pause the writer while the nodes' disk has less free space than this, e.g. 2GB; 0 disables the limit.
    #[arg(long, global = true, value_name = "SIZE", default_value = "1GB", value_parser = parse_byte_size)]
    #[arg(env = "REPLAB_DISK_FLOOR", hide_env_values = true)]
    pub disk_floor: u64,
    /// Record the lab into this file, after making a backup of an earlier one; otherwise the recording is saved in the state directory.
    #[arg(long, global = true, value_name = "FILE", value_parser = recording_path_parser())]
    pub record: Option<PathBuf>,
    /// Share the lab with browsers at this listen address, e.g. 192.168.1.5 or 192.168.1.5:8080.
    #[arg(long, global = true, value_name = "ADDRESS")]
    pub share: Option<String>,
    /// Join a class: send your exercise progress and commands to the teacher's shared lab, at the address on the
    /// projector.
    #[arg(long, global = true, value_name = "ADDRESS/WORD")]
    pub join: Option<String>,
    /// Use the course in this folder instead of the built-in one.
    #[arg(long, global = true, value_name = "FOLDER")]
    #[arg(env = "REPLAB_COURSE", hide_env_values = true)]
    pub course: Option<PathBuf>,
    /// Print JSON on standard output.
    #[arg(long, global = true)]
    pub json: bool,
    /// Print only errors.
    #[arg(long, short, global = true)]
    pub quiet: bool,
    /// No colours.
    #[arg(long, global = true)]
    pub no_color: bool,
    /// The colour theme.
    #[arg(long, global = true, value_enum, default_value_t)]
    pub theme: ThemeChoice,
    /// Draw with ASCII characters only.
    #[arg(long, global = true)]
    pub ascii: bool,
    /// Observe only: refuse commands that change the lab, and remove nothing.
    #[arg(long, global = true)]
    pub read_only: bool,
    /// Let a lesson file run programs, and your own SQL in it run as superuser. The built-in lessons don't need it.
    #[arg(long, global = true)]
    pub allow_shell: bool,
    /// Whether a missing image is pulled although local programs would do. Only the start screen sets this.
    #[arg(skip)]
    pub prefers_docker: bool,
}

impl GlobalOptions {
    /// Whether `--allow-shell` was given.
    pub(crate) fn consent(&self) -> Consent {
        if self.allow_shell {
            Consent::Given
        } else {
            Consent::Withheld
        }
    }

    /// The course that `--course` names, else the built-in one.
    pub(crate) fn open_course(&self) -> Result<Course, LoadError> {
        match &self.course {
            Some(folder) => Course::open(folder),
            None => Ok(course::BUILT_IN.clone()),
        }
    }

    /// Fails under `--read-only`. `change_description` says what would be changed, e.g. "price changes its lab".
    pub(crate) fn refuse_if_read_only(&self, change_description: &str) -> Result<(), UsageError> {
        if self.read_only {
            Err(UsageError(format!("{change_description}: omit --read-only")))
        } else {
            Ok(())
        }
    }
}

/// Where nodes run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub enum RuntimeChoice {
    /// Docker if it has a PostgreSQL image; otherwise an installed or downloaded PostgreSQL.
    #[default]
    Auto,
    /// Containers.
    Docker,
    /// Child processes.
    Process,
}

/// Where the relays between Docker nodes run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub enum RelaysChoice {
    /// On the host if the nodes can reach it directly, otherwise in a sidecar container.
    #[default]
    Auto,
    /// In the replab process; if the nodes can't reach it, links can't be cut.
    Host,
    /// In a container on the nodes' network.
    Sidecar,
}

/// The colour theme.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub enum ThemeChoice {
    /// Light if COLORFGBG or the terminal reports a light background, otherwise dark. Exports are dark.
    #[default]
    Auto,
    /// Light text on dark.
    Dark,
    /// Dark text on light.
    Light,
    /// White and strong colours on black, for a projector in bright light.
    Contrast,
    /// Blue and orange instead of green and red.
    ColourBlind,
}

impl ThemeChoice {
    /// The chosen shade, or `detected_shade` if none was chosen.
    pub(crate) fn shade_or(self, detected_shade: Shade) -> Shade {
        match self {
            Self::Auto => detected_shade,
            Self::Dark => Shade::Dark,
            Self::Light => Shade::Light,
            Self::Contrast => Shade::Contrast,
            Self::ColourBlind => Shade::ColourBlind,
        }
    }
}
