//! What surrounds the panels: their layout, the lines above and below them, and the last passes over a frame.

pub(crate) mod header;
pub(crate) mod highlight;
pub(crate) mod hints;
pub(crate) mod layout;
pub(crate) mod plain;
pub(crate) mod startup;
pub(crate) mod summary;
