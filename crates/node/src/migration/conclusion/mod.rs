//! The leader's tasks that conclude a takeover, by reverting or finalizing it. Both work from requests in the log, so a
//! new leader continues them.

pub(crate) mod finalize;
pub(crate) mod revert;

use client::Admin;
use client::wire::HandoverRecord;
use machine::ClusterId;

use super::Error;
use super::remote::RemoteClusters;

/// Returns a client for `cluster` and that cluster's handover record. Fails if another cluster is at the addresses.
pub(super) async fn identified(
    clusters: &RemoteClusters,
    cluster: ClusterId,
    addresses: &[String],
) -> Result<(Admin, HandoverRecord), Error> {
    let remote = clusters.connect(addresses).await?;
    let (record, name) = (remote.handover().await?, cluster.name());
    if record.cluster != name {
        return Err(Error::Blocked(format!(
            "another cluster responded at the addresses of cluster {name}"
        )));
    }
    Ok((remote, record))
}
