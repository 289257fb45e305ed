//! The second cluster migrates from the first one's Kafka port, and switches when the Kafka workload has stopped.

mod losses;

use std::collections::BTreeMap;

use anyhow::Context as _;
use client::wire::{KafkaMigrationRequest, KafkaSwitchRequest};
use futures::future::try_join;
use kafka::fetched::committed_records;
use kafka::messages::{
    Commit, Fetch, FetchPartition, ListGroups, ListOffsets, Metadata, MetadataResponse, OffsetCommit, OffsetFetch,
    OffsetQuery, READ_COMMITTED,
};
use machine::kafka::Record;
use machine::{Feature, Offset};

use super::connection::{Connection, accept};
use crate::fleet::{HTTP_PORT, KAFKA_PORT};
use crate::oracles::watch::Finding;
use crate::workloads::context::{Context, ensure};

/// The group that commits just before the switch.
const LAST_GROUP: &str = "last";
const EARLIEST: i64 = -2;

/// The committed records and the end of each partition, and the offsets of each group.
#[derive(Debug, Default, PartialEq)]
struct Contents {
    partitions: Vec<(Vec<(Offset, Record)>, Offset)>,
    offsets: BTreeMap<(String, String, u32), i64>,
}

pub(in crate::workloads) async fn run(context: &Context) -> Result<(), Finding> {
    let target = context
        .successor
        .as_ref()
        .ok_or(("set-up", "the workload needs two clusters".to_owned()))?;
    let brokers = |addresses: &[String]| {
        Vec::from_iter(
            addresses
                .iter()
                .map(|it| it.replace(&format!(":{HTTP_PORT}"), &format!(":{KAFKA_PORT}"))),
        )
    };
    let mut request = KafkaMigrationRequest::default();
    request.from = brokers(&context.target.addresses);
    request.exclude = ["ledger.*", "bench.*", machine::AUDIT_STREAM].map(str::to_owned).into();
    let level = context.retry(|| target.level()).await.level;
    let lists_losses = level >= Feature::SparseImports.level().0 && context.has(Feature::ProducedBytes).await;
    if lists_losses {
        losses::create_topics(context, &request.from).await;
    }
    let plan = async { Ok(context.retry(|| target.plan_kafka_migration(&request)).await.change) };
    let (id, ()) = try_join(plan, super::run(context)).await?;
    context.retry(|| commit_offset(context, &request.from, 1 << 40)).await;
    let migration = losses::Migration {
        context,
        target,
        id,
        source: &request.from,
    };
    let mut switch = KafkaSwitchRequest::default();
    if lists_losses {
        switch.accept = migration.check_retention().await?;
    }
    let switched = context.retry(|| target.switch_kafka_migration(id, &switch)).await;
    let mut topics = switched.topics;
    topics.remove(losses::COMPRESSED);
    let successor = brokers(&context.target.successor);
    let expected = context.retry(|| read(context, &request.from, &topics)).await;
    let found = context.retry(|| read(context, &successor, &topics)).await;
    ensure(
        found == expected && !found.offsets.is_empty(),
        "a Kafka source and its copy are equal",
        || format!("expected {expected:?}, found {found:?}"),
    )?;
    if lists_losses {
        migration.check_late_commit().await?;
    }
    while !context.retry(|| target.migration_status(id)).await.stage.is_final() {
        if let Err(error) = target.finalize(id, lists_losses.then(|| "forced".to_owned())).await {
            context.record_error(error);
            context.pause().await;
        }
    }
    Ok(())
}

async fn connect_to_leader(context: &Context, brokers: &[String]) -> anyhow::Result<(Connection, MetadataResponse)> {
    let metadata = Connection::open(context, &context.pick(brokers))
        .await?
        .call(&Metadata::default())
        .await?;
    let leader = metadata
        .brokers
        .iter()
        .find(|it| it.endpoint.node == metadata.controller)
        .context("Metadata lists no leader")?;
    Ok((Connection::to(context, &leader.endpoint).await?, metadata))
}

