//! Reads a table's row changes from its feed.

use machine::log::codec::Codec;
use machine::{
    ChangePage, ChangesFrom, ChangesRequest, Event, Index, Offset, ReadError, RowChange, TableChange, feed_of,
};

use super::Reader;

impl Reader {
    /// Reads changes, starting at an entry index or an event offset.
    pub(super) fn changes(&self, wanted: &ChangesRequest) -> Result<ChangePage, ReadError> {
        let (application, table) = (&wanted.application, &wanted.table);
        let catalog = self.shared.read().machine.catalog().clone();
        let Some(feed) = catalog.feed(application, table) else {
            return Err(ReadError::FeedOff { table: table.clone() });
        };
        let stream = feed_of(application, table);
        let since = feed.since;
        // If the feed was disabled and enabled again, the changes in between are missing.
        if wanted.since.is_some_and(|wanted| wanted != since) {
            return Err(trimmed(table));
        }
        let from = match wanted.from {
            ChangesFrom::Offset(offset) => offset,
            ChangesFrom::End => Offset(u64::MAX),
            ChangesFrom::Entry(index) if index < since => return Err(trimmed(table)),
            ChangesFrom::Entry(index) => self.first_offset_of(&stream, table, index)?,
        };
        let page = match self.streams.read(&stream, from, wanted.bytes_max) {
            Err(store::streams::Error::Trimmed { .. } | store::streams::Error::Lost { .. }) => {
                return Err(trimmed(table));
            }
            page => self.map_stream_result(&stream, page)?,
        };
        let Some(page) = page else {
            return Ok(ChangePage {
                since,
                ..ChangePage::default()
            });
        };
        let change = |event: Event| {
            let change = read(&event.value)?;
            Ok(TableChange {
                offset: event.offset,
                index: change.index,
                position: change.position,
                command: change.command,
                time: event.time,
                key: event.key.unwrap_or_default(),
                document: change.document,
                shape: change.shape,
                expires_at: change.expires_at,
            })
        };
        let changes = page.events.into_iter().map(change).collect::<Result<_, ReadError>>()?;
        Ok(ChangePage {
            changes,
            since,
            end: page.end,
        })
    }

    /// Returns the offset of the first event whose entry is at or after `index`. It uses a binary search, because
    /// events are in entry order.
    fn first_offset_of(&self, stream: &str, table: &str, index: Index) -> Result<Offset, ReadError> {
        let extent = self.map_stream_result(stream, self.streams.read(stream, Offset(u64::MAX), 1))?;
        let Some(extent) = extent else {
            return Ok(Offset(0));
        };
        let entry = |offset: u64| -> Result<Option<Index>, ReadError> {
            // Lost events count as the next intact one, so the search ends in them only if they may have the entry.
            let mut page = self.streams.read(stream, Offset(offset), 1);
            while let Err(store::streams::Error::Lost { next }) = page {
                page = self.streams.read(stream, next, 1);
            }
            let page = self.map_stream_result(stream, page)?;
            let event = page.and_then(|page| page.events.into_iter().next());
            event.map(|event| Ok(read(&event.value)?.index)).transpose()
        };
        let (mut low, mut high) = (extent.start.0, extent.end.0);
        // The first retained entry may be partly trimmed, and all earlier entries are fully trimmed.
        if low > 0 && entry(low)?.is_none_or(|first| index <= first) {
            return Err(trimmed(table));
        }
        while low < high {
            let middle = low + (high - low) / 2;
            match entry(middle)? {
                Some(at) if at < index => low = middle + 1,
                Some(_) | None => high = middle,
            }
        }
        Ok(Offset(low))
    }
}

fn trimmed(table: &str) -> ReadError {
    ReadError::ChangesTrimmed {
        table: table.to_owned(),
    }
}

fn read(value: &[u8]) -> Result<RowChange, ReadError> {
    RowChange::from_bytes(value).map_err(|error| ReadError::Damaged(format!("cannot decode a row change: {error}")))
}
