//! A client creates backlogs of timers and row expiries that become due together. The timers check which rows they can read.

use client::Admin;
use client::wire::{Consistency, Manifest};
use host::NativeApplication;
use machine::Version;
use machine::limits::TIMERS_OF_ENTRY_MAX;
use sdk::{Command, Query, Refusal, Reply};
use serde::{Deserialize, Serialize};
use server::operator::package::{Package, PackagedCode, PlanOptions};

use super::context::{Context, ensure};
use crate::oracles::watch::Finding;

const APPLICATION: &str = "leases";
const MANIFEST: &str = r#"
application = "leases"
version = 1
commands = [{ name = "fill" }, { name = "probe" }]
queries = [{ name = "report" }]
tables = [{ name = "leases" }, { name = "reports" }]
"#;
/// The number of timers in one backlog, and also the number of rows. Processing either takes two log entries.
const BACKLOG: u64 = TIMERS_OF_ENTRY_MAX as u64 + 6;
const DELAY_MS_MAX: u64 = 1500;

const NEVER_READ: &str = "expired rows are never read";
const SEEN_BY_TIMER: &str = "a timer sees rows that expire at its time";
const IN_ORDER: &str = "a backlog runs once and in order";

pub(super) async fn run(context: &Context) -> Result<(), Finding> {
    context.retry(|| install(&context.admin)).await;
    let client = context.connect()?;
    while !context.should_stop() {
        let delay_ms = context.below(DELAY_MS_MAX);
        let reply = client.submit(APPLICATION, "fill", 1, delay_ms.to_string()).await;
        if let Err(error) = &reply {
            context.record_error(error);
        }
        // A timer that never runs keeps this loop running, which the run reports as a liveness failure.
        loop {
            context.pause().await;
            let report = context.retry(|| report(&context.admin)).await;
            ensure(report.expired_reads == 0, NEVER_READ, || format!("{report:?}"))?;
            ensure(report.missed_reads == 0, SEEN_BY_TIMER, || format!("{report:?}"))?;
            ensure(report.out_of_order == 0, IN_ORDER, || format!("{report:?}"))?;
            if report.ran == report.scheduled {
                break;
            }
        }
        if reply.is_ok() {
            context.complete();
        }
    }
    Ok(())
}

/// Succeeds once the application is active; until then, plans its installation.
async fn install(admin: &Admin) -> anyhow::Result<()> {
    if admin.app(APPLICATION).await.is_ok_and(|app| app.in_force.is_some()) {
        return Ok(());
    }
    let package = Package::new(Manifest::from_toml(MANIFEST)?, PackagedCode::Native);
    let change = package.plan(admin, &PlanOptions::FINALIZE).await?;
    anyhow::bail!("change {change} has not switched yet")
}

async fn report(admin: &Admin) -> anyhow::Result<Report> {
    let reply = admin
        .query(APPLICATION, "report", "null", Consistency::Linearizable)
        .await?;
    Ok(serde_json::from_slice(&reply.answer)?)
}

/// The application's totals.
#[derive(Debug, Default, Serialize, Deserialize)]
struct Report {
    scheduled: u64,
    ran: u64,
    /// The due time of the last backlog. The next backlog is never due earlier, so timers run in the order of their
    /// numbers.
    due_ms: u64,
    out_of_order: u64,
    expired_reads: u64,
    missed_reads: u64,
}

/// Returns the application that every simulated node links for this workload.
pub(super) fn application() -> NativeApplication {
    NativeApplication::new(APPLICATION, Version(1), Leases)
}

struct Leases;

impl sdk::Application for Leases {
    fn apply(&self, context: &mut sdk::Context<'_>, command: Command<'_>) -> Result<Reply, Refusal> {
        let mut report = load_report(context)?;
        let argument: u64 = command.json()?;
        match command.name {
            "fill" => {
                report.due_ms = report.due_ms.max(context.time_ms() + argument + 1);
                let expires_ms = report.due_ms - u64::from(expires_first(report.scheduled));
                for number in report.scheduled..report.scheduled + BACKLOG {
                    context
                        .table("leases")
                        .put_until(key(number), &expires_ms, expires_ms)?;
                    context.schedule(key(number), report.due_ms, "probe", &number)?;
                }
                report.scheduled += BACKLOG;
            }
            "probe" => {
                report.out_of_order += u64::from(argument != report.ran);
                report.ran += 1;
                // The first row of a backlog is deleted first, and the last row last.
                let (first, mut leases) = (argument - argument % BACKLOG, context.table::<u64>("leases"));
                if expires_first(argument) {
                    report.expired_reads += u64::from(leases.contains(key(first + BACKLOG - 1)));
                } else {
                    report.missed_reads += u64::from(!leases.contains(key(first)));
                }
            }
            _ => return Err(command.unknown()),
        }
        context.table("reports").put("total", &report)?;
        Ok(Reply::empty())
    }

    fn query(&self, context: &mut sdk::Context<'_>, _: Query<'_>) -> Result<Reply, Refusal> {
        let (now, mut report) = (context.time_ms(), load_report(context)?);
        let leases = context.table::<u64>("leases").scan().rows()?;
        report.expired_reads += leases.iter().filter(|lease| lease.document <= now).count() as u64;
        Reply::json(&report)
    }
}

fn load_report(context: &mut sdk::Context<'_>) -> Result<Report, Refusal> {
    Ok(context.table::<Report>("reports").get("total")?.unwrap_or_default())
}

/// Returns whether the rows of a backlog expire just before its timers are due. Backlogs alternate between this case
/// and one in which the two times are equal.
fn expires_first(number: u64) -> bool {
    (number / BACKLOG).is_multiple_of(2)
}

fn key(number: u64) -> String {
    format!("{number:08}")
}
