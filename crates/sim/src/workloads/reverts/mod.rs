//! A client writes and deletes rows while it upgrades, reverts and finalizes an application with lossy conversions.
//!
//! The application stores the model in a table that is never converted, and updates it in the same command as the rows.
//! The check is therefore exact even if a request is delayed or repeated, or its outcome is unknown.

pub(super) mod application;
pub(super) mod model;

use anyhow::Context as _;
use client::wire::{CommandOutcome, Stage};
use client::{Admin, Client};
use serde_json::json;
use server::operator::package::PlanOptions;

pub(super) use self::application::versions;
use self::application::{APPLICATION, Batch, VERSION_MAX, number, package};
use self::model::{Operation, State};
use super::context::{Context, ensure};
use crate::oracles::watch::Finding;

/// The number of distinct keys. There are few, so that both versions often write the same row.
const KEYS: u64 = 8;
/// The number of commands between two steps of a change.
const COMMANDS: usize = 3;
const OPERATIONS_PER_COMMAND: usize = 6;

const READS_BACK: &str = "each version reads back what it wrote";

/// The way in which a change ends.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Ending {
    Revert,
    Trap,
    Finalize,
}

pub(super) async fn run(context: &Context) -> Result<(), Finding> {
    context.retry(|| install(&context.admin)).await;
    let client = context.connect()?;
    write(context, &client).await?;
    let (mut version, mut change, mut is_first) = (2, 0, true);
    for ending in [Ending::Revert, Ending::Trap, Ending::Finalize].into_iter().cycle() {
        if context.should_stop() {
            break;
        }
        // The last version is always reverted, so that another upgrade remains possible.
        if ending == Ending::Finalize && version == VERSION_MAX {
            continue;
        }
        change = upgrade(context, &client, version, change).await?;
        write(context, &client).await?;
        // The first round always has a replacement, so that short scenarios include one.
        if std::mem::take(&mut is_first) || context.below(3) == 0 {
            while !context.retry(|| replace(&context.admin, version, change)).await {
                submit(context, &client).await?;
                context.pause().await;
            }
            submit(context, &client).await?;
        }
        let stage = context.retry(|| end(context, &client, change, version, ending)).await;
        version += u16::from(stage == Stage::Finalized);
        write(context, &client).await?;
        context.complete();
    }
    Ok(())
}

/// Succeeds once the application is active; until then, plans its installation.
async fn install(admin: &Admin) -> anyhow::Result<()> {
    if admin.app(APPLICATION).await.is_ok_and(|app| app.in_force.is_some()) {
        return Ok(());
    }
    let change = package(1, false)?.plan(admin, &PlanOptions::FINALIZE).await?;
    anyhow::bail!("change {change} has not switched yet")
}

/// Upgrades to `version`, and continues to write while the rows are moved. Returns the id of the change.
async fn upgrade(context: &Context, client: &Client, version: u16, previous: u64) -> Result<u64, Finding> {
    loop {
        if let Some(change) = context.retry(|| plan(&context.admin, version, previous)).await {
            return Ok(change);
        }
        submit(context, client).await?;
        context.pause().await;
    }
}

/// Plans an upgrade unless a change after `previous` is open. Returns the id of that change once it has switched.
pub(super) async fn plan(admin: &Admin, version: u16, previous: u64) -> anyhow::Result<Option<u64>> {
    let mut changes = admin.changes().await?.changes;
    changes.retain(|it| it.application == APPLICATION && it.id > previous && !it.finalize && !it.stage.is_final());
    if let Some(change) = changes.pop() {
        return Ok((change.stage == Stage::Switched).then_some(change.id));
    }
    package(version, false)?.plan(admin, &PlanOptions::default()).await?;
    Ok(None)
}

/// Plans the fix of an open change's version, unless that is in progress. Returns whether the fix has replaced the
/// version, or the change has ended.
async fn replace(admin: &Admin, version: u16, open: u64) -> anyhow::Result<bool> {
    let mut changes = admin.changes().await?.changes;
    changes.retain(|it| it.application == APPLICATION && !it.stage.is_final());
    if !changes
        .iter()
        .any(|it| it.id == open && it.to == number(version, false))
    {
        return Ok(true);
    }
    if changes.len() == 1 {
        let options = PlanOptions {
            replace: true,
            ..PlanOptions::default()
        };
        package(version, true)?.plan(admin, &options).await?;
    }
    Ok(false)
}

/// Tries to end a change, and returns its final stage. That can differ from `ending` if an earlier trap was delayed.
async fn end(context: &Context, client: &Client, change: u64, version: u16, ending: Ending) -> anyhow::Result<Stage> {
    let result = match ending {
        Ending::Revert => context.admin.revert(change, None).await.map(drop),
        Ending::Finalize => context.admin.finalize(change, None).await.map(drop),
        Ending::Trap => {
            let payload = draw_batch(context, Some(version));
            client.submit(APPLICATION, "write", 1, payload).await.map(drop)
        }
    };
    let changes = context.admin.changes().await?.changes;
    let ended = changes.iter().find(|it| it.id == change && it.stage.is_final());
    let ended = ended.with_context(|| format!("change {change} has not ended: {result:?}"))?;
    Ok(ended.stage)
}

async fn write(context: &Context, client: &Client) -> Result<(), Finding> {
    for _ in 0..COMMANDS {
        // Commands without a pause can reach rows before the background conversion does.
        if context.below(3) == 0 {
            context.pause().await;
        }
        submit(context, client).await?;
    }
    Ok(())
}

/// Sends random operations. The application refuses them if a table differs from the model.
async fn submit(context: &Context, client: &Client) -> Result<(), Finding> {
    let send = || client.submit(APPLICATION, "write", 1, draw_batch(context, None));
    let reply = context.retry(send).await;
    ensure(reply.outcome == CommandOutcome::Applied, READS_BACK, || {
        format!("entry {}: {}", reply.index, String::from_utf8_lossy(&reply.reply))
    })
}

fn draw_batch(context: &Context, traps_in: Option<u16>) -> String {
    let draw = |_| {
        let operation = match context.below(6) {
            0 => Operation::Delete,
            1 => Operation::Increment,
            2 | 3 => Operation::SetDetail(1 + context.below(1000)),
            _ => Operation::SetState(context.pick(&[State::Open, State::Held, State::Closed])),
        };
        (context.below(KEYS).to_string(), operation)
    };
    let mut operations = Vec::new();
    for (key, operation) in (0..OPERATIONS_PER_COMMAND).map(draw) {
        // Only a copy of each ticket expires, so that the original lives through several changes.
        let copy = format!("expiring{key}");
        operations.extend([(key, operation), (copy.clone(), operation)]);
        if let Operation::SetDetail(detail) = operation {
            operations.push((copy, Operation::ExpireAfter(3 * detail)));
        }
    }
    let batch = Batch { operations, traps_in };
    let payload = json!(batch).to_string();
    tracing::debug!("reverts: {payload}");
    payload
}
