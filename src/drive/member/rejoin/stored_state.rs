//! What a node's files say before it rejoins: its own settings, and whether its data is complete.

use futures_util::future::try_join3;
use replab_data::NodeName;
use replab_pg::conf::{self, Setting};
use replab_runtime::{NodeFile, NodePath};

use crate::subscriptions::failover;
use crate::{Context, Result};

pub(super) struct StoredState {
    pub node_settings: Vec<Setting>,
    /// Why it has no complete database, if so.
    pub damage: Option<String>,
}

/// The file in the node's private directory that names the program modifying its data directory; empty: none.
pub(super) fn running_program_file(program: &str) -> NodeFile {
    NodeFile {
        path: NodePath::Private("half-way".to_owned()),
        text: program.to_owned(),
    }
}

pub(super) async fn read_stored_state(lab: &Context, node: &NodeName) -> Result<StoredState> {
    let settings = NodePath::Data(conf::AUTO_CONF.to_owned());
    let marker = running_program_file("").path;
    let main_file = NodePath::Data("postgresql.conf".to_owned());
    let read = |path| lab.runtime.read(node, path);
    let (text, program, main_text) = try_join3(read(&settings), read(&marker), read(&main_file)).await?;

    let main_settings = conf::parse_own_settings(&main_text.unwrap_or_default());
    let parse_settings = |text: &str| {
        let own = conf::settings_for_standby(conf::parse_own_settings(text), &main_settings);
        failover::settings_without_sync_pause(lab, node, own)
    };
    let damage = match (&text, program.filter(|program| !program.is_empty())) {
        (None, _) => "there is no database in it".to_owned(),
        (_, Some(program)) => {
            format!(
                "{program} was interrupted and may have changed part of the node's data, so its rows will no \
                 longer be read"
            )
        }
        (Some(text), None) => {
            return Ok(StoredState {
                node_settings: parse_settings(text),
                damage: None,
            });
        }
    };

    // By now the data directory may have its source's settings, or none.
    let saved = lab.runtime.read(node, &conf::saved_settings_file(&[]).path).await?;
    let node_settings = match saved.or(text) {
        Some(text) => parse_settings(&text),
        None => Vec::new(),
    };
    Ok(StoredState {
        node_settings,
        damage: Some(damage),
    })
}
