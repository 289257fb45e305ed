//! Makes a replay record an application's writes and correct a bad release, and continues it with later entries.

use bytes::Bytes;
use machine::log::codec::Codec;
use machine::repair::RepairRange;
use machine::replay::{Correction, Observer, RowChange};
use machine::{Entry, TimeMs, Version};
use store::log::read_page;

use super::{Candidate, Error, Replay};
use crate::raft::{Committed, CommittedPayload};

impl Replay {
    /// Records the writes of an application from the next entry on.
    pub fn observe(&mut self, application: &str) {
        application.clone_into(&mut self.observer().application);
    }

    /// Returns the records since [`Replay::observe`]. The caller should drain them after each entry.
    pub fn observer(&mut self) -> &mut Observer {
        self.player.machine.observer()
    }

    /// Tracks the rows that the observed application would have if `fixed` had replaced `release` in `range`.
    ///
    /// # Errors
    /// Fails if the fixed code cannot run.
    pub fn correct(&mut self, range: RepairRange, release: Version, fixed: &Candidate) -> Result<(), Error> {
        let Candidate {
            manifest,
            contract,
            code,
            module,
        } = fixed.clone();
        let prepared = self.player.registry.prepare(&manifest, &code, module.as_deref());
        prepared.map_err(|error| Error::Refused {
            index: range.first,
            reason: error.to_string(),
        })?;
        self.player.enable_reruns();
        self.observer().correction = Some(Correction::new(range, release, manifest, contract, code));
        Ok(())
    }

    /// Returns the current and the correct value of each wrong row.
    ///
    /// # Errors
    /// Returns the reason why the correct rows are unknown.
    pub fn corrected_rows(&mut self) -> Result<Vec<RowChange>, String> {
        self.player.corrected_rows()
    }

    /// Returns the log time of the last applied entry.
    #[must_use]
    pub fn time(&self) -> TimeMs {
        self.player.machine.time()
    }

    /// Returns the log time after the next entry, or `None` after the last entry.
    ///
    /// # Errors
    /// See [`Error`].
    pub fn next_time(&mut self) -> Result<Option<TimeMs>, Error> {
        let index = self.applied().next();
        if index > self.last() {
            return Ok(None);
        }
        let record = self.record(index)?;
        self.records.push_front(record.clone());
        let time = match Committed::read(record)
            .map_err(|error| Error::stopped(index, error))?
            .payload
        {
            CommittedPayload::Machine(payload) => Entry::from_bytes(&payload).ok().map(|entry| entry.time),
            CommittedPayload::Blank | CommittedPayload::Members(_) => None,
        };
        Ok(Some(self.time().max(time.unwrap_or_default())))
    }

    /// Continues a finished replay with a page of committed entries from a node.
    ///
    /// # Errors
    /// Fails if the page is empty or invalid.
    pub fn extend(&mut self, page: &Bytes) -> Result<(), Error> {
        let records = read_page(page).map_err(|error| Error::Copy(error.to_string()))?;
        let last = records
            .last()
            .map(|record| record.index)
            .filter(|last| *last > self.applied());
        let last = last.ok_or_else(|| Error::Copy(format!("the node did not send entry {}", self.applied().next())))?;
        self.records = records.into();
        self.go_on_to(last);
        Ok(())
    }
}
