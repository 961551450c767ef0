//! `--schema` of `replab testdb` and `replab exam`. The psql of a node loads the file, so this machine needs none, and it has the server's version.

mod source;

use std::path::{Path, PathBuf};

use crate::app::socket::ShellRequest;
use crate::app::socket_client::open_shell;
use crate::cli::{UsageError, exit};
use crate::model::NodeName;
use crate::pg::sql::DATABASE;
use crate::pg::sql::application::{self, LOAD_OPTIONS, REQUIRE_NO_TRANSACTION};
use crate::runtime::{ShellInput, ShellOutput};
use source::{Content, Script};

/// How psql begins a message about a line of its standard input.
const LINE_PREFIX: &str = "psql:<stdin>:";
const CHUNK_BYTES: usize = 64 << 10;

/// A file that has been read, and can be loaded into a running lab.
#[derive(Debug)]
pub struct Schema {
    path: PathBuf,
    form: Form,
}

#[derive(Debug)]
enum Form {
    Script(Script),
    /// The bytes, and the value of pg_restore's `--format`.
    Archive(Vec<u8>, &'static str),
}

/// Why a schema isn't loaded.
#[derive(Debug, thiserror::Error)]
#[error("{message}")]
pub struct SchemaError {
    /// [`exit::USAGE`] if the file is the cause, [`exit::ENGINE`] if the lab is.
    pub exit_code: u8,
    pub message: String,
}

/// A database of a running lab.
#[derive(Clone, Copy, Debug)]
pub struct Target<'a> {
    pub lab: &'a str,
    /// The servers' version, such as "15.18".
    pub version: &'a str,
    pub node: &'a NodeName,
    pub database: &'a str,
}

struct ProgramOutput {
    succeeded: bool,
    stdout: Vec<u8>,
    stderr: String,
}

impl Schema {
    /// Reads the file and those that it includes, so that a mistake is reported before any server starts.
    pub fn read(path: &Path) -> Result<Self, UsageError> {
        let form = match source::read_content(path).map_err(UsageError)? {
            Content::Sql(sql) => Form::Script(Script::from_sql(path, &sql).map_err(UsageError)?),
            Content::Archive(bytes, format) => Form::Archive(bytes, format),
        };
        Ok(Self { path: path.to_owned(), form })
    }

    /// Loads it as the superuser `postgres`, up to its first error. Roles that it names but doesn't create are created first.
    pub async fn load(&self, target: Target<'_>) -> Result<(), SchemaError> {
        let (file, restored) = (self.path.display(), &mut None);
        let script = match &self.form {
            Form::Script(script) => script,
            Form::Archive(bytes, format) => restored.insert(self.convert_archive(target, bytes, format).await?),
        };
        let roles: String = script.roles.missing().map(|name| application::ensure_role(name)).collect();
        if !roles.is_empty() {
            self.run_own_sql(target, &roles).await?;
        }
        let checks = ["-c", REQUIRE_NO_TRANSACTION, "-c", "\\echo :DBNAME"];
        let output = target.psql(&script.text_for(target.version), &checks).await?;
        let stdout = String::from_utf8_lossy(&output.stdout);
        let message = match last_error(&output.stderr) {
            _ if output.succeeded && stdout.lines().last() == Some(target.database) => return Ok(()),
            _ if output.succeeded => format!(
                "{file}: it connects to another database, and the program uses `{}`. Remove its \\connect, or dump without --create",
                target.database
            ),
            _ if output.stderr.contains(REQUIRE_NO_TRANSACTION) => {
                format!("{file}: it ends inside a transaction. Add COMMIT")
            }
            Some((line, message)) => {
                let is_file_missing = message.lines().count() == 1 && message.contains("No such file");
                let hint = if is_file_missing {
                    "\npsql runs on the server, without your files. Use COPY ... FROM stdin"
                } else {
                    ""
                };
                format!("{}: {message}{hint}", script.locate(line).unwrap_or_else(|| file.to_string()))
            }
            None => format!("{file}: {}", output.stderr.trim()),
        };
        Err(invalid(message))
    }

