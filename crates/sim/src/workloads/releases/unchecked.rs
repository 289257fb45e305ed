//! An upgrade skips its row check, although version 2 cannot convert a row. The cluster must report that row afterwards.

use client::Client;
use host::NativeApplication;
use machine::Version;
use sdk::{Command, Migration, Refusal, Reply};

use super::Deployer;
use crate::oracles::watch::Finding;
use crate::workloads::context::{Context, ensure};

const APPLICATION: &str = "unchecked";
const INVARIANT: &str = "an unreadable row is reported after the switch";

/// The number of commands after which a background check of one row must have finished.
const COMMANDS_MAX: usize = 200;

pub(super) async fn run(context: &Context, client: &Client) -> Result<(), Finding> {
    let deployer = Deployer {
        context,
        client,
        application: APPLICATION,
        invariant: INVARIANT,
        manifest,
        skip_scan: true,
    };
    deployer.install().await;
    deployer.activate(1).await?;
    for _ in 0..COMMANDS_MAX {
        deployer.activate(2).await?;
        let app = context.retry(|| context.admin.app(APPLICATION)).await;
        if app.conversions.iter().any(|it| it.failed == 1) {
            return Ok(());
        }
        context.pause().await;
    }
    ensure(false, INVARIANT, || "the application lists no failed row".to_owned())
}

pub(super) fn versions() -> impl Iterator<Item = NativeApplication> {
    (1..=2).map(|version| NativeApplication::new(APPLICATION, Version(version), Unchecked { version }))
}

fn manifest(version: u32) -> String {
    let converts: Vec<u32> = (1..version).collect();
    format!(
        "commands = [{{ name = 'write' }}]
        tables = [{{ name = 'rows', shape = {version}, converts = {converts:?} }}]"
    )
}

struct Unchecked {
    version: u32,
}

impl sdk::Application for Unchecked {
    fn apply(&self, context: &mut sdk::Context<'_>, _: Command<'_>) -> Result<Reply, Refusal> {
        if self.version == 1 {
            context.table("rows").put("bad", &true)?;
        }
        Reply::json(&self.version)
    }

    fn migrate(&self, _: Migration<'_>) -> Result<Vec<u8>, Refusal> {
        Err(Refusal::new("the row is unreadable"))
    }
}
