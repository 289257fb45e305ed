//! Causes the losses that a migration from Kafka must list: retention in either cluster, and a commit after the switch.

use anyhow::Context as _;
use bytes::Bytes;
use client::Admin;
use client::wire::{KafkaMigrationReport, KafkaSwitchRequest, MigrationStep, Stage};
use kafka::batch;
use kafka::messages::{DeleteRecords, Produce};
use machine::Offset;
use machine::kafka::Record;

use super::super::connection::accept;
use super::super::create;
use super::{LAST_GROUP, commit_offset, connect_to_leader, read_partition};
use crate::oracles::watch::Finding;
use crate::workloads::context::{Context, ensure};

/// A topic that fits its `retention.bytes` only as produced. The source serves it uncompressed, so its copy exceeds the limit.
pub(super) const COMPRESSED: &str = "compressed";
const KEYS: u8 = 10;
const VALUE_BYTES: usize = 2000;
const RETENTION_BYTES: &str = "19000";
/// A topic whose records the source deletes before they are copied.
const EXPIRING: &str = "expiring";

pub(super) async fn create_topics(context: &Context, source: &[String]) {
    let configs = [
        ("retention.ms", "-1"),
        ("cleanup.policy", "compact,delete"),
        ("retention.bytes", RETENTION_BYTES),
    ];
    context.retry(|| create(context, EXPIRING, 1, &configs[..1])).await;
    context.retry(|| create(context, COMPRESSED, 1, &configs)).await;
    context.retry(|| produce(context, source, COMPRESSED)).await;
}

pub(super) struct Migration<'w> {
    pub context: &'w Context,
    pub target: &'w Admin,
    pub id: u64,
    pub source: &'w [String],
}

impl Migration<'_> {
    /// Returns the losses that the switch must accept.
    pub async fn check_retention(&self) -> Result<Vec<String>, Finding> {
        let context = self.context;
        let read = || async {
            let (mut leader, _) = connect_to_leader(context, self.source).await?;
            read_partition(&mut leader, COMPRESSED, 0).await
        };
        let keys = context.retry(read).await.0.len();
        ensure(
            keys == usize::from(KEYS),
            "retention counts bytes as they were produced",
            || format!("{keys} of {KEYS} keys remain"),
        )?;
        self.overtake_copy().await;
        let is_settled = |report: &KafkaMigrationReport| {
            report.blockers.is_empty() && !report.losses.keys().any(|name| name.starts_with("topic:"))
        };
        let losses = self.await_report(is_settled).await.losses;
        let expected = vec![format!("retention:{COMPRESSED}"), format!("skipped:{EXPIRING}")];
        let is_listed = expected.iter().all(|name| losses.contains_key(name));
        ensure(is_listed, "a switch from Kafka lists the losses to retention", || {
            format!("{losses:?}")
        })?;
        Ok(expected)
    }

    async fn overtake_copy(&self) {
        let context = self.context;
        while context.retry(|| self.target.migration_status(self.id)).await.stage != Stage::Ready {
            context.pause().await;
        }
        self.set_paused(true).await;
        // A round that began before the pause can still copy one of the batches.
        for _ in 0..2 {
            let end = context.retry(|| produce(context, self.source, EXPIRING)).await;
            context.retry(|| delete_before(context, self.source, end)).await;
        }
        context.retry(|| produce(context, self.source, EXPIRING)).await;
        self.set_paused(false).await;
    }

    async fn set_paused(&self, is_paused: bool) {
        let step = MigrationStep {
            paused: Some(is_paused),
            ..MigrationStep::default()
        };
        self.context
            .retry(|| self.target.control_migration(self.id, &step))
            .await;
    }

    pub async fn check_late_commit(&self) -> Result<(), Finding> {
        let context = self.context;
        context.retry(|| commit_offset(context, self.source, 1 << 41)).await;
        let late = format!("group:{LAST_GROUP}");
        let losses = self
            .await_report(|report| report.losses.contains_key(&late))
            .await
            .losses;
        ensure(
            losses.len() == 1,
            "only commits after a switch from Kafka are reported",
            || format!("{losses:?}"),
        )
    }

    async fn await_report(&self, is_awaited: impl Fn(&KafkaMigrationReport) -> bool) -> KafkaMigrationReport {
        let request = KafkaSwitchRequest::default();
        loop {
            let report = self
                .context
                .retry(|| self.target.dry_run_kafka_switch(self.id, &request))
                .await;
            if is_awaited(&report) {
                return report;
            }
            self.context.pause().await;
        }
    }
}

/// Writes a compressed batch with a record for each key, and returns the offset after it.
async fn produce(context: &Context, brokers: &[String], topic: &str) -> anyhow::Result<i64> {
    let record = |key: u8| Record {
        key: Some(vec![key].into()),
        value: Some(vec![0; VALUE_BYTES].into()),
        ..Record::default()
    };
    let records: Vec<_> = (0..).map(Offset).zip((0..KEYS).map(record)).collect();
    let request = Produce {
        acks: -1,
        topics: vec![(topic.into(), vec![(0, compress_runs(&batch::encode(&records, None)))])],
        ..Produce::default()
    };
    let mut response = connect_to_leader(context, brokers).await?.0.call(&request).await?;
    let produced = response.topics.pop().and_then(|(_, mut all)| all.pop());
    let produced = produced.context("Produce returned no partition")?;
    accept("Produce", produced.code)?;
    Ok(produced.base + i64::from(KEYS))
}

async fn delete_before(context: &Context, brokers: &[String], offset: i64) -> anyhow::Result<()> {
    let request = DeleteRecords {
        topics: vec![(EXPIRING.to_owned(), vec![(0, offset)])],
        ..DeleteRecords::default()
    };
    let mut response = connect_to_leader(context, brokers).await?.0.call(&request).await?;
    let trimmed = response.topics.pop().and_then(|(_, mut all)| all.pop());
    accept(
        "DeleteRecords",
        trimmed.context("DeleteRecords returned no partition")?.code,
    )
}

/// Converts an uncompressed batch to a snappy batch in which each run of equal bytes is a literal and its copies.
fn compress_runs(plain: &[u8]) -> Bytes {
    const HEADER_BYTES: usize = 61;
    const CODEC_AT: usize = 22;
    const COPY_BYTES_MAX: usize = 64;
    let (header, records) = plain.split_at(HEADER_BYTES);
    let mut out = header.to_vec();
    out[CODEC_AT] = 2;
    machine::log::codec::put_varint(records.len() as u64, &mut out);
    for run in records.chunk_by(|one, other| one == other) {
        out.extend([0, run[0]]);
        for copy in run[1..].chunks(COPY_BYTES_MAX) {
            out.extend([(copy.len() as u8 - 1) << 2 | 2, 1, 0]);
        }
    }
    batch::sealed(out)
}
