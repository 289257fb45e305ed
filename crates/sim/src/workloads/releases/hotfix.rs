//! Version 2 renames one table, splits one and converts one through a chain, and is reverted. Version 3 is a hotfix with
//! the old layout. Version 4 must run the moves again, although their `since` is below the active version.

use client::Client;
use host::NativeApplication;
use machine::Version;
use sdk::{Command, Migration, Refusal, Reply};
use serde_json::{Value, json};

use super::Deployer;
use crate::oracles::watch::Finding;
use crate::workloads::context::Context;

const APPLICATION: &str = "counters";
const INVARIANT: &str = "rows survive a hotfix and a chain";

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
    if deployer.send("write").await? < 3 {
        deployer.activate(2).await?;
        deployer.activate(3).await?;
    }
    deployer.activate(4).await?;
    deployer.activate(3).await?;
    context.complete();
    Ok(())
}

pub(super) fn versions() -> impl Iterator<Item = NativeApplication> {
    (1..=4).map(|version| NativeApplication::new(APPLICATION, Version(version), Counters { version }))
}

fn has_old_layout(version: u32) -> bool {
    matches!(version, 1 | 3)
}

fn manifest(version: u32) -> String {
    let layout = if has_old_layout(version) {
        "tables = [{ name = 'old' }, { name = 'whole' }, { name = 'chained' }, { name = 'model' }]"
    } else {
        "tables = [{ name = 'new' }, { name = 'whole' }, { name = 'part' },
            { name = 'chained', shape = 3, chain = [1, 2] }, { name = 'model' }]
        moves = [{ from = 'old', to = 'new', since = 2 }, { from = 'whole', to = 'part', fields = ['count'], since = 2 }]"
    };
    format!("commands = [{{ name = 'write' }}]\n{layout}")
}

struct Counters {
    version: u32,
}

impl sdk::Application for Counters {
    fn apply(&self, context: &mut sdk::Context<'_>, _: Command<'_>) -> Result<Reply, Refusal> {
        let places = if has_old_layout(self.version) {
            [("old", "count"), ("whole", "count"), ("chained", "count1")]
        } else {
            [("new", "count"), ("part", "count"), ("chained", "count3")]
        };
        let expected = context.table::<u64>("model").get("count")?;
        let count = expected.unwrap_or(0) + 1;
        for (table, field) in places {
            let row = context.table::<Value>(table).get("row")?;
            if row != expected.map(|it| json!({field: it})) {
                return Err(Refusal::json(
                    &json!({"table": table, "row": row, "expected": expected}),
                ));
            }
            context.table(table).put("row", &json!({field: count}))?;
        }
        context.table("model").put("count", &count)?;
        Reply::json(&self.version)
    }

    fn migrate(&self, row: Migration<'_>) -> Result<Vec<u8>, Refusal> {
        if row.from.abs_diff(row.to) != 1 {
            return Err(row.unknown());
        }
        let document: Value = row.json()?;
        let (from, to) = (format!("count{}", row.from), format!("count{}", row.to));
        sdk::to_json(&json!({to: document[&from]}))
    }
}
