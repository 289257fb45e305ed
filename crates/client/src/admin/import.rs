//! Calls that export and import rows with their shapes and expiry times.

use super::Admin;
use crate::Error;
use crate::http::{escape, query_string};
use crate::wire::{ExportParameters, ExportedRows, ExtendedMigrationRows, MigrationRowsTaken};

impl Admin {
    /// Returns a page of rows in the form that [`Admin::send_extended_rows`] accepts.
    ///
    /// # Errors
    /// See [`Http::send`](crate::Http::send). Release 0.2.0 responds with `not_found`.
    pub async fn export_rows(
        &self,
        application: &str,
        table: &str,
        parameters: &ExportParameters,
    ) -> Result<ExportedRows, Error> {
        let query = query_string(&[
            ("prefix", parameters.prefix.clone()),
            ("cursor", parameters.cursor.clone()),
        ]);
        let (application, table) = (escape(application), escape(table));
        let path = format!("/v1/apps/{application}/tables/{table}/export{query}");
        self.http.get_json(&path).await
    }

    /// Like [`Admin::send_rows`], for rows that may be binary, or have a shape or an expiry time.
    ///
    /// # Errors
    /// See [`Http::send`](crate::Http::send). Release 0.2.0 rejects a batch that has such a row with `malformed`.
    pub async fn send_extended_rows(&self, id: u64, rows: &ExtendedMigrationRows) -> Result<MigrationRowsTaken, Error> {
        self.http.post_json(&format!("/v1/migrations/{id}/rows"), rows).await
    }
}
