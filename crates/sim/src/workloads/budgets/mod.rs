//! Clients send batches in which some commands use their application's fuel budget, so that apply defers the others.

mod producer;

use client::HttpRequest;
use client::wire::Manifest;
use futures::future::{try_join, try_join_all};
use serde_json::{Value, json};
use server::operator::package::{Package, PackagedCode, PlanOptions};

use super::context::{Context, ensure};
use crate::oracles::watch::Finding;

const APPLICATION: &str = "spender";
const MANIFEST: &str = r#"
application = "spender"
version = 1
commands = [{ name = "run" }]
tables = [{ name = "last" }]
"#;
/// The payload is a JSON string of 12 digits: a flag, the batch's number and the command's. With the flag, the command
/// traps, which is charged as a whole call's fuel but takes no time. Otherwise, it replaces the payload that its batch has
/// stored, and replies with the previous one.
pub(super) const MODULE: &str = r#"(module
    (import "app_1" "get" (func $get (param i32 i32 i32 i32 i32 i32) (result i64)))
    (import "app_1" "put" (func $put (param i32 i32 i32 i32 i32 i32)))
    (memory (export "memory") 1)
    (data (i32.const 0) "last")
    (data (i32.const 16) "\00null")
    (func (export "abi_version") (result i32) (i32.const 1))
    (func (export "buffer") (param i32) (result i32) (i32.const 1024))
    (func (export "apply") (export "query") (export "migrate") (param i32 i32) (result i64) (local $read i64)
        (if (i32.eq (i32.load8_u (i32.const 1032)) (i32.const 49)) (then (unreachable)))
        (local.set $read (call $get (i32.const 0) (i32.const 4) (i32.const 1033) (i32.const 8) (i32.const 33) (i32.const 14)))
        (call $put (i32.const 0) (i32.const 4) (i32.const 1033) (i32.const 8) (i32.const 1031) (i32.const 14))
        (select (i64.const 0x1000000005) (i64.const 0x200000000f) (i64.lt_s (local.get $read) (i64.const 0)))))"#;
const CLIENTS: u64 = 2;
const COMMANDS_MAX: u64 = 60;
const IN_ORDER: &str = "a batch is applied once and in order";

pub(super) async fn run(context: &Context) -> Result<(), Finding> {
    context.retry(|| install(context)).await;
    let clients = try_join_all((0..CLIENTS).map(|client| send_batches(context, client)));
    try_join(clients, producer::run(context)).await.map(drop)
}

/// Succeeds once the application is active; until then, plans its installation.
async fn install(context: &Context) -> anyhow::Result<()> {
    if context
        .admin
        .app(APPLICATION)
        .await
        .is_ok_and(|app| app.in_force.is_some())
    {
        return Ok(());
    }
    let package = Package::new(
        Manifest::from_toml(MANIFEST)?,
        PackagedCode::Module(wat::parse_str(MODULE)?),
    );
    let change = package.plan(&context.admin, &PlanOptions::FINALIZE).await?;
    anyhow::bail!("change {change} has not switched yet")
}

async fn send_batches(context: &Context, client: u64) -> Result<(), Finding> {
    let mut batch = client;
    while !context.should_stop() {
        context.pause().await;
        batch += CLIENTS;
        // The cheap commands at the end lower the leader's estimate, so that the next batch surprises it.
        let count = 1 + context.below(COMMANDS_MAX);
        let traps = |position: u64| position < count / 2 && context.below(4) == 0;
        let payload = |position| format!("{}{batch:08}{position:03}", u8::from(traps(position)));
        let payloads: Vec<String> = (0..count).map(payload).collect();
        let line = |payload| format!("{}\n", json!({"command": "run", "payload": payload}));
        let body: String = payloads.iter().map(line).collect();
        let request = HttpRequest::post(format!("/v1/apps/{APPLICATION}/commands"), body);
        match context
            .send(&request.header("content-type", "application/x-ndjson"))
            .await
        {
            Ok(response) if response.status == 200 => check(context, &payloads, &response.body)?,
            Ok(response) => context.record_error(response.status),
            Err(error) => context.record_error(error),
        }
    }
    Ok(())
}

/// Checks that each applied command has directly followed the previous one of its batch that does not trap.
fn check(context: &Context, payloads: &[String], response: &[u8]) -> Result<(), Finding> {
    let lines = serde_json::Deserializer::from_slice(response).into_iter::<Value>();
    let mut previous = Value::Null;
    let mut applied = 0;
    for (payload, line) in payloads.iter().zip(lines.map_while(Result::ok)) {
        if line["outcome"] == "applied" {
            let observed = || format!("command {payload} followed {}, instead of {previous}", line["reply"]);
            ensure(line["reply"] == previous, IN_ORDER, observed)?;
            applied += 1;
        }
        if payload.starts_with('0') {
            previous = json!(payload);
        }
    }
    if applied > 1 {
        context.complete();
    }
    Ok(())
}
