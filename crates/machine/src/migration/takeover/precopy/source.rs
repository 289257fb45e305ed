//! The source's side of a pre-copy. It only reads, and any node can serve it.

use std::ops::Bound;

use bytes::Bytes;

use super::{PAGE_ROWS_MAX, items, owners};
use crate::log::codec::Codec;
use crate::migration::model::precopy::{Cursor, Page};
use crate::state::machine::Machine;
use crate::{SessionId, StateError, StateRead, limits};

/// The size of a page so far.
#[derive(Default)]
struct Size {
    rows: usize,
    bytes: usize,
}

impl Size {
    /// Counts a row, unless the page is full.
    fn admits(&mut self, bytes: usize) -> bool {
        let has_room = self.rows < PAGE_ROWS_MAX && self.bytes < limits::CLIENT_STATE_PAGE_BYTES;
        (self.rows, self.bytes) = (self.rows + 1, self.bytes + bytes);
        has_room
    }
}

impl Machine {
    /// Returns the changes since `cursor`. If they all fit, the page continues the scan of the items and then of the sessions.
    pub(in crate::migration::takeover) fn precopy_page(
        &self,
        cursor: Cursor,
        state: &dyn StateRead,
    ) -> Result<Page, StateError> {
        let (recent, end) = (&self.tracking.items, (self.applied().next(), 0));
        let (mut page, size, history) = (
            Page {
                cursor,
                ..Page::default()
            },
            &mut Size::default(),
            self.catalog.history().map(|it| it.0),
        );
        recent.request();
        let cursor = &mut page.cursor;
        let is_covered = recent.start.unwrap_or(end) <= cursor.next;
        if cursor.history != history || !is_covered {
            (cursor.next, cursor.items) = (end, Some(Bytes::new()));
        }
        if cursor.history != history {
            (cursor.history, cursor.sessions, cursor.sessions_since) = (history, Some(SessionId(0)), None);
            cursor.keys = Default::default();
        }
        cursor.keys.remaining = None;
        for (position, change) in recent
            .changes
            .range(recent.changes.partition_point(|(it, _)| *it < cursor.next)..)
        {
            if items::is_copied(&cursor.applications, &change.key)
                && cursor.items.as_ref().is_none_or(|last| change.key <= *last)
            {
                if !size.admits(change.size()) {
                    cursor.next = *position;
                    return Ok(page);
                }
                page.changes.push(change.clone());
            }
        }
        (cursor.next, page.scan_start) = (end, cursor.items.take());
        // The producers from this cluster's own takeover are items only once it has adopted them.
        page.is_current = self.catalog.active_producers().is_none();
        if let Some(start) = &page.scan_start {
            self.scan_items(
                items::Side::Source,
                state,
                &cursor.applications,
                start,
                &mut |key, row| {
                    if size.admits(key.len() + row.len()) {
                        page.items.push((Bytes::copy_from_slice(key), row.clone()));
                    } else {
                        cursor.items = Some(page.items.last().map_or(start, |(key, _)| key).clone());
                    }
                    cursor.items.is_none()
                },
            )?;
        }
        if cursor.items.is_none() {
            self.add_replies(&mut page, size, state)?;
        }
        Ok(page)
    }

    /// Continues the scan of the sessions, and then of the request keys.
    fn add_replies(&self, page: &mut Page, size: &mut Size, state: &dyn StateRead) -> Result<(), StateError> {
        let (cursor, mut of_sessions) = (&mut page.cursor, std::collections::BTreeMap::new());
        if let Some(first) = cursor.sessions.take() {
            cursor.sessions_since.get_or_insert(self.time());
            for (id, session) in self.sessions.iter_from(Bound::Included(first)) {
                let (session, reply_owners) = (session.encode_for_transfer(), session.reply_owners());
                if !size.admits(session.len() + reply_owners.to_bytes().len()) {
                    cursor.sessions = Some(id);
                    break;
                }
                page.sessions.push((id, session.into()));
                of_sessions.insert(id, reply_owners);
            }
        }
        page.keys = self.export_keys(&mut cursor.keys, state, &mut |bytes| size.admits(bytes))?;
        owners::attach(page, of_sessions);
        Ok(())
    }
}
