//! Earlier versions of documents, in the table [`HISTORY`].

use sdk::{Context, Refusal, Reply};
use serde::{Deserialize, Serialize};

use crate::page::{self, Page, Range};
use crate::rules::Rules;
use crate::stored::{self, HISTORY, KEY_BYTES_MAX, Stored, keep};

/// The command that [`extend`] implements.
pub const EXTEND: &str = "extend_versions";
/// The number of hexadecimal digits in the version number at the end of a key.
const VERSION_DIGITS: usize = 16;

/// Returns the common prefix of the keys of a document's versions. An id that is too long for a key is replaced by its 128-bit
/// FNV-1a hash. This is a stored format, which `crates/edge/src/documents/versions.rs` reads. The end-to-end
/// test `history_keys_match_the_module` compares the two.
pub fn prefix(collection: &str, id: &str) -> String {
    let plain = format!("{collection}/{id}\0");
    if plain.len() + VERSION_DIGITS <= KEY_BYTES_MAX {
        return plain;
    }
    let hash = id
        .bytes()
        .fold(0x6c62_272e_07bb_0142_62b8_2175_6295_c58d_u128, |hash, byte| {
            (hash ^ u128::from(byte)).wrapping_mul(0x0100_0000_0000_0000_0000_013b)
        });
    format!(
        "{collection}/\0{:016x}{:016x}\0",
        hash >> 64,
        hash & u128::from(u64::MAX)
    )
}

fn key(prefix: &str, version: u64) -> String {
    format!("{prefix}{version:0VERSION_DIGITS$x}")
}

/// Issues the version number of a document that is created, which continues the numbering of its retained versions.
pub fn continue_numbering(context: &mut Context<'_>, collection: &str, id: &str) -> Result<u64, Refusal> {
    let prefix = prefix(collection, id);
    let (end, mut newest) = (key(&prefix, u64::MAX), None);
    let mut visit = |key: &[u8], row: &[u8]| newest = String::from_utf8(key.to_vec()).ok().zip(Stored::decode(row));
    context
        .host()
        .scan(HISTORY, prefix.as_bytes(), Some(end.as_bytes()), 1, true, &mut visit);
    let Some((key, mut newest)) = newest else {
        return Ok(1);
    };
    let version = newest.successor.unwrap_or(newest.version).saturating_add(1);
    newest.successor = Some(version);
    let until = context.table::<Stored>(HISTORY).expires_at(&key);
    newest.put(context, HISTORY, key.as_bytes(), until)?;
    Ok(version)
}

/// Retains a replaced or deleted document as the rules require, and deletes surplus versions.
pub fn archive(
    context: &mut Context<'_>,
    collection: &str,
    id: &str,
    mut before: Stored,
    rules: &Rules,
) -> Result<(), Refusal> {
    if !rules.keep_versions() {
        before.value.iter().for_each(|file| file.delete(context));
        return Ok(());
    }
    let until = rules.versions_for_ms.map(|kept| context.time_ms().saturating_add(kept));
    // The file of an overdue document may have expired before the document.
    if let Some(file) = &before.value
        && keep(file, context, until).is_err()
    {
        return Ok(());
    }
    let prefix = prefix(collection, id);
    (before.explicit_expiry_ms, before.expire_after_ms) = (None, None);
    before.put(context, HISTORY, key(&prefix, before.version).as_bytes(), until)?;
    if let Some(newest_surplus @ 1..) = rules.versions.map(|most| before.version.saturating_sub(most)) {
        prune(context, &prefix, newest_surplus);
    }
    Ok(())
}

/// Deletes one page of the versions up to `newest`, oldest first. If the rule was lowered, later writes delete the rest.
fn prune(context: &mut Context<'_>, prefix: &str, newest: u64) {
    // Usually one version is surplus. A scan from the start would then pass over the tombstones of all earlier ones.
    let has_backlog = context.table::<Stored>(HISTORY).contains(key(prefix, newest - 1));
    let range = Range {
        start: key(prefix, if has_backlog { 0 } else { newest }).into_bytes(),
        end: Some((key(prefix, newest) + "\0").into_bytes()),
    };
    for row in Page::read(context, HISTORY, &range, page::ROWS_MAX).rows {
        // A longer key belongs to an id that contains NUL, which 0.2.0 accepted.
        if row.key.len() == range.start.len() {
            stored::delete(context, HISTORY, &row);
        }
    }
}

/// Payload of the command [`EXTEND`].
#[derive(Deserialize, Serialize)]
pub struct Extend {
    collection: String,
    /// The key of the timer that runs the next page.
    timer: String,
    /// The cursor that the previous page returned.
    after: Option<String>,
}

/// Stores the expiry times that the host reports for one page of a collection's versions, and schedules the next page. The host has
/// already extended them: see [`crate::expiry`].
pub fn extend(context: &mut Context<'_>, mut command: Extend) -> Result<Reply, Refusal> {
    let now_ms = context.time_ms();
    let range = stored::history_of(&command.collection, command.after.as_deref());
    let page = Page::read(context, HISTORY, &range, page::ROWS_MAX);
    let next = page.visit_with_files(|key, mut stored| {
        let until = context.table::<Stored>(HISTORY).expires_at(key);
        // A damaged file must not stop the other versions from being updated.
        if let Some(file) = &stored.value {
            keep(file, context, until).ok();
        }
        stored.put(context, HISTORY, key, until).ok();
    });
    if next.is_some() {
        command.after = next;
        context.schedule(&command.timer, now_ms, EXTEND, &command)?;
    }
    Ok(Reply::empty())
}
