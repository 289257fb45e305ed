//! The first demo scenario. Many clients send transfers while a new version is rehearsed and activated, the leader is
//! killed, a broken version is deployed and automatically reverted, and a change without an inverse is reverted and
//! repeated.

mod lossy;
pub mod report;
pub mod tally;
mod timeline;
mod transfers;
pub mod typescript;
mod verify;

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use anyhow::Context;
use client::Admin;
use client::wire::{ChangeRecord, RehearsalRecord, RehearsalRequest, RevertedAt, Stage};
use environment::Environment;
use futures::{StreamExt, TryStreamExt};

use super::load::Load;
use super::local_cluster::LocalCluster;
use super::{CLIENTS, SETTLE, follow, kill_leader, ledger, start, switched};
use crate::cli::connection::{admin_at, client_at};
use crate::cli::output;
use crate::commands::apps::change_progress::{OutputMode, Watch};
use crate::commands::apps::package::PlanOptions;
use report::{BalanceSum, Report};
use tally::Transfer;
use timeline::Timeline;
use transfers::send_transfers;

/// Number of concurrent `open` commands.
const OPEN_CONCURRENCY: usize = 512;
/// Opening balance of each account, in cents. It is large enough that the transfers cannot exhaust it.
pub const OPENING_BALANCE: i64 = 10_000_000;
/// Minimum number of commands on which the new version is rehearsed.
const REHEARSED: u64 = 1_000;

/// Parameters of the scenario.
#[derive(Debug, Clone, Copy)]
pub struct Plan {
    /// Approximate duration of the transfers.
    pub length: Duration,
    /// Number of accounts to open. Must be at least two.
    pub accounts: u32,
}

/// Runs the scenario. Returns the report and the running cluster.
///
/// # Errors
/// The scenario could not be completed. Failed checks are not errors, and are listed in the report.
pub async fn run(plan: Plan, environment: &Environment) -> anyhow::Result<(Report, LocalCluster)> {
    let mut cluster = start(environment).await?;
    let addresses = cluster.addresses();

    output::progress("installing ledger 1 (a WASM module, sent through the log)");
    let admin = admin_at(&addresses, environment)?;
    let installed = ledger::ledger_1()?.plan(&admin, &PlanOptions::default()).await?;
    switched(&admin, installed, environment).await?;
    output::progress(format!("opening {} accounts", output::grouped(plan.accounts.into())));
    let mut opened = open_accounts(plan.accounts, lossy::owner, &addresses, environment).await?;
    let before = verify::balance_sum(&admin).await?;

    output::progress(format!("sending transfers from {CLIENTS} clients"));
    let send = |sender| send_transfers(sender, plan.accounts);
    let running = Load::start(CLIENTS, &addresses, environment, send)?;
    let timeline = timeline(&mut cluster, &running, plan, environment).await?;
    opened.extend(timeline.opened.clone());
    let sent = running.stop().await;

    output::progress("verifying every transfer against the event stream and the accounts");
    let found = verify::read_final_state(&cluster, environment).await?;
    let findings = tally::compare(
        &sent.by_client,
        &found.events,
        &opened,
        &found.accounts,
        timeline.switch_index,
    );
    let mut report = timeline.report(&sent);
    report.acknowledged += opened.len() as u64;
    report.lost = opened.keys().filter(|id| !found.accounts.contains_key(*id)).count() as u64;
    report.balance_sum = BalanceSum {
        before,
        after: found.accounts.values().map(|account| account.balance).sum(),
    };
    report.digests_equal = found.digests_equal;
    report.conclude(&findings);
    Ok((report, cluster))
}

/// Plans the upgrade to ledger 2 with a rehearsal. Returns the change's id.
async fn plan_rehearsed(admin: &Admin) -> anyhow::Result<u64> {
    let options = PlanOptions {
        rehearse: Some(RehearsalRequest {
            commands: Some(REHEARSED),
            // These differences are caused by the new fee.
            expected: ["reply:transfer", "events:ledger.transfers/fee", "rows:accounts"]
                .map(str::to_owned)
                .into(),
            ..RehearsalRequest::default()
        }),
        ..PlanOptions::default()
    };
    ledger::ledger_2()?.plan(admin, &options).await
}

/// Waits until the rehearsal of a change has passed, and returns its results.
async fn rehearsed(admin: &Admin, change: u64, environment: &Environment) -> anyhow::Result<RehearsalRecord> {
    let has_passed = |change: &ChangeRecord| change.rehearsal.as_ref().is_some_and(|rehearsal| rehearsal.passed);
    let change = follow(admin, change, environment, has_passed).await?;
    change.rehearsal.context("the change has no rehearsal")
}

