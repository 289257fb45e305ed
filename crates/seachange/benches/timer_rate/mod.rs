//! The rate of timers and row expiries on three nodes in this process, compared with the rate of commands in the same run.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use anyhow::ensure;
use client::wire::{CommandOutcome, Manifest};
use client::{Admin, Client, Options};
use environment::Environment;
use futures::{StreamExt, TryStreamExt};
use sdk::{Application, Command, Context, Refusal, Reply};
use seachange::commands::apps::package::{Package, PackagedCode, PlanOptions};
use seachange::{NativeApplication, Running, Server, Version};

/// The number of commands, timers or expiries in one measurement.
const COUNT: u64 = if cfg!(debug_assertions) { 10_000 } else { 200_000 };
/// The number of timers or expiries that one command schedules.
const PER_COMMAND: u64 = 1000;
/// The time for scheduling them, after which all become due together.
const SET_UP_MS: u64 = 8000;
const IN_FLIGHT: usize = 256;
/// The application with the backlog, and the one that shares the cluster with it.
const APPLICATIONS: [&str; 2] = ["busy", "quiet"];
const MANIFEST: &str = r#"
version = 1
commands = [{ name = "write" }, { name = "timers" }, { name = "expiries" }, { name = "stamp" }]
tables = [{ name = "rows" }]
"#;

/// A timer does the same work as the command `write`: it writes one new row.
struct Rows;

impl Application for Rows {
    fn apply(&self, context: &mut Context<'_>, command: Command<'_>) -> Result<Reply, Refusal> {
        let (first, at_ms): (u64, u64) = command.json()?;
        let now = context.time_ms();
        match command.name {
            "write" => context.table("rows").put(first.to_string(), &now)?,
            "stamp" => context.schedule("stamp", at_ms, "write", &(first, 0))?,
            "timers" => (first..first + PER_COMMAND)
                .try_for_each(|key| context.schedule(key.to_string(), at_ms, "write", &(key, 0)))?,
            "expiries" => (first..first + PER_COMMAND)
                .try_for_each(|key| context.table("rows").put_until(key.to_string(), &now, at_ms))?,
            _ => return Err(command.unknown()),
        }
        Ok(Reply::empty())
    }
}

/// Runs the benchmark and prints its results.
pub fn run() -> anyhow::Result<()> {
    let directory = tempfile::tempdir()?;
    tokio::runtime::Runtime::new()?.block_on(async {
        let mut nodes: Vec<Running> = Vec::new();
        for name in ["a", "b", "c"] {
            let mut builder = Server::builder().name(name).data(directory.path().join(name));
            for application in APPLICATIONS {
                builder = builder.application(NativeApplication::new(application, Version(1), Rows));
            }
            if let Some(first) = nodes.first() {
                builder = builder.join(first.peer_address().to_string());
            }
            nodes.push(builder.http("127.0.0.1:0").peer("127.0.0.1:0").start().await?);
        }
        let measured = measure(nodes[0].http_address().to_string()).await;
        for node in nodes {
            node.shutdown().await;
        }
        measured
    })
}

