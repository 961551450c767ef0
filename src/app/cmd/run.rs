//! Client programs for a running lab (`replab env`, `run` and `psql`): they get the servers' addresses and the
//! privileges of a lesson.

pub(in crate::app) mod environment;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::os::unix::process::ExitStatusExt as _;
use std::time::Duration;

use color_eyre::eyre::{Result, bail};
use futures_util::future::BoxFuture;
use replab_data::escape_control_chars;
use replab_data::text::shell_quote;
use replab_drive::Endpoint;
use rustix::process::{Pid, Signal, kill_process};
use tokio::process::Command;
use tokio::time::{Instant, sleep};

use crate::app::exam::schema::SchemaError;
use crate::app::print::{print, print_error, print_json, print_message};
use crate::app::signals::{self, ShutdownSignal};
use crate::app::socket::Reply;
use crate::app::socket_client;
use crate::cli::{GlobalOptions, UsageError, exit};

/// Seconds until libpq gives up on a host and tries the next one.
const CONNECT_TIMEOUT_S: &str = "2";

/// The journal may log why a program failed with a delay. Wait until it has had no new entry for this long.
const JOURNAL_QUIET_PERIOD: Duration = Duration::from_millis(1_500);
/// The upper limit of that wait.
const JOURNAL_LIMIT: Duration = Duration::from_secs(6);
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// The libpq environment that finds the primary (https://www.postgresql.org/docs/current/libpq-envars.html), plus one
/// variable per address.
pub(crate) fn libpq_env_variables(
    addresses: &[(Endpoint, SocketAddr)],
    (user, database, passfile): (&str, &str, &str),
) -> Vec<[String; 2]> {
    // The address that always leads to the primary comes first: it is usually the right one.
    let comma_separated = |part: fn(&SocketAddr) -> String| {
        let listed = addresses.iter().filter(|(endpoint, _)| *endpoint != Endpoint::Standby);
        listed.map(|(_, address)| part(address)).collect::<Vec<_>>().join(",")
    };
    let hosts = comma_separated(|address| address.ip().to_string());
    let mut ports = comma_separated(|address| address.port().to_string());

    if let Some(((_, first), rest)) = addresses.split_first()
        && rest.iter().all(|(_, address)| address.port() == first.port())
    {
        // asyncpg reads PGPORT even if the address has a port, and then refuses a list.
        ports = first.port().to_string();
    }

    let primary = addresses.iter().find(|(endpoint, _)| *endpoint == Endpoint::Primary);
    let primary = primary.map_or_else(String::new, |(_, address)| address.to_string());
    let fixed = [
        ("PGHOST", hosts),
        ("PGPORT", ports),
        ("PGUSER", user.to_owned()),
        ("PGDATABASE", database.to_owned()),
        ("PGPASSFILE", passfile.to_owned()),
        ("PGTARGETSESSIONATTRS", "read-write".to_owned()),
        ("PGCONNECT_TIMEOUT", CONNECT_TIMEOUT_S.to_owned()),
        // One address without options: not every driver knows libpq's.
        ("DATABASE_URL", format!("postgresql://{user}@{primary}/{database}")),
    ];
    let per_address = addresses
        .iter()
        .map(|(endpoint, address)| [address_variable(endpoint), address.to_string()]);
    fixed
        .into_iter()
        .map(|(name, value)| [name.to_owned(), value])
        .chain(per_address)
        .collect()
}

/// The name of the variable with this endpoint's address.
pub(crate) fn address_variable(endpoint: &Endpoint) -> String {
    match endpoint {
        Endpoint::Primary => "REPLAB_PRIMARY".to_owned(),
        Endpoint::Standby => "REPLAB_STANDBY".to_owned(),
        Endpoint::Node(node) | Endpoint::From(_, node) => node_variable(node.as_str()),
    }
}

pub(in crate::app) fn node_variable(node: &str) -> String {
    format!("REPLAB_NODE_{}", node.to_uppercase().replace('-', "_"))
}

pub(in crate::app) fn value_of<'a>(variables: &'a [(String, String)], name: &str) -> Option<&'a str> {
    variables
        .iter()
        .find(|(known, _)| known == name)
        .map(|(_, value)| value.as_str())
}

/// Sends a request and turns an error reply into an error.
async fn request_or_fail(lab: Option<&str>, command_text: String) -> Result<Reply> {
    let reply = socket_client::send_command(lab, command_text).await?;
    if let Some(why) = &reply.error {
        bail!(escape_control_chars(why));
    }
    Ok(reply)
}

