//! Steps with their positions in the file, for diagnostics.

use replab_cluster::command::closest_spelling;
use replab_lesson::script::{HighlightTarget, SCREEN_PARTS, Step};

use crate::table::Span;

/// A step and its positions in the file.
#[derive(Clone, Debug)]
pub(crate) struct SpannedStep {
    pub step: Step,
    /// The position of its action's text.
    pub span: Span,
    /// For `do`: the position of each command. For `sql`: those of the node and of the session. For a goal: that of
    /// each condition.
    pub spans: Vec<Span>,
    pub text_spans: TextSpans,
    /// Whether the author gave it a name.
    pub has_name: bool,
    /// Whether it has `within`.
    pub has_within: bool,
    /// For `sql`: whether it names its node.
    pub names_node: bool,
    /// The position of the steps right before it that were dropped because of an error.
    pub unreadable_before: Option<Span>,
}

impl SpannedStep {
    /// A step that the file only implies, as a task implies its goal and a question its answer. It gets the position
    /// `span`.
    pub(crate) fn implied_by_text(step: Step, span: &Span) -> Self {
        Self {
            step,
            span: span.clone(),
            spans: Vec::new(),
            text_spans: TextSpans::default(),
            has_name: true,
            has_within: true,
            names_node: false,
            unreadable_before: None,
        }
    }
}

/// The positions of a step's `at`, `show`, `holds`, conditions and queries. An answer has those of its question, not
/// those of the text that follows it.
#[derive(Clone, Debug, Default)]
pub(crate) struct TextSpans {
    pub at: Vec<Span>,
    pub show: Vec<Span>,
    pub holds: Vec<Span>,
    /// The position of each condition of `done` or `forbid`, and then of `feedback`.
    pub conditions: Vec<Span>,
    /// The position of the node of each query, and then of each query of `feedback`.
    pub queries: Vec<Span>,
    /// The position of each experiment of `test`.
    pub experiments: Vec<Span>,
}

/// A node that a text names.
pub(crate) struct NodeRef {
    pub node: String,
    /// The position of the name, or of the metric with the name.
    pub span: Span,
    /// The part of the screen that may have been meant.
    pub part: Option<&'static str>,
}

impl TextSpans {
    /// The nodes that `at` and `show` name.
    pub(crate) fn referenced_nodes(&self, step: &Step) -> Vec<NodeRef> {
        let mut nodes = Vec::new();
        for (target, span) in step.highlights.iter().zip(&self.at) {
            if let HighlightTarget::Node(node) = target {
                let part = closest_spelling(node.as_str(), SCREEN_PARTS.iter().map(|(word, _)| *word));
                nodes.push(NodeRef {
                    node: node.to_string(),
                    span: span.clone(),
                    part,
                });
            }
        }

        for (metric, span) in step.show.iter().zip(&self.show) {
            if let Some(node) = metric.node() {
                nodes.push(NodeRef {
                    node: node.to_string(),
                    span: span.clone(),
                    part: None,
                });
            }
        }
        nodes
    }
}
