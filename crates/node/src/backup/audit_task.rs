//! Reports this node's backup settings through the log, so that the audit stream records each change to them.

use machine::limits::BACKUP_DESCRIPTION_BYTES_MAX;
use machine::{Body, Feature, Index, ReportBackupConfiguration};
use tracing::warn;

use super::Options;
use crate::background::{Proposer, StateWatch};
use crate::limits::ANNOUNCE_RETRY;

/// Describes the settings. The description is empty if the backup is disabled.
pub fn describe(options: Option<&Options>) -> String {
    let Some(options) = options else {
        return String::new();
    };
    let encryption = if options.is_encrypted {
        "encrypted"
    } else {
        "not encrypted"
    };
    let [retention, interval] = [options.retention, options.snapshot_interval].map(|time| time.as_secs() / 3600);
    let destination = &options.destination;
    let mut text = format!("{encryption}, retained for {retention} h, a snapshot every {interval} h, at {destination}");
    text.truncate(text.floor_char_boundary(BACKUP_DESCRIPTION_BYTES_MAX));
    text
}

/// Keeps `description` in the catalog. A standby loses that record if a promotion undoes its removal.
pub async fn run(mut watch: StateWatch, proposer: Proposer, description: String) {
    let node = proposer.node();
    while watch.changed().await {
        let catalog = watch.catalog();
        // The catalog may be stale until the node has caught up.
        let is_current = watch.state.started.get() > Index(0) && catalog.cluster.nodes.contains_key(&node);
        if !is_current || !catalog.has(Feature::BackupAudit) {
            continue;
        }
        let is_reported = || watch.catalog().backup_configuration(node) == description;
        if is_reported() {
            continue;
        }
        let description = description.clone();
        let report = Body::ReportBackupConfiguration(ReportBackupConfiguration { node, description });
        if let Err(error) = proposer.propose(report).await {
            warn!(%error, "cannot report this node's backup settings yet");
        }
        watch.until(ANNOUNCE_RETRY, is_reported).await;
    }
}
