//! A node that starts again by itself where that mends it: with a snapshot that has arrived, or after damage to its data.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use environment::{Environment, timeout};
use machine::{Body, Decision, Feature, PlanMembers};
use node::Ending;
use tracing::{info, warn};

use crate::assemble::{Assembled, Binary, Error, OpenState, assemble, real_state};
use crate::config::{Address, Config};

/// How often a node that starts again by itself is tried to start.
const START_TRIES_MAX: u32 = 30;
/// The pause between two tries.
const START_AGAIN: Duration = Duration::from_secs(1);

/// How long a node that leaves for good waits for the others.
const DEPARTURE_MAX: Duration = Duration::from_secs(30);

/// What a node stands on beside its environment.
#[derive(Clone)]
pub struct Over {
    /// Where its state lies.
    pub state: OpenState,
    /// Told of the node each time that it has begun to serve.
    pub began: Arc<dyn Fn(&Assembled) + Send + Sync>,
}

/// A running node.
pub struct Running {
    config: Config,
    environment: Environment,
    binary: Binary,
    over: Over,
    addresses: (SocketAddr, SocketAddr),
    life: Option<Assembled>,
    removed: bool,
}

impl Running {
    /// Starts a node.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn start(config: Config, environment: Environment, binary: impl Into<Binary>) -> Result<Running, Error> {
        let over = Over {
            state: real_state(&config),
            began: Arc::new(|_| ()),
        };
        Running::start_over(config, environment, binary, over).await
    }

    /// As [`Running::start`], over another store of its state.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn start_over(
        mut config: Config,
        environment: Environment,
        binary: impl Into<Binary>,
        over: Over,
    ) -> Result<Running, Error> {
        let binary = binary.into();
        let life = assemble(&config, environment.clone(), binary.clone(), over.state.clone()).await?;
        (over.began)(&life);
        let addresses = (life.http_address(), life.peer_address());
        // Where a free port was picked, the next life must be found at the same one.
        config.http = at_port(config.http, addresses.0);
        config.peer = at_port(config.peer, addresses.1);
        config.kafka = config
            .kafka
            .zip(life.kafka_address())
            .map(|(asked, real)| at_port(asked, real));
        Ok(Running {
            config,
            environment,
            binary,
            over,
            addresses,
            life: Some(life),
            removed: false,
        })
    }

    /// Where it serves HTTP and the client protocol.
    #[must_use]
    pub fn http_address(&self) -> SocketAddr {
        self.addresses.0
    }

    /// Where it serves its peers.
    #[must_use]
    pub fn peer_address(&self) -> SocketAddr {
        self.addresses.1
    }

    /// Where it serves Kafka's protocol, if it does.
    #[must_use]
    pub fn kafka_address(&self) -> Option<SocketAddr> {
        self.life.as_ref()?.kafka_address()
    }

    /// Serves until the node cannot go on, starting it again where that mends it; then says why. A node that was stopped
    /// in this way serves no more.
    pub async fn stopped(&mut self) -> String {
        loop {
            let Some(life) = &self.life else {
                return "it was stopped".to_owned();
            };
            let ending = life.ended().await;
            let Some(life) = self.life.take() else {
                continue;
            };
            life.abandon().await;
            let reason = match ending {
                Ending::Stop(reason) => return reason,
                Ending::Removed(reason) => {
                    self.removed = true;
                    return reason;
                }
                Ending::Restart(reason) => reason,
            };
            warn!(reason, "starting this node again");
            match self.start_again().await {
                Ok(life) => {
                    info!("this node serves again");
                    (self.over.began)(&life);
                    self.life = Some(life);
                }
                Err(error) => {
                    self.removed = error.removed().is_some();
                    return format!("{reason}; and it could not start again: {error}");
                }
            }
        }
    }

    /// Whether it was stopped because the cluster goes on without it, as it should be.
    #[must_use]
    pub fn was_removed(&self) -> bool {
        self.removed
    }

    /// Leaves the cluster for good, and serves no more then.
    ///
    /// # Errors
    /// Why it is a member still: fewer of the others could fail, or no leader has taken it.
    pub async fn depart(&self) -> Result<(), String> {
        let Some(life) = &self.life else {
            return Ok(());
        };
        let cluster = life.node().cluster();
        let status = cluster.status();
        if !cluster.catalog().has(Feature::Members) {
            return Err("the cluster must be at level 2 for that".to_owned());
        }
        let plan = PlanMembers::without(&cluster.catalog(), status.node, "it left when it was stopped");
        let body = Body::PlanMembers(plan);
        let decided = match status.leader.filter(|leader| *leader != status.node) {
            Some(leader) => cluster.propose_to(leader, &body).await,
            None => cluster.propose(body).await,
        };
        match decided.map_err(|error| error.to_string())? {
            // The leader's reason recommends a flag that `serve` does not have.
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
            _ => info!("leaving the cluster for good"),
        }
        let left = timeout(&self.environment, DEPARTURE_MAX, life.ended()).await;
        left.map(drop)
            .map_err(|_| "the others have not let it go in time; they may still".to_owned())
    }

    /// Threads of the life before may still be reading the disk: then its files are in use for a while.
    async fn start_again(&self) -> Result<Assembled, Error> {
        let mut tries = 1;
        loop {
            let (environment, binary, state) = (self.environment.clone(), self.binary.clone(), self.over.state.clone());
            match assemble(&self.config, environment, binary, state).await {
                Err(error) if tries < START_TRIES_MAX && error.removed().is_none() => {
                    warn!(%error, "this node could not start again yet");
                    tries += 1;
                    self.environment.sleep(START_AGAIN).await;
                }
                started => return started,
            }
        }
    }

    /// Says from now on that it is not ready, and serves on. True where there are other nodes to turn to.
    pub fn leave(&self) -> bool {
        self.life.as_ref().is_some_and(Assembled::leave)
    }

    /// Takes nothing new, lets what runs end, hands leadership over, and stops.
    pub async fn shutdown(self) {
        if let Some(life) = self.life {
            life.shutdown().await;
        }
    }
}

fn at_port(address: Address, bound: SocketAddr) -> Address {
    match address.port() {
        0 => address.with_port(bound.port()),
        _ => address,
    }
}
