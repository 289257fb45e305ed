//! After a takeover, replicates the successor's rows and events back to this cluster, so that the takeover can be
//! reverted.

use std::sync::Arc;

use client::Admin;
use client::wire::{MigrationRecord, Stage, TakeoverRecord};
use machine::{
    Body, Catalog, ChangeId, Commands, Decision, Fence, Index, MigrationTable, PlanMigration, Serving, Subject,
};
use tracing::{info, warn};

use super::Error;
use super::remote::{RemoteClusters, require_current};
use crate::background::StateWatch;
use crate::limits::TAKEOVER_PAUSE;

pub async fn run(mut watch: StateWatch, clusters: RemoteClusters, commands: Arc<dyn Commands>) {
    let (mut logged, mut done) = (String::new(), None);
    while watch.changed().await {
        let catalog = watch.catalog();
        let Serving::HandedOver { fence, index } = &catalog.cluster.service.serving else {
            continue;
        };
        if done == Some(*index) {
            continue;
        }
        // This cluster was recovered without entries that the successor has, so the changes since the switch are not
        // the only missing data.
        let recoveries = &catalog.cluster.members.recoveries;
        if recoveries.iter().any(|record| record.index == fence.index) {
            warn!(
                "the takeover cannot be reverted: this cluster lost entries before it learned that the successor is \
                 serving"
            );
            done = Some(*index);
            continue;
        }
        match plan(&clusters, &*commands, &catalog, fence, *index).await {
            Ok(()) => done = Some(*index),
            Err(error) => {
                let reason = error.to_string();
                if reason != logged {
                    info!(
                        reason,
                        "cannot start replicating from the successor cluster yet; retrying"
                    );
                }
                logged = reason;
                watch.environment.sleep(TAKEOVER_PAUSE).await;
            }
        }
    }
}

/// Returns whether this reverse migration was planned since the handover. It must not be planned twice, because an
/// operator may have stopped it.
fn is_planned(catalog: &Catalog, fence: &Fence, handed_over: Index, plan: &PlanMigration) -> bool {
    let mut since = catalog.changes.range(ChangeId(handed_over.0)..);
    since.any(|(_, change)| match &change.subject {
        Subject::Migration(back) => {
            let back = &back.plan;
            back.cluster == fence.to && back.application == plan.application && back.tables == plan.tables
        }
        _ => false,
    })
}

/// The other cluster's record of its takeover.
struct Switch {
    takeover: TakeoverRecord,
    /// The index in the other cluster's log at which it began to serve.
    opened: u64,
    migrations: Vec<MigrationRecord>,
}

impl Switch {
    /// Returns `None` if the takeover can no longer be reverted.
    ///
    /// # Errors
    /// The other cluster does not serve yet, cannot be reached, or responded with stale state.
    async fn fetch(successor: &Admin, change: ChangeId) -> Result<Option<Switch>, Error> {
        let current = successor.handover().await?.index;
        let list = successor.takeovers().await?;
        require_current(list.index, current)?;
        let takeover = list.takeovers.into_iter().find(|record| record.id == change.0);
        let Some((opened, takeover)) = takeover.and_then(|record| Some((record.switch_index?, record))) else {
            return Err(Error::Blocked("the successor has not started serving yet".to_owned()));
        };
        if takeover.stage != Stage::Switched {
            return Ok(None);
        }
        let list = successor.migrations().await?;
        require_current(list.index, opened)?;
        Ok(Some(Switch {
            takeover,
            opened,
            migrations: list.migrations,
        }))
    }
}

/// Plans a reverse migration for each migration that was part of the takeover.
async fn plan(
    clusters: &RemoteClusters,
    commands: &dyn Commands,
    catalog: &Catalog,
    fence: &Fence,
    handed_over: Index,
) -> Result<(), Error> {
    let successor = clusters.connect(&fence.addresses).await?;
    let Some(Switch {
        takeover,
        opened,
        migrations,
    }) = Switch::fetch(&successor, fence.change).await?
    else {
        return Ok(());
    };
    let own = catalog.cluster.id.name();
    // The migrations that ran up to the fence ended when the successor began to serve.
    let completed = |record: &&MigrationRecord| record.cluster == own && record.follow && record.ended == Some(opened);
    let completed = migrations.iter().filter(completed);
    for record in completed {
        let mut tables: Vec<MigrationTable> = record.tables.iter().filter_map(reverse_table).collect();
        // The reverse migration does not cover the whole application if data was left behind or a transform cannot be
        // undone. Such data must not be treated as new in the successor.
        let whole = record.whole && tables.len() == record.tables.len() && takeover.left_behind.is_empty();
        // A table that was dropped here during the migration would invalidate the whole plan.
        if let Some(active) = catalog.active_version(&record.application) {
            tables.retain(|table| active.manifest.table(&table.to).is_some());
        }
        let plan = PlanMigration {
            application: record.application.clone(),
            from: fence.addresses.clone(),
            cluster: fence.to,
            tables,
            streams: record.streams.iter().map(|stream| stream.name.clone()).collect(),
            since: Some(Index(opened)),
            follow: true,
            whole,
            rate: record.rows_per_second,
            deadline: None,
        };
        if is_planned(catalog, fence, handed_over, &plan) {
            continue;
        }
        match commands.propose(Body::PlanMigration(plan)).await? {
            Decision::Refused { reason, .. } => {
                warn!(reason, "cannot set up reverse replication for {}", record.application)
            }
            _ => info!("replicating {} back from the successor cluster", record.application),
        }
    }
    Ok(())
}

/// Returns the reverse mapping of a table, or `None` if its transform cannot be undone.
fn reverse_table(table: &client::wire::MigrationTableRecord) -> Option<MigrationTable> {
    let is_undone = table.program.is_some() == table.undo.is_some();
    (is_undone && table.command.is_none()).then(|| MigrationTable {
        from: table.to.clone(),
        to: table.from.clone(),
        program: table.undo.clone().unwrap_or_default(),
        undo: table.program.clone().unwrap_or_default(),
        command: String::new(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::migration::mock_cluster;

    /// Fetches from a cluster that responds to `stale_path` from before the switch at index 9.
    async fn fetch(stale_path: &'static str) -> Result<Option<u64>, Error> {
        let successor = mock_cluster::serve(move |path| {
            let index = if path == stale_path { 8 } else { 9 };
            let fields = match path {
                "/v1/takeovers" => {
                    r#""takeovers":[{"id":4,"stage":"switched","cluster":"7","from":[],"switch_index":9,"last":""}]"#
                }
                "/v1/migrations" => r#""migrations":[]"#,
                _ => r#""cluster":"9","served_by":"itself""#,
            };
            format!(r#"{{"index":{index},{fields}}}"#)
        });
        let switch = Switch::fetch(&successor.await, ChangeId(4)).await?;
        Ok(switch.map(|switch| switch.opened))
    }

    #[tokio::test]
    async fn stale_remote_lists_are_rejected() {
        assert_eq!(fetch("none").await.unwrap(), Some(9));
        for path in ["/v1/takeovers", "/v1/migrations"] {
            assert!(matches!(fetch(path).await, Err(Error::StaleResponse)), "{path}");
        }
    }
}
