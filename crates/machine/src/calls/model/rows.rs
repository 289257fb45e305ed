//! The rows of the call table.

use bytes::Bytes;

use super::{CallRef, Counts, State, StoredCall};
use crate::log::codec::Codec;
use crate::state::system::{ReservedTable, decode};
use crate::tables::model::indexes::bounds::prefix_range;
use crate::{StateError, StateRead, TableId, TimeMs, limits, record};

/// Holds the calls of all applications.
pub(crate) const CALL_TABLE: TableId = ReservedTable::Calls.id();

/// The prefix of each [`StoredCall`]. It is followed by the application, a zero byte and the key.
pub(crate) const BY_KEY: u8 = 0;
/// The prefix of the [`Queued`] row of each pending call. It is followed by the sequence number.
const QUEUE: u8 = 1;
/// The key of the [`State`].
pub(crate) const STATE_KEY: &[u8] = &[2];
/// The prefix of an empty row for each failed call. It is followed by the same bytes as [`BY_KEY`].
const FAILED: u8 = 3;
/// The prefix of the due time and key of an application's latest timer that has requested a call. The application follows.
const LATEST_TIMER: u8 = 4;

/// The maximum number of calls in a [`QueuePage`]. Reading a page delays apply.
const QUEUE_PAGE_CALLS: usize = 1024;

pub(crate) fn key_of(application: &str, key: &str) -> Vec<u8> {
    prefixed(BY_KEY, application, key.as_bytes())
}

pub(crate) fn latest_timer_key(application: &str) -> Vec<u8> {
    [&[LATEST_TIMER], application.as_bytes()].concat()
}

fn prefixed(prefix: u8, application: &str, key: &[u8]) -> Vec<u8> {
    [&[prefix], application.as_bytes(), &[0], key].concat()
}

fn queue_key(sequence: u64) -> Vec<u8> {
    [&[QUEUE], &sequence.to_be_bytes()[..]].concat()
}

/// The part of a pending call that the leader needs to schedule it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Queued {
    pub call: CallRef,
    pub sequence: u64,
    pub endpoint: String,
    pub requested: TimeMs,
    pub deadline: TimeMs,
}

record!(Queued {
    call,
    sequence,
    endpoint,
    requested,
    deadline
});

impl State {
    pub(crate) fn load(state: &dyn StateRead) -> Result<State, StateError> {
        let row = state.get(CALL_TABLE, STATE_KEY)?;
        row.map_or(Ok(State::default()), |row| decode(STATE_KEY, &row.document))
    }

    /// Adds a call to the counts, or subtracts it.
    fn count(&mut self, call: &StoredCall, operation: fn(u64, u64) -> u64) {
        let counts = self.routes.entry(call.route.clone()).or_default();
        let (number, result_bytes) = match &call.failure {
            Some(failure) => (&mut counts.failed, failure.result.bytes()),
            None => (&mut counts.pending, 0),
        };
        *number = operation(*number, 1);
        counts.bytes = operation(counts.bytes, (call.document.len() + result_bytes) as u64);
        if *counts == Counts::default() {
            self.routes.remove(&call.route);
        }
    }
}

/// Updates `state`, and returns the writes that replace the call `before` with `after`, in order. A stored call always
/// moves to the end of the queue, which is how the leader learns of it.
pub(crate) fn changes(
    state: &mut State,
    key: &str,
    before: Option<&StoredCall>,
    after: Option<StoredCall>,
) -> Vec<(Vec<u8>, Option<Bytes>)> {
    let index_key = |call: &StoredCall| match call.failure {
        Some(_) => prefixed(FAILED, &call.route.application, key.as_bytes()),
        None => queue_key(call.sequence),
    };
    let mut writes = Vec::new();
    if let Some(call) = before {
        state.count(call, u64::saturating_sub);
        writes.push((index_key(call), None));
        writes.push((key_of(&call.route.application, key), None));
    }
    if let Some(mut call) = after {
        call.sequence = state.next_sequence;
        state.next_sequence += 1;
        state.count(&call, u64::saturating_add);
        let queued = call.failure.is_none().then(|| Queued {
            call: call.reference(key),
            sequence: call.sequence,
            endpoint: call.route.endpoint.clone(),
            requested: call.requested,
            deadline: call.deadline,
        });
        let index_row = queued.map_or_else(Bytes::new, |queued| queued.to_bytes().into());
        writes.push((index_key(&call), Some(index_row)));
        writes.push((key_of(&call.route.application, key), Some(call.to_bytes().into())));
    }
    if !writes.is_empty() {
        writes.push((STATE_KEY.to_vec(), Some(state.to_bytes().into())));
    }
    writes
}