/// Asks the lab for the names and values of its connection variables, and for the lines of its journal.
pub(in crate::app) async fn variables_and_journal(lab: Option<&str>) -> Result<(Vec<(String, String)>, Vec<String>)> {
    let Reply { journal, rows, .. } = request_or_fail(lab, "env".to_owned()).await?;
    let pair = |row: Vec<String>| <[String; 2]>::try_from(row).ok().map(|[name, value]| (name, value));
    Ok((rows.into_iter().filter_map(pair).collect(), journal))
}

/// `replab env`: prints the variables for a shell to evaluate.
pub(crate) async fn print_env_exports(common: &GlobalOptions, lab: Option<&str>) -> Result<u8> {
    let (variables, _) = match variables_and_journal(lab).await {
        // `eval` runs what is printed. Without a failure the script would continue and reach another server.
        Err(why) if !common.json => {
            print("false\n")?;
            return Err(why);
        }
        answer => answer?,
    };

    if common.json {
        print_json(&BTreeMap::from_iter(variables))?;
    } else {
        let conflicting = environment::conflicting_variables().join(" ");
        let exports: String = variables
            .iter()
            .map(|(name, value)| format!("export {name}={}\n", shell_quote(value)))
            .collect();
        print(&format!("unset {conflicting}\n{exports}"))?;
    }
    Ok(exit::OK)
}

/// `replab run`: runs a program with these variables, then prints the lab's journal of that time.
pub(crate) async fn run(common: &GlobalOptions, lab: Option<&str>, argv: &[String]) -> Result<u8> {
    let (mut variables, before) = variables_and_journal(lab).await?;
    add_password(&mut variables);
    let code = run_program(environment::command(argv, &variables, None)).await?;
    if !common.quiet {
        let meanwhile = journal_since(lab, &before, code != exit::OK).await;
        if !meanwhile.is_empty() {
            print_error(&format!("replab: meanwhile in the lab:\n{meanwhile}"))?;
        }
    }
    Ok(code)
}

/// Runs the command once the lab is ready for it. Resolves to its exit code, to that of a failed preparation, or to
/// that of an earlier signal.
pub(crate) fn run_when_prepared(
    prepared: BoxFuture<'static, Result<Command>>,
    mut signals: ShutdownSignal,
) -> ShutdownSignal {
    Box::pin(async move {
        let prepared = tokio::select! {
            code = &mut signals => return code,
            prepared = prepared => prepared,
        };

        let ran = match prepared {
            Ok(command) => run_program(command).await,
            Err(why) => Err(why),
        };
        let why = match ran {
            Ok(code) => return code,
            Err(why) => why,
        };

        // A lab that didn't start exits with its own error during this delay. A schema error needs no delay.
        let known_code = why.downcast_ref::<SchemaError>().map(SchemaError::exit_code);
        let delay = if known_code.is_some() {
            Duration::ZERO
        } else {
            JOURNAL_LIMIT
        };
        tokio::select! {
            code = signals => code,
            () = sleep(delay) => {
                let _ = print_message(&why.to_string());
                known_code.unwrap_or(exit::ENGINE)
            }
        }
    })
}

/// Some drivers read only a URL: the password goes there, for the program alone. It is never printed.
pub(in crate::app) fn add_password(variables: &mut [(String, String)]) {
    let line = value_of(variables, "PGPASSFILE")
        .and_then(|file| std::fs::read_to_string(file).ok())
        .unwrap_or_default();
    let Some((_, password)) = line.trim().rsplit_once(':') else {
        return;
    };
    for (_, url) in variables.iter_mut().filter(|(name, _)| name.ends_with("DATABASE_URL")) {
        *url = url.replacen('@', &format!(":{password}@"), 1);
    }
}

