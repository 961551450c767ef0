//! Plays the scenarios of `replab chaos --patroni`, and meanwhile compares the screen with `psql` and `etcdctl`.

use std::collections::BTreeMap;
use std::time::Duration;

use replab_chaos::patroni::generate_scenario_draft;
use replab_cluster::journal::EntryKind;
use replab_lesson::script::{Script, ScriptFile};
use replab_report::Report;
use replab_ui::Panel;

use crate::support::harness::Harness;
use crate::support::patroni::{INSTALLED, ON_18};
use crate::support::screen::{picture, view};

const LENGTH_MS: u64 = 90_000;
const NODES: [&str; 3] = ["p", "s1", "s2"];
/// The screen shows a change within this time.
const SCREEN_DELAY: Duration = Duration::from_millis(1_500);
/// The countdown may be off by so many seconds.
const LEASE_SLACK_S: u64 = 2;

/// Prints `none`, or the leader key's holder, its revision, and the seconds that its lease has left.
const READ_LEADER_KEY: &str = r#"
export ETCDCTL_COMMAND_TIMEOUT=1s ETCDCTL_DIAL_TIMEOUT=1s
key=$(etcdctl get /service/lab/leader -w fields) || exit
field() { echo "$key" | sed -n "s/^\"$1\" : //p" | tr -d '"'; }
[ "$(field Count)" = 1 ] || exec echo none
left=$(etcdctl lease timetolive $(printf %x $(field Lease)) | sed -n 's/.*remaining(\([0-9]*\)s.*/\1/p')
echo $(field Value) $(field CreateRevision) ${left:?}"#;

/// What the servers and etcd say. Whatever doesn't answer is left out.
struct Truth {
    /// By node: its role, and when its server started.
    roles: BTreeMap<String, String>,
    /// The words that [`READ_LEADER_KEY`] prints.
    leader_key: Vec<String>,
}

/// `via` is the node whose link to etcd is used.
async fn read_truth(lab: &mut Harness, via: &str) -> Truth {
    let query = "SELECT CASE WHEN pg_is_in_recovery() THEN 'standby' ELSE 'primary' END, pg_postmaster_start_time()";
    let nodes = NODES.map(str::to_owned);
    let roles = lab.psql_of_all(&nodes, query, Duration::from_secs(1)).await;
    let leader_key = lab.try_shell(via, READ_LEADER_KEY).await.unwrap_or_default();
    Truth {
        roles: roles.into_iter().collect(),
        leader_key: leader_key.split_whitespace().map(str::to_owned).collect(),
    }
}

fn patroni_panel(lab: &Harness) -> String {
    let mut view = view();
    view.focus = Panel::Patroni;
    view.zoom = true;
    picture(&lab.session.lab, &view, (80, 24)).replace(['│', '┃'], "")
}

/// Compares the panel with what was true both before and after it was drawn. Returns how many roles and how many leader
/// keys it has compared.
fn compare(panel: &str, before: &Truth, after: &Truth) -> [usize; 2] {
    let words_of_line = |first: &str| -> Vec<&str> {
        let line = panel.lines().find(|line| line.starts_with(&format!("{first} ")));
        line.unwrap_or_else(|| panic!("no line for {first}:\n{panel}"))
            .split_whitespace()
            .collect()
    };

    let mut roles = 0;
    for (node, answer) in &before.roles {
        if after.roles.get(node) == Some(answer) {
            let shown = if answer.starts_with("primary") {
                ["◆", "primary"]
            } else {
                ["◇", "standby"]
            };
            let words = words_of_line(node);
            assert!(words.windows(2).any(|pair| pair == shown), "{node}: {answer}\n{panel}");
            roles += 1;
        }
    }

    let lease = words_of_line("lease");
    match (&before.leader_key[..], &after.leader_key[..]) {
        ([_], [_]) => assert_eq!(lease[2..4], ["no", "node"], "{panel}"),
        ([holder, revision, left_before], [_, same_revision, left_after]) if revision == same_revision => {
            assert_eq!(lease[1], holder, "{panel}");
            let left = [left_before, left_after].map(|seconds| seconds.parse::<u64>().unwrap());
            let shown: u64 = lease[3].parse().unwrap();
            // A lease that was renewed meanwhile may have been shorter in between.
            let lowest = if left[1] < left[0] { left[1] } else { 0 };
            let highest = left[0].max(left[1]);
            let is_close = shown + LEASE_SLACK_S >= lowest && shown <= highest + LEASE_SLACK_S;
            assert!(is_close, "{left:?}\n{panel}");
        }
        _ => return [roles, 0],
    }
    [roles, 1]
}

async fn play(seed: u64) {
    let text = generate_scenario_draft(seed, LENGTH_MS).to_toml();
    let scenario = replab_scenario::parse("chaos", &text).unwrap();
    let setup = if seed.is_multiple_of(2) { ON_18 } else { INSTALLED };
    let script = ScriptFile {
        interactive: false,
        ..scenario.script
    };
    let Some(mut lab) = Harness::under_patroni(setup, (scenario.topology, scenario.writer), Some(script)).await else {
        return;
    };

    let mut roles = 0;
    let mut keys = 0;
    for via in NODES.iter().cycle() {
        let began = lab.session.now();
        let mut before = read_truth(&mut lab, via).await;
        lab.during(tokio::time::sleep(SCREEN_DELAY), |_| ()).await;
        let panel = patroni_panel(&lab);
        let after = read_truth(&mut lab, via).await;

        // Both readings agree on a node that was frozen and thawed between them.
        for node in lab.model().nodes.iter().filter(|node| node.state_since >= began) {
            before.roles.remove(node.name.as_str());
        }

        // Likewise, etcd may have failed and recovered between them. The screen then rightly shows no holder.
        let mut journal = lab.model().shared.journal.entries();
        let has_etcd_changed = journal.any(|entry| entry.at >= began && is_about_etcd(&entry.kind));
        if has_etcd_changed && panel.contains("lease ? unknown") {
            before.leader_key.clear();
        }

        let [more_roles, more_keys] = compare(&panel, &before, &after);
        roles += more_roles;
        keys += more_keys;
        if lab.model().script().is_some_and(Script::is_over) {
            break;
        }
    }

    println!("{}compared {roles} roles and {keys} leader keys", lab.journal());
    let report = Report::from_lab(&lab.session.lab);
    assert!(report.is_success(), "{:?}", report.error_message());
    assert!(roles >= 10 && keys >= 3);
    lab.close().await;
}

macro_rules! seeds {
    ($($name:ident [$tier:ident]: $seed:literal,)*) => {$(
        #[lab_test(tier = crate::runner::Tier::$tier, multi_thread, without_docker)]
        async fn $name() {
            play($seed).await;
        }
    )*};
}

seeds! {
    seed_01 [Extended]: 1,
    seed_02 [Nightly]: 2,
    seed_03 [Nightly]: 3,
    seed_04 [Nightly]: 4,
    seed_05 [Nightly]: 5,
    seed_06 [Nightly]: 6,
    seed_07 [Nightly]: 7,
    seed_08 [Nightly]: 8,
    seed_09 [Nightly]: 9,
    seed_10 [Nightly]: 10,
}

fn is_about_etcd(kind: &EntryKind) -> bool {
    *kind == EntryKind::EtcdQuorum
        || kind
            .commands()
            .iter()
            .any(|command| command.to_string().starts_with("etcd "))
}
