//! One link of a node: its faults, its traffic, and what can be done to it.

use ratatui::buffer::Buffer;
use ratatui::text::Line;
use replab_cluster::command::{Command, LinkCommand};
use replab_data::NodeName;
use replab_data::network::links::{
    DirectionTraffic, LinkDelay, LinkEnd, LinkFault, LinkFaultKind, LinkSelector, Traffic,
};
use replab_data::text::format_bytes;
use replab_lab::LabModel;

use crate::input::keys::Key;
use crate::text::metrics;
use crate::theme::Theme;
use crate::view::{KeyResult, View, Window, WindowOutcome};
use crate::widgets::{self, draw_window_frame};
use crate::windows::command_list::{CommandChoice, CommandList};

/// Delays and jitters to choose from, in milliseconds.
const DELAYS: [(u64, u64); 5] = [(20, 0), (80, 10), (150, 20), (500, 0), (2_000, 0)];

/// Rates to choose from, in kB a second.
const RATES: [u64; 5] = [10, 100, 1_024, 10_240, 102_400];

/// How long connections live, in seconds.
const LIFETIMES: [u64; 5] = [1, 5, 30, 60, 300];

#[derive(Debug)]
pub struct LinkWindow {
    pub node: NodeName,
    /// The cursor; each link of the node has a list of commands.
    pub list: CommandList,
    /// Which of the delays, rates and lifetimes to use.
    pub amount: usize,
}

impl LinkWindow {
    /// Shows a node's first link.
    pub fn new(node: NodeName) -> Self {
        Self {
            node,
            list: CommandList::default(),
            amount: 1,
        }
    }

    pub(crate) fn open(model: LabModel, view: &View) -> KeyResult<Box<dyn Window>> {
        Ok(Box::new(Self {
            list: CommandList::for_key('n', model),
            ..Self::new(view.require_selected_node(model)?.name.clone())
        }))
    }

    /// The ends that the node has links with: its upstream first, the clients last.
    fn linked_ends(&self, model: LabModel) -> Vec<LinkEnd> {
        let me = LinkEnd::from(self.node.clone());
        let nodes = model.node_names().cloned().map(LinkEnd::from);
        let mut ends: Vec<LinkEnd> = nodes
            .filter(|e| model.would_connect_to(&me, e) || model.would_connect_to(e, &me))
            .collect();
        ends.sort_by_key(|e| !model.would_connect_to(&me, e));
        ends.extend(model.patroni.iter().map(|patroni| patroni.etcd_name.clone().into()));
        ends.push(LinkEnd::Client);
        ends
    }

    /// Both ends of the link shown: the node's own, and the other.
    fn selected_link_ends(&self, model: LabModel) -> (LinkEnd, LinkEnd) {
        let other = self
            .linked_ends(model)
            .into_iter()
            .nth(self.list.partner_index)
            .unwrap_or(LinkEnd::Client);
        (self.node.clone().into(), other)
    }

    /// The commands for the link between these two, and what each does.
    fn link_command_choices(&self, me: &LinkEnd, other: &LinkEnd) -> Vec<CommandChoice> {
        let (delay, jitter) = DELAYS[self.amount % DELAYS.len()];
        let slow = LinkDelay {
            delay_us: delay * 1_000,
            jitter_us: jitter * 1_000,
        };
        let rate = RATES[self.amount % RATES.len()] * 1_024;
        let lifetime = LIFETIMES[self.amount % LIFETIMES.len()] * 1_000_000;

        let both = || LinkSelector::Between(other.clone(), me.clone());
        let toward = |a: &LinkEnd, b: &LinkEnd| LinkSelector::Toward(a.clone(), b.clone());
        let inject = |kind: LinkFaultKind, links: LinkSelector| Command::from(LinkCommand::Inject(kind, links));

        self.list.with_requested(vec![
            (inject(LinkFaultKind::Cut, both()), "silent, both directions"),
            (
                inject(LinkFaultKind::Cut, toward(other, me)),
                "silent, this direction only",
            ),
            (
                inject(LinkFaultKind::Cut, toward(me, other)),
                "silent, this direction only",
            ),
            (
                inject(LinkFaultKind::Refuse, both()),
                "resets connections, refuses new ones",
            ),
            (
                inject(LinkFaultKind::Slow(slow), both()),
                "adds this delay in each direction",
            ),
            (
                inject(LinkFaultKind::Throttle(rate), both()),
                "limits bandwidth in each direction",
            ),
            (
                inject(LinkFaultKind::Expire(lifetime), both()),
                "each connection is reset after that time",
            ),
            (
                inject(LinkFaultKind::Cut, LinkSelector::Of(me.clone())),
                "cut all its links, including clients'",
            ),
            (LinkCommand::Heal(both()).into(), "heal all faults on this link"),
        ])
    }
}

