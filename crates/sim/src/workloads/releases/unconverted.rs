//! An upgrade keeps a table's shape, but cannot convert a row that a slow background conversion has not reached.

use client::Client;
use client::wire::ConversionRequest;
use host::NativeApplication;
use machine::Version;
use sdk::{Command, Migration, Refusal, Reply};

use super::Deployer;
use crate::oracles::watch::Finding;
use crate::workloads::context::Context;

const APPLICATION: &str = "unconverted";
const INVARIANT: &str = "an unconverted row is checked again";
/// The keys of the rows. The conversion reaches one of them per second.
const KEYS: std::ops::RangeInclusive<u8> = b'a'..=b'z';
/// The version that cannot convert any row.
const FAULTY: u32 = 7;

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
    // A rate can be set only after a conversion has begun. Later conversions inherit it.
    deployer.activate(3).await?;
    let slow = ConversionRequest {
        paused: None,
        rows_per_second: Some(1),
    };
    context
        .retry(|| context.admin.control_conversion(APPLICATION, &slow))
        .await;
    deployer.send("fill").await?;
    deployer.activate(5).await?;
    while deployer.send("write").await? != FAULTY && !deployer.has_unfit_rows().await {
        deployer.request(FAULTY).await;
    }
    deployer.send("clear").await?;
    deployer.activate(FAULTY).await
}

pub(super) fn versions() -> impl Iterator<Item = NativeApplication> {
    let versions = [1, 3, 5, FAULTY].into_iter();
    versions.map(|version| NativeApplication::new(APPLICATION, Version(version), Unconverted { version }))
}

fn manifest(version: u32) -> String {
    let shape = version.min(5);
    let converts: Vec<u32> = (1..shape).step_by(2).collect();
    format!(
        "commands = [{{ name = 'write' }}, {{ name = 'fill' }}, {{ name = 'clear' }}]
        tables = [{{ name = 'rows', shape = {shape}, converts = {converts:?} }}]"
    )
}

struct Unconverted {
    version: u32,
}

impl sdk::Application for Unconverted {
    fn apply(&self, context: &mut sdk::Context<'_>, command: Command<'_>) -> Result<Reply, Refusal> {
        let mut rows = context.table::<bool>("rows");
        for key in KEYS.map(|key| char::from(key).to_string()) {
            match command.name {
                "fill" => rows.put(key.as_str(), &true)?,
                "clear" => rows.delete(key.as_str()),
                _ => _ = rows.get(key.as_str())?,
            }
        }
        Reply::json(&self.version)
    }

    fn migrate(&self, row: Migration<'_>) -> Result<Vec<u8>, Refusal> {
        if self.version == FAULTY {
            return Err(Refusal::new("the row is unreadable"));
        }
        Ok(row.document.to_vec())
    }
}
