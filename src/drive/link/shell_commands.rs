//! Linux shell commands that would make the same change to a link between real servers. The lab's own relays need none.

use crate::model::network::links::{End, Lane, Links};

pub(crate) fn commands(pair: &(End, End), before: &Links, now: &Links) -> Vec<String> {
    let (a, b) = pair;
    let lane = |from: &End, to: &End| changes(from, to, before.lane(from, to), now.lane(from, to));
    lane(a, b).into_iter().chain(lane(b, a)).collect()
}

/// Packets are dropped where they arrive, and slowed where they leave.
fn changes(from: &End, to: &End, before: Lane, now: Lane) -> Vec<String> {
    let rule = |was: bool, is: bool, what: &str| {
        let flag = if is { "-I" } else { "-D" };
        (was != is).then(|| format!("on {to}: iptables {flag} INPUT -s {from} {what}"))
    };
    let refuse = "-p tcp --dport 5432 -j REJECT --reject-with tcp-reset";
    let slowed = ((before.slow, before.rate) != (now.slow, now.rate)).then(|| slows(from, now));
    [rule(before.cut, now.cut, "-j DROP"), rule(before.refuse, now.refuse, refuse), slowed]
        .into_iter()
        .flatten()
        .collect()
}

fn slows(from: &End, lane: Lane) -> String {
    let delay = lane.slow.map_or(String::new(), |slow| format!(" delay {}us {}us", slow.delay_us, slow.jitter_us));
    let rate = lane.rate.map_or(String::new(), |bytes| format!(" rate {bytes}bps"));
    if delay.is_empty() && rate.is_empty() {
        return format!("on {from}: tc qdisc del dev eth0 root");
    }
    format!("on {from}: tc qdisc replace dev eth0 root netem{delay}{rate}, which slows all that {from} sends")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::network::links::Harm;

    #[test]
    fn each_change_of_a_link_has_its_command() {
        let ends: (End, End) = ("p".parse().unwrap(), "s1".parse().unwrap());
        let link = |harms: &[Harm]| {
            let mut links = Links::default();
            for harm in harms {
                links.harm(vec![ends.clone()], *harm);
            }
            links
        };
        let (well, slow) = (link(&[]), Harm::Slow("80ms".parse().unwrap()));
        for (before, now, command) in [
            (&well, &link(&[Harm::Cut]), "on s1: iptables -I INPUT -s p -j DROP"),
            (&link(&[Harm::Cut]), &well, "on s1: iptables -D INPUT -s p -j DROP"),
            (
                &well,
                &link(&[Harm::Refuse]),
                "on s1: iptables -I INPUT -s p -p tcp --dport 5432 -j REJECT --reject-with tcp-reset",
            ),
            (
                &link(&[slow]),
                &link(&[slow, Harm::Throttle(40_000)]),
                "on p: tc qdisc replace dev eth0 root netem delay 80000us 0us rate 40000bps, which slows all that p sends",
            ),
            (&link(&[slow]), &well, "on p: tc qdisc del dev eth0 root"),
        ] {
            assert_eq!(commands(&ends, before, now), [command]);
        }
    }
}
