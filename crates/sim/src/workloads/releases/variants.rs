//! Version 2 stores a field that version 1 declares only for a variant that the row does not have.

use client::Client;
use host::NativeApplication;
use machine::{Feature, Version};
use sdk::{Command, Refusal, Reply};
use serde_json::{Value, json};

use super::Deployer;
use crate::oracles::watch::Finding;
use crate::workloads::context::Context;

const APPLICATION: &str = "payments";
const INVARIANT: &str = "a write preserves the fields of other variants";

pub(super) async fn run(context: &Context, client: &Client) -> Result<(), Finding> {
    if !context.has(Feature::VariantFields).await {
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
    for version in [2, 1, 2, 1] {
        deployer.activate(version).await?;
    }
    Ok(())
}

pub(super) fn versions() -> impl Iterator<Item = NativeApplication> {
    (1..=2).map(|version| NativeApplication::new(APPLICATION, Version(version), Payments { version }))
}

fn manifest(version: u32) -> String {
    let object =
        |properties: &str| format!("{{ type = 'object', required = ['tag'], properties = {{ {properties} }} }}");
    let schema = if version == 1 {
        let (first, second) = (object("tag = { const = 1 }, count = {}"), object("tag = { const = 2 }"));
        format!("{{ oneOf = [{first}, {second}] }}")
    } else {
        object("tag = { enum = [1, 2] }, count = {}")
    };
    format!(
        "commands = [{{ name = 'write' }}]
        tables = [{{ name = 'rows', schema = {schema} }}, {{ name = 'model' }}]"
    )
}

struct Payments {
    version: u32,
}

impl sdk::Application for Payments {
    fn apply(&self, context: &mut sdk::Context<'_>, _: Command<'_>) -> Result<Reply, Refusal> {
        let mut written = json!({"tag": 2});
        if self.version == 2 {
            let expected = context.table::<u64>("model").get("count")?;
            let row = context.table::<Value>("rows").get("row")?.unwrap_or_default();
            if row["count"].as_u64() != expected {
                return Err(Refusal::json(&json!({"row": row, "expected": expected})));
            }
            let count = expected.unwrap_or(0) + 1;
            context.table("model").put("count", &count)?;
            written["count"] = json!(count);
        }
        context.table("rows").put("row", &written)?;
        Reply::json(&self.version)
    }
}