/// Waits until every row has the shape of the active version. Returns the number of rows that were converted.
async fn converted(admin: &Admin, environment: &Environment) -> anyhow::Result<u64> {
    loop {
        let conversions = admin.app("ledger").await?.conversions;
        if conversions.iter().all(|conversion| conversion.done_ms.is_some()) {
            return Ok(conversions.iter().map(|conversion| conversion.converted).sum());
        }
        environment.sleep(Duration::from_millis(20)).await;
    }
}

/// Upgrades to the broken version, and waits for the automatic revert.
async fn try_broken(admin: &Admin, environment: &Environment) -> anyhow::Result<RevertedAt> {
    let id = ledger::ledger_3()?.plan(admin, &PlanOptions::default()).await?;
    let change = Watch::new(OutputMode::Nothing, environment)
        .until(admin, id, |change| change.stage == Stage::Reverted)
        .await?;
    let reverted = change.reverted;
    reverted.context("the broken version was reverted, but not automatically")
}

/// Opens the accounts, and returns their balances by id.
pub(super) async fn open_accounts(
    accounts: u32,
    owner: fn(u32) -> String,
    addresses: &[String],
    environment: &Environment,
) -> anyhow::Result<BTreeMap<String, i64>> {
    open_range(0..accounts, owner, OPENING_BALANCE, addresses, environment).await
}

async fn open_range(
    numbers: Range<u32>,
    owner: fn(u32) -> String,
    balance: i64,
    addresses: &[String],
    environment: &Environment,
) -> anyhow::Result<BTreeMap<String, i64>> {
    let client = client_at(addresses, environment)?;
    let opened = numbers.map(|number| {
        let open = ledger::Open {
            id: ledger::account_id(number),
            owner: owner(number),
            balance,
        };
        let client = &client;
        async move {
            let payload = serde_json::to_vec(&open)?;
            let reply = client.submit("ledger", "open", 1, payload).await?;
            anyhow::ensure!(
                reply.outcome == client::wire::CommandOutcome::Applied,
                "account {} was not opened: {}",
                open.id,
                output::text(&reply.reply)
            );
            anyhow::Ok((open.id, open.balance))
        }
    });
    futures::stream::iter(opened)
        .buffer_unordered(OPEN_CONCURRENCY)
        .try_collect()
        .await
}

/// Runs the phases of the scenario while the transfers continue: it switches to the new version, kills and restarts the
/// leader, deploys the broken version, which is reverted automatically, and makes the change without an inverse.
/// Steady-state periods separate the phases.
async fn timeline(
    cluster: &mut LocalCluster,
    load: &Load<Vec<Transfer>>,
    Plan { length, accounts }: Plan,
    environment: &Environment,
) -> anyhow::Result<Timeline> {
    let start = load.mark();
    environment.sleep(length.mul_f64(0.3)).await;

    output::progress("rehearsing ledger 2 on the transfers: it changes the shape of every account, and adds a fee");
    let admin = admin_at(&cluster.addresses(), environment)?;
    let from = load.mark();
    let change = plan_rehearsed(&admin).await?;
    let is_ready = |change: &ChangeRecord| change.stage != Stage::Preparing;
    follow(&admin, change, environment, is_ready).await?;
    let rehearsal_start = load.mark();
    let rehearsed = rehearsed(&admin, change, environment).await?;
    let rehearsal = load.since(from);

    output::progress("switching to ledger 2 under load");
    let from = load.mark();
    let switch_index = switched(&admin, change, environment).await?;
    environment.sleep(SETTLE).await;
    let switch = load.since(from);
    output::progress(format!("switched at index {}", output::grouped(switch_index)));
    environment.sleep(length.mul_f64(0.2)).await;

    let from = load.mark();
    kill_leader(cluster, environment).await?;
    let kill = load.since(from);
    environment.sleep(length.mul_f64(0.1)).await;

    output::progress("finalizing ledger 2, which converts every account to the new shape");
    let from = load.mark();
    admin.finalize(change, None).await?;
    let rows_converted = converted(&admin, environment).await?;
    let conversion = load.since(from);

    output::progress("switching to ledger 3, which is broken and traps on amounts that are a multiple of 13");
    let from = load.mark();
    let reverted = try_broken(&admin, environment).await?;
    environment.sleep(SETTLE).await;
    let revert = load.since(from);
    let index = output::grouped(reverted.index);
    output::progress(format!("automatically reverted in entry {index}"));

    let (checks, opened) = lossy::run(accounts, &cluster.addresses(), environment).await?;
    let lossy = load.since(revert.to);

    let passed = environment.clock.now() - start.at;
    environment.sleep(length.saturating_sub(passed).max(SETTLE)).await;
    Ok(Timeline {
        whole: load.since(start),
        rehearsal,
        rehearsal_start,
        rehearsed,
        switch,
        switch_index,
        kill,
        conversion,
        rows_converted,
        revert,
        reverted,
        lossy,
        checks,
        opened,
    })
}
