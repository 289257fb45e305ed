//! Starts and stops one node.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use environment::channel::{mpsc, oneshot};
use environment::{BoxFuture, Environment, FileLock, Listener, TaskGroup, timeout};
use host::Registry;
use machine::{Cluster, Level, NodeId, RegisterNode};
use parking_lot::Mutex;
use store::log::{Log, LogOptions};
use store::state::{Backend, StateOptions};
use store::streams::StreamOptions;
use tracing::warn;

use super::start;
use super::supervision::{self, STOP_TIME_MAX};
use crate::members::leadership::transfer_leadership;
use crate::pipeline::driver::Event;
use crate::service::handle::Handle;
use crate::service::metrics_page::Observed;
use crate::state::lifecycle::ExitReason;
use crate::storage::applier_message::ApplierMessage;
use crate::storage::maintenance::{Maintenance, MaintenanceOptions};
use crate::streams::retention::Retention;

/// A function that decides whether a new cluster may be founded.
pub type FoundingCheck = Arc<dyn Fn() -> BoxFuture<'static, Result<(), FoundingRefusal>> + Send + Sync>;

/// A function that receives the reason why a starting node waits.
pub type ReportWait = Arc<dyn Fn(Wait) + Send + Sync>;

/// The reason why a starting node does not serve yet.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Wait {
    /// The node is empty, and can neither join nor found a cluster yet.
    #[error("{0}")]
    Cluster(String),
    /// The node is damaged, and the other members cannot repair it yet.
    #[error("{0}")]
    Repair(String),
    /// The node has committed entries that the cluster lacks. Only an operator can end this wait.
    #[error("{0}")]
    Conflict(String),
}

/// The reason why a [`FoundingCheck`] did not pass.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum FoundingRefusal {
    /// The node reports the message, and repeats the check.
    Wait(String),
    /// The start fails with the message.
    Refuse(String),
}

/// The configuration of a node.
pub struct Config {
    /// The node's human-readable name.
    pub name: String,
    /// Path of the data directory.
    pub data: PathBuf,
    /// The `HOST:PORT` at which peers reach this node.
    pub peer_address: String,
    /// The `HOST:PORT` at which clients reach this node.
    pub http_address: String,
    /// The `HOST:PORT` that is advertised to Kafka clients, or empty if the node does not serve them.
    pub kafka_address: String,
    /// The peer addresses of other nodes, and possibly of this one. A node without data joins their cluster, and a node
    /// that cannot reach a majority uses them for discovery. If it is empty, a node without data founds a cluster.
    pub join: Vec<String>,
    /// Whether `join` lists the founders, which found a cluster if all of them are empty.
    pub bootstrap: bool,
    /// The check that an empty node runs just before it founds a cluster.
    pub founding_check: Option<FoundingCheck>,
    /// The function that receives each new reason why an empty node waits.
    pub report_wait: Option<ReportWait>,
    /// The node's failure zone, or empty if unspecified. Members in the same zone may fail together.
    pub zone: String,
    /// Whether the name was set explicitly, which allows the node to replace a member with the same name.
    pub named: bool,
    /// Whether the node joins as a permanent learner.
    pub learner: bool,
    /// Whether the node joins as a standby. Afterwards, the log records its role.
    pub standby: bool,
    /// The applications that the node can run.
    pub registry: Registry,
    /// The size limit for the compiled modules in the data directory. If it is 0, modules are not cached on disk.
    pub module_cache_bytes: u64,
    /// The highest level that the node supports.
    pub level_max: Level,
    /// Storage options for the log.
    pub log: LogOptions,
    /// Storage options for the state.
    pub state: StateOptions,
    /// The sizes of the request queue, the apply queue and checkpoints.
    pub buffers: crate::BufferLimits,
    /// Storage options for streams.
    pub streams: StreamOptions,
    /// Retention limits for streams, which apply while this node is the leader.
    pub retention: Retention,
    /// Options for snapshots, scrubs and the disk reserve.
    pub maintenance: MaintenanceOptions,
    /// The continuous backup, if it is enabled.
    pub backup: Option<crate::backup::Options>,
    /// Tiered storage, if it is enabled.
    pub tiering: Option<crate::tiering::Options>,
    /// The systems that applications may call.
    pub endpoints: crate::calls::Endpoints,
}

impl Config {
    pub(super) fn report(&self, wait: Wait) {
        if let Some(report_wait) = &self.report_wait {
            report_wait(wait);
        }
    }

