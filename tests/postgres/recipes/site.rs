//! Keeps a shell with plain servers running, so that a test can mix scripts with the after-check.

use std::io::{BufRead as _, BufReader, Write as _};
use std::process::{Child, ChildStdout, Command, Stdio};

use replab_data::text::shell_quote;

use crate::after_check::Servers;

/// Runs each line of its input in a subshell, and prints the output, and then a line with the exit code.
const SERVE: &str = r#"
build_fixture </dev/null >&2
set +e
while IFS= read -r request; do
    (set -e; eval "$(printf %b "$request")") </dev/null >output 2>&1
    code=$?
    printf '%s\nexit code %s\n' "$(cat output)" $code
    rm output
done
exit $code
"#;

/// The servers are removed when this is dropped.
pub(super) struct Site {
    shell: Child,
    output: BufReader<ChildStdout>,
}

impl Site {
    /// `fixture` must define the functions `build_fixture` and `query`.
    pub fn start(mut command: Command, fixture: &str) -> Self {
        command.args(["-c", &super::script_with_recipes(&format!("{fixture}{SERVE}"))]);
        let mut shell = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
        let output = BufReader::new(shell.stdout.take().unwrap());
        Self { shell, output }
    }

    /// The output of a script that must succeed.
    pub fn run(&mut self, script: &str) -> String {
        let output = self
            .try_run(script)
            .unwrap_or_else(|output| panic!("{script}\n{output}"));
        println!("{script}\n{output}");
        output
    }

    pub fn try_run(&mut self, script: &str) -> Result<String, String> {
        let request = script.replace('\\', r"\\").replace('\n', r"\n");
        writeln!(self.shell.stdin.as_mut().unwrap(), "{request}").unwrap();

        let mut lines = Vec::new();
        for line in (&mut self.output).lines().map(Result::unwrap) {
            match line.strip_prefix("exit code ") {
                Some("0") => return Ok(lines.join("\n")),
                Some(_) => return Err(lines.join("\n")),
                None => lines.push(line),
            }
        }
        panic!("the shell has ended");
    }
}

impl Servers for Site {
    async fn query(&mut self, server: &str, sql: &str) -> Result<String, String> {
        self.try_run(&format!("query {server} {}", shell_quote(sql)))
    }
}

impl Drop for Site {
    fn drop(&mut self) {
        // This closes the shell's input first.
        self.shell.wait().ok();
    }
}
