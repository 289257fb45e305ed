//! Resolves which cluster serves the clients. A cluster that has lost entries or was restored from a backup may have
//! forgotten a takeover, so it queries each possible successor.

use std::collections::BTreeMap;

use client::Admin;
use client::wire::{HandoverRecord, ServedBy, Stage};
use machine::{Body, ChangeId, ClusterId, HandOver, HandoverStep, Index, Serving};
use tracing::{info, warn};

use super::Hands;
use super::leader::require_current;
use crate::limits::TAKEOVER_PAUSE;

pub async fn run(hands: Hands) {
    let mut seen = Index::default();
    // The last logged error for each possible successor.
    let mut told = BTreeMap::new();
    while hands.news(&mut seen).await {
        while !hands.published.changed.is_closed() {
            let catalog = hands.published.catalog();
            let Serving::Doubtful { unheard, own, index } = &catalog.cluster.service.serving else {
                break;
            };
            for (other, addresses) in unheard {
                let doubt = Doubt {
                    other: *other,
                    own: *own,
                    now: catalog.cluster.id,
                    index: *index,
                };
                if let Err(why) = doubt.settle(&hands, addresses).await
                    && told.get(other) != Some(&why)
                {
                    warn!(
                        why,
                        "commands are rejected until the serving cluster is known; retrying"
                    );
                    told.insert(*other, why);
                }
            }
            hands.environment.sleep(TAKEOVER_PAUSE).await;
        }
    }
}

/// The open question of whether cluster `other` has taken over from `own`.
struct Doubt {
    other: ClusterId,
    own: ClusterId,
    /// This cluster's current id, which differs from `own` after a restore.
    now: ClusterId,
    /// Index of the entry at which the question arose.
    index: Index,
}

impl Doubt {
    /// Queries the other cluster, and records the result in the log.
    async fn settle(&self, hands: &Hands, addresses: &[String]) -> Result<(), String> {
        let (other, there) = (self.other.name(), hands.other_cluster(addresses).await?);
        // Only a leader with a quorum responds to this request. A stale node might not know that its cluster has taken
        // over.
        let record = there.handover().await.map_err(|error| error.to_string())?;
        if record.cluster != other {
            return Err(format!(
                "cluster {} responded at the addresses of {other}",
                record.cluster
            ));
        }
        let (change, step) = match Answer::of(&record, &self.own.name()) {
            Answer::Undecided => return Err(format!("cluster {other} is in the middle of a takeover")),
            Answer::Serves if self.own != self.now => {
                return Err(format!(
                    "cluster {other} has taken over from the cluster whose backup this cluster was restored from"
                ));
            }
            Answer::Serves => {
                let change = self.change(&there, record.index).await?;
                (change, HandoverStep::Commit { fence: self.index })
            }
            Answer::ServesNot => {
                let fence = Some(self.index);
                (ChangeId(0), HandoverStep::Lift { fence })
            }
        };
        info!(?step, "cluster {other} reported which cluster is serving");
        let asked = HandOver {
            to: self.other,
            change,
            step,
        };
        let decided = hands.cluster.propose(Body::HandOver(asked)).await;
        decided.map(drop).map_err(|error| error.to_string())
    }

    /// Returns the change by which the other cluster took over, as of at least index `current` of its log.
    async fn change(&self, there: &Admin, current: u64) -> Result<ChangeId, String> {
        let list = there.takeovers().await.map_err(|error| error.to_string())?;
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
enum Answer {
    /// The other cluster serves this cluster's clients, or has handed them over to a third cluster.
    Serves,
    ServesNot,
    Undecided,
}

impl Answer {
    fn of(record: &HandoverRecord, own: &String) -> Answer {
        match record.served_by {
            ServedBy::Undecided => Answer::Undecided,
            ServedBy::Another if record.other.as_ref() == Some(own) => Answer::ServesNot,
            ServedBy::Itself | ServedBy::Another if record.predecessors.contains(own) => Answer::Serves,
            ServedBy::Itself | ServedBy::Another => Answer::ServesNot,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::executors::mock_cluster;

    #[tokio::test]
    async fn stale_takeover_list_is_rejected() {
        let takeover = r#"{"id":4,"stage":"switched","cluster":"0000000000000007","from":[],"last":""}"#;
        let there = mock_cluster::serve(move |_| format!(r#"{{"index":8,"takeovers":[{takeover}]}}"#)).await;
        let doubt = Doubt {
            other: ClusterId(9),
            own: ClusterId(7),
            now: ClusterId(7),
            index: Index(1),
        };
        assert_eq!(doubt.change(&there, 8).await, Ok(ChangeId(4)));
        assert!(doubt.change(&there, 9).await.is_err());
    }

    #[test]
    fn successor_serves_unless_it_handed_back() {
        let own = "7".to_owned();
        for (served_by, other, predecessors, answer) in [
            (ServedBy::Itself, None, vec![], Answer::ServesNot),
            (ServedBy::Itself, None, vec!["7"], Answer::Serves),
            (ServedBy::Another, Some("7"), vec!["7"], Answer::ServesNot),
            (ServedBy::Another, Some("8"), vec!["7"], Answer::Serves),
            (ServedBy::Another, Some("8"), vec![], Answer::ServesNot),
            (ServedBy::Undecided, None, vec!["7"], Answer::Undecided),
        ] {
            let record = HandoverRecord {
                index: 1,
                cluster: "9".to_owned(),
                served_by,
                other: other.map(str::to_owned),
                addresses: Vec::new(),
                predecessors: predecessors.into_iter().map(str::to_owned).collect(),
            };
            assert_eq!(Answer::of(&record, &own), answer, "{record:?}");
        }
    }
}
