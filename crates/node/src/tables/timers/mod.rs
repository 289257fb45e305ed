//! The leader proposes the entries that run due timers and delete expired rows.
//!
//! One entry runs only a few timers, so a backlog is processed in bursts of entries that commit together. One burst is in flight at a
//! time, and commands are applied between two bursts. The size of a burst follows the measured apply time: it grows for cheap timers,
//! and shrinks to one entry for expensive ones.

pub(crate) mod backlog;

use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use machine::{Body, Commands, Decision, RunTimers, TimeMs, limits};
use tracing::{debug, warn};

use crate::background::StateWatch;
use crate::limits::EXECUTOR_INTERVAL;
use crate::metrics::Metrics;
use crate::state::clocks::Clocks;

/// Maximum number of entries in a burst. A burst of this size runs as many timers as one entry can hold commands.
const BURST_ENTRIES_MAX: u32 = (limits::ENTRY_COMMANDS_MAX / limits::TIMERS_OF_ENTRY_MAX) as u32;
/// Minimum apply time budget of a burst. A command that arrives during a burst waits about this long.
const BURST_TIME: Duration = Duration::from_millis(10);
/// Pause between bursts when there is no backlog. It batches timers that become due one by one, and throttles a timer
/// that keeps scheduling itself.
const BATCH_INTERVAL: Duration = Duration::from_millis(20);

pub(crate) async fn run(mut watch: StateWatch, clocks: Clocks, commands: Arc<dyn Commands>, metrics: Arc<Metrics>) {
    let (mut entries, mut last_error) = (1, String::new());
    loop {
        let now = clocks.log_time();
        let next = watch.state.summary().timer_to_run();
        let Some(due) = next.filter(|next| *next <= now) else {
            // A command may schedule an earlier timer in the meantime.
            let until_next = next.map_or(EXECUTOR_INTERVAL, |next| Duration::from_millis(next.0 - now.0));
            if !watch.changed_within(until_next.min(EXECUTOR_INTERVAL)).await {
                return;
            }
            continue;
        };
        let pause = match propose(&*commands, &metrics, due, entries).await {
            Ok(burst) => {
                let has_backlog = watch.state.summary().timer_to_run().is_some_and(|next| next < now);
                debug!(entries, has_backlog, "ran due timers");
                entries = burst.next_size(has_backlog);
                last_error.clear();
                if has_backlog {
                    continue;
                }
                BATCH_INTERVAL
            }
            Err(error) => {
                if error != last_error {
                    warn!(error, "could not run due timers; the leader will retry");
                }
                (entries, last_error) = (1, error);
                EXECUTOR_INTERVAL
            }
        };
        if !watch.pause(pause).await {
            return;
        }
    }
}

/// Proposes a burst, and waits until it is applied.
async fn propose(commands: &dyn Commands, metrics: &Metrics, due: TimeMs, entries: u32) -> Result<Burst, String> {
    let start = metrics.clock.now();
    let proposals = (0..entries).map(|_| commands.propose(Body::RunTimers(RunTimers { due })));
    let mut applying = Duration::ZERO;
    for decision in join_all(proposals).await {
        match decision.map_err(|error| error.to_string())? {
            Decision::Done { index } => applying += metrics.entries.times(index).applying(),
            Decision::Refused { reason, .. } => return Err(reason),
            other => return Err(format!("unexpected decision {other:?}")),
        }
    }
    Ok(Burst {
        entries,
        applying,
        elapsed: metrics.clock.now() - start,
    })
}

/// Measurements of an applied burst.
struct Burst {
    entries: u32,
    /// The time spent applying its entries.
    applying: Duration,
    /// The time from proposing it until its last entry was applied.
    elapsed: Duration,
}

impl Burst {
    /// Returns the number of entries for the next burst.
    ///
    /// The apply time budget of a burst is [`BURST_TIME`], or the time that the previous burst waited for replication
    /// and for other entries if that is longer. Timers therefore keep up on a slow network or a saturated node, and at
    /// most double the latency of commands there.
    fn next_size(&self, has_backlog: bool) -> u32 {
        let budget = BURST_TIME.max(self.elapsed.saturating_sub(self.applying));
        let per_entry = (self.applying / self.entries).as_nanos().max(1);
        let affordable = u32::try_from(budget.as_nanos() / per_entry).unwrap_or(u32::MAX);
        let wanted = if has_backlog {
            self.entries * 2
        } else {
            self.entries / 2
        };
        wanted.min(affordable).clamp(1, BURST_ENTRIES_MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn burst_size_follows_apply_time() {
        let next = |entries, applying_ms, elapsed_ms, has_backlog| {
            let burst = Burst {
                entries,
                applying: Duration::from_millis(applying_ms),
                elapsed: Duration::from_millis(elapsed_ms),
            };
            burst.next_size(has_backlog)
        };
        assert_eq!(next(4, 2, 3, true), 8);
        assert_eq!(next(BURST_ENTRIES_MAX, 0, 0, true), BURST_ENTRIES_MAX);
        assert_eq!(next(16, 32, 33, true), 5, "commands wait for 10 ms");
        assert_eq!(next(16, 32, 82, true), 25, "replication or commands took 50 ms");
        assert_eq!(next(16, 8000, 8001, true), 1, "expensive timers still make progress");
        assert_eq!((next(8, 1, 2, false), next(1, 1, 2, false)), (4, 1));
    }
}
