//! The times at which the records of a plain topic's partition were appended. They prevent retention from immediately
//! deleting records that were appended with old timestamps.
//!
//! Segments store only the producers' timestamps. The state keeps an upper bound on the append time for each range of
//! offsets, and merges ranges as they age. A partition therefore has a few hundred ranges at most, whatever its age and
//! traffic.

use std::ops::Range;
use std::sync::Arc;

use super::model::state::PRECISION;
use super::rows::Kind;
use super::{AppendTimes, ApplyContext, Config, Topic};
use crate::{Feature, Offset, StateError, TimeMs};

/// The minimum length of a new window, in milliseconds. Each new window requires a write of the partition's row.
const WINDOW_MS_MIN: u64 = 1000;
const WINDOW_MS_MAX: u64 = 5000;

impl ApplyContext<'_, '_> {
    /// Records that a batch is appended at `base`. Most batches fall into the current window and change nothing.
    pub(super) fn record_append_time(&mut self, topic: &Topic, stream: &str, base: Offset) -> Result<(), StateError> {
        let (now, known) = (self.machine.time(), self.machine.kafka.append_times.get(stream));
        let is_covered = known.is_some_and(|known| known.windows.last().is_some_and(|last| now <= last.until));
        if is_covered || !self.machine.catalog.has(Feature::AppendTimes) {
            return Ok(());
        }
        // A topic without `retention.ms` is tracked too, because the setting can be added later.
        let retention_ms = topic.retention(Config::RETENTION_MS).unwrap_or(u64::MAX);
        let length_ms = (retention_ms / PRECISION).clamp(WINDOW_MS_MIN, WINDOW_MS_MAX);
        let start = self.machine.stream_starts().get(stream).copied().unwrap_or_default();
        let times = known.cloned().unwrap_or_default();
        self.save_append_times(stream, times.with_window(base, now, length_ms, start))
    }

    /// Records the source's bounds for the copied records at `offsets`.
    pub(super) fn copy_append_times(
        &mut self,
        stream: &str,
        offsets: Range<Offset>,
        bounds: &[(Offset, TimeMs)],
    ) -> Result<(), StateError> {
        let known = self.machine.kafka.append_times.get(stream).cloned().unwrap_or_default();
        let start = self.machine.stream_starts().get(stream).copied().unwrap_or_default();
        let mut times = AppendTimes::clone(&known);
        for (base, until) in bounds {
            let base = offsets.start.max(*base);
            if base < offsets.end && times.windows.last().is_none_or(|last| last.until < *until) {
                times = times.with_window(base, *until, 0, start);
            }
        }
        if times == *known {
            return Ok(());
        }
        self.save_append_times(stream, times)
    }

    fn save_append_times(&mut self, stream: &str, times: AppendTimes) -> Result<(), StateError> {
        self.put(&Kind::AppendTimes.key(&[stream.as_bytes()]), &times)?;
        self.machine
            .kafka
            .append_times
            .insert(stream.to_owned(), Arc::new(times));
        Ok(())
    }

    pub(super) fn delete_append_times(&mut self, stream: &str) -> Result<(), StateError> {
        if !self.machine.kafka.append_times.contains_key(stream) {
            return Ok(());
        }
        self.machine.kafka.append_times.remove(stream);
        self.delete(&Kind::AppendTimes.key(&[stream.as_bytes()]))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bounds_are_safe_close_and_few() {
        // Bursts of appends, separated by idle periods of up to several hours.
        let (mut times, mut appended, mut now) = (AppendTimes::default(), Vec::new(), 0);
        for offset in 0..5000 {
            now += WINDOW_MS_MAX + 1 + if offset % 700 == 0 { offset * offset } else { offset % 7 };
            times = times.with_window(Offset(offset), TimeMs(now), WINDOW_MS_MAX, Offset(0));
            appended.push(now);
        }
        assert!(times.windows.len() < 200, "{}", times.windows.len());
        for (offset, time) in (0..).map(Offset).zip(appended) {
            let is_retained = |cutoff| times.first_since(TimeMs(cutoff)).is_some_and(|first| first <= offset);
            assert!(is_retained(time), "{offset} would expire early");
            let error_ms = WINDOW_MS_MAX.max((now - time) / PRECISION);
            assert!(!is_retained(time + error_ms + 1), "{offset} would expire late");
        }
        let trimmed = times.with_window(Offset(5000), TimeMs(now + 9000), WINDOW_MS_MAX, Offset(4999));
        assert_eq!(trimmed.first_since(TimeMs(0)), Some(Offset(4999)));
    }
}
