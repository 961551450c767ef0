//! Builds the cluster template, an image with a cleanly stopped data directory, once for all labs.

use std::time::Duration;

use bollard::Docker;
use bollard::models::ContainerConfig;
use bollard::query_parameters::{CommitContainerOptionsBuilder, InspectImageOptions};
use replab_data::text::shell_quote;
use replab_pg::versions::parse_version;
use tokio_util::sync::CancellationToken;

use super::archive::{self, Account, ENTRYPOINT, TarArchive};
use super::connection::Engine;
use super::container::Container;
use super::failure::{self, ErrorContext as _, none_if_not_found, runtime_error};
use super::image::Image;
use super::labels::{self, non_empty_value};
use super::text::sanitize_multiline;
use super::{DockerRuntime, confine};
use crate::hash::{FNV_BASIS, fnv};
use crate::{Owner, ProgressSender, Result, TemplateSpec, owner, uid_and_gid_from_passwd};

const OPERATION: &str = "build the template";
const REMOVAL: &str = "remove the template's container";
/// Bump this when the build changes, so that old templates aren't used any more.
const RECIPE: u32 = 5;
/// Overrides the template's setting. A container has its own /dev/shm, and mapped files are slow on fuse-overlayfs.
const CONTAINER_CONF: &str = "dynamic_shared_memory_type = posix\n";
const BUILD_SCRIPT: &str = include_str!("make.sh");
const NODE_SCRIPT: &str = include_str!("node.sh");
/// If this file exists, `node.sh` runs it instead of a server.
const BUILD_FILE: &str = "/replab/job";
const BUILD_OUTPUT: &str = "/replab/job.out";
const BUILD_TIMEOUT: Duration = Duration::from_mins(3);
const COMMIT_TIMEOUT: Duration = Duration::from_mins(5);
/// How long to wait for another replab that is building the same template, before treating it as dead.
const OTHER_BUILD_TIMEOUT: Duration = Duration::from_secs(90);

const UID: &str = "replab.uid";
const GID: &str = "replab.gid";
const VERSION: &str = "replab.version";

/// A template image on the engine.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct TemplateImage {
    pub(super) id: String,
    pub(super) account: Account,
    pub(super) version: String,
}

/// Finds or builds the template.
pub(super) async fn ensure_template_image(
    runtime: &DockerRuntime,
    template: &TemplateSpec,
    progress: &ProgressSender,
) -> Result<TemplateImage> {
    let builder = TemplateBuilder {
        engine: runtime.engine.clone(),
        base: runtime.image.clone(),
        owner: runtime.owner.clone(),
        template: template.clone(),
        progress: progress.clone(),
        hash: template_cache_key(&runtime.image, template),
        cancelled: CancellationToken::new(),
    };
    let _cancels = builder.cancelled.clone().drop_guard();

    loop {
        if let Some(found) = find_template_image(&builder.engine.docker, &builder.hash).await? {
            return Ok(found);
        }

        let build = runtime.tasks.spawn(builder.clone().build_unless_already_building());
        if let Some(built) = build.await.failed(OPERATION)?? {
            return Ok(built);
        }
    }
}

#[derive(Clone)]
struct TemplateBuilder {
    engine: Engine,
    base: Image,
    owner: Owner,
    template: TemplateSpec,
    progress: ProgressSender,
    hash: String,
    /// Cancelled when the caller is dropped.
    cancelled: CancellationToken,
}

impl TemplateBuilder {
    /// None if another replab was building the template, or if the caller was cancelled.
    async fn build_unless_already_building(self) -> Result<Option<TemplateImage>> {
        let docker = &self.engine.docker;
        let name = format!("replab-template-{}", self.hash);
        let body = confine::offline_container_body(&self.base.id, &self.base.volumes, &ENTRYPOINT, &self.owner);
        let id = match self.engine.create_container(Some(&name), body).await {
            Err(err) if failure::http_status(&err) == Some(409) => {
                return self.wait_for_other_builder(&name).await.map(|()| None);
            }
            built => built.failed(OPERATION)?,
        };

        let container = Container::new(docker, &id, OPERATION);
        let built = self
            .cancelled
            .run_until_cancelled(self.build(&container))
            .await
            .transpose();

        let removed = Container::new(docker, &id, REMOVAL).remove().await;
        built.and_then(|built| removed.map(|()| built))
    }