impl Window for LinkWindow {
    fn name(&self) -> &'static str {
        "the link window"
    }

    fn draw(&self, buf: &mut Buffer, model: LabModel, view: &View) {
        let (me, other) = self.selected_link_ends(model);
        let commands = self.link_command_choices(&me, &other);
        let foot = "↑↓ select   ←→ amount   Tab other link   Enter applies   Esc";
        let size = (78, commands.len() as u16 + 9);
        let inner = draw_window_frame(buf, size, &format!("Link {other} – {me}"), foot, &view.theme);

        widgets::line(buf, inner, link_state_line(model, &other, &me, &view.theme));
        let rest = widgets::lines(
            buf,
            widgets::skip_top_rows(inner, 1),
            link_traffic_lines(model, &other, &me, &view.theme),
        );
        self.list
            .draw(buf, widgets::skip_top_rows(rest, 1), &commands, model, view);
    }

    fn key(&mut self, key: Key, model: LabModel, view: &mut View) -> WindowOutcome {
        match key {
            Key::Left => self.amount = self.amount.saturating_sub(1),
            Key::Right => self.amount = (self.amount + 1).min(4),
            _ => {
                let (me, other) = self.selected_link_ends(model);
                let commands = self.link_command_choices(&me, &other);
                return self
                    .list
                    .handle_key(key, &commands, self.linked_ends(model).len(), model, view);
            }
        }
        WindowOutcome::Stay(None)
    }
}

fn link_state_line(model: LabModel, a: &LinkEnd, b: &LinkEnd, theme: &Theme) -> Line<'static> {
    let is_on_link = |f: &&LinkFault| [(a, b), (b, a)].contains(&(&f.from, &f.to));
    let faults: Vec<String> = model
        .shared
        .links
        .faults()
        .iter()
        .filter(is_on_link)
        .map(|f| format!("{} {f}", f.kind.display_symbol()))
        .collect();

    let distance = model
        .shared
        .regions
        .distance_between(a, b)
        .map_or(String::new(), |away| format!("{b} is {away} (round trip). "));

    if faults.is_empty() {
        let has_sidecar = model.shared.platform.sidecar_reason.is_some()
            && distance.is_empty()
            && *a != LinkEnd::Client
            && *b != LinkEnd::Client;
        let sidecar_note = if has_sidecar {
            " A sidecar container relays this link."
        } else {
            ""
        };
        return Line::raw(format!("{distance}The link is healthy.{sidecar_note}"));
    }

    Line::styled(format!("{distance}{}", faults.join("   ")), theme.bad)
}

fn link_traffic_lines(model: LabModel, a: &LinkEnd, b: &LinkEnd, theme: &Theme) -> Vec<Line<'static>> {
    let is_on_link = |t: &&Traffic| !t.external && [(a, b), (b, a)].contains(&(&t.from, &t.to));
    let Some(traffic) = model.shared.traffic.iter().find(is_on_link) else {
        let why = match &model.shared.platform.direct_links {
            Some(why) if *a != LinkEnd::Client => format!("The link is direct, so nothing is counted: {why}"),
            _ => "No relay is carrying it, so nothing is counted.".to_owned(),
        };
        return vec![Line::styled(why, theme.dim)];
    };

    let direction_line = |from: &LinkEnd, to: &LinkEnd, counts: DirectionTraffic| {
        let messages = match counts.messages {
            Some(count) => metrics::plural(count as usize, "message"),
            None => "messages unknown".to_owned(),
        };
        Line::styled(
            format!("{from} → {to}: {}, {messages}", format_bytes(counts.bytes)),
            theme.dim,
        )
    };

    let open = metrics::plural(traffic.open as usize, "connection");
    let round_trips = metrics::plural(traffic.round_trips as usize, "round trip");
    let summary = format!(
        "{round_trips}, {open} open; {} connects to {}",
        traffic.from, traffic.to
    );
    vec![
        direction_line(&traffic.to, &traffic.from, traffic.down),
        direction_line(&traffic.from, &traffic.to, traffic.up),
        Line::styled(summary, theme.dim),
    ]
}
