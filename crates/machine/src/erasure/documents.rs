//! The command `erase` of the built-in `documents` application, which deletes a document with its versions and their files.
//!
//! The released module has no such command, so the host implements it. The payload has the members `collection` and `id`, and
//! optionally `if_match`. A long history takes several commands: while the reply has `more`, the client sends the command again
//! with the reply's `until_ms`. Such a continuation deletes only the versions up to that time, so it is safe to repeat.

use bytes::Bytes;

use crate::apps::collections::{CHUNKS_TABLE, HISTORY_TABLE, SHARED_TABLES};
use crate::command::run::{CommandPosition, command_outcome};
use crate::command::tables::Tables;
use crate::command::write_path::{WriteCause, WriteOrigin, WritePath};
use crate::limits::KEY_BYTES_MAX;
use crate::manifest::is_name;
use crate::tables::model::json::{self, Items};
use crate::{CallOutcome, Catalog, Feature, Machine, Misuse, Outcome, RequestView, Stop, TimeMs, Trap, World};

/// The name of the command.
pub const ERASE_COMMAND: &str = "erase";
/// The number of hexadecimal digits in the version number at the end of a key of the history.
pub const VERSION_DIGITS: usize = 16;

// These values determine replicated state. Changing one requires a new level.
const VERSIONS_PER_COMMAND: usize = 256;
/// The number of chunks in the largest file. A command deletes no further version once it has deleted as many.
const CHUNKS_MAX: u64 = 64;
/// The fuel that counts towards an entry's budget for each row, in addition to one unit per byte read. The module needs about as much.
const FUEL_PER_ROW: u64 = 40_000;

/// Returns the common prefix of the keys of a document's versions, as `apps/documents/src/versions.rs` writes them. The
/// end-to-end test `history_keys_match_the_module` compares the two.
#[must_use]
pub fn history_prefix(collection: &str, id: &str) -> String {
    let plain = format!("{collection}/{id}\0");
    if plain.len() + VERSION_DIGITS <= KEY_BYTES_MAX {
        return plain;
    }
    let hash = id
        .bytes()
        .fold(0x6c62_272e_07bb_0142_62b8_2175_6295_c58d_u128, |hash, byte| {
            (hash ^ u128::from(byte)).wrapping_mul(0x0100_0000_0000_0000_0000_013b)
        });
    format!("{collection}/\0{hash:032x}\0")
}

impl Catalog {
    /// Returns whether the host implements a command, instead of the application.
    #[inline]
    pub(crate) fn is_document_erasure(&self, application: &str, command: &str) -> bool {
        command == ERASE_COMMAND && self.is_builtin_documents(application) && self.has(Feature::Erasure)
    }
}

impl Machine {
    #[cold]
    pub(crate) fn erase_document(
        &mut self,
        tables: &Tables<'_>,
        CommandPosition { index, position }: CommandPosition,
        request: &RequestView<'_>,
        world: &mut World<'_>,
    ) -> Result<Outcome, Stop> {
        let Some(erase) = Erase::parse(request.payload) else {
            let reason = "the payload must have a collection and an id";
            return Ok(Outcome::Refused(refusal("malformed", reason)));
        };
        let origin = WriteOrigin {
            cause: WriteCause::Command(ERASE_COMMAND),
            index,
            position,
        };
        let mut path = self.command_path(&origin, tables, request, &self.trigger, &*world.txn, world.converter);
        let mut fuel = FUEL_PER_ROW;
        let ran = erase.run(&mut path, self.time(), &mut fuel);
        let mut outcome = ran.unwrap_or_else(|misuse| CallOutcome::Trapped(Trap::Misuse(misuse)));
        path.finish_call(&mut outcome);
        let mut writes = path.take_writes();
        drop(path);
        self.entry_fuel.charge(request.application, position, fuel);
        let outcome = command_outcome(outcome, true)?;
        if let Outcome::Applied(_) = outcome {
            self.commit(&mut writes, &origin, tables, world.txn)?;
        }
        Ok(outcome)
    }
}

struct Erase {
    collection: String,
    id: String,
    if_match: Option<Vec<String>>,
    /// The time of the first command, if this one continues it.
    until_ms: Option<u64>,
}

