//! Edits a node's file with the user's own editor, on a copy: an image may have no editor.

use std::path::Path;

use color_eyre::eyre::{Result, WrapErr as _, bail};
use replab_data::{NodeName, escape_control_chars};
use replab_runtime::install::find_in_path;
use replab_runtime::{ShellInput, ShellOutput};
use tokio::process::Command;

use crate::app::socket::ShellRequest;
use crate::app::socket_client::open_shell;
use crate::cli::UsageError;

/// Prints file `$1`; nothing if it can be created. A relative path starts at the data directory.
const READ: &str = r#"case $1 in /*) ;; *) cd "$PGDATA" || exit ;; esac
if [ -e "$1" ]; then cat -- "$1"; else ls -d -- "$(dirname -- "$1")/" >/dev/null; fi"#;
/// Writes standard input to file `$1`, but only if all its `$2` bytes have arrived.
const WRITE: &str = r#"case $1 in /*) ;; *) cd "$PGDATA" || exit ;; esac
new=$HOME/.edit.$$; trap 'rm -f "$new"' EXIT
cat >"$new" && [ $(wc -c <"$new") = "$2" ] && cat "$new" >"$1""#;

/// The editors for a user who hasn't chosen one, the easiest first: the program, and the command that starts it.
/// nano lists its keys itself. vim shows them in its status line. A plain vi has none, so they are printed beforehand.
const DEFAULT_EDITORS: [(&str, &str); 3] = [
    ("nano", "nano"),
    (
        "vim",
        r#"vim -c 'set laststatus=2' -c "let &statusline = '$REPLAB_VI_KEYS'""#,
    ),
    (
        "vi",
        r#"printf '%s\nPress Enter to open vi. ' "$REPLAB_VI_KEYS"; read -r _; vi"#,
    ),
];
const VI_KEYS: &str = "i starts typing | Esc :wq Enter saves and quits | Esc :q! Enter discards";

pub(super) struct Editor {
    pub lab: Option<String>,
    node: NodeName,
    /// Marks the requests of the shell's command `edit`. It is random, so that no file or query result in the output is
    /// taken for one.
    token: String,
}

impl Editor {
    pub(super) fn new(lab: Option<String>, node: NodeName) -> Self {
        Self {
            lab,
            node,
            token: format!("replab-edit-{:016x}", fastrand::u64(..)),
        }
    }

    /// The variable that `edit` needs.
    pub(super) fn variable(&self) -> (String, String) {
        ("REPLAB_EDIT".to_owned(), self.token.clone())
    }

    /// The output before a request of `edit`, and the file that it names.
    pub(super) fn find_request<'a>(&self, output: &'a [u8]) -> Option<(&'a [u8], String)> {
        let start = format!("\x1b]{};", self.token).into_bytes();
        let at = output.windows(start.len()).position(|window| window == start)?;
        let file = output[at + start.len()..].split(|byte| *byte == b'\x07').next()?;
        Some((&output[..at], String::from_utf8_lossy(file).into_owned()))
    }

    /// Runs the editor on a copy of the file, and writes that back if it has changed.
    pub(super) async fn edit(&self, file: &str) -> Result<()> {
        let before = self.run_on_node(READ, file, Vec::new()).await?;
        let dir = tempfile::Builder::new().prefix("replab-edit-").tempdir()?;
        std::fs::set_permissions(dir.path(), std::os::unix::fs::PermissionsExt::from_mode(0o700))?;
        let copy = dir.path().join(Path::new(file).file_name().unwrap_or("file".as_ref()));
        std::fs::write(&copy, &before)?;

        let (editor, command) = choose_editor()?;
        let status = editor_process(&command, &copy).status().await?;

        if !status.success() {
            bail!(UsageError(format!(
                "{} failed ({status}); the file is unchanged",
                escape_control_chars(&editor)
            )));
        }

        let after = std::fs::read(&copy)?;
        if after == before {
            return Ok(());
        }

        self.run_on_node(WRITE, file, after)
            .await
            .wrap_err_with(|| format!("your version is kept in {}", dir.keep().display()))?;
        Ok(())
    }

    /// Runs a script with the file and the length of its input as arguments. Returns its output.
    async fn run_on_node(&self, script: &str, file: &str, stdin: Vec<u8>) -> Result<Vec<u8>> {
        let argv = ["sh", "-c", script, "sh", file, &stdin.len().to_string()]
            .map(str::to_owned)
            .to_vec();
        let request = ShellRequest {
            node: self.node.clone(),
            argv,
            env: Vec::new(),
            terminal: None,
            pane: None,
        };
        let mut shell = open_shell(self.lab.as_deref(), request).await?;
        for input in [ShellInput::Stdin(stdin), ShellInput::End] {
            let _ = shell.input.send(input).await;
        }

        let mut stdout = Vec::new();
        let mut stderr = Vec::new();
        loop {
            match shell.next_output().await {
                ShellOutput::Stdout(bytes) => stdout.extend(bytes),
                ShellOutput::Stderr(bytes) => stderr.extend(bytes),
                ShellOutput::Exit(0) => return Ok(stdout),
                ShellOutput::Exit(_) => {
                    let why = format!(
                        "can't edit {file} on {}: {}",
                        self.node,
                        String::from_utf8_lossy(&stderr).trim()
                    );
                    bail!(UsageError(escape_control_chars(&why)));
                }
                ShellOutput::Lost(why) => bail!(escape_control_chars(&why)),
            }
        }
    }
}

/// The editor's name, and the command that starts it.
fn choose_editor() -> Result<(String, String), UsageError> {
    let named = ["VISUAL", "EDITOR"]
        .into_iter()
        .filter_map(|name| std::env::var(name).ok())
        .find(|v| !v.is_empty());
    if let Some(editor) = named {
        return Ok((editor.clone(), editor));
    }

    for (program, command) in DEFAULT_EDITORS {
        if find_in_path(program).is_some() {
            return Ok((program.to_owned(), command.to_owned()));
        }
    }
    Err(UsageError("neither nano nor vi is installed: set EDITOR".to_owned()))
}

/// The editor runs through a shell, as in git, because its command may have arguments.
fn editor_process(command: &str, file: &Path) -> Command {
    let mut process = Command::new("sh");
    process.args(["-c", &format!("{command} \"$1\""), "sh"]).arg(file);
    process.env("REPLAB_VI_KEYS", VI_KEYS);
    process
}

#[cfg(test)]
mod tests {
    use std::process::Stdio;

    use super::*;

    #[test]
    fn vi_and_vim_come_with_their_keys() {
        for (program, command) in DEFAULT_EDITORS {
            let mocked = format!("{program}() {{ echo \"$@\"; }}; {command}");
            let mut process = editor_process(&mocked, Path::new("my file"));
            let output = process.as_std_mut().stdin(Stdio::null()).output().unwrap();

            let printed = String::from_utf8(output.stdout).unwrap();
            assert_eq!(printed.contains(VI_KEYS), program != "nano", "{printed}");
            assert!(printed.ends_with("my file\n"), "{printed}");
        }
    }
}
