//! Version 2 requests a call while calls are paused, and is reverted to a version without the `then` command.
//!
//! This runs only once, because a delayed request to resume calls could release the call of a later round.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use client::Client;
use client::wire::Consistency;
use environment::Environment;
use host::NativeApplication;
use machine::Version;
use sdk::{Call, Command, Query, Refusal, Reply};
use server::samples::receiver::{self, Request};

use super::{Deployer, HOST};
use crate::oracles::watch::Finding;
use crate::workloads::context::{Context, ensure};

const APPLICATION: &str = "mailer";
const INVARIANT: &str = "a call is held while its handler is missing";
const PORT: u16 = 8080;
/// The time for which the call stays held, which is enough for a leader to send it by mistake.
const HOLD: Duration = Duration::from_secs(3);

pub(super) async fn run(context: &Context, client: &Client) -> Result<(), Finding> {
    let deployer = Deployer {
        context,
        client,
        application: APPLICATION,
        invariant: INVARIANT,
        manifest,
        skip_scan: false,
    };
    deployer.install().await;
    let arrival = listen(&context.environment).await?;
    context.retry(|| context.admin.pause_calls(None)).await;
    deployer.activate(2).await?;
    deployer.activate(1).await?;
    context.retry(|| context.admin.resume_calls(None)).await;
    context.environment.sleep(HOLD).await;
    let has_arrived = arrival.load(Ordering::Relaxed);
    // A delayed request may have activated version 2 again, which releases the call.
    let version = deployer.send("write").await?;
    ensure(!has_arrived || version == 2, INVARIANT, || {
        "the call was sent while version 1 was active".to_owned()
    })?;
    deployer.activate(2).await?;
    context.retry(|| require_result(context)).await;
    context.complete();
    Ok(())
}

pub(super) fn versions() -> impl Iterator<Item = NativeApplication> {
    (1..=2).map(|version| NativeApplication::new(APPLICATION, Version(version), Mailer { version }))
}

async fn require_result(context: &Context) -> anyhow::Result<()> {
    // A delayed request may have paused calls again.
    context.admin.resume_calls(None).await?;
    let reply = context
        .admin
        .query(APPLICATION, "done", "null", Consistency::Linearizable)
        .await?;
    let is_done: bool = serde_json::from_slice(&reply.answer)?;
    anyhow::ensure!(is_done, "the held call has no result");
    Ok(())
}

/// Returns the endpoints of a node.
#[must_use]
pub fn endpoints(environment: &Environment) -> node::calls::Endpoints {
    let address = HOST.address(PORT);
    let file = format!("[mail]\nurl = 'http://{address}'\napplications = ['{APPLICATION}']\ntimeout_ms = 2000");
    server::calls::parse(&file, Path::new("/"), environment).expect("the endpoints are valid")
}

/// Starts the receiver, and returns a flag that its first request sets.
async fn listen(environment: &Environment) -> Result<Arc<AtomicBool>, Finding> {
    let listener = environment.network.bind(&HOST.address(PORT).to_string()).await;
    let listener = listener.map_err(|error| ("set-up", error.to_string()))?;
    let arrival = Arc::new(AtomicBool::new(false));
    let shared = arrival.clone();
    let respond = move |request: Request| {
        shared.store(true, Ordering::Relaxed);
        std::future::ready(Some(receiver::response(200, &[], &request.body)))
    };
    environment.spawn("receiver", receiver::serve(environment.clone(), listener, respond));
    Ok(arrival)
}

fn manifest(version: u32) -> String {
    let handler = if version == 2 {
        "{ name = 'sent', internal = true }"
    } else {
        ""
    };
    format!(
        "endpoints = ['mail']
        commands = [{{ name = 'write' }}, {handler}]
        queries = [{{ name = 'done' }}]
        tables = [{{ name = 'model' }}]"
    )
}

struct Mailer {
    version: u32,
}

impl sdk::Application for Mailer {
    fn apply(&self, context: &mut sdk::Context<'_>, command: Command<'_>) -> Result<Reply, Refusal> {
        if command.name == "sent" {
            context.table("model").put("done", &true)?;
        } else if self.version == 2 && context.table::<bool>("model").get("done")?.is_none() {
            context.table("model").put("done", &false)?;
            context.call(
                "mail",
                Call::post("mail", "/").json("hello")?.then("sent", &self.version)?,
            )?;
        }
        Reply::json(&self.version)
    }

    fn query(&self, context: &mut sdk::Context<'_>, _: Query<'_>) -> Result<Reply, Refusal> {
        Reply::json(&context.table::<bool>("model").get("done")?.unwrap_or(false))
    }
}
