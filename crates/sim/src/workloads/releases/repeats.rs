//! Version 1 writes a row that has a moved field twice. The upgrade must wait until that row is replaced.

use client::Client;
use host::NativeApplication;
use machine::{Feature, Version};
use sdk::{Command, Refusal, Reply};

use super::Deployer;
use crate::oracles::watch::Finding;
use crate::workloads::context::Context;

const APPLICATION: &str = "repeats";
const INVARIANT: &str = "a repeated field blocks the switch";

pub(super) async fn run(context: &Context, client: &Client) -> Result<(), Finding> {
    if !context.has(Feature::RepeatedFields).await {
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
    while deployer.send("repeat").await? == 1 && !deployer.has_unfit_rows().await {
        deployer.request(2).await;
    }
    deployer.activate(2).await
}

pub(super) fn versions() -> impl Iterator<Item = NativeApplication> {
    (1..=2).map(|version| NativeApplication::new(APPLICATION, Version(version), Repeats { version }))
}

fn manifest(version: u32) -> String {
    let layout = if version == 1 {
        "tables = [{ name = 'whole' }, { name = 'model' }]"
    } else {
        "tables = [{ name = 'whole' }, { name = 'part' }, { name = 'model' }]
        moves = [{ from = 'whole', to = 'part', fields = ['color'], since = 2 }]"
    };
    format!("commands = [{{ name = 'write' }}, {{ name = 'repeat' }}]\n{layout}")
}

struct Repeats {
    version: u32,
}

impl sdk::Application for Repeats {
    fn apply(&self, context: &mut sdk::Context<'_>, command: Command<'_>) -> Result<Reply, Refusal> {
        let was_repeated = context.table::<bool>("model").get("repeated")?;
        let is_repeated = command.name == "repeat";
        if self.version == 2 && was_repeated == Some(true) {
            return Err(Refusal::new("version 2 is active although a move has dropped a value"));
        }
        // The row is written only once, so that the backfill must find it.
        if self.version == 1 && was_repeated != Some(is_repeated) {
            let colors = if is_repeated {
                r#""red","color":"blue""#
            } else {
                r#""red""#
            };
            let document = format!(r#"{{"owner":"Ada","color":{colors}}}"#);
            context.host().put("whole", b"row", document.as_bytes());
            context.table("model").put("repeated", &is_repeated)?;
        }
        Reply::json(&self.version)
    }
}
