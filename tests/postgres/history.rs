//! Every recording of formats 1 and 2 in the git history keeps the outcomes that 0.4.0 gave it. It needs no servers, but is
//! too slow for `cargo test`. `tests/recordings/history.txt` has each file's git ID, and a hash of its outcomes.

use std::process::Command;

use replab_recording::{FORMAT, Header, RecordingIndex, entries};
use sha2::{Digest as _, Sha256};

use crate::support::outcomes::outcomes;
use crate::support::recordings::{encode, messages};
use crate::support::skip::require;

/// No release had these files, and 0.4.0 couldn't read them to their end either.
const DAMAGED: [&str; 3] = [
    // They have no end marker.
    "4238b0c864ab5551b7f940a2c84e73748166e3f5",
    "a1f00183a4bf0c0184a175cd55da16ff681ace1f",
    // One of its messages has changed since.
    "c6c62b3d3a01e11b2a0e3353776d741928ad2a13",
];

fn read_blob(id: &str) -> Option<Vec<u8>> {
    const CHECKOUT: &str = env!("CARGO_MANIFEST_DIR");
    // The runner may have changed to `nobody`, who doesn't own the checkout.
    let output = Command::new("git")
        .args(["-c", &format!("safe.directory={CHECKOUT}"), "-C", CHECKOUT])
        .args(["cat-file", "blob", id])
        .output()
        .ok()?;
    output.status.success().then_some(output.stdout)
}

/// On a busy machine, one test for all recordings would time out.
macro_rules! in_parts {
    ($($name:ident)*) => {
        const PARTS: &[&str] = &[$(stringify!($name)),*];
        $(
            #[lab_test(extended, without_docker)]
            fn $name() {
                let part = PARTS.iter().position(|name| *name == stringify!($name));
                recordings_keep_their_outcomes(part.unwrap());
            }
        )*
    };
}

in_parts!(part_1 part_2 part_3 part_4 part_5 part_6 part_7 part_8);

fn recordings_keep_their_outcomes(part: usize) {
    let header = Header {
        replab_recording: FORMAT,
        ..Header::default()
    };
    let lines = include_str!("../recordings/history.txt").lines();
    for line in lines.skip(part).step_by(PARTS.len()) {
        let (id, pinned) = line.split_once(' ').unwrap();
        let Some(file) = read_blob(id) else {
            require(false, "the git history is missing, or the clone is shallow");
            return;
        };
        let (index, _) = RecordingIndex::load(&file).unwrap();
        assert_eq!(index.drifted_at, None, "{id}");
        assert_eq!(
            index.damage.is_some(),
            DAMAGED.contains(&id),
            "{id}: {:?}",
            index.damage
        );

        let (today, lab) = outcomes(entries(&file));
        let hash: String = Sha256::digest(&today)[..8]
            .iter()
            .map(|byte| format!("{byte:02x}"))
            .collect();
        assert_eq!(
            hash, pinned,
            "`git cat-file blob {id}` now has these outcomes:\n{today}"
        );

        let (_, followed) = outcomes(entries(&encode(&header, &messages(&file).collect::<Vec<_>>())));
        assert!(
            followed == lab,
            "{id} ends differently once it is stored with its decisions"
        );
    }
}
