//! Stops the previous cluster's reverse migrations after a takeover has been finalized.

use std::sync::Arc;

use client::wire::ServedBy;
use machine::migration::model::journal::{ControlJournal, JournalStep};
use machine::migration::model::lineage::LineageStep;
use machine::{Body, Catalog, ClusterId, Commands, limits};
use tracing::{info, warn};

use super::identified;
use crate::background::StateWatch;
use crate::limits::{MIGRATION_RETRY_PAUSE, TAKEOVER_PAUSE};
use crate::migration::Error;
use crate::migration::remote::{RemoteClusters, require_current};

pub async fn run(mut watch: StateWatch, clusters: RemoteClusters, commands: Arc<dyn Commands>) {
    while watch.changed().await {
        let catalog = watch.catalog();
        let pending = catalog.lineage.relatives.iter();
        for (&cluster, relative) in pending.filter(|(_, relative)| relative.cleanup.is_some()) {
            let stopped = stop_migrations(&watch, &clusters, &catalog, cluster, &relative.addresses).await;
            let result = match stopped {
                Ok(()) => remove_readers(&watch.catalog(), &*commands, cluster).await,
                Err(Error::NotLeading(_)) => continue,
                Err(error) => Err(error),
            };
            let error = result.err().map(|error| {
                let mut reason = error.to_string();
                reason.truncate(reason.floor_char_boundary(limits::REASON_BYTES_MAX));
                reason
            });
            let has_failed = error.is_some();
            let current = watch.catalog();
            let recorded = current.lineage.relatives.get(&cluster);
            if recorded.is_some_and(|recorded| recorded.cleanup.is_some() && recorded.cleanup != error) {
                match &error {
                    Some(reason) => warn!(reason, "cannot stop the previous cluster's migrations; retrying"),
                    None => info!("the previous cluster no longer copies from this one"),
                }
                // If the entry is lost, the attempt is repeated.
                let step = LineageStep::RecordCleanup { cluster, error };
                commands.propose(Body::StepLineage(step)).await.ok();
            }
            if has_failed {
                watch.pause(MIGRATION_RETRY_PAUSE).await;
            }
        }
    }
}

async fn stop_migrations(
    watch: &StateWatch,
    clusters: &RemoteClusters,
    catalog: &Catalog,
    cluster: ClusterId,
    addresses: &[String],
) -> Result<(), Error> {
    let own = catalog.cluster.id.name();
    // The second pass finds a reverse migration that was being planned during the first.
    for pass in 0..2 {
        watch.pause(TAKEOVER_PAUSE * pass).await;
        let (remote, record) = identified(clusters, cluster, addresses).await?;
        // A cluster that serves again has ended its reverse migrations. Any that it runs now are an operator's.
        if record.served_by == ServedBy::Itself {
            break;
        }
        let list = remote.list_migrations().await?;
        require_current(list.index, record.index)?;
        for migration in &list.migrations {
            if migration.cluster == own && !migration.stage.is_final() {
                let reason = "the takeover was finalized".to_owned();
                remote.abort(migration.id, Some(reason)).await?;
            }
        }
    }
    Ok(())
}

/// Removes the cluster as a reader of every journal. It may have registered again before its migrations were stopped.
async fn remove_readers(catalog: &Catalog, commands: &dyn Commands, cluster: ClusterId) -> Result<(), Error> {
    for (application, journal) in catalog.journals.iter() {
        if journal.readers.contains_key(&cluster) {
            let (application, step) = (application.clone(), JournalStep::RemoveReader { cluster });
            let request = ControlJournal { application, step };
            commands.propose(Body::ControlJournal(request)).await?;
        }
    }
    Ok(())
}
