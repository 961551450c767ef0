//! Notices a firewall that appears while a lab runs: a standby tries to connect, and nothing reaches its
//! relay. The standby may have lost its stream for any reason (`start`, a `heal` after the servers gave up).
//!
//! A firewall that refuses connections instead of dropping them isn't noticed: the standby's log shows that.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::time::{Instant, timeout};

use crate::drive::Context;
use crate::drive::link::{self, Pair};
use crate::model::NodeName;
use crate::model::lab::messages::Msg;
use crate::model::nodes::sample::{Look, Observation};
use crate::observe::every;
use crate::pg::sql;
use crate::relay::Reading;
use crate::runtime::Nodes;

const EVERY: Duration = Duration::from_millis(500);
/// Between a container and its host a connection takes far less than this.
const DOUBT: Duration = Duration::from_secs(3);
const ANSWER_LIMIT: Duration = Duration::from_secs(1);

struct Way {
    reading: Reading,
    /// Since then nothing has connected, and nothing has passed.
    since: Instant,
    told: bool,
}

/// Reports firewalls until the lab ends.
pub fn watch<R: Nodes>(lab: &Arc<Context<R>>) {
    // Between processes of one machine there is no firewall.
    if lab.runtime.allow().is_none() {
        return;
    }
    let lab = Arc::clone(lab);
    tokio::spawn(async move {
        let mut clock = every(EVERY);
        let mut ways = BTreeMap::new();
        loop {
            tokio::select! {
                () = lab.end.cancelled() => return,
                _ = clock.tick() => look(&lab, &mut ways).await,
            }
        }
    });
}

async fn look<R: Nodes>(lab: &Context<R>, ways: &mut BTreeMap<Pair, Way>) {
    if lab.rising.load(Ordering::Relaxed) {
        ways.clear();
        return;
    }
    let links: Vec<(Pair, u16, Reading)> = {
        let relays = lab.relays();
        relays.iter().map(|(pair, link)| (pair.clone(), link.address().port(), link.reading())).collect()
    };
    ways.retain(|pair, _| links.iter().any(|(one, ..)| one == pair));
    let (faults, now) = (lab.faults(), Instant::now());
    for (pair, port, reading) in links {
        let (Some(standby), Some(upstream)) = (pair.0.node().cloned(), pair.1.node().cloned()) else { continue };
        let way = ways.entry(pair.clone()).or_insert(Way { reading, since: now, told: false });
        let harmed = faults.lane(&pair.0, &pair.1).harms().chain(faults.lane(&pair.1, &pair.0).harms()).next();
        if reading != way.reading || harmed.is_some() {
            let came = way.told && reading.opened != way.reading.opened;
            *way = Way { reading, since: now, told: way.told && !came };
            if came {
                tell(lab, standby, None).await;
            }
        } else if reading.open == 0 && !way.told && now.duration_since(way.since) >= DOUBT {
            way.since = now;
            // A connection that came while the standby was asked, or while replab itself stood still, disproves a
            // firewall. So does an open one without traffic: it has reached this host, and its upstream may be frozen.
            let connects = connects(lab, &standby, port).await;
            let still = lab.relays().get(&pair).is_some_and(|link| link.reading() == reading);
            way.told = connects && still;
            if let Some(command) = lab.runtime.allow().filter(|_| way.told) {
                let why = link::dropped(&standby, &upstream, command);
                tell(lab, standby, Some(why)).await;
            }
        }
    }
}

async fn connects<R: Nodes>(lab: &Context<R>, standby: &NodeName, port: u16) -> bool {
    let Ok(control) = lab.control(standby) else { return false };
    timeout(ANSWER_LIMIT, control.has_row(&sql::connecting_to(port))).await.is_ok_and(|asked| asked.unwrap_or(false))
}

async fn tell<R: Nodes>(lab: &Context<R>, standby: NodeName, why: Option<String>) {
    lab.tell(Msg::Observed(Observation::Node(standby, Look::KeptAway(why)))).await;
}
