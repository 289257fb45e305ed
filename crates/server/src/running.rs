//! Runs a node, and restarts it within the process to install a received snapshot or to repair corrupt data.

use std::net::SocketAddr;
use std::time::Duration;

use environment::{BoxFuture, Environment, timeout};
use futures::future::{Either, select};
use machine::{Body, Decision, Feature, PlanMembers};
use node::ExitReason;
use tracing::{error, info, warn};

use super::assemble::{Assembled, Binary, Error};
use super::config::{Address, Config, Options, Settings};
pub use super::launcher::Dependencies;
use super::launcher::Launcher;
use super::repair_pause::RepairPause;

/// Pause between attempts to confirm that the node is still a member.
const MEMBERSHIP_POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Time limit for the cluster to remove a node that leaves permanently.
const DEPARTURE_MAX: Duration = Duration::from_secs(30);

#[doc(hidden)]
#[deprecated(note = "renamed to `Dependencies`")]
pub use Dependencies as Over;

/// A running node.
pub struct Running {
    launcher: Launcher,
    addresses: (SocketAddr, SocketAddr),
    node: Option<Assembled>,
    removed: bool,
    /// Whether a leader has confirmed the node's membership since it started. It is tracked only with `--reuse-removed`.
    was_member: bool,
    repair_pause: RepairPause,
}

