//! Limits the CPU share of checkpoints, compactions and full scans while other threads wait for a processor.
//!
//! Each of these threads can occupy a processor for seconds, so a backlog of commands builds up on a small machine. A lower
//! priority would starve them under sustained load. Instead, they sleep whenever the kernel reports contention.

use std::fs::File;
use std::os::unix::fs::FileExt;
use std::time::Duration;

/// The slowdown of a checkpoint. It is small, because the applier waits if checkpoints fall behind.
pub(super) const CHECKPOINT_SLOWDOWN: u32 = 2;
/// The slowdown of a compaction or a full scan.
pub(super) const BACKGROUND_SLOWDOWN: u32 = 4;

/// The calling thread's scheduler statistics. If the kernel does not provide them, nothing is throttled.
const STATISTICS: &str = "/proc/thread-self/schedstat";
/// The amount of work between two readings of the statistics.
const CHECK_BYTES: usize = 128 << 10;
/// The work that is counted for a row in addition to its size.
const ROW_BYTES: usize = 512;
/// The minimum CPU time between two pauses.
const STEP: Duration = Duration::from_millis(1);
/// The maximum CPU time that one pause compensates for.
const STEP_MAX: Duration = Duration::from_millis(20);
/// The processors count as contended if a thread waits for at least this fraction of its running time.
const CONTENDED_DIVISOR: u32 = 8;

/// The throttle of one job. It must be used on the thread that created it.
pub(super) struct Throttle {
    statistics: Option<File>,
    /// The ratio of the job's duration to its CPU time, under contention.
    slowdown: u32,
    unchecked_bytes: usize,
    step_start: Option<Times>,
}

/// The time that a thread has spent on a processor, and waiting for one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Times {
    running: Duration,
    waiting: Duration,
}

impl Throttle {
    pub(super) fn new(slowdown: u32) -> Throttle {
        Throttle {
            statistics: File::open(STATISTICS).ok(),
            slowdown,
            unchecked_bytes: 0,
            step_start: None,
        }
    }

    /// Counts a processed row, and returns the pause that is due.
    fn pause_after(&mut self, row_bytes: usize) -> Option<Duration> {
        self.unchecked_bytes += ROW_BYTES + row_bytes;
        if self.unchecked_bytes < CHECK_BYTES {
            return None;
        }
        self.unchecked_bytes = 0;
        let now = read(self.statistics.as_ref()?)?;
        let start = *self.step_start.get_or_insert(now);
        let running = now.running.saturating_sub(start.running);
        let waiting = now.waiting.saturating_sub(start.waiting);
        if running < STEP {
            return None;
        }
        self.step_start = Some(now);
        let pause = (running.min(STEP_MAX) * self.slowdown.saturating_sub(1)).checked_sub(waiting);
        pause.filter(|_| waiting >= running / CONTENDED_DIVISOR)
    }

    /// Counts a processed row, and sleeps if the job has exceeded its share.
    #[expect(clippy::disallowed_methods, reason = "the simulator has another backend")]
    pub(super) fn count(&mut self, row_bytes: usize) {
        if let Some(pause) = self.pause_after(row_bytes) {
            std::thread::sleep(pause);
        }
    }
}

/// Reads the first two fields, which are in nanoseconds (Linux's `Documentation/scheduler/sched-stats.rst`).
fn read(statistics: &File) -> Option<Times> {
    let mut text = [0; 64];
    let length = statistics.read_at(&mut text, 0).ok()?;
    let mut fields = str::from_utf8(text.get(..length)?).ok()?.split(' ');
    let mut next = || fields.next()?.parse().ok().map(Duration::from_nanos);
    Some(Times {
        running: next()?,
        waiting: next()?,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the pause of a job with a quarter of a processor, after a step with the given times.
    fn pause_us(running_us: u64, waiting_us: u64) -> Option<u128> {
        let file = tempfile::tempfile().unwrap();
        let mut throttle = Throttle::new(4);
        throttle.statistics = Some(file.try_clone().unwrap());
        file.write_all_at(b"5000 7000 1\n", 0).unwrap();
        assert_eq!(throttle.pause_after(CHECK_BYTES), None);
        let after = format!("{} {} 2\n", (running_us + 5) * 1000, (waiting_us + 7) * 1000);
        file.write_all_at(after.as_bytes(), 0).unwrap();
        throttle.pause_after(CHECK_BYTES).map(|pause| pause.as_micros())
    }

    #[test]
    fn job_pauses_only_under_contention() {
        assert_eq!(pause_us(4_000, 499), None);
        assert_eq!(pause_us(4_000, 500), Some(11_500));
        assert_eq!(pause_us(999, 500), None);
    }

    #[test]
    fn waiting_counts_as_pause() {
        assert_eq!(pause_us(4_000, 11_000), Some(1_000));
        assert_eq!(pause_us(4_000, 13_000), None);
    }

    #[test]
    fn long_step_has_bounded_pause() {
        assert_eq!(pause_us(200_000, 30_000), Some(30_000));
    }

    #[test]
    fn unusable_statistics_disable_the_throttle() {
        let mut throttle = Throttle::new(4);
        for statistics in [None, Some(tempfile::tempfile().unwrap())] {
            throttle.statistics = statistics;
            assert_eq!(throttle.pause_after(CHECK_BYTES), None);
        }
    }
}
