//! The state of the standbys.

use super::Admin;
use crate::Error;
use crate::health;
use crate::wire::StandbyStatus;

impl Admin {
    /// Returns the lag of the standbys, and whether they could take over. It needs no leader or quorum, and takes a few
    /// seconds if a member does not respond.
    ///
    /// # Errors
    /// See [`Http::send`](crate::Http::send).
    pub async fn standby_status(&self) -> Result<StandbyStatus, Error> {
        self.survey("/v1/standby".to_owned(), health::response_time_max(None))
            .await
    }
}
