//! Linux shell commands that would make the same change to a link between real servers. The lab's own relays need none.

use replab_data::network::links::{DirectionFaults, LinkEnd, Links};

pub(crate) fn commands_for_fault_change(pair: &(LinkEnd, LinkEnd), before: &Links, after: &Links) -> Vec<String> {
    let (a, b) = pair;
    let direction = |from: &LinkEnd, to: &LinkEnd| {
        commands_for_direction(
            from,
            to,
            before.direction_faults(from, to),
            after.direction_faults(from, to),
        )
    };

    let mut commands = direction(a, b);
    commands.extend(direction(b, a));
    commands
}

/// Packets are dropped where they arrive, and slowed where they leave.
fn commands_for_direction(
    from: &LinkEnd,
    to: &LinkEnd,
    before: DirectionFaults,
    after: DirectionFaults,
) -> Vec<String> {
    let iptables_command = |is_active: bool, what: &str| {
        let flag = if is_active { "-I" } else { "-D" };
        format!("on {to}: iptables {flag} INPUT -s {from} {what}")
    };

    let mut commands = Vec::new();
    if before.cut != after.cut {
        commands.push(iptables_command(after.cut, "-j DROP"));
    }
    if before.refuse != after.refuse {
        let reject = "-p tcp --dport 5432 -j REJECT --reject-with tcp-reset";
        commands.push(iptables_command(after.refuse, reject));
    }
    if before.slow != after.slow || before.rate != after.rate {
        commands.push(netem_command(from, after));
    }
    commands
}

fn netem_command(from: &LinkEnd, faults: DirectionFaults) -> String {
    let delay = faults.slow.map_or(String::new(), |slow| {
        format!(" delay {}us {}us", slow.delay_us, slow.jitter_us)
    });
    let rate = faults.rate.map_or(String::new(), |bytes| format!(" rate {bytes}bps"));
    if delay.is_empty() && rate.is_empty() {
        return format!("on {from}: tc qdisc del dev eth0 root");
    }
    format!("on {from}: tc qdisc replace dev eth0 root netem{delay}{rate}, which slows everything that {from} sends")
}

#[cfg(test)]
mod tests {
    use replab_data::network::links::LinkFaultKind;

    use super::*;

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
        let healthy = link(&[]);
        let slow = LinkFaultKind::Slow("80ms".parse().unwrap());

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
                "on p: tc qdisc replace dev eth0 root netem delay 80000us 0us rate 40000bps, which slows everything \
                 that p sends",
            ),
            (&link(&[slow]), &healthy, "on p: tc qdisc del dev eth0 root"),
        ] {
            assert_eq!(commands_for_fault_change(&ends, before, now), [command]);
        }
    }
}
