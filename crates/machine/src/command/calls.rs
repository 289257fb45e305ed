//! Calls to other systems within a command. They are requested, read and cancelled as rows of a virtual table.

use bytes::Bytes;

use crate::calls::model::request::Request;
use crate::calls::model::rows::{self, CALL_TABLE, STATE_KEY};
use crate::calls::model::{CALLS, CallId, Route, State, StoredCall};
use crate::command::buffer::RowBuffer;
use crate::command::call_keys::CallKeys;
use crate::log::codec::Codec;
use crate::outcome::failure::Oversize;
use crate::state::system::decode;
use crate::{Failure, FailureCode, Feature, Misuse, Row, TimeMs, limits};

/// The calls that a command has changed.
#[derive(Default)]
pub(crate) struct Calls<'a> {
    has_changed: bool,
    /// `None` unless the writer is a command.
    pub(super) keys: Option<CallKeys<'a>>,
}

impl Calls<'_> {
    /// Returns whether the command has requested or cancelled a call.
    pub(crate) fn has_changed(&self) -> bool {
        self.has_changed
    }

    /// Requests a call, replacing any with the same key. Cancels the call if `document` is `None`.
    #[inline(never)]
    pub(crate) fn set_call(
        &mut self,
        buffer: &mut RowBuffer<'_>,
        key: &[u8],
        document: Option<&[u8]>,
    ) -> Result<(), Misuse> {
        let key = call_key(key)?;
        buffer.charge(key.len() + document.map_or(0, <[u8]>::len))?;
        let mut state: State = call_row(buffer, STATE_KEY)?.unwrap_or_default();
        let before = call_row(buffer, &rows::key_of(buffer.application(), key))?;
        let after = document.map(|document| new_call(buffer, self.keys.as_mut(), document, state.next_sequence));
        let writes = rows::changes(&mut state, key, before.as_ref(), after.transpose()?);
        let counts = state.of(buffer.application());
        let is_full = counts.pending + counts.failed > limits::CALLS_MAX || counts.bytes > limits::CALLS_BYTES_MAX;
        if is_full && document.is_some() {
            return Err(too_many(buffer.application()));
        }
        for (key, value) in writes {
            buffer.insert(CALL_TABLE, &key, value.map(Row::system));
        }
        self.has_changed = true;
        Ok(())
    }
}

/// Returns whether `table` is the virtual call table.
pub(crate) fn is_call_table(buffer: &RowBuffer<'_>, table: &str) -> bool {
    table == CALLS && buffer.tables.catalog.has(Feature::Calls)
}

/// Returns the document of a pending or failed call.
#[cold]
pub(crate) fn call_document(buffer: &RowBuffer<'_>, key: &[u8]) -> Result<Option<Bytes>, Misuse> {
    let Ok(key) = call_key(key) else { return Ok(None) };
    let call = call_row::<StoredCall>(buffer, &rows::key_of(buffer.application(), key))?;
    Ok(call.map(|call| call.document))
}

/// Replaces the document of an existing call.
pub(crate) fn replace_document(buffer: &mut RowBuffer<'_>, key: &[u8], document: Bytes) -> Result<(), Misuse> {
    let key = call_key(key)?;
    let mut state: State = call_row(buffer, STATE_KEY)?.unwrap_or_default();
    let before: Option<StoredCall> = call_row(buffer, &rows::key_of(buffer.application(), key))?;
    let after = before.clone().map(|call| StoredCall { document, ..call });
    for (key, value) in rows::changes(&mut state, key, before.as_ref(), after) {
        buffer.insert(CALL_TABLE, &key, value.map(Row::system));
    }
    Ok(())
}

fn call_row<T: Codec>(buffer: &RowBuffer<'_>, key: &[u8]) -> Result<Option<T>, Misuse> {
    let row = buffer.row(CALL_TABLE, key)?;
    Ok(row.map(|row| decode(key, &row.document)).transpose()?)
}

fn new_call(
    buffer: &mut RowBuffer<'_>,
    keys: Option<&mut CallKeys<'_>>,
    document: &[u8],
    sequence: u64,
) -> Result<StoredCall, Misuse> {
    if document.len() > limits::DOCUMENT_BYTES_MAX {
        let bytes = document.len() as u64;
        return Err(Misuse::Failed(Oversize::Document { bytes }.failure()));
    }
    let request = Request::parse(document).map_err(invalid)?;
    let catalog = buffer.tables.catalog;
    Ok(StoredCall {
        id: CallId::new(catalog.id_seed(), buffer.index, sequence),
        sequence,
        route: route_of(buffer, &request).map_err(invalid)?,
        requested: buffer.time,
        deadline: TimeMs(buffer.time.0.saturating_add(request.within_ms)),
        unsent_in: request.at_most_once.then_some(catalog.cluster.calls.epoch),
        document: Bytes::copy_from_slice(document),
        failure: None,
        derived_key: keys.map(|keys| keys.next(buffer, &request)).transpose()?.flatten(),
    })
}

/// Checks a request against the manifest.
fn route_of(buffer: &RowBuffer<'_>, request: &Request) -> Result<Route, String> {
    let (manifest, endpoint) = (&buffer.tables.version.manifest, &request.endpoint);
    let Some(contract) = buffer.tables.contract().filter(|it| it.endpoints.contains(endpoint)) else {
        return Err(format!("the manifest does not list {endpoint} under `endpoints`"));
    };
    let then = request.then.as_ref().map(|name| {
        let Some(command) = manifest.command(name).filter(|_| contract.internal.contains(name)) else {
            return Err(format!(
                "the manifest must declare the command {name} with `internal = true`, so that no client can forge a \
                     result"
            ));
        };
        let version = request.version.or(command.versions.iter().max().copied());
        let version = version.filter(|version| contract.upcasts_of(manifest, name, *version).is_some());
        let unaccepted = || format!("the command {name} does not accept that payload version");
        Ok((name.clone(), version.ok_or_else(unaccepted)?))
    });
    Ok(Route {
        application: manifest.application.clone(),
        endpoint: endpoint.clone(),
        then: then.transpose()?,
    })
}

fn call_key(key: &[u8]) -> Result<&str, Misuse> {
    if key.is_empty() || key.len() > limits::KEY_BYTES_MAX {
        let bytes = key.len() as u64;
        return Err(Misuse::Failed(Oversize::Key { bytes }.failure()));
    }
    std::str::from_utf8(key).map_err(|_| invalid("its key must be UTF-8".to_owned()))
}

/// The failures are messages and not [`Cause`](crate::Cause)s, because a takeover can transfer the reply to a cluster that
/// runs an older release.
fn invalid(reason: String) -> Misuse {
    let message = format!("the application requested an invalid call: {reason}; nothing was changed");
    Misuse::Failed(Failure::new(FailureCode::Misuse, message))
}

/// This is a failure and not a refusal, so that a timer that meets the limit is retried.
fn too_many(application: &str) -> Misuse {
    let message = format!(
        "nothing was changed, because {application} has reached the limit of {} calls or {} bytes of calls. Retry later, \
         and see `seachange call list {application}`",
        limits::CALLS_MAX,
        limits::CALLS_BYTES_MAX
    );
    Misuse::Failed(Failure::new(FailureCode::TooLarge, message))
}
