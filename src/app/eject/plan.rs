//! A cluster as plain files that run without replab: for Docker Compose, with short scripts that say what they do.

use replab_cluster::nodes::snapshot::ClusterSnapshot;
use replab_data::NodeName;
use replab_data::nodes::limits::ORIGINS;
use replab_data::nodes::topology::{NodePlan, Topology};
use replab_data::text::quote_conf_value;

mod readme;

/// The first node's port on this machine; each other node has the next one.
const PORT: usize = 15_432;
/// PostgreSQL's defaults for the limits of [`Topology::required_limits`], in its order.
const DEFAULT_LIMITS: [u64; 5] = [10, 10, 10, 4, 8];
/// Added to each limit: base backups and first copies of tables need senders, slots and workers, too.
const SPARE: u64 = 2;
/// Accepts an identical file, which another server or an interrupted attempt has left. A segment gets its name only
/// when it is on disk.
const ARCHIVE_COMMAND: &str =
    "f=/store/wal/%f; if test -f $f; then cmp %p $f; else cp %p $f.$NAME && sync $f.$NAME && mv $f.$NAME $f; fi";

/// A file to write.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct EjectedFile {
    /// Its path in the output directory.
    pub path: String,
    pub text: String,
    /// Its mode, as for `chmod`.
    pub mode: u32,
}

/// The input from which the files are generated.
#[derive(Clone, Copy, Debug)]
pub(super) struct EjectPlan<'a> {
    /// The cluster, its rules and the settings of single nodes.
    pub cluster: &'a ClusterSnapshot,
    /// The project's name in Docker Compose. Another cluster needs another one: its volumes have other passwords.
    pub project: &'a str,
    /// PostgreSQL's major version.
    pub major: u32,
    /// The passwords of the superuser and of the role for replication.
    pub passwords: [&'a str; 2],
    pub image: &'a str,
}

