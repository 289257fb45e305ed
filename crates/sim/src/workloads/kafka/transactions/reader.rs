//! A `read_committed` consumer of one partition. It filters aborted transactions like the Java client.

use std::collections::BTreeSet;

use anyhow::{Context as _, anyhow};
use kafka::batch::Batch;
use kafka::messages::{Fetch, FetchPartition, FetchedPartition, Metadata, READ_COMMITTED, TopicRef};
use machine::kafka::KafkaError;
use parking_lot::Mutex;

use super::{ISOLATED, Model};
use crate::oracles::watch::Finding;
use crate::workloads::context::{Context, ensure};
use crate::workloads::kafka::connection::{Connection, accept};

/// Reads until the producer has finished, and returns the numbers of the visible transactions.
pub(super) async fn run(context: &Context, model: &Mutex<Model>, name: &str) -> Result<BTreeSet<i64>, Finding> {
    // The id is looked up only once, because it must survive every fault and a migration.
    let topic = context.retry(|| look_up(context, name)).await;
    let (mut broker, mut position, mut seen) = (None, 0, BTreeSet::new());
    loop {
        context.pause().await;
        let was_finished = model.lock().is_finished;
        let fetched = match fetch(context, &mut broker, &topic, position).await {
            Ok(fetched) => fetched,
            Err(error) => {
                context.record_error(error);
                continue;
            }
        };
        // Only a node that has caught up returns an empty response.
        if was_finished && fetched.batches.is_empty() && fetched.stable_end == fetched.end {
            return Ok(seen);
        }
        let damaged = |error| (ISOLATED, format!("a batch of {name} is damaged: {error:?}"));
        for number in visible(fetched, &mut position).map_err(damaged)? {
            let is_requested = model.lock().commits.contains_key(&number);
            ensure(is_requested && seen.last() < Some(&number), ISOLATED, || {
                format!("{name} delivered transaction {number} after {:?}", seen.last())
            })?;
            seen.insert(number);
        }
    }
}

async fn look_up(context: &Context, name: &str) -> anyhow::Result<TopicRef> {
    let request = Metadata {
        topics: Some(vec![name.into()]),
        may_create: false,
        ..Metadata::default()
    };
    let response = Connection::to_any(context).await?.call_in(13, &request).await?;
    let topic = response.topics.first().context("Metadata lists no topic")?;
    accept("Metadata", topic.code)?;
    Ok(TopicRef {
        id: topic.id,
        ..TopicRef::default()
    })
}

async fn fetch(
    context: &Context,
    broker: &mut Option<Connection>,
    topic: &TopicRef,
    offset: i64,
) -> anyhow::Result<FetchedPartition> {
    let mut connection = match broker.take() {
        Some(connection) => connection,
        None => Connection::to_listed(context).await?,
    };
    // A small limit makes responses end in the middle of a transaction.
    let bytes_max = context.pick(&[1, 1 << 20, 1 << 20]);
    let partition = FetchPartition {
        offset,
        bytes_max,
        ..FetchPartition::default()
    };
    let request = Fetch {
        bytes_max,
        isolation: READ_COMMITTED,
        topics: vec![(topic.clone(), vec![partition])],
        ..Fetch::default()
    };
    let response = connection.call_in(18, &request).await?;
    let fetched = response.topics.into_iter().flat_map(|(_, all)| all).next();
    let fetched = fetched.ok_or_else(|| anyhow!("Fetch returned no partition"))?;
    accept("Fetch", fetched.code)?;
    *broker = Some(connection);
    Ok(fetched)
}

/// Returns the numbers in the records that an application would receive, and advances `position`.
fn visible(mut fetched: FetchedPartition, position: &mut i64) -> Result<Vec<i64>, KafkaError> {
    let (mut numbers, mut aborting) = (Vec::new(), BTreeSet::new());
    while !fetched.batches.is_empty() {
        let batch = Batch::take(&mut fetched.batches)?;
        let producer = batch.producer_id();
        *position = batch.offsets().end.0 as i64;
        let begun = fetched.aborted.extract_if(.., |aborted| aborted.first < *position);
        aborting.extend(begun.map(|aborted| aborted.producer));
        if batch.is_control() {
            aborting.remove(&producer);
        } else if !batch.is_transactional() || !aborting.contains(&producer) {
            let values = batch.records()?.into_iter().filter_map(|(_, record)| record.value);
            numbers.extend(values.map(|value| String::from_utf8_lossy(&value).parse().unwrap_or(-1)));
        }
    }
    Ok(numbers)
}
