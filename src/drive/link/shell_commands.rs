//! Linux shell commands that would make the same change to a link between real servers. The lab's own relays need none.

use crate::model::network::links::{DirectionFaults, LinkEnd, Links};

pub(crate) fn commands_for_fault_change(pair: &(LinkEnd, LinkEnd), before: &Links, now: &Links) -> Vec<String> {
    let (a, b) = pair;
    let lane = |from: &LinkEnd, to: &LinkEnd| {
        commands_for_direction(
            from,
            to,
            before.direction_faults(from, to),
            now.direction_faults(from, to),
        )
    };
    lane(a, b).into_iter().chain(lane(b, a)).collect()
}

/// Packets are dropped where they arrive, and slowed where they leave.
fn commands_for_direction(from: &LinkEnd, to: &LinkEnd, before: DirectionFaults, now: DirectionFaults) -> Vec<String> {
    let rule = |was: bool, is: bool, what: &str| {
        let flag = if is { "-I" } else { "-D" };
        (was != is).then(|| format!("on {to}: iptables {flag} INPUT -s {from} {what}"))
    };
    let refuse = "-p tcp --dport 5432 -j REJECT --reject-with tcp-reset";
    let slowed = ((before.slow, before.rate) != (now.slow, now.rate)).then(|| netem_command(from, now));
    [
        rule(before.cut, now.cut, "-j DROP"),
        rule(before.refuse, now.refuse, refuse),
        slowed,
    ]
    .into_iter()
    .flatten()
    .collect()
}

fn netem_command(from: &LinkEnd, faults: DirectionFaults) -> String {
    let delay = faults.slow.map_or(String::new(), |slow| {
        format!(" delay {}us {}us", slow.delay_us, slow.jitter_us)
    });
    let rate = faults.rate.map_or(String::new(), |bytes| format!(" rate {bytes}bps"));
    if delay.is_empty() && rate.is_empty() {
        return format!("on {from}: tc qdisc del dev eth0 root");
    }
    format!("on {from}: tc qdisc replace dev eth0 root netem{delay}{rate}, which slows all that {from} sends")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::network::links::LinkFaultKind;

    #[test]
    fn link_changes_map_to_shell_commands() {
        let ends: (LinkEnd, LinkEnd) = ("p".parse().unwrap(), "s1".parse().unwrap());
        let link = |kinds: &[LinkFaultKind]| {
            let mut links = Links::default();
            for kind in kinds {
                links.inject(vec![ends.clone()], *kind);
            }
            links
        };
        let (healthy, slow) = (link(&[]), LinkFaultKind::Slow("80ms".parse().unwrap()));
        for (before, now, command) in [
            (
                &healthy,
                &link(&[LinkFaultKind::Cut]),
                "on s1: iptables -I INPUT -s p -j DROP",
            ),
            (
                &link(&[LinkFaultKind::Cut]),
                &healthy,
                "on s1: iptables -D INPUT -s p -j DROP",
            ),
            (
                &healthy,
                &link(&[LinkFaultKind::Refuse]),
                "on s1: iptables -I INPUT -s p -p tcp --dport 5432 -j REJECT --reject-with tcp-reset",
            ),
            (
                &link(&[slow]),
                &link(&[slow, LinkFaultKind::Throttle(40_000)]),
                "on p: tc qdisc replace dev eth0 root netem delay 80000us 0us rate 40000bps, which slows all that p sends",
            ),
            (&link(&[slow]), &healthy, "on p: tc qdisc del dev eth0 root"),
        ] {
            assert_eq!(commands_for_fault_change(&ends, before, now), [command]);
        }
    }
}
