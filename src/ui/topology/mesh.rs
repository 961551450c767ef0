//! A lab of several groups: each in a column, with the subscriptions between them; where columns have no room, one below the other.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::text::{Line, Span};

use crate::model::primaries::subscriptions::SubscriptionStatus;
use crate::model::{Lab, Model};
use crate::ui::prose;
use crate::ui::subscriptions::Way;
use crate::ui::theme::Theme;
use crate::ui::topology::{Tree, graph, list, ring};
use crate::ui::view::View;
use crate::ui::widgets::{self, put};

/// Room between two groups for an arrow with a word over it.
const ARROW: u16 = 15;
/// The narrowest column of one node; the widest is twice that.
const COLUMN: u16 = 18;
/// What a primary's name and role take in a list.
const NAMED: u16 = 14;

/// A group's place in the panel.
pub(super) struct Part {
    /// Its number in the lab.
    pub number: usize,
    /// The area of its nodes.
    pub area: Rect,
    /// Its boxes, where it is a drawing.
    boxes: Option<Vec<(usize, Rect)>>,
    /// Where its subscriptions are named; empty where arrows show them.
    gets: Rect,
}

impl Part {
    /// The area of each node, by its index in the tree.
    pub fn places(&self, tree: &Tree, model: Model, view: &View) -> Vec<(usize, Rect)> {
        self.boxes.clone().unwrap_or_else(|| list::place(tree, self.area, model, view))
    }
}

/// A place for each group; below them, why changes can't be applied.
pub(super) fn parts(inner: Rect, lab: &Lab, view: &View) -> (Vec<Part>, Rect) {
    let why = (troubles(lab, usize::from(inner.width), &view.theme).len() as u16).min(inner.height / 3);
    // An arrow shows what fails, too: the reasons give way to the drawing.
    let why = if ring(Rect { height: inner.height - why, ..inner }, lab).is_none() && ring(inner, lab).is_some() {
        0
    } else {
        why
    };
    let above = Rect { height: inner.height - why, ..inner };
    let foot = Rect { y: above.bottom(), height: why, ..inner };
    let drawn = columns(above, lab, ARROW).or_else(|| ring(above, lab)).or_else(|| columns(above, lab, 0));
    (drawn.unwrap_or_else(|| rows(above, lab, view)), foot)
}

fn ring(area: Rect, lab: &Lab) -> Option<Vec<Part>> {
    let part =
        |(number, area)| Part { number, area, boxes: Some(ring::nodes(area, lab.nth(number))), gets: Rect::default() };
    Some(ring::place(area, lab)?.into_iter().enumerate().map(part).collect())
}

fn inflows<'a>(lab: &'a Lab, model: Model<'a>) -> impl Iterator<Item = &'a SubscriptionStatus> {
    lab.shared.subscription_status.iter().filter(move |flow| Some(&flow.to) == model.called.as_ref())
}

/// Side by side, each as wide as its nodes need; `between` is kept free for arrows, which only two groups have.
fn columns(area: Rect, lab: &Lab, between: u16) -> Option<Vec<Part>> {
    let trees: Vec<Tree> = lab.iter().map(Tree::of).collect();
    let has_one_root = |tree: &Tree| tree.roots() == 1;
    if between > 0 && (trees.len() != 2 || lab.shared.subscription_status.is_empty() || !trees.iter().all(has_one_root))
    {
        return None;
    }
    let leaves: u16 = trees.iter().map(Tree::leaves).sum();
    let each = (area.width.checked_sub(between)? / leaves.max(1)).min(2 * COLUMN);
    let most = if between > 0 { 0 } else { lab.iter().map(|model| inflows(lab, model).count()).max()? as u16 };
    let height = area.height.checked_sub(most)?;
    let mut x = area.x + (area.width - between - each * leaves) / 2;
    let mut parts = Vec::with_capacity(trees.len());
    for (number, tree) in trees.iter().enumerate() {
        let column = Rect { x, y: area.y, width: each * tree.leaves(), height };
        x = column.right() + between;
        parts.push(Part { number, area: column, boxes: Some(graph::place(tree, column)?), gets: Rect::default() });
    }
    // The primaries stand side by side, however deep the trees below them are.
    let boxes = |part: &Part| part.boxes.clone().unwrap_or_default();
    let top = parts.iter().flat_map(boxes).map(|(_, rect)| rect.y).min()?;
    for part in &mut parts {
        let own = boxes(part).iter().map(|(_, rect)| rect.y).min()?;
        part.boxes.iter_mut().flatten().for_each(|(_, rect)| rect.y -= own - top);
    }
    let bottom = parts.iter().flat_map(boxes).map(|(_, rect)| rect.bottom()).max()?;
    for part in &mut parts {
        part.gets = Rect { y: bottom, height: most, ..part.area };
    }
    Some(parts)
}

