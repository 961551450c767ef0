//! Compares two versions of a lesson, to find where each step has moved.

use replab_lesson::script::{Revision, Script, ScriptFile, Step};
use similar::{Algorithm, DiffTag, capture_diff_slices};

/// The revision that turns the lesson that is playing into the `saved` one. None if nothing has changed.
pub fn revision_between(playing: &Script, saved: &ScriptFile, needs_new_lab: bool) -> Option<Revision> {
    let is_same = playing.steps == saved.steps && playing.title == saved.title && playing.summary == saved.summary;
    if is_same && needs_new_lab == playing.needs_new_lab() {
        return None;
    }

    Some(Revision {
        title: saved.title.clone(),
        summary: saved.summary.clone(),
        steps: saved.steps.clone(),
        moved_to: match_around_shown_text(playing, &saved.steps),
        limits_learner_sql: saved.limits_learner_sql,
        needs_new_lab,
    })
}

/// If steps have changed their order, several matchings are equally good. The text on the screen must not be the loser.
fn match_around_shown_text(playing: &Script, new: &[Step]) -> Vec<Option<usize>> {
    let old = &playing.steps;
    let anchor = playing.displayed_text_index().and_then(|at| {
        only_index_of(&old[at], old)?;
        Some((at, only_index_of(&old[at], new)?))
    });
    let Some((old_at, new_at)) = anchor else {
        return match_steps(old, new);
    };

    let mut moved_to = match_steps(&old[..old_at], &new[..new_at]);
    moved_to.push(Some(new_at));
    let later = match_steps(&old[old_at + 1..], &new[new_at + 1..]);
    moved_to.extend(later.into_iter().map(|at| Some(new_at + 1 + at?)));
    moved_to
}

/// The index of the one step that has this step's name and kind. None if there are several.
fn only_index_of(step: &Step, steps: &[Step]) -> Option<usize> {
    let mut same = (0..steps.len()).filter(|at| steps[*at].name == step.name && is_of_same_kind(step, &steps[*at]));
    let first = same.next()?;
    same.next().is_none().then_some(first)
}

/// A step is recognised by its name, which is its heading or its command. Between those, a step that has been rewritten
/// is matched with the next new one of its kind.
fn match_steps(old: &[Step], new: &[Step]) -> Vec<Option<usize>> {
    let keys = |steps: &[Step]| -> Vec<_> { steps.iter().map(|step| (step.kind_name(), step.name.clone())).collect() };
    let mut moved_to = vec![None; old.len()];
    for change in capture_diff_slices(Algorithm::Myers, &keys(old), &keys(new)) {
        let (tag, old_range, mut new_range) = change.as_tag_tuple();
        for at in old_range {
            let is_alike = |candidate: &usize| tag == DiffTag::Equal || is_of_same_kind(&old[at], &new[*candidate]);
            moved_to[at] = new_range.clone().find(is_alike);
            if let Some(found) = moved_to[at] {
                new_range.start = found + 1;
            }
        }
    }
    moved_to
}

fn is_of_same_kind(old: &Step, new: &Step) -> bool {
    let is_narration = |step: &Step| ["say", "look"].contains(&step.kind_name());
    old.kind_name() == new.kind_name() || (is_narration(old) && is_narration(new))
}
