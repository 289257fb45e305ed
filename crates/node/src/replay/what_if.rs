//! What-if replay. It runs two state machines side by side: one with the original history, and one in which a candidate
//! version is active from a given entry on.

use std::collections::BTreeMap;

use bytes::Bytes;
use machine::{Decision, Event, Index, Outcome, RequestView, record};

use super::tables::{TableCompared, compare_tables};
use super::{Candidate, Error, Replay, Step};

/// A replay of the original history, paired with a replay that uses a candidate version.
pub struct WhatIf {
    real: Replay,
    other: Replay,
    application: String,
    refusals: Vec<Decision>,
}

/// The result of applying one entry to both state machines.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Compared {
    /// The entry's result in the original history.
    pub real: Step,
    /// Commands whose outcomes differ.
    pub outcomes: Vec<OutcomesDiffer>,
    /// Streams whose events differ.
    pub events: Vec<EventsDiffer>,
}

/// A command whose outcome differs with the candidate version.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OutcomesDiffer {
    /// Index of the entry.
    pub index: Index,
    /// Position of the command in the entry.
    pub position: usize,
    /// The application's name.
    pub application: String,
    /// The command's name.
    pub command: String,
    /// The original outcome.
    pub real: Outcome,
    /// The outcome with the candidate version.
    pub other: Outcome,
}

/// The differing events that one entry emitted to one stream.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EventsDiffer {
    /// Index of the entry.
    pub index: Index,
    /// The stream's name.
    pub stream: String,
    /// The original events.
    pub real: Vec<EmittedEvent>,
    /// The events with the candidate version.
    pub other: Vec<EmittedEvent>,
}

/// An event without its offset.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EmittedEvent {
    /// The stream's name.
    pub stream: String,
    /// The event's key, if the application set one.
    pub key: Option<Bytes>,
    /// The event's value.
    pub value: Bytes,
}
record!(EmittedEvent { stream, key, value });

impl WhatIf {
    /// Forks `real`, and activates `candidate` in the fork from the next entry on.
    ///
    /// # Errors
    /// See [`Error`]. Returns [`Error::Refused`] if the candidate could not produce meaningful results.
    pub fn begin(mut real: Replay, candidate: &Candidate) -> Result<WhatIf, Error> {
        let mut other = real.fork()?;
        let refusals = other.force(candidate)?;
        Ok(WhatIf {
            real,
            other,
            refusals,
            application: candidate.manifest.application.clone(),
        })
    }

    /// Returns the reasons for which a real upgrade to the candidate would have been refused at the starting point. The
    /// candidate is run regardless.
    #[must_use]
    pub fn refusals(&self) -> &[Decision] {
        &self.refusals
    }

    /// Sets the index of the last entry to replay.
    pub fn go_on_to(&mut self, last: Index) {
        self.real.go_on_to(last);
        self.other.go_on_to(last);
    }

    /// Returns the replay of the original history.
    #[must_use]
    pub fn real(&self) -> &Replay {
        &self.real
    }

    /// Returns the replay with the candidate version.
    #[must_use]
    pub fn other(&self) -> &Replay {
        &self.other
    }

    /// Applies the next entry to both state machines. Returns `None` after the last entry.
    ///
    /// # Errors
    /// See [`Error`].
    pub fn step(&mut self) -> Result<Option<Compared>, Error> {
        self.real.player.machine.unkeyed_commands = Some(Default::default());
        self.real.player.machine.entry_fuel.recorded = Some(Default::default());
        let real = self.real.step()?;
        self.other.player.machine.entry_fuel.forced = self.real.player.machine.entry_fuel.recorded.take();
        self.other.player.machine.forced_unkeyed = self.real.player.machine.unkeyed_commands.take().unwrap_or_default();
        let (Some(real), Some(other)) = (real, self.other.step()?) else {
            return Ok(None);
        };
        let mut outcomes = Vec::new();
        if real.replies != other.replies {
            let requests = RequestView::all(&real.payload).map_err(Error::unreadable)?;
            let replies = real.replies.iter().zip(&other.replies);
            for (place, (request, (ours, theirs))) in requests.iter().flatten().zip(replies).enumerate() {
                if ours.outcome != theirs.outcome {
                    outcomes.push(OutcomesDiffer {
                        index: real.index,
                        position: place,
                        application: request.application.to_owned(),
                        command: request.command.to_owned(),
                        real: ours.outcome.clone(),
                        other: theirs.outcome.clone(),
                    });
                }
            }
        }
        let events = differing_events(real.index, emitted(&real.events), emitted(&other.events));
        Ok(Some(Compared { real, outcomes, events }))
    }

    /// Compares the application's current tables, and returns at most `samples_max` differing rows per table. Rows with
    /// different shapes are compared as the candidate version reads them.
    ///
    /// # Errors
    /// See [`Error`].
    pub fn tables(&mut self, samples_max: usize) -> Result<Vec<TableCompared>, Error> {
        let application = self.real.catalog().applications.get(&self.application);
        let tables = application
            .map(|application| application.tables.clone())
            .unwrap_or_default();

        compare_tables(
            &mut self.other.player,
            &self.application,
            &self.real.player.state,
            &tables,
            self.real.catalog().stores(&self.application),
            samples_max,
            &mut |_, _| Ok(false),
        )
    }
}

/// Returns an entry's differing events, by stream. Offsets are ignored, because they depend on earlier events.
pub(super) fn differing_events(
    index: Index,
    real: impl Iterator<Item = EmittedEvent>,
    other: impl Iterator<Item = EmittedEvent>,
) -> Vec<EventsDiffer> {
    let mut streams: BTreeMap<String, [Vec<EmittedEvent>; 2]> = BTreeMap::new();
    let both = real.map(|event| (0, event)).chain(other.map(|event| (1, event)));
    for (side, event) in both {
        streams.entry(event.stream.clone()).or_default()[side].push(event);
    }
    let differing = streams.into_iter().filter(|(_, [real, other])| real != other);
    differing
        .map(|(stream, [real, other])| EventsDiffer {
            index,
            stream,
            real,
            other,
        })
        .collect()
}

/// Returns the events that applications emitted. The system streams for feeds and timers have three-part names, and are
/// excluded because a candidate version does not write them.
pub(super) fn emitted(events: &[(String, Event)]) -> impl Iterator<Item = EmittedEvent> {
    let emitted = events.iter().filter(|(stream, _)| stream.split('.').count() == 2);
    emitted.map(|(stream, event)| EmittedEvent {
        stream: stream.clone(),
        key: event.key.clone(),
        value: event.value.clone(),
    })
}
