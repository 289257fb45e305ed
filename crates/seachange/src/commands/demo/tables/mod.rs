//! The second demo scenario: properties move into a separate table while clients set them. The upgrade is applied,
//! reverted, applied again and finalized, and the leader is killed during the scenario.

pub mod report;
mod sets;
pub mod tally;

use std::collections::BTreeMap;
use std::time::Duration;

use client::Admin;
use client::wire::{ConversionRequest, MoveRecord, Row, Stage};
use environment::{Environment, Instant};
use futures::{StreamExt, TryStreamExt};

use super::load::{End, Load, Mark, Phase};
use super::local_cluster::LocalCluster;
use super::resources::{self, Import, parse_id, resource_id};
use super::{SETTLE, compare_nodes, each_row, follow, kill_leader, start, switched};
use crate::cli::connection::{admin_at, client_at};
use crate::cli::output;
use crate::commands::apps::package::PlanOptions;
use report::{MovedReport, PhaseReport, Report};
pub(super) use sets::send_sets;
use tally::{Expected, Set};

/// Number of resources per `import` command.
const IMPORT_BATCH_SIZE: u32 = 500;
/// Number of concurrent `import` commands.
const IMPORT_CONCURRENCY: usize = 8;
/// Interval for polling the progress of the move.
const POLL: Duration = Duration::from_millis(20);

/// Parameters of the scenario.
#[derive(Debug, Clone, Copy)]
pub struct Plan {
    /// Total duration of the steady-state phases.
    pub length: Duration,
    /// Number of clients, each with one command in flight.
    pub clients: usize,
    /// Number of resources.
    pub resources: u32,
    /// Maximum number of rows moved per second, or `None` for the cluster's default.
    pub rows_per_second: Option<u64>,
}

/// Runs the scenario. Returns the report and the running cluster.
///
/// # Errors
/// The scenario could not be completed. Failed checks are not errors, and are listed in the report.
pub async fn run(plan: Plan, environment: &Environment) -> anyhow::Result<(Report, LocalCluster)> {
    let mut cluster = start(environment).await?;
    let addresses = cluster.addresses();
    output::progress("installing resources 1, which stores each resource as one document");
    let admin = admin_at(&addresses, environment)?;
    let installed = resources::resources_1()?.plan(&admin, &PlanOptions::default()).await?;
    switched(&admin, installed, environment).await?;
    let count = output::grouped(plan.resources.into());
    output::progress(format!("importing {count} resources"));
    import(plan.resources, &addresses, environment).await?;

    let mut scene = Scenario::start(plan, &addresses, environment)?;
    scene.play(&mut cluster, &admin).await?;
    Ok((scene.conclude(&cluster).await?, cluster))
}

pub(super) async fn import(count: u32, addresses: &[String], environment: &Environment) -> anyhow::Result<()> {
    let client = client_at(addresses, environment)?;
    let imports = (0..count).step_by(IMPORT_BATCH_SIZE as usize).map(|first| {
        let all = (first..count.min(first + IMPORT_BATCH_SIZE)).map(|number| Import {
            id: resource_id(number),
            kind: "server",
            properties: BTreeMap::from([("zone", "east".to_owned()), ("number", number.to_string())]),
        });
        let payload = serde_json::to_vec(&all.collect::<Vec<Import>>());
        let client = &client;
        async move {
            let reply = client.submit("resources", "import", 1, payload?).await?;
            let is_done = reply.outcome == client::wire::CommandOutcome::Applied;
            anyhow::ensure!(is_done, "resources were not imported: {}", output::text(&reply.reply));
            anyhow::Ok(())
        }
    });
    let imports = futures::stream::iter(imports).buffer_unordered(IMPORT_CONCURRENCY);
    imports.try_for_each(|()| std::future::ready(Ok(()))).await
}

/// Reads all rows through the public API, and compares them with the outcomes that the clients received.
async fn verify_rows(plan: &Plan, sent: &[Vec<Set>], admin: &Admin) -> anyhow::Result<tally::Findings> {
    let mut expected = Expected::new(plan.resources, sent);
    let take = |row: &Row| {
        expected.check_resource(parse_id(&row.key), &serde_json::from_slice(&row.document)?);
        anyhow::Ok(())
    };
    each_row(admin, "resources", "resources", take).await?;
    let take = |row: &Row| {
        let properties = serde_json::from_slice(&row.document)?;
        expected.check_properties(parse_id(&row.key), &properties, plan.clients);
        anyhow::Ok(())
    };
    each_row(admin, "resources", "properties", take).await?;
    Ok(expected.conclude())
}

/// A running scenario in which clients set properties.
pub(super) struct Scenario<'e> {
    plan: Plan,
    environment: &'e Environment,
    load: Load<Vec<Set>>,
    /// The start of the current phase.
    from: Mark,
    /// The completed phases, with their descriptions.
    phases: Vec<(&'static str, Phase)>,
    moved: Vec<MovedReport>,
}

