//! Feeds: every change to a table's rows, in log order.
//!
//! A feed is a stream named `APPLICATION.TABLE.changes` that only the host writes. It is retained, trimmed, copied and
//! replayed like any other stream. The first client that follows a table enables its feed with an entry, and the feed
//! records the changes after that entry.

use bytes::Bytes;

use crate::command::buffer::{RowId, attempt, expiry_time};
use crate::command::tables::Tables;
use crate::command::write_path::{WriteOrigin, WritePath};
use crate::log::codec::{Codec, Error, Reader};
use crate::state::effects::Effects;
use crate::state::machine::Machine;
use crate::tables::model::remainders::patch;
use crate::tables::model::timers::{TIMER_TABLE, expiring_row, key_of, owner_of_rows};
use crate::{
    Catalog, Decision, Feature, Feed, Index, Misuse, Offset, ReadError, ReadValue, Rename, Row, Shape, StateError,
    StateRead, SwitchFeed, TableId, TimeMs, feed_of, limits, refused,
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
    /// The row's expiry time after the change. The outer `None` means that the change was recorded below level 3,
    /// without that information.
    pub expires_at: Option<Option<TimeMs>>,
}

impl Codec for RowChange {
    fn encode(&self, out: &mut Vec<u8>) {
        self.index.encode(out);
        self.position.encode(out);
        self.command.encode(out);
        self.shape.encode(out);
        self.document.encode(out);
        if let Some(expires_at) = &self.expires_at {
            expires_at.encode(out);
        }
    }

    fn decode(reader: &mut Reader<'_>) -> Result<Self, Error> {
        Ok(RowChange {
            index: Codec::decode(reader)?,
            position: Codec::decode(reader)?,
            command: Codec::decode(reader)?,
            shape: Codec::decode(reader)?,
            document: Codec::decode(reader)?,
            expires_at: (reader.left() > 0).then(|| Codec::decode(reader)).transpose()?,
        })
    }
}

impl Catalog {
    /// Returns a table's feed, if it is enabled.
    #[must_use]
    pub fn feed(&self, application: &str, table: &str) -> Option<&Feed> {
        let feeds = self.feeds.get(application)?;
        feeds.values().find(|feed| feed.table == table)
    }

    /// Returns whether the feed of `name` records the table `id`, or would do so if it were enabled now.
    pub(crate) fn can_follow(&self, application: &str, name: &str, id: Option<TableId>) -> bool {
        let mut feeds = self.feeds.get(application).into_iter().flatten();
        match feeds.find(|(_, feed)| feed.table == name) {
            Some((bound, _)) => {
                id.is_some_and(|id| *bound == id || *bound == feed_id(self.renames_of(application), name, id))
            }
            None => {
                self.applications
                    .get(application)
                    .and_then(|known| known.tables.get(name))
                    == id.as_ref()
            }
        }
    }

    /// Fails unless the table's feed has run without interruption from the entry `since`, if that is given.
    pub(crate) fn require_feed(&self, application: &str, table: &str, since: Option<Index>) -> Result<(), ReadError> {
        let Some(since) = since else { return Ok(()) };
        match self.feed(application, table) {
            Some(feed) if feed.since == since => Ok(()),
            Some(_) => Err(ReadError::ChangesTrimmed {
                table: table.to_owned(),
            }),
            None => Err(ReadError::FeedOff {
                table: table.to_owned(),
            }),
        }
    }