/// Commits an offset that only the switch copies, because earlier copies are limited to the end of the partition.
async fn commit_offset(context: &Context, brokers: &[String], offset: i64) -> anyhow::Result<()> {
    let commit = Commit {
        offset,
        ..Commit::default()
    };
    let request = OffsetCommit {
        group: LAST_GROUP.to_owned(),
        generation: -1,
        topics: vec![(super::TOPIC.to_owned(), vec![commit])],
        ..OffsetCommit::default()
    };
    let response = connect_to_leader(context, brokers).await?.0.call(&request).await?;
    for (_, code) in response.topics.into_iter().flat_map(|(_, partitions)| partitions) {
        accept("OffsetCommit", code)?;
    }
    Ok(())
}

async fn read(context: &Context, brokers: &[String], topics: &BTreeMap<String, String>) -> anyhow::Result<Contents> {
    let (mut leader, metadata) = connect_to_leader(context, brokers).await?;
    let mut contents = Contents::default();
    for name in topics.keys() {
        let topic = metadata
            .topics
            .iter()
            .find(|it| it.name.as_ref() == Some(name))
            .context("a topic is missing")?;
        for partition in &topic.partitions {
            contents
                .partitions
                .push(read_partition(&mut leader, name, partition.partition).await?);
        }
    }
    let listed = leader.call(&ListGroups::default()).await?;
    accept("ListGroups", listed.code)?;
    for group in listed.groups.into_iter().map(|it| it.group) {
        let fetched = leader
            .call(&OffsetFetch {
                group: group.clone(),
                ..OffsetFetch::default()
            })
            .await?;
        accept("OffsetFetch", fetched.code)?;
        for (topic, offsets) in fetched
            .topics
            .into_iter()
            .filter(|(topic, _)| topics.contains_key(topic))
        {
            contents.offsets.extend(
                offsets
                    .iter()
                    .map(|it| ((group.clone(), topic.clone(), it.partition), it.offset)),
            );
        }
    }
    Ok(contents)
}

async fn start_of(leader: &mut Connection, topic: &str, partition: u32) -> anyhow::Result<Offset> {
    let query = OffsetQuery {
        partition,
        time_ms: EARLIEST,
        ..OffsetQuery::default()
    };
    let request = ListOffsets {
        topics: vec![(topic.to_owned(), vec![query])],
        ..ListOffsets::default()
    };
    let listed = leader
        .call(&request)
        .await?
        .topics
        .pop()
        .and_then(|(_, mut all)| all.pop());
    let listed = listed.context("ListOffsets returned no partition")?;
    accept("ListOffsets", listed.code)?;
    Ok(Offset(listed.offset.try_into()?))
}

/// Returns the latest record of each key, and all records without a key.
async fn read_partition(
    leader: &mut Connection,
    topic: &str,
    partition: u32,
) -> anyhow::Result<(Vec<(Offset, Record)>, Offset)> {
    let (mut records, mut next, bytes_max) = (
        Vec::<(Offset, Record)>::new(),
        start_of(leader, topic, partition).await?,
        1 << 20,
    );
    loop {
        let position = FetchPartition {
            partition,
            offset: next.0 as i64,
            bytes_max,
            ..FetchPartition::default()
        };
        let request = Fetch {
            bytes_max,
            isolation: READ_COMMITTED,
            topics: vec![(topic.into(), vec![position])],
            ..Fetch::default()
        };
        let fetched = leader
            .call(&request)
            .await?
            .topics
            .pop()
            .and_then(|(_, mut all)| all.pop())
            .context("Fetch returned no partition")?;
        accept("Fetch", fetched.code)?;
        if fetched.batches.is_empty() {
            return Ok((records, next));
        }
        let page = committed_records(fetched, next, |_| true).map_err(anyhow::Error::msg)?;
        for (offset, record) in page.records {
            records.retain(|(_, earlier)| earlier.key.is_none() || earlier.key != record.key);
            records.push((offset, record));
        }
        next = page.next;
    }
}