/// The lines of the lab's journal that follow those in `before`. `wait_for_late_entries` gives the entries that explain
/// a failure time to arrive.
async fn journal_since(lab: Option<&str>, before: &[String], wait_for_late_entries: bool) -> String {
    let started = Instant::now();
    let mut changed_at = Instant::now();
    let mut journal = Vec::new();
    loop {
        // The lab may be gone by now.
        let Ok((_, latest)) = variables_and_journal(lab).await else {
            break;
        };
        if latest.len() != journal.len() || latest.last() != journal.last() {
            journal = latest;
            changed_at = Instant::now();
        }
        if !wait_for_late_entries || changed_at.elapsed() >= JOURNAL_QUIET_PERIOD || started.elapsed() >= JOURNAL_LIMIT
        {
            break;
        }

        sleep(POLL_INTERVAL).await;
    }

    // The journal drops its oldest entries, so look for the last known line instead of counting.
    let known = journal
        .iter()
        .rposition(|line| Some(line) == before.last())
        .map_or(0, |last| last + 1);
    journal
        .iter()
        .skip(known)
        .map(|line| escape_control_chars(line) + "\n")
        .collect()
}

/// `replab psql`: on the primary, or on one node.
pub(crate) async fn run_psql(lab: Option<&str>, node: Option<&str>, arguments: &[String]) -> Result<u8> {
    let (mut variables, _) = variables_and_journal(lab).await?;
    if let Some(node) = node {
        let address = value_of(&variables, &node_variable(node)).map(str::to_owned);
        let Some((host, port)) = address.as_deref().and_then(|at| at.rsplit_once(':')) else {
            bail!(UsageError(format!(
                "the lab has no node {}",
                escape_control_chars(node)
            )));
        };

        variables.extend([
            // Leaving it out isn't enough, because the user's shell has it after `replab env`.
            ("PGTARGETSESSIONATTRS".to_owned(), "any".to_owned()),
            ("PGHOST".to_owned(), host.to_owned()),
            ("PGPORT".to_owned(), port.to_owned()),
        ]);
    }

    // A lab's statements and passwords don't belong in the user's own history.
    variables.push(("PSQL_HISTORY".to_owned(), "/dev/null".to_owned()));
    let argv = [&["psql".to_owned()], arguments].concat();
    run_program(environment::command(&argv, &variables, None)).await
}

/// Runs a program and returns its exit code, or 128 + signal as a shell does. The program handles signals itself.
async fn run_program(mut command: Command) -> Result<u8> {
    // From here on Ctrl-C, which both processes get, ends only the program.
    let mut shutdown = signals::install_shutdown_handlers();
    let mut child = match command.spawn() {
        Ok(child) => child,
        Err(why) => {
            let program = escape_control_chars(&command.as_std().get_program().to_string_lossy());
            print_message(&format!("can't run {program}: {why}"))?;
            return Ok(exit::USAGE);
        }
    };

    loop {
        let code = tokio::select! {
            status = child.wait() => {
                let status = status?;
                let code = status.code().or(status.signal().map(|signal| 128 + signal)).unwrap_or(1);
                return Ok(u8::try_from(code).unwrap_or(u8::MAX));
            }
            code = &mut shutdown => code,
        };

        if code != exit::INTERRUPTED
            && let Some(pid) = child.id().and_then(|pid| Pid::from_raw(pid.cast_signed()))
        {
            let _ = kill_process(pid, Signal::TERM);
        }

        shutdown = signals::install_shutdown_handlers();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn variables_list_primary_first_then_all_nodes() {
        let at = |port: u16| SocketAddr::from(([127, 0, 0, 1], port));
        let node = |name: &str| Endpoint::Node(name.parse().unwrap());
        let all = [
            (Endpoint::Primary, at(1)),
            (Endpoint::Standby, at(2)),
            (node("p"), at(3)),
            (node("s1"), at(4)),
        ];
        let vars = libpq_env_variables(&all, ("me", "lab", "/x/pass"));
        let value = |name: &str| {
            vars.iter()
                .find(|[known, _]| known == name)
                .map(|[_, value]| value.as_str())
        };

        assert_eq!(
            (value("PGHOST"), value("PGPORT")),
            (Some("127.0.0.1,127.0.0.1,127.0.0.1"), Some("1,3,4"))
        );
        assert_eq!(
            (value("REPLAB_PRIMARY"), value("REPLAB_NODE_S1")),
            (Some("127.0.0.1:1"), Some("127.0.0.1:4"))
        );
        assert_eq!(value("DATABASE_URL"), Some("postgresql://me@127.0.0.1:1/lab"));
        let same = all.map(|(endpoint, _)| (endpoint, at(5)));
        let vars = libpq_env_variables(&same, ("me", "lab", "/x/pass"));
        assert!(vars.contains(&["PGPORT".to_owned(), "5".to_owned()]), "{vars:?}");
    }
}
