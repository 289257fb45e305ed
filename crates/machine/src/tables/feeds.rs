//! Feeds: every change to a table's rows, in log order.
//!
//! A feed is a stream named `APPLICATION.TABLE.changes` that only the host writes. It is retained, trimmed, copied and
//! replayed like any other stream. The first client that follows a table enables its feed with an entry, and the feed
//! records the changes after that entry.

use bytes::Bytes;

use crate::command::context::Tables;
use crate::command::run::WriteOrigin;
use crate::log::codec::Codec;
use crate::state::effects::Effects;
use crate::state::machine::Machine;
use crate::{
    Catalog, Decision, Feed, Index, Offset, Shape, StateError, StateRead, SwitchFeed, TableId, feed_of, record, refused,
};

/// The value of a feed event. The event's key is the row's key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RowChange {
    /// The index of the entry that changed the row.
    pub index: Index,
    /// The position of the command within the entry.
    pub position: u64,
    /// The command's name.
    pub command: String,
    /// The document's shape.
    pub shape: Shape,
    /// The new document, or `None` if the row was deleted.
    pub document: Option<Bytes>,
}
record!(RowChange {
    index,
    position,
    command,
    shape,
    document
});

impl Catalog {
    /// Returns a table's feed, if it is enabled.
    #[must_use]
    pub fn feed(&self, application: &str, table: &str) -> Option<&Feed> {
        let feeds = self.feeds.get(application)?;
        feeds.values().find(|feed| feed.table == table)
    }

    /// Reattaches an application's feeds to their table names when another version becomes active at `index`. If a name
    /// now refers to a different table, its feed restarts at `index`, and readers must read the rows again.
    pub(crate) fn rebind_feeds(&mut self, application: &str, index: Index) {
        let tables = self.applications.get(application).map(|known| &known.tables);
        let Some((feeds, tables)) = self.feeds.get_mut(application).zip(tables) else {
            return;
        };
        let follow = |(id, feed): (TableId, Feed)| match tables.get(&feed.table) {
            Some(now) if *now != id => (*now, Feed { since: index, ..feed }),
            Some(_) | None => (id, feed),
        };
        *feeds = std::mem::take(feeds).into_iter().map(follow).collect();
    }
}

impl Machine {
    /// Enables or disables a feed. Refuses the request if the application has no such table.
    pub(crate) fn switch_feed(&mut self, index: Index, request: &SwitchFeed) -> Decision {
        let SwitchFeed { application, table, on } = request;
        let active = self.catalog.active_version(application).is_some();
        let tables = self.catalog.applications.get(application).map(|known| &known.tables);
        let Some(id) = tables.filter(|_| active).and_then(|tables| tables.get(table)).copied() else {
            let reason = format!("cannot change the feed: application {application:?} has no table {table:?}");
            return refused("unknown_table", reason);
        };
        if self.catalog.feed(application, table).is_some() == *on {
            return Decision::Done { index };
        }
        if *on {
            let feeds = self.catalog_mut().feeds.entry(application.clone()).or_default();
            let (table, since) = (table.clone(), index);
            feeds.insert(id, Feed { table, since });
        } else {
            self.close_feed(application, table);
        }
        Decision::Done { index }
    }

    /// Disables a table's feed and trims all of its events, because the feed would otherwise have a gap.
    pub(crate) fn close_feed(&mut self, application: &str, table: &str) {
        if self.catalog.feed(application, table).is_none() {
            return;
        }
        let feeds = &mut self.catalog_mut().feeds;
        if let Some(feeds) = feeds.get_mut(application) {
            feeds.retain(|_, feed| feed.table != table);
        }
        feeds.retain(|_, feeds| !feeds.is_empty());
        let stream = feed_of(application, table);
        let end = self.position.streams.get(&stream).copied().unwrap_or(Offset(0));
        self.stream_starts_mut().insert(stream, end);
    }

    /// Returns the stream, row key and event for each write of a command to a table that has a feed.
    pub(crate) fn row_changes(
        &self,
        effects: &Effects,
        tables: &Tables<'_>,
        author: &WriteOrigin<'_>,
        state: &dyn StateRead,
    ) -> Result<Vec<(String, Bytes, Vec<u8>)>, StateError> {
        let application = &tables.version.manifest.application;
        let Some(feeds) = self.catalog.feeds.get(application) else {
            return Ok(Vec::new());
        };
        let mut changes = Vec::new();
        for (id, key, row) in effects.writes.all() {
            let Some(feed) = feeds.get(&id) else {
                continue;
            };
            // Deleting a row that does not exist is not a change.
            if row.is_none() && state.get(id, key)?.is_none() {
                continue;
            }
            let change = RowChange {
                index: author.index,
                position: author.position as u64,
                command: author.command.to_owned(),
                shape: row.as_ref().map_or(Shape(0), |row| row.shape),
                document: row.as_ref().map(|row| row.document.clone()),
            };
            let stream = feed_of(application, &feed.table);
            changes.push((stream, Bytes::copy_from_slice(key), change.to_bytes()));
        }
        Ok(changes)
    }
}
