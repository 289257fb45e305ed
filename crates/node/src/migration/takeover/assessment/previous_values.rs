//! Counts, at the source, the values that only a revert of an open upgrade would restore.
//!
//! The active version cannot write such values. A count therefore stays an upper bound while that version is active, and
//! each check of a takeover continues the count of the one before.

use std::collections::BTreeMap;

use client::wire::{ChangeRecord, Code, DroppedValues, FinalizePreview, FinalizePreviewRequest};
use client::{Admin, Error};

/// The progress of a count.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Progress {
    /// More rows follow this cursor.
    At(String),
    Complete,
    /// The source's release cannot count the values, or does not let this cluster do so.
    Unavailable,
    /// The source's release predates the retention of values.
    Unretained,
}

#[derive(Debug, Clone)]
pub(super) struct Count {
    /// The tables examined so far. The count of a table ends at its first page with values.
    pub tables: BTreeMap<String, DroppedValues>,
    pub progress: Progress,
}

impl Count {
    pub fn new() -> Count {
        Count {
            tables: BTreeMap::new(),
            progress: Progress::At(String::new()),
        }
    }

    /// Continues the count until it is complete, or a page ends within a table.
    pub async fn advance(&mut self, source: &Admin, change: &ChangeRecord) -> Result<(), Error> {
        while let Progress::At(cursor) = &self.progress {
            let page = match source.previous_values(&change.application, cursor).await {
                // Release 0.2.0 does not have the route.
                Err(error) if error.code() == Code::NotFound => None,
                page => page?,
            };
            let page = match page {
                Some(page) => Ok(page),
                None => released_page(source, change.id, cursor).await?,
            };
            let is_within_table = match page {
                Ok(page) => self.add(page),
                Err(progress) => {
                    self.progress = progress;
                    false
                }
            };
            if is_within_table {
                break;
            }
        }
        Ok(())
    }

    /// Adds a page, and returns whether the count continues in the same table.
    fn add(&mut self, page: FinalizePreview) -> bool {
        let found = page.findings.unwrap_or_default();
        let is_within_table = found.dropped == 0 && page.next != page.next_table;
        let next = if is_within_table { page.next } else { page.next_table };
        self.progress = next.map_or(Progress::Complete, Progress::At);
        if !found.table.is_empty() {
            self.tables.entry(found.table.clone()).or_default().merge(found);
        }
        is_within_table
    }
}

/// Reads a page from the dry run of a finalization, or returns the reason why the source has none.
async fn released_page(source: &Admin, id: u64, cursor: &str) -> Result<Result<FinalizePreview, Progress>, Error> {
    let mut request = FinalizePreviewRequest::default();
    request.cursor = Some(cursor.to_owned());
    match source.preview_finalize(id, &request).await {
        Ok(page) => Ok(Ok(page)),
        Err(error) if error.code() == Code::NotFound => Ok(Err(Progress::Unretained)),
        Err(error) if matches!(error.code(), Code::PermissionDenied | Code::ChangeRefused) => {
            Ok(Err(Progress::Unavailable))
        }
        Err(error) => Err(error),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::migration::mock_cluster;

    /// Returns a source whose table `users` has two pages, and `visits` one. The second page has `dropped` values.
    async fn source(dropped: u64) -> Admin {
        let page = |table: &str, dropped: u64, is_complete: bool, cursors: &str| {
            format!(
                r#"{{"index":9,"journals":[],"enabled":true,"history":0,"previous_values":{{{cursors}"warnings":[],
                    "findings":{{"table":"{table}","dropped":{dropped},"is_complete":{is_complete},"examined":9,
                    "fields":{{}},"unreadable":0,"unreadable_keys":[],"is_redacted":true}}}}}}"#
            )
        };
        let respond = move |path: &str| match path.rsplit('=').next() {
            _ if path == "/v1/changes/7" => r#"{"id":7,"application":"shop","to":2,"stage":"switched","finalize":false,
                "readiness":[],"blockers":[],"history":[]}"#
                .to_owned(),
            Some("") => page("users", 0, false, r#""next":"1-aa","next_table":"2-","#),
            Some("1-aa") => page("users", dropped, true, r#""next":"2-","next_table":"2-","#),
            _ => page("visits", 0, true, ""),
        };
        mock_cluster::serve(respond).await
    }

    #[tokio::test]
    async fn count_continues_in_later_checks() {
        for dropped in [0, 3] {
            let (source, mut count) = (source(dropped).await, Count::new());
            let change = source.change(7).await.unwrap();
            count.advance(&source, &change).await.unwrap();
            assert_eq!(count.progress, Progress::At("1-aa".into()));
            count.advance(&source, &change).await.unwrap();
            assert_eq!(count.progress, Progress::Complete);
            let counts = count.tables.values().map(|it| (it.dropped, it.is_complete));
            assert_eq!(Vec::from_iter(counts), [(dropped, true), (0, true)]);
        }
    }
}
