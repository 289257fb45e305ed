//! Traits that abstract the clock, tasks, randomness, network and disk.
//!
//! A node performs all external effects through an [`Environment`]. The production environment ([`real`]) uses tokio
//! and the operating system. The simulator provides its own environment and runs the same node code. This crate does
//! not depend on any other Seachange crate.

#![warn(missing_docs)]

mod clock;
mod current;
mod disk;
mod host_limit;
mod host_name;
pub mod metrics;
mod network;
pub mod objects;
mod pace;
mod random;
pub mod real;
mod shares;
mod system;
mod task_group;
mod tasks;

use std::sync::Arc;

pub use clock::{Clock, Instant, TimedOut, timeout};
pub use current::{enter, with_current};
pub use disk::{Disk, Entry, File, FileLock, is_device_error, is_unreadable};
pub use host_limit::{HostLimit, HostPermit};
pub use host_name::matches_host;
#[doc(hidden)]
#[deprecated(note = "renamed to `AcceptedConnection`")]
pub use network::AcceptedConnection as Welcomed;
pub use network::{AcceptedConnection, CertificateSummary, Incoming, Listener, Network, Security, Stream};
pub use pace::Pace;
pub use random::RandomSource;
pub use system::{System, Usage, connections_allowed};
pub use task_group::{Restart, TaskGroup};
pub use tasks::{BoxFuture, Tasks, yield_now};

#[doc(hidden)]
#[deprecated(note = "renamed to `Instant`")]
pub use clock::Instant as Moment;
#[doc(hidden)]
#[deprecated(note = "renamed to `RandomSource`")]
pub use random::RandomSource as Chance;

#[doc(hidden)]
#[deprecated(note = "renamed to `metrics`")]
pub mod measure {
    pub use crate::metrics::*;
}

/// Channels and synchronization primitives for tasks. These are tokio's types, which do not require a runtime and wake
/// waiters in order.
pub mod channel {
    pub use tokio::sync::{Mutex, MutexGuard, Notify, OwnedSemaphorePermit, Semaphore, mpsc, oneshot};
    /// Exempts a wait from tokio's cooperative budget. It has no effect in the simulator.
    pub use tokio::task::unconstrained;

    pub use crate::shares::Shares;
}

/// A node's access to time, tasks, randomness and I/O. Clones share the same resources.
#[derive(Clone)]
pub struct Environment {
    /// The monotonic and wall clocks.
    pub clock: Arc<dyn Clock>,
    /// A scaled clock for timeouts that depend on other nodes. It runs more slowly when network latency is higher.
    pub pace: Arc<Pace>,
    /// The task spawner.
    pub tasks: Arc<dyn Tasks>,
    /// The source of randomness.
    pub chance: Arc<dyn RandomSource>,
    /// The network.
    pub network: Arc<dyn Network>,
    /// The file system.
    pub disk: Arc<dyn Disk>,
    /// Resource usage of the process, for monitoring.
    pub system: Arc<dyn System>,
}

impl std::fmt::Debug for Environment {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.write_str("Environment")
    }
}
