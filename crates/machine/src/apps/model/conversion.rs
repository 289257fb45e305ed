//! The progress of converting rows to a new shape, and the entries that advance it.

use std::collections::BTreeMap;

use bytes::Bytes;

use crate::{Shape, TimeMs, limits, record};

/// The conversions of an application, by table.
pub type Conversions = BTreeMap<String, Conversion>;

/// The progress of one table's conversion.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Conversion {
    /// The target shape.
    pub to: Shape,
    /// The last key that was examined.
    pub reached: Bytes,
    /// The number of rows examined.
    pub examined: u64,
    /// The number of rows converted.
    pub converted: u64,
    /// The number of rows that could not be converted. They remain unchanged.
    pub failed: u64,
    /// A sample of the failed rows.
    pub samples: Vec<Unconverted>,
    /// The log time at which the conversion started.
    pub since: TimeMs,
    /// The log time at which the conversion finished, if it has.
    pub done: Option<TimeMs>,
    /// Whether an operator has paused the conversion.
    pub paused: bool,
    /// The maximum number of rows that the leader examines per second.
    pub rate: u64,
}
record!(Conversion {
    to,
    reached,
    examined,
    converted,
    failed,
    samples,
    since,
    done,
    paused,
    rate
});

/// A row that could not be converted to the current shape.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Unconverted {
    /// The row's key.
    pub key: Bytes,
    /// A human-readable reason.
    pub reason: String,
}
record!(Unconverted { key, reason });

impl Unconverted {
    /// Creates a record, truncating the reason, which may come from the application and have any length.
    pub(crate) fn new(key: Bytes, mut why: String) -> Unconverted {
        why.truncate(why.floor_char_boundary(limits::SAMPLE_BYTES_MAX));
        Unconverted { key, reason: why }
    }
}

/// An entry that converts the next batch of a table's rows.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConvertRows {
    pub application: String,
    pub table: String,
    /// The target shape.
    pub to: Shape,
    /// The key that the conversion must have reached. This makes an outdated batch from a former leader a no-op.
    pub after: Bytes,
    /// The maximum number of rows to examine.
    pub rows: u64,
}
record!(ConvertRows {
    application,
    table,
    to,
    after,
    rows
});

/// An entry that pauses, resumes or throttles an application's conversions, moves and index backfills.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ControlConversion {
    pub application: String,
    /// The new paused state, or `None` to leave it unchanged.
    pub paused: Option<bool>,
    /// The new limit in rows per second, or `None` to leave it unchanged.
    pub rate: Option<u64>,
}
record!(ControlConversion {
    application,
    paused,
    rate
});

impl Conversion {
    pub(crate) fn begin(to: Shape, since: TimeMs, before: Option<&Conversion>) -> Conversion {
        Conversion {
            to,
            reached: Bytes::new(),
            examined: 0,
            converted: 0,
            failed: 0,
            samples: Vec::new(),
            since,
            done: None,
            paused: before.is_some_and(|before| before.paused),
            rate: before.map_or(limits::CONVERSION_RATE_DEFAULT, |before| before.rate),
        }
    }

    /// Records a row that could not be converted.
    pub(crate) fn record_failure(&mut self, key: Bytes, reason: String) {
        self.failed += 1;
        if self.samples.len() < limits::CONVERSION_SAMPLES_MAX {
            self.samples.push(Unconverted::new(key, reason));
        }
    }
}
