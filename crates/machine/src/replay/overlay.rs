//! Reads the stored rows with some of them replaced.

use std::ops::Bound;

use bytes::Bytes;

use super::model::Overlay;
use crate::{Row, StateError, StateRead, TableId};

pub(super) struct Overlaid<'a> {
    pub overlay: &'a Overlay,
    pub stored: &'a dyn StateRead,
}

impl StateRead for Overlaid<'_> {
    fn get(&self, table: TableId, key: &[u8]) -> Result<Option<Row>, StateError> {
        match self.overlay.get(&table).and_then(|rows| rows.get(key)) {
            Some(row) => Ok(row.clone()),
            None => self.stored.get(table, key),
        }
    }

    fn scan(
        &self,
        table: TableId,
        start: &[u8],
        end: Option<&[u8]>,
        reverse: bool,
        visit: &mut dyn FnMut(&[u8], &Row) -> bool,
    ) -> Result<(), StateError> {
        let Some(rows) = self.overlay.get(&table).filter(|_| end.is_none_or(|end| start < end)) else {
            return self.stored.scan(table, start, end, reverse, visit);
        };
        let mut range = rows.range::<[u8], _>((Bound::Included(start), end.map_or(Bound::Unbounded, Bound::Excluded)));
        let mut pending = std::iter::from_fn(|| if reverse { range.next_back() } else { range.next() }).peekable();
        let mut wants_more = true;
        self.stored.scan(table, start, end, reverse, &mut |key, row| {
            let is_due = |(next, _): &(&Bytes, _)| if reverse { next[..] >= *key } else { next[..] <= *key };
            while wants_more && let Some((next, replacement)) = pending.next_if(is_due) {
                wants_more = replacement.as_ref().is_none_or(|row| visit(next, row));
            }
            wants_more = wants_more && (rows.contains_key(key) || visit(key, row));
            wants_more
        })?;
        while wants_more && let Some((next, replacement)) = pending.next() {
            wants_more = replacement.as_ref().is_none_or(|row| visit(next, row));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::StateTxn;
    use crate::apply::tests::Rows;

    #[test]
    fn scan_equals_that_of_the_merged_rows() {
        let (table, row) = (TableId(100), |text: &'static str| Row::system(Bytes::from(text)));
        let (mut stored, mut merged, mut overlay) = (Rows::default(), Rows::default(), Overlay::new());
        for key in ["b", "c", "e", "g"] {
            stored.put(table, key.as_bytes(), row("stored"));
            merged.put(table, key.as_bytes(), row("stored"));
        }
        for (key, exists) in [
            ("a", true),
            ("c", false),
            ("d", true),
            ("e", true),
            ("f", false),
            ("h", true),
        ] {
            overlay
                .entry(table)
                .or_default()
                .insert(key.into(), exists.then(|| row("new")));
            merged.delete(table, key.as_bytes());
            if exists {
                merged.put(table, key.as_bytes(), row("new"));
            }
        }
        let overlaid = Overlaid {
            overlay: &overlay,
            stored: &stored,
        };
        for (start, end) in [("", None), ("c", Some("h")), ("e", Some("e")), ("f", None)] {
            for (reverse, limit) in [false, true]
                .into_iter()
                .flat_map(|it| (1..8).map(move |limit| (it, limit)))
            {
                let scan = |state: &dyn StateRead| {
                    let mut found = Vec::new();
                    let mut visit = |key: &[u8], row: &Row| {
                        found.push((key.to_vec(), row.clone()));
                        found.len() < limit
                    };
                    state
                        .scan(table, start.as_bytes(), end.map(str::as_bytes), reverse, &mut visit)
                        .unwrap();
                    found
                };
                assert_eq!(scan(&overlaid), scan(&merged), "{start} {end:?} {reverse} {limit}");
            }
        }
    }
}