    /// Returns the entry with which the node registers itself.
    pub(super) fn registration(&self, nonce: u64) -> RegisterNode {
        RegisterNode {
            nonce,
            name: self.name.clone(),
            peer_address: self.peer_address.clone(),
            http_address: self.http_address.clone(),
            level_max: self.level_max,
            binary: env!("CARGO_PKG_VERSION").to_owned(),
        }
    }
}

/// An error that prevented a node from starting.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// Another process has locked the data directory.
    #[error("{0} is in use by another process: stop that process, or give this node a different directory (--data)")]
    InUse(PathBuf),
    /// An I/O operation failed, or the stored data is unusable.
    #[error("{0}")]
    Store(String),
    /// The directory holds a copy that was made for replay.
    #[error("{0}")]
    ReplayCopy(String),
    /// The log is damaged or missing, and cannot be repaired automatically.
    #[error("{0}")]
    LogDamaged(String),
    /// The directory has a log but no identity.
    #[error("{0}")]
    IdentityMissing(String),
    /// The data is still unreadable after the maximum number of rebuilds.
    #[error("{0}")]
    RebuildsExhausted(String),
    /// The data directory belongs to a different cluster from the one to join.
    #[error(
        "{} belongs to a node of cluster {found}, but the node at {address} (--join) belongs to cluster \
             {configured}: give this node a different directory (--data), or omit --join to start with the existing data",
        data.display()
    )]
    OtherCluster {
        /// The data directory.
        data: PathBuf,
        /// Id of the cluster that the directory belongs to.
        found: String,
        /// The join address.
        address: String,
        /// Id of the cluster at the join address.
        configured: String,
    },
    /// The join address is the node's own address.
    #[error(
        "--join refers to this node itself ({0}): add the peer address of another member. To create a cluster, \
             omit --join or add --bootstrap"
    )]
    JoinsItself(String),
    /// The same node is already running at another address.
    #[error(
        "{} belongs to node {node}, which is already running at {address}: two processes with the same identity \
             would lose acknowledged commands. If this directory is a copy, start with an empty directory (--data) \
             and join as a new member (--join); to move the node, stop the running process first",
        data.display()
    )]
    RunsElsewhere {
        /// The data directory.
        data: PathBuf,
        /// The node that the directory belongs to.
        node: NodeId,
        /// The address at which that node is running.
        address: String,
    },
    /// The node has been removed from the cluster.
    #[error("{0}")]
    Removed(String),
    /// The founding check did not allow a new cluster.
    #[error("{0}")]
    FoundingRefused(String),
    /// The cluster kept rejecting this node.
    #[error(
        "could not join the cluster at {address}: {reason}; specify the peer address of a running member (--join): \
             `seachange status` lists them"
    )]
    Join {
        /// The join address.
        address: String,
        /// The error from the last attempt.
        reason: String,
    },
}

impl StartError {
    pub(super) fn store(error: impl std::fmt::Display) -> StartError {
        StartError::Store(error.to_string())
    }
}

/// A running node.
pub struct Node {
    pub(crate) handle: Arc<Handle>,
    pub(crate) applier_sender: mpsc::UnboundedSender<ApplierMessage>,
    pub(crate) exit_reasons: Mutex<ExitReasons>,
    pub(crate) observed: Arc<Observed>,
    pub(crate) tasks: TaskGroup,
    pub(crate) lock: Box<dyn FileLock>,
}

type ExitReasons = Option<mpsc::UnboundedReceiver<ExitReason>>;

/// A guard that puts the receiver back if the wait is cancelled.
struct ReceiverGuard<'a> {
    owner: &'a Mutex<ExitReasons>,
    exit_reasons: ExitReasons,
}

impl Drop for ReceiverGuard<'_> {
    fn drop(&mut self) {
        *self.owner.lock() = self.exit_reasons.take();
    }
}

impl Node {
    /// Starts a node. `backend` opens the state backend for a directory, and `peer_listener` accepts connections from
    /// peers.
    ///
    /// # Errors
    /// See [`StartError`].
    pub async fn start(
        config: Config,
        environment: Environment,
        backend: impl Fn(&std::path::Path) -> Result<Arc<dyn Backend>, store::state::Error> + Send + Sync + 'static,
        peer_listener: Box<dyn Listener>,
    ) -> Result<Node, StartError> {
        start::start(config, environment, Box::new(backend), peer_listener).await
    }

    /// Returns the interface that the client-facing servers use.
    #[must_use]
    pub fn cluster(&self) -> Arc<dyn Cluster> {
        self.handle.clone()
    }

    /// Returns the additional interface for Kafka clients.
    #[must_use]
    pub fn topics(&self) -> Arc<dyn machine::Topics> {
        self.handle.clone()
    }