impl<'e> Scenario<'e> {
    /// Starts the clients, and the first phase.
    pub fn start(plan: Plan, addresses: &[String], environment: &'e Environment) -> anyhow::Result<Scenario<'e>> {
        output::progress(format!("setting properties from {} clients", plan.clients));
        let send = |sender| send_sets(sender, plan.resources);
        let load = Load::start(plan.clients, addresses, environment, send)?;
        Ok(Scenario {
            plan,
            environment,
            from: load.mark(),
            load,
            phases: Vec::new(),
            moved: Vec::new(),
        })
    }

    /// Ends the current phase, labels it with `what`, and starts the next one.
    pub fn end_phase(&mut self, what: &'static str) {
        let phase = self.load.since(self.from);
        self.from = phase.to;
        self.phases.push((what, phase));
    }

    /// Records that `rows` rows were moved or copied in the time `took`.
    pub fn record_move(&mut self, rows: u64, took: Duration) {
        self.moved.push(MovedReport {
            rows,
            seconds: took.as_secs_f64(),
            per_second: output::per_second(rows, took),
        });
    }

    /// Stops the clients, and verifies the stored data against the outcomes that they received.
    pub async fn conclude(self, cluster: &LocalCluster) -> anyhow::Result<Report> {
        let retried = self.load.mark().retried;
        let sent = self.load.stop().await;
        output::progress("verifying every property that was set");
        let (digests_equal, admin) = compare_nodes(cluster, self.environment).await?;
        let ends = || sent.by_client.iter().flatten().map(|set| set.end);
        let acknowledged = ends().filter(|end| matches!(end, End::Acknowledged { .. })).count() as u64;
        let phases = self.phases.into_iter().map(|(what, phase)| PhaseReport {
            what,
            seconds: phase.length().as_secs_f64(),
            per_second: sent.per_second(phase),
            impact: sent.impact(phase),
        });
        let mut report = Report {
            resources: self.plan.resources,
            acknowledged,
            lost: 0,
            doubled: 0,
            invented: 0,
            failed: ends().count() as u64 - acknowledged,
            retried,
            files: None,
            kafka_records: None,
            moved: self.moved,
            phases: phases.collect(),
            digests_equal,
            ok: false,
        };
        report.conclude(verify_rows(&self.plan, &sent.by_client, &admin).await?);
        Ok(report)
    }

    async fn play(&mut self, cluster: &mut LocalCluster, admin: &Admin) -> anyhow::Result<()> {
        let quiet = self.plan.length.div_f64(3.0);
        self.environment.sleep(quiet).await;
        self.end_phase("steady state");

        output::progress("upgrading to resources 2, which stores properties in a separate table");
        let requested = self.from.at;
        let change = self.upgrade(admin).await?;
        self.end_phase("rows begin to move");
        kill_leader(cluster, self.environment).await?;
        self.end_phase("the leader is killed during the move");
        let moves = self.wait_for_move(admin, change, requested).await?;
        output::progress(format!("{moves} rows have moved, and resources 2 is active"));
        self.end_phase("the move completes; version 2 becomes active");
        self.environment.sleep(quiet).await;
        self.end_phase("writes also go to the old layout");
        kill_leader(cluster, self.environment).await?;
        self.end_phase("the leader is killed while both layouts are written");

        output::progress("reverting to resources 1");
        admin.revert(change, None).await?;
        self.environment.sleep(SETTLE).await;
        self.end_phase("revert to version 1");
        kill_leader(cluster, self.environment).await?;
        self.end_phase("the leader is killed after the revert");

        output::progress("upgrading again");
        let requested = self.from.at;
        let change = self.upgrade(admin).await?;
        self.wait_for_move(admin, change, requested).await?;
        self.end_phase("rows move again; version 2 becomes active");
        output::progress("finalizing the upgrade, which deletes the old rows");
        admin.finalize(change, None).await?;
        kill_leader(cluster, self.environment).await?;
        self.end_phase("finalize; the leader is killed while old rows are deleted");
        self.environment.sleep(quiet).await;
        self.end_phase("steady state");
        Ok(())
    }

    /// Plans the upgrade to version 2, and waits until some rows have moved.
    async fn upgrade(&self, admin: &Admin) -> anyhow::Result<u64> {
        let change = resources::resources_2()?.plan(admin, &PlanOptions::default()).await?;
        let is_ready = |change: &client::wire::ChangeRecord| change.stage != Stage::Preparing;
        follow(admin, change, self.environment, is_ready).await?;
        if self.plan.rows_per_second.is_some() {
            let requested = ConversionRequest {
                paused: None,
                rows_per_second: self.plan.rows_per_second,
            };
            admin.control_conversion("resources", &requested).await?;
        }
        while !self.moves(admin).await?.iter().any(|one| one.looked > 0) {
            self.environment.sleep(POLL).await;
        }
        Ok(change)
    }

    /// Waits until the change's version is active, and then for `SETTLE`. Records the duration and rate of the table
    /// move, and returns the number of moved rows, formatted for display.
    async fn wait_for_move(&mut self, admin: &Admin, change: u64, since: Instant) -> anyhow::Result<String> {
        switched(admin, change, self.environment).await?;
        let took = self.environment.clock.now() - since;
        let rows = self.moves(admin).await?.iter().map(|one| one.looked).sum();
        self.record_move(rows, took);
        self.environment.sleep(SETTLE).await;
        Ok(output::grouped(rows))
    }

    async fn moves(&self, admin: &Admin) -> anyhow::Result<Vec<MoveRecord>> {
        Ok(admin.app("resources").await?.moves)
    }
}
