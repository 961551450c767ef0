//! A machine without Docker and PostgreSQL: this one, in a mount namespace that hides both. Needs root, and Debian's
//! directories.

#![allow(dead_code, reason = "not each test program needs it")]

use std::path::Path;
use std::process::Command;

/// Hides the engine and the programs, and `apt-get` where NO_APT is set; then runs the rest of its words. CACHE are
/// options of a file system for the cache. In `$1`, a directory of the caller's, a client may find the programs.
const BARE: &str = r#"set -e
mkdir -p "$1/real"
mount --bind /usr/lib/postgresql "$1/real"
mount -t tmpfs none /usr/lib/postgresql
# Without their locks, `replab clean` would take the image builds of other tests for abandoned, and delete them.
mkdir -p /run/replab-image "$1/locks"
mount --bind /run/replab-image "$1/locks"
mount -t tmpfs none /run
mkdir /run/replab-image
mount --bind "$1/locks" /run/replab-image
# Root's other labs, and what root has fetched earlier.
[ ! -d /var/tmp/replab-0 ] || mount -t tmpfs -o mode=711 none /var/tmp/replab-0
[ -z "$CACHE" ] || { mkdir -p "$1/cache"; mount -t tmpfs -o "$CACHE" none "$1/cache"; }
for engine in /usr/sbin/dockerd /usr/bin/dockerd; do [ ! -f $engine ] || mount --bind /dev/null $engine; done
[ -z "$NO_APT" ] || mount --bind /dev/null /usr/bin/apt-get
if [ -e /var/lib/dpkg/status ]; then
    awk -v RS= -v ORS='\n\n' '!/^Package: postgresql/' /var/lib/dpkg/status >"$1/status"
    mount --bind "$1/status" /var/lib/dpkg/status
fi
shift
exec "$@""#;

/// What runs these words there.
pub fn bare(here: &Path, words: &[&str]) -> Vec<String> {
    let here = here.to_string_lossy();
    ["unshare", "--mount", "sh", "-c", BARE, "sh", &here]
        .iter()
        .chain(words)
        .map(|word| (*word).to_owned())
        .collect()
}

/// Whether a file system can be mounted here; if not, the test is skipped.
pub fn may_mount() -> bool {
    let may = Command::new("unshare")
        .args(["--mount", "true"])
        .status()
        .is_ok_and(|status| status.success());
    super::skip::require_privileged(may, "needs root, for a mount namespace")
}
