//! What the data directory of a stopped server holds. Its last sample can't show what was done there since.

use serde::{Deserialize, Serialize};

use crate::Node;
use crate::cluster::nodes::setup::DataCopy;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DataDirectory {
    /// Whether it has a database cluster at all.
    pub has_cluster: bool,
    pub has_standby_signal: bool,
    /// The last copy that it was made from, whether a server has started from that or not.
    pub copy: Option<DataCopy>,
}

impl Node {
    /// None unless its server is down, and the lab has read the directory since.
    pub(crate) fn data_directory(&self) -> Option<&DataDirectory> {
        let (read_at, directory) = self.directory_reading.as_ref()?;
        (self.is_down() && *read_at >= self.state_since).then_some(directory)
    }

    /// The base backup or the rewind that has replaced its data since its last sample.
    pub(crate) fn new_data_copy(&self) -> Option<&DataCopy> {
        let copy = self.data_directory()?.copy.as_ref()?;
        (self.setup()?.copy.as_ref() != Some(copy)).then_some(copy)
    }

    pub(crate) fn is_emptied(&self) -> bool {
        self.data_directory().is_some_and(|directory| !directory.has_cluster)
    }

    /// Whether it still has the data that its last sample describes, as far as the lab knows.
    pub(crate) fn has_sampled_data(&self) -> bool {
        !self.is_gone && !self.is_emptied() && self.new_data_copy().is_none()
    }
}
