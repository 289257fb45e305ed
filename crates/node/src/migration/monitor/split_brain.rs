//! Detects a related cluster that accepts writes while this cluster does.
//!
//! A cluster that was restored from a backup taken before a migration knows nothing about its successor, so the successor
//! has to look for it. A probe is one `GET /v1/handover` to each known address. It carries no token and no data.

use std::collections::BTreeMap;
use std::time::Duration;

use client::HttpRequest;
use client::wire::{COPY_OF_HEADER, HandoverRecord, RESTORED_FROM_HEADER, ServedBy};
use machine::{Catalog, ClusterId, Problem, ProblemKind};

use super::{Backoff, Monitor};
use crate::migration::Error;
use crate::migration::remote::observer;

/// The time that the source of a stopped migration has to confirm the stop, before it is probed.
const CONFIRMATION_TIME: Duration = Duration::from_secs(5);

/// A cluster that accepts writes although this one does.
pub(super) struct Rival {
    pub(super) cluster: ClusterId,
    pub(super) address: String,
    pub(super) problem: Problem,
}

/// The probe schedule of each address.
#[derive(Default)]
pub(super) struct Probes(BTreeMap<String, Backoff>);

impl Probes {
    pub(super) async fn check(&mut self, monitor: &Monitor, catalog: &Catalog) -> Vec<Rival> {
        let related = catalog.related_clusters().into_iter().filter(|_| catalog.serves());
        let addresses: BTreeMap<String, ClusterId> = related
            .flat_map(|(cluster, addresses)| addresses.into_iter().map(move |address| (address, cluster)))
            .collect();
        self.0.retain(|address, _| addresses.contains_key(address));
        let now = monitor.watch.now();
        let mut probes = Vec::new();
        for (address, known_as) in addresses {
            if catalog.awaits_stop_confirmation(known_as) {
                self.0.entry(address.clone()).or_insert_with(|| Backoff {
                    next: now + CONFIRMATION_TIME,
                    ..Backoff::default()
                });
            }
            if self.0.get(&address).is_none_or(|backoff| backoff.is_due(now)) {
                probes.push(async move {
                    let response = monitor.within_timeout(probe(monitor, &address)).await;
                    (address, known_as, response.ok())
                });
            }
        }
        let mut rivals = BTreeMap::new();
        for (address, known_as, response) in futures::future::join_all(probes).await {
            let related = response.filter(|response| response.is_related_to(catalog));
            let backoff = self.0.entry(address.clone()).or_default();
            backoff.record(related.is_some(), now);
            if let Some(record) = related
                .filter(|it| it.competes_with(catalog.cluster.id))
                .map(|it| it.record)
                && let Ok(cluster) = u64::from_str_radix(&record.cluster, 16).map(ClusterId)
            {
                let rival = || rival(catalog.cluster.id, cluster, known_as, address);
                rivals.entry(cluster).or_insert_with(rival);
            }
        }
        // The other cluster may have taken over legitimately during the probe.
        if rivals.is_empty() || monitor.reads.fresh().await.is_err() {
            return Vec::new();
        }
        let has_served_throughout = monitor.watch.catalog().cluster.service.fences == catalog.cluster.service.fences;
        rivals.into_values().filter(|_| has_served_throughout).collect()
    }
}

fn rival(own: ClusterId, cluster: ClusterId, known_as: ClusterId, address: String) -> Rival {
    let (own, name) = (own.name(), cluster.name());
    let problem = ProblemKind::SplitBrain.with(format!(
        "clusters {own} and {name} (at {address}) both accept writes, although one has taken over the other's clients: \
         stop one of them immediately; if both are meant to serve, run `seachange migrate forget {}` at cluster {own}",
        known_as.name()
    ));
    Rival {
        cluster,
        address,
        problem,
    }
}

/// A cluster's response to a probe.
struct Response {
    record: HandoverRecord,
    restored_from: Vec<String>,
    copy_of: Option<String>,
}

impl Response {
    /// Returns whether the cluster accepts writes that `own` accepts too. A cluster that has lost its cutover is still a
    /// copy of its source.
    fn competes_with(&self, own: ClusterId) -> bool {
        self.record.served_by == ServedBy::Itself && self.copy_of != Some(own.name())
    }

    /// Returns whether one of the two clusters has taken over from the other, or from a cluster whose backup the other
    /// was restored from. A source that has not confirmed the end of its migration is related too.
    fn is_related_to(&self, catalog: &Catalog) -> bool {
        let (record, own) = (&self.record, catalog.cluster.id);
        let is_other = |name: String| record.cluster == name || self.restored_from.contains(&name);
        let mut own_ids = catalog.lineage.restored_from.iter().chain([&own]);
        let mut others = (catalog.cluster.service.predecessors.iter()).chain(catalog.lineage.relatives.keys());
        record.cluster != own.name()
            && (others.any(|it| is_other(it.name())) || own_ids.any(|id| record.predecessors.contains(&id.name())))
    }
}

async fn probe(monitor: &Monitor, address: &String) -> Result<Response, Error> {
    let remote = observer(&monitor.watch.environment, std::slice::from_ref(address))?;
    let response = remote.http().send_once(&HttpRequest::get("/v1/handover")).await?;
    let header = |name| response.headers.get(name).and_then(|value| value.to_str().ok());
    let restored_from = header(RESTORED_FROM_HEADER).unwrap_or_default();
    Ok(Response {
        record: response.json()?,
        restored_from: restored_from.split_terminator(',').map(str::to_owned).collect(),
        copy_of: header(COPY_OF_HEADER).map(str::to_owned),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_takeovers_relate_clusters() {
        let (own, predecessor, ancestor, other, watched) = (1, 2, 3, 4, 5);
        let mut catalog = Catalog::default();
        catalog.cluster.id = ClusterId(own);
        catalog.cluster.service.predecessors.insert(ClusterId(predecessor));
        catalog.lineage.restored_from.push(ClusterId(ancestor));
        catalog.lineage.relatives.entry(ClusterId(watched)).or_default();
        let names = |id: Option<u64>| Vec::from_iter(id.map(|id| ClusterId(id).name()));
        for (cluster, restored_from, took_over_from, is_related) in [
            (predecessor, None, None, true),
            (watched, None, None, true),
            (other, Some(predecessor), None, true),
            (other, None, Some(own), true),
            (other, None, Some(ancestor), true),
            (other, None, None, false),
            (other, Some(own), None, false),
            (ancestor, None, None, false),
            (own, None, Some(ancestor), false),
        ] {
            let record = HandoverRecord {
                index: 1,
                cluster: ClusterId(cluster).name(),
                served_by: ServedBy::Itself,
                other: None,
                addresses: Vec::new(),
                predecessors: names(took_over_from),
            };
            let restored_from = names(restored_from);
            let response = Response {
                record,
                restored_from,
                copy_of: Some(ClusterId(own).name()),
            };
            assert_eq!(
                [own, other].map(|it| response.competes_with(ClusterId(it))),
                [false, true]
            );
            assert_eq!(response.is_related_to(&catalog), is_related, "{:?}", response.record);
        }
    }
}
