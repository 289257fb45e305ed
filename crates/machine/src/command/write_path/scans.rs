//! Scans of tables and indexes.

use std::borrow::Cow;

use bytes::Bytes;

use super::WritePath;
use crate::command::buffer::RowId;
use crate::command::timers;
use crate::tables::model::indexes::bounds::{position_of, range};
use crate::tables::model::timers::stamp::Carrier;
use crate::{Cause, Misuse, Pair, Row, Shape, TableId, limits};

/// An index that a scan has requested by name.
struct ResolvedIndex<'a> {
    /// The table that stores the index, or `None` if it has no storage yet.
    id: Option<TableId>,
    fields: usize,
    table: &'a str,
    rows_of: TableId,
    shape: Shape,
}

impl<'a> WritePath<'a> {
    /// Returns up to `limit` rows in the active version's shape, and whether more rows may follow. The page ends early
    /// at [`limits::SCAN_BYTES_MAX`].
    pub(crate) fn scan_page(
        &mut self,
        table: &str,
        start: &[u8],
        end: Option<&[u8]>,
        limit: usize,
        reverse: bool,
    ) -> Result<(Vec<Pair>, bool), Misuse> {
        let (id, shape) = match self.buffer.tables.find(table) {
            Ok(found) => found,
            Err(_) if timers::is_timer_table(&self.buffer, table) => {
                let (mut pairs, more) = timers::scan_timers(&self.buffer, start, end, limit, reverse)?;
                for (key, document) in &mut pairs {
                    *document = self
                        .steps()
                        .document_in_layout(Carrier::Timer, key, std::mem::take(document))?;
                }
                return Ok((pairs, more));
            }
            Err(_) => return self.scan_index(table, start, end, limit, reverse),
        };
        let end = end.map(bound);
        // Read one extra row to find out whether more follow.
        let (rows, mut more) =
            self.buffer
                .live_rows(id, (&bound(start), end.as_deref()), limit.saturating_add(1), reverse)?;
        more |= rows.len() > limit;
        let ordered: Box<dyn Iterator<Item = (Bytes, Row)>> = if reverse {
            Box::new(rows.into_iter().rev().take(limit))
        } else {
            Box::new(rows.into_iter().take(limit))
        };
        let mut pairs = Vec::new();
        let mut bytes = 0;
        for (key, row) in ordered {
            // A converted document may be much larger than the stored one.
            if bytes >= limits::SCAN_BYTES_MAX {
                more = true;
                break;
            }
            let document = self
                .remainders
                .in_shape(&mut self.buffer, RowId::new(table, id, &key), &row, shape)?;
            bytes += key.len() + document.len();
            pairs.push((key, document));
        }
        Ok((pairs, more))
    }

    /// Returns rows in index order, keyed by their position in the index, and whether more rows may follow. See
    /// [`Self::scan_page`].
    fn scan_index(
        &mut self,
        name: &str,
        start: &[u8],
        end: Option<&[u8]>,
        limit: usize,
        reverse: bool,
    ) -> Result<(Vec<Pair>, bool), Misuse> {
        let Some(resolved) = self.resolve_index(name) else {
            return Err(Misuse::Failed(Cause::undeclared_table(name)));
        };
        let Some(range) = range(start, end, resolved.fields) else {
            let index = name.to_owned();
            return Err(Misuse::Failed(Cause::InvalidBounds { index }.into()));
        };
        let Some(id) = resolved.id.filter(|_| range.start < range.end) else {
            return Ok((Vec::new(), false));
        };
        self.update_indexes_within_budget()?;
        let bounds = (&range.start[..], Some(&range.end[..]));
        let (found, mut more) =
            self.buffer
                .live_index_entries(id, resolved.rows_of, bounds, limit.saturating_add(1), reverse)?;
        more |= found.len() > limit;
        let ordered: Box<dyn Iterator<Item = (Bytes, Row)>> = if reverse {
            Box::new(found.into_iter().rev().take(limit))
        } else {
            Box::new(found.into_iter().take(limit))
        };
        let (mut pairs, mut bytes) = (Vec::new(), 0);
        for (position, length) in ordered {
            if bytes >= limits::SCAN_BYTES_MAX {
                more = true;
                break;
            }
            let (position, key) = position_of(&position, &length.document);
            // The row should exist, because it was written together with its index entry.
            let Some(row) = self.buffer.row(resolved.rows_of, &key)? else {
                continue;
            };
            let document = self.remainders.in_shape(
                &mut self.buffer,
                RowId::new(resolved.table, resolved.rows_of, &key),
                &row,
                resolved.shape,
            )?;
            bytes += position.len() + document.len();
            pairs.push((position, document));
        }
        Ok((pairs, more))
    }

    /// Resolves an index name of the form `TABLE/INDEX`, if the running version declares that index.
    fn resolve_index(&self, name: &str) -> Option<ResolvedIndex<'a>> {
        let tables = self.buffer.tables;
        let (table, index) = name.split_once('/')?;
        let mut declared = tables.contract()?.indexes.iter();
        let spec = declared.find(|spec| spec.table == table && spec.name == index)?;
        let (rows_of, shape) = tables.find(table).ok()?;
        Some(ResolvedIndex {
            id: tables.indexes().and_then(|indexes| indexes.find(spec, rows_of, shape)),
            fields: spec.fields.len(),
            table: &spec.table,
            rows_of,
            shape,
        })
    }
}

/// Shortens a scan bound without changing the result. No key is longer than [`limits::KEY_BYTES_MAX`], so any suffix
/// beyond that length is equivalent to a single zero byte.
fn bound(key: &[u8]) -> Cow<'_, [u8]> {
    match key.get(..limits::KEY_BYTES_MAX) {
        Some(longest) if key.len() > limits::KEY_BYTES_MAX => Cow::Owned([longest, &[0]].concat()),
        Some(_) | None => Cow::Borrowed(key),
    }
}