/// One below the other. Where not all nodes have a line, the group shown has all of its own, and the others their primary's.
fn rows(area: Rect, lab: &Lab, view: &View) -> Vec<Part> {
    let all: Vec<u16> = lab.iter().map(|model| model.nodes.len() as u16).collect();
    let (nodes, groups) = (all.iter().sum::<u16>(), all.len() as u16);
    let own_lines = nodes + groups <= area.height;
    let each = if nodes * 2 + groups <= area.height { 2 } else { 1 };
    let left = area.height.saturating_sub(groups - 1).max(1);
    let mut y = area.y;
    let mut parts = Vec::with_capacity(all.len());
    for (number, (model, nodes)) in lab.iter().zip(&all).enumerate() {
        let wanted = match nodes * each {
            lines if area.height >= all.iter().sum() => lines,
            lines if number == view.group => lines.min(left),
            _ => 1,
        };
        let lines = wanted.min(area.bottom().saturating_sub(y));
        let whole = Rect { y, height: lines, ..area };
        let (area, gets) = if own_lines {
            (whole, Rect { y: y + lines, height: 1, ..area })
        } else {
            // Beside the name and role of its primary.
            let room = area.width.saturating_sub(NAMED);
            let taken = words(lab, model, room, &view.theme).map_or(0, |(text, _)| prose::width(&text) as u16 + 1);
            let free = area.width - taken;
            (Rect { width: free, ..whole }, Rect { x: area.x + free, width: taken, height: lines.min(1), y })
        };
        y = whole.bottom() + u16::from(own_lines);
        parts.push(Part { number, area, boxes: None, gets });
    }
    parts
}

/// Returns whether it is a drawing.
pub(super) fn render(buf: &mut Buffer, inner: Rect, lab: &Lab, view: &View) -> bool {
    let (parts, foot) = parts(inner, lab, view);
    let area = Rect { height: inner.height - foot.height, ..inner };
    let boxes: Vec<Rect> = parts.iter().map(|part| part.area).collect();
    if ring::place(area, lab).is_some_and(|places| places == boxes) {
        ring::render(buf, area, &boxes, lab, view);
        widgets::lines(buf, foot, troubles(lab, usize::from(inner.width), &view.theme));
        return true;
    }
    for part in &parts {
        let (model, tree) = (lab.nth(part.number), Tree::of(lab.nth(part.number)));
        match &part.boxes {
            Some(boxes) => {
                let area = Rect { y: inner.y, height: part.gets.y.max(inner.y) - inner.y, ..part.area };
                graph::render(buf, area, &tree, boxes, model, view, "");
                let lines = inflows(lab, model).take(usize::from(part.gets.height));
                widgets::lines(buf, part.gets, lines.map(|flow| inflow(lab, flow, &view.theme)));
            }
            None => {
                list::render(buf, part.area, &tree, model, view, "");
                // Indented like the second line of a node, where it has a line of its own.
                let indent = if part.gets.x == part.area.x { "   " } else { " " };
                let room = part.gets.width.saturating_sub(prose::width(indent) as u16);
                let line = words(lab, model, room, &view.theme).map(|(text, well)| {
                    Line::styled(format!("{indent}{text}"), if well { view.theme.dim } else { view.theme.bad })
                });
                widgets::lines(buf, part.gets, line);
            }
        }
    }
    if let [left, right] = &parts[..]
        && right.area.x >= left.area.right() + ARROW
    {
        arrows(buf, inner, lab, [left, right], view);
    }
    widgets::lines(buf, foot, troubles(lab, usize::from(inner.width), &view.theme));
    parts.iter().all(|part| part.boxes.is_some())
}

