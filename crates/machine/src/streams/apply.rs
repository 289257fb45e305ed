//! Control entries for streams: trimming, and the positions of named consumers.

use super::model::{Commit, Refusal, unknown_consumer};
use crate::state::machine::{Machine, World};
use crate::{
    Catalog, Change, ChangeId, CommitConsumer, Decision, Feature, Index, Offset, PinConsumer, RemoveConsumer, Stage,
    Stop, TrimStreams, Upgrade, refused,
};

impl Machine {
    pub(crate) fn commit_consumer(&mut self, index: Index, commit: &CommitConsumer) -> Decision {
        let time = self.position.time;
        let is_new = self.consumers.shared().get(&commit.stream, &commit.consumer).is_none();
        let groups = self.kafka.groups.values();
        let exempt = if is_new && self.catalog.has(Feature::GroupLimits) {
            groups.map(|group| group.issued.len()).sum()
        } else {
            0
        };
        let moved = self.extent(&commit.stream).and_then(|(start, end)| {
            let commit = Commit {
                stream: &commit.stream,
                name: &commit.consumer,
                offset: commit.offset,
                expected: commit.expected,
                reset: commit.reset,
                exempt,
            };
            self.consumers.commit(&commit, start, end, time)
        });
        decision(index, moved)
    }

    pub(crate) fn remove_consumer(&mut self, index: Index, remove: &RemoveConsumer) -> Decision {
        let removed = self.consumers.remove(&remove.stream, &remove.consumer);
        if removed.is_ok() {
            self.forget_reader(&remove.stream, &remove.consumer);
        }
        decision(index, removed)
    }

    /// Removes a consumer's event version pin, if it has one.
    pub(crate) fn unpin(&mut self, stream: &str, consumer: &str) {
        if self.catalog.pin(stream, consumer).is_some() {
            self.catalog_mut().set_pin(stream, consumer, None);
        }
    }

    pub(crate) fn pin_consumer(&mut self, index: Index, pin: &PinConsumer) -> Decision {
        let (stream, consumer) = (&pin.stream, &pin.consumer);
        let known = self.extent(stream).and_then(|_| {
            let known = self.consumers.shared().get(stream, consumer);
            known.map(drop).ok_or_else(|| unknown_consumer(stream, consumer))
        });
        let Some(version) = pin.version else {
            if known.is_ok() {
                self.unpin(stream, consumer);
            }
            return decision(index, known);
        };
        let served = known.and_then(|()| require_served(&self.catalog, stream, version));
        if served.is_ok() {
            self.catalog_mut().set_pin(stream, consumer, Some(version));
        }
        decision(index, served)
    }

    pub(crate) fn trim_streams(
        &mut self,
        index: Index,
        trim: TrimStreams,
        world: &mut World<'_>,
    ) -> Result<Decision, Stop> {
        let mut further = Vec::new();
        for (stream, wanted) in trim.starts {
            let (start, end) = match self.extent(&stream) {
                Ok(extent) => extent,
                Err((code, reason)) => return Ok(refused(code, reason)),
            };
            if let Some(refusal) = self.refuse_frozen_trim(&stream) {
                return Ok(refusal);
            }
            if wanted > end {
                let reason = format!("cannot trim stream {stream} to offset {wanted}: the stream ends at offset {end}");
                return Ok(refused("offset_past_end", reason));
            }
            // Ignore a stream that has already been trimmed further.
            if wanted > start {
                further.push((stream, wanted));
            }
        }
        for (stream, start) in further {
            self.start_at(index, stream, start, world)?;
        }
        Ok(Decision::Done { index })
    }

    /// Returns the start and end offsets of a stream that has events or is declared in a manifest.
    fn extent(&self, stream: &str) -> Result<(Offset, Offset), Refusal> {
        if let Some(extent) = self.kafka.extents.get(stream) {
            return Ok((extent.start, extent.end));
        }
        match self.position.streams.get(stream) {
            Some(end) => {
                let start_of = |stream: &str| self.stream_starts().get(stream).copied().unwrap_or_default();
                let earlier = self
                    .catalog
                    .earlier_records(stream)
                    .filter(|(_, first)| start_of(stream) <= *first);
                Ok((
                    earlier.map_or(start_of(stream), |(partition, _)| start_of(&partition)),
                    *end,
                ))
            }
            None if self.catalog.has_stream(stream) || self.catalog.partition_of(stream).is_some() => {
                Ok((Offset(0), Offset(0)))
            }
            None => Err((
                "unknown_stream",
                format!("stream {stream:?} does not exist: `seachange stream list` lists the streams"),
            )),
        }
    }
}

/// Checks that events can be served in `version`, both by the active version and by any version that a running change
/// may activate.
fn require_served(catalog: &Catalog, stream: &str, version: u16) -> Result<(), Refusal> {
    let emitted = catalog.event_version(stream);
    if version == 0 || version > emitted {
        let reason =
            format!("events of {stream} are emitted in version {emitted}: pin to that version or an earlier one");
        return Err(("event_version_unserved", reason));
    }
    if version < emitted
        && catalog
            .downcast_chain_at(stream, Offset(u64::MAX), emitted, version)
            .is_none()
    {
        let reason = format!(
            "events of {stream} are emitted in version {emitted}, and the active manifest has no downcast to version \
             {version}: pin to version {emitted}, or upgrade the application to a version with that downcast"
        );
        return Err(("event_version_unserved", reason));
    }
    let name = stream.split('.').next().unwrap_or_default();
    let mut changes = catalog.open_changes(name);
    changes.try_for_each(|change| check_pin_during(catalog, change, stream, version))
}

/// Checks a pin against a change's upcoming version, or against the version that a revert would restore.
fn check_pin_during(
    catalog: &Catalog,
    (id, change, upgrade): (ChangeId, &Change, &Upgrade),
    stream: &str,
    version: u16,
) -> Result<(), (&'static str, String)> {
    let name = &upgrade.application;
    let others = match change.stage {
        Stage::Switched => upgrade.from,
        Stage::Preparing | Stage::Ready => Some(upgrade.to),
        Stage::Finalized | Stage::Aborted | Stage::Reverted => None,
    };
    let Some(other) = others else {
        return Ok(());
    };
    if catalog.release_serves(other, stream, version) {
        Ok(())
    } else {
        let reason = format!(
            "while change {id} is {}, version {other} of {name} can become active, and it has no downcast of {stream} \
             to version {version}: complete that change first, or pin to a later version",
            change.stage.name()
        );
        Err(("event_version_unserved", reason))
    }
}

fn decision(index: Index, done: Result<(), Refusal>) -> Decision {
    match done {
        Ok(()) => Decision::Done { index },
        Err((code, reason)) => refused(code, reason),
    }
}
