//! Scans of the stored rows, overlaid with the buffered writes.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::RowBuffer;
use crate::{Feature, Misuse, Row, TableId, limits};

impl RowBuffer<'_> {
    /// Scans the stored rows, overlaid with this command's own writes. Also returns whether the byte limit truncated
    /// the result.
    pub(crate) fn merged<'s>(
        &'s self,
        table: TableId,
        start: &'s [u8],
        end: Option<&'s [u8]>,
        limit: usize,
        reverse: bool,
    ) -> Result<(BTreeMap<Bytes, Row>, bool), Misuse> {
        let cut = |bound: &'s [u8]| &bound[..bound.len().min(BOUND_BYTES_MAX)];
        let (start, end) = (cut(start), end.map(cut));
        let own = self.effects.writes.from(table, start);
        let mut own: Vec<(&[u8], &Option<Row>)> = own.take_while(|(key, _)| end.is_none_or(|end| *key < end)).collect();
        let is_truncated = own.len() > limit
            && self.tables.catalog.has(Feature::BoundedScans)
            && truncate_writes(&mut own, limit, reverse);
        let wanted = limit + own.len();
        let mut rows = BTreeMap::new();
        let mut bytes = 0;
        let mut last: Option<Bytes> = None;
        self.state
            .scan(table, start, end, reverse, &mut |key, row| {
                let key = Bytes::copy_from_slice(key);
                bytes += key.len() + row.document.len();
                last = Some(key.clone());
                rows.insert(key, row.clone());
                rows.len() < wanted && bytes < limits::SCAN_BYTES_MAX
            })
            .map_err(Misuse::from)?;
        let cut_short = rows.len() >= wanted || bytes >= limits::SCAN_BYTES_MAX;
        for (key, row) in own {
            let beyond = cut_short
                && last
                    .as_ref()
                    .is_some_and(|last| if reverse { key < last } else { key > last });
            match row {
                Some(row) if !beyond => drop(rows.insert(Bytes::copy_from_slice(key), row.clone())),
                Some(_) => {}
                None => drop(rows.remove(key)),
            }
        }
        // Later rows may lack one of the omitted writes.
        while is_truncated && rows.len() > limit {
            drop(if reverse { rows.pop_first() } else { rows.pop_last() });
        }
        Ok((rows, bytes >= limits::SCAN_BYTES_MAX))
    }

    /// Returns up to `limit` rows whose keys have a prefix, without that prefix, starting at the suffix `from`. The result
    /// may be incomplete if its documents reach [`limits::SCAN_BYTES_MAX`].
    pub(crate) fn with_prefix(
        &self,
        table: TableId,
        prefix: &[u8],
        from: &[u8],
        limit: usize,
    ) -> Result<Vec<(Bytes, Bytes)>, Misuse> {
        let last = prefix.iter().rposition(|byte| *byte < u8::MAX);
        let end = last.map(|last| [&prefix[..last], &[prefix[last] + 1]].concat());
        let (start, writes) = ([prefix, from].concat(), &self.effects.writes);
        let (mut rows, mut bytes) = (BTreeMap::new(), 0);
        self.state.scan(table, &start, end.as_deref(), false, &mut |key, row| {
            if writes.get(table, key).is_none() {
                bytes += row.document.len();
                rows.insert(Bytes::copy_from_slice(key), row.clone());
            }
            rows.len() < limit && bytes < limits::SCAN_BYTES_MAX
        })?;
        let own = writes
            .from(table, &start)
            .take_while(|(key, _)| key.starts_with(prefix));
        rows.extend(
            own.filter_map(|(key, row)| Some((Bytes::copy_from_slice(key), row.clone()?)))
                .take(limit),
        );
        Ok(rows
            .into_iter()
            .take(limit)
            .map(|(key, row)| (key.slice(prefix.len()..), row.document))
            .collect())
    }
}

/// Omits the writes after the first `limit` written rows in the scan's direction. Returns whether there were more rows.
fn truncate_writes(own: &mut Vec<(&[u8], &Option<Row>)>, limit: usize, reverse: bool) -> bool {
    if reverse {
        own.reverse();
    }
    let end = own
        .iter()
        .enumerate()
        .filter(|(_, (_, row))| row.is_some())
        .nth(limit)
        .map(|(at, _)| at);
    end.inspect(|end| own.truncate(*end)).is_some()
}

/// The length to which scan bounds are truncated, because stores limit key lengths. It exceeds every key, including
/// index keys, so truncation does not change the result.
const BOUND_BYTES_MAX: usize = 32 << 10;