/// "◀ b flows"
fn inflow(lab: &Lab, flow: &SubscriptionStatus, theme: &Theme) -> Line<'static> {
    let way = Way::of(&lab.shared, flow, theme);
    let arrow = Span::styled(format!(" {} ", way.ends[1]), way.style);
    Line::from(vec![arrow, Span::raw(format!("{} ", flow.from)), Span::styled(way.word, way.style)])
}

/// What a group gets, and whether all is well: "gets b, c · misses d (cut)"; where that is too long, only what it misses.
fn words(lab: &Lab, model: Model, room: u16, theme: &Theme) -> Option<(String, bool)> {
    let ways = inflows(lab, model).map(|flow| (flow.from.as_str(), Way::of(&lab.shared, flow, theme)));
    let (well, ill): (Vec<_>, Vec<_>) = ways.partition(|(_, way)| way.is_well);
    let names: Vec<&str> = well.iter().map(|(from, _)| *from).collect();
    let gets = (!names.is_empty()).then(|| format!("gets {}", names.join(", ")));
    let each: Vec<String> = ill.iter().map(|(from, way)| format!("{from} ({})", way.word)).collect();
    let misses = (!ill.is_empty()).then(|| format!("misses {}", each.join(", ")));
    let all = gets.iter().chain(&misses).cloned().collect::<Vec<_>>().join(" · ");
    let shown = if prose::width(&all) <= usize::from(room) { all } else { misses.or(gets)? };
    (!shown.is_empty()).then(|| (prose::clip(&shown, usize::from(room)), ill.is_empty()))
}

fn arrows(buf: &mut Buffer, area: Rect, lab: &Lab, parts: [&Part; 2], view: &View) {
    let root = |part: &Part| part.boxes.as_ref().and_then(|boxes| boxes.first()).map(|(_, rect)| *rect);
    let [Some(left), Some(right)] = parts.map(root) else { return };
    let (x, width) = (left.right() + 1, right.x.saturating_sub(left.right() + 2));
    // The word is over the upper line, and under the lower one.
    let rows = [(left.y, left.y + 1), (left.bottom() - 1, left.bottom() - 2)];
    for (part, (back, (word_at, line_at))) in parts.into_iter().zip([false, true].into_iter().zip(rows)) {
        let source = lab.nth(part.number);
        let Some(flow) = lab.shared.subscription_status.iter().find(|flow| Some(&flow.from) == source.called.as_ref())
        else {
            continue;
        };
        let way = Way::of(&lab.shared, flow, &view.theme);
        let word = prose::clip(&way.word, usize::from(width));
        put(buf, area, x + (width - prose::width(&word) as u16) / 2, word_at, &word, way.style);
        let mut path: Vec<(u16, u16)> = (x..x + width).map(|at| (at, line_at)).collect();
        if back {
            path.reverse();
        }
        let Some((end, stem)) = path.split_last() else { continue };
        for (x, y) in stem {
            put(buf, area, *x, *y, way.line, way.style);
        }
        put(buf, area, end.0, end.1, way.ends[usize::from(back)], way.style);
        if way.is_well && source.writer.pulse.commits > 0 {
            graph::pulse(buf, area, stem, lab.shared.now, view);
        }
    }
}

fn troubles(lab: &Lab, width: usize, theme: &Theme) -> Vec<Line<'static>> {
    let told = |flow: &SubscriptionStatus| {
        let why = flow.trouble.as_deref()?;
        Some(prose::wrap(&format!("{} can't apply what {} wrote: {why}", flow.to, flow.from), theme.bad, width))
    };
    lab.shared.subscription_status.iter().filter_map(told).flatten().collect()
}