impl Running {
    /// Starts a node.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn start(config: Config, environment: Environment, binary: impl Into<Binary>) -> Result<Running, Error> {
        let dependencies = Dependencies::real(&config);
        Running::start_with(config, environment, binary, dependencies).await
    }

    #[doc(hidden)]
    #[deprecated(note = "renamed to `start_with`")]
    pub async fn start_over(
        config: Config,
        environment: Environment,
        binary: impl Into<Binary>,
        dependencies: Dependencies,
    ) -> Result<Running, Error> {
        Running::start_with(config, environment, binary, dependencies).await
    }

    /// Like [`Running::start`], but with a custom state store.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn start_with(
        config: Config,
        environment: Environment,
        binary: impl Into<Binary>,
        dependencies: Dependencies,
    ) -> Result<Running, Error> {
        let options = Options::default();
        Running::start_with_settings(Settings { config, options }, environment, binary, dependencies).await
    }

    /// Like [`Running::start_with`], but with all settings of `serve`. This function is not part of the supported API.
    #[doc(hidden)]
    pub async fn start_with_settings(
        settings: Settings,
        environment: Environment,
        binary: impl Into<Binary>,
        dependencies: Dependencies,
    ) -> Result<Running, Error> {
        let Settings { config, options } = settings;
        let mut launcher = Launcher {
            config,
            options,
            environment,
            binary: binary.into(),
            dependencies,
        };
        let instance = launcher.start().await?;
        (launcher.dependencies.began)(&instance);
        let addresses = (instance.http_address(), instance.peer_address());
        // If a free port was selected, the node must use the same port after a restart.
        let config = &mut launcher.config;
        config.http = at_port(config.http.clone(), addresses.0);
        config.peer = at_port(config.peer.clone(), addresses.1);
        let kafka = config.kafka.take().zip(instance.kafka_address());
        config.kafka = kafka.map(|(configured, real)| at_port(configured, real));
        Ok(Running {
            launcher,
            addresses,
            node: Some(instance),
            removed: false,
            was_member: false,
            repair_pause: RepairPause::default(),
        })
    }

    /// Returns the listening address for HTTP and the client protocol.
    #[must_use]
    pub fn http_address(&self) -> SocketAddr {
        self.addresses.0
    }

    /// Returns the listening address for the peer protocol.
    #[must_use]
    pub fn peer_address(&self) -> SocketAddr {
        self.addresses.1
    }

    /// Returns the listening address for the Kafka protocol, if it is enabled.
    #[must_use]
    pub fn kafka_address(&self) -> Option<SocketAddr> {
        self.node.as_ref()?.kafka_address()
    }

    /// Runs until the node stops permanently, restarting it in-process when that resolves the problem. Returns the
    /// reason for stopping. The node no longer serves after this returns.
    pub async fn stopped(&mut self) -> String {
        self.run_until_stopped().await
    }

    /// Returns a boxed future, so that calling crates do not compile its body again.
    fn run_until_stopped(&mut self) -> BoxFuture<'_, String> {
        Box::pin(self.supervise())
    }

    async fn supervise(&mut self) -> String {
        loop {
            let Some(instance) = &self.node else {
                return "the node has already stopped".to_owned();
            };
            let may_reuse = self.launcher.options.founding.reuse_removed;
            let ending = if may_reuse {
                ended_noting_membership(instance, &self.launcher.environment, &mut self.was_member).await
            } else {
                instance.ended().await
            };
            let Some(instance) = self.node.take() else {
                continue;
            };
            if matches!(ending, ExitReason::Stop(_)) {
                instance.abandon_for_exit().await;
            } else {
                instance.abandon().await;
            }
            // A member that is removed while it runs must stay out. Otherwise it could never be removed.
            let may_reuse = may_reuse && !self.was_member;
            let (reason, restarted) = match ending {
                ExitReason::Stop(reason) => return reason,
                ExitReason::Removed(reason) => match self.launcher.vacate(may_reuse) {
                    Ok(true) => (reason, self.launcher.launch(may_reuse).await),
                    Ok(false) => {
                        self.removed = true;
                        return reason;
                    }
                    Err(error) => (reason, Err(error)),
                },
                ExitReason::Restart(reason) => {
                    warn!(target: log_target!(), reason, "restarting this node");
                    self.pause_repeated_repair().await;
                    (reason, self.launcher.launch(may_reuse).await)
                }
            };
            match restarted {
                Ok(instance) => {
                    info!(target: log_target!(), "this node is serving again");
                    (self.launcher.dependencies.began)(&instance);
                    self.node = Some(instance);
                    self.repair_pause.record_start(self.launcher.environment.clock.now());
                }
                Err(error) => {
                    self.removed = error.removed().is_some();
                    return format!("{reason}; the restart also failed: {error}");
                }
            }
        }
    }

    async fn pause_repeated_repair(&mut self) {
        let environment = &self.launcher.environment;
        let metadata = store::format::metadata::read(&*environment.disk, &self.launcher.config.data);
        let pending = metadata.ok().and_then(|metadata| metadata.repair);
        if let Some(pause) = self
            .repair_pause
            .before_restart(pending.as_ref(), environment.clock.now())
        {
            error!(
                target: log_target!(),
                seconds = pause.as_secs(),
                "this node needs another repair soon after the last ones, so it waits first: check its disk, and the reasons above"
            );
            environment.sleep(pause).await;
        }
    }

    /// Returns whether the node stopped because it was removed from the cluster, which is not a failure.
    #[must_use]
    pub fn was_removed(&self) -> bool {
        self.removed
    }

    /// Leaves the cluster permanently. The node stops serving once it has been removed.
    ///
    /// # Errors
    /// Returns the reason why the node is still a member, for example that leaving would reduce fault tolerance, or
    /// that no leader accepted the request.
    pub async fn depart(&self) -> Result<(), String> {
        let Some(instance) = &self.node else {
            return Ok(());
        };
        let cluster = instance.node().cluster();
        let status = cluster.status();
        if !cluster.catalog().has(Feature::Members) {
            return Err("leaving requires cluster level 2".to_owned());
        }
        let plan = PlanMembers::without(&cluster.catalog(), status.node, "it left when it was stopped");
        let body = Body::PlanMembers(plan);
        let decided = match status.leader.filter(|leader| *leader != status.node) {
            Some(leader) => cluster.propose_to(leader, &body).await,
            None => cluster.propose(body).await,
        };
        match decided.map_err(|error| error.to_string())? {
            // The leader's error message recommends a flag that `serve` does not have.
            Decision::Refused {
                code: "members_degrade",
                ..
            } => {
                return Err(format!(
                    "leaving would reduce the cluster's fault tolerance; to remove the node anyway, run `seachange members remove {} \
                     --allow-degraded`",
                    status.node
                ));
            }
            Decision::Refused { reason, .. } => return Err(reason),
            _ => info!(target: log_target!(), "leaving the cluster permanently"),
        }
        let left = timeout(&self.launcher.environment, DEPARTURE_MAX, instance.ended()).await;
        left.map(drop)
            .map_err(|_| "the cluster did not remove the node in time; the removal may still complete".to_owned())
    }

    /// Makes the readiness check fail while the node continues to serve. Returns `true` if there are other nodes that
    /// clients can use.
    pub fn leave(&self) -> bool {
        self.node.as_ref().is_some_and(Assembled::leave)
    }

    /// Shuts down gracefully: rejects new requests, completes those in progress, transfers leadership, and stops.
    /// It waits up to a minute for the node's tasks, so that another node can use the data directory and the ports at once.
    pub async fn shutdown(self) {
        if let Some(instance) = self.node {
            instance.shutdown().await;
        }
    }

    #[doc(hidden)]
    pub async fn shutdown_for_exit(self) {
        if let Some(instance) = self.node {
            instance.shutdown_for_exit().await;
        }
    }
}

/// Waits until the instance ends. Sets `was_member` if a leader serves it a read index, which no removed node gets.
async fn ended_noting_membership(instance: &Assembled, environment: &Environment, was_member: &mut bool) -> ExitReason {
    let cluster = instance.node().cluster();
    let confirming = async {
        while !*was_member && cluster.fresh().await.is_err() {
            environment.sleep(MEMBERSHIP_POLL_INTERVAL).await;
        }
        *was_member = true;
    };
    match select(std::pin::pin!(instance.ended()), std::pin::pin!(confirming)).await {
        Either::Left((reason, _)) => reason,
        Either::Right(((), ended)) => ended.await,
    }
}

fn at_port(address: Address, bound: SocketAddr) -> Address {
    match address.port() {
        0 => address.with_port(bound.port()),
        _ => address,
    }
}
