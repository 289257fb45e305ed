//! One application's commands beside another application that repeats a long query, or sends endless commands.

use std::time::{Duration, Instant};

use client::HttpRequest;
use client::wire::Consistency;
use futures::future::{Either, select};

use super::comparison::{Figures, compare, on_cluster};
use super::{Arguments, CONNECTIONS, fill, ms, without_errors, writes};
use crate::load::{self, Measured, key, value};
use crate::systems::{Cluster, Connection, seachange};

const ACCOUNTS: u64 = 50_000;
const ENDLESS_COMMANDS: usize = 4096;
/// The time after which a command is no longer awaited.
const WAIT_MAX: Duration = Duration::from_secs(20);
const MANIFEST: &str = r#"
application = "spin"
version = 1
module = "spin.wasm"
commands = [{ name = "spin" }]
"#;
const MODULE: &str = r#"(module
    (memory (export "memory") 1)
    (func (export "abi_version") (result i32) (i32.const 1))
    (func (export "buffer") (param i32) (result i32) (i32.const 0))
    (func (export "apply") (export "query") (export "migrate") (param i32 i32) (result i64)
        (loop (br 0)) (unreachable)))"#;

pub async fn run(arguments: &Arguments) -> anyhow::Result<()> {
    let package = tempfile::tempdir_in(&arguments.place)?;
    std::fs::write(package.path().join("manifest.toml"), MANIFEST)?;
    std::fs::write(package.path().join("spin.wasm"), wat::parse_str(MODULE)?)?;
    compare(arguments, "A busy neighbour, one node", async |binary| {
        let programs = binary.programs(&arguments.application);
        on_cluster(arguments, &programs, 1, async |cluster| {
            for package in [&arguments.apps.join("ledger-1"), package.path()] {
                seachange::install(&programs, package, &cluster.addresses()[0])?;
            }
            fill::accounts(cluster, ACCOUNTS).await?;
            let connections = cluster.connect(CONNECTIONS, true).await?;
            let mut figures = beside_query(arguments, cluster, &connections).await?;
            let wait = beside_endless_commands(arguments, cluster, connections[0].clone()).await?;
            figures.add(
                "longest wait beside endless commands, s (at most 20)",
                wait.as_secs_f64(),
            );
            Ok(figures)
        })
        .await
    })
    .await
}

async fn beside_query(arguments: &Arguments, cluster: &Cluster, connections: &[Connection]) -> anyhow::Result<Figures> {
    let admin = seachange::admin(cluster.addresses())?;
    let measure = async |in_flight| {
        let measured = load::run(writes(in_flight), arguments.length(), connections, async || ()).await?;
        without_errors(&measured).map(|()| measured)
    };
    let repeat_query = async || -> anyhow::Result<Measured> {
        loop {
            admin.query("ledger", "total", "", Consistency::Linearizable).await?;
        }
    };
    let beside = async |in_flight| match select(Box::pin(measure(in_flight)), Box::pin(repeat_query())).await {
        Either::Left((result, _)) | Either::Right((result, _)) => result,
    };
    let mut figures = Figures::default();
    let (alone, busy) = (measure(64).await?.per_second, beside(64).await?.per_second);
    figures.add("writes per second alone, 64 in flight", alone);
    figures.add("beside `total`, percent", 100.0 * busy / alone);
    let (alone, busy) = (measure(1).await?.quantile(0.5), beside(1).await?.quantile(0.5));
    figures.add("added median latency beside `total`, ms", ms(busy) - ms(alone));
    Ok(figures)
}

async fn beside_endless_commands(
    arguments: &Arguments,
    cluster: &Cluster,
    mut connection: Connection,
) -> anyhow::Result<Duration> {
    let admin = seachange::admin(cluster.addresses())?;
    let lines = "{\"command\":\"spin\",\"payload\":{}}\n".repeat(ENDLESS_COMMANDS);
    let batch = HttpRequest::post("/v1/apps/spin/commands", lines).header("content-type", "application/x-ndjson");
    let flood = tokio::spawn(async move { admin.http().send(&batch).await });
    let (began, mut longest) = (Instant::now(), Duration::ZERO);
    while began.elapsed() < 2 * arguments.length() {
        let sent = Instant::now();
        let written = tokio::time::timeout(WAIT_MAX, connection.write(&key(0), value(100))).await;
        written.unwrap_or(Ok(()))?;
        longest = longest.max(sent.elapsed());
    }
    anyhow::ensure!(!flood.is_finished(), "the endless commands have ended early");
    flood.abort();
    Ok(longest)
}