    /// Reattaches an application's feeds to their table names when another version becomes active at `index`. If a name
    /// now refers to a different table, its feed restarts at `index`, and readers must read the rows again.
    pub(crate) fn rebind_feeds(&mut self, application: &str, index: Index) {
        let tables = self.applications.get(application).map(|known| &known.tables);
        let renames = self.renames.get(application).map_or(&[][..], Vec::as_slice);
        let Some((feeds, tables)) = self.feeds.get_mut(application).zip(tables) else {
            return;
        };
        let follow = |(id, feed): (TableId, Feed)| match tables
            .get(&feed.table)
            .map(|now| feed_id(renames, &feed.table, *now))
        {
            Some(now) if now != id => (now, Feed { since: index, ..feed }),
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
            let id = feed_id(self.catalog.renames_of(application), table, id);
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
        self.set_stream_start(stream, end);
    }

    /// Returns the stream, row key and event for each write of a command to a table that has a feed.
    pub(crate) fn row_changes(
        &self,
        effects: &Effects,
        tables: &Tables<'_>,
        origin: &WriteOrigin<'_>,
        state: &dyn StateRead,
    ) -> Result<Vec<(String, Bytes, Vec<u8>)>, StateError> {
        let application = &tables.version.manifest.application;
        let Some(feeds) = self.catalog.feeds.get(application) else {
            return Ok(Vec::new());
        };
        let has_expiry = self.catalog.has(Feature::VerifiedMigrations);
        let renames = self.catalog.renames_of(application);
        let feeds_of = |id| {
            let others = renames.iter().filter(move |it| it.table == id).map(|it| it.feed);
            others.chain([id]).filter_map(|id| feeds.get(&id))
        };
        let mut changes = Vec::new();
        for (id, key, row) in effects.writes.all() {
            let (id, key, row) = match expiring_row(key).filter(|_| has_expiry && id == TIMER_TABLE) {
                Some((table, row_key))
                    if feeds_of(table).next().is_some() && effects.writes.get(table, row_key).is_none() =>
                {
                    // Only the expiry time was written.
                    let stored = state.get(table, row_key)?;
                    if stored.is_none() || expiry_of(row.as_ref()) == expiry_of(state.get(id, key)?.as_ref()) {
                        continue;
                    }
                    (table, row_key, stored)
                }
                _ => (id, key, row.clone()),
            };
            if feeds_of(id).next().is_none() {
                continue;
            }
            // Deleting a row that does not exist is not a change.
            if row.is_none() && state.get(id, key)?.is_none() {
                continue;
            }
            let expires_at = has_expiry.then(|| {
                let timer = effects
                    .writes
                    .get(TIMER_TABLE, &key_of(&owner_of_rows(application, id), key));
                // A command that writes a row either sets or clears its expiry time.
                row.as_ref().and(expiry_of(timer.and_then(Option::as_ref)))
            });
            let change = RowChange {
                index: origin.index,
                position: origin.position as u64,
                command: origin.cause.command().to_owned(),
                shape: row.as_ref().map_or(Shape(0), |row| row.shape),
                document: row.map(|row| row.document),
                expires_at,
            };
            for feed in feeds_of(id) {
                let stream = feed_of(application, &feed.table);
                changes.push((stream, Bytes::copy_from_slice(key), change.to_bytes()));
            }
        }
        Ok(changes)
    }
}

/// The reason why a recorded row cannot be served in a reader's shape.
pub(crate) enum Unconverted {
    /// A get of the row fails in the same way.
    Current(Misuse),
    /// The row was rewritten or converted since, so a reader that starts again with the rows does not need this document.
    Replaced,
}

impl From<Misuse> for Unconverted {
    fn from(misuse: Misuse) -> Unconverted {
        Unconverted::Current(misuse)
    }
}

/// Serves [`crate::Read::Feed`]. The documents end at the limits of a scan, or before the first row that fails.
pub(crate) fn convert(
    path: &mut WritePath<'_>,
    table: &str,
    written: &[(Bytes, Row)],
) -> Result<ReadValue, Unconverted> {
    let (id, shape) = path.buffer.tables.find(table)?;
    let mut documents = Vec::new();
    let mut bytes = 0;
    for (key, row) in written.iter().take(limits::SCAN_ROWS_MAX) {
        match in_shape(path, RowId::new(table, id, key), row, shape) {
            Ok(document) => {
                bytes += document.len();
                documents.push(document);
            }
            Err(error) if documents.is_empty() => return Err(error),
            Err(_) => break,
        }
        if bytes >= limits::SCAN_BYTES_MAX {
            break;
        }
    }
    Ok(ReadValue::Feed {
        shape,
        has_expiry: path.buffer.tables.catalog.expiring.contains(&id),
        documents,
    })
}

/// Returns a recorded row's document in `shape`.
///
/// A row's last change must agree with a get. The background conversion records no change, although it merges the row with
/// its remainders. A row that still reads as it was recorded is therefore served from the state.
fn in_shape(path: &mut WritePath<'_>, at: RowId<'_>, written: &Row, shape: Shape) -> Result<Bytes, Unconverted> {
    let WritePath { buffer, remainders, .. } = path;
    let stored = buffer.row(at.id, at.key)?;
    if let Some(stored) = &stored {
        let current = attempt(remainders.in_shape(buffer, at, stored, written.shape))?;
        let is_same = |current: Bytes| {
            current == written.document || patch::difference(Some(&current), Some(&written.document)).is_empty()
        };
        if current.is_some_and(is_same) {
            return Ok(remainders.in_shape(buffer, at, stored, shape)?);
        }
    }
    attempt(remainders.in_shape(buffer, at, written, shape))?.ok_or(Unconverted::Replaced)
}

/// Returns the id under which the feed of a table's name is stored.
fn feed_id(renames: &[Rename], name: &str, table: TableId) -> TableId {
    renames
        .iter()
        .find(|it| it.table == table && it.spec.to == name)
        .map_or(table, |it| it.feed)
}

fn expiry_of(timer: Option<&Row>) -> Option<TimeMs> {
    expiry_time(&timer?.document)
}
