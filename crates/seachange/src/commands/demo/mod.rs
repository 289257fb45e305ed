//! The demo: it applies changes to three-node local clusters under load, and then verifies the outcome of every command
//! through the public API.

pub mod acknowledgements;
pub mod bench;
mod broker;
mod command;
mod console;
pub mod ledger;
mod load;
pub mod local_cluster;
pub mod resources;
pub mod side_by_side;
pub mod tables;
mod versions;

use std::time::Duration;

use anyhow::Context;
use client::Admin;
use client::wire::{ChangeRecord, Consistency, Row, RowsParameters};
use environment::Environment;
pub use server::samples::receiver;

use crate::cli::connection::admin_at;
use crate::cli::output;
use crate::commands::apps::change_progress::{OutputMode, Watch};
pub use command::{Arguments, Scene};
use local_cluster::LocalCluster;

pub use versions::{OPENING_BALANCE, Plan, report, run, tally};

/// Number of nodes in each demo cluster.
const NODES: usize = 3;
/// Number of concurrent clients, each with its own session.
const CLIENTS: usize = 64;
/// The time allowed for a cluster to stabilize after a disruption. After a new version becomes active, this period is
/// measured as part of the version switch. After a node restarts, it is excluded from the steady-state measurements.
const SETTLE: Duration = Duration::from_secs(1);
/// The time for which a killed leader stays down before it is restarted.
const DOWN: Duration = Duration::from_secs(1);
/// Time limit for the nodes to reach the same index.
const CATCH_UP_MAX: Duration = Duration::from_secs(30);
/// Number of rows requested per page.
const ROWS_MAX: usize = 1000;

/// The remedy for a failed verification.
const REPORT_BUG: &str = "This is a bug in Seachange: please report it, with this output.";

/// Starts a local cluster of `NODES` processes.
async fn start(environment: &Environment) -> anyhow::Result<LocalCluster> {
    let program = std::env::current_exe().context("cannot find the path of this program")?;
    output::progress(format!("starting {NODES} nodes, each a process with its own directory"));
    LocalCluster::start(&program, NODES, environment.clone()).await
}

/// Waits until a change's version is active. Returns the index of the switch.
async fn switched(admin: &Admin, change: u64, environment: &Environment) -> anyhow::Result<u64> {
    let change = Watch::new(OutputMode::Nothing, environment)
        .until(admin, change, |change| change.switch_index.is_some())
        .await?;
    change.switch_index.context("the change has no switch")
}

/// Waits until `done` returns true for a change, or the change is stuck.
async fn follow(
    admin: &Admin,
    change: u64,
    environment: &Environment,
    done: impl Fn(&ChangeRecord) -> bool,
) -> anyhow::Result<ChangeRecord> {
    let watch = Watch::new(OutputMode::Nothing, environment).give_up_when_stuck();
    watch.until(admin, change, done).await
}

/// Kills the leader, restarts it, and waits until it has caught up.
async fn kill_leader(cluster: &mut LocalCluster, environment: &Environment) -> anyhow::Result<()> {
    let leader = cluster.leader().await?;
    let name = cluster.nodes()[leader].name();
    output::progress(format!("killing the leader, node {name}, with SIGKILL"));
    cluster.kill(leader)?;
    environment.sleep(DOWN).await;
    output::progress("restarting the node");
    cluster.restart(leader).await?;
    wait_for_catch_up(cluster, leader, environment).await?;
    output::progress("the node has caught up");
    Ok(())
}

/// Waits until the restarted node has applied everything that was committed when it came up.
async fn wait_for_catch_up(cluster: &LocalCluster, node: usize, environment: &Environment) -> anyhow::Result<()> {
    let statuses = cluster.statuses().await;
    let committed = statuses.iter().flatten().map(|status| status.committed);
    let goal = committed.max().unwrap_or(0);
    let deadline = environment.clock.now() + CATCH_UP_MAX;
    loop {
        let statuses = cluster.statuses().await;
        if let Some(Some(status)) = statuses.get(node)
            && status.applied >= goal
        {
            return Ok(());
        }
        if environment.clock.now() > deadline {
            let name = cluster.nodes()[node].name();
            anyhow::bail!(
                "node {name} did not catch up with index {goal} within {} s{}",
                CATCH_UP_MAX.as_secs(),
                cluster.nodes()[node].log_end()
            );
        }
        environment.sleep(Duration::from_millis(20)).await;
    }
}

/// Calls `take` for every row of a table, in key order.
async fn each_row(
    admin: &Admin,
    application: &str,
    table: &str,
    mut take: impl FnMut(&Row) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    let mut parameters = RowsParameters {
        limit: Some(ROWS_MAX),
        consistency: Consistency::Linearizable,
        ..RowsParameters::default()
    };
    loop {
        let page = admin.scan_rows(application, table, &parameters).await?;
        page.rows.iter().try_for_each(&mut take)?;
        if page.next.is_none() {
            return Ok(());
        }
        parameters.cursor = page.next;
    }
}

/// Waits until all nodes have applied the same index. Returns whether their digests are equal, and a client for the
/// last node, from which to read the data that all nodes must have.
async fn compare_nodes(cluster: &LocalCluster, environment: &Environment) -> anyhow::Result<(bool, Admin)> {
    let statuses = cluster.wait_until_equal(0, CATCH_UP_MAX).await?;
    let digests_equal = statuses.windows(2).all(|pair| pair[0].digest == pair[1].digest);
    let last = Vec::from_iter(cluster.addresses().pop());
    Ok((digests_equal, admin_at(&last, environment)?))
}

/// Describes each check whose count of violations is not zero.
fn failed_checks(counts: &[(u64, &str)]) -> Vec<String> {
    let describe = |(count, what): &(u64, &str)| format!("{} {what}", output::grouped(*count));
    counts.iter().filter(|(count, _)| *count > 0).map(describe).collect()
}
