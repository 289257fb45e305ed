//! The second demo scenario: properties move into a separate table while clients set them. The upgrade is applied,
//! reverted, applied again and finalized, and the leader is killed during the scenario.

pub mod report;
pub(super) mod sets;
pub mod tally;

use std::collections::BTreeMap;
use std::time::Duration;

use client::Admin;
use client::wire::{ConversionRequest, MoveRecord, Row, Stage};
use environment::{Environment, Instant};
use futures::{StreamExt, TryStreamExt};

use super::acknowledgements::Window;
use super::load::{Counts, End, Load, Sent};
use super::local_cluster::LocalCluster;
use super::report::{gap_ms, per_second};
use super::resources::{self, Import, parse_id, resource_id};
use super::{CATCH_UP_MAX, SETTLE, each_row, follow, kill_leader, start, switched};
use crate::cli::connection::{admin_at, client_at, explain};
use crate::cli::output;
use crate::commands::apps::package::PlanOptions;
use report::{MovedReport, PhaseReport, Report};
use sets::Sets;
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
    output::progress(format!(
        "importing {} resources",
        output::grouped(plan.resources.into())
    ));
    import(plan.resources, &addresses, environment).await?;

    output::progress(format!("setting properties from {} clients", plan.clients));
    let scripts = (0..plan.clients).map(|client| Sets::new(client, plan.resources));
    let load = Load::start(scripts, &addresses, environment)?;
    let mut scene = Scenario {
        plan,
        environment,
        from: (environment.clock.now(), load.counts()),
        load,
        phases: Vec::new(),
        moved: Vec::new(),
    };
    scene.play(&mut cluster, &admin).await?;
    let Scenario {
        load, phases, moved, ..
    } = scene;
    let report = conclude(&plan, load, &phases, moved, &cluster, environment).await?;
    Ok((report, cluster))
}

/// Stops the clients, and verifies the stored data against the outcomes that they received.
pub(super) async fn conclude(
    plan: &Plan,
    load: Load<Sets>,
    phases: &[Phase],
    moved: Vec<MovedReport>,
    cluster: &LocalCluster,
    environment: &Environment,
) -> anyhow::Result<Report> {
    let counts = load.counts();
    let sent = load.stop().await;

    output::progress("verifying every property that was set");
    let statuses = cluster.wait_until_equal(0, CATCH_UP_MAX).await?;
    let ends = || sent.by_client.iter().flatten();
    let is_acknowledged = |set: &&Set| matches!(set.end, End::Acknowledged { .. });
    let acknowledged = ends().filter(is_acknowledged).count() as u64;
    let mut report = Report {
        resources: plan.resources,
        acknowledged,
        lost: 0,
        doubled: 0,
        invented: 0,
        failed: ends().count() as u64 - acknowledged,
        retried: counts.retried,
        moved,
        phases: phases.iter().map(|phase| phase.report(&sent)).collect(),
        digests_equal: statuses.windows(2).all(|pair| pair[0].digest == pair[1].digest),
        ok: false,
    };
    report.conclude(verify_rows(plan, &sent, cluster, environment).await?);
    Ok(report)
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
            let reply = client
                .submit("resources", "import", 1, payload?)
                .await
                .map_err(explain)?;
            let is_done = reply.outcome == client::wire::CommandOutcome::Applied;
            anyhow::ensure!(is_done, "resources were not imported: {}", output::text(&reply.reply));
            anyhow::Ok(())
        }
    });
    let imports = futures::stream::iter(imports).buffer_unordered(IMPORT_CONCURRENCY);
    imports.try_for_each(|()| std::future::ready(Ok(()))).await
}

/// Reads all rows from the last node through the public API, and compares them with the outcomes that the clients
/// received.
async fn verify_rows(
    plan: &Plan,
    sent: &Sent<Set>,
    cluster: &LocalCluster,
    environment: &Environment,
) -> anyhow::Result<tally::Findings> {
    let addresses: Vec<String> = cluster.addresses().into_iter().rev().take(1).collect();
    let admin = admin_at(&addresses, environment)?;
    let mut expected = Expected::new(plan.resources, &sent.by_client);
    let take = |row: &Row| {
        expected.check_resource(parse_id(&row.key), &serde_json::from_slice(&row.document)?);
        anyhow::Ok(())
    };
    each_row(&admin, "resources", "resources", take).await?;
    let take = |row: &Row| {
        let properties = serde_json::from_slice(&row.document)?;
        expected.check_properties(parse_id(&row.key), &properties, plan.clients);
        anyhow::Ok(())
    };
    each_row(&admin, "resources", "properties", take).await?;
    Ok(expected.conclude())
}

/// One phase of a scenario, with the time and the clients' error and retry counts at its start and at its end.
pub(super) struct Phase {
    pub what: &'static str,
    pub from: (Instant, Counts),
    pub to: (Instant, Counts),
}

impl Phase {
    pub fn report(&self, sent: &Sent<Set>) -> PhaseReport {
        let ((from, before), (to, after)) = (self.from, self.to);
        let window = Window { from, to };
        PhaseReport {
            what: self.what,
            seconds: (to - from).as_secs_f64(),
            per_second: per_second(sent.acknowledged().count_in(window) as u64, to - from),
            gap_ms: gap_ms(sent.acknowledged().longest_gap(window)),
            failed: after.failed - before.failed,
            retried: after.retried - before.retried,
        }
    }
}

struct Scenario<'e> {
    plan: Plan,
    environment: &'e Environment,
    load: Load<Sets>,
    /// The start time of the current phase, and the clients' error and retry counts at that time.
    from: (Instant, Counts),
    phases: Vec<Phase>,
    moved: Vec<MovedReport>,
}

impl Scenario<'_> {
    async fn play(&mut self, cluster: &mut LocalCluster, admin: &Admin) -> anyhow::Result<()> {
        let quiet = self.plan.length.div_f64(3.0);
        self.environment.sleep(quiet).await;
        self.end_phase("steady state");

        output::progress("upgrading to resources 2, which stores properties in a separate table");
        let requested = self.from.0;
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
        admin.revert(change, None).await.map_err(explain)?;
        self.environment.sleep(SETTLE).await;
        self.end_phase("revert to version 1");
        kill_leader(cluster, self.environment).await?;
        self.end_phase("the leader is killed after the revert");

        output::progress("upgrading again");
        let requested = self.from.0;
        let change = self.upgrade(admin).await?;
        self.wait_for_move(admin, change, requested).await?;
        self.end_phase("rows move again; version 2 becomes active");
        output::progress("finalizing the upgrade, which deletes the old rows");
        admin.finalize(change, None).await.map_err(explain)?;
        kill_leader(cluster, self.environment).await?;
        self.end_phase("finalize; the leader is killed while old rows are deleted");
        self.environment.sleep(quiet).await;
        self.end_phase("steady state");
        Ok(())
    }

    /// Ends the current phase, labels it with `what`, and starts the next one.
    fn end_phase(&mut self, what: &'static str) {
        let to = (self.environment.clock.now(), self.load.counts());
        let from = std::mem::replace(&mut self.from, to);
        self.phases.push(Phase { what, from, to });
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
            admin
                .control_conversion("resources", &requested)
                .await
                .map_err(explain)?;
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
        self.moved.push(MovedReport {
            rows,
            seconds: took.as_secs_f64(),
            per_second: per_second(rows, took),
        });
        self.environment.sleep(SETTLE).await;
        Ok(output::grouped(rows))
    }

    async fn moves(&self, admin: &Admin) -> anyhow::Result<Vec<MoveRecord>> {
        Ok(admin.app("resources").await.map_err(explain)?.moves)
    }
}
