//! Tracks which cluster is serving and at which addresses, on behalf of a gateway.

use std::sync::Arc;
use std::time::Duration;

use client::wire::{Code, HandoverRecord, ServedBy};
use client::{Admin, Options};
use edge::gateway::{ClusterLocation, ClusterLocator};
use environment::Environment;
use machine::ClusterId;
use parking_lot::RwLock;
use tracing::{info, warn};

/// Interval for polling which cluster is serving.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// Timeout for each polling request.
const POLL_TIMEOUT: Duration = Duration::from_secs(2);
/// Maximum length of a chain of takeovers to follow.
const HOPS_MAX: usize = 8;

/// A [`ClusterLocator`] that polls the nodes' HTTP API.
pub struct PollingLocator {
    environment: Environment,
    /// The configured node addresses.
    seeds: Vec<String>,
    location: RwLock<Arc<ClusterLocation>>,
}

impl PollingLocator {
    /// Finds the serving cluster through the nodes at `seeds`, and starts a task that follows it for the life of the
    /// process.
    ///
    /// # Errors
    /// No node responded, or the gateway's credentials were rejected.
    pub async fn start(environment: Environment, seeds: Vec<String>) -> Result<Arc<PollingLocator>, client::Error> {
        let location = find(&environment, seeds.clone()).await?;
        let locator = Arc::new(PollingLocator {
            environment: environment.clone(),
            seeds,
            location: RwLock::new(Arc::new(location)),
        });
        environment.spawn("gateway", locator.clone().follow());
        Ok(locator)
    }

    async fn follow(self: Arc<Self>) {
        loop {
            self.environment.sleep(POLL_INTERVAL).await;
            let last = self.locate();
            // Prefer the serving cluster, because the configured nodes may hang or no longer exist. Once it fails, prefer
            // the configured nodes, whose cluster may serve again.
            let addresses = if last.is_responding {
                [last.addresses.as_slice(), self.seeds.as_slice()].concat()
            } else {
                [self.seeds.as_slice(), last.addresses.as_slice()].concat()
            };
            let next = match find(&self.environment, addresses).await {
                Ok(next) => {
                    if last.is_responding && !next.is_responding {
                        warn!(target: log_target!(), cluster = %next.cluster.name(), "the cluster has no leader with a quorum");
                    } else if next.is_responding && (!last.is_responding || next.cluster != last.cluster) {
                        info!(
                            target: log_target!(),
                            cluster = %next.cluster.name(),
                            addresses = ?next.addresses,
                            "forwarding to the serving cluster"
                        );
                    }
                    next
                }
                Err(error) => {
                    if last.is_responding {
                        warn!(target: log_target!(), %error, "no cluster is responding; requests fail after a short wait until one does");
                    }
                    ClusterLocation {
                        is_responding: false,
                        ..ClusterLocation::clone(&last)
                    }
                }
            };
            *self.location.write() = Arc::new(next);
        }
    }
}

impl ClusterLocator for PollingLocator {
    fn locate(&self) -> Arc<ClusterLocation> {
        self.location.read().clone()
    }
}

/// Follows the takeovers from the cluster at `addresses` to the cluster that serves.
async fn find(environment: &Environment, mut addresses: Vec<String>) -> Result<ClusterLocation, client::Error> {
    for _ in 0..HOPS_MAX {
        let options = Options::new(addresses).named("gateway").deadline(POLL_TIMEOUT);
        let admin = Admin::new(environment.clone(), options)?;
        let mut handover = admin.handover().await;
        if let Some(successor) = successor(&handover) {
            addresses = successor;
            continue;
        }
        let status = admin.status().await?;
        // Unresponsive nodes may have used up the first request's deadline.
        if !has_quorum(&handover)
            && let Some(Ok(leader)) = status.leader_http.as_ref().map(|leader| admin.at(leader))
        {
            handover = leader.handover().await;
            if let Some(successor) = successor(&handover) {
                addresses = successor;
                continue;
            }
        }
        let cluster = u64::from_str_radix(&status.cluster, 16)
            .map_err(|_| client::Error::Unavailable(format!("{:?} is not a valid cluster id", status.cluster)))?;
        // Prefer the leader, because the gateway's clients cannot connect to it directly. Without a quorum, the last known
        // leader may hang, so prefer the node that has just responded.
        let is_responding = has_quorum(&handover);
        let responder = status.members.iter().find(|member| member.node == status.node);
        let responder = responder
            .filter(|_| !is_responding)
            .map(|member| member.http_address.clone());
        let members = status.members.into_iter().map(|member| member.http_address);
        let mut addresses = Vec::new();
        for address in responder.into_iter().chain(status.leader_http).chain(members) {
            if !addresses.contains(&address) {
                addresses.push(address);
            }
        }
        return Ok(ClusterLocation {
            cluster: ClusterId(cluster),
            addresses,
            is_responding,
        });
    }
    let reason = "cannot find the serving cluster: each cluster redirects to another one".to_owned();
    Err(client::Error::Unavailable(reason))
}

/// Returns the addresses of the cluster that has taken over, if any.
fn successor(handover: &Result<HandoverRecord, client::Error>) -> Option<Vec<String>> {
    let record = handover.as_ref().ok()?;
    (record.served_by == ServedBy::Another).then(|| record.addresses.clone())
}

/// Returns `false` if the request failed for lack of a leader with a quorum. The gateway then waits for that cluster.
/// Other errors say nothing about the quorum: for example, release 0.1.0 does not have the route.
fn has_quorum(handover: &Result<HandoverRecord, client::Error>) -> bool {
    !matches!(
        handover.as_ref().map_err(client::Error::code),
        Err(Code::NoLeader | Code::NotLeader | Code::ReadUnconfirmed | Code::Unavailable | Code::OutcomeUnknown)
    )
}
