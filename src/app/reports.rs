//! Writes the reports of a finished lab. An HTML report embeds a player for the lab's recording.

use std::path::PathBuf;

use color_eyre::eyre::{Result, WrapErr};

use crate::app::page;
use crate::model::Lab;
use crate::recording::RecordingIndex;
use crate::report::{Report, ReportFormat, html};

/// Writes each report in the format that its extension selects. `recording` gives the lab's recording, if there is one.
pub fn write_lab_reports(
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
pub fn write_report_files(paths: &[PathBuf], render_report: impl Fn(ReportFormat) -> String) -> Result<()> {
    let write = |path: &PathBuf| {
        Some(
            std::fs::write(path, render_report(ReportFormat::from_path(path)?))
                .wrap_err_with(|| format!("can't write {}", path.display())),
        )
    };
    let written: Vec<Result<()>> = paths.iter().filter_map(write).collect();
    written.into_iter().collect()
}
