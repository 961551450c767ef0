//! Keeps the servers when replab ends: standbys then follow their upstreams directly, because the relays end with
//! replab.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::{fs, io};

use replab_data::NodeName;
use replab_data::primaries::ResolvedSubscription;
use replab_data::text::shell_quote_if_needed;
use replab_pg::conf::{self, Upstream};
use replab_pg::sql::{self, CONTROL_ROLE, DATABASE};

use crate::compare::cleanup;
use crate::member::standby;
use crate::{Context, Result};

/// Shuts down the lab except for its servers. Returns instructions for connecting to and removing them. The password
/// file is written to `dir`.
pub async fn close_lab_keeping_servers(lab: &Arc<Context>, dir: &Path) -> Result<Vec<String>> {
    // An interrupted experiment could leave a server frozen or stopped.
    let _no_experiment = lab.baseline.lock().await;
    lab.stop_writers().await;

    let nodes = lab.nodes().clone();
    let mut lines = Vec::new();
    for (name, handle) in &nodes {
        if let Some(upstream) = &handle.upstream
            && let Err(why) = repoint_standby_without_relay(lab, name, upstream).await
        {
            lines.push(format!(
                "{name} could not be repointed to {upstream} and will not stream: {why}"
            ));
        }
    }

    for subscription in lab.subscriptions.all() {
        if let Err(why) = repoint_subscription(lab, &subscription).await {
            let ResolvedSubscription {
                publisher, subscriber, ..
            } = subscription;
            lines.push(format!(
                "{subscriber} could not be repointed to {publisher} and will receive no more changes: {why}"
            ));
        }
    }

    lab.shutdown.cancel();
    if let Err(why) = cleanup::undo_pending_comparison(lab).await {
        lines.push(format!("the changes made by `compare` could not be undone: {why}"));
    }

    let passfile = write_passfile(lab, dir)?;
    lines.push(format!("lab {} keeps running without replab; connect with:", lab.id));
    for (name, handle) in &nodes {
        let role = handle
            .upstream
            .as_ref()
            .map_or("no upstream".to_owned(), |up| format!("follows {up}"));
        if let Some(command) = lab.runtime.psql_command(name) {
            lines.push(format!("  {command} {DATABASE}   # {name}, {role}"));
        } else if let Ok(address) = lab.runtime.control_address(name).await {
            let command = psql_command_with_passfile(&lab.runtime.local_psql(), &passfile, address);
            lines.push(format!("  {command} {DATABASE}   # {name}, {role}"));
        }
    }

    lines.push(format!("remove it with: replab clean {}", lab.id));
    lab.runtime.keep_nodes_running_on_drop();
    Ok(lines)
}

fn psql_command_with_passfile(psql: &str, passfile: &Path, address: SocketAddr) -> String {
    let file = shell_quote_if_needed(&passfile.to_string_lossy());
    let host = address.ip();
    let port = address.port();
    format!("PGPASSFILE={file} {psql} -h {host} -p {port} -U {CONTROL_ROLE}")
}

async fn repoint_standby_without_relay(lab: &Context, name: &NodeName, upstream: &NodeName) -> Result<()> {
    let (host, port) = lab.runtime.direct_address(upstream).await?;
    standby::set_primary_conninfo(lab, name, &Upstream { host, port, slot: None })
        .await
        .map(drop)
}

async fn repoint_subscription(lab: &Context, subscription: &ResolvedSubscription) -> Result<()> {
    let ResolvedSubscription {
        plan,
        publisher,
        subscriber,
    } = subscription;
    let (host, port) = lab.runtime.direct_address(publisher).await?;
    let conninfo = conf::subscription_conninfo(&Upstream { host, port, slot: None }, &lab.passfile_path(subscriber));
    let statement = sql::set_subscription_conninfo(&plan.name(), &conninfo);
    lab.control_connection(subscriber)?.execute(&statement).await?;
    Ok(())
}

/// Writes the control role's password to a file that only its owner can read (manual, "The Password File").
fn write_passfile(lab: &Context, dir: &Path) -> io::Result<PathBuf> {
    use std::io::Write;
    use std::os::unix::fs::OpenOptionsExt;

    fs::create_dir_all(dir)?;
    let path = dir.join(format!("{}.pgpass", lab.id));
    let mut file = fs::OpenOptions::new()
        .write(true)
        .create_new(true)
        .mode(0o600)
        .open(&path)?;
    writeln!(file, "127.0.0.1:*:*:{CONTROL_ROLE}:{}", lab.passwords.control.reveal())?;
    Ok(path)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn passfile_path_with_a_space_is_quoted() {
        let passfile = Path::new("/Application Support/a.pgpass");
        assert_eq!(
            psql_command_with_passfile("psql", passfile, SocketAddr::from(([127, 0, 0, 1], 7001))),
            "PGPASSFILE='/Application Support/a.pgpass' psql -h 127.0.0.1 -p 7001 -U replab"
        );
    }
}
