//! Prevents a crash loop on an entry that triggers an internal error in the server.
//!
//! Each failure is recorded in the data directory before the node stops. After an entry has stopped the node twice, the
//! node parks at that entry instead. A parked node still replicates the log and votes, and reports why it is not
//! applying entries.

use machine::{Index, Stop};
use store::format::fault::{self, FAULT_FILE, Fault};

use super::lifecycle::Lifecycle;

/// Number of times that an entry may stop the node before it is quarantined.
const STOPS_MAX: u64 = 2;
/// Maximum stored length of a failure message, in bytes.
const REASON_BYTES_MAX: usize = 1024;
/// The version of this binary. A different version retries a quarantined entry, because it may contain a fix.
const BINARY: &str = env!("CARGO_PKG_VERSION");

/// The stop count that marks an entry as skipped by a committed decision. No binary may apply such an entry.
const SKIPPED: u64 = u64::MAX;

/// The record of the entry at which this node last failed.
pub struct Quarantine {
    lifecycle: Lifecycle,
    fault: Option<Fault>,
}

impl Quarantine {
    /// Loads the record from the data directory, and discards it if its entry is at or before `applied`.
    ///
    /// # Errors
    /// Fails if the record cannot be read.
    pub fn read(lifecycle: &Lifecycle, applied: Index) -> Result<Quarantine, store::format::Error> {
        let mut quarantine = Quarantine {
            lifecycle: lifecycle.clone(),
            fault: fault::read(&**lifecycle.disk(), lifecycle.data())?,
        };
        if quarantine.fault.as_ref().is_some_and(|fault| fault.index <= applied) {
            quarantine.forget();
        }
        Ok(quarantine)
    }

    /// Returns the node's lifecycle handle.
    pub fn lifecycle(&self) -> &Lifecycle {
        &self.lifecycle
    }

    /// Returns whether the entry at `index` must not be attempted again.
    pub fn is_quarantined(&self, index: Index) -> bool {
        self.fault.as_ref().is_some_and(|fault| is_final(fault, index))
    }

    /// Runs `work` for an entry, unless the entry is quarantined.
    ///
    /// # Errors
    /// Returns any error from `work`, [`Stop::Fault`] if it panics, or [`Stop::Park`] if the entry is quarantined.
    pub fn guard<T>(&self, index: Index, work: impl FnOnce() -> Result<T, Stop>) -> Result<T, Stop> {
        if let Some(fault) = self.fault.as_ref().filter(|fault| is_final(fault, index)) {
            return Err(Stop::Park(parked(fault, index)));
        }
        Stop::catch_panic(work)
    }

    /// Records that an entry is skipped, and then runs `work` to skip it.
    ///
    /// # Errors
    /// Returns any error from `work`, [`Stop::Fault`] if it panics, or [`Stop::Halt`] if the record cannot be written.
    pub fn skip<T>(&mut self, index: Index, by: Index, work: impl FnOnce() -> Result<T, Stop>) -> Result<T, Stop> {
        self.record_skip(index, by)
            .map_err(|error| Stop::Halt(error.to_string()))?;
        Stop::catch_panic(work)
    }

    /// Records that entry `by` skips the entry at `index`. The decision comes later in the log, so after a restart from
    /// an older checkpoint the node may reach the skipped entry before it knows of the decision.
    ///
    /// # Errors
    /// Fails on an I/O error.
    pub fn record_skip(&mut self, index: Index, by: Index) -> Result<(), store::format::Error> {
        // Do not overwrite the record of a later entry. That entry's stop count must keep growing, or it could never be
        // skipped.
        if self.fault.as_ref().is_some_and(|noted| noted.index > index) {
            return Ok(());
        }
        let fault = Fault {
            index,
            stops: SKIPPED,
            binary: BINARY.to_owned(),
            reason: format!("skipped by the decision in entry {by}"),
        };
        if self.fault.as_ref() != Some(&fault) {
            fault::write(&**self.lifecycle.disk(), self.lifecycle.data(), &fault)?;
            self.fault = Some(fault);
        }
        Ok(())
    }

    /// Records a failure at `index` before the node stops.
    pub fn record_failure(&mut self, index: Index, reason: &str) {
        let before = self.fault.take().filter(|fault| is_same(fault, index));
        let fault = Fault {
            index,
            stops: before.map_or(0, |fault| fault.stops).saturating_add(1),
            binary: BINARY.to_owned(),
            reason: truncate_reason(reason),
        };
        if let Err(error) = fault::write(&**self.lifecycle.disk(), self.lifecycle.data(), &fault) {
            tracing::warn!(%error, "cannot record the entry that is stopping this node");
        }
        self.fault = Some(fault);
    }

    /// Clears the failure record once its entry has been applied.
    pub fn mark_applied(&mut self, index: Index) {
        let over = |fault: &Fault| fault.index <= index && fault.stops != SKIPPED;
        if self.fault.as_ref().is_some_and(over) {
            self.forget();
        }
    }

    fn forget(&mut self) {
        self.fault = None;
        let note = self.lifecycle.data().join(FAULT_FILE);
        if let Err(error) = self.lifecycle.disk().remove_file(&note) {
            tracing::warn!(%error, "cannot delete the failure record of an entry that no longer stops this node");
        }
    }
}

/// Truncates a failure message to `REASON_BYTES_MAX` bytes.
pub fn truncate_reason(reason: &str) -> String {
    reason[..reason.floor_char_boundary(REASON_BYTES_MAX)].to_owned()
}

fn is_same(fault: &Fault, index: Index) -> bool {
    fault.index == index && fault.binary == BINARY
}

fn is_final(fault: &Fault, index: Index) -> bool {
    let skipped = fault.index == index && fault.stops == SKIPPED;
    skipped || is_same(fault, index) && fault.stops >= STOPS_MAX
}

fn parked(fault: &Fault, index: Index) -> String {
    let Fault { stops, reason, .. } = fault;
    if *stops == SKIPPED {
        return format!("entry {index} is {reason}, which this node has not received again yet");
    }
    format!(
        "entry {index} has stopped this node {stops} times, most recently with: {reason}. This is a bug in \
             Seachange, not in the application. The node still replicates the log and votes, but applies no more \
             entries until it is started with a version other than {BINARY}. To retry with this version, stop the \
             node, remove the file {FAULT_FILE} from its data directory, and start it. If all nodes are parked at \
             this entry and no fixed version exists, run `seachange entry skip {index}` to skip the entry on all \
             nodes"
    )
}
