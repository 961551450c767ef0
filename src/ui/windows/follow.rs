//! The choice of a standby's upstream.

use ratatui::buffer::Buffer;

use crate::keys::Key;
use crate::model::commands::MemberCommand;
use crate::model::{Model, Node, NodeName};
use crate::ui::node_badge;
use crate::ui::view::{Outcome, View, Window};
use crate::ui::widgets::{self, Cell, window};

/// The window.
#[derive(Debug)]
pub struct FollowWindow {
    /// The standby.
    pub standby: NodeName,
    /// The upstream under the cursor.
    pub choice: usize,
}

impl FollowWindow {
    /// The nodes that the standby could follow, those that answer first.
    fn upstreams<'a>(&self, model: Model<'a>) -> Vec<&'a Node> {
        let mut others: Vec<_> = model.group.nodes.iter().filter(|n| n.name != self.standby).collect();
        others.sort_by_key(|n| !n.answers());
        others
    }
}

impl Window for FollowWindow {
    fn name(&self) -> &'static str {
        "the window of upstreams"
    }

    fn draw(&self, buf: &mut Buffer, model: Model, view: &View) {
        let theme = &view.theme;
        let nodes = self.upstreams(model);
        let title = format!("{} follows", self.standby);
        let inner = window(buf, (44, nodes.len() as u16 + 4), &title, "↑↓ choose   Enter does it   Esc", theme);
        let upstream = model.node(&self.standby).and_then(|standby| standby.upstream.as_ref());
        for (i, node) in nodes.into_iter().enumerate() {
            let face = node_badge::of(model, node, theme);
            let at = widgets::below(inner, i as u16 + 1);
            let name = format!("{} {}", face.glyph, node.name);
            let cells = [
                Cell::new(1, if i == self.choice { "▸" } else { " " }, theme.key),
                Cell::new(16, &name, face.style),
                Cell::new(12, face.word, theme.dim),
                Cell::new(4, if upstream == Some(&node.name) { "now" } else { "" }, theme.dim),
            ];
            widgets::row(buf, at, at.y, &cells);
        }
    }

    fn key(&mut self, key: Key, model: Model, view: &mut View) -> Outcome {
        let nodes = self.upstreams(model);
        match key {
            Key::Up => self.choice = self.choice.saturating_sub(1),
            Key::Down | Key::Tab => self.choice = (self.choice + 1).min(nodes.len().saturating_sub(1)),
            Key::Enter => {
                let follow = |node: &&Node| {
                    MemberCommand::Follow { standby: self.standby.clone(), upstream: node.name.clone() }.into()
                };
                return Outcome::Close(nodes.get(self.choice).map(follow).and_then(|command| view.run(model, command)));
            }
            _ => {}
        }
        Outcome::Stay(None)
    }
}
