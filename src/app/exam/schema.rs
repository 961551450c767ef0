//! `--schema` of `replab testdb` and `replab exam`. The psql of a node loads the file, so this machine needs none, and
//! it has the server's version.

mod input;
mod source;

use std::io::BufRead as _;
use std::path::{Path, PathBuf};

use input::Content;
use replab_data::NodeName;
use replab_pg::sql::DATABASE;
use replab_pg::sql::application::{self, LOAD_OPTIONS, REQUIRE_NO_TRANSACTION};
use replab_runtime::{ShellInput, ShellOutput};
use source::Script;
use tokio::sync::mpsc;

use crate::app::print::print_message;
use crate::app::socket::ShellRequest;
use crate::app::socket_client::open_shell;
use crate::cli::{UsageError, exit};

/// How psql begins a message about a line of its standard input.
const LINE_PREFIX: &str = "psql:<stdin>:";
const CHUNK_BYTES: usize = 64 << 10;
/// For `sh`: pipes the archive on standard input, of the format `$0`, into the command `$@`. A pipeline has only the
/// exit code of its last command.
const RESTORE_INTO: &str =
    r#"{ pg_restore --format "$0" --file - || echo "pg_restore: error: exit code $?" >&2; } | "$@""#;
const RESTORE_ERROR: &str = "pg_restore: error: ";
/// What pg_restore says about a truncated archive.
const ENDS_EARLY: [&str; 4] = [
    "end of file",
    "incomplete tar header",
    "could not find header",
    "input file is too short",
];

/// A file that has been validated, and can be loaded into a running lab. It is read again for that, and never held in
/// memory.
#[derive(Debug)]
pub(crate) struct Schema {
    path: PathBuf,
    form: Form,
}

#[derive(Debug)]
enum Form {
    Script(Script),
    /// With the value of pg_restore's `--format`.
    Archive(&'static str),
}

/// Why a schema isn't loaded.
#[derive(Debug, thiserror::Error)]
pub(crate) enum SchemaError {
    /// The file is the cause.
    #[error("{0}")]
    File(String),
    /// The lab is the cause.
    #[error("{0}")]
    Lab(String),
}

impl SchemaError {
    pub(crate) fn exit_code(&self) -> u8 {
        match self {
            Self::File(_) => exit::USAGE,
            Self::Lab(_) => exit::ENGINE,
        }
    }
}

/// A database of a running lab.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Target<'a> {
    pub lab: &'a str,
    /// The servers' version, such as "15.18".
    pub version: &'a str,
    pub node: &'a NodeName,
    pub database: &'a str,
}

/// The standard input of a program on a node.
enum Stdin {
    Sql(String),
    /// A script as psql needs it, or an archive as it is.
    File(PathBuf),
}

struct ProgramOutput {
    succeeded: bool,
    stdout: Vec<u8>,
    stderr: String,
}

impl Schema {
    /// Reads the file and those that it includes, so that an error is reported before any server starts. Prints
    /// a warning for each that is empty or may be incomplete.
    pub(crate) fn read(path: &Path) -> color_eyre::Result<Self> {
        let unreadable = |error| UsageError(input::describe_read_error(path, &error));
        let form = match input::open(path).map_err(unreadable)? {
            Content::Sql(lines) => {
                let script = Script::scan(path, lines).map_err(UsageError)?;
                for warning in &script.warnings {
                    print_message(&format!("warning: {warning}"))?;
                }
                Form::Script(script)
            }
            Content::Archive(stream, format) => {
                if format == "tar" {
                    input::validate_tar(stream).map_err(unreadable)?;
                }
                Form::Archive(format)
            }
        };

        Ok(Self {
            path: path.to_owned(),
            form,
        })
    }

