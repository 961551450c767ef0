//! Where a group's timelines forked off, in words.

use replab_model::cluster::failover::handover::Timeline;
use replab_model::cluster::nodes::sample::Role;
use replab_model::{Model, Node};

use crate::text::prose;

/// The last timelines that fit, with where each forked off: "tl 1→2 at 0/3000060". Where two histories parted, a comma
/// separates them.
pub(super) struct ForkNote<'a> {
    pub text: String,
    pub forks: Vec<&'a Timeline>,
}

/// None if no timeline has forked off, or not even the last one fits.
pub(super) fn fitting_fork_note(model: Model<'_>, width: usize) -> Option<ForkNote<'_>> {
    let forks: Vec<&Timeline> = model.group.timelines.iter().filter(|t| t.parent.is_some()).collect();
    let mut notes = (0..forks.len()).map(|first| ForkNote {
        text: format!("tl {}", describe_forks(model, &forks[first..])),
        forks: forks[first..].to_vec(),
    });
    notes.find(|note| prose::width(&note.text) <= width)
}

fn describe_forks(model: Model, forks: &[&Timeline]) -> String {
    let mut text = String::new();
    let mut previous: Option<&Timeline> = None;
    for fork in forks {
        let parent = fork.parent_index.and_then(|at| model.timelines.get(at));
        let continues_previous = previous.is_some_and(|previous| match parent {
            Some(parent) => std::ptr::eq(parent, previous),
            None => fork.parent == Some(previous.id),
        });
        if !continues_previous {
            if previous.is_some() {
                text += ", ";
            }
            text += &match parent {
                Some(parent) => timeline_name(model, parent),
                None => fork.parent.unwrap_or_default().to_string(),
            };
        }

        let at = fork.fork.map_or("?".to_owned(), |lsn| lsn.to_string());
        text += &format!("→{} at {at}", timeline_name(model, fork));
        previous = Some(fork);
    }
    text
}

/// A timeline by its number; with the node that started it, where another timeline has that number too.
fn timeline_name(model: Model, timeline: &Timeline) -> String {
    let is_unique = model.timelines.iter().filter(|t| t.id == timeline.id).count() == 1;
    if is_unique {
        timeline.id.to_string()
    } else {
        format!("{} of {}", timeline.id, timeline.node)
    }
}

/// Where the timeline that this primary started forked off, unless it is among those that the panel's frame shows.
pub(super) fn describe_node_fork(model: Model, node: &Node, shown: &[&Timeline]) -> Option<String> {
    let timeline = node.sample.as_ref().filter(|s| s.role == Role::Primary)?.timeline;
    let started = model
        .timelines
        .iter()
        .rev()
        .find(|t| t.id == timeline && t.node == node.name)?;
    let fork = format!("fork {}", started.fork?);

    if shown.contains(&started) { None } else { Some(fork) }
}
