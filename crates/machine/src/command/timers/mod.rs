//! Timers within a command. They are set, read and cancelled as rows of a virtual table.

pub(crate) mod version;

use bytes::Bytes;

use self::version::with_version;
use crate::command::buffer::RowBuffer;
use crate::outcome::failure::Oversize;
use crate::tables::model::indexes::bounds::prefix_range;
use crate::tables::model::timers::stamp::is_stamped;
use crate::tables::model::timers::{TIMER_TABLE, Timer, due_key, exemption_key, failure_key, key_of, parts, row_of};
use crate::{Cause, Feature, Misuse, Pair, Row, Shape, TIMERS, TimeMs, limits};

pub(crate) use version::{highest_version, prepend_member};

/// The timers that a set of writes has changed.
#[derive(Default)]
pub(crate) struct Timers {
    has_changed: bool,
}

impl Timers {
    /// Returns whether any timer was set or cancelled, including that of an expiry time.
    pub(crate) fn has_changed(&self) -> bool {
        self.has_changed
    }

    /// Sets a timer, replacing any with the same key. Cancels the timer if `document` is `None`.
    pub(crate) fn set_timer(
        &mut self,
        buffer: &mut RowBuffer<'_>,
        key: &[u8],
        document: Option<&[u8]>,
    ) -> Result<(), Misuse> {
        if key.is_empty() || key.len() > limits::KEY_BYTES_MAX {
            let bytes = key.len() as u64;
            return Err(Misuse::Failed(Oversize::Key { bytes }.failure()));
        }
        buffer.charge(key.len() + document.map_or(0, <[u8]>::len))?;
        let at = match document {
            Some(document) if document.len() > limits::DOCUMENT_BYTES_MAX => {
                let bytes = document.len() as u64;
                return Err(Misuse::Failed(Oversize::Document { bytes }.failure()));
            }
            Some(document) => {
                let is_forged = is_stamped(document) && buffer.tables.catalog.has(Feature::MigrationHistory);
                let timer = Timer::read(document)
                    .filter(|_| !is_forged)
                    .ok_or(Misuse::Failed(Cause::InvalidTimer.into()))?;
                Some((timer.at, document))
            }
            None => None,
        };
        let tables = buffer.tables;
        let manifest = &tables.version.manifest;
        if tables.catalog.has(Feature::FailedTimers) {
            let failure = failure_key(&key_of(&manifest.application, key));
            if buffer.row(TIMER_TABLE, &failure)?.is_some() {
                buffer.insert(TIMER_TABLE, &failure, None);
            }
        }
        let timer = at.map(|(at, document)| (at, with_version(tables.catalog, manifest, document)));
        let timer = timer.as_ref().map(|(at, document)| (*at, &**document));
        self.put_timer(buffer, &manifest.application, key, timer)
    }

    /// Replaces the stored rows of a timer, or deletes them if `at` is `None`.
    pub(crate) fn put_timer(
        &mut self,
        buffer: &mut RowBuffer<'_>,
        owner: &str,
        key: &[u8],
        at: Option<(TimeMs, &[u8])>,
    ) -> Result<(), Misuse> {
        let before = timer_of(buffer, owner, key)?;
        if before.is_none() && at.is_none() {
            return Ok(());
        }
        let by_key = key_of(owner, key);
        if let Some((due, _)) = before {
            let due = due_key(due, owner, key);
            buffer.insert(TIMER_TABLE, &due, None);
        }
        let row = |document: Bytes| {
            let shape = Shape(0);
            Some(Row { shape, document })
        };
        if buffer.tables.catalog.holds_schedule(owner) {
            buffer.insert(
                TIMER_TABLE,
                &exemption_key(owner, key),
                at.and_then(|_| row(Bytes::new())),
            );
        }
        match at {
            Some((at, document)) => {
                // A timer set in the past must not run before timers that are already waiting.
                let at = at.max(buffer.time);
                let due = due_key(at, owner, key);
                buffer.insert(TIMER_TABLE, &due, row(Bytes::new()));
                buffer.insert(TIMER_TABLE, &by_key, row(row_of(at, document)));
            }
            None => buffer.insert(TIMER_TABLE, &by_key, None),
        }
        self.has_changed = true;
        Ok(())
    }
}

/// Returns whether `table` is the virtual timer table.
pub(crate) fn is_timer_table(buffer: &RowBuffer<'_>, table: &str) -> bool {
    table == TIMERS && buffer.tables.catalog.has(Feature::Timers)
}

/// Returns a timer's document, if the timer exists.
pub(crate) fn timer_document(buffer: &RowBuffer<'_>, key: &[u8]) -> Result<Option<Bytes>, Misuse> {
    if key.len() > limits::KEY_BYTES_MAX {
        return Ok(None);
    }
    let timer = timer_of(buffer, buffer.application(), key)?;
    Ok(timer.map(|(_, document)| document))
}

/// Replaces the document of an existing timer.
pub(crate) fn replace_document(buffer: &mut RowBuffer<'_>, key: &[u8], document: &[u8]) -> Result<(), Misuse> {
    let owner = buffer.application();
    if let Some((due, _)) = timer_of(buffer, owner, key)? {
        buffer.insert(
            TIMER_TABLE,
            &key_of(owner, key),
            Some(Row::system(row_of(due, document))),
        );
    }
    Ok(())
}

/// Returns a timer's due time and document.
fn timer_of(buffer: &RowBuffer<'_>, owner: &str, key: &[u8]) -> Result<Option<(TimeMs, Bytes)>, Misuse> {
    let row = buffer.row(TIMER_TABLE, &key_of(owner, key))?;
    Ok(row.and_then(|row| parts(&row.document)))
}

/// Returns the application's timers in key order. See `scan_page`.
pub(crate) fn scan_timers(
    buffer: &RowBuffer<'_>,
    start: &[u8],
    end: Option<&[u8]>,
    limit: usize,
    reverse: bool,
) -> Result<(Vec<Pair>, bool), Misuse> {
    let all = prefix_range(key_of(buffer.application(), b""));
    let start = [&all.start, start].concat();
    let end = end.map_or(all.end, |end| [&all.start, end].concat());
    let prefix = all.start.len();
    let (found, mut more) = buffer.merged(TIMER_TABLE, &start, Some(&end), limit.saturating_add(1), reverse)?;
    more |= found.len() > limit;
    let pair = |(key, row): (Bytes, Row)| Some((key.slice(prefix..), parts(&row.document)?.1));
    let pairs = if reverse {
        found.into_iter().rev().take(limit).filter_map(pair).collect()
    } else {
        found.into_iter().take(limit).filter_map(pair).collect()
    };
    Ok((pairs, more))
}
