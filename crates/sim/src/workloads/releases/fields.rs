//! Two versions share a shape, and each writes a row with only the field that its own schema declares.

use client::Client;
use host::NativeApplication;
use machine::Version;
use sdk::{Command, Refusal, Reply};
use serde_json::{Value, json};

use super::Deployer;
use crate::oracles::watch::Finding;
use crate::workloads::context::Context;

const APPLICATION: &str = "profiles";
const INVARIANT: &str = "a write preserves undeclared fields";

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
    for version in [2, 1, 2, 1] {
        deployer.activate(version).await?;
    }
    context.complete();
    Ok(())
}

pub(super) fn versions() -> impl Iterator<Item = NativeApplication> {
    (1..=2).map(|version| NativeApplication::new(APPLICATION, Version(version), Profiles { version }))
}

fn manifest(version: u32) -> String {
    format!(
        "commands = [{{ name = 'write' }}]
        tables = [
            {{ name = 'rows', schema = {{ type = 'object', properties = {{ count{version} = {{}} }} }} }},
            {{ name = 'model' }},
        ]"
    )
}

struct Profiles {
    version: u32,
}

impl sdk::Application for Profiles {
    fn apply(&self, context: &mut sdk::Context<'_>, _: Command<'_>) -> Result<Reply, Refusal> {
        let field = format!("count{}", self.version);
        let expected = context.table::<u64>("model").get(&field)?;
        let row = context.table::<Value>("rows").get("row")?.unwrap_or_default();
        if row[&field].as_u64() != expected {
            return Err(Refusal::json(
                &json!({"row": row, "field": field, "expected": expected}),
            ));
        }
        let count = expected.unwrap_or(0) + 1;
        context.table("model").put(&field, &count)?;
        context.table("rows").put("row", &json!({field: count}))?;
        Reply::json(&self.version)
    }
}
