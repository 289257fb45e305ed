//! The repair of an application's rows.

use super::Admin;
use crate::http::{HttpRequest, escape};
use crate::wire::{RepairRequest, RepairResponse};
use crate::{Error, RequestError};

impl Admin {
    /// Makes the leader queue an application's commands for up to two seconds, in which [`Admin::repair`] can succeed.
    ///
    /// # Errors
    /// See [`Http::send`](crate::Http::send). The code is `not_found` if the node runs release 0.4.0 or earlier.
    pub async fn hold_for_repair(&self, app: &str) -> Result<RepairResponse, Error> {
        self.http
            .call(HttpRequest::put(format!("/v1/apps/{}/repair/hold", escape(app)), ""))
            .await
    }

    /// Ends a hold without a repair.
    ///
    /// # Errors
    /// See [`Admin::hold_for_repair`].
    pub async fn release_repair_hold(&self, app: &str) -> Result<RepairResponse, Error> {
        self.http
            .call(HttpRequest::delete(format!("/v1/apps/{}/repair/hold", escape(app))))
            .await
    }

    /// Writes all rows in one entry, and ends the hold.
    ///
    /// # Errors
    /// See [`Admin::hold_for_repair`]. The reason is `repair_outdated` if the application may have changed after `request.through`.
    pub async fn repair(&self, app: &str, request: &RepairRequest) -> Result<RepairResponse, RequestError> {
        let request = HttpRequest::post(format!("/v1/apps/{}/repair", escape(app)), "").json(request)?;
        Ok(self.http.send_explained(&request).await?.json()?)
    }
}
