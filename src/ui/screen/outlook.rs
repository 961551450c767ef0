//! What a failover would do now: as a sentence, and as the number of writes that it would lose.

use ratatui::style::Style;
use replab_model::Model;
use replab_model::cluster::replication::takeover::Takeover;

use crate::text::metrics;
use crate::theme::Theme;

pub(super) struct Outlook {
    /// The loss, in a long and a short form.
    pub loss: [String; 2],
    /// The sentence, in a long and a short form.
    pub sentences: [String; 2],
    pub style: Style,
}

impl Outlook {
    /// None unless there is exactly one primary with a standby, and the lab would hold the election itself.
    pub fn of(model: Model, theme: &Theme) -> Option<Self> {
        let primary = model.primary_node()?;
        let is_changing = model.shared.is_resetting() || model.active_handover().is_some();
        if is_changing || model.patroni.is_some() || model.rival_primaries().next().is_some() {
            return None;
        }

        let mut loss = ["unknown", "?"].map(str::to_owned);
        let (forms, style) = match model.takeover()? {
            Takeover::WaitsFor(names) => {
                let long = format!("a failover would wait for {}", names.join(", "));
                let short = "a failover would wait for standbys".to_owned();
                ([long, short], theme.bad)
            }
            Takeover::By { node, .. } if !primary.is_responding() && model.takeover_risk().is_some() => {
                let long = format!("a failover to {node} could lose synchronous writes");
                let short = "a failover could lose writes".to_owned();
                ([long, short], theme.bad)
            }
            // What the primary wrote after its last sample isn't known.
            Takeover::By { node, .. } if !primary.is_responding() => {
                let short = format!("a failover would promote {node}");
                let long = format!("{short}; no reachable standby has more WAL");
                ([long, short], theme.warn)
            }
            Takeover::By {
                node,
                missing_writes,
                may_lack_more,
                has_other_writers,
                missing_bytes,
            } => {
                loss = describe_loss(missing_writes, may_lack_more, missing_bytes);
                let who = if model.detector.auto.is_some() {
                    "the lab would"
                } else {
                    "you could"
                };
                let short = format!("{who} fail over to {node}");

                let is_loss = missing_writes != 0 || may_lack_more;
                let style = if is_loss { theme.warn } else { Style::new() };
                let (rest, style) = if is_synchronous(model) && model.has_asynchronous_subscription() {
                    ("but might lose other primaries' rows", style)
                } else if is_loss || !is_synchronous(model) {
                    ("but might lose the newest writes", style)
                } else if has_other_writers {
                    loss = ["none if synchronous", "none if sync"].map(str::to_owned);
                    ("which has every synchronous commit", style)
                } else {
                    loss = ["0 writes", "0"].map(str::to_owned);
                    ("which has every acknowledged write", theme.good)
                };
                ([format!("{short}, {rest}"), short], style)
            }
        };

        let lead = if primary.is_down() {
            format!("{} is down:", primary.name)
        } else {
            format!("If {} died now,", primary.name)
        };
        Some(Self {
            loss,
            sentences: forms.map(|text| format!("{lead} {text}")),
            style,
        })
    }
}

fn is_synchronous(model: Model) -> bool {
    let level = model.writer.plan.level;
    level.waits_for_standbys() && model.write_target_rule().is_some_and(|rule| rule.is_on())
}

fn describe_loss(writes: u64, may_lack_more: bool, bytes: u64) -> [String; 2] {
    let count = metrics::format_count(writes);
    match (writes, may_lack_more) {
        (0, true) => {
            let size = metrics::format_bytes(bytes);
            [format!("{size} of WAL"), size]
        }
        (_, true) => [format!("{count}+ writes"), format!("{count}+")],
        (_, false) => [
            format!("~{}", metrics::plural(writes as usize, "write")),
            format!("~{count}"),
        ],
    }
}
