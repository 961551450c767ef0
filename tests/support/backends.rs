//! Macros that turn one function into a test for each backend.
//!
//! `everywhere!` generates a test for each backend from one function. By default, the extended suite runs it as
//! processes, and the repeats in Docker only run with `--all-combinations`. A row such as
//! `switchover_loses_nothing [as_processes: Quick, in_docker_18: Short];` changes that.

use crate::runner::Tier;

/// Three containers count double, because all labs share the engine's CPU time. With five labs at once, `initdb` can
/// exceed its timeout on fuse-overlayfs.
pub const DOCKER_LAB_SERVERS: usize = 6;

/// The tier of each test that `on_backends!` generates.
pub struct BackendTiers {
    pub as_processes: Tier,
    pub in_docker_17: Tier,
    pub in_docker_18: Tier,
    pub in_docker_19: Tier,
}

impl BackendTiers {
    /// The extended suite tests a behaviour once, and the repeats run nightly. Declare another tier for a repeat whose
    /// result can differ. Containers have their own code for signals, addresses, shells, logs, volumes and copies.
    /// Settings, catalogs, log messages and the WAL format depend on the version of PostgreSQL.
    pub const USUAL: Self = Self {
        as_processes: Tier::Extended,
        in_docker_17: Tier::Nightly,
        in_docker_18: Tier::Nightly,
        in_docker_19: Tier::Nightly,
    };
}

/// Runs each `async fn name(harness: Harness)` on every backend, with a primary, two standbys and this writer. The
/// brackets list the tiers that differ from [`BackendTiers::USUAL`].
///
/// ```text
/// everywhere! { WriterPlan::default();
///     switchover_loses_nothing [as_processes: Quick, in_docker_18: Short];
///     lossy_switchover_is_aborted;
/// }
/// ```
macro_rules! everywhere {
    ($writer:expr; $($tests:tt)*) => {
        on_backends! { crate::support::harness::usual_shape($writer); $($tests)* }
    };
}

/// Like `everywhere!`, with any topology and writer.
macro_rules! on_backends {
    ($shape:expr; $($name:ident $([$($backend:ident: $tier:ident),*])?;)*) => {$(
        mod $name {
            use super::*;
            use crate::support::backends::{BackendTiers, DOCKER_LAB_SERVERS};
            use crate::support::harness::Harness;

            #[allow(clippy::needless_update, reason = "a few tests declare all four tiers")]
            const TIERS: BackendTiers = BackendTiers {
                $($($backend: crate::runner::Tier::$tier,)*)?
                ..BackendTiers::USUAL
            };

            async fn run_in(docker: Option<u32>) {
                let (topology, writer) = $shape;
                let harness = match docker {
                    Some(major) => Harness::in_docker(major, topology, writer).await,
                    None => Harness::of_processes(topology, writer).await,
                };
                if let Some(harness) = harness {
                    super::$name(harness).await;
                }
            }

            #[lab_test(tier = TIERS.as_processes, multi_thread, without_docker)]
            async fn as_processes() {
                run_in(None).await;
            }

            #[lab_test(tier = TIERS.in_docker_17, multi_thread, servers = DOCKER_LAB_SERVERS)]
            async fn in_docker_17() {
                run_in(Some(17)).await;
            }

            #[lab_test(tier = TIERS.in_docker_18, multi_thread, servers = DOCKER_LAB_SERVERS)]
            async fn in_docker_18() {
                run_in(Some(18)).await;
            }

            #[lab_test(tier = TIERS.in_docker_19, multi_thread, servers = DOCKER_LAB_SERVERS)]
            async fn in_docker_19() {
                run_in(Some(19)).await;
            }
        }
    )*};
}
