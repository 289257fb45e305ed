//! Two versions share a shape, and each writes a row with only the field that its own schema declares.

use client::Client;
use client::wire::{MigrationPlan, MigrationRow, MigrationRows, MigrationTableSpec};
use host::NativeApplication;
use machine::{Feature, Version};
use sdk::{Command, Refusal, Reply};
use serde_json::{Value, json};

use super::Deployer;
use crate::oracles::watch::Finding;
use crate::workloads::context::{Context, stop_migrations};

const APPLICATION: &str = "profiles";
const INVARIANT: &str = "a write preserves undeclared fields";
/// The key of a row that an import replaces while version 1 is active.
const IMPORTED: &str = "imported";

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
        if version == 1 && context.has(Feature::ImportedFields).await {
            context.retry(|| import(context)).await;
        }
    }
    context.complete();
    Ok(())
}

/// Replaces the row that only version 2 writes.
async fn import(context: &Context) -> Result<(), client::Error> {
    stop_migrations(&context.admin, APPLICATION).await?;
    let mut plan = MigrationPlan::new(Vec::<String>::new(), APPLICATION);
    plan.tables = vec![MigrationTableSpec {
        from: "rows".into(),
        to: None,
        program: None,
        undo: None,
        command: None,
    }];
    let id = context.admin.start_migration(&plan).await?.change;
    let rows = MigrationRows {
        table: "rows".into(),
        rows: vec![MigrationRow {
            key: IMPORTED.into(),
            document: Some("{}".into()),
        }],
        all: true,
    };
    context.admin.send_rows(id, &rows).await.map(drop)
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
        let count = expected.unwrap_or(0) + 1;
        for key in ["row"].into_iter().chain((self.version == 2).then_some(IMPORTED)) {
            let row = context.table::<Value>("rows").get(key)?.unwrap_or_default();
            if row[&field].as_u64() != expected {
                let observed = json!({"key": key, "row": row, "field": field, "expected": expected});
                return Err(Refusal::json(&observed));
            }
            context.table("rows").put(key, &json!({&field: count}))?;
        }
        context.table("model").put(&field, &count)?;
        Reply::json(&self.version)
    }
}
