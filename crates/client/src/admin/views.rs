//! Read views, filters and counts.

use super::Admin;
use crate::http::{escape, query_string};
use crate::wire::{Consistency, DocumentCount, DocumentsParameters, ReadView};
use crate::{Error, HttpRequest, RetryPolicy};

/// The parameters of scans that their released types lack.
#[derive(Debug, Clone, Default)]
pub(super) struct ScanOptions {
    pub view: Option<String>,
    pub filter: Option<String>,
}

impl Admin {
    /// Opens a view of an application's tables. Close it after use, because it retains disk space.
    ///
    /// # Errors
    /// See [`Http::send`](crate::Http::send). A node of release 0.3.0 responds with `not_found`.
    pub async fn open_view(&self, application: &str, consistency: Consistency) -> Result<ReadView, Error> {
        let path = format!("/v1/apps/{}/views?consistency={consistency}", escape(application));
        self.http
            .call(HttpRequest::post(path, "").repeat(RetryPolicy::Freely))
            .await
    }

    /// Closes a view, if it is still open.
    ///
    /// # Errors
    /// See [`Http::send`](crate::Http::send).
    pub async fn close_view(&self, application: &str, view: &ReadView) -> Result<(), Error> {
        let path = format!("/v1/apps/{}/views?view={}", escape(application), escape(&view.view));
        self.http.send(&HttpRequest::delete(path)).await.map(drop)
    }

    /// Returns a client whose lists of tables, scans, counts and exports read `view`.
    #[must_use]
    pub fn in_view(mut self, view: &ReadView) -> Admin {
        self.scans.view = Some(view.view.clone());
        self
    }

    /// Returns a client whose scans and counts select only the rows that match a JSON filter. A page can then be empty although
    /// another one follows.
    #[must_use]
    pub fn with_filter(mut self, filter: impl Into<String>) -> Admin {
        self.scans.filter = Some(filter.into());
        self
    }

    /// Counts one page of a table's rows. `limit` and `reverse` are ignored.
    ///
    /// # Errors
    /// See [`Http::send`](crate::Http::send).
    pub async fn count_rows(
        &self,
        application: &str,
        table: &str,
        parameters: &DocumentsParameters,
    ) -> Result<DocumentCount, Error> {
        let query = query_string(&[
            ("by", parameters.by.clone()),
            ("equals", parameters.equals.clone()),
            ("prefix", parameters.prefix.clone()),
            ("start", parameters.start.clone()),
            ("end", parameters.end.clone()),
            ("cursor", parameters.cursor.clone()),
            ("consistency", Some(parameters.consistency.to_string())),
            ("filter", self.scans.filter.clone()),
            ("view", self.scans.view.clone()),
        ]);
        let path = format!("/v1/apps/{}/tables/{}/count{query}", escape(application), escape(table));
        self.http.call(self.read_request(application, path)).await
    }
}
