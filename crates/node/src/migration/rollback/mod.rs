//! After a takeover, replicates the successor's rows and events back to this cluster, so that the takeover can be
//! reverted.

mod reverse;

use std::sync::Arc;

use client::Admin;
use client::wire::{MigrationStatus, Stage, TOPICS_APPLICATION, TakeoverRecord};
use futures::future::join_all;
use machine::migration::model::replication::Replicate;
use machine::{Body, Catalog, ChangeId, Commands, Decision, Fence, Index, PlanMigration, Serving, Subject, TRANSFORM};
use tracing::{info, warn};

use self::reverse::Reversal;
pub(super) use self::reverse::irreversible_tables;
use super::Error;
use super::remote::{RemoteClusters, require_current};
use super::transform::Installer;
use crate::background::StateWatch;
use crate::limits::TAKEOVER_PAUSE;

pub async fn run(mut watch: StateWatch, clusters: RemoteClusters, commands: Arc<dyn Commands>) {
    let (mut logged, mut done) = (String::new(), None);
    let mut installer = Installer::default();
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
        match plan(&watch, &clusters, &*commands, &mut installer, &catalog, fence, *index).await {
            Ok(()) => {
                (done, installer) = (Some(*index), Installer::default());
                *watch.state.cluster_reports.reversed_handover.lock() = done;
            }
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

/// Fails if this cluster has reopened while it waited for its successor. A reverse migration would overwrite its new writes.
pub(super) fn require_handed_over(watch: &StateWatch, fence: &Fence) -> Result<(), Error> {
    match watch.catalog().cluster.service.successor() {
        Some(current) if current.index == fence.index => Ok(()),
        Some(_) | None => Err(Error::Blocked("this cluster is taking its clients back".to_owned())),
    }
}

/// Returns whether this reverse migration was planned since the handover. It must not be planned twice, because an
/// operator may have stopped it.
fn is_planned(catalog: &Catalog, fence: &Fence, handed_over: Index, plan: &PlanMigration) -> bool {
    let mut since = catalog.changes.range(ChangeId(handed_over.0)..);
    since.any(|(_, change)| match &change.subject {
        Subject::Migration(back) => {
            let back = &back.plan;
            let has_same_tables = back.tables == plan.tables || back.tables.iter().any(|it| plan.tables.contains(it));
            back.cluster == fence.to && back.application == plan.application && has_same_tables
        }
        _ => false,
    })
}

/// Returns whether a step has changed an application's layout since the handover, which is possible below level 5. A
/// migration cannot run steps, so the successor's rows would arrive in the wrong layout.
fn has_run_step(catalog: &Catalog, name: &str, handed_over: Index) -> bool {
    let active = catalog.active_version(name).map(|it| it.manifest.version);
    let upgraded = active.filter(|_| catalog.last_switch_index(name) > handed_over);
    let has_run = catalog.has_open_steps(name)
        || upgraded.is_some_and(|version| {
            catalog
                .applied_steps(name, version)
                .into_values()
                .any(|it| it == version)
        });
    if has_run {
        warn!(
            application = name,
            "the takeover cannot be reverted: this cluster has run a step since it handed over"
        );
    }
    has_run
}

/// The other cluster's record of its takeover.
struct Switch {
    takeover: TakeoverRecord,
    /// The index in the other cluster's log at which it began to serve.
    opened: u64,
    migrations: Vec<MigrationStatus>,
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
        let list = successor.list_migrations().await?;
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
    watch: &StateWatch,
    clusters: &RemoteClusters,
    commands: &dyn Commands,
    installer: &mut Installer,
    catalog: &Catalog,
    fence: &Fence,
    handed_over: Index,
) -> Result<(), Error> {
    let successor = clusters.connect(&fence.addresses).await?;
    let Some(switch) = Switch::fetch(&successor, fence.change).await? else {
        return Ok(());
    };
    let mut reversals = reverse_all(&successor, catalog, fence, &switch).await?;
    reversals.retain(|reversal| !is_planned(catalog, fence, handed_over, &reversal.plan));
    reversals.retain(|reversal| !has_run_step(catalog, &reversal.plan.application, handed_over));
    let waiting = reversals.iter().filter(|reversal| reversal.needs_transform());
    let waiting: Vec<String> = waiting.map(|reversal| reversal.plan.application.clone()).collect();
    let is_installing = !waiting.is_empty() && installer.is_pending(commands, catalog).await?;
    reversals.retain(|reversal| !is_installing || !waiting.contains(&reversal.plan.application));
    let history = if reversals.iter().any(|reversal| reversal.verified.is_some()) {
        successor.journals().await?.history
    } else {
        0
    };
    require_handed_over(watch, fence)?;
    // A revert may be waiting, so the plans are proposed together. Those of whole applications come last, because a
    // takeover adds every table that they lack to a new migration.
    reversals.sort_by_key(|reversal| reversal.plan.whole);
    let proposals = reversals
        .into_iter()
        .map(|reversal| propose(commands, reversal, history));
    join_all(proposals).await.into_iter().collect::<Result<(), Error>>()?;
    if is_installing {
        return Err(Error::Blocked(format!(
            "the application {TRANSFORM} is being installed"
        )));
    }
    Ok(())
}

/// Reverses the migrations that ran up to the fence, and logs those that cannot be reversed.
async fn reverse_all(
    successor: &Admin,
    catalog: &Catalog,
    fence: &Fence,
    switch: &Switch,
) -> Result<Vec<Reversal>, Error> {
    let own = catalog.cluster.id.name();
    let mut reversals = Vec::new();
    for record in &switch.migrations {
        // The migrations that ran up to the fence ended when the successor began to serve.
        let is_completed = record.cluster == own && record.follow && record.ended == Some(switch.opened);
        // The task that copies topics plans their reverse migration itself.
        if !is_completed || record.application == TOPICS_APPLICATION {
            continue;
        }
        let forward = successor.migration_status(record.id).await?;
        require_current(forward.index, switch.opened)?;
        match Reversal::of(catalog, fence, switch, &forward) {
            Ok(reversal) => reversals.push(reversal),
            Err(reason) => warn!(reason, "cannot set up reverse replication for {}", record.application),
        }
    }
    Ok(reversals)
}

/// Proposes a reverse migration, and logs the result. `history` is the successor's.
async fn propose(commands: &dyn Commands, reversal: Reversal, history: u64) -> Result<(), Error> {
    let plan = reversal.plan;
    let application = plan.application.clone();
    for reason in reversal.omitted {
        warn!(reason, "a table of {application} is not replicated back");
    }
    let body = match reversal.verified {
        None => Body::PlanMigration(plan),
        Some((mut options, mapping)) => {
            options.source_history = history;
            Body::Replicate(Replicate::Plan { plan, options, mapping })
        }
    };
    match commands.propose(body).await? {
        Decision::Refused { reason, .. } => warn!(reason, "cannot set up reverse replication for {application}"),
        _ => info!("replicating {application} back from the successor cluster"),
    }
    Ok(())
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
