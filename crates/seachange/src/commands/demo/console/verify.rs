//! The verification at the end of the console demo.

use std::time::Duration;

use anyhow::bail;
use client::Admin;
use environment::Environment;

use super::transfers::Transfers;
use crate::cli::exit::CliError;
use crate::cli::output::{self, grouped};
use crate::commands::demo::local_cluster::LocalCluster;
use crate::commands::demo::{REPORT_BUG, failed_checks};

/// The time limit for the members to reach the same index.
const CONVERGE_MAX: Duration = Duration::from_secs(10);
/// The poll interval for the members' indexes.
const POLL: Duration = Duration::from_millis(50);

/// Checks the remaining transfers, the balances and the members' digests, and prints the results. A check that the
/// visitor has made impossible is reported as such, and is not a fault.
///
/// # Errors
/// A check found a fault, or the stream is unreadable.
pub async fn verify(
    transfers: &Transfers<'_>,
    cluster: &LocalCluster,
    admin: &Admin,
    environment: &Environment,
) -> anyhow::Result<()> {
    let counts = transfers.check().await.map_err(|error| {
        let remedy =
            "This is expected if you purged the ledger, required credentials or stopped a majority of the nodes.";
        CliError::failed(format!("cannot verify the last transfers: {error:#}"), remedy)
    })?;
    let balances = transfers.wrong_balances().await;
    let digests = differing_digests(cluster, admin, environment).await;
    let describe = |result: &anyhow::Result<u64>| match result {
        Ok(count) => grouped(*count),
        Err(error) => format!("not checked: {error:#}"),
    };
    output::line(output::fields([
        ("transfers acknowledged", grouped(counts.acknowledged)),
        ("transfers failed", grouped(counts.failed)),
        ("transfers lost", grouped(counts.lost)),
        ("transfers duplicated", grouped(counts.duplicated)),
        ("transfers not verifiable", grouped(counts.unverified)),
        ("wrong balances", describe(&balances)),
        ("diverged members", describe(&digests)),
    ]))?;
    let problems = failed_checks(&[
        (counts.lost, "acknowledged transfers were lost"),
        (counts.duplicated, "transfers were applied more than once"),
        (counts.unexpected, "rejected transfers were applied"),
        (balances.unwrap_or(0), "balances do not match the events"),
        (digests.unwrap_or(0), "members have a different digest"),
    ]);
    if problems.is_empty() {
        return Ok(());
    }
    Err(CliError::failed(problems.join("; "), REPORT_BUG).into())
}

/// Returns the number of members whose digest differs from the first one's at the same index. Nodes that the visitor has
/// removed or stopped are ignored.
async fn differing_digests(cluster: &LocalCluster, admin: &Admin, environment: &Environment) -> anyhow::Result<u64> {
    let members = admin.members().await?.members;
    let deadline = environment.clock.now() + CONVERGE_MAX;
    while environment.clock.now() < deadline {
        let mut statuses = Vec::from_iter(cluster.statuses().await.into_iter().flatten());
        statuses.retain(|status| members.iter().any(|member| member.node == status.node));
        if let [first, others @ ..] = statuses.as_slice()
            && others.iter().all(|other| other.applied == first.applied)
        {
            return Ok(others.iter().filter(|other| other.digest != first.digest).count() as u64);
        }
        environment.sleep(POLL).await;
    }
    bail!("the members did not reach the same index")
}
