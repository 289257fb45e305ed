//! Version 1 writes a row that version 2 cannot convert. The upgrade must wait until that row is deleted.

use client::Client;
use host::NativeApplication;
use machine::Version;
use sdk::{Command, Migration, Refusal, Reply};
use serde_json::{Value, json};

use super::Deployer;
use crate::oracles::watch::Finding;
use crate::workloads::context::Context;

const APPLICATION: &str = "checked";
const INVARIANT: &str = "an unreadable row blocks the switch";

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
    while deployer.send("spoil").await? == 1 && !deployer.has_unfit_rows().await {
        deployer.request(2).await;
    }
    // The command `write` deletes the row.
    deployer.activate(2).await?;
    deployer.activate(1).await?;
    context.complete();
    Ok(())
}

pub(super) fn versions() -> impl Iterator<Item = NativeApplication> {
    (1..=2).map(|version| NativeApplication::new(APPLICATION, Version(version), Checked { version }))
}

fn manifest(version: u32) -> String {
    let converts: Vec<u32> = (1..version).collect();
    format!(
        "commands = [{{ name = 'write' }}, {{ name = 'spoil' }}]
        tables = [{{ name = 'rows', shape = {version}, converts = {converts:?} }}, {{ name = 'model' }}]"
    )
}

struct Checked {
    version: u32,
}

impl sdk::Application for Checked {
    fn apply(&self, context: &mut sdk::Context<'_>, command: Command<'_>) -> Result<Reply, Refusal> {
        let was_spoiled = context.table::<bool>("model").get("spoiled")?.unwrap_or(false);
        if was_spoiled && self.version == 2 {
            return Err(Refusal::new("version 2 is active although it cannot read a row"));
        }
        let is_spoiled = command.name == "spoil" && self.version == 1;
        context.table("model").put("spoiled", &is_spoiled)?;
        let mut rows = context.table::<Value>("rows");
        rows.put("good", &json!({"readable": true}))?;
        if !is_spoiled {
            rows.delete("bad");
        } else if !was_spoiled {
            // The row is written only once, so that the scan must find it.
            rows.put("bad", &json!({"readable": false}))?;
        }
        Reply::json(&self.version)
    }

    fn migrate(&self, row: Migration<'_>) -> Result<Vec<u8>, Refusal> {
        if row.key == b"bad" {
            return Err(Refusal::new("the row is unreadable"));
        }
        Ok(row.document.to_vec())
    }
}
