//! Reads of a document's retained versions. They use the history table directly, because a query's reply is limited to 1 MiB.

use axum::body::Body;
use axum::http::header;
use axum::response::{IntoResponse, Response};
use futures::{StreamExt, stream};
use machine::Consistency;
use machine::erasure::{VERSION_DIGITS, history_prefix};
use machine::limits::SCAN_ROWS_MAX;

use super::collections::{APPLICATION, HISTORY};
use super::service::{Document, DocumentList, Stored, as_unknown_collection, read_row};
use crate::codes::ApiError;
use crate::http::cursor::{self, Range};
use crate::http::feed::FeedError;
use crate::service::{Api, Scan};

/// Reads an earlier version. The caller must have read the document first, so that this read sees state that is at
/// least as recent.
pub(super) async fn read_earlier(
    api: &Api,
    collection: &str,
    id: &str,
    version: u64,
) -> Result<Option<Stored>, ApiError> {
    let key = format!("{}{version:0VERSION_DIGITS$x}", history_prefix(collection, id));
    Ok(read_row(api, HISTORY, &key, Consistency::Stale).await?.1)
}

/// One page of a document's earlier versions.
pub(super) struct Page {
    /// The versions, newest first.
    pub documents: Vec<Document>,
    pub next: Option<String>,
}

/// The earlier versions of a document that has just been read.
pub(super) struct History {
    collection: String,
    id: String,
    /// The version number and the time of the write, if the document exists.
    current: Option<(u64, u64)>,
}

impl History {
    pub fn new(collection: &str, id: &str, current: Option<&Stored>) -> History {
        History {
            collection: collection.to_owned(),
            id: id.to_owned(),
            current: current.map(|current| (current.version, current.changed_ms)),
        }
    }

    /// Reads the first page, or the page after `cursor`.
    pub async fn read_page(&self, api: &Api, cursor: Option<&str>, limit: Option<usize>) -> Result<Page, ApiError> {
        let mut range = Range::with_prefix(history_prefix(&self.collection, &self.id));
        let key_bytes = range.start.len() + VERSION_DIGITS;
        if let Some(cursor) = cursor {
            range = cursor::remaining_range(cursor, range, true)?;
        }
        let limit = limit.unwrap_or(SCAN_ROWS_MAX).min(SCAN_ROWS_MAX);
        let scan = Scan::new(APPLICATION, HISTORY, range, limit).reverse(true);
        let page = api.scan(scan, Consistency::Stale).await;
        let page = page.map_err(|error| as_unknown_collection(error, &self.collection))?;
        // A longer key belongs to a different document, whose id contains a NUL byte.
        let rows = page.pairs.iter().filter(|(key, _)| key.len() == key_bytes);
        let mut earlier: Vec<Stored> = rows.map(|(_, row)| Stored::read(row)).collect::<Result<_, _>>()?;
        if let Some((version, changed_ms)) = self.current {
            // Omit versions that were archived after the document was read, because they were not yet earlier versions
            // at the time of that read.
            earlier.retain(|stored| stored.version < version || stored.changed_ms < changed_ms);
        }
        let show = |stored: Stored| stored.show(self.id.clone(), None);
        Ok(Page {
            documents: earlier.into_iter().map(show).collect(),
            next: page.next_cursor(),
        })
    }

    /// Responds with `first` and all later pages as one [`DocumentList`], and holds one page in memory at a time. If a read fails,
    /// the response is aborted before the JSON is complete, so it cannot be mistaken for the whole history.
    pub fn stream_all(self, api: Api, first: DocumentList) -> Response {
        let head = format!(r#"{{"index":{},"documents":["#, first.index).into_bytes();
        let mut has_items = false;
        let head = append_items(head, &first.documents, &mut has_items);
        let state = (api, self, first.next, has_items);
        let pages = stream::try_unfold(state, |(api, history, cursor, mut has_items)| async move {
            let Some(cursor) = cursor else { return Ok(None) };
            let page = history.read_page(&api, Some(&cursor), None).await?;
            let mut chunk = append_items(Vec::new(), &page.documents, &mut has_items)?;
            if page.next.is_none() {
                chunk.extend_from_slice(br#"],"more":false}"#);
            }
            Ok(Some((chunk, (api, history, page.next, has_items))))
        });
        let body = Body::from_stream(stream::iter([head]).chain(pages));
        ([(header::CONTENT_TYPE, "application/json")], body).into_response()
    }
}

/// Continues a JSON array.
fn append_items(mut json: Vec<u8>, documents: &[Document], has_items: &mut bool) -> Result<Vec<u8>, FeedError> {
    for document in documents {
        if std::mem::replace(has_items, true) {
            json.push(b',');
        }
        serde_json::to_writer(&mut json, document)?;
    }
    Ok(json)
}
