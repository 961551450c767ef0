//! Steps with their positions in the file, for diagnostics.

use crate::model::commands::closest_spelling;
use crate::model::lessons::script::{HighlightTarget, SCREEN_PARTS, Step};
use crate::scenario::table::Span;

/// A step and its positions in the file.
#[derive(Clone, Debug)]
pub struct SpannedStep {
    pub step: Step,
    /// The position of its action's text.
    pub span: Span,
    /// For `do`: the position of each command. For `sql`: those of the node and of the session. For a goal: that of each condition.
    pub spans: Vec<Span>,
    pub marks: TextSpans,
    /// Whether the author gave it a name.
    pub named: bool,
    /// Whether it has `within`.
    pub timed: bool,
    /// For `sql`: whether it names its node.
    pub names_node: bool,
}

impl SpannedStep {
    /// A step that the file has only as a part of this text.
    pub fn implied_by_text(step: Step, span: &Span) -> Self {
        let (span, spans, marks) = (span.clone(), Vec::new(), TextSpans::default());
        Self {
            step,
            span,
            spans,
            marks,
            named: true,
            timed: true,
            names_node: false,
        }
    }
}

/// The positions of what a text points at, shows and holds. An answer has those of its question, not of the text before which it comes.
#[derive(Clone, Debug, Default)]
pub struct TextSpans {
    pub at: Vec<Span>,
    pub show: Vec<Span>,
    pub holds: Span,
    /// Of each condition of `done` or `forbid`, and then of `feedback`.
    pub conditions: Vec<Span>,
    /// Of the node of each query, and then of each query of `feedback`.
    pub queries: Vec<Span>,
}

/// A node that a text names.
pub struct NodeRef {
    pub node: String,
    /// The position of the name, or of the metric with the name.
    pub span: Span,
    /// The part of the screen that may have been meant.
    pub part: Option<&'static str>,
}

impl TextSpans {
    /// The nodes that `at` and `show` name.
    pub fn referenced_nodes(&self, step: &Step) -> Vec<NodeRef> {
        let mut named = Vec::new();
        for (spot, span) in step.highlights.iter().zip(&self.at) {
            if let HighlightTarget::Node(node) = spot {
                let part = closest_spelling(node.as_str(), SCREEN_PARTS.iter().map(|(word, _)| *word));
                named.push(NodeRef {
                    node: node.to_string(),
                    span: span.clone(),
                    part,
                });
            }
        }
        for (metric, span) in step.show.iter().zip(&self.show) {
            named.extend(metric.node().map(|node| NodeRef {
                node: node.to_string(),
                span: span.clone(),
                part: None,
            }));
        }
        named
    }
}
