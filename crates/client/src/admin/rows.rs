//! Rows and the blobs that they refer to.

use bytes::Bytes;

use super::Admin;
use crate::Error;
use crate::feed_layout::VERSION_HEADER;
#[cfg(doc)]
use crate::http::Http;
use crate::http::{HttpRequest, escape, query_string};
use crate::wire::{Blob, Consistency, IndexRowsParameters, RowAnswer, Rows, RowsParameters};

impl Admin {
    /// Returns a client that reads an application's rows, indexes, blobs and feeds in the layout of `version`. Nodes up to
    /// 0.3.0 ignore the version. With nodes up to 0.4.0, a feed fails where it would need a conversion.
    #[must_use]
    pub fn for_version(&self, application: &str, version: u32) -> Admin {
        let mut admin = self.clone();
        admin.versions.insert(application.to_owned(), version);
        admin
    }

    pub(super) fn read_request(&self, application: &str, path: String) -> HttpRequest {
        match self.versions.get(application) {
            Some(version) => HttpRequest::get(path).header(VERSION_HEADER, version.to_string()),
            None => HttpRequest::get(path),
        }
    }

    /// Returns one row.
    ///
    /// # Errors
    /// See [`Http::send`]. The code is `row_not_found` if the row does not exist.
    pub async fn get_row(
        &self,
        application: &str,
        table: &str,
        key: impl AsRef<[u8]>,
        consistency: Consistency,
    ) -> Result<RowAnswer, Error> {
        let query = query_string(&[("consistency", Some(consistency.to_string()))]);
        let (application, table, key) = (escape(application), escape(table), escape(key));
        let path = format!("/v1/apps/{application}/tables/{table}/rows/{key}{query}");
        self.http.call(self.read_request(&application, path)).await
    }

    /// Stores a blob of up to 16 MiB, to which a command of the application can then refer.
    ///
    /// # Errors
    /// See [`Http::send`].
    pub async fn store_blob(&self, application: &str, media: &str, bytes: impl Into<Bytes>) -> Result<Blob, Error> {
        let path = format!("/v1/apps/{}/blobs", escape(application));
        let request = HttpRequest::post(path, bytes);
        self.http.call(request.header("content-type", media)).await
    }

    /// Returns the blob to which a field of a row refers.
    ///
    /// # Errors
    /// See [`Http::send`]. The code is `row_not_found` if the field does not refer to a blob.
    pub async fn get_blob(
        &self,
        (application, table): (&str, &str),
        key: impl AsRef<[u8]>,
        field: &str,
        consistency: Consistency,
    ) -> Result<Bytes, Error> {
        let query = query_string(&[("consistency", Some(consistency.to_string()))]);
        let [application, table, field] = [application, table, field].map(escape);
        let path = format!(
            "/v1/apps/{application}/tables/{table}/rows/{}/blobs/{field}{query}",
            escape(key)
        );
        Ok(self.http.send(&self.read_request(&application, path)).await?.body)
    }

    /// Returns a page of rows in key order.
    ///
    /// # Errors
    /// See [`Http::send`].
    pub async fn scan_rows(&self, application: &str, table: &str, parameters: &RowsParameters) -> Result<Rows, Error> {
        let query = query_string(&[
            ("view", self.scans.view.clone()),
            ("filter", self.scans.filter.clone()),
            ("prefix", parameters.prefix.clone()),
            ("start", parameters.start.clone()),
            ("end", parameters.end.clone()),
            ("limit", parameters.limit.map(|limit| limit.to_string())),
            ("reverse", parameters.reverse.then(|| "true".to_owned())),
            ("cursor", parameters.cursor.clone()),
            ("consistency", Some(parameters.consistency.to_string())),
        ]);
        let (application, table) = (escape(application), escape(table));
        let path = format!("/v1/apps/{application}/tables/{table}/rows{query}");
        self.http.call(self.read_request(&application, path)).await
    }

    /// Returns a page of rows in the order of a secondary index.
    ///
    /// # Errors
    /// See [`Http::send`].
    pub async fn scan_index(
        &self,
        application: &str,
        (table, index): (&str, &str),
        parameters: &IndexRowsParameters,
    ) -> Result<Rows, Error> {
        let query = query_string(&[
            ("view", self.scans.view.clone()),
            ("filter", self.scans.filter.clone()),
            ("equals", parameters.equals.clone()),
            ("prefix", parameters.prefix.clone()),
            ("start", parameters.start.clone()),
            ("end", parameters.end.clone()),
            ("limit", parameters.limit.map(|limit| limit.to_string())),
            ("reverse", parameters.reverse.then(|| "true".to_owned())),
            ("cursor", parameters.cursor.clone()),
            ("consistency", Some(parameters.consistency.to_string())),
        ]);
        let [application, table, index] = [application, table, index].map(escape);
        let path = format!("/v1/apps/{application}/tables/{table}/indexes/{index}/rows{query}");
        self.http.call(self.read_request(&application, path)).await
    }
}
