//! The timers, row expiry times and calls that result from a rehearsed command under each version.

use std::collections::BTreeSet;

use bytes::Bytes;

use crate::calls::model::StoredCall;
use crate::calls::model::request::Request;
use crate::calls::model::rows::{self, CALL_TABLE};
use crate::command::buffer::expiry_time;
use crate::command::tables::Tables;
use crate::command::write_path::WritePath;
use crate::log::codec::Codec;
use crate::state::effects::Effects;
use crate::tables::model::json;
use crate::tables::model::timers::stamp::Carrier;
use crate::tables::model::timers::{TIMER_TABLE, key_of, owner_of_rows, parts};
use crate::{Applications, Index, Misuse, Schedule, StateRead, Stop, TimeMs, TransformError};

/// Returns the schedules of the active and the new version. Both schedules cover every timer and expiry that either
/// version has written. A version that leaves a timer unchanged therefore has the same schedule as one that sets the
/// timer to its current value. Payloads and contexts are compared as the new version would receive them.
pub(super) fn schedules(
    state: &dyn StateRead,
    (tables, real): (&Tables<'_>, &Effects),
    (new_tables, new): (&Tables<'_>, &Effects),
    (time, index): (TimeMs, Index),
    converter: &mut dyn Applications,
) -> Result<(Schedule, Schedule), Stop> {
    let migrated = |carrier, key: &[u8], stored: Bytes, converter: &mut dyn Applications| {
        let mut path = WritePath::read_only(new_tables, state, converter, time, index);
        match path.steps().document_in_layout(carrier, key, stored.clone()) {
            Ok(document) => Ok(document),
            Err(Misuse::Failed(_)) => Ok(stored),
            Err(Misuse::Stop(stop)) => Err(stop),
        }
    };
    let manifest = &tables.version.manifest;
    let timers = key_of(&manifest.application, b"");
    // The expiry times of moved rows are propagated back to the active version's tables, and are compared there.
    let expiries = manifest.tables.iter().filter_map(|table| {
        let owner = owner_of_rows(&manifest.application, tables.id(&table.name)?);
        Some((&table.name, key_of(&owner, b"")))
    });
    let written = real.writes.all().chain(new.writes.all());
    let written: BTreeSet<&[u8]> = written.filter(|it| it.0 == TIMER_TABLE).map(|it| it.1).collect();
    let mut both = (Schedule::default(), Schedule::default());
    for whole in written {
        let after = |effects: &Effects| match effects.writes.get(TIMER_TABLE, whole) {
            Some(row) => Ok(row.clone()),
            None => state.get(TIMER_TABLE, whole),
        };
        let row_key = |(table, prefix): (&String, Vec<u8>)| {
            Some((table.clone(), Bytes::copy_from_slice(whole.strip_prefix(&prefix[..])?)))
        };
        if let Some(key) = whole.strip_prefix(&timers[..]) {
            for (effects, schedule) in [(real, &mut both.0), (new, &mut both.1)] {
                let timer = match after(effects)?.and_then(|row| parts(&row.document)) {
                    Some((at, stored)) => StoredTimer::read(at, &migrated(Carrier::Timer, key, stored, converter)?),
                    None => None,
                };
                let timer = timer.map(|timer| timer.upcast(new_tables, converter)).transpose()?;
                schedule
                    .timers
                    .insert(Bytes::copy_from_slice(key), timer.map(StoredTimer::into_json));
            }
        } else if let Some(position) = expiries.clone().find_map(row_key) {
            for (effects, schedule) in [(real, &mut both.0), (new, &mut both.1)] {
                let at = after(effects)?.and_then(|row| expiry_time(&row.document));
                schedule.expiries.insert(position.clone(), at);
            }
        }
    }
    let calls = rows::key_of(&manifest.application, "");
    for (table, whole, _) in real.writes.all().chain(new.writes.all()) {
        let Some(key) = whole.strip_prefix(&calls[..]).filter(|_| table == CALL_TABLE) else {
            continue;
        };
        for (effects, schedule) in [(real, &mut both.0), (new, &mut both.1)] {
            let stored = call_after(state, effects, whole)?;
            let document = stored
                .map(|it| migrated(Carrier::Call, key, it, converter))
                .transpose()?;
            let call = document.and_then(|it| Some(Request::parse(&it).ok()?.normalized()));
            schedule.calls.insert(Bytes::copy_from_slice(key), call);
        }
    }
    Ok(both)
}

/// Returns the document of a call after a command.
fn call_after(state: &dyn StateRead, effects: &Effects, key: &[u8]) -> Result<Option<Bytes>, Stop> {
    let row = match effects.writes.get(CALL_TABLE, key) {
        Some(row) => row.clone(),
        None => state.get(CALL_TABLE, key)?,
    };
    let call = row.and_then(|row| StoredCall::from_bytes(&row.document).ok());
    Ok(call.map(|call| call.document))
}

/// The parts of a timer that determine what it does.
struct StoredTimer {
    at: TimeMs,
    command: String,
    version: u16,
    payload: Bytes,
}

impl StoredTimer {
    fn read(at: TimeMs, document: &[u8]) -> Option<StoredTimer> {
        let member = |pointer| json::find(document, pointer).map(json::value);
        let version = member("/version").map_or(Some(1), |text| std::str::from_utf8(text).ok()?.parse().ok());
        Some(StoredTimer {
            at,
            command: String::from_utf8_lossy(&json::text(member("/command")?)?).into_owned(),
            version: version?,
            payload: Bytes::copy_from_slice(member("/payload").unwrap_or(b"null")),
        })
    }

    /// Converts the payload as the new version would when it runs the timer. If an upcast fails, the payload is
    /// compared as it is.
    fn upcast(mut self, tables: &Tables<'_>, converter: &mut dyn Applications) -> Result<StoredTimer, Stop> {
        let Some((contract, transform)) = tables.contract().zip(tables.transform()) else {
            return Ok(self);
        };
        let upcasts = contract.upcasts_of(&tables.version.manifest, &self.command, self.version);
        for upcast in upcasts.unwrap_or_default() {
            match crate::transform(transform, converter, &upcast.program, &self.payload) {
                Ok(payload) => (self.version, self.payload) = (upcast.to, payload),
                Err(TransformError::Failed(_)) => break,
                Err(TransformError::Stop(stop)) => return Err(stop),
            }
        }
        Ok(self)
    }

    fn into_json(self) -> Bytes {
        let (at, command, version) = (self.at.0, json::quoted(&self.command), self.version);
        let head = format!(r#"{{"at_ms":{at},"command":{command},"version":{version},"payload":"#);
        [head.as_bytes(), &self.payload, b"}"].concat().into()
    }
}