    /// Waits until another replab's container of that name is gone. Removes it if that replab is dead, or takes too
    /// long.
    async fn wait_for_other_builder(&self, container_name: &str) -> Result<()> {
        let docker = &self.engine.docker;
        let what = format!("remove {container_name}");
        let theirs = Container::new(docker, container_name, &what);
        if let Ok(Some((Some(id), labels))) = theirs.inspect_id_and_labels().await
            && labels::owner_of(&labels).is_some_and(|builder| !owner::is_alive(&builder))
        {
            return Container::new(docker, &id, REMOVAL).remove().await;
        }

        self.report_progress("another replab is building it; waiting");
        let removal = theirs.wait_until_removed(OTHER_BUILD_TIMEOUT);
        let has_timed_out = self.cancelled.run_until_cancelled(removal).await == Some(false);
        if !has_timed_out {
            return Ok(());
        }

        let Some((id, labels)) = theirs.inspect_id_and_labels().await? else {
            return Ok(());
        };

        let is_template_build = non_empty_value(&labels, labels::MAKER).is_some();
        match id {
            Some(id) if is_template_build => Container::new(docker, &id, &what).remove().await,
            _ => Err(runtime_error(
                what,
                "another container has this name, and it isn't replab's",
            )),
        }
    }

    async fn build(&self, container: &Container) -> Result<TemplateImage> {
        let id = &container.id;
        let passwd = archive::read_container_file(container, "/etc/passwd")
            .await?
            .unwrap_or_default();
        let no_account = || {
            runtime_error(
                OPERATION,
                format!("image {} has no user postgres in /etc/passwd", self.base.name),
            )
        };
        let account = postgres_account(&passwd).ok_or_else(no_account)?;
        self.pack_build_files(account)?.upload(container).await?;

        self.report_progress("initdb, settings and SQL");
        container.start().await?;

        let code = container.wait_for_exit_code_within(BUILD_TIMEOUT).await?;
        let output = archive::read_container_file(container, BUILD_OUTPUT)
            .await?
            .unwrap_or_default();

        if code != 0 {
            return Err(runtime_error(
                OPERATION,
                format!("exit code {code}: {}", last_lines(&output)),
            ));
        }

        let (version, _) = output.lines().rev().find_map(parse_version).unwrap_or_default();
        self.report_progress("saving it as an image");
        self.commit_container_as_image(id, account, version).await
    }

    fn pack_build_files(&self, account: Account) -> Result<TarArchive> {
        let conf = format!("\n{}\n{CONTAINER_CONF}", self.template.conf);
        TarArchive::new(account)
            .add_dirs_and_entrypoint()?
            .add_dir("/replab/make")?
            .add_file("/replab/make/conf", &conf)?
            .add_file("/replab/make/hba", &format!("{}\n", self.template.hba))?
            .add_file("/replab/make/sql", &self.template.sql)?
            .add_file(BUILD_FILE, &initdb_script(&self.template))
    }

    async fn commit_container_as_image(
        &self,
        container_id: &str,
        account: Account,
        version: &str,
    ) -> Result<TemplateImage> {
        let saved_labels = [
            (labels::TEMPLATE, self.hash.clone()),
            (labels::MAKER, String::new()),
            (UID, account.uid.to_string()),
            (GID, account.gid.to_string()),
            (VERSION, version.to_owned()),
        ];

        let config = ContainerConfig {
            user: Some(confine::USER.to_owned()),
            entrypoint: Some(ENTRYPOINT.map(str::to_owned).to_vec()),
            labels: Some(
                saved_labels
                    .iter()
                    .map(|(key, value)| ((*key).to_owned(), value.clone()))
                    .collect(),
            ),
            ..ContainerConfig::default()
        };

        // The labels are given twice, because Podman before version 5 ignores those in the configuration: so also as
        // Dockerfile instructions.
        let changes: Vec<String> = saved_labels
            .iter()
            .map(|(key, value)| format!("LABEL {key}=\"{value}\""))
            .collect();
        let options = CommitContainerOptionsBuilder::new()
            .container(container_id)
            .repo("replab/template")
            .tag(&self.hash)
            .pause(false)
            .changes(&changes.join("\n"))
            .build();

        self.engine
            .client_with_timeout(COMMIT_TIMEOUT)
            .commit_container(options, config)
            .await
            .failed("save the template")?;
        let found = find_template_image(&self.engine.docker, &self.hash).await?;
        found.ok_or_else(|| runtime_error("save the template", "it was saved, but isn't here"))
    }

    fn report_progress(&self, phase: &str) {
        // The build continues even if the progress receiver is gone.
        let _ = self.progress.send(format!("building the template: {phase}"));
    }
}

