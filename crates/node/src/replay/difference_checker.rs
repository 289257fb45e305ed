//! Decides whether a version's results on a recording are acceptable. A difference is acceptable if the manifest
//! declares it, or if the new events downcast to the recorded ones. Rehearsals apply the same rules.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use host::{Judge, Registry};
use machine::{
    ApplicationVersion, Applications, ChangeId, Contract, EVENT_VERSION_FIRST, Index, Outcome, Schedule,
    TransformError, Trial, TrialResult, apply_downcasts,
};

use super::tables::{RowDiffers, RowRead};
use super::{EmittedEvent, Error, EventsDiffer, OutcomesDiffer};

/// Evaluates the differences for one candidate version.
pub(super) struct DifferenceChecker {
    judge: Judge,
    /// Runs downcasts.
    converter: host::Host,
    contract: Contract,
    transform: Option<ApplicationVersion>,
}

impl DifferenceChecker {
    /// Creates a checker for a version with `contract`. `transform` is the version that runs the contract's programs.
    pub(super) fn of(
        registry: &Registry,
        contract: &Contract,
        transform: Option<&ApplicationVersion>,
    ) -> DifferenceChecker {
        DifferenceChecker {
            judge: Judge::new(registry),
            converter: registry.host(),
            contract: contract.clone(),
            transform: transform.cloned(),
        }
    }

    /// Returns whether a differing outcome is acceptable.
    pub(super) fn approves_outcome(&mut self, differs: &OutcomesDiffer) -> Result<bool, Error> {
        let end = |outcome: &Outcome| TrialResult {
            outcome: outcome.clone(),
            ..applied()
        };
        self.approves(differs.index, &differs.command, end(&differs.real), end(&differs.other))
    }

    /// Returns whether an entry's differing events are acceptable, either in their current version or downcast to an
    /// earlier one. A recording does not say which command emitted an event, so each of `commands` is tried.
    pub(super) fn approves_events(&mut self, differs: &EventsDiffer, commands: &BTreeSet<&str>) -> Result<bool, Error> {
        let version = self.contract.events.version_of(&differs.stream);
        for to in (EVENT_VERSION_FIRST..=version).rev() {
            let Some(downcast) = self.downcast_events(differs, version, to)? else {
                continue;
            };
            for command in commands {
                if self.approves(differs.index, command, emitted(&differs.real), emitted(&downcast))? {
                    return Ok(true);
                }
            }
        }
        Ok(false)
    }

    /// Returns whether a row that differs at the end is acceptable. The row is not attributed to any command.
    pub(super) fn approves_row(&mut self, index: Index, table: &str, row: &RowDiffers) -> Result<bool, Error> {
        let end = |read: &RowRead| {
            let document = match read {
                RowRead::Absent => None,
                RowRead::Document(document) => Some(document.clone()),
                RowRead::Failed(_) => return None,
            };
            let rows = BTreeMap::from([((table.to_owned(), row.key.clone()), document)]);
            Some(TrialResult { rows, ..applied() })
        };
        match (end(&row.real), end(&row.other)) {
            (Some(real), Some(other)) => self.approves(index, "", real, other),
            _ => Ok(false),
        }
    }

    fn approves(&mut self, index: Index, command: &str, real: TrialResult, new: TrialResult) -> Result<bool, Error> {
        let trial = Trial {
            change: ChangeId(0),
            index,
            position: 0,
            command,
            real,
            new,
            lossy: Vec::new(),
            wordless: true,
            declared: &self.contract.differences,
            transform: self.transform.as_ref(),
        };
        self.judge
            .approves(&trial)
            .map_err(|stop| Error::stopped(index, stop.reason()))
    }

    /// Returns the candidate's events downcast to version `to`, or `None` if no downcast succeeds.
    fn downcast_events(
        &mut self,
        differs: &EventsDiffer,
        from: u16,
        to: u16,
    ) -> Result<Option<Vec<EmittedEvent>>, Error> {
        let casts = self.contract.events.downcasts_of(&differs.stream, from, to);
        let Some(casts) = casts else { return Ok(None) };
        let mut events = differs.other.clone();
        let Some(transform) = self.transform.as_ref().filter(|_| !casts.is_empty()) else {
            return Ok(casts.is_empty().then_some(events));
        };
        for event in &mut events {
            match apply_downcasts(transform, &casts, &event.value, &mut self.converter) {
                Ok(value) => event.value = value,
                Err(TransformError::Failed(_)) => return Ok(None),
                Err(TransformError::Stop(stop)) => return Err(Error::stopped(differs.index, stop.reason())),
            }
        }
        self.converter.end_entry();
        Ok(Some(events))
    }
}

fn applied() -> TrialResult {
    TrialResult {
        outcome: Outcome::Applied(Bytes::new()),
        events: Vec::new(),
        rows: BTreeMap::new(),
        schedule: Schedule::default(),
    }
}

fn emitted(events: &[EmittedEvent]) -> TrialResult {
    let seen = |event: &EmittedEvent| (event.stream.clone(), event.key.clone(), event.value.clone());
    TrialResult {
        events: events.iter().map(seen).collect(),
        ..applied()
    }
}
