//! A relay copies numbered commands to Kafka without a producer id, and often starts again at an earlier number. Some of its
//! records have a payload version that only a reverted release accepted.

use std::ops::Range;

use client::wire::{EventRecord, Manifest};
use kafka::batch;
use kafka::messages::Produce;
use machine::kafka::{Code, Record};
use machine::{Feature, Offset};
use serde_json::Value;
use server::operator::package::{Package, PackagedCode, PlanOptions};

use super::budgets::MODULE;
use super::context::{Context, ensure};
use super::kafka::connection::{Connection, accept};
use crate::oracles::watch::Finding;

const APPLICATION: &str = "relayed";
const RECORDS_MAX: u64 = 8;
const RUNS_ONCE: &str = "a record with an idempotency key runs once";
const FAILS_ALONE: &str = "a record of a reverted version fails alone";
/// The log time for which every key is certain to be stored.
const KEYS_VALID_MS: u64 = machine::request_keys::DEFAULT_SECONDS * 1000 / 2;

pub(super) async fn run(context: &Context) -> Result<(), Finding> {
    // Waiting for the level would end the checks of the other workloads in a run that never reaches it.
    while !context.has(Feature::CommandRecords).await {
        context.complete();
        if context.should_stop() {
            return Ok(());
        }
        context.pause().await;
    }
    context.retry(|| install_and_revert(context)).await;
    let mut replies = Replies::default();
    let mut next: u64 = 0;
    while !context.should_stop() {
        context.pause().await;
        let start = next.saturating_sub(context.below(RECORDS_MAX));
        let end = next + 1 + context.below(RECORDS_MAX);
        match produce(context, start..end).await {
            Ok(checked) => checked?,
            Err(error) => {
                context.record_error(error);
                continue;
            }
        }
        next = end;
        replies.check_new(context).await?;
        context.complete();
    }
    Ok(())
}

/// Succeeds once version 2 has been reverted; until then, takes the next step towards that.
async fn install_and_revert(context: &Context) -> anyhow::Result<()> {
    let app = context.admin.app(APPLICATION).await.ok();
    let Some(app) = app.filter(|app| app.in_force.is_some()) else {
        package(1)?.plan(&context.admin, &PlanOptions::FINALIZE).await?;
        anyhow::bail!("version 1 has not switched yet");
    };
    if let Some(change) = app.reversible.filter(|_| app.in_force == Some(2)) {
        context.admin.revert(change, None).await?;
    } else if !app.history.iter().any(|switch| switch.version == 2) {
        package(2)?.plan(&context.admin, &PlanOptions::default()).await?;
        anyhow::bail!("version 2 has not switched yet");
    }
    Ok(())
}

/// Returns a release that accepts the payload versions up to its own number.
fn package(version: u32) -> anyhow::Result<Package> {
    let versions = Vec::from_iter(1..=version);
    let manifest = format!(
        r#"
        application = "{APPLICATION}"
        version = {version}
        commands = [{{ name = "run", versions = {versions:?} }}]
        tables = [{{ name = "last" }}]
        "#
    );
    let code = PackagedCode::Module(wat::parse_str(MODULE)?);
    Ok(Package::new(Manifest::from_toml(&manifest)?, code))
}

/// Returns a command that has a dedicated row, and replies with null unless it has run before. Some commands trap, which
/// defers the rest of their batch.
fn record(number: u64) -> Record {
    let traps = u8::from(number.is_multiple_of(3));
    let version = if number.is_multiple_of(5) { "2" } else { "1" };
    Record {
        key: Some("run".into()),
        value: Some(format!("\"{traps}{number:08}000\"").into()),
        headers: vec![
            ("version".into(), Some(version.into())),
            (
                "seachange-idempotency-key".into(),
                Some(format!("relay-{number}").into()),
            ),
        ],
        ..Record::default()
    }
}

async fn produce(context: &Context, numbers: Range<u64>) -> anyhow::Result<Result<(), Finding>> {
    let records = Vec::from_iter((0..).map(Offset).zip(numbers.map(record)));
    let topic = format!("{APPLICATION}.commands.in");
    let request = Produce {
        acks: -1,
        topics: vec![(topic.as_str().into(), vec![(0, batch::encode(&records, None))])],
        ..Produce::default()
    };
    let response = Connection::to_leader_of(context, &topic).await?.call(&request).await?;
    let produced = &response.topics[0].1[0];
    if produced.code == Code::INVALID_RECORD {
        return Ok(Err((FAILS_ALONE, format!("a batch was rejected: {produced:?}"))));
    }
    accept("Produce", produced.code)?;
    Ok(Ok(()))
}

/// A reader of the replies.
#[derive(Default)]
struct Replies {
    /// `None` selects the oldest retained reply.
    next: Option<u64>,
    first_time_ms: Option<u64>,
}

impl Replies {
    async fn check_new(&mut self, context: &Context) -> Result<(), Finding> {
        let stream = format!("{APPLICATION}.commands.out");
        let mut events = match self.next.take() {
            Some(next) => context.admin.events(&stream, next, false),
            None => context.admin.events_from_start(&stream, false),
        };
        while let Ok(Some(event)) = events.next().await {
            self.check(&event)?;
        }
        Ok(())
    }

    fn check(&mut self, event: &EventRecord) -> Result<(), Finding> {
        self.next = Some(event.offset + 1);
        let age_ms = event
            .time_ms
            .saturating_sub(*self.first_time_ms.get_or_insert(event.time_ms));
        let reply: Value = serde_json::from_slice(&event.value).unwrap_or_default();
        let observed = || format!("reply {} is {reply}", event.offset);
        ensure(reply["reply"].is_null() || age_ms > KEYS_VALID_MS, RUNS_ONCE, observed)
    }
}
