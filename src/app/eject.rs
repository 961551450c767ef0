//! `replab eject`, and `eject` in a running lab: writes a cluster as plain files that run without replab.

mod plan;

use std::collections::BTreeMap;
use std::fs::Permissions;
use std::io::Write as _;
use std::os::unix::fs::{OpenOptionsExt as _, PermissionsExt as _};
use std::path::Path;

use color_eyre::eyre::{Result, bail};
use replab_cluster::nodes::snapshot::ClusterSnapshot;
use replab_data::nodes::topology::Topology;
use replab_data::sync_rule::SyncRule;
use replab_data::text::{is_setting_name, shell_quote_if_needed};
use replab_data::{POSTGRES, escape_control_chars};
use replab_lab::Lab;
use replab_pg::{Secret, versions};

use self::plan::{EjectPlan, EjectedFile};
use crate::app::print::print;
use crate::cli::{GlobalOptions, UsageError, exit};

/// Writes the files of a cluster that was never started.
pub(crate) fn run(common: &GlobalOptions, dir: &Path, mut topology: Topology, rule: &SyncRule) -> Result<u8> {
    let of_image = common.image.as_deref().and_then(major_of_official_image);
    if let (Some(asked), Some(of_image)) = (common.postgres, of_image)
        && asked != of_image
    {
        bail!(UsageError(format!(
            "the image has PostgreSQL {of_image}, but --postgres asks for {asked}: omit one of them"
        )));
    }
    let default = POSTGRES.max(topology.min_postgres_major().unwrap_or(POSTGRES));
    let major = common.postgres.or(of_image).unwrap_or(default);
    versions::check_major_with_warning(major).map_err(|why| UsageError(format!("--postgres {major}: {why}")))?;
    if let Some(least) = topology.min_postgres_major()
        && major < least
    {
        bail!(UsageError(format!(
            "this cluster needs PostgreSQL {least} or newer; ask for --postgres {least}"
        )));
    }

    topology.settings.extend(common.settings.iter().cloned());
    let mut rules = BTreeMap::new();
    if *rule != SyncRule::Off
        && let Some(primary) = topology.primary()
    {
        rules.insert(primary.clone(), rule.to_setting_value());
    }
    let cluster = ClusterSnapshot {
        topology,
        rules,
        ..ClusterSnapshot::default()
    };

    let image = common.image.clone().unwrap_or_else(|| format!("postgres:{major}"));
    let instructions = write_compose_project(dir, &cluster, major, &image).map_err(UsageError)?;
    print(&format!("{instructions}\n"))?;
    Ok(exit::OK)
}

/// The version in a tag such as `postgres:17.2-alpine`. The tags of other images may be their own versions.
fn major_of_official_image(image: &str) -> Option<u32> {
    let (_, tag) = image
        .rsplit('/')
        .next()?
        .split_once(':')
        .filter(|(name, _)| *name == "postgres")?;
    tag.split(|c: char| !c.is_ascii_digit()).next()?.parse().ok()
}

/// Writes the files of a lab's cluster in its current state. Returns how to start it, or why it can't be written.
pub(crate) fn eject_lab(lab: &Lab, dir: &Path) -> Result<String, String> {
    if lab.first_group().patroni.is_some() {
        return Err("a lab under Patroni can't be ejected; `cat ~/patroni.yml` in a shell shows its setup".to_owned());
    }

    let major = versions::major_of(&lab.shared.postgres).ok_or("the servers are not up yet")?;
    let image = lab
        .shared
        .container_image()
        .map_or_else(|| format!("postgres:{major}"), str::to_owned);

    // No shell has expanded `~`.
    let dir = if let Ok(below_home) = dir.strip_prefix("~")
        && let Some(home) = std::env::home_dir()
    {
        home.join(below_home)
    } else {
        dir.to_owned()
    };
    let mut written = write_compose_project(&dir, &lab.snapshot(), major, &image)?;

    let copies: Vec<&str> = lab
        .groups
        .iter()
        .flat_map(|group| &group.nodes)
        .filter(|n| n.is_restored)
        .map(|n| n.name.as_str())
        .collect();

    if !copies.is_empty() {
        written += &format!(
            ". Restored copies are not part of the cluster, so they are left out: {}",
            copies.join(", ")
        );
    }

    let first = lab.first_group();
    if first.archive.mode.is_off() && first.members().any(|node| node.archiver().is_some()) {
        written += ". The cluster gets no archive volume, because the lab's `archive` is off";
    }

    let omitted = lab.describe_unplanned_subscriptions();
    if !omitted.is_empty() {
        written += &format!(". Left out because they were created by hand: {}", omitted.join(", "));
    }
    Ok(written)
}