    /// Returns the monitoring handle.
    #[must_use]
    pub fn observed(&self) -> Arc<Observed> {
        self.observed.clone()
    }

    /// Returns the node's log, for example to compare it with other nodes' logs.
    #[must_use]
    pub fn log(&self) -> Log {
        self.handle.log.clone()
    }

    /// Returns the handle for snapshots and scrubs.
    #[must_use]
    pub fn maintenance(&self) -> Maintenance {
        self.handle.maintenance.clone()
    }

    /// Waits until the node must stop or restart, and returns the reason. Only one task may wait at a time.
    pub fn ended(&self) -> BoxFuture<'_, ExitReason> {
        Box::pin(async {
            match self.next_exit_reason().await {
                // A task that depended on the failed one may have reported its own error first.
                ExitReason::Stop(reason) => ExitReason::Stop(supervision::failure(&self.tasks).unwrap_or(reason)),
                reason @ (ExitReason::Removed(_) | ExitReason::Restart(_)) => reason,
            }
        })
    }

    fn failure(&self) -> Option<String> {
        // Permanent tasks return when a shutdown closes the applied state.
        let returned = self
            .tasks
            .returned()
            .filter(|_| !self.handle.applied_state.applied.is_closed());
        supervision::failure(&self.tasks)
            .or_else(|| self.handle.group.failure())
            .or_else(|| returned.map(supervision::ended_unexpectedly))
    }

    async fn next_exit_reason(&self) -> ExitReason {
        let mut exit_reasons = ReceiverGuard {
            owner: &self.exit_reasons,
            exit_reasons: self.exit_reasons.lock().take(),
        };
        let environment = self.handle.leader.environment();
        let failures = async {
            let failure = loop {
                match self.failure() {
                    Some(failure) => break failure,
                    None => environment.sleep(Duration::from_millis(200)).await,
                }
            };
            self.handle.maintenance.lifecycle().broken(failure);
            std::future::pending::<()>().await;
        };
        let exit_reason = async {
            // The sender lives as long as the node, so the channel does not close earlier.
            if let Some(receiver) = &mut exit_reasons.exit_reasons
                && let Some(exit_reason) = receiver.recv().await
            {
                return exit_reason;
            }
            std::future::pending().await
        };
        futures::pin_mut!(failures, exit_reason);
        match futures::future::select(exit_reason, failures).await {
            futures::future::Either::Left((exit_reason, _)) => exit_reason,
            futures::future::Either::Right(((), exit_reason)) => exit_reason.await,
        }
    }

    /// Transfers leadership if this node is the leader, and rejects new requests. Requests in progress still complete.
    pub fn prepare_to_stop(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            self.handle.calls.drain(self.handle.leader.environment()).await;
            let group = &self.handle.group;
            if group.is_leader() && !transfer_leadership(self.handle.leader.environment(), group).await {
                warn!("no member took over leadership; any remaining members will elect a leader");
            }
            self.handle.stopping.store(true, Ordering::Release);
        })
    }

    /// Writes a checkpoint, stops the node, and joins its tasks. Its files and ports can then be opened again, unless a
    /// worker has been blocked for a minute.
    pub async fn shutdown(self) {
        self.shutdown_within(STOP_TIME_MAX).await;
    }

    /// Like [`Node::shutdown`], but waits at most `join_limit` for busy workers, such as one that writes a snapshot. The
    /// data directory stays locked until they end.
    pub fn shutdown_within(self, join_limit: Duration) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            let closed = timeout(self.handle.leader.environment(), STOP_TIME_MAX, self.close_stores()).await;
            if closed.is_err() {
                warn!("the stores did not close in time, so the next start recovers from the log. Check the data disk");
                self.release_waiters();
            }
            self.tasks.hold_until_idle(self.lock);
            supervision::stop(&self.tasks, join_limit).await;
        })
    }

    fn release_waiters(&self) {
        self.handle.applied_state.close();
        self.handle.group_changed.close();
    }

    async fn close_stores(&self) {
        self.handle.views.close_all();
        if let Some(backup) = self
            .handle
            .backup
            .as_ref()
            .filter(|_| self.handle.group.other_leader().is_none())
        {
            let applied = self.handle.applied_state.applied.get();
            backup.flush(self.handle.leader.environment(), applied).await;
        }
        let (done, checkpointed) = oneshot::channel();
        if self.applier_sender.send(ApplierMessage::Stop(done)).is_ok() {
            checkpointed.await.ok();
        }
        self.handle.group.shutdown().await;
        // The driver may have exited already.
        self.handle.events.send(Event::Stop).ok();
        self.release_waiters();
        self.handle.log.shutdown().await;
    }
}
