use environment::Instant;
use environment::metrics::{Counter, Histogram, Rarely};

use super::writer::WrittenFrame;
use crate::limits::{LOG_SYNC_SLOW, SLOW_WARNING_INTERVAL};

/// The metrics of the log writer since the log was opened.
#[derive(Debug)]
pub struct LogMetrics {
    /// The duration of each round's write.
    pub write: Histogram,
    /// The duration of each round's `fdatasync`.
    pub sync: Histogram,
    /// The number of records in each round.
    pub round_records: Histogram,
    /// The number of bytes written, including frame headers.
    pub bytes: Counter,
    slow: Rarely,
}

impl Default for LogMetrics {
    fn default() -> Self {
        LogMetrics {
            write: Histogram::seconds(),
            sync: Histogram::seconds(),
            round_records: Histogram::counts(),
            bytes: Counter::default(),
            slow: Rarely::every(SLOW_WARNING_INTERVAL),
        }
    }
}

impl LogMetrics {
    /// Records a round whose write started at `started` and finished at `written`, and whose sync finished at `synced`.
    pub(super) fn round(
        &self,
        placed: &[WrittenFrame],
        bytes: usize,
        started: Instant,
        written: Instant,
        synced: Instant,
    ) {
        self.write.time(written - started);
        self.sync.time(synced - written);
        let records = placed
            .iter()
            .filter(|placed| matches!(placed, WrittenFrame::Record(..)));
        self.round_records.size(records.count());
        self.bytes.add(bytes as u64);
        // A slow disk tends to stay slow, so the warning is rate-limited.
        if synced - written >= LOG_SYNC_SLOW
            && let Some(also) = self.slow.happened(synced)
        {
            let took_ms = (synced - written).as_millis();
            tracing::warn!(
                took_ms,
                bytes,
                also_since_the_last_line = also,
                "slow fdatasync of the log: every command waits for this sync"
            );
        }
    }
}