/// Returns the call that is stored under a key.
///
/// # Errors
/// Fails if the state cannot be read.
pub fn load(state: &dyn StateRead, application: &str, key: &str) -> Result<Option<StoredCall>, StateError> {
    // The store limits the length of a key.
    if application.len() > limits::NAME_BYTES_MAX || key.len() > limits::KEY_BYTES_MAX {
        return Ok(None);
    }
    let key = key_of(application, key);
    let row = state.get(CALL_TABLE, &key)?;
    row.map(|row| decode(&key, &row.document)).transpose()
}

/// Splits a key of the call table, without its prefix, into the application and the call's key.
pub(crate) fn split_name(name: &[u8]) -> Option<(&str, &str)> {
    std::str::from_utf8(name).ok()?.split_once('\0')
}

/// Returns the application and key of up to `count` calls of an application.
pub(crate) fn names(
    state: &dyn StateRead,
    application: &str,
    count: usize,
) -> Result<Vec<(String, String)>, StateError> {
    let all = prefix_range(key_of(application, ""));
    let mut names = Vec::new();
    state.scan(CALL_TABLE, &all.start, Some(&all.end), false, &mut |key, _| {
        names.extend(split_name(&key[1..]).map(|(application, key)| (application.to_owned(), key.to_owned())));
        names.len() < count
    })?;
    Ok(names)
}

/// All pending calls in a range of sequence numbers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct QueuePage {
    pub calls: Vec<Queued>,
    /// The exclusive end of the range.
    pub end: u64,
}

/// Returns the pending calls from the sequence number `start` on.
///
/// # Errors
/// Fails if the state cannot be read.
pub fn queue_page(state: &dyn StateRead, start: u64) -> Result<QueuePage, StateError> {
    let mut calls: Vec<Result<Queued, StateError>> = Vec::new();
    state.scan(
        CALL_TABLE,
        &queue_key(start),
        Some(&[QUEUE + 1]),
        false,
        &mut |key, row| {
            calls.push(decode(key, &row.document));
            calls.len() < QUEUE_PAGE_CALLS
        },
    )?;
    let calls = calls.into_iter().collect::<Result<Vec<_>, _>>()?;
    let end = match calls.get(QUEUE_PAGE_CALLS - 1) {
        Some(last) => last.sequence + 1,
        None => State::load(state)?.next_sequence,
    };
    Ok(QueuePage { calls, end })
}

/// A request for one page of an application's calls.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ListRequest {
    pub application: String,
    /// The inclusive start key.
    pub start: Bytes,
    pub only_failed: bool,
    pub limit: usize,
}

/// Calls with their keys, in key order.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Page {
    pub calls: Vec<(String, StoredCall)>,
    pub more: bool,
}

/// Returns one page of an application's calls. The page ends early at [`limits::SCAN_BYTES_MAX`].
///
/// # Errors
/// Fails if the state cannot be read.
pub fn list(state: &dyn StateRead, request: &ListRequest) -> Result<Page, StateError> {
    let (application, mut page) = (&request.application, Page::default());
    if !crate::manifest::is_name(application) {
        return Ok(page);
    }
    let prefix = if request.only_failed { FAILED } else { BY_KEY };
    let all = prefix_range(prefixed(prefix, application, b""));
    // Truncate the bound, because the store limits its length. No key is this long, so the result is the same.
    let start = &request.start[..request.start.len().min(limits::KEY_BYTES_MAX + 1)];
    let (start, limit) = (
        prefixed(prefix, application, start),
        request.limit.min(limits::SCAN_ROWS_MAX),
    );
    let (mut keys, mut bytes) = (Vec::new(), 0);
    state.scan(CALL_TABLE, &start, Some(&all.end), false, &mut |key, row| {
        page.more = keys.len() == limit || bytes >= limits::SCAN_BYTES_MAX;
        bytes += row.document.len();
        keys.extend((!page.more).then(|| String::from_utf8_lossy(&key[all.start.len()..]).into_owned()));
        !page.more
    })?;
    // The rows that mark failed calls are empty, so the size is counted again.
    let mut bytes = 0;
    for key in keys {
        if bytes >= limits::SCAN_BYTES_MAX {
            page.more = true;
            break;
        }
        if let Some(call) = load(state, application, &key)? {
            bytes += call.document.len() + call.failure.as_ref().map_or(0, |failure| failure.result.bytes());
            page.calls.push((key, call));
        }
    }
    Ok(page)
}