async fn measure(address: String) -> anyhow::Result<()> {
    let bench = Bench::connect(address).await?;
    let start = Instant::now();
    let writes = futures::stream::iter(0..COUNT).map(|key| bench.send("busy", "write", key, 0));
    writes.buffer_unordered(IN_FLIGHT).try_collect::<()>().await?;
    let commands = COUNT as f64 / start.elapsed().as_secs_f64();
    println!("commands: {commands:.0} per second, with {IN_FLIGHT} in flight");
    for (kind, first) in [("timers", COUNT), ("expiries", 2 * COUNT)] {
        let due_ms = bench.environment.clock.wall_ms() + SET_UP_MS;
        for first in (first..first + COUNT).step_by(PER_COMMAND as usize) {
            bench.send("busy", kind, first, due_ms).await?;
        }
        bench.send("quiet", "stamp", first, due_ms + 1).await?;
        let left_ms = due_ms.checked_sub(bench.environment.clock.wall_ms());
        let left_ms = left_ms.ok_or_else(|| anyhow::anyhow!("scheduling took more than {SET_UP_MS} ms"))?;
        bench.environment.sleep(Duration::from_millis(left_ms)).await;
        let is_drained = AtomicBool::new(false);
        let (seconds, latencies) = futures::try_join!(bench.drain(&is_drained), bench.latencies(&is_drained))?;
        let rate = COUNT as f64 / seconds;
        println!(
            "{kind}: {rate:.0} per second, {:.2} times the rate of commands",
            rate / commands
        );
        let (median, max) = (latencies[latencies.len() / 2], latencies[latencies.len() - 1]);
        println!("  latency of commands meanwhile: median {median:.1?}, maximum {max:.1?}");
        let delay_ms = bench.written_ms(first).await?.saturating_sub(due_ms + 1);
        println!("  delay of another application's timer: {delay_ms} ms");
    }
    Ok(())
}

struct Bench {
    environment: Environment,
    admin: Admin,
    client: Client,
}

impl Bench {
    /// Waits for three voters, and installs the applications.
    async fn connect(address: String) -> anyhow::Result<Bench> {
        let environment = environment::real::environment();
        let admin = Admin::new(environment.clone(), Options::new([&address]))?;
        while admin.status().await?.members.iter().filter(|it| it.voter).count() < 3 {
            environment.sleep(Duration::from_millis(50)).await;
        }
        for application in APPLICATIONS {
            let package = Package::new(
                Manifest::from_toml(&format!("application = {application:?}{MANIFEST}"))?,
                PackagedCode::Native,
            );
            let mut watch = admin.watch_change(package.plan(&admin, &PlanOptions::FINALIZE).await?);
            while watch.next().await?.is_some() {}
        }
        let options = Options {
            in_flight_max: IN_FLIGHT,
            ..Options::new([address])
        };
        let client = Client::connect(environment.clone(), options)?;
        Ok(Bench {
            environment,
            admin,
            client,
        })
    }

    async fn send(&self, application: &str, command: &str, key: u64, at_ms: u64) -> anyhow::Result<()> {
        let reply = self
            .client
            .submit(application, command, 1, format!("[{key},{at_ms}]"))
            .await?;
        ensure!(reply.outcome == CommandOutcome::Applied, "{reply:?}");
        Ok(())
    }

    /// Returns the seconds until the backlog is empty.
    async fn drain(&self, is_drained: &AtomicBool) -> anyhow::Result<f64> {
        let start = Instant::now();
        loop {
            self.environment.sleep(Duration::from_millis(10)).await;
            if self.admin.status_details().await?.timer_backlog.due == 0 {
                is_drained.store(true, Ordering::Relaxed);
                return Ok(start.elapsed().as_secs_f64());
            }
        }
    }

    /// Sends one command at a time until the backlog is empty. Returns their latencies in ascending order.
    async fn latencies(&self, is_drained: &AtomicBool) -> anyhow::Result<Vec<Duration>> {
        let mut latencies = Vec::new();
        while latencies.is_empty() || !is_drained.load(Ordering::Relaxed) {
            let start = Instant::now();
            self.send("quiet", "write", 0, 0).await?;
            latencies.push(start.elapsed());
        }
        latencies.sort_unstable();
        Ok(latencies)
    }

    /// Returns the log time at which the quiet application wrote a row.
    async fn written_ms(&self, key: u64) -> anyhow::Result<u64> {
        let path = format!("/v1/apps/quiet/tables/rows/rows/{key}");
        let row: serde_json::Value = self.admin.http().get_json(&path).await?;
        row["document"]
            .as_u64()
            .ok_or_else(|| anyhow::anyhow!("unexpected row {row}"))
    }
}
