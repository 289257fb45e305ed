//! Probes the bucket, and reports through the log whether this node can read it.

use std::sync::atomic::Ordering;
use std::time::Duration;

use machine::tiering::{Report, State};
use machine::{Body, Feature, Index};
use store::streams::tiering::BlockRef;
use tracing::{info, warn};

use super::status::Activity;
use super::{Error, Tier};
use crate::background::{Proposer, StateWatch};
use crate::backup::scrub::Job;

const INTERVAL: Duration = Duration::from_secs(10);
/// The interval after a failure or a report.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

pub(crate) async fn run(mut watch: StateWatch, proposer: Proposer, tier: Tier) {
    let node = proposer.node();
    while watch.changed().await {
        let summary = watch.state.summary();
        // The state may be stale until the node has caught up.
        let is_current = watch.state.started.get() > Index(0) && summary.catalog.cluster.nodes.contains_key(&node);
        if !is_current || !summary.catalog.has(Feature::TieredStorage) {
            continue;
        }
        if !proposer.is_leader() {
            tier.status().scrub_jobs.iter().for_each(Job::cancel);
        }
        let was_ready = summary.tiering.ready.contains(&node);
        // A node that is ready has found a marker, so a second one would be in another bucket. After a restore, the state
        // still lists the nodes of the source, whose marker is under another cluster id.
        let members = &summary.catalog.cluster.nodes;
        let has_marker = summary.tiering.ready.iter().any(|ready| members.contains_key(ready));
        let probed = probe(&tier, &summary.tiering, proposer.is_leader() && !has_marker).await;
        let is_ready = match &probed {
            Ok(()) => true,
            Err(Error::NotConfigured) if !was_ready => return,
            Err(Error::NotConfigured) => false,
            // An outage does not withdraw the report. Otherwise, a voter that died during it would block all uploads.
            Err(error) => was_ready && !error.is_wrong_contents(),
        };
        tier.status().record(Activity::Probe, &probed);
        tier.status().is_probed.store(probed.is_ok(), Ordering::Release);
        if is_ready != was_ready {
            let report = Body::ReportTiering(Report { node, is_ready });
            match proposer.propose(report).await {
                Ok(_) => info!(is_ready, "reported this node's access to tiered storage"),
                Err(error) => warn!(%error, "cannot report this node's access to tiered storage yet"),
            }
        }
        tier.retry_failed_read(&summary.tiering).await;
        let is_settled = probed.is_ok() && was_ready && !tier.status().is_failing(Activity::Read);
        watch.pause(if is_settled { INTERVAL } else { RETRY_INTERVAL }).await;
    }
}

/// Reads the newest and the oldest object that the cluster has stored, which shows that this node has the same bucket and
/// the keys. One of them may be missing or damaged, so that one lost object does not stop all uploads.
async fn probe(tier: &Tier, state: &State, writes_marker: bool) -> Result<(), Error> {
    let bucket = tier.bucket()?;
    let newest = state.stored().max_by_key(|segment| segment.upload);
    let oldest = state.stored().min_by_key(|segment| segment.upload);
    let [newest, oldest] = [newest, oldest].map(|segment| BlockRef::new(segment?.clone(), 0));
    let Some((newest, oldest)) = newest.zip(oldest) else {
        return match bucket.probe_marker().await {
            Err(error) if error.is_wrong_contents() && writes_marker => {
                bucket.write_marker().await?;
                bucket.probe_marker().await
            }
            probed => probed,
        };
    };

    match (bucket.probe_block(&newest).await, bucket.probe_block(&oldest).await) {
        (Ok(()), Err(error)) | (Err(error), Ok(())) if error.is_loss() => Ok(()),
        // The marker shows that the bucket is the right one, and the scrub reports the objects.
        (Err(newest), Err(oldest)) if newest.is_loss() && oldest.is_loss() => {
            bucket.probe_marker().await.or(Err(newest))
        }
        (newest, oldest) => newest.and(oldest),
    }
}