impl Erase {
    fn parse(payload: &[u8]) -> Option<Erase> {
        let tags = |list: &[u8]| {
            let tags = Items::of(list.starts_with(b"[").then_some(list)?);
            tags.map(|tag| text(tag.value)).collect::<Option<Vec<_>>>()
        };
        let collection = text(json::member(payload, "collection")?)?;
        let is_collection = is_name(&collection) && !SHARED_TABLES.contains(&&*collection);
        Some(Erase {
            collection: is_collection.then_some(collection)?,
            id: text(json::member(payload, "id")?)?,
            if_match: json::member(payload, "if_match").map_or(Some(None), |list| tags(list).map(Some))?,
            until_ms: json::member(payload, "until_ms").map_or(Some(None), |time| number(time).map(Some))?,
        })
    }

    fn run(&self, path: &mut WritePath<'_>, now: TimeMs, fuel: &mut u64) -> Result<CallOutcome, Misuse> {
        let Erase { collection, id, .. } = self;
        let current = path.get(collection, id.as_bytes())?;
        *fuel += current.as_ref().map_or(0, |row| row.len() as u64);
        let current = current.filter(|_| self.until_ms.is_none());
        if !self.matches(current.as_deref()) {
            let reason = format!("document {id} of {collection} does not have the given ETag: read it again");
            return Ok(CallOutcome::Refused(refusal("changed", &reason)));
        }
        let mut chunks = match &current {
            Some(row) => delete_with_file(path, collection, id.as_bytes(), row)?,
            None => 0,
        };
        let prefix = history_prefix(collection, id);
        // The digits of a version number precede `g`.
        let (start, end) = (format!("{prefix}0"), format!("{prefix}g"));
        let (mut versions, has_next_page) = path.scan_page(
            HISTORY_TABLE,
            start.as_bytes(),
            Some(end.as_bytes()),
            VERSIONS_PER_COMMAND,
            false,
        )?;
        *fuel += versions
            .iter()
            .map(|(_, row)| FUEL_PER_ROW + row.len() as u64)
            .sum::<u64>();
        versions.retain(|(key, row)| {
            let changed_ms = json::member(row, "changed_ms").and_then(number);
            // A longer key belongs to an id that contains NUL, which 0.2.0 accepted.
            key.len() == prefix.len() + VERSION_DIGITS && self.until_ms.is_none_or(|until| changed_ms <= Some(until))
        });
        if current.is_none() && versions.is_empty() && self.until_ms.is_none() {
            let reason = format!("there is no document {id} in {collection}, and no earlier version of it");
            return Ok(CallOutcome::Refused(refusal("unknown_document", &reason)));
        }
        let mut more = has_next_page && !versions.is_empty();
        for (key, row) in versions {
            if chunks >= CHUNKS_MAX {
                more = true;
                break;
            }
            chunks += delete_with_file(path, HISTORY_TABLE, &key, &row)?;
        }
        *fuel += chunks * FUEL_PER_ROW;
        let until_ms = self.until_ms.unwrap_or(now.0);
        Ok(CallOutcome::Done(
            format!(r#"{{"more":{more},"until_ms":{until_ms}}}"#).into(),
        ))
    }

    fn matches(&self, current: Option<&[u8]>) -> bool {
        self.if_match.as_ref().is_none_or(|tags| {
            let etag = current.and_then(|row| text(json::member(row, "etag")?));
            etag.is_some_and(|etag| tags.iter().any(|tag| tag == "*" || *tag == etag))
        })
    }
}

/// Deletes a document or a version, and returns the number of its file's chunks. `sdk::Blob` defines their keys.
fn delete_with_file(path: &mut WritePath<'_>, table: &str, key: &[u8], row: &[u8]) -> Result<u64, Misuse> {
    path.delete(table, key)?;
    let file = json::member(row, "value").and_then(|file| {
        let chunks = number(json::member(file, "pieces")?)?;
        Some((text(json::member(file, "upload")?)?, chunks.min(CHUNKS_MAX)))
    });
    let (upload, chunks) = file.unwrap_or_default();
    for key in (0..chunks).map(|chunk| format!("{upload}/{chunk:08x}")) {
        if key.len() <= KEY_BYTES_MAX {
            path.delete(CHUNKS_TABLE, key.as_bytes())?;
        }
    }
    Ok(chunks)
}

fn text(value: &[u8]) -> Option<String> {
    String::from_utf8(json::text(json::value(value))?.into_owned()).ok()
}

fn number(value: &[u8]) -> Option<u64> {
    std::str::from_utf8(json::value(value)).ok()?.parse().ok()
}

/// Returns a refusal in the form of the module's own.
fn refusal(code: &str, reason: &str) -> Bytes {
    format!(r#"{{"code":"{code}","reason":{}}}"#, json::quoted(reason)).into()
}
