//! Skipping an entry that the server fails to apply, and that would otherwise block every node.
//!
//! The decision to skip is a later entry of the log. A node therefore reads it as soon as it is committed, before
//! applying the skipped entry. A node that has already applied that entry detects its divergence when it reaches the
//! decision.

use crate::log::codec::{Codec, Reader};
use crate::log::entry::Head;
use crate::state::machine::{Machine, Output, World};
use crate::{
    Body, Cause, Decision, Digest, ENTRY_FORMAT, Entry, Index, Outcome, Reply, SkipEntry, Skipped, Stop, limits,
    refused,
};

/// The reason given for a skip exceeds its size limit.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("the reason exceeds the limit of {} bytes", limits::REASON_BYTES_MAX)]
pub struct ReasonTooLong;

/// The kind number of [`Body::SkipEntry`].
pub(crate) const SKIP_ENTRY: u64 = 25;

/// Returns the skip decision in an encoded entry, if it contains one.
#[must_use]
pub fn skip_in(payload: &[u8]) -> Option<SkipEntry> {
    // This runs for every committed entry, so rule out most entries by their kind before decoding them.
    let mut reader = Reader::new(payload);
    if reader.byte() != Ok(ENTRY_FORMAT) || !matches!(reader.varint(), Ok(SKIP_ENTRY | Body::ATTRIBUTED)) {
        return None;
    }
    match Entry::from_bytes(payload).ok()?.body.split_requester().1 {
        Body::SkipEntry(skip) => Some(skip),
        _ => None,
    }
}

impl Machine {
    /// Skips the entry at `index`, which must directly follow [`Machine::applied`]. `skip` is the decision, and `by` is
    /// the index of its entry. Each command of the skipped entry fails, and a retry receives the same failure.
    ///
    /// # Errors
    /// Returns [`Stop::Park`] if this node does not support the cluster's level, like [`Machine::apply`]. Returns
    /// [`Stop::Halt`] if the decision is for a different entry.
    pub fn skip(
        &mut self,
        index: Index,
        payload: &[u8],
        by: Index,
        skip: &SkipEntry,
        world: &mut World<'_>,
    ) -> Result<Output, Stop> {
        if let Some(reason) = self.level_unknown(world.level_max) {
            return Err(Stop::Park(reason));
        }
        #[cfg(any(test, feature = "record-pins"))]
        if let Some(recording) = self.recorder.take() {
            return recording.entry(self, index, payload, Some((by, skip)), world);
        }
        if skip.entry != index || by <= index {
            return Err(Stop::Halt(format!(
                "entry {by} orders a skip of entry {}, but the order was applied to entry {index}",
                skip.entry
            )));
        }
        self.debug_check_next(index);
        let mut reader = Reader::new(payload);
        // Ignore decoding errors, because they may be the reason why the entry is being skipped.
        let head = Head::read(&mut reader).ok().flatten();
        let requests = head.and_then(|head| Some((head.time, head.requests(&mut reader).ok()?)));
        let time = requests.as_ref().map_or_else(
            || Entry::from_bytes(payload).map_or(self.position.time, |entry| entry.time),
            |(time, _)| *time,
        );
        self.advance_time(time);
        self.trail.clear();
        index.encode(&mut self.trail);
        by.encode(&mut self.trail);
        let cause = Cause::Skipped {
            index,
            by,
            reason: skip.reason.clone(),
        };
        let commands = requests.as_ref().map(|(_, requests)| requests.len() as u64);
        let output = match requests {
            Some((_, requests)) => {
                let skipped = || Outcome::Failed(cause.clone().into());
                let replies = requests
                    .iter()
                    .map(|request| self.deduplicate(index, request, world, |_, _| Ok(skipped())));
                let replies: Vec<Reply> = replies.collect::<Result<_, _>>()?;
                let (catalog, trail) = (&self.catalog, &mut self.trail);
                replies.iter().for_each(|reply| reply.encode_for_digest(catalog, trail));
                Output::Replies(replies)
            }
            None => Output::Decision(refused("entry_skipped", cause.message())),
        };
        let skipped = Skipped {
            by,
            time: self.position.time,
            digest: Digest::of(payload),
            commands,
            reason: skip.reason.clone(),
        };
        skipped.encode(&mut self.trail);
        self.catalog_mut().skipped.insert(index, skipped);
        self.position.digest.chain(&self.trail);
        self.position.applied = index;
        Ok(output)
    }