async fn find_template_image(docker: &Docker, hash: &str) -> Result<Option<TemplateImage>> {
    let what = "look for the template";
    let tag = format!("replab/template:{hash}");
    let Some(found) = none_if_not_found(docker.inspect_image(&tag, None::<InspectImageOptions>).await, what)? else {
        return Ok(None);
    };

    let labels = found.config.and_then(|config| config.labels).unwrap_or_default();
    let not_ours = || runtime_error(what, format!("image {tag} isn't replab's"));
    if non_empty_value(&labels, labels::TEMPLATE) != Some(hash) {
        return Err(not_ours());
    }

    let number = |key| non_empty_value(&labels, key).and_then(|value| value.parse().ok());
    let id = found.id.ok_or_else(not_ours)?;
    let uid = number(UID).ok_or_else(not_ours)?;
    let gid = number(GID).ok_or_else(not_ours)?;

    let version = non_empty_value(&labels, VERSION).unwrap_or_default().to_owned();
    Ok(Some(TemplateImage {
        id,
        account: Account { uid, gid },
        version,
    }))
}

/// The script that creates the cluster. initdb sets trust, and the template's own `pg_hba.conf` replaces it before any
/// server listens on a network.
fn initdb_script(template: &TemplateSpec) -> String {
    let call = "initdb -D /replab/data -U postgres -k -E UTF8 --locale=C --no-sync -A trust";
    let args: String = template
        .initdb
        .iter()
        .map(|arg| format!(" {}", shell_quote(arg)))
        .collect();
    format!("set -eu\n{call}{args} </dev/null\n{BUILD_SCRIPT}")
}

fn last_lines(output: &str) -> String {
    let lines: Vec<&str> = output.lines().filter(|line| !line.trim().is_empty()).collect();
    sanitize_multiline(&lines[lines.len().saturating_sub(4)..].join("\n"))
}

fn postgres_account(passwd: &str) -> Option<Account> {
    uid_and_gid_from_passwd(passwd, "postgres").map(|(uid, gid)| Account { uid, gid })
}

/// The template's name: it changes with the base image, the settings and the recipe. Each part's length goes before it.
/// A weak hash is enough: a user who can create images controls the engine anyway.
fn template_cache_key(base: &Image, template: &TemplateSpec) -> String {
    let recipe = RECIPE.to_string();
    let mut parts = vec![
        recipe.as_str(),
        &base.id,
        BUILD_SCRIPT,
        NODE_SCRIPT,
        CONTAINER_CONF,
        &template.conf,
        &template.hba,
        &template.sql,
    ];
    parts.extend(template.initdb.iter().map(String::as_str));

    let add = |sum: u64, part: &&str| fnv(fnv(sum, &(part.len() as u64).to_le_bytes()), part.as_bytes());
    format!(
        "{:016x}{:016x}",
        parts.iter().fold(FNV_BASIS, add),
        parts.iter().fold(0x9e37_79b9_7f4a_7c15, add)
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn image(id: &str) -> Image {
        Image {
            name: "pg".into(),
            id: id.into(),
            major: 18,
            warning: None,
            volumes: vec!["/var/lib/postgresql".into()],
        }
    }

    fn template(initdb: &[&str], conf: &str, hba: &str) -> TemplateSpec {
        let initdb = initdb.iter().map(|arg| (*arg).to_owned()).collect();
        TemplateSpec {
            initdb,
            conf: conf.into(),
            hba: hba.into(),
            sql: String::new(),
        }
    }

    #[test]
    fn every_part_changes_the_name() {
        let all = [
            template_cache_key(&image("a"), &template(&["--wal-segsize=1"], "x", "y")),
            template_cache_key(&image("b"), &template(&["--wal-segsize=1"], "x", "y")),
            template_cache_key(&image("a"), &template(&[], "x", "y")),
            template_cache_key(&image("a"), &template(&["--wal-segsize=1"], "xy", "")),
            template_cache_key(&image("a"), &template(&["--wal-segsize=1"], "", "xy")),
        ];

        for (at, one) in all.iter().enumerate() {
            assert_eq!(one.len(), 32);
            assert!(!all[at + 1..].contains(one), "{all:?}");
        }

        assert_eq!(
            all[0],
            template_cache_key(&image("a"), &template(&["--wal-segsize=1"], "x", "y"))
        );
    }

    #[test]
    fn the_account_is_read() {
        let passwd = "root:x:0:0:root:/root:/bin/bash\npostgres:x:70:71:PostgreSQL:/var/lib/postgresql:/bin/sh\n";
        assert_eq!(postgres_account(passwd), Some(Account { uid: 70, gid: 71 }));
        assert_eq!(postgres_account("root:x:0:0::/:/bin/sh"), None);
    }

    #[test]
    fn initdb_arguments_are_quoted() {
        assert!(initdb_script(&template(&["a b'; rm"], "", "")).contains(r"'a b'\''; rm'"));
    }
}
