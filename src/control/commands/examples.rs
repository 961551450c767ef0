//! What a DBA would do for a command that the lab's shells can't reproduce. It is only shown, as an example. `by_hand`
//! has the others.
//!
//! Each text says where, and has what to type between backticks. Where PostgreSQL has no command, it says what people
//! do instead.

use replab_cluster::Model;
use replab_cluster::command::{
    Command, CompareCommand, ExamCommand, HandoverCommand, LabCommand, LinkCommand, MemberCommand, NodeCommand,
    RestoreCommand, SharedRowsCommand, SubscriptionCommand, WatchCommand, WorkloadCommand,
};
use replab_cluster::work::reader_plan::ReadRoute;
use replab_data::NodeName;
use replab_data::action::{PowerAction, RejoinMethod};
use replab_data::network::links::{LinkFaultKind, LinkSelector};
use replab_data::restore::target::{RestoreRequest, Target, TargetTimeline};
use replab_data::work::comparison::ComparisonSubject;
use replab_data::work::exam::Trial;

use crate::commands::handler::managed;
use crate::commands::shared_rows::table_name;
use crate::commands::{archive, patroni};

/// How to do it on servers of one's own, such as "on p: `iptables ...`". None if only a lab can do it, or if
/// [`by_hand`](super::by_hand::by_hand) says how.
pub fn example(command: &Command, model: Model) -> Option<String> {
    let (group, command) = command.split_group();
    let primary = match group {
        Some(group) => model.shared.primaries.get(group),
        None => model.primary.as_ref(),
    };
    let primary = primary.map_or("the primary", NodeName::as_str);

    if let Some(managed) = managed(&model, command) {
        return managed.example();
    }

    match command {
        Command::Patroni(command) => patroni::example(command),
        Command::Workload(command) => Some(workload(command)),
        Command::Node(command) => node(command),
        Command::Handover(command) => handover(command, primary),
        Command::Member(command) => member(command, model, primary),
        Command::Restore(command) => restore(command, primary),
        Command::Link(command) => link(command, model),
        Command::Watch(WatchCommand::Query(_)) => {
            Some("in psql on each server: the query, then `\\watch 1`".to_owned())
        }
        Command::Watch(WatchCommand::Off) => Some("in psql: Ctrl-C ends `\\watch`".to_owned()),
        Command::Archive(command) => archive::example(command, primary),
        Command::SharedRows(command) => shared_rows(command),
        Command::Subscriptions(command) => subscriptions(command),
        Command::Compare(CompareCommand(subject)) => Some(comparison(*subject).to_owned()),
        Command::Exam(ExamCommand(Trial::Switchover, _)) => Some(format!(
            "on {primary}: `pg_ctl stop`, on a standby: `SELECT pg_promote();` Watch your application"
        )),
        Command::Exam(ExamCommand(trial, _)) => Some(format!(
            "on a test cluster, watch your application while {}",
            trial.description()
        )),
        Command::Trace(_) => Some(format!(
            "on {primary}: `SELECT write_lag, flush_lag, replay_lag FROM pg_stat_replication;`"
        )),
        Command::Lab(command) => cluster(command),
        Command::Rule(_) | Command::Region(_) | Command::Shell(_) | Command::Why(_) | Command::Aimed(_) => None,
    }
}

fn workload(command: &WorkloadCommand) -> String {
    let text = match command {
        WorkloadCommand::Commit(Some(level)) => {
            return format!("in each session: `SET synchronous_commit = {level};`");
        }
        WorkloadCommand::Commit(None) => "in each session: `RESET synchronous_commit;`",
        WorkloadCommand::Clients(_)
        | WorkloadCommand::Rate(_)
        | WorkloadCommand::Write(_)
        | WorkloadCommand::Mix(_) => "with pgbench: `pgbench -i; pgbench -c 4 -T 60`",
        WorkloadCommand::Pause | WorkloadCommand::Readers(None) => "in your application: stop its clients",
        WorkloadCommand::Resume => "in your application: start its clients",
        WorkloadCommand::Target(_) => "in the connection string: change `host`",
        WorkloadCommand::Readers(Some(plan)) => match plan.route {
            ReadRoute::Token => {
                "in your application: note `pg_current_wal_lsn()` after a write, and read where `pg_last_wal_replay_lsn()` has reached it"
            }
            ReadRoute::Sticky => "in your application: give each user one fixed `host`",
            ReadRoute::Standbys => "in the connection string: `target_session_attrs=standby`",
            ReadRoute::Primary => "in the connection string: `target_session_attrs=primary`",
            ReadRoute::Nearest | ReadRoute::Freshest | ReadRoute::Node(_) => {
                "in your application: choose the `host` for reads"
            }
        },
    };
    text.to_owned()
}

