//! The arguments of `replab export`.

use std::path::PathBuf;

use clap::Args;
use replab_data::Stamp;

use super::values::{parse_columns_and_rows, parse_recording_position};

/// The arguments of `replab export`.
#[derive(Args, Clone, Debug)]
pub struct ExportArgs {
    /// A recording, or the number or name of a lesson with a built-in one; default: the latest recording. A lesson's .toml
    /// file is played first, and becomes a page unless you choose another format.
    pub recording: Option<String>,
    /// Write an asciicast for asciinema; by default next to the recording, - for standard output.
    #[arg(long, value_name = "OUT.cast", num_args = 0..=1)]
    pub cast: Option<Option<PathBuf>>,
    /// The asciicast version: 2, which asciinema 2 and 3 both play, or 3.
    #[arg(long, value_name = "N", default_value_t = 2, requires = "cast", value_parser = clap::value_parser!(u8).range(2..=3))]
    pub cast_version: u8,
    /// Write a self-contained HTML page with the playback, the lesson's texts and its questions.
    #[arg(long, value_name = "OUT.html", num_args = 0..=1)]
    pub page: Option<Option<PathBuf>>,
    /// Write one SVG picture for each of the lesson's texts into this folder.
    #[arg(long, value_name = "DIR", num_args = 0..=1)]
    pub slides: Option<Option<PathBuf>>,
    /// The screen at this moment as SVG, e.g. 01:03 or 12.5s; repeatable.
    #[arg(long, value_name = "AT", value_parser = parse_recording_position)]
    pub svg: Vec<Stamp>,
    /// Combine all --svg moments into one animation; needs --out.
    #[arg(long, requires = "svg", requires = "out")]
    pub moving: bool,
    /// Write the commands that you gave as a playable scenario.
    #[arg(long, value_name = "OUT.toml", num_args = 0..=1)]
    pub scenario: Option<Option<PathBuf>>,
    /// The output file for --svg.
    #[arg(long, short, value_name = "OUT.svg", requires = "svg")]
    pub out: Option<PathBuf>,
    /// Columns and rows of the screen: by default 100x30, or 80x30 for a page.
    #[arg(long, value_name = "COLSxROWS", value_parser = parse_columns_and_rows)]
    pub size: Option<(u16, u16)>,
}

impl ExportArgs {
    /// Whether any output is asked for.
    pub(crate) fn has_format(&self) -> bool {
        let has_file = self.cast.is_some() || self.page.is_some() || self.scenario.is_some();
        has_file || self.slides.is_some() || !self.svg.is_empty()
    }
}