    /// Loads it as the superuser `postgres`, up to its first error. Roles that it names but doesn't create are created
    /// first.
    pub(crate) async fn load(&self, target: Target<'_>) -> Result<(), SchemaError> {
        let file = self.path.display();
        let (script, mut argv) = match &self.form {
            Form::Script(script) => (script.clone(), Vec::new()),
            Form::Archive(format) => (
                self.scan_archive(target, format).await?,
                vec!["sh", "-c", RESTORE_INTO, format],
            ),
        };

        let roles: String = script
            .roles
            .missing()
            .map(|name| application::ensure_role(name))
            .collect();
        if !roles.is_empty() {
            self.run_own_sql(target, &roles).await?;
        }

        argv.extend(target.psql_argv());
        argv.extend(["-c", REQUIRE_NO_TRANSACTION, "-c", "\\echo :DBNAME"]);
        let output = target.run(&argv, Stdin::File(self.path.clone())).await?;

        // pg_restore also fails when psql has stopped, and no longer reads from it.
        let ends_early = ENDS_EARLY.iter().any(|words| output.stderr.contains(words));
        if output.stderr.contains(RESTORE_ERROR) && (output.succeeded || ends_early) {
            return Err(self.explain_restore_error(target, &output.stderr));
        }

        if !output.succeeded {
            return Err(self.explain_psql_error(&script, &output.stderr));
        }

        // psql's last line of output is the database that it is connected to at the end.
        if String::from_utf8_lossy(&output.stdout).lines().last() != Some(target.database) {
            return Err(SchemaError::File(format!(
                "{file}: it connects to another database, but the program uses `{}`. Remove its \\connect, or \
                 dump without --create",
                target.database
            )));
        }
        Ok(())
    }

    fn explain_psql_error(&self, script: &Script, stderr: &str) -> SchemaError {
        let file = self.path.display();
        if stderr.contains(REQUIRE_NO_TRANSACTION) {
            return SchemaError::File(format!("{file}: it ends inside a transaction. Add COMMIT"));
        }
        let Some((line, message)) = last_error(stderr) else {
            return SchemaError::File(format!("{file}: {}", stderr.trim()));
        };

        let is_file_missing = message.lines().count() == 1 && message.contains("No such file");
        let hint = if is_file_missing {
            "\npsql runs on the server and can't read your files. Use COPY ... FROM stdin"
        } else {
            ""
        };
        let position = script.locate(line).unwrap_or_else(|| file.to_string());
        SchemaError::File(format!("{position}: {message}{hint}"))
    }

