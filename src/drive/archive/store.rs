//! Lists the lab's store once it is in use, and marks it as full when the model says so.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use replab_data::archive::listing::{StoreListing, StoredBackup};
use replab_data::event::Event;
use replab_data::nodes::sample::Observation;
use replab_data::{NodeName, escape_control_chars};
use replab_pg::control::{Control, ControlError};
use replab_pg::overload::timeout;
use replab_pg::{archive, sql};
use tokio::sync::Mutex;
use tokio::time::Instant;

use crate::{Context, Failure, Result, shell};

const LIST_INTERVAL: Duration = Duration::from_millis(250);
/// Each listing that a server refuses is an error in its log.
const ERROR_PAUSE: Duration = Duration::from_secs(10);
/// After this time another node is asked.
const LIST_TIMEOUT: Duration = Duration::from_secs(1);
/// The time for a script that moves or creates one file in the store.
pub(crate) const SCRIPT_TIMEOUT: Duration = Duration::from_secs(10);
/// A backup that didn't change between two listings is measured again after this time.
const MEASURE_INTERVAL: Duration = Duration::from_secs(10);

/// The lab's side of its store.
#[derive(Debug, Default)]
pub(crate) struct StoreWatch {
    /// Set by whatever may write to the store. Until then it isn't listed.
    pub(crate) is_used: Arc<AtomicBool>,
    /// Whether the model wants it marked as full.
    is_full: AtomicBool,
    /// Locked while the store is listed, so that listings reach the model in order.
    known: Mutex<Known>,
}

#[derive(Debug, Default)]
struct Known {
    /// What the model has.
    listing: StoreListing,
    /// The node that answered last.
    via: Option<NodeName>,
    /// Each backup, and when to measure it again.
    backups: BTreeMap<String, (StoredBackup, Instant)>,
    is_marked_full: bool,
}

impl Context {
    /// From now on the model learns what the store contains.
    pub(crate) fn use_store(&self) {
        self.cluster.store.is_used.store(true, Ordering::Relaxed);
    }

    /// Lets the lab's `archive_command` fail, or work again, from the next listing on.
    pub fn set_store_full(&self, is_full: bool) {
        self.cluster.store.is_full.store(is_full, Ordering::Relaxed);
    }
}

/// Lists the store while it is in use, until the lab ends.
pub fn watch_store(lab: &Arc<Context>) {
    let lab = Arc::clone(lab);
    tokio::spawn(async move {
        let mut clock = lab.idle_mode.interval(LIST_INTERVAL);
        while lab.shutdown.run_until_cancelled(clock.tick()).await.is_some() {
            let is_starting = lab.cluster.is_starting.load(Ordering::Relaxed);
            if lab.cluster.store.is_used.load(Ordering::Relaxed)
                && !is_starting
                && let Err(why) = refresh(&lab).await
            {
                tracing::debug!(%why, "the store was not listed");
                let was_refused = lab.cluster.store.known.lock().await.listing.error.is_some();
                if was_refused {
                    lab.shutdown.run_until_cancelled(tokio::time::sleep(ERROR_PAUSE)).await;
                }
            }
        }
    });
}

/// Lists the store now, and notifies the model if it has changed. Returns the node that was asked; fails if none
/// answers.
pub(crate) async fn refresh(lab: &Context) -> Result<(NodeName, StoreListing)> {
    lab.use_store();
    let mut known = lab.cluster.store.known.lock().await;
    let store = lab.runtime.store_path();

    // The node that answered last is asked first.
    let mut names = lab.node_names();
    names.sort_by_key(|name| Some(name) != known.via.as_ref());
    let mut error = None;
    for name in names {
        let Ok(control) = lab.control_connection(&name) else {
            continue;
        };
        let listing = match timeout(LIST_TIMEOUT, known.list(&control, &store)).await {
            Ok(Ok(listing)) => listing,
            Ok(Err(Failure::Control(ControlError::Server(why)))) if why.severity == "ERROR" => {
                error = Some(why.to_string());
                continue;
            }
            _ => continue,
        };

        known.via = Some(name.clone());
        known.publish(lab, listing.clone()).await;

        let is_full = lab.cluster.store.is_full.load(Ordering::Relaxed);
        if known.is_marked_full != is_full {
            let script = archive::mark_full_script(&store, is_full);
            shell::run_checked(lab, &name, &script, SCRIPT_TIMEOUT).await?;
            known.is_marked_full = is_full;
            wake_archivers(lab);
        }

        return Ok((name, listing));
    }

    if let Some(why) = error {
        let outdated = StoreListing {
            error: Some(why.clone()),
            ..known.listing.clone()
        };
        known.publish(lab, outdated).await;
        return Err(Failure::Other(format!("the archive can't be listed: {why}")));
    }
    Err(Failure::Other(
        "can't read the archive because no server is responding; start a server".to_owned(),
    ))
}

/// An archiver that has failed three times sleeps for a minute, or until a reload.
fn wake_archivers(lab: &Context) {
    for name in lab.node_names() {
        if let Ok(control) = lab.control_connection(&name) {
            tokio::spawn(async move {
                let _ = control.execute(sql::RELOAD).await;
            });
        }
    }
}

/// Empties the store of a lab without nodes.
pub(crate) async fn empty(lab: &Context) -> Result<()> {
    let mut known = lab.cluster.store.known.lock().await;
    lab.runtime.empty_store().await?;
    lab.set_store_full(false);
    known.publish(lab, StoreListing::default()).await;
    *known = Known::default();
    Ok(())
}

impl Known {
    async fn list(&mut self, control: &Control, store: &str) -> Result<StoreListing> {
        let (mut listing, names) = control.list_store(store).await?;
        self.backups.retain(|name, _| names.contains(name));
        for name in names {
            let before = self.backups.get(&name).copied();
            let backup = if let Some((backup, due)) = before
                && Instant::now() < due
            {
                backup
            } else {
                let backup = control.measure_backup(store, &name).await?;
                // An incomplete backup may stand still: pg_basebackup waits for a checkpoint, and for the disk.
                let is_final = before.is_some_and(|(before, _)| before == backup) && backup.start.is_some();
                let due = Instant::now() + if is_final { MEASURE_INTERVAL } else { Duration::ZERO };
                self.backups.insert(name.clone(), (backup, due));
                backup
            };
            listing.backups.insert(escape_control_chars(&name), backup);
        }
        Ok(listing)
    }

    async fn publish(&mut self, lab: &Context, listing: StoreListing) {
        if self.listing != listing {
            self.listing.clone_from(&listing);
            lab.send_to_model(Event::Observed(Observation::Store(Box::new(listing))))
                .await;
        }
    }
}
