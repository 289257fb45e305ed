//! Loads the rows of committed commands concurrently, while the applier waits for the disk.
//!
//! Threads run the commands against a read version and discard the effects. The only trace is that the rows are cached.
//! A command that depends on an earlier one may load the wrong rows, which costs only time.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use environment::Environment;
use environment::channel::Semaphore;
use host::Registry;
use machine::{Applications, Machine, Request, RequestView, Stop};
use store::state::{ColdReads, ReadVersion};

use crate::state::buffer_limits::BufferLimits;
use crate::state::shared_state::SharedState;

/// The number of concurrent disk reads.
const THREADS_MAX: usize = 32;
/// The number of threads if memory or address space is short. Each has its own stack and instances.
const THREADS_MIN: usize = 4;
/// The size of the entries whose commands are copied for one batch.
const ENTRY_BYTES_MAX: usize = 4 << 20;
/// The number of commands per cold read up to which prefetching gains more than running each command twice costs.
const COMMANDS_PER_COLD_READ_MAX: u64 = 8;
/// The number of commands over which cold reads are counted.
const SAMPLE_COMMANDS: u64 = 64;

pub struct Prefetcher {
    environment: Environment,
    registry: Registry,
    cold_reads: Arc<ColdReads>,
    threads: Arc<Semaphore>,
    /// The commands since the cold reads were last counted.
    commands: u64,
    is_cold: bool,
}

/// The prefetching for one batch of entries. Dropping it ends the threads after their current commands.
pub struct Prefetch(Arc<Work>);

struct Work {
    machine: Machine,
    rows: ReadVersion,
    requests: Vec<Request>,
    next: AtomicUsize,
}

impl Prefetcher {
    /// The number of threads follows the memory budget, like `buffers`.
    pub fn new(
        environment: &Environment,
        registry: &Registry,
        shared: &SharedState,
        buffers: &BufferLimits,
    ) -> Prefetcher {
        let cold_reads = shared.state.cold_reads();
        cold_reads.measure_with(&environment.clock);
        Prefetcher {
            environment: environment.clone(),
            registry: registry.clone(),
            cold_reads,
            threads: Arc::new(Semaphore::new(
                (buffers.apply_queue_bytes >> 20).clamp(THREADS_MIN, THREADS_MAX),
            )),
            commands: 0,
            is_cold: false,
        }
    }

    /// Records that commands were applied.
    pub fn observe(&mut self, commands: usize) {
        self.commands += commands as u64;
        if self.commands >= SAMPLE_COMMANDS {
            self.is_cold = self.cold_reads.take() * COMMANDS_PER_COLD_READ_MAX >= std::mem::take(&mut self.commands);
        }
    }

    /// Starts to load the rows of the next entries' commands, if recent commands have waited for the disk.
    pub fn start<'a>(&self, shared: &SharedState, entries: impl Iterator<Item = &'a [u8]>) -> Option<Prefetch> {
        if !self.is_cold {
            return None;
        }
        let mut bytes = 0;
        let requests = entries
            .take_while(|entry| {
                bytes += entry.len();
                bytes - entry.len() < ENTRY_BYTES_MAX
            })
            .filter_map(|entry| RequestView::all(entry).ok().flatten())
            .flatten();
        // The applier begins with the first command itself.
        let requests: Vec<Request> = requests.skip(1).map(|request| request.to_request()).collect();
        if requests.is_empty() {
            return None;
        }
        let work = Arc::new(Work {
            machine: shared.machine.copy_for_trial(),
            rows: shared.state.read_version().counted_in(self.cold_reads.clone()),
            requests,
            next: AtomicUsize::new(0),
        });
        let permits = std::iter::from_fn(|| self.threads.clone().try_acquire_owned().ok());
        let threads_max = if self.registry.has_address_space() {
            THREADS_MAX
        } else {
            THREADS_MIN
        };
        for permit in permits.take(work.requests.len().div_ceil(2).min(threads_max)) {
            let (work, registry) = (work.clone(), self.registry.clone());
            let thread = async move {
                // The applier meets the same fault, and reports it.
                Stop::catch_panic(|| {
                    work.run(&registry);
                    Ok(())
                })
                .ok();
                drop(permit);
            };
            let started = Stop::catch_panic(|| {
                self.environment.spawn_worker("prefetch", thread);
                Ok(())
            });
            if started.is_err() {
                // The process has reached its limit of threads.
                self.threads.close();
            }
        }
        Some(Prefetch(work))
    }
}

impl Work {
    fn run(&self, registry: &Registry) {
        let mut applications = registry.host().speculative();
        let mut converter = registry.host().speculative();
        let mut application = "";
        while let Some(request) = self.requests.get(self.next.fetch_add(1, Ordering::Relaxed)) {
            // The process has a limited number of instances, which the applier must not run out of.
            if std::mem::replace(&mut application, &request.application) != request.application {
                applications.end_entry();
                converter.end_entry();
            }
            self.machine
                .touch_rows(request, &self.rows, &mut applications, &mut converter);
        }
    }
}

impl Drop for Prefetch {
    fn drop(&mut self) {
        self.0.next.store(self.0.requests.len(), Ordering::Relaxed);
    }
}
