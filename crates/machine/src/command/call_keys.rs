//! Derives a call's `Idempotency-Key` from the cause of its command.
//!
//! A recovery or a promotion can lose an entry whose calls were sent. The command then runs again in another entry, and the
//! endpoint must recognize its calls. The derivation is part of apply, and is frozen with its level.

use std::collections::BTreeMap;

use crate::calls::model::request::Request;
use crate::calls::model::rows::{CALL_TABLE, latest_timer_key};
use crate::calls::model::{CallId, Trigger};
use crate::command::buffer::RowBuffer;
use crate::log::codec::Codec;
use crate::log::digest::sha256_of_parts;
use crate::log::entry::RequestView;
use crate::{Feature, Misuse, Row, TimeMs};

/// The source of the idempotency keys of one command's calls.
pub(crate) struct CallKeys<'a> {
    command: &'a RequestView<'a>,
    trigger: &'a Trigger,
    /// Boxed, because most commands make no call, and each one creates and drops this value.
    counts: Option<Box<Counts>>,
}

/// The number of the command's calls so far, by the hash of their HTTP request.
#[derive(Default)]
struct Counts(BTreeMap<u128, u64>);

impl<'a> CallKeys<'a> {
    #[inline]
    pub(crate) fn new(command: &'a RequestView<'a>, trigger: &'a Trigger) -> Self {
        CallKeys {
            command,
            trigger,
            counts: None,
        }
    }

    /// Returns the key of the command's next call, or `None` if nothing identifies the command.
    ///
    /// Only the parts of the call that the endpoint receives count. Its key and its context may be random, or may depend on
    /// commands that run in another order the second time.
    pub(crate) fn next(&mut self, buffer: &mut RowBuffer<'_>, call: &Request) -> Result<Option<CallId>, Misuse> {
        if !buffer.tables.catalog.has(Feature::DerivedCallKeys) {
            return Ok(None);
        }
        let Some(cause) = self.cause(buffer)? else {
            return Ok(None);
        };
        let request = sha256_of_parts(&[
            call.endpoint.as_bytes(),
            call.method.as_bytes(),
            call.path.as_bytes(),
            &call.headers.to_bytes(),
            &call.body,
        ]);
        let count = self.counts.get_or_insert_default().0.entry(request).or_default();
        *count += 1;
        let parts = [&cause.to_le_bytes()[..], &request.to_le_bytes(), &count.to_le_bytes()];
        Ok(Some(CallId(sha256_of_parts(&parts))))
    }

    /// Returns a hash that is the same if the command runs again in another history, and differs for every other command.
    fn cause(&self, buffer: &mut RowBuffer<'_>) -> Result<Option<u128>, Misuse> {
        let command = self.command;
        let incarnation = buffer.tables.catalog.incarnations.get(command.application).copied();
        // A key can be used again after it has expired, so only the application can decide that it identifies a call.
        let propagates_keys = || {
            buffer
                .tables
                .contract()
                .is_some_and(|contract| contract.propagates_keys)
        };
        let key = command.request_key.filter(|_| propagates_keys()).zip(incarnation);
        let by_key =
            key.map(|(key, incarnation)| sha256_of_parts(&[b"key", &incarnation.to_le_bytes(), key.as_bytes()]));
        let identity = match self.trigger {
            // The payload is omitted, because the endpoint may respond differently the second time.
            Trigger::Result(call) => return Ok(Some(sha256_of_parts(&[b"result", &call.0.to_le_bytes()]))),
            Trigger::Timer { due, key } if !is_latest_timer(buffer, *due, key)? => None,
            Trigger::Timer { due, key } => incarnation
                .map(|incarnation| sha256_of_parts(&[b"timer", &incarnation.to_le_bytes(), &due.0.to_le_bytes(), key])),
            // Unlike a sequence number, a key outlasts its producer.
            Trigger::Record { .. } if by_key.is_some() => by_key,
            Trigger::Record {
                producer,
                epoch,
                sequence,
            } => {
                let numbers = [*producer, u64::from(*epoch), u64::from(*sequence)].map(u64::to_le_bytes);
                Some(sha256_of_parts(&[b"record", numbers.as_flattened()]))
            }
            Trigger::Request => match command.request_key {
                Some(_) => by_key,
                None => command.idempotency_key.map(|position| {
                    let numbers = [position.session.0, position.sequence.0].map(u64::to_le_bytes);
                    sha256_of_parts(&[b"session", numbers.as_flattened()])
                }),
            },
        };
        Ok(identity.map(|identity| {
            sha256_of_parts(&[
                &identity.to_le_bytes(),
                command.caller.as_ref().map_or("", |caller| &caller.name).as_bytes(),
                command.application.as_bytes(),
                command.command.as_bytes(),
                command.payload,
            ])
        }))
    }
}

/// Returns whether a timer sorts after all of its application's timers that have requested a call, and records it if so.
///
/// A due time and a key do not identify a run, because an application can set the same time again after it has passed.
/// Timers run in this order, so only such a timer can fail the test.
fn is_latest_timer(buffer: &mut RowBuffer<'_>, due: TimeMs, key: &[u8]) -> Result<bool, Misuse> {
    let row_key = latest_timer_key(buffer.application());
    let timer = [&due.0.to_be_bytes(), key].concat();
    // The buffer has the timer itself if the command has requested another call.
    let latest = buffer.stored().get(CALL_TABLE, &row_key)?;
    let is_latest = latest.is_none_or(|latest| latest.document < timer);
    if is_latest {
        buffer.insert(CALL_TABLE, &row_key, Some(Row::system(timer)));
    }
    Ok(is_latest)
}