/// Writes the files, and returns how to start them. Refuses a directory that isn't empty.
fn write_compose_project(dir: &Path, cluster: &ClusterSnapshot, major: u32, image: &str) -> Result<String, String> {
    let name = dir.display();
    if std::fs::read_dir(dir).is_ok_and(|mut entries| entries.next().is_some()) {
        return Err(format!("{name} is not empty: choose a new directory"));
    }

    check_names_need_no_quoting(cluster, image)?;

    let secret = || Secret::random().map_err(|e| format!("can't generate passwords: {e}"));
    let superuser = secret()?;
    let replication = secret()?;
    let project = unique_compose_project_name(dir);
    let plan = EjectPlan {
        cluster,
        project: &project,
        major,
        passwords: [superuser.reveal(), replication.reveal()],
        image,
    };

    std::fs::create_dir_all(dir).map_err(|e| format!("can't create {name}: {e}"))?;
    let access = let_others_read(dir);
    for file in plan.files() {
        write_ejected_file(dir, &file).map_err(|e| format!("can't write {}: {e}", dir.join(&file.path).display()))?;
    }

    let quoted = shell_quote_if_needed(&name.to_string());
    let mut text = format!(
        "Wrote {name}. Read {name}/README.md, or start it: cd {quoted} && docker compose up -d (older: docker-compose up -d)"
    );
    if access.is_err() {
        text += &format!(". PostgreSQL can't read that folder until its owner runs: chmod go+rx {quoted}");
    }
    Ok(text)
}

/// PostgreSQL reads its settings from this directory, as another user. Fails if a permission is missing, and only the
/// directory's owner could add it.
fn let_others_read(dir: &Path) -> std::io::Result<()> {
    const READ_AND_SEARCH: u32 = 0o055;
    let mode = dir.metadata()?.permissions().mode();
    if mode & READ_AND_SEARCH == READ_AND_SEARCH {
        return Ok(());
    }
    std::fs::set_permissions(dir, Permissions::from_mode(mode | READ_AND_SEARCH))
}

/// Image and setting names go into the files unquoted, and a recording is untrusted input.
fn check_names_need_no_quoting(cluster: &ClusterSnapshot, image: &str) -> Result<(), String> {
    if !image.chars().all(|c| c.is_ascii_alphanumeric() || "._/:@-".contains(c)) {
        return Err(format!("{} is not a valid image name", escape_control_chars(image)));
    }

    let mut names = cluster
        .topology
        .settings
        .keys()
        .chain(cluster.node_settings.values().flat_map(BTreeMap::keys));

    match names.find(|name| !is_setting_name(name)) {
        Some(name) => Err(format!("{} is not a valid setting name", escape_control_chars(name))),
        None => Ok(()),
    }
}

/// The Compose project name. A random suffix makes it unique, since another cluster's directory may have the same name.
fn unique_compose_project_name(dir: &Path) -> String {
    let name = dir.file_name().unwrap_or_default().to_string_lossy().to_lowercase();
    let word: String = name
        .chars()
        .filter(|c| c.is_ascii_alphanumeric() || *c == '-')
        .collect();
    format!("replab-{word}-{:04x}", fastrand::u16(..))
}

/// Sets the mode at creation and regardless of the umask: PostgreSQL in its container must read the mounted files.
fn write_ejected_file(dir: &Path, file: &EjectedFile) -> std::io::Result<()> {
    let mut options = std::fs::OpenOptions::new();
    let mut to = options
        .write(true)
        .create_new(true)
        .mode(file.mode)
        .open(dir.join(&file.path))?;
    to.set_permissions(Permissions::from_mode(file.mode))?;
    to.write_all(file.text.as_bytes())
}
