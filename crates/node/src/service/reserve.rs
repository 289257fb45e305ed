//! Decides which control entries may use the disk reserve, where that depends on the state.
//!
//! Followers cannot classify these entries. They accept them because a full leader reports that it needs their reserve.

use machine::{Body, SubmitError};

use super::handle::Handle;

use crate::storage::FILE_SNAPSHOT_LEVEL;
use crate::storage::disk_space::Purpose;

impl Handle {
    /// Returns whether deleting rows frees space without further writes.
    pub(super) fn reclaims_space(&self) -> bool {
        self.applied_state.catalog().cluster.level >= FILE_SNAPSHOT_LEVEL
    }

    /// Checks the disk space for a control entry of `bytes` bytes, and returns its purpose.
    pub(super) async fn admit_to_disk(&self, body: &Body, bytes: usize) -> Result<Purpose, SubmitError> {
        let admitted = self.disk_space.admit(body, bytes);
        if admitted.is_ok() || !self.reclaims_space() {
            return admitted;
        }
        let frees_space = if let Body::RunTimers(_) = body {
            self.readers.timers_free_space(self.clocks.log_time()).await
        } else {
            self.applied_state.catalog().advances_collection_drop(body)
        };
        if !frees_space {
            return admitted;
        }
        self.disk_space
            .check(Purpose::MayUseReserve)
            .map(|()| Purpose::MayUseReserve)
    }
}
