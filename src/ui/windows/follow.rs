//! The choice of a standby's upstream.

use ratatui::buffer::Buffer;
use replab_cluster::Node;
use replab_cluster::command::MemberCommand;
use replab_data::NodeName;
use replab_lab::LabModel;

use crate::input::keys::Key;
use crate::view::{KeyResult, View, Window, WindowOutcome};
use crate::widgets::{self, Cell, draw_window_frame, node_badge};
use crate::windows::cursor::move_list_cursor;

#[derive(Debug)]
pub struct FollowWindow {
    pub standby: NodeName,
    /// The upstream under the cursor.
    pub choice: usize,
}

impl FollowWindow {
    pub(crate) fn open(model: LabModel, view: &View) -> KeyResult<Box<dyn Window>> {
        let node = view.require_selected_node(model)?;
        if node.is_primary() {
            return Err(format!("{} is a primary; select a standby", node.name));
        }
        if model.nodes.len() < 2 {
            return Err("there is no other node".to_owned());
        }

        Ok(Box::new(Self {
            standby: node.name.clone(),
            choice: 0,
        }))
    }

    /// The nodes that the standby could follow. Responding nodes come first, and among them the primary.
    fn candidate_upstreams<'a>(&self, model: LabModel<'a>) -> Vec<&'a Node> {
        let mut others: Vec<_> = model.group.nodes.iter().filter(|n| n.name != self.standby).collect();
        others.sort_by_key(|n| (!n.is_responding(), model.primary.as_ref() != Some(&n.name)));
        others
    }
}

impl Window for FollowWindow {
    fn name(&self) -> &'static str {
        "the upstream window"
    }

    fn draw(&self, buf: &mut Buffer, model: LabModel, view: &View) {
        let theme = &view.theme;
        let nodes = self.candidate_upstreams(model);
        let title = format!("{} follows", self.standby);
        let inner = draw_window_frame(
            buf,
            (44, nodes.len() as u16 + 4),
            &title,
            "↑↓ select   Enter applies   Esc",
            theme,
        );
        let upstream = model.node(&self.standby).and_then(|standby| standby.upstream.as_ref());

        for ((i, node), row) in nodes.into_iter().enumerate().zip(inner.rows().skip(1)) {
            let badge = node_badge::badge_for_node(model, node, theme);
            let cells = [
                Cell::new(1, if i == self.choice { "▸" } else { " " }, theme.key),
                Cell::new(16, format!("{} {}", badge.glyph, node.name), badge.style),
                Cell::new(12, badge.word, theme.dim),
                Cell::new(4, if upstream == Some(&node.name) { "now" } else { "" }, theme.dim),
            ];
            widgets::draw_row(buf, row, &cells);
        }
    }

    fn key(&mut self, key: Key, model: LabModel, view: &mut View) -> WindowOutcome {
        let nodes = self.candidate_upstreams(model);
        if key != Key::Enter {
            move_list_cursor(&mut self.choice, key, nodes.len());
            return WindowOutcome::Stay(None);
        }

        let Some(node) = nodes.get(self.choice) else {
            return WindowOutcome::Close(None);
        };
        let follow = MemberCommand::Follow {
            standby: self.standby.clone(),
            upstream: node.name.clone(),
        };
        WindowOutcome::Close(view.run(model, follow.into()))
    }
}
