//! A program for release 0.1.0 (commit 8014557). Frozen: do not edit.
//!
//! It parses its manifest, because 0.2.0 broke struct literals of `Manifest` and `TableSpec`.

use std::time::Duration;

use client::wire::{CodeSource, CommandOutcome, CommitRequest, Consistency, Manifest, PlanRequest, Stage};
use client::{Admin, Client, Error, Options};
use sdk::testing::MemoryHost;
use sdk::{Application, Command, Context, Migration, Query, Refusal, Reply, Row};
use seachange::{NativeApplication, Running, Server, ServerBuilder, Version};
use serde_json::json;

const MANIFEST: &str = r#"
application = "counter"
version = 1
commands = [{ name = "count" }]
queries = [{ name = "total" }]
tables = [{ name = "counters" }]
streams = [{ name = "counter.counted" }]
"#;

struct Counter;
sdk::export!(Counter);

impl Application for Counter {
    fn apply(&self, context: &mut Context<'_>, command: Command<'_>) -> Result<Reply, Refusal> {
        let name: String = match command {
            Command {
                name: "count",
                version: 1,
                payload: _,
            } => command.json()?,
            _ => return Err(command.unknown()),
        };
        if name.is_empty() {
            return Err(Refusal::coded("empty_name", "the name is empty"));
        }
        let mut counters = context.table::<u64>("counters");
        let count = counters.get(&name)?.unwrap_or(0) + 1;
        counters.put(&name, &count)?;
        let event = json!({"count": count, "time_ms": context.time_ms(), "index": context.index()});
        context.emit("counter.counted", &name, &event)?;
        Reply::json(&count)
    }

    fn query(&self, context: &mut Context<'_>, _: Query<'_>) -> Result<Reply, Refusal> {
        let rows = context.table::<u64>("counters").scan().prefix("s").limit(10).rows()?;
        Reply::json(&rows.into_iter().map(|Row { key: _, document }| document).sum::<u64>())
    }

    fn migrate(&self, row: Migration<'_>) -> Result<Vec<u8>, Refusal> {
        sdk::to_json(&row.json::<u64>()?)
    }
}

pub fn main() -> anyhow::Result<()> {
    let mut host = MemoryHost::new(&["counters"], &["counter.counted"]);
    assert_eq!(host.apply(&Counter, "count", "sheep"), Ok(json!(1)));
    assert_eq!(host.document::<u64>("counters", "sheep"), Some(1));
    assert_eq!(host.events()[0].stream, "counter.counted");

    let data = std::env::temp_dir().join(format!("seachange-api-0.1.0-{}", std::process::id()));
    let builder: ServerBuilder = Server::builder()
        .name("a")
        .data(&data)
        .http("127.0.0.1:0")
        .peer("127.0.0.1:0")
        .application(NativeApplication::new("counter", Version(1), Counter));
    tokio::runtime::Runtime::new()?.block_on(async {
        let server: Running = builder.start().await?;
        use_server(server.http_address().to_string()).await?;
        server.shutdown().await;
        Ok(std::fs::remove_dir_all(&data)?)
    })
}

async fn use_server(address: String) -> anyhow::Result<()> {
    let environment: environment::Environment = environment::real::environment();
    let options = Options::new([address])
        .named("sample")
        .deadline(Duration::from_secs(60));
    let admin = Admin::new(environment.clone(), options.clone())?;
    let plan = PlanRequest {
        manifest: Manifest::from_toml(MANIFEST)?,
        code: CodeSource::Native,
        finalize: true,
        confirm_within_ms: None,
        revert_on_trap: None,
        refusals_max: None,
        allow_breaking: None,
        rehearse: None,
        verify_data: false,
    };
    let change = admin.plan_change(&plan).await?.change;
    let mut watch = admin.watch_change(change);
    while watch.next().await?.is_some() {}
    assert_eq!(admin.change(change).await?.stage, Stage::Finalized);

    let client = Client::connect(environment, options)?;
    let reply = client.submit("counter", "count", 1, r#""sheep""#).await?;
    assert_eq!((reply.outcome, &reply.reply[..]), (CommandOutcome::Applied, &b"1"[..]));
    let empty = client::Command {
        name: "count".into(),
        version: 1,
        payload: r#""""#.into(),
    };
    let refused = client.submit_all("counter", vec![empty]).await.remove(0)?;
    assert_eq!(refused.outcome, CommandOutcome::Refused);
    let error = client.submit("missing", "count", 1, "").await.unwrap_err();
    assert!(!error.is_outcome_unknown());
    match error {
        Error::Problem(problem) => assert_eq!(problem.code, client::wire::Code::UnknownApplication),
        Error::OutcomeUnknown(_) | Error::Unavailable(_) | Error::Unreadable { .. } | Error::Invalid(_) => {
            return Err(error.into());
        }
    }

    let consistency = Consistency::Linearizable;
    let (_, document) = client.get("counter", "counters", "sheep", consistency).await?;
    assert_eq!(document.as_deref(), Some(&b"1"[..]));
    assert_eq!(admin.query("counter", "total", "{}", consistency).await?.answer, "1");
    let event = admin.events("counter.counted", 0, false).next().await?;
    assert_eq!(event.and_then(|event| event.key).as_deref(), Some(&b"sheep"[..]));
    let commit = CommitRequest {
        offset: 1,
        expected: None,
        reset: false,
    };
    admin.commit_consumer("counter.counted", "reader", &commit).await?;
    assert!(admin.status().await?.applied >= reply.index);
    Ok(())
}
