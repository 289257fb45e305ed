//! Checks that this node can use its backup destination. Otherwise only a leader would notice a wrong credential or key.

use std::sync::Arc;
use std::time::Duration;

use machine::ClusterId;
use parking_lot::Mutex;

use crate::background::StateWatch;
use crate::backup::Bucket;

const INTERVAL: Duration = Duration::from_secs(60);
/// The interval after a failure.
const RETRY_INTERVAL: Duration = Duration::from_secs(2);

/// The result of the last probe, or `None` before the first.
pub type Probed = Arc<Mutex<Option<Result<(), String>>>>;

/// Probes while the cluster has standbys. The voters do so too, because a switchover makes them the standbys.
pub async fn run(watch: StateWatch, bucket: Bucket, cluster: ClusterId, probed: Probed) {
    loop {
        let has_standbys = || !watch.catalog().cluster.standby.nodes.is_empty();
        watch.state.changed.until(has_standbys).await;
        let result = bucket.probe(cluster).await.map_err(|error| error.to_string());
        let interval = if result.is_ok() { INTERVAL } else { RETRY_INTERVAL };
        *probed.lock() = Some(result);
        if !watch.pause(interval).await {
            return;
        }
    }
}
