//! The production environment: tokio's runtime, timers and sockets, and the operating system's files.
//!
//! Only this module calls those APIs. All other code uses [`Environment`].
#![allow(clippy::disallowed_methods)] // this module implements the replacements for the disallowed methods

mod disk;
mod network;
mod reserved_port;
mod system;
mod threads;
mod uncached;

use std::fs::File;
use std::io::Read;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant as StdInstant, SystemTime, UNIX_EPOCH};

use crate::{BoxFuture, Clock, Environment, Instant, Pace, RandomSource, Tasks};
use threads::Threads;

pub use disk::{RealDisk, write_privately};
pub use network::RealNetwork;
#[doc(hidden)]
pub use reserved_port::ReservedPort;
pub use system::{RealSystem, raise_files_max};

/// Returns the production environment. Must be called within a tokio runtime, on which its tasks are then spawned.
pub fn environment() -> Environment {
    with_tasks(RealTasks(Some(tokio::runtime::Handle::current())))
}

/// Returns a production environment that is not tied to a runtime. Each task is spawned on the caller's current
/// runtime.
pub(crate) fn anywhere() -> Environment {
    with_tasks(RealTasks(None))
}

fn with_tasks(tasks: RealTasks) -> Environment {
    // The scaled clock is shared by the whole process, like the real clock.
    static PACE: OnceLock<Arc<Pace>> = OnceLock::new();
    // Open the random source now, before file descriptors can run out. If this fails, its first use reports the error.
    OsRandom::source().ok();
    Environment {
        clock: Arc::new(RealClock),
        pace: PACE.get_or_init(Arc::default).clone(),
        tasks: Arc::new(tasks),
        chance: Arc::new(OsRandom),
        network: Arc::new(RealNetwork),
        disk: Arc::new(RealDisk),
        system: Arc::new(RealSystem),
    }
}

/// A clock whose origin is its first use in the process, so that instants from different environments are comparable.
struct RealClock;

impl RealClock {
    fn origin() -> StdInstant {
        static ORIGIN: OnceLock<StdInstant> = OnceLock::new();
        *ORIGIN.get_or_init(StdInstant::now)
    }
}

impl Clock for RealClock {
    fn now(&self) -> Instant {
        Instant(RealClock::origin().elapsed())
    }

    fn wall_ms(&self) -> u64 {
        SystemTime::now()
            .duration_since(UNIX_EPOCH)
            .map_or(0, |since| u64::try_from(since.as_millis()).unwrap_or(0))
    }

    fn sleep_until(&self, deadline: Instant) -> BoxFuture<'static, ()> {
        let at = RealClock::origin() + representable(deadline, self.now()).0;
        Box::pin(tokio::time::sleep_until(at.into()))
    }
}

/// Limits a wait to a year, because the OS clock cannot represent every deadline.
fn representable(deadline: Instant, now: Instant) -> Instant {
    deadline.min(now + Duration::from_secs(60 * 60 * 24 * 365))
}

/// Spawns tasks on the given runtime, or on the caller's current runtime if it is `None`.
struct RealTasks(Option<tokio::runtime::Handle>);

impl RealTasks {
    fn runtime(&self) -> tokio::runtime::Handle {
        self.0.clone().unwrap_or_else(tokio::runtime::Handle::current)
    }
}

impl Tasks for RealTasks {
    fn spawn(&self, _name: &'static str, future: BoxFuture<'static, ()>) {
        self.runtime().spawn(future);
    }

    fn spawn_worker(&self, name: &'static str, future: BoxFuture<'static, ()>) {
        static THREADS: Threads = Threads::new();
        let runtime = self.runtime();
        let spawned = THREADS.spawn(name, move || runtime.block_on(future));
        // A node cannot run without its threads, and there is no caller to return the error to.
        if let Err(error) = spawned {
            panic!("cannot start the worker thread {name}: {error}");
        }
    }
}

struct OsRandom;

impl RandomSource for OsRandom {
    fn next_u64(&self) -> u64 {
        let mut bytes = [0; 8];
        match OsRandom::source().and_then(|mut source| source.read_exact(&mut bytes)) {
            Ok(()) => u64::from_le_bytes(bytes),
            Err(error) => panic!("cannot read random bytes from /dev/urandom: {error}"),
        }
    }
}

impl OsRandom {
    /// Returns `/dev/urandom`. It is opened only once, so that running out of file descriptors does not terminate the
    /// process.
    fn source() -> std::io::Result<&'static File> {
        static SOURCE: OnceLock<File> = OnceLock::new();
        if let Some(source) = SOURCE.get() {
            return Ok(source);
        }
        let opened = File::open("/dev/urandom")?;
        Ok(SOURCE.get_or_init(|| opened))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timers_work_after_years_of_uptime() {
        let now = Instant(Duration::from_secs(100_000_000));
        let soon = now + Duration::from_secs(1);
        assert_eq!(representable(soon, now), soon);
        assert!(representable(Instant(Duration::MAX), now).0 < 2 * now.0);
    }
}
