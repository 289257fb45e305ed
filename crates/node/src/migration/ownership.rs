//! Resolves which cluster serves the clients. A cluster that has lost entries or was restored from a backup may have
//! forgotten a takeover, so it queries each possible successor.

use std::collections::BTreeMap;
use std::sync::Arc;

use client::Admin;
use client::wire::{HandoverRecord, ServedBy, Stage};
use machine::{Body, ChangeId, ClusterId, Commands, HandOver, HandoverStep, Index, Serving};
use tracing::{info, warn};

use super::Error;
use super::remote::{RemoteClusters, require_current};
use crate::background::StateWatch;
use crate::limits::TAKEOVER_PAUSE;

pub async fn run(mut watch: StateWatch, clusters: RemoteClusters, commands: Arc<dyn Commands>) {
    // The last logged error for each possible successor.
    let mut logged = BTreeMap::new();
    while watch.changed().await {
        while !watch.is_stopping() {
            let catalog = watch.catalog();
            let Serving::Unresolved { pending, own, index } = &catalog.cluster.service.serving else {
                break;
            };
            for (other, addresses) in pending {
                let check = OwnershipCheck {
                    other: *other,
                    own: *own,
                    now: catalog.cluster.id,
                    index: *index,
                };
                let resolved = check.resolve(&clusters, &*commands, addresses).await;
                if let Err(reason) = resolved.map_err(|error| error.to_string())
                    && logged.get(other) != Some(&reason)
                {
                    warn!(
                        reason,
                        "commands are rejected until the serving cluster is known; retrying"
                    );
                    logged.insert(*other, reason);
                }
            }
            watch.environment.sleep(TAKEOVER_PAUSE).await;
        }
    }
}

/// A pending check of whether cluster `other` has taken over from cluster `own`.
struct OwnershipCheck {
    other: ClusterId,
    own: ClusterId,
    /// This cluster's current id, which differs from `own` after a restore.
    now: ClusterId,
    /// Index of the entry at which ownership became unresolved.
    index: Index,
}

impl OwnershipCheck {
    /// Queries the other cluster, and records the result in the log.
    async fn resolve(
        &self,
        clusters: &RemoteClusters,
        commands: &dyn Commands,
        addresses: &[String],
    ) -> Result<(), Error> {
        let (other, remote) = (self.other.name(), clusters.connect(addresses).await?);
        // Only a leader with a quorum responds to this request. A stale node might not know that its cluster has taken
        // over.
        let record = remote.handover().await?;
        if record.cluster != other {
            return Err(Error::Blocked(format!(
                "cluster {} responded at the addresses of {other}",
                record.cluster
            )));
        }
        let (change, step) = match Ownership::of(&record, &self.own.name()) {
            Ownership::Undecided => {
                return Err(Error::Blocked(format!(
                    "cluster {other} is in the middle of a takeover"
                )));
            }
            Ownership::Serves if self.own != self.now => {
                return Err(Error::Blocked(format!(
                    "cluster {other} has taken over from the cluster whose backup this cluster was restored from"
                )));
            }
            Ownership::Serves => {
                let change = self.change(&remote, record.index).await?;
                (change, HandoverStep::Commit { fence: self.index })
            }
            Ownership::DoesNotServe => {
                let fence = Some(self.index);
                (ChangeId(0), HandoverStep::Lift { fence })
            }
        };
        info!(?step, "cluster {other} reported which cluster is serving");
        let request = HandOver {
            to: self.other,
            change,
            step,
        };
        commands.propose(Body::HandOver(request)).await?;
        Ok(())
    }

    /// Returns the change by which the other cluster took over, as of at least index `current` of its log.
    async fn change(&self, remote: &Admin, current: u64) -> Result<ChangeId, Error> {
        let list = remote.takeovers().await?;
        require_current(list.index, current)?;
        let all = list.takeovers;
        let serves = |stage| matches!(stage, Stage::Switched | Stage::Finalized);
        let own = self.own.name();
        let mut from_here = all.iter().rev().filter(|one| one.cluster == own && serves(one.stage));
        // The record of the change is eventually deleted, so it may be missing.
        Ok(from_here.next().map(|one| ChangeId(one.id)).unwrap_or_default())
    }
}

/// The other cluster's role, according to its handover record.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Ownership {
    /// The other cluster serves this cluster's clients, or has handed them over to a third cluster.
    Serves,
    DoesNotServe,
    Undecided,
}

impl Ownership {
    pub(super) fn of(record: &HandoverRecord, own: &String) -> Ownership {
        match record.served_by {
            ServedBy::Undecided => Ownership::Undecided,
            ServedBy::Another if record.other.as_ref() == Some(own) => Ownership::DoesNotServe,
            ServedBy::Itself | ServedBy::Another if record.predecessors.contains(own) => Ownership::Serves,
            ServedBy::Itself | ServedBy::Another => Ownership::DoesNotServe,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::migration::mock_cluster;

    #[tokio::test]
    async fn stale_takeover_list_is_rejected() {
        let takeover = r#"{"id":4,"stage":"switched","cluster":"0000000000000007","from":[],"last":""}"#;
        let remote = mock_cluster::serve(move |_| format!(r#"{{"index":8,"takeovers":[{takeover}]}}"#)).await;
        let check = OwnershipCheck {
            other: ClusterId(9),
            own: ClusterId(7),
            now: ClusterId(7),
            index: Index(1),
        };
        assert_eq!(check.change(&remote, 8).await.unwrap(), ChangeId(4));
        assert!(matches!(check.change(&remote, 9).await, Err(Error::StaleResponse)));
    }

    #[test]
    fn successor_serves_unless_it_handed_back() {
        let own = "7".to_owned();
        for (served_by, other, predecessors, response) in [
            (ServedBy::Itself, None, vec![], Ownership::DoesNotServe),
            (ServedBy::Itself, None, vec!["7"], Ownership::Serves),
            (ServedBy::Another, Some("7"), vec!["7"], Ownership::DoesNotServe),
            (ServedBy::Another, Some("8"), vec!["7"], Ownership::Serves),
            (ServedBy::Another, Some("8"), vec![], Ownership::DoesNotServe),
            (ServedBy::Undecided, None, vec!["7"], Ownership::Undecided),
        ] {
            let record = HandoverRecord {
                index: 1,
                cluster: "9".to_owned(),
                served_by,
                other: other.map(str::to_owned),
                addresses: Vec::new(),
                predecessors: predecessors.into_iter().map(str::to_owned).collect(),
            };
            assert_eq!(Ownership::of(&record, &own), response, "{record:?}");
        }
    }
}