    /// Loads it into the lab's database on each primary, for the exam's role. Several primaries replicate its tables to each other.
    pub async fn load_for_exam(&self, lab: &str, version: &str, primaries: &[NodeName]) -> Result<(), SchemaError> {
        let targets = || primaries.iter().map(|node| Target { lab, version, node, database: DATABASE });
        for target in targets() {
            self.load(target).await?;
            self.run_own_sql(target, application::GRANT_OWNERS).await?;
        }
        if primaries.len() > 1 {
            for sql in [application::PUBLISH_TABLES, application::REFRESH_SUBSCRIPTIONS] {
                for target in targets() {
                    self.run_own_sql(target, sql).await?;
                }
            }
        }
        Ok(())
    }

    async fn convert_archive(&self, target: Target<'_>, bytes: &[u8], format: &str) -> Result<Script, SchemaError> {
        let output = target.run(&["pg_restore", "--format", format, "--file", "-"], bytes).await?;
        if !output.succeeded {
            let (file, why, version) = (self.path.display(), output.stderr.trim(), target.version);
            let hint = format!("\nThe server has PostgreSQL {version}: choose a newer one with --postgres");
            let hint = if why.contains("unsupported version") { hint.as_str() } else { "" };
            return Err(invalid(format!("{file}: {why}{hint}")));
        }
        // Lines count in the output of this command.
        let name = format!("`pg_restore --file - {}`", self.path.display());
        Script::from_sql(Path::new(&name), &output.stdout).map_err(invalid)
    }

    /// Runs replab's own SQL for this schema. Its line numbers would mean nothing to the user.
    async fn run_own_sql(&self, target: Target<'_>, sql: &str) -> Result<(), SchemaError> {
        let ProgramOutput { succeeded, stderr, .. } = target.psql(sql.as_bytes(), &[]).await?;
        let why = last_error(&stderr).map_or(stderr.trim(), |(_, message)| message.lines().next().unwrap_or_default());
        if succeeded { Ok(()) } else { Err(invalid(format!("{}: {why}", self.path.display()))) }
    }
}

fn invalid(message: String) -> SchemaError {
    SchemaError { exit_code: exit::USAGE, message }
}

/// The line number and the text of psql's last message about its input. Warnings may precede it.
fn last_error(stderr: &str) -> Option<(usize, &str)> {
    let (line, message) = stderr.rsplit_once(LINE_PREFIX)?.1.split_once(':')?;
    Some((line.parse().ok()?, message.trim()))
}

impl Target<'_> {
    async fn psql(self, script: &[u8], more_arguments: &[&str]) -> Result<ProgramOutput, SchemaError> {
        let psql = ["psql", "-Xq", "-v", "ON_ERROR_STOP=1", "-o", "/dev/null", "-d", self.database, "-f", "-"];
        self.run(&[&psql, more_arguments].concat(), script).await
    }

    /// Runs a program on the node, with this standard input.
    async fn run(self, argv: &[&str], stdin: &[u8]) -> Result<ProgramOutput, SchemaError> {
        let failed = |why: String| SchemaError {
            exit_code: exit::ENGINE,
            message: format!("can't run {} on {} to load the schema: {why}", argv[0], self.node),
        };
        let request = ShellRequest {
            node: self.node.clone(),
            argv: argv.iter().map(ToString::to_string).collect(),
            env: [("PGOPTIONS", LOAD_OPTIONS), ("LC_ALL", "C")].map(|(name, value)| (name.into(), value.into())).into(),
            terminal: None,
        };
        let mut shell = open_shell(Some(self.lab), request).await.map_err(|why| failed(why.to_string()))?;
        let input = shell.input.clone();
        let feed = async {
            let chunks = stdin.chunks(CHUNK_BYTES).map(|chunk| ShellInput::Stdin(chunk.to_vec()));
            for next in chunks.chain([ShellInput::End]) {
                // The program may end before its input does.
                drop(input.send(next).await);
            }
            std::future::pending().await
        };
        let collect = async {
            let (mut stdout, mut stderr) = (Vec::new(), Vec::new());
            loop {
                match shell.next_output().await {
                    ShellOutput::Stdout(bytes) => stdout.extend(bytes),
                    ShellOutput::Stderr(bytes) => stderr.extend(bytes),
                    ShellOutput::Lost(why) => return Err(failed(why)),
                    ShellOutput::Exit(code) => {
                        let stderr = String::from_utf8_lossy(&stderr).into_owned();
                        return Ok(ProgramOutput { succeeded: code == 0, stdout, stderr });
                    }
                }
            }
        };
        tokio::select! {
            never = feed => never,
            output = collect => output,
        }
    }
}
