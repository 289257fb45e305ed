//! The tasks that write a continuous backup. Serving never waits for them.

mod check;
mod coverage;
mod hold_task;
mod idle_task;
mod integrity_task;
mod log_task;
mod loss_task;
mod progress;
mod repair;
mod retention;
mod reuse;
mod scrub_task;
mod snapshot_task;
mod snapshot_upload;
mod survey;

use std::sync::Arc;
use std::time::Duration;

use environment::objects::ObjectStore;
use machine::TimeMs;
use store::log::Log;
use store::streams::StreamReader;

pub use loss_task::DESTINATION_FILE;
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
    /// The bytes per day that the scrub may read.
    pub scrub_bytes: u64,
    /// Whether the leader copies the objects of tiered storage to the destination.
    pub copies_offloaded: bool,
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
    pub streams: StreamReader,
    pub maintenance: Maintenance,
    pub disk_space: DiskSpace,
}

impl Uploader {
    /// Spawns the tasks. They are separate, so that a large snapshot or a slow deletion does not delay the log.
    pub fn start(self) {
        self.spawn("backup hold", hold_task::run);
        self.spawn("backup log", log_task::run);
        self.spawn("backup snapshots", snapshot_task::run);
        self.spawn("backup check", integrity_task::run);
        self.spawn("backup retention", retention::run);
        self.spawn("backup scrub", scrub_task::run);
        self.spawn("backup losses", loss_task::run);
        self.spawn("backup idle", idle_task::run);
    }

    fn wall_time(&self) -> TimeMs {
        TimeMs(self.watch.environment.clock.wall_ms())
    }

    /// Returns the start of the retention window. Log time follows a majority of the clocks, so one wrong clock cannot move it.
    fn window_start(&self) -> TimeMs {
        let window_ms = u64::try_from(self.options.retention.as_millis()).unwrap_or(u64::MAX);
        TimeMs(self.watch.state.time().0.saturating_sub(window_ms))
    }

    /// Spawns a task that is cancelled before the node closes its log.
    fn spawn<F: Future<Output = ()> + Send + 'static>(&self, name: &'static str, task: fn(Uploader) -> F) {
        let uploader = self.clone();
        let task = move || uploader.watch.clone().until_stopped(task(uploader.clone()));
        self.watch.environment.spawn_restarting(name, task);
    }
}
