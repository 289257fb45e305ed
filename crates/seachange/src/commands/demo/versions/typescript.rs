//! The demo scenario that changes the ledger's language. Many clients send transfers while the ledger is upgraded from
//! Rust to TypeScript, after a rehearsal that must find no difference, and is then reverted.

use std::time::Duration;

use client::Admin;
use client::wire::{RehearsalRecord, RehearsalRequest};
use environment::Environment;
use serde::Serialize;

use super::tally::{self, Transfer};
use super::transfers::send_transfers;
use super::{Plan, REHEARSED, open_accounts, rehearsed, verify};
use crate::cli::connection::admin_at;
use crate::cli::output::{self, grouped};
use crate::commands::apps::package::PlanOptions;
use crate::commands::demo::load::{Impact, Load, Phase};
use crate::commands::demo::local_cluster::LocalCluster;
use crate::commands::demo::{CLIENTS, SETTLE, failed_checks, ledger, start, switched};

/// The results of the scenario.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct Report {
    /// Number of transfers that were acknowledged.
    pub acknowledged: u64,
    /// Number of acknowledged transfers that are missing from the event stream.
    pub lost: u64,
    /// Number of transfers that were applied twice.
    pub doubled: u64,
    /// Number of events that do not match a transfer that was sent.
    pub invented: u64,
    /// Number of accounts whose balance does not match the events.
    pub wrong_balances: u64,
    /// Number of errors returned to callers.
    pub failed: u64,
    /// Whether all nodes report the same digest at the same index.
    pub digests_equal: bool,
    /// Number of commands on which the TypeScript version was rehearsed.
    pub rehearsed: u64,
    /// Number of those commands whose reply, events or rows differed.
    pub differed: u64,
    /// Transfers per second before the upgrade.
    pub rust_per_second: u64,
    /// Transfers per second between the switch and the revert.
    pub typescript_per_second: u64,
    /// The disruption at the switch.
    pub switch: Impact,
    /// The disruption at the revert.
    pub revert: Impact,
}

/// The phases of the scenario, and the result of its rehearsal.
struct Timeline {
    rust: Phase,
    rehearsal: RehearsalRecord,
    switch: Phase,
    typescript: Phase,
    revert: Phase,
}

/// Runs the scenario. Returns the report and the running cluster.
///
/// # Errors
/// The scenario could not be completed. Failed checks are not errors, and are listed in the report.
pub async fn run(plan: Plan, environment: &Environment) -> anyhow::Result<(Report, LocalCluster)> {
    let cluster = start(environment).await?;
    let addresses = cluster.addresses();

    output::progress("installing ledger 1, which is written in Rust");
    let admin = admin_at(&addresses, environment)?;
    let installed = ledger::ledger_1()?.plan(&admin, &PlanOptions::default()).await?;
    switched(&admin, installed, environment).await?;
    output::progress(format!("opening {} accounts", grouped(plan.accounts.into())));
    let owner = |number| format!("Owner {number}");
    let opened = open_accounts(plan.accounts, owner, &addresses, environment).await?;

    output::progress(format!("sending transfers from {CLIENTS} clients"));
    let send = |sender| send_transfers(sender, plan.accounts);
    let load = Load::start(CLIENTS, &addresses, environment, send)?;
    let first = load.mark();
    let timeline = timeline(&admin, &load, plan.length, environment).await?;
    let whole = load.since(first);
    let sent = load.stop().await;

    output::progress("verifying every transfer against the event stream and the accounts");
    let found = verify::read_final_state(&cluster, environment).await?;
    // Neither version charges a fee, so there is no index after which a fee is expected.
    let findings = tally::compare(&sent.by_client, &found.events, &opened, &found.accounts, u64::MAX);
    let report = Report {
        acknowledged: sent.acknowledged(whole),
        lost: findings.lost,
        doubled: findings.doubled,
        invented: findings.invented + findings.altered + findings.wrong_fee,
        wrong_balances: findings.wrong_balances,
        failed: sent.impact(whole).failed,
        digests_equal: found.digests_equal,
        rehearsed: timeline.rehearsal.commands,
        differed: timeline.rehearsal.differed,
        rust_per_second: sent.per_second(timeline.rust),
        typescript_per_second: sent.per_second(timeline.typescript),
        switch: sent.impact(timeline.switch),
        revert: sent.impact(timeline.revert),
    };
    Ok((report, cluster))
}

async fn timeline(
    admin: &Admin,
    load: &Load<Vec<Transfer>>,
    length: Duration,
    environment: &Environment,
) -> anyhow::Result<Timeline> {
    let from = load.mark();
    environment.sleep(length.mul_f64(0.3)).await;
    let rust = load.since(from);

    output::progress("compiling ledger 2, which is written in TypeScript, and rehearsing it on the transfers");
    let options = PlanOptions {
        rehearse: Some(RehearsalRequest {
            commands: Some(REHEARSED),
            ..RehearsalRequest::default()
        }),
        ..PlanOptions::default()
    };
    let change = ledger::ledger_typescript()?.plan(admin, &options).await?;
    let rehearsal = rehearsed(admin, change, environment).await?;

    let from = load.mark();
    let index = switched(admin, change, environment).await?;
    output::progress(format!("switched to TypeScript at index {}", grouped(index)));
    environment.sleep(SETTLE).await;
    let switch = load.since(from);

    let from = load.mark();
    environment.sleep(length.mul_f64(0.3)).await;
    let typescript = load.since(from);

    output::progress("reverting to Rust, which continues with the accounts that TypeScript wrote");
    let from = load.mark();
    admin.revert(change, None).await?;
    environment.sleep(SETTLE).await;
    Ok(Timeline {
        rust,
        rehearsal,
        switch,
        typescript,
        revert: load.since(from),
    })
}

impl Report {
    /// Describes each check that failed.
    #[must_use]
    pub fn problems(&self) -> Vec<String> {
        let mut problems = failed_checks(&[
            (self.lost, "acknowledged commands were lost"),
            (self.doubled, "commands were applied twice"),
            (self.invented, "transfers in the stream do not match what was sent"),
            (self.wrong_balances, "balances do not match the events"),
            (self.differed, "commands had different results in the rehearsal"),
            (self.failed, "requests failed"),
        ]);
        if !self.digests_equal {
            problems.push("the nodes' digests differ".into());
        }
        problems
    }

    /// Formats the report as human-readable text.
    #[must_use]
    pub fn table(&self) -> String {
        let verdict = match self.problems().as_slice() {
            [] => "Nothing lost, nothing applied twice, no difference between the languages, no request failed."
                .to_owned(),
            problems => format!("FAILED: {}.", problems.join("; ")),
        };
        let rows = [
            ("transfers acknowledged", grouped(self.acknowledged)),
            ("per second in Rust", grouped(self.rust_per_second)),
            ("per second in TypeScript", grouped(self.typescript_per_second)),
            ("commands rehearsed", grouped(self.rehearsed)),
            ("differences", grouped(self.differed)),
            ("longest pause at the switch", format!("{} ms", self.switch.gap_ms)),
            ("longest pause at the revert", format!("{} ms", self.revert.gap_ms)),
        ];
        let lines = rows.map(|(name, value)| format!("{name:<28}{value:>10}\n"));
        format!("{}\n{verdict}", lines.concat())
    }
}
