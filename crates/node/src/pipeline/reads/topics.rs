//! Reads a page of the plain topics for another cluster.

use std::ops::Range;

use bytes::Bytes;
use machine::limits::TOPIC_PAGE_BYTES;
use machine::migration::model::topics::{Chunk, TopicPage, TopicPageRequest};
use machine::{Offset, ReadError};
use store::streams::{self, batch};

use super::Reader;

impl Reader {
    pub(super) fn topic_page(&self, request: &TopicPageRequest) -> Result<TopicPage, ReadError> {
        let read = {
            let shared = self.shared.read();
            shared.machine.topic_page(request, &shared.state)
        };
        let (mut page, reads) = read.map_err(|error| ReadError::Unavailable(error.to_string()))?;
        let sizes = page.chunks.iter().map(|(key, chunk)| TopicPage::bytes_of(key, chunk));
        let mut bytes_left = TOPIC_PAGE_BYTES.saturating_sub(sizes.sum());
        let mut has_records = false;
        for read in reads {
            if bytes_left == 0 {
                break;
            }
            let (from, batches) = match self.whole_batches(&read.stream, read.offsets, bytes_left) {
                Ok(Some(found)) => found,
                Ok(None) => continue,
                // A later page has this partition, so that one page does not wait for a download per partition.
                Err(_) if has_records && self.missed.take().is_some() => break,
                Err(error) => return Err(error),
            };
            has_records |= !batches.is_empty();
            let chunk = Chunk::Batches {
                from,
                batches,
                append_times: read.append_times,
            };
            bytes_left = bytes_left.saturating_sub(TopicPage::bytes_of(&read.partition, &chunk));
            page.chunks.insert(read.partition, chunk);
        }
        Ok(page)
    }

    /// Returns the batches at the start of `offsets`, or `None` if they have been trimmed or deleted in the meantime.
    fn whole_batches(
        &self,
        stream: &str,
        offsets: Range<Offset>,
        bytes_max: usize,
    ) -> Result<Option<Batches>, ReadError> {
        if offsets.is_empty() {
            return Ok(Some((offsets.end, Vec::new())));
        }
        let mut bytes = match self.streams.read_whole(stream, offsets.start, bytes_max) {
            Err(streams::Error::Trimmed { .. }) => return Ok(None),
            read => self.map_stream_result(stream, read.map(Some))?.unwrap_or_default(),
        };
        let (mut from, mut batches) = (None, Vec::new());
        while !bytes.is_empty() {
            let invalid = |detail| ReadError::Unavailable(format!("stream {stream} has an invalid batch: {detail}"));
            let header = batch::header(&bytes).map_err(invalid)?;
            // Later batches were appended after the page's index.
            if header.base >= offsets.end {
                break;
            }
            from.get_or_insert(header.base);
            batches.push((header.count, bytes.split_to(header.bytes.min(bytes.len()))));
        }
        Ok(from.map(|from| (from, batches)))
    }
}

/// The base offset of the first batch, and the batches with their record counts.
type Batches = (Offset, Vec<(u32, Bytes)>);
