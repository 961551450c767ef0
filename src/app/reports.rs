//! Writes the reports of a finished lab. An HTML report embeds a player for the lab's recording.

use std::path::PathBuf;

use color_eyre::eyre::{Result, WrapErr};
use replab_lab::Lab;
use replab_recording::RecordingIndex;
use replab_report::{Report, ReportFormat, html};

use crate::app::page;
use crate::cli::output_file::{self, FileKind};

/// Writes each report in the format that its extension selects. `recording` gives the lab's recording, if there is one.
pub(super) fn write_lab_reports(
    paths: &[PathBuf],
    report: &Report,
    lab: &Lab,
    recording: impl Fn() -> Option<Vec<u8>>,
) -> Result<()> {
    let embedded_player = || {
        let bytes = recording()?;
        let (index, _) = RecordingIndex::load(&bytes).ok()?;
        let (player, _) =
            page::render_player_fragment(&index, &bytes, page::SIZE, page::SHADES, &page::Host::Report).ok()?;
        Some((player, page::html::STYLE))
    };

    write_report_files(paths, |format| {
        if format == ReportFormat::Html {
            html::render_page(report, lab, embedded_player())
        } else {
            format.render(report, lab)
        }
    })
}

/// Writes each file in its format. A failure doesn't prevent the other files from being written.
pub(super) fn write_report_files(paths: &[PathBuf], render_report: impl Fn(ReportFormat) -> String) -> Result<()> {
    let mut first_error = None;
    for path in paths {
        let Some(format) = ReportFormat::from_path(path) else {
            continue;
        };
        let written = output_file::write(path, FileKind::Other, &render_report(format))
            .wrap_err_with(|| format!("can't write {}", path.display()));
        if let Err(error) = written {
            first_error.get_or_insert(error);
        }
    }

    match first_error {
        Some(error) => Err(error),
        None => Ok(()),
    }
}
