//! The node's background tasks. They act on the applied state, and report their results through the log.

pub(crate) mod duties;
pub(crate) mod leader;
mod stages;

use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use environment::Environment;
use host::Registry;
use machine::{Cluster, RegisterNode};
use parking_lot::RwLock;
use store::log::Log;
use store::streams::StreamReader;

use crate::apps::{modules, rehearsal_task, verification_task};
use crate::limits::EXECUTOR_INTERVAL;
use crate::maintenance::{digest_comparison, snapshots};
use crate::members::fitness::Fitness;
use crate::members::followers::Followers;
use crate::members::{
    admission, attributes, clock_task, departure, discovery, duplicate_detection, fitness_task, leadership,
    registration,
};
use crate::metrics::Metrics;
use crate::migration::copy::{self, Lags};
use crate::migration::{availability, ownership, rollback, takeover};
use crate::raft::{Group, LeaderCalls};
use crate::security::tls;
use crate::state::applied_state::AppliedState;
use crate::state::clocks::Clocks;
use crate::state::shared::SharedState;
use crate::storage::disk_space::DiskSpace;
use crate::storage::maintenance::{Maintenance, MaintenanceOptions};
use crate::streams::retention::Retention;
use crate::tables::{backfill, timers};

/// The dependencies shared by all background tasks.
#[derive(Clone)]
pub struct TaskContext {
    /// Clock, tasks and I/O.
    pub environment: Environment,
    /// This node's id.
    pub node: machine::NodeId,
    /// The Raft group.
    pub group: Group,
    /// The local interface to the cluster, for proposing entries.
    pub cluster: Arc<dyn Cluster>,
    /// The RPC client for the leader.
    pub leader: LeaderCalls,
    /// The applied state.
    pub published: Arc<AppliedState>,
    /// The state machine and its tables, from which modules are read.
    pub shared: Arc<RwLock<SharedState>>,
    /// The applications that this node can run.
    pub registry: Registry,
    /// Snapshots and scrubs.
    pub upkeep: Maintenance,
    /// The schedule for snapshots and scrubs.
    pub options: MaintenanceOptions,
    /// Total size in bytes of the entries applied since startup.
    pub applied_bytes: Arc<AtomicU64>,
    /// The local log.
    pub log: Log,
    /// Free disk space.
    pub disk_space: DiskSpace,
    /// The source of log time.
    pub clocks: Clocks,
    /// A reader for all streams.
    pub streams: StreamReader,
    /// Retention limits for streams, from this node's flags.
    pub retention: Retention,
    /// The node's metrics.
    pub measures: Arc<Metrics>,
    /// Replication progress of the members.
    pub followers: Followers,
    /// Tracks whether this node is fit to lead.
    pub fitness: Fitness,
    /// Replication lag behind the source clusters of migrations.
    pub lags: Arc<Lags>,
}

impl TaskContext {
    /// Starts all background tasks. `join` is the configured peer address of a member, if any. `standing` contains this
    /// node's configured attributes, such as its zone and whether it was named explicitly.
    pub fn start(&self, register: RegisterNode, join: Option<String>, standing: machine::MemberAttributes) {
        self.environment
            .spawn("announce", registration::run(self.clone(), register));
        self.environment.spawn("modules", modules::run(self.clone()));
        self.environment.spawn("stages", stages::run(self.clone()));
        self.environment.spawn("clocks", clock_task::run(self.clone()));
        self.environment
            .spawn("verification", verification_task::run(self.clone()));
        self.environment.spawn("rehearsals", rehearsal_task::run(self.clone()));
        self.environment.spawn("security", tls::run(self.clone()));
        self.environment.spawn("leadership", leadership::run(self.clone()));
        self.environment.spawn("fitness", fitness_task::run(self.clone()));
        self.environment
            .spawn("snapshots", snapshots::make_snapshots(self.clone()));
        self.environment.spawn("scans", snapshots::scan(self.clone()));
        self.environment
            .spawn_worker("room", snapshots::watch_disk_space(self.clone()));
        self.environment
            .spawn("comparison", digest_comparison::run(self.clone()));
        self.environment.spawn("notes", snapshots::maintain_notes(self.clone()));
        self.environment
            .spawn("introduction", discovery::run(self.clone(), join));
        self.environment.spawn("twins", duplicate_detection::run(self.clone()));
        self.environment.spawn("availability", availability::run(self.clone()));
        self.environment.spawn("departure", departure::run(self.clone()));
        self.environment
            .spawn("standing", attributes::run(self.clone(), standing));
        self.environment
            .spawn_worker("timer backlog", timers::backlog::count(self.clone()));
        self.start_leader_tasks();
    }

    /// Starts the tasks that decide for the cluster or contact another one. See [`leader`] for when they run.
    fn start_leader_tasks(&self) {
        let started = self.environment.clock.now();
        self.spawn_leader_task("duties", move |context| duties::run(context, started));
        self.spawn_leader_task("timers", timers::run);
        self.spawn_leader_task("members", admission::run);
        self.spawn_leader_task("conversions", backfill::run);
        self.spawn_leader_task("migrations", copy::run);
        self.spawn_leader_task("takeover", takeover::run);
        self.spawn_leader_task("way back", rollback::run);
        self.spawn_leader_task("doubts", ownership::run);
    }

    /// Waits until the applied state changes or `EXECUTOR_INTERVAL` expires. Returns false if the node is stopping.
    pub async fn wait_for_change(&self, seen: &mut machine::Index) -> bool {
        self.wait_for_change_within(EXECUTOR_INTERVAL, seen).await
    }

    /// Like [`TaskContext::wait_for_change`], but waits for at most the given duration.
    pub async fn wait_for_change_within(&self, limit: Duration, seen: &mut machine::Index) -> bool {
        let published = self.published.clone();
        let before = *seen;
        let changed = published.changed.until(|| published.changed.get() != before);
        let sleep = self.environment.sleep(limit);
        futures::pin_mut!(changed, sleep);
        futures::future::select(changed, sleep).await;
        *seen = self.published.changed.get();
        !self.published.changed.is_closed()
    }
}
