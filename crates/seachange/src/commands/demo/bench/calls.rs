//! Measures the rate of calls to a receiver on the loopback interface. Each call takes a command that requests it, an
//! HTTP request, and a command that stores its result.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use anyhow::{Context, ensure};
use client::wire::CommandOutcome;
use environment::channel::Semaphore;
use environment::{Environment, timeout};
use futures::future::try_join_all;
use serde::Serialize;

use crate::cli::connection::{admin_at, client_at};
use crate::cli::output;
use crate::commands::apps::package::{Package, PlanOptions};
use crate::commands::demo::local_cluster::LocalCluster;
use crate::commands::demo::{receiver, switched};

/// The number of concurrent commands.
const COMMANDS_IN_FLIGHT: usize = 256;
/// The number of calls that have not reached the receiver, at which the clients wait.
const BACKLOG_MAX: usize = 4096;
const POLL_INTERVAL: Duration = Duration::from_millis(10);
/// The time that the remaining calls have to end after the measurement.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(120);

/// The parameters of a benchmark run.
#[derive(Debug, Clone, Copy)]
pub struct Plan {
    pub nodes: usize,
    /// The maximum number of concurrent requests to the receiver.
    pub concurrency: u16,
    /// The time for which calls are requested.
    pub length: Duration,
}

/// The results of a benchmark run.
#[derive(Debug, Clone, Serialize)]
pub struct Report {
    /// Calls per second, from the first command until the last result is committed.
    pub per_second: u64,
    /// The number of calls.
    pub calls: u64,
    /// The number of requests that reached the receiver, including retries.
    pub requests: u64,
}

impl Report {
    /// Formats the results as human-readable text.
    #[must_use]
    pub fn text(&self) -> String {
        let [per_second, calls, requests] = [self.per_second, self.calls, self.requests].map(output::grouped);
        format!("{calls} calls, {requests} requests\n{per_second} calls per second")
    }
}

/// The receiver's view of the load.
struct Received {
    requests: AtomicU64,
    backlog: Semaphore,
}

/// Runs the benchmark on a temporary cluster.
///
/// # Errors
/// The cluster did not start, or a command or a call failed.
pub async fn run(plan: Plan, environment: &Environment) -> anyhow::Result<Report> {
    let listener = environment.network.bind("127.0.0.1:0").await?;
    let directory = tempfile::tempdir().context("cannot create a temporary directory")?;
    let (path, address, concurrency) = (
        directory.path().join("endpoints.toml"),
        listener.local_addr(),
        plan.concurrency,
    );
    let file = format!("[receiver]\nurl = 'http://{address}'\napplications = ['caller']\nconcurrency = {concurrency}");
    std::fs::write(&path, file).context("cannot write the endpoints file")?;
    let received = Arc::new(Received {
        requests: AtomicU64::new(0),
        backlog: Semaphore::new(BACKLOG_MAX),
    });
    let counter = received.clone();
    let respond = move |_| {
        counter.requests.fetch_add(1, Ordering::Relaxed);
        counter.backlog.add_permits(1);
        let response = receiver::response(200, &["content-type: application/json"], br#"{"paid":true}"#);
        std::future::ready(Some(response))
    };
    environment.spawn("receiver", receiver::serve(environment.clone(), listener, respond));

    let program = std::env::current_exe().context("cannot find the path of this program")?;
    output::progress(format!("starting {} nodes", plan.nodes));
    let flags = ["--endpoints-file", &path.display().to_string()];
    let cluster = LocalCluster::start_with(&program, plan.nodes, &flags, environment.clone()).await?;
    let addresses = cluster.addresses();
    let measurement = measure(plan.length, &addresses, &received, environment);
    let report = timeout(environment, plan.length + DRAIN_TIMEOUT, measurement).await;
    cluster.stop().await;
    report.ok().context("the calls did not end in time")?
}

async fn measure(
    length: Duration,
    addresses: &[String],
    received: &Received,
    environment: &Environment,
) -> anyhow::Result<Report> {
    let package = Package::embedded(
        include_str!("../../../../bundled/caller-wat/manifest.toml"),
        include_bytes!("../../../../bundled/caller-wat/caller.wasm"),
    )?;
    let (admin, client) = (admin_at(addresses, environment)?, client_at(addresses, environment)?);
    switched(&admin, package.plan(&admin, &PlanOptions::FINALIZE).await?, environment).await?;
    output::progress(format!("calling for {} s", length.as_secs()));
    let (start, calls) = (environment.clock.now(), AtomicU64::new(0));
    let request_calls = || async {
        while environment.clock.now() - start < length {
            received.backlog.acquire().await?.forget();
            let order = calls.fetch_add(1, Ordering::Relaxed);
            let call = format!(
                r#"["{order:012}",{{"endpoint":"receiver","path":"/charges","json":{{"order":{order}}},"then":"record"}}]"#
            );
            let reply = client.submit("caller", "call", 1, call).await?;
            ensure!(reply.outcome == CommandOutcome::Applied, "a command was refused");
        }
        anyhow::Ok(())
    };
    try_join_all((0..COMMANDS_IN_FLIGHT).map(|_| request_calls())).await?;
    while let Some(count) = admin.call_summary().await?.counts.pop() {
        ensure!(count.failed == 0, "{} calls failed", count.failed);
        environment.sleep(POLL_INTERVAL).await;
    }
    let calls = calls.load(Ordering::Relaxed);
    Ok(Report {
        per_second: output::per_second(calls, environment.clock.now() - start),
        calls,
        requests: received.requests.load(Ordering::Relaxed),
    })
}
