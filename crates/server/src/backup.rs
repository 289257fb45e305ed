//! Opens the destination of a node's continuous backup.

use std::sync::Arc;
use std::time::Duration;

use environment::Environment;
use node::backup::{Bucket, Options};
use node::{FoundingCheck, FoundingRefusal};
use objects::{Access, Location};

use super::config::Backup;

/// The size of the log since the newest snapshot below which only time triggers another snapshot.
const SNAPSHOT_LOG_BYTES_MIN: u64 = 256 << 20;

/// Returns the node's backup options, or `None` if it has no destination. Does not contact the destination.
///
/// # Errors
/// The URL, the credentials or the key file is invalid.
pub fn open(settings: &Backup) -> Result<Option<Options>, objects::Error> {
    let Some(url) = &settings.url else {
        return Ok(None);
    };
    let location: Location = url.parse()?;
    let access = Access {
        credentials_file: settings.credentials_file.clone(),
        instance_credentials: settings.instance_credentials,
        key_file: settings.key_file.clone(),
    };
    Ok(Some(Options {
        store: objects::open(&location, &access)?,
        destination: location.to_string(),
        is_encrypted: access.key_file.is_some(),
        retention: Duration::from_hours(settings.retain_hours),
        snapshot_interval: Duration::from_hours(settings.snapshot_hours),
        snapshot_log_bytes_min: SNAPSHOT_LOG_BYTES_MIN,
        scrub_bytes: settings.scrub_bytes,
        copies_offloaded: settings.copies_offloaded,
    }))
}

/// Returns a check that the destination holds no other cluster's backup, unless the settings allow that. Empty nodes that
/// find such a backup have usually lost their disks, and must not silently start over.
pub fn founding_check(
    settings: &Backup,
    options: Option<&Options>,
    environment: &Environment,
) -> Option<FoundingCheck> {
    let options = options.filter(|_| !settings.allows_other_clusters)?;
    let (bucket, url) = (
        Bucket::new(environment, options.store.clone()),
        options.destination.clone(),
    );
    Some(Arc::new(move || Box::pin(require_unused(bucket.clone(), url.clone()))))
}

async fn require_unused(bucket: Bucket, url: String) -> Result<(), FoundingRefusal> {
    let clusters = bucket.clusters_with_data().await.map_err(|error| {
        FoundingRefusal::Wait(format!(
            "cannot check whether the backup destination {url} holds another cluster's backup: {error}"
        ))
    })?;
    if clusters.is_empty() {
        return Ok(());
    }
    let ids: Vec<String> = clusters.iter().map(|cluster| cluster.name()).collect();
    Err(FoundingRefusal::Refuse(format!(
        "cannot found a new cluster, because {url} holds the backup of cluster {}. To get its data back, run \
         `seachange restore --from URL`. To start empty, use another --backup-url, or pass --backup-allow-other-clusters",
        ids.join(", ")
    )))
}
