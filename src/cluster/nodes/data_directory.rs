//! What the data directory of a stopped server holds. Its last sample can't show what was done there since.

use replab_data::nodes::sample::DataDirectory;
use replab_data::nodes::setup::DataCopy;

use crate::Node;

impl Node {
    /// None unless its server is down, and the lab has read the directory since.
    pub fn data_directory(&self) -> Option<&DataDirectory> {
        let (read_at, directory) = self.directory_reading.as_ref()?;
        (self.is_down() && *read_at >= self.state_since).then_some(directory)
    }

    /// The base backup or the rewind that has replaced its data since its last sample.
    pub fn new_data_copy(&self) -> Option<&DataCopy> {
        let copy = self.data_directory()?.copy.as_ref()?;
        (self.setup()?.copy.as_ref() != Some(copy)).then_some(copy)
    }

    pub fn is_emptied(&self) -> bool {
        self.data_directory().is_some_and(|directory| !directory.has_cluster)
    }

    /// Whether it still has the data that its last sample describes, as far as the lab knows.
    pub fn has_sampled_data(&self) -> bool {
        !self.is_gone && !self.is_emptied() && self.new_data_copy().is_none()
    }
}
