//! The lab's passwords: which to log in with, and how to keep them out of logs.

use replab_data::{NodeName, passwords};
use replab_pg::conf::PASSFILE;
use replab_pg::console::Privileges;
use replab_pg::secret::{Passwords, Secret};
use replab_runtime::NodePath;

use crate::Context;

impl Context {
    /// All passwords of this lab.
    pub fn secrets(&self) -> [&Secret; 5] {
        let Passwords {
            control,
            writer,
            replication,
            lesson,
        } = &self.passwords;
        [control, writer, replication, lesson, &self.key.secret]
    }

    /// A line of a log without the lab's passwords, and without those in connection strings.
    pub(super) fn without_secrets(&self, line: &str) -> String {
        let mut line = passwords::without_passwords(line);
        for secret in self.secrets() {
            line = line.replace(secret.reveal(), passwords::HIDDEN);
        }
        line
    }

    /// The passwords that may be valid on a server of this lab, in the order to try them.
    pub(super) fn control_passwords(&self) -> Vec<Secret> {
        vec![self.passwords.control.clone(), self.key.secret.clone()]
    }

    /// The same passwords, in the order to try them on a copy of the template that has not run yet. Each refused log-in
    /// costs time and a line in the server's log.
    pub(super) fn template_passwords(&self) -> Vec<Secret> {
        vec![self.key.secret.clone(), self.passwords.control.clone()]
    }

    pub(super) fn sql_privileges(&self, is_lesson: bool) -> Privileges<'_> {
        if is_lesson {
            Privileges::Lesson(&self.passwords.lesson)
        } else {
            Privileges::Owner
        }
    }

    /// The path of a node's password file, as its server sees it.
    pub(super) fn passfile_path(&self, node: &NodeName) -> String {
        self.runtime
            .server_side_path(node, &NodePath::Private(PASSFILE.to_owned()))
    }
}
