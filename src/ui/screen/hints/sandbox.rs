//! A sandbox's key line. The main keys are on the left, in places that only depend on the width. The suggestion on the
//! right is all that changes.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::macros::span;
use ratatui::text::{Line, Span};
use replab_data::NodeName;
use replab_lab::LabModel;

use crate::input::bindings::binding_for;
use crate::input::bindings::next_steps::{NextStep, next_steps};
use crate::input::keys::Key;
use crate::text::prose;
use crate::view::View;
use crate::widgets;

/// The main keys from the left, each with the width of the narrowest screen that has it.
const MAIN_KEYS: [(&str, &str, u16); 16] = [
    ("S", "sync", 0),
    ("s", "edit", 130),
    ("1", "write", 0),
    ("!", "burst", 150),
    ("w", "load", 140),
    ("i", "psql", 0),
    ("$", "shell", 160),
    ("↑↓", "node", 100),
    ("k", "kill", 0),
    ("f", "freeze", 80),
    ("x", "cut", 0),
    ("O", "failover", 72),
    ("v", "verify", 110),
    ("j", "rejoin", 120),
    (":", "command", 175),
    ("q", "quit", 0),
];
/// From this width on, there are two blanks between the main keys.
const WIDE: u16 = 190;

/// There is at most one suggestion for so many columns, so that the line stays quick to read.
const COLUMNS_PER_SUGGESTION: u16 = 50;

const WHY: Key = Key::Char('Y');
/// The keys that repoint a standby and fence a second primary. Those repairs can't wait.
const URGENT_KEYS: [Key; 2] = [Key::Char('F'), Key::Char('k')];

/// One wording of a suggestion: keys with their labels.
type Wording = Vec<(String, String)>;

pub(super) fn render(buf: &mut Buffer, area: Rect, model: LabModel, view: &View) {
    let theme = &view.theme;
    let gap = if area.width < WIDE { " " } else { "  " };
    let mut main = Line::default();
    for (key, label, least_width) in MAIN_KEYS {
        if area.width >= least_width {
            let before = if main.spans.is_empty() { " " } else { gap };
            main.extend([Span::raw(before), Span::styled(key, theme.key), span!(" {label}")]);
        }
    }

    let mut room = usize::from(area.width).saturating_sub(main.width());
    let mut suggested: Vec<Span> = Vec::new();
    let max_count = (area.width / COLUMNS_PER_SUGGESTION).max(2);
    for wordings in suggestions(model, view).into_iter().take(max_count.into()) {
        let mut candidates = wordings.iter().map(|wording| -> Vec<Span> {
            let spans = wording
                .iter()
                .map(|(key, label)| [span!(theme.key; "  {key}"), span!(theme.strong; " {label}")]);
            spans.flatten().collect()
        });
        let Some(spans) = candidates.find(|spans| prose::width_of(spans) <= room) else {
            break;
        };
        room -= prose::width_of(&spans);
        suggested.extend(spans);
    }

    main.push_span(" ".repeat(room));
    main.extend(suggested);
    widgets::line(buf, area, main);
}

fn wording(key: impl ToString, label: impl Into<String>) -> Wording {
    vec![(key.to_string(), label.into())]
}

/// What leads on from here, the most urgent first. Each has its wordings, from the longest to the shortest.
fn suggestions(model: LabModel, view: &View) -> Vec<Vec<Wording>> {
    let steps = next_steps(model);
    let (repairs, ideas): (Vec<&NextStep>, Vec<&NextStep>) = steps.iter().partition(|step| step.repairs);

    let mut all = Vec::new();
    if view.zoom {
        all.push(vec![wording(Key::Esc, "back")]);
    }
    // The lost writes are counted before a rejoin, a start or a heal.
    let has_urgent_repair = repairs.first().is_some_and(|step| URGENT_KEYS.contains(&step.key));
    let verify_position = all.len() + usize::from(has_urgent_repair);
    all.extend(repairs.iter().map(|step| step_wordings(step, model, view)));
    if model.should_verify() {
        all.insert(verify_position, vec![wording('v', "verify")]);
    }

    let explains_already = steps.iter().any(|step| step.key == WHY);
    let further_keys = [
        ('c', model.has_blocked_commits()),
        ('Y', !model.troubles().is_empty() && !explains_already),
        ('B', steps.iter().all(|step| step.key != Key::Char('B'))),
        ('G', true),
    ];
    for (key, is_useful) in further_keys {
        if is_useful
            && let Some(row) = binding_for(Key::Char(key))
            && row.unavailable_reason(model, view).is_none()
        {
            all.push(vec![wording(key, row.label)]);
        }
    }

    all.extend(ideas.iter().map(|step| step_wordings(step, model, view)));
    all
}

/// The selected node, if the step's key would act on that instead of the step's own.
fn node_acted_on_instead<'a>(step: &NextStep, model: LabModel<'a>, view: &View) -> Option<&'a NodeName> {
    let selected = &view.selected_node(model)?.name;
    let is_available = binding_for(step.key)?.unavailable_reason(model, view).is_none();
    (step.key != WHY && step.node? != selected && is_available).then_some(selected)
}

/// "j rejoin p"; where another node must be selected first, "↑↓ select s2 to repoint" or "↑↓ s2, F repoint". `Y`
/// explains every repair, so it stands in for one that doesn't fit.
fn step_wordings(step: &NextStep, model: LabModel, view: &View) -> Vec<Wording> {
    let NextStep { key, verb, .. } = *step;
    let selected = node_acted_on_instead(step, model, view);
    let whole = match (step.node, selected) {
        (None, _) => wording(key, verb),
        (Some(node), Some(_)) if step.repairs => wording("↑↓", format!("select {node} to {verb}")),
        (Some(node), selected) => wording(key, format!("{verb} {}", selected.unwrap_or(node))),
    };

    let mut wordings = vec![whole];
    if let Some(node) = step.node
        && selected.is_some()
        && step.repairs
    {
        wordings.push(wording(format!("↑↓ {node}, {key}"), verb));
    }
    if step.repairs {
        wordings.push(wording(WHY, "how to repair"));
    }
    wordings
}