impl EjectPlan<'_> {
    fn topology(&self) -> &Topology {
        &self.cluster.topology
    }

    fn has_subscriptions(&self) -> bool {
        !self.topology().subscriptions.is_empty()
    }

    fn has_archive(&self) -> bool {
        !self.topology().archive.is_off()
    }

    fn first_primary(&self) -> &str {
        self.topology().primary().map_or("p", NodeName::as_str)
    }

    /// Where the image expects a volume. Unless one is mounted there, Docker creates another for each container, and
    /// `down` leaves it behind. The data is in a directory below it, which a finished base backup can replace.
    fn volume_path(&self) -> &'static str {
        if self.major >= 18 {
            "/var/lib/postgresql"
        } else {
            "/var/lib/postgresql/data"
        }
    }

    fn restored_copy_port(&self) -> usize {
        PORT + self.topology().nodes.len()
    }

    pub(super) fn files(&self) -> Vec<EjectedFile> {
        let file = |path: &str, mode, text: String| EjectedFile {
            path: path.to_owned(),
            text,
            mode,
        };

        let [superuser, replication] = self.passwords;
        let secrets = format!(
            "COMPOSE_PROJECT_NAME={}\nPOSTGRES_PASSWORD={superuser}\nREPLICATION_PASSWORD={replication}\n",
            self.project
        );

        let mut files = vec![
            file("compose.yaml", 0o644, self.render_compose_file()),
            file(".env", 0o600, secrets),
            file(
                "primary.sh",
                0o755,
                include_str!("../../../assets/eject/primary.sh").to_owned(),
            ),
            file(
                "start.sh",
                0o755,
                include_str!("../../../assets/eject/start.sh").to_owned(),
            ),
            file(
                "health.sh",
                0o755,
                include_str!("../../../assets/eject/health.sh").to_owned(),
            ),
            file("README.md", 0o644, self.render_readme()),
        ];

        for node in &self.topology().nodes {
            files.push(file(
                &format!("{}.conf", node.name),
                0o644,
                self.render_node_settings(node),
            ));
        }

        if self.has_subscriptions() {
            files.push(file("subscribe.sh", 0o755, self.render_subscribe_script()));
        }

        if self.has_archive() {
            files.push(file(
                "restore.sh",
                0o755,
                include_str!("../../../assets/eject/restore.sh").to_owned(),
            ));
        }
        files
    }

    fn render_node_settings(&self, node: &NodePlan) -> String {
        let mut text = format!(
            "# The settings of {}. After a change, run `docker compose restart`.\n",
            node.name
        );
        if let Some(upstream) = &node.upstream {
            text += &format!("include '{upstream}.conf'\n");
        }
        let mut line = |name: &str, value: &str| text += &format!("{name} = {}\n", quote_conf_value(value));
        if node.upstream.is_none() {
            if self.has_subscriptions() {
                line("wal_level", "logical");
                let has_setting = |name: &str| name != ORIGINS || self.major >= 18;
                for ((name, need), default) in self.topology().required_limits().into_iter().zip(DEFAULT_LIMITS) {
                    if need + SPARE > default && has_setting(name) {
                        line(name, &(need + SPARE).to_string());
                    }
                }
            }

            // Several standbys copy at once: the WAL that one of them still needs must outlast the others' checkpoints.
            line("wal_keep_size", "64MB");
            if self.has_archive() {
                line("archive_mode", self.topology().archive.word());
                line("archive_command", ARCHIVE_COMMAND);
            }

            for (name, value) in &self.topology().settings {
                line(name, value);
            }
        }

        if let Some(settings) = self.cluster.node_settings.get(&node.name) {
            for (name, value) in settings {
                line(name, value);
            }
        }
        if let Some(names) = self.cluster.rules.get(&node.name) {
            line("synchronous_standby_names", names);
        }
        text
    }

    fn render_compose_file(&self) -> String {
        let mut text = format!(
            "# PostgreSQL {} as it was set up in replab. README.md explains how to start.\nservices:\n",
            self.major
        );
        for (number, node) in self.topology().nodes.iter().enumerate() {
            text += &self.render_service(
                node.name.as_str(),
                node.upstream.as_ref(),
                self.primary_of(node),
                PORT + number,
            );
            text += "\n";
        }

        if self.has_archive() {
            text += &self.render_restored_copy_service();
        }

        text += if self.has_archive() {
            "volumes:\n  cluster:\n  store:\n"
        } else {
            "volumes:\n  cluster:\n"
        };

        // The names end in `-data`, because Docker takes a name of one letter for a Windows drive.
        for node in &self.topology().nodes {
            text += &format!("  {}-data:\n", node.name);
        }
        text
    }

    /// The Compose service for a server of the group whose first primary is `group`.
    fn render_service(&self, name: &str, upstream: Option<&NodeName>, group: &NodeName, port: usize) -> String {
        let image = self.image;
        let volume = self.volume_path();
        let mut text = format!(
            "  {name}:\n    image: {image}\n    hostname: {name}\n    restart: unless-stopped\n    ports: [\"127.0.0.1:{port}:5432\"]\n    environment:\n      \
             POSTGRES_PASSWORD: ${{POSTGRES_PASSWORD}}\n      REPLICATION_PASSWORD: ${{REPLICATION_PASSWORD}}\n"
        );
        text += &format!("      PGDATA: {volume}/server\n      NAME: {name}\n      GROUP: {group}\n");
        if let Some(upstream) = upstream {
            text += &format!("      UPSTREAM: {upstream}\n");
        }

        text += "    entrypoint: [\"/setup/start.sh\"]\n";
        text += &format!("    volumes:\n      - {name}-data:{volume}\n      - cluster:/cluster\n");
        if self.has_archive() {
            text += "      - store:/store\n";
        }

        // A mounted file would keep its old text if an editor replaced it. Without `z`, SELinux denies access.
        text += "      - .:/setup:ro,z\n";
        if upstream.is_none() {
            text += "      - ./primary.sh:/docker-entrypoint-initdb.d/primary.sh:ro,z\n";
        }

        text + "    healthcheck:\n      test: [\"CMD\", \"/setup/health.sh\"]\n      interval: 2s\n      start_period: 1m\n"
    }

    /// The Compose service for a restored copy. Its profile keeps it from starting with the others. Its data is in the
    /// container, so that another target starts from the backup again.
    fn render_restored_copy_service(&self) -> String {
        let image = self.image;
        let port = self.restored_copy_port();
        let group = self.first_primary();
        format!(
            "  restored-copy:\n    image: {image}\n    profiles: [\"restore\"]\n    ports: [\"127.0.0.1:{port}:5432\"]\n    environment:\n      \
             PGDATA: /restored\n      GROUP: {group}\n      BACKUP: ${{BACKUP:-}}\n      TARGET: ${{TARGET:-}}\n    entrypoint: [\"/setup/restore.sh\"]\n    volumes:\n      \
             - store:/store:ro\n      - .:/setup:ro,z\n\n"
        )
    }

    /// The primary whose data this node has.
    fn primary_of<'a>(&'a self, node: &'a NodePlan) -> &'a NodeName {
        let nodes = &self.topology().nodes;
        let upstream = |standby: &&NodePlan| nodes.iter().find(|up| Some(&up.name) == standby.upstream.as_ref());
        // The limit ends the chain even if the nodes follow each other in a circle.
        let chain = std::iter::successors(Some(node), upstream).take(nodes.len() + 1);
        &chain.last().unwrap_or(node).name
    }

    /// Publisher, subscriber and origin of each subscription.
    fn subscription_pairs(&self) -> impl Iterator<Item = (&NodeName, &NodeName, &'static str)> {
        self.topology().subscriptions.iter().filter_map(|subscription| {
            let from = self.topology().primary_of(&subscription.from)?;
            let to = self.topology().primary_of(&subscription.to)?;
            Some((from, to, subscription.origin_option()))
        })
    }

    fn render_subscribe_script(&self) -> String {
        let groups: Vec<&str> = self.topology().primaries().map(NodeName::as_str).collect();
        let mut subscriptions = String::new();
        for (from, to, origin) in self.subscription_pairs() {
            subscriptions += &format!("  $1 {from} {to} {origin}\n");
        }

        include_str!("../../../assets/eject/subscribe.sh")
            .replace("{groups}", &groups.join(" "))
            .replace("{subscriptions}", &subscriptions)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn text_of(topology: Topology, major: u32, path: &str) -> String {
        let cluster = ClusterSnapshot {
            topology,
            ..ClusterSnapshot::default()
        };
        let plan = EjectPlan {
            cluster: &cluster,
            project: "trial",
            major,
            passwords: ["a", "b"],
            image: "postgres",
        };

        plan.files()
            .into_iter()
            .find(|file| file.path == path)
            .map(|file| file.text)
            .expect("it is written")
    }

    #[test]
    fn mesh_readme_explains_new_tables_with_real_names() {
        let readme = text_of(Topology::with_primaries(2, 1), 18, "README.md");
        for node in ["a", "b"] {
            assert!(
                readme.contains(&format!("exec {node} psql -U postgres -c 'CREATE TABLE ")),
                "{readme}"
            );
        }

        assert!(
            readme.contains("exec b psql -U postgres -c 'ALTER SUBSCRIPTION a_to_b REFRESH PUBLICATION WITH "),
            "{readme}"
        );
        assert!(!text_of(Topology::primary_with_standbys(1), 18, "README.md").contains("PUBLICATION"));
    }

    #[test]
    fn large_mesh_has_enough_workers_and_origins() {
        let conf_of = |primaries, major| text_of(Topology::with_primaries(primaries, 0), major, "a.conf");
        let new = conf_of(12, 18);
        let old = conf_of(12, 17);
        let small = conf_of(3, 18);

        assert!(
            new.contains("max_logical_replication_workers = '13'\n") && new.contains(&format!("{ORIGINS} = '13'\n")),
            "{new}"
        );
        assert!(
            old.contains("max_replication_slots = '13'\n") && !old.contains(ORIGINS),
            "{old}"
        );
        assert!(!small.contains("max_"), "PostgreSQL's defaults will do: {small}");
    }

    #[test]
    fn compose_sets_group_and_selinux_labels() {
        let compose = text_of(Topology::with_primaries(2, 1), 17, "compose.yaml");
        assert!(
            compose.contains("      NAME: b1\n      GROUP: b\n      UPSTREAM: b\n"),
            "{compose}"
        );
        assert!(!compose.contains(":ro\n") && compose.contains(":ro,z\n"), "{compose}");
    }
}
