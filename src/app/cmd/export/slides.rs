//! `replab export --slides`: one picture for each text of a recorded lesson.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use color_eyre::eyre::{Result, WrapErr, bail, eyre};
use ratatui::buffer::Buffer;
use replab_lab::Lab;
use replab_recording::RecordingPlayer;
use replab_ui::view::Medium;
use replab_ui::{Panel, Shade};

use crate::app::cmd::export::{stem_of, write_file};
use crate::app::cmd::replay::Recording;
use crate::app::playhead::export_view;
use crate::cli::output_file::FileKind;
use crate::cli::{GlobalOptions, UsageError};

/// A slide can't scroll, so it grows by up to this many rows for a long text.
const MAX_EXTRA_ROWS: u16 = 120;
/// Every slide ends with this, so that a later export can recognise it.
const OWN_SLIDE_MARK: &str = "<!-- replab slide -->\n";

/// Writes `NAME-01.svg` and so on, numbered like the texts. They replace the slides of an earlier export.
pub(super) fn write(
    common: &GlobalOptions,
    recorded: &Recording,
    dir: &Path,
    size: (u16, u16),
    shade: Shade,
) -> Result<()> {
    let script = recorded.end.lesson();
    // A text may have been shown several times.
    let moments: BTreeMap<_, _> = recorded
        .index
        .texts
        .iter()
        .filter_map(|moment| Some((script?.step_index(moment.step)?, moment)))
        .collect();
    let script_with_texts = if moments.is_empty() { None } else { script };
    let Some(script) = script_with_texts else {
        bail!(UsageError(format!(
            "{} has no lesson's texts; --svg AT exports the screen at a moment",
            recorded.name
        )));
    };

    let stem = stem_of(&recorded.name);
    let path_of = |number: usize| dir.join(format!("{stem}-{number:02}.svg"));
    let theme = export_view(Medium::Slide, size, shade).theme;
    let mut player = RecordingPlayer::default();
    let mut slides: BTreeMap<PathBuf, String> = BTreeMap::new();
    for (step, moment) in moments {
        player
            .seek(&recorded.index, &recorded.bytes, moment.at)
            .map_err(|why| eyre!("{why}"))?;
        let picture = render(player.lab.snapshot_at_moment(moment), size, shade);
        let svg = replab_ui::render_svg(&picture, &theme) + OWN_SLIDE_MARK;
        slides.insert(path_of(script.page_number_of_step(step)), svg);
    }

    if let Some(path) = slides.keys().find(|path| path.exists() && !is_own_slide(path)) {
        let name = path.display();
        bail!(UsageError(format!(
            "{name} isn't a slide from replab: move it, or choose another folder"
        )));
    }

    fs::create_dir_all(dir).wrap_err_with(|| format!("can't create {}", dir.display()))?;
    for (path, svg) in &slides {
        write_file(common, path, FileKind::Other, svg)?;
    }

    // The lesson may have had more texts.
    let (_, total) = script.page_number_and_total();
    for path in (total + 1..).map(path_of).take_while(|path| is_own_slide(path)) {
        fs::remove_file(&path).wrap_err_with(|| format!("can't remove {}", path.display()))?;
    }
    Ok(())
}

fn is_own_slide(path: &Path) -> bool {
    path.is_file() && fs::read_to_string(path).is_ok_and(|text| text.ends_with(OWN_SLIDE_MARK))
}

fn render(mut lab: Lab, (width, height): (u16, u16), shade: Shade) -> Buffer {
    // How the lesson was played has no place on a slide.
    lab.edit_lesson(|script| {
        script.playback.answers.clear();
        script.playback.autoplay_since = None;
        script.file.has_presenter = false;
        script.playback.last_error = None;
    });

    let mut view = export_view(Medium::Slide, (width, height), shade);
    view.sync_with_lesson(&lab);
    loop {
        let (picture, omissions) = replab_ui::render_and_report(&lab, &view);
        let has_whole_text = omissions.cuts.iter().all(|(panel, _)| *panel != Panel::Lesson);
        if has_whole_text || view.size.1 >= height.saturating_add(MAX_EXTRA_ROWS) {
            return picture;
        }
        view.size.1 += 1;
    }
}
