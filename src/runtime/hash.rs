//! Hashes for the names of cached things. A name must be the same in every version of this program.

/// The usual first value of [`fnv`].
pub const FNV_BASIS: u64 = 0xcbf2_9ce4_8422_2325;

/// Adds bytes to an FNV-1a hash. It guards against accidents, not against attackers.
pub fn fnv(hash: u64, bytes: &[u8]) -> u64 {
    bytes.iter().fold(hash, |hash, byte| {
        (hash ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3)
    })
}
