//! Where a group's timelines forked off, in words.

use replab_model::cluster::failover::handover::Timeline;
use replab_model::cluster::nodes::sample::Role;
use replab_model::{Model, Node};

use crate::text::prose;

/// The last timelines that fit, with where each forked off: "tl 1→2 at 0/3000060 · ". Where two histories parted, a
/// comma separates them.
pub(super) fn describe_timeline_history(model: Model, width: usize) -> String {
    let forks: Vec<&Timeline> = model.timelines.iter().filter(|t| t.parent.is_some()).collect();
    let texts = (0..forks.len()).map(|first| format!("tl {} · ", describe_forks(model, &forks[first..])));
    prose::first_fitting(texts, width).unwrap_or_default()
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

/// Where the timeline that this primary started forked off, unless the panel's header shows it.
pub(super) fn describe_node_fork(model: Model, node: &Node, header: &str) -> Option<String> {
    let timeline = node.sample.as_ref().filter(|s| s.role == Role::Primary)?.timeline;
    let started = model
        .timelines
        .iter()
        .rev()
        .find(|t| t.id == timeline && t.node == node.name)?;
    let fork = format!("fork {}", started.fork?);

    let is_in_header = header.contains(&format!("→{} at ", timeline_name(model, started)));
    if is_in_header { None } else { Some(fork) }
}