    /// Applies the entry that contains a skip decision. The skip has already happened, so this only checks for
    /// divergence.
    pub(crate) fn skip_decided(&self, index: Index, skip: &SkipEntry) -> Result<Decision, Stop> {
        let entry = skip.entry;
        if entry >= index {
            let reason = format!("cannot skip entry {entry}: only an entry that is already in the log can be skipped");
            return Ok(refused("entry_ahead", reason));
        }
        if self.catalog.skipped.contains_key(&entry) {
            Ok(Decision::Done { index })
        } else {
            Err(Stop::Diverged {
                entry,
                by: index,
                reason: format!(
                    "entry {index} orders a skip of entry {entry}, but this node has already applied that entry"
                ),
            })
        }
    }
}

impl SkipEntry {
    /// Checks the reason against its size limit.
    ///
    /// # Errors
    /// Returns a human-readable message that states the limit.
    pub fn check_size(&self) -> Result<(), ReasonTooLong> {
        if self.reason.len() <= limits::REASON_BYTES_MAX {
            Ok(())
        } else {
            Err(ReasonTooLong)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Level;
    use crate::apply::tests::{Notes, Rows};
    use crate::log::entry::tests::one_of_each;
    use crate::state::sessions::SessionLookup;
    use crate::{FailureCode, IdempotencyKey, LEVEL_MAX, Request, Sequence, SessionId, TimeMs};

    impl Machine {
        fn skip_at(
            &mut self,
            index: Index,
            payload: &[u8],
            by: Index,
            skip: &SkipEntry,
            level_max: Level,
        ) -> Result<Output, Stop> {
            let mut world = World {
                txn: &mut Rows::default(),
                applications: &mut Notes::default(),
                converter: &mut Notes::default(),
                rehearser: None,
                level_max,
            };
            self.skip(index, payload, by, skip, &mut world)
        }
    }

    fn decision(entry: u64) -> SkipEntry {
        SkipEntry {
            entry: Index(entry),
            reason: "it panics".into(),
        }
    }

    /// Returns a state machine that has one session, and whose next entry is 7.
    fn machine() -> Machine {
        let mut machine = Machine::default();
        machine.sessions.open(SessionId(3), None, TimeMs(1000));
        machine.position.applied = Index(6);
        machine.position.time = TimeMs(1000);
        machine
    }

    fn entry(claims: &[Option<u64>]) -> Vec<u8> {
        let request = |sequence: &Option<u64>| Request {
            caller: None,
            request_key: None,
            idempotency_key: sequence.map(|sequence| IdempotencyKey {
                session: SessionId(3),
                sequence: Sequence(sequence),
                settled: Sequence(1),
            }),
            application: "ledger".into(),
            command: "transfer".into(),
            version: 1,
            payload: "{}".into(),
        };
        let body = Body::Requests(claims.iter().map(request).collect());
        Entry {
            time: TimeMs(2000),
            body,
        }
        .to_bytes()
    }

    fn outcomes(output: Output) -> Vec<Outcome> {
        match output {
            Output::Replies(replies) => replies.into_iter().map(|reply| reply.outcome).collect(),
            other => panic!("{other:?}"),
        }
    }

    fn is_skipped(outcome: &Outcome) -> bool {
        matches!(outcome, Outcome::Failed(failure) if failure.code() == FailureCode::EntrySkipped)
    }

    #[test]
    fn skipped_commands_and_their_retries_fail() {
        let mut machine = machine();
        let payload = entry(&[None, Some(1)]);
        let replies = machine
            .skip_at(Index(7), &payload, Index(9), &decision(7), LEVEL_MAX)
            .map(outcomes);
        let replies = replies.expect("the entry should be skipped");
        assert!(replies.len() == 2 && replies.iter().all(is_skipped), "{replies:?}");
        assert_eq!((machine.applied(), machine.time()), (Index(7), TimeMs(2000)));
        let claim = IdempotencyKey {
            session: SessionId(3),
            sequence: Sequence(1),
            settled: Sequence(1),
        };
        let known = machine.sessions.look_up(&claim, None, None, TimeMs(2001));
        assert!(
            matches!(&known, SessionLookup::Repeat(reply) if reply.index == Index(7) && is_skipped(&reply.outcome)),
            "{known:?}"
        );
        let retained = &machine.catalog().skipped[&Index(7)];
        assert_eq!((retained.by, retained.commands), (Index(9), Some(2)));
        assert_eq!(retained.digest, Digest::of(&payload));
    }

    #[test]
    fn skip_affects_digest() {
        let digest = |claims: &[Option<u64>], by: u64| {
            let mut machine = machine();
            let skipped = machine.skip_at(Index(7), &entry(claims), Index(by), &decision(7), LEVEL_MAX);
            skipped.expect("the entry should be skipped");
            machine.digest()
        };
        assert_eq!(digest(&[None], 9), digest(&[None], 9));
        assert_ne!(digest(&[None], 9), digest(&[None, None], 9));
        assert_ne!(digest(&[None], 9), digest(&[None], 10));
    }

    #[test]
    fn undecodable_entry_can_be_skipped() {
        let requests = entry(&[None]);
        for payload in [&b"\xff\xff"[..], &requests[..requests.len() - 1], &[]] {
            let mut machine = machine();
            let output = machine.skip_at(Index(7), payload, Index(9), &decision(7), LEVEL_MAX);
            let refused = matches!(
                output,
                Ok(Output::Decision(Decision::Refused {
                    code: "entry_skipped",
                    ..
                }))
            );
            assert!(refused, "{output:?}");
            assert_eq!(machine.catalog().skipped[&Index(7)].commands, None);
        }
    }

    #[test]
    fn skip_decision_detects_divergence() {
        let mut machine = machine();
        let skipped = machine.skip_at(Index(7), &entry(&[None]), Index(9), &decision(7), LEVEL_MAX);
        skipped.expect("the entry should be skipped");
        let done = Decision::Done { index: Index(9) };
        assert_eq!(machine.skip_decided(Index(9), &decision(7)), Ok(done));
        let ahead = machine.skip_decided(Index(9), &decision(9));
        assert!(
            matches!(
                &ahead,
                Ok(Decision::Refused {
                    code: "entry_ahead",
                    ..
                })
            ),
            "{ahead:?}"
        );
        let applied = machine.skip_decided(Index(9), &decision(6));
        assert!(
            matches!(
                applied,
                Err(Stop::Diverged {
                    entry: Index(6),
                    by: Index(9),
                    ..
                })
            ),
            "{applied:?}"
        );
        let other = machine.skip_at(Index(8), &entry(&[None]), Index(9), &decision(7), LEVEL_MAX);
        assert!(matches!(other, Err(Stop::Halt(_))), "{other:?}");
    }

    #[test]
    fn skip_parks_at_unsupported_level() {
        let mut machine = machine();
        machine.catalog_mut().cluster.level = Level(2);
        let parked = machine.skip_at(Index(7), &entry(&[None]), Index(9), &decision(7), Level(1));
        assert!(matches!(parked, Err(Stop::Park(_))), "{parked:?}");
        assert_eq!(machine.applied(), Index(6));
    }

    #[test]
    fn other_entry_kinds_are_not_skip_decisions() {
        for body in one_of_each() {
            let expected = match &body {
                Body::SkipEntry(skip) => Some(skip.clone()),
                _ => None,
            };
            let time = TimeMs(1);
            assert_eq!(skip_in(&Entry { time, body }.to_bytes()), expected);
        }
        assert_eq!(skip_in(&[]), None);
        assert_eq!(skip_in(&[ENTRY_FORMAT, 25]), None);
    }

    #[test]
    fn reason_length_is_limited() {
        let reason = |bytes: usize| SkipEntry {
            entry: Index(7),
            reason: "x".repeat(bytes),
        };
        assert_eq!(reason(limits::REASON_BYTES_MAX).check_size(), Ok(()));
        assert!(reason(limits::REASON_BYTES_MAX + 1).check_size().is_err());
    }
}