fn node(command: &NodeCommand) -> Option<String> {
    let signal = |name| format!("`PID=$(head -1 $PGDATA/postmaster.pid); kill -{name} $PID $(pgrep -P $PID)`");
    Some(match command {
        NodeCommand::PowerAction(PowerAction::Freeze, node) => format!("on {node}: {}", signal("STOP")),
        NodeCommand::PowerAction(PowerAction::Thaw, node) => format!("on {node}: {}", signal("CONT")),
        NodeCommand::Set {
            name,
            value,
            node: None,
        } => {
            let value = value.replace('\'', "''");
            format!("on each server: `ALTER SYSTEM SET {name} = '{value}'; SELECT pg_reload_conf();`")
        }
        NodeCommand::File { node, file, .. } => format!("on {node}: edit `$PGDATA/{}`", file.file_name()),
        NodeCommand::PowerAction(..)
        | NodeCommand::PauseReplay(_)
        | NodeCommand::ResumeReplay(_)
        | NodeCommand::Set { .. }
        | NodeCommand::Raise(_)
        | NodeCommand::Files(_) => return None,
    })
}

fn handover(command: &HandoverCommand, primary: &str) -> Option<String> {
    Some(match command {
        HandoverCommand::Switchover(node) => format!(
            "on {primary}: `pg_ctl stop -m fast`, on {node}: `SELECT pg_promote();` Then point each `primary_conninfo` at {node}"
        ),
        HandoverCommand::Failover { .. } => {
            "on each standby: `SELECT greatest(pg_last_wal_receive_lsn(), pg_last_wal_replay_lsn());` On the highest: `SELECT pg_promote();`"
                .to_owned()
        }
        HandoverCommand::AutoFailover(_) => "with a manager such as Patroni: PostgreSQL has no such setting".to_owned(),
        HandoverCommand::Promote(_) | HandoverCommand::Fence(_) => return None,
    })
}

fn member(command: &MemberCommand, model: Model, primary: &str) -> Option<String> {
    let copy = |upstream: &str, node: &NodeName| {
        format!("`pg_basebackup -d 'host={upstream} application_name={node}' -D $PGDATA -R; pg_ctl start`")
    };
    Some(match command {
        MemberCommand::FollowAll(upstream) => {
            format!("on each standby: put `host={upstream}` into `primary_conninfo`, and `SELECT pg_reload_conf();`")
        }
        MemberCommand::Rejoin {
            node,
            method: Some(RejoinMethod::Rebuild),
        } => {
            format!("on {node}, stopped and emptied: {}", copy(primary, node))
        }
        MemberCommand::Add { name, from } => {
            format!(
                "on {name}: {}",
                copy(from.as_ref().map_or(primary, NodeName::as_str), name)
            )
        }
        MemberCommand::Remove(node) => {
            let upstream = model
                .node(node)
                .and_then(|node| node.upstream.as_ref())
                .map_or(primary, NodeName::as_str);
            format!("on {node}: `pg_ctl stop`, on {upstream}: `SELECT pg_drop_replication_slot('{node}');`")
        }
        MemberCommand::Follow { .. }
        | MemberCommand::Rejoin { .. }
        | MemberCommand::AddFresh(_)
        | MemberCommand::AddEmpty(_) => return None,
    })
}

fn restore(command: &RestoreCommand, primary: &str) -> Option<String> {
    Some(match command {
        RestoreCommand::Backup { .. } => return None,
        RestoreCommand::Point(name) => format!("on {primary}: `SELECT pg_create_restore_point('{name}');`"),
        RestoreCommand::Restore(request) => {
            let settings = recovery_settings(request).concat();
            format!(
                "on {}: copy the backup, set `restore_command`{settings}, then `touch recovery.signal`",
                request.node
            )
        }
        RestoreCommand::Count(node) => format!("on {node}: `SELECT` the keys that your clients saw committed"),
    })
}

/// The recovery settings that a restore needs, each with a comma before it.
fn recovery_settings(request: &RestoreRequest) -> Vec<String> {
    let target = match &request.target {
        Target::Latest => None,
        Target::Ago(_) | Target::LabTime(_) => Some("`recovery_target_time`".to_owned()),
        Target::BeforeDrop => Some("`recovery_target_xid` (from `pg_waldump`)".to_owned()),
        target @ (Target::Timestamp(_) | Target::Lsn(_) | Target::Point(_) | Target::BeforeXid(_)) => {
            target.setting().map(|(name, value)| format!("`{name} = '{value}'`"))
        }
    };

    let mut settings = Vec::from_iter(target);
    if matches!(request.target, Target::BeforeDrop | Target::BeforeXid(_)) {
        settings.push("`recovery_target_inclusive = off`".to_owned());
    }
    if request.timeline != TargetTimeline::Latest {
        settings.push(format!("`recovery_target_timeline = {}`", request.timeline));
    }
    if !request.archives {
        settings.push("`archive_mode = off`".to_owned());
    }

    settings.iter().map(|setting| format!(", {setting}")).collect()
}

