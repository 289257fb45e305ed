//! Calls for the journals from which other clusters migrate applications.

use bytes::Bytes;

use super::Admin;
use crate::Error;
use crate::http::{HttpRequest, RetryPolicy, escape};
use crate::wire::{FinalizePreview, JournalChanged, JournalList};

impl Admin {
    /// Lists the journals. A cluster of release 0.2.0 or earlier does not have this route.
    ///
    /// # Errors
    /// See [`Http::send`](crate::Http::send).
    pub async fn journals(&self) -> Result<JournalList, Error> {
        self.http.get_json("/v1/journals").await
    }

    /// Counts one page of the values that only a revert of an application's open upgrade would restore.
    /// `cursor` is empty for the first page. Returns `None` if the node runs release 0.4.0 or earlier.
    ///
    /// # Errors
    /// See [`Admin::journals`].
    pub async fn previous_values(&self, application: &str, cursor: &str) -> Result<Option<FinalizePreview>, Error> {
        let path = format!(
            "/v1/journals?previous={}&cursor={}",
            escape(application),
            escape(cursor)
        );
        let list: JournalList = self.http.get_json(&path).await?;
        Ok(list.previous_values)
    }

    /// Starts to record an application's changes for the cluster with the given id. It is safe to retry.
    ///
    /// # Errors
    /// See [`Http::send`](crate::Http::send).
    pub async fn add_journal_reader(&self, application: &str, cluster: &str) -> Result<JournalChanged, Error> {
        let request = HttpRequest::put(reader_path(application, cluster), Bytes::new());
        self.http.send(&request).await?.json()
    }

    /// Stops recording an application's changes for the cluster with the given id. It is safe to retry.
    ///
    /// # Errors
    /// See [`Http::send`](crate::Http::send).
    pub async fn remove_journal_reader(&self, application: &str, cluster: &str) -> Result<JournalChanged, Error> {
        let request = HttpRequest::delete(reader_path(application, cluster)).repeat(RetryPolicy::Freely);
        self.http.send(&request).await?.json()
    }

    /// Reads a page of an application's changes and rows. The request and the response are in the internal binary
    /// format that clusters use between each other.
    ///
    /// # Errors
    /// See [`Http::send`](crate::Http::send).
    pub async fn journal_page(&self, application: &str, request: Bytes) -> Result<Bytes, Error> {
        self.read_page(application, "", request).await
    }

    /// Like [`Admin::journal_page`], but a row that is converted to an earlier shape also has the values that it loses.
    /// Earlier releases omit them.
    ///
    /// # Errors
    /// See [`Http::send`](crate::Http::send).
    pub async fn journal_page_with_remainders(&self, application: &str, request: Bytes) -> Result<Bytes, Error> {
        self.read_page(application, "?remainders=true", request).await
    }

    /// Like [`Admin::journal_page_with_remainders`], but each change also identifies its command within the log entry.
    /// Earlier releases omit that.
    ///
    /// # Errors
    /// See [`Http::send`](crate::Http::send).
    pub async fn journal_page_with_commands(&self, application: &str, request: Bytes) -> Result<Bytes, Error> {
        self.read_page(application, "?remainders=true&commands=true", request)
            .await
    }

    async fn read_page(&self, application: &str, query: &str, request: Bytes) -> Result<Bytes, Error> {
        let request = HttpRequest::post(format!("/v1/journals/{}/pages{query}", escape(application)), request);
        let request = request.header("content-type", "application/octet-stream");
        self.http.send_for_bytes(&request.repeat(RetryPolicy::Freely)).await
    }
}

fn reader_path(application: &str, cluster: &str) -> String {
    format!("/v1/journals/{}/readers/{}", escape(application), escape(cluster))
}
