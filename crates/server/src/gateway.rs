//! Tracks which cluster is serving and at which addresses, on behalf of a gateway.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use client::wire::{Code, HandoverRecord, ServedBy, Status};
use client::{Admin, HttpRequest, Options};
use edge::gateway::{ClusterLocation, ClusterLocator};
use environment::Environment;
use futures::future::join_all;
use machine::ClusterId;
use parking_lot::RwLock;
use tracing::{info, warn};

/// Interval for polling which cluster is serving.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// Timeout for each polling request.
const POLL_TIMEOUT: Duration = Duration::from_secs(2);
/// Time for which [`rank`] waits for silent nodes.
const RANK_TIMEOUT: Duration = Duration::from_secs(1);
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
        let (location, epoch) = find(&environment, rank(&environment, seeds.clone()).await).await?;
        let locator = Arc::new(PollingLocator {
            environment: environment.clone(),
            seeds,
            location: RwLock::new(Arc::new(location)),
        });
        environment.spawn("gateway", locator.clone().follow(epoch));
        Ok(locator)
    }

    async fn follow(self: Arc<Self>, mut epoch: u64) {
        loop {
            self.environment.sleep(POLL_INTERVAL).await;
            let last = self.locate();
            // Prefer the serving cluster, because the configured nodes may hang or no longer exist. Once it fails, prefer
            // the configured nodes, whose cluster may serve again.
            let addresses = if last.is_responding {
                [last.addresses.as_slice(), self.seeds.as_slice()].concat()
            } else {
                let addresses = [self.seeds.as_slice(), last.addresses.as_slice()].concat();
                rank(&self.environment, addresses).await
            };
            let found = find(&self.environment, addresses).await;
            let found = found.and_then(|(next, next_epoch)| {
                // A region that is cut off still serves after a promotion, but its writes are lost.
                if next.cluster == last.cluster && next_epoch < epoch {
                    let reason = format!("the node that responded is in epoch {next_epoch}, which has ended");
                    return Err(client::Error::Unavailable(reason));
                }
                epoch = next_epoch;
                Ok(next)
            });
            let next = match found {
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

/// Queries all addresses at once, and orders them. One at a time, the nodes of a silent region would use up the timeout.
async fn rank(environment: &Environment, addresses: Vec<String>) -> Vec<String> {
    let mut seen = BTreeSet::new();
    let addresses = Vec::from_iter(addresses.into_iter().filter(|address| seen.insert(address.clone())));
    if addresses.len() < 2 {
        return addresses;
    }
    let query = async |address: &String| {
        let options = Options::new([address]).named("gateway").deadline(RANK_TIMEOUT);
        let admin = Admin::new(environment.clone(), options).ok()?;
        let response = admin.http().send_once(&HttpRequest::get("/v1/status")).await;
        let status: Status = response.ok()?.json().ok()?;
        Some((status.cluster, status.epoch))
    };
    let mut queries = Vec::new();
    for address in &addresses {
        queries.push(query(address));
    }
    let epochs = join_all(queries).await;
    order(addresses, &epochs)
}

/// Moves the addresses that responded to the front, and omits those in an earlier epoch of their cluster.
fn order(addresses: Vec<String>, epochs: &[Option<(String, u64)>]) -> Vec<String> {
    let is_outdated = |own: &(String, u64)| epochs.iter().flatten().any(|other| other.0 == own.0 && other.1 > own.1);
    let mut ordered = Vec::from_iter(addresses.into_iter().zip(epochs));
    ordered.retain(|(_, epoch)| !epoch.as_ref().is_some_and(is_outdated));
    ordered.sort_by_key(|(_, epoch)| epoch.is_none());
    ordered.into_iter().map(|(address, _)| address).collect()
}

/// Follows the takeovers from the cluster at `addresses` to the cluster that serves. Also returns its epoch.
async fn find(environment: &Environment, mut addresses: Vec<String>) -> Result<(ClusterLocation, u64), client::Error> {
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
        let location = ClusterLocation {
            cluster: ClusterId(cluster),
            addresses,
            is_responding,
        };
        return Ok((location, status.epoch));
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn responding_nodes_of_latest_epoch_come_first() {
        let addresses = ["silent", "old", "other", "new"].map(str::to_owned);
        let epochs = [None, Some(("a", 1)), Some(("b", 1)), Some(("a", 2))];
        let epochs = epochs.map(|epoch| epoch.map(|(cluster, epoch)| (cluster.to_owned(), epoch)));
        assert_eq!(order(addresses.into(), &epochs), ["other", "new", "silent"]);
    }
}