    /// Loads it into the lab's database on each primary, for the exam's role. Several primaries replicate its tables to
    /// each other.
    pub(crate) async fn load_for_exam(
        &self,
        lab: &str,
        version: &str,
        primaries: &[NodeName],
    ) -> Result<(), SchemaError> {
        let targets = || {
            primaries.iter().map(|node| Target {
                lab,
                version,
                node,
                database: DATABASE,
            })
        };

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

    /// Finds the roles of an archive. Its definitions are enough for that.
    async fn scan_archive(&self, target: Target<'_>, format: &str) -> Result<Script, SchemaError> {
        let argv = ["pg_restore", "--format", format, "--schema-only", "--file", "-"];
        let output = target.run(&argv, Stdin::File(self.path.clone())).await?;
        if !output.succeeded {
            return Err(self.explain_restore_error(target, &output.stderr));
        }

        // The line numbers in errors refer to the output of this command.
        Ok(Script::of_archive(
            format!("`pg_restore --file - {}`", self.path.display()),
            &output.stdout,
        ))
    }

    fn explain_restore_error(&self, target: Target<'_>, stderr: &str) -> SchemaError {
        let why = stderr
            .lines()
            .find(|line| line.starts_with(RESTORE_ERROR))
            .unwrap_or(stderr.trim());
        let hint = if why.contains("unsupported version") {
            format!(
                "\nThe server has PostgreSQL {}: choose a newer one with --postgres",
                target.version
            )
        } else if ENDS_EARLY.iter().any(|words| why.contains(words)) {
            "\nThe file ends early. Copy it again".to_owned()
        } else {
            String::new()
        };
        SchemaError::File(format!("{}: {why}{hint}", self.path.display()))
    }

    /// Runs replab's own SQL for this schema. Its line numbers would mean nothing to the user.
    async fn run_own_sql(&self, target: Target<'_>, sql: &str) -> Result<(), SchemaError> {
        let ProgramOutput { succeeded, stderr, .. } =
            target.run(&target.psql_argv(), Stdin::Sql(sql.to_owned())).await?;
        if succeeded {
            return Ok(());
        }

        let why = match last_error(&stderr) {
            Some((_, message)) => message.lines().next().unwrap_or_default(),
            None => stderr.trim(),
        };
        Err(SchemaError::File(format!("{}: {why}", self.path.display())))
    }
}

/// The line number and the text of psql's last message about its input. Warnings may precede it.
fn last_error(stderr: &str) -> Option<(usize, &str)> {
    let (line, message) = stderr.rsplit_once(LINE_PREFIX)?.1.split_once(':')?;
    Some((line.parse().ok()?, message.trim()))
}

impl Stdin {
    /// Sends itself, for a server of this version, until the program stops reading. It blocks. The error says why the
    /// file can't be read.
    fn send(self, version: &str, to_program: &mpsc::Sender<ShellInput>) -> Result<(), String> {
        let mut send_bytes = |bytes: &[u8]| {
            for chunk in bytes.chunks(CHUNK_BYTES) {
                if to_program.blocking_send(ShellInput::Stdin(chunk.to_vec())).is_err() {
                    return Err("the program has ended".to_owned());
                }
            }
            Ok(())
        };

        let sent = match self {
            Self::Sql(sql) => send_bytes(sql.as_bytes()),
            Self::File(path) => send_file(&path, version, &mut send_bytes),
        };

        // The program may end before its input does. Its own output then says why.
        if to_program.is_closed() {
            return Ok(());
        }

        sent?;
        let _ = to_program.blocking_send(ShellInput::End);
        Ok(())
    }
}

fn send_file(path: &Path, version: &str, output: source::Output<'_>) -> Result<(), String> {
    let failed = |error: std::io::Error| input::describe_read_error(path, &error);
    match input::open(path).map_err(failed)? {
        Content::Sql(lines) => {
            Script::write(path, lines, version, output)?;
            Ok(())
        }
        Content::Archive(mut stream, _) => loop {
            let bytes = stream.fill_buf().map_err(failed)?;
            if bytes.is_empty() {
                return Ok(());
            }
            output(bytes)?;
            let length = bytes.len();
            stream.consume(length);
        },
    }
}

impl<'a> Target<'a> {
    /// A psql that runs its standard input.
    fn psql_argv(self) -> [&'a str; 10] {
        [
            "psql",
            "-Xq",
            "-v",
            "ON_ERROR_STOP=1",
            "-o",
            "/dev/null",
            "-d",
            self.database,
            "-f",
            "-",
        ]
    }

    /// Runs a program on the node, with this standard input.
    async fn run(self, argv: &[&str], stdin: Stdin) -> Result<ProgramOutput, SchemaError> {
        let failed = |why: String| {
            SchemaError::Lab(format!(
                "can't run {} on {} to load the schema: {why}",
                argv[0], self.node
            ))
        };
        let request = ShellRequest {
            node: self.node.clone(),
            argv: argv.iter().map(ToString::to_string).collect(),
            env: [("PGOPTIONS", LOAD_OPTIONS), ("LC_ALL", "C")]
                .map(|(name, value)| (name.into(), value.into()))
                .into(),
            terminal: None,
            pane: None,
        };
        let mut shell = open_shell(Some(self.lab), request)
            .await
            .map_err(|why| failed(why.to_string()))?;

        let to_program = shell.input.clone();
        let version = self.version.to_owned();
        let feed = async {
            match tokio::task::spawn_blocking(move || stdin.send(&version, &to_program)).await {
                Ok(Ok(())) => std::future::pending().await,
                Ok(Err(why)) => SchemaError::File(why),
                Err(why) => failed(why.to_string()),
            }
        };

        let collect = async {
            let mut stdout = Vec::new();
            let mut stderr = Vec::new();
            loop {
                match shell.next_output().await {
                    ShellOutput::Stdout(bytes) => stdout.extend(bytes),
                    ShellOutput::Stderr(bytes) => stderr.extend(bytes),
                    ShellOutput::Lost(why) => return Err(failed(why)),
                    ShellOutput::Exit(code) => {
                        let stderr = String::from_utf8_lossy(&stderr).into_owned();
                        return Ok(ProgramOutput {
                            succeeded: code == 0,
                            stdout,
                            stderr,
                        });
                    }
                }
            }
        };

        tokio::select! {
            error = feed => Err(error),
            output = collect => output,
        }
    }
}
