//! `replab testdb`: a temporary cluster for a test suite, with an empty database and its superuser.

pub(crate) mod args;

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;

use color_eyre::eyre::Result;
use replab_data::NodeName;
use replab_data::nodes::topology::Topology;
use replab_data::sync_rule::SyncRule;
use replab_data::text::joined;
use replab_drive::{Context, Endpoint};
use replab_pg::sql::application::{SUPERUSER, TEST_DATABASE};

use crate::app::cmd::run::{self, environment};
use crate::app::exam::schema::{Schema, SchemaError, Target};
use crate::app::headless::RunMode;
use crate::app::print::print_message;
use crate::app::setup::RuntimeInfo;
use crate::app::signals::ShutdownSignal;
use crate::app::socket_client::LAB_VARIABLE;
use crate::app::{LabSpec, Purpose, open_and_run_lab};
use crate::cli::{GlobalOptions, TestdbArgs};

/// PostgreSQL's default date style, and no waiting for the disk: the data is thrown away. `--set` overrides both.
const SETTINGS: [(&str, &str); 2] = [("datestyle", "iso, mdy"), ("fsync", "off")];

/// A command that waits for its cluster.
pub(crate) struct TestRun {
    argv: Vec<String>,
    schema: Option<Schema>,
}

/// Runs the command, and returns its exit code.
pub(crate) async fn run(common: &GlobalOptions, TestdbArgs { schema, standbys, argv }: TestdbArgs) -> Result<u8> {
    let schema = schema.as_deref().map(Schema::read).transpose()?;

    let is_set = |name: &str| {
        common
            .settings
            .iter()
            .any(|(given, _)| given.eq_ignore_ascii_case(name))
    };
    let settings = SETTINGS.into_iter().filter(|(name, _)| !is_set(name));
    let settings = settings
        .map(|(name, value)| (name.to_owned(), value.to_owned()))
        .collect();
    let topology = Topology {
        settings,
        test_database: true,
        ..Topology::primary_with_standbys(standbys)
    };

    if let Some(warning) = describe_unmet_rule(&common.settings, &topology) {
        print_message(&warning)?;
    }

    let mut spec = LabSpec::for_program(topology, Purpose::Test(Box::new(TestRun { argv, schema })));
    spec.needs.prefers_processes = true;
    let (code, _) = open_and_run_lab(common, spec, &RunMode::silent()).await?;
    Ok(code)
}

/// A warning if `--set` has a synchronous rule that needs more standbys than the cluster has of that name.
fn describe_unmet_rule(settings: &[(String, String)], topology: &Topology) -> Option<String> {
    let (_, value) = settings
        .iter()
        .rfind(|(name, _)| name.eq_ignore_ascii_case("synchronous_standby_names"))?;
    let rule = SyncRule::from_setting(value)?;
    let standbys = || topology.nodes.iter().filter(|node| node.upstream.is_some());
    let listed = standbys()
        .filter(|node| rule.matches_standby(node.name.as_str()))
        .count();
    if listed >= rule.required_confirmations() as usize {
        return None;
    }

    let names = joined(standbys().map(|node| &node.name), ", ");
    Some(format!(
        "warning: synchronous commits will hang, because synchronous_standby_names needs standbys that this cluster doesn't \
         have. Its standbys are: {}. --standbys N adds s1, s2 and so on",
        if names.is_empty() { "none" } else { &names }
    ))
}

impl TestRun {
    /// Loads the schema and runs the command. Resolves to its exit code, or to that of a signal received before it
    /// started.
    pub(in crate::app) fn start(
        self,
        lab: Arc<Context>,
        info: &RuntimeInfo,
        primary: NodeName,
        signals: ShutdownSignal,
    ) -> ShutdownSignal {
        let server_bin_dir = (info.kind == "process").then(|| PathBuf::from(&info.source));
        let prepared = async move {
            // The lab answers once its servers run.
            let (mut variables, _) = run::variables_and_journal(Some(&lab.id)).await?;
            if let Some(schema) = self.schema {
                let target = Target {
                    lab: &lab.id,
                    version: &lab.runtime.postgres_version(),
                    node: &primary,
                    database: TEST_DATABASE,
                };
                schema.load(target).await?;
            }

            let replayed = replab_drive::wait_for_standbys_to_replay(&lab, &primary).await;
            replayed.map_err(|why| SchemaError::Lab(why.to_string()))?;

            run::add_password(&mut variables);
            variables.extend(environment::user_options());
            variables.extend([
                ("PGPASSWORD".to_owned(), lab.passwords.lesson.reveal().to_owned()),
                // Go's lib/pq requires TLS by default.
                (
                    "PGSSLMODE".to_owned(),
                    environment::usable_ssl_mode().unwrap_or_else(|| "disable".to_owned()),
                ),
            ]);
            let mut command = environment::command(&self.argv, &variables, server_bin_dir.as_deref());

            // `read-write` would make libpq refuse the standby.
            command.env_remove("PGTARGETSESSIONATTRS");
            environment::append_replab_to_path(&mut command);
            Ok(command)
        };
        run::run_when_prepared(Box::pin(prepared), signals)
    }
}

/// The variables of a test database, without its password. Each names one address, because many drivers take no list.
pub(crate) fn env_variables(all: &[(Endpoint, SocketAddr)], lab: &str, passfile: &str) -> Vec<[String; 2]> {
    let address = |wanted: Endpoint| all.iter().find(|(endpoint, _)| *endpoint == wanted).map(|(_, at)| *at);
    let Some(primary) = address(Endpoint::Primary) else {
        return Vec::new();
    };

    let nodes = all.iter().filter(|(endpoint, _)| matches!(endpoint, Endpoint::Node(_)));
    let standby = match address(Endpoint::Standby) {
        Some(standby) if nodes.clone().count() > 1 => standby,
        _ => primary,
    };
    let hosts: Vec<String> = nodes.clone().map(|(_, at)| at.to_string()).collect();

    let url = |at: SocketAddr| format!("postgresql://{SUPERUSER}@{at}/{TEST_DATABASE}");
    let fixed = [
        ("PGHOST", primary.ip().to_string()),
        ("PGPORT", primary.port().to_string()),
        ("PGUSER", SUPERUSER.to_owned()),
        ("PGDATABASE", TEST_DATABASE.to_owned()),
        ("PGPASSFILE", passfile.to_owned()),
        ("DATABASE_URL", url(primary)),
        ("REPLICA_DATABASE_URL", url(standby)),
        ("REPLAB_PRIMARY", primary.to_string()),
        ("REPLAB_STANDBY", standby.to_string()),
        ("REPLAB_HOSTS", hosts.join(",")),
        (LAB_VARIABLE, lab.to_owned()),
    ];
    let nodes = nodes.map(|(endpoint, at)| [run::address_variable(endpoint), at.to_string()]);
    fixed
        .into_iter()
        .map(|(name, value)| [name.to_owned(), value])
        .chain(nodes)
        .collect()
}
