//! The tasks that write a continuous backup. Serving never waits for them.

mod coverage;
mod hold_task;
mod integrity_task;
mod log_task;
mod progress;
mod retention;
mod snapshot_task;

use std::sync::Arc;
use std::time::Duration;

use environment::objects::ObjectStore;
use store::log::Log;

pub use progress::BackupProgress;

use super::Bucket;
use crate::background::{LeaderGate, StateWatch};
use crate::raft::Group;
use crate::storage::disk_space::DiskSpace;
use crate::storage::maintenance::Maintenance;

/// The interval between uploads of the log, which bounds the loss if all nodes are destroyed.
const UPLOAD_INTERVAL: Duration = Duration::from_secs(1);

/// The configuration of a continuous backup.
#[derive(Clone)]
pub struct Options {
    pub store: Arc<dyn ObjectStore>,
    /// The destination's URL, for display.
    pub destination: String,
    pub is_encrypted: bool,
    /// The period within which every entry stays restorable.
    pub retention: Duration,
    /// The maximum age of the newest snapshot, unless no entry follows it.
    pub snapshot_interval: Duration,
    /// The size of the log since the newest snapshot below which no snapshot is uploaded before its time.
    pub snapshot_log_bytes_min: u64,
}

/// The dependencies of the backup tasks.
#[derive(Clone)]
pub struct Uploader {
    pub options: Options,
    pub bucket: Bucket,
    pub progress: Arc<BackupProgress>,
    pub watch: StateWatch,
    pub gate: LeaderGate,
    pub group: Group,
    pub log: Log,
    pub maintenance: Maintenance,
    pub disk_space: DiskSpace,
}

impl Uploader {
    /// Spawns the tasks. They are separate, so that a large snapshot or a slow deletion does not delay the log.
    pub fn start(self) {
        let environment = self.watch.environment.clone();
        environment.spawn("backup hold", self.until_stopped(hold_task::run(self.clone())));
        environment.spawn("backup log", self.until_stopped(log_task::run(self.clone())));
        environment.spawn("backup snapshots", self.until_stopped(snapshot_task::run(self.clone())));
        environment.spawn("backup check", self.until_stopped(integrity_task::run(self.clone())));
        environment.spawn("backup retention", self.until_stopped(retention::run(self.clone())));
    }

    /// Cancels `task` when the node stops, because a request in progress would keep the node's files open.
    fn until_stopped<F: Future<Output = ()>>(&self, task: F) -> impl Future<Output = ()> + use<F> {
        let state = self.watch.state.clone();
        async move {
            futures::future::select(std::pin::pin!(state.stop.closed()), Box::pin(task)).await;
        }
    }
}
