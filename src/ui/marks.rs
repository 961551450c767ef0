//! The marks in a server's bars. The Cluster and Replication panels draw them, and the help explains them.

pub(crate) const REPLAYED: char = '█';
pub(crate) const FLUSHED: char = '░';
pub(crate) const WRITTEN: char = ':';
pub(crate) const SENT: char = '›';
pub(crate) const MISSING: char = '·';
pub(crate) const FORK: char = '┃';
pub(crate) const BEYOND_FORK: char = '▚';
pub(crate) const OFF_SCALE: char = '«';
pub(crate) const ROW_VISIBLE: char = '★';
pub(crate) const ROW_NOT_VISIBLE: char = '☆';
pub(crate) const CUT: char = '╳';
pub(crate) const DIFFERS: char = '≠';

pub(crate) const MEANINGS: [(char, &str); 12] = [
    (
        REPLAYED,
        "writes that the server has; the gaps in a bar move left as it scrolls",
    ),
    (FLUSHED, "WAL that a standby has flushed to its disk, but not replayed"),
    (
        WRITTEN,
        "in the Replication panel: WAL that it has written, but not flushed",
    ),
    (
        SENT,
        "in the Replication panel: WAL that has been sent, but not confirmed",
    ),
    (MISSING, "writes that the server doesn't have yet"),
    (FORK, "the fork, where a new primary's timeline began"),
    (
        BEYOND_FORK,
        "WAL beyond the fork, which the new primary will never have",
    ),
    (OFF_SCALE, "the server is too far behind for the scale"),
    (
        ROW_VISIBLE,
        "the row that you wrote with 1, which a read on this server finds",
    ),
    (
        ROW_NOT_VISIBLE,
        "that row, where a read doesn't find it, or the server doesn't answer",
    ),
    (CUT, "a link that is cut"),
    (DIFFERS, "a row that has different values on two primaries"),
];
