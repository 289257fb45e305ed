//! Reads a page of an application's journal and rows for another cluster.

use machine::ReadError;
use machine::limits::SOURCE_PAGE_BYTES;
use machine::migration::model::journal::{PageRequest, SourcePage};

use super::Reader;

impl Reader {
    pub(super) fn source_page(&mut self, application: &str, request: &PageRequest) -> Result<SourcePage, ReadError> {
        let pending = {
            let shared = self.shared.read();
            shared.machine.source_page(application, request, &shared.state)?
        };
        // The applier flushes the streams before it releases the state, so all of these events are readable.
        let (stream, offsets) = pending.events_needed();
        let events = if offsets.is_empty() {
            Some(Vec::new())
        } else {
            match self.streams.read(&stream, offsets.start, SOURCE_PAGE_BYTES) {
                Err(store::streams::Error::Trimmed { .. }) => None,
                page => Some(
                    self.map_stream_result(&stream, page)?
                        .map_or_else(Vec::new, |page| page.events),
                ),
            }
        };
        pending.finish(events.as_deref(), &mut self.converter)
    }
}
