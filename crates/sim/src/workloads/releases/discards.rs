//! An upgrade that is finalized at its switch runs a step that drops a field. The report must count each value once.

use client::Client;
use host::NativeApplication;
use machine::{Feature, Version};
use sdk::{Command, Group, Query, Refusal, Reply};
use serde_json::{Value, json};

use super::Deployer;
use crate::oracles::watch::Finding;
use crate::workloads::context::{Context, ensure};

const APPLICATION: &str = "discards";
const INVARIANT: &str = "a step reports the values that it discards";
const ROWS: u64 = 40;

pub(super) async fn run(context: &Context, client: &Client) -> Result<(), Finding> {
    if !context.has(Feature::StepDiscards).await {
        return Ok(());
    }
    let deployer = Deployer {
        context,
        client,
        application: APPLICATION,
        invariant: INVARIANT,
        manifest,
        skip_scan: false,
    };
    deployer.install().await;
    deployer.activate(3).await?;
    let switched = context.retry(|| client.submit(APPLICATION, "write", 1, "null")).await;
    loop {
        let list = context.retry(|| context.admin.remainders(APPLICATION)).await;
        if list.index >= switched.index {
            let tables = list.discarded.into_iter().flat_map(|it| it.tables);
            let counts = Vec::from_iter(tables.map(|it| (it.examined, it.dropped, it.is_complete)));
            return ensure(counts == [(ROWS, ROWS, true)], INVARIANT, || format!("{counts:?}"));
        }
        context.pause().await;
    }
}

pub(super) fn versions() -> impl Iterator<Item = NativeApplication> {
    let versions = [1, 3].into_iter();
    versions.map(|version| NativeApplication::new(APPLICATION, Version(version), Discards { version }))
}

fn manifest(version: u32) -> String {
    let step = "steps = [{ name = 'trim', from = { rows = 'key' }, to = { rows = 'key' } }]";
    let step = if version == 1 { "" } else { step };
    format!("commands = [{{ name = 'write' }}]\ntables = [{{ name = 'rows' }}]\n{step}")
}

struct Discards {
    version: u32,
}

impl sdk::Application for Discards {
    fn apply(&self, context: &mut sdk::Context<'_>, _: Command<'_>) -> Result<Reply, Refusal> {
        let mut rows = context.table::<Value>("rows");
        if rows.get("0")?.is_none() {
            (0..ROWS).try_for_each(|id| rows.put(id.to_string().as_str(), &json!({"id": id, "note": "dropped"})))?;
        }
        Reply::json(&self.version)
    }

    fn query(&self, context: &mut sdk::Context<'_>, query: Query<'_>) -> Result<Reply, Refusal> {
        // Both directions keep only the id.
        Group::convert(context, query, |group| {
            let row: Value = group.row("rows")?.unwrap_or_default();
            group.put("rows", &group.id(), &json!({"id": row["id"]}))
        })
    }
}
