//! One command's outcomes and execution times, in windows of five minutes.

use std::time::Duration;

use machine::{CommandRun, CommandSummary, Outcome, TimeMs};

const WINDOW_MS: u64 = 5 * 60_000;
const WINDOWS: usize = 12;
/// Four buckets for each power of two, from 1 µs to 33 s.
const BUCKETS: usize = 96;

/// The measured execution time of a run.
#[derive(Clone, Copy)]
pub struct Timing {
    pub took: Duration,
    /// The number of runs that this one represents.
    pub weight: u32,
}

pub(super) fn window_of(time: TimeMs) -> u64 {
    time.0 / WINDOW_MS
}

/// Returns whether `time` is in the window of `now`, in the rest of the hour before it, or later.
pub(super) fn is_recent(time: TimeMs, now: TimeMs) -> bool {
    window_of(time) + WINDOWS as u64 > window_of(now)
}

struct Window {
    /// The time of the first run.
    time: TimeMs,
    runs: u64,
    refusals: u64,
    failures: u64,
    buckets: [u32; BUCKETS],
}

impl Window {
    fn at(time: TimeMs) -> Window {
        Window {
            time,
            runs: 0,
            refusals: 0,
            failures: 0,
            buckets: [0; BUCKETS],
        }
    }
}

#[derive(Default)]
pub(super) struct Windows([Option<Window>; WINDOWS]);

impl Windows {
    pub fn record(&mut self, run: CommandRun<'_>, timing: Option<Timing>) {
        let number = window_of(run.time);
        let window = match &mut self.0[(number % WINDOWS as u64) as usize] {
            Some(window) if window_of(window.time) == number => window,
            slot => slot.insert(Window::at(run.time)),
        };
        window.runs += 1;
        window.refusals += u64::from(matches!(run.outcome, Outcome::Refused(_)));
        window.failures += u64::from(matches!(run.outcome, Outcome::Failed(_)));
        if let Some(Timing { took, weight }) = timing {
            let count = &mut window.buckets[bucket_of(took)];
            *count = count.saturating_add(weight);
        }
    }

    pub fn summary(&self, command: Option<&str>, now: TimeMs) -> CommandSummary {
        let recent = || self.0.iter().flatten().filter(|window| is_recent(window.time, now));
        let counts = std::array::from_fn(|bucket| recent().map(|window| u64::from(window.buckets[bucket])).sum());
        CommandSummary {
            command: command.map(str::to_owned),
            runs: recent().map(|window| window.runs).sum(),
            refusals: recent().map(|window| window.refusals).sum(),
            failures: recent().map(|window| window.failures).sum(),
            p50_us: percentile_us(&counts, 50),
            p99_us: percentile_us(&counts, 99),
        }
    }
}

/// Selects a bucket by the three most significant bits of the microseconds.
fn bucket_of(took: Duration) -> usize {
    let micros = u32::try_from(took.as_micros()).unwrap_or(u32::MAX);
    let shift = micros.max(4).ilog2() - 2;
    ((4 * shift + (micros >> shift)) as usize).min(BUCKETS - 1)
}

/// Returns the upper bound of the bucket that contains the percentile.
fn percentile_us(counts: &[u64; BUCKETS], percent: u64) -> Option<u64> {
    let rank = (counts.iter().sum::<u64>() * percent).div_ceil(100).max(1);
    let mut seen = 0;
    let bucket = counts.iter().position(|count| {
        seen += count;
        seen >= rank
    })? as u64;
    let shift = (bucket / 4).saturating_sub(1);
    Some((bucket - 4 * shift + 1) << shift)
}