/// The `iptables` or `tc` command for a link fault. Packets are dropped where they arrive, and slowed where they leave.
fn link(command: &LinkCommand, model: Model) -> Option<String> {
    let first_pair = |links: &LinkSelector| links.directed_pairs(model.node_names()).into_iter().next();
    let (links, kind) = match command {
        LinkCommand::Inject(kind, links) => (links, *kind),
        LinkCommand::Heal(links) => {
            let (from, to) = first_pair(links)?;
            let faults = model.shared.links.direction_faults(&from, &to);
            let worst = faults.active_faults_worst_first().next()?;
            (links, worst)
        }
        LinkCommand::HealAll => return Some("on each server: undo each fault".to_owned()),
    };
    let (from, to) = first_pair(links)?;
    let is_healing = matches!(command, LinkCommand::Heal(_));

    let operation = if is_healing { "-D" } else { "-I" };
    let filter = |target| format!("on {to}: `iptables {operation} INPUT -s {from} -j {target}`");
    let netem = |what: String| format!("on {from}: `tc qdisc add dev eth0 root netem {what}`");
    let text = match kind {
        LinkFaultKind::Cut => filter("DROP"),
        LinkFaultKind::Refuse => filter("REJECT"),
        LinkFaultKind::Expire(_) => return None,
        _ if is_healing => format!("on {from}: `tc qdisc del dev eth0 root`"),
        LinkFaultKind::Slow(delay) => netem(format!("delay {}ms", delay.delay_us as f64 / 1e3)),
        LinkFaultKind::Throttle(bytes) => netem(format!("rate {bytes}bps")),
    };

    let is_one_way = matches!(links, LinkSelector::Toward(..));
    let reverse = if is_one_way { "" } else { ", and the reverse" };
    Some(text + reverse)
}

fn shared_rows(command: &SharedRowsCommand) -> Option<String> {
    let table = table_name(command);
    Some(match command {
        SharedRowsCommand::Diff { sides: [a, b], .. } => {
            let table = if table.contains([' ', ',']) { "..." } else { table };
            format!("on {a} and {b}, and compare: `SELECT * FROM {table} ORDER BY 1;`")
        }
        SharedRowsCommand::Resolve { sides, keep, .. } => {
            let other = sides.iter().find(|side| *side != keep)?;
            format!("on {other}: `UPDATE` each row that differs, to the values of {keep}")
        }
        SharedRowsCommand::Conflict(..) | SharedRowsCommand::Rehearse(_) | SharedRowsCommand::Contend(_) => {
            return None;
        }
    })
}

fn subscriptions(command: &SubscriptionCommand) -> Option<String> {
    Some(match command {
        SubscriptionCommand::Join {
            sides: [from, to],
            one_way,
            forwards,
        } => format!(
            "on {to}: `CREATE SUBSCRIPTION {from}_to_{to} CONNECTION 'host={from}' PUBLICATION replab WITH (copy_data = false{});`{}",
            if *forwards { "" } else { ", origin = none" },
            if *one_way { "" } else { " Then do the reverse" }
        ),
        SubscriptionCommand::Skip { from, to } => {
            format!("on {to}, with the LSN from its log: `ALTER SUBSCRIPTION {from}_to_{to} SKIP (lsn = '...');`")
        }
        SubscriptionCommand::ConflictPolicy(_) => {
            "with a trigger of your own: PostgreSQL has no such setting".to_owned()
        }
        SubscriptionCommand::Ddl(text) => format!("on each primary: `{text}`"),
        SubscriptionCommand::Reconnect | SubscriptionCommand::Leave(_) | SubscriptionCommand::DisableOnError(_) => {
            return None;
        }
    })
}

fn comparison(subject: ComparisonSubject) -> &'static str {
    match subject {
        ComparisonSubject::Reads => "on each server at once: `pgbench --select-only -n -c 2 -T 10`",
        ComparisonSubject::Statements => "in psql: `\\timing on`, and send the rows in each way",
        ComparisonSubject::Wal => "before and after the writes: `SELECT pg_current_wal_lsn();`",
        ComparisonSubject::Rules | ComparisonSubject::Regions => "for each case: `pgbench -c 4 -T 10`",
    }
}

fn cluster(command: &LabCommand) -> Option<String> {
    Some(match command {
        LabCommand::Sql(sql) => format!("on {}: `{}`", sql.node, sql.text),
        LabCommand::Verify => "on each server: `SELECT` the keys that your clients saw committed".to_owned(),
        LabCommand::Discard(node) => format!("on {node}: leave out `pg_dumpall` before you rebuild it"),
        LabCommand::Heartbeat(on) => {
            format!(
                "in your scheduler: {} a job that updates one row",
                if *on { "start" } else { "stop" }
            )
        }
        LabCommand::Reset => return None,
    })
}
