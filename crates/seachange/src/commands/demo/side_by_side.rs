//! The third demo scenario. While clients set properties, a second cluster takes over from the first, the first takes
//! over again, and the second then takes over once more.

use std::time::Duration;

use client::Admin;
use client::wire::{MigrationRecord, MigrationRequest, Stage, TakeoverRequest};
use environment::Environment;

use super::local_cluster::LocalCluster;
use super::tables::report::Report;
use super::tables::{Plan, Scenario, import};
use super::{SETTLE, kill_leader, resources, start, switched};
use crate::cli::connection::admin_at;
use crate::cli::output;
use crate::commands::apps::package::PlanOptions;

/// Interval for polling the progress of a migration or takeover.
const POLL: Duration = Duration::from_millis(20);

/// Runs the scenario. Returns the report and the two running clusters, with the serving cluster first.
///
/// # Errors
/// The scenario could not be completed. Failed checks are not errors, and are listed in the report.
pub async fn run(plan: Plan, environment: &Environment) -> anyhow::Result<(Report, Vec<LocalCluster>)> {
    let mut old = Side::start(environment).await?;
    let mut new = Side::start(environment).await?;
    let count = output::grouped(plan.resources.into());
    output::progress(format!("importing {count} resources into the first cluster"));
    import(plan.resources, &old.cluster.addresses(), environment).await?;

    let mut scene = Scenario::start(plan, &old.cluster.addresses(), environment)?;
    play(&mut scene, &plan, &mut old, &mut new, environment).await?;
    let report = scene.conclude(&new.cluster).await?;
    Ok((report, vec![new.cluster, old.cluster]))
}

/// One of the two clusters.
struct Side {
    cluster: LocalCluster,
    admin: Admin,
}

impl Side {
    async fn start(environment: &Environment) -> anyhow::Result<Side> {
        let cluster = start(environment).await?;
        let admin = admin_at(&cluster.addresses(), environment)?.here();
        let installed = resources::resources_2()?.plan(&admin, &PlanOptions::default()).await?;
        switched(&admin, installed, environment).await?;
        Ok(Side { cluster, admin })
    }

    /// Returns the migrations into this cluster that are in progress.
    async fn incoming_migrations(&self) -> anyhow::Result<Vec<MigrationRecord>> {
        let all = self.admin.migrations().await?.migrations;
        Ok(all.into_iter().filter(|one| !one.stage.is_final()).collect())
    }

    /// Waits until all incoming migrations have caught up and follow live changes. Returns the number of rows written.
    async fn wait_until_following(&self, environment: &Environment) -> anyhow::Result<u64> {
        loop {
            let arriving = self.incoming_migrations().await?;
            if !arriving.is_empty() && arriving.iter().all(|one| one.stage == Stage::Ready) {
                let tables = arriving.iter().flat_map(|one| &one.tables);
                return Ok(tables.map(|table| table.written).sum());
            }
            environment.sleep(POLL).await;
        }
    }

    /// Makes this cluster take over the clients of `other`.
    async fn take_over(&self, other: &Side, environment: &Environment) -> anyhow::Result<()> {
        self.wait_until_following(environment).await?;
        let request = TakeoverRequest {
            from: other.cluster.addresses(),
            ..TakeoverRequest::default()
        };
        let id = self.admin.take_over(&request).await?.change;
        loop {
            let all = self.admin.takeovers().await?.takeovers;
            match all.into_iter().find(|one| one.id == id) {
                Some(one) if one.stage == Stage::Switched => return Ok(()),
                Some(one) if one.stage.is_final() => anyhow::bail!("the takeover failed: {}", one.last),
                Some(_) | None => environment.sleep(POLL).await,
            }
        }
    }
}

async fn play(
    scene: &mut Scenario<'_>,
    plan: &Plan,
    old: &mut Side,
    new: &mut Side,
    environment: &Environment,
) -> anyhow::Result<()> {
    let quiet = plan.length.div_f64(3.0);
    environment.sleep(quiet).await;
    scene.end_phase("steady state");

    output::progress("copying the resources to the second cluster");
    let started = environment.clock.now();
    let request = MigrationRequest {
        from: old.cluster.addresses(),
        application: "resources".to_owned(),
        follow: true,
        rows_per_second: plan.rows_per_second,
        ..MigrationRequest::default()
    };
    new.admin.plan_migration(&request).await?;
    let rows = new.wait_until_following(environment).await?;
    scene.record_move(rows, environment.clock.now() - started);
    scene.end_phase("rows are copied to the new cluster");
    kill_leader(&mut new.cluster, environment).await?;
    scene.end_phase("its leader is killed during replication");

    output::progress("the second cluster takes over");
    new.take_over(old, environment).await?;
    environment.sleep(SETTLE).await;
    scene.end_phase("the new cluster takes over");
    environment.sleep(quiet).await;
    scene.end_phase("writes are replicated back to the old cluster");
    kill_leader(&mut new.cluster, environment).await?;
    scene.end_phase("its leader is killed during reverse replication");

    output::progress("the first cluster takes over again");
    old.take_over(new, environment).await?;
    environment.sleep(SETTLE).await;
    scene.end_phase("the old cluster takes over again");
    kill_leader(&mut old.cluster, environment).await?;
    scene.end_phase("its leader is killed after the takeover");

    output::progress("the second cluster takes over for the last time");
    new.take_over(old, environment).await?;
    environment.sleep(SETTLE).await;
    scene.end_phase("the new cluster takes over for the last time");
    environment.sleep(quiet).await;
    scene.end_phase("steady state");
    Ok(())
}
