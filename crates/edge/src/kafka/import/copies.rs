//! Reads and verifies the partitions in turn. Only one response is in memory at a time.

use std::collections::BTreeMap;
use std::sync::Arc;

use environment::Instant;
use kafka::fetched::committed_records;
use kafka::messages::FetchedPartition;
use machine::kafka::Record;
use machine::migration::model::kafka_import::{ImportAppend, KafkaImport};
use machine::{Catalog, Fetched, Offset, Topics};

use super::decode::{self, Budget, ENTRY_BYTES, Position};
use super::partition::{Failure, Partition, Work};
use super::source::{Key, Source};
use super::verify::{Anchor, compare_batches};
use crate::service::Api;

const FETCHED_PARTITIONS_MAX: usize = 256;
/// The size of a fetch from compacted partitions, whose entries hold decompressed records.
const COMPACTED_FETCH_BYTES: u64 = 512 << 10;
/// The smallest read of a copy. Its placeholders make it larger than the source's response.
const COMPARED_BYTES_MIN: usize = 4 << 10;

pub(super) struct Copies {
    api: Api,
    topics: Arc<dyn Topics>,
    pub source: Source,
    pub partitions: BTreeMap<Key, Partition>,
    /// The rate limit, in records per second.
    pub rate: u64,
    turn: u64,
}

impl Copies {
    pub fn new(api: &Api, topics: Arc<dyn Topics>, source: Source) -> Copies {
        Copies {
            api: api.clone(),
            topics,
            source,
            partitions: BTreeMap::new(),
            rate: u64::MAX,
            turn: 0,
        }
    }

    fn now(&self) -> Instant {
        self.api.environment.clock.now()
    }

    /// Tracks the partitions of the copies in the catalog, except for the source topics in `blocked`.
    pub fn track(&mut self, catalog: &Catalog, import: &KafkaImport, blocked: &BTreeMap<String, String>) {
        let mut known = std::mem::take(&mut self.partitions);
        for (name, copy) in import
            .topics
            .iter()
            .filter(|(_, copy)| !blocked.contains_key(&copy.source_name))
        {
            let Some(topic) = catalog.topics.get(name) else {
                continue;
            };
            for number in 0..copy.verified.len() as u32 {
                let key = (copy.source_name.clone(), number);
                let mut partition = known
                    .remove(&key)
                    .filter(|it| it.topic.1 == topic.id)
                    .unwrap_or_else(|| Partition::new(topic, copy, number));
                partition.configure(catalog, topic, copy);
                partition.local = self.topics.extent(&partition.stream);
                self.partitions.insert(key, partition);
            }
        }
    }

    pub fn of_topic(&self, source_name: &str) -> impl Iterator<Item = &Partition> + Clone + use<'_> {
        self.partitions
            .range((source_name.to_owned(), 0)..=(source_name.to_owned(), u32::MAX))
            .map(|(_, partition)| partition)
    }

    pub fn interrupt(&mut self) {
        self.partitions.values_mut().for_each(Partition::interrupt);
    }

    /// Lists the source's offsets.
    pub async fn observe(&mut self) {
        let now = self.now();
        for (key, bounds) in self.source.bounds(self.partitions.keys().cloned().collect()).await {
            if let Some(partition) = self.partitions.get_mut(&key) {
                let result = bounds
                    .map_err(Failure::Transient)
                    .and_then(|bounds| partition.observe(bounds, now));
                partition.record(Work::List, result, now);
            }
        }
    }

    /// Fetches the partition that has waited longest, and similar ones of the same leader.
    async fn fetch(&mut self, work: Work) -> Vec<(Key, Offset, Result<FetchedPartition, String>)> {
        let now = self.now();
        let mut due: Vec<_> = self
            .partitions
            .iter()
            .filter_map(|(key, it)| Some((it.turns[work as usize], key, it.position(work, now)?, it.is_compacted)))
            .collect();
        due.sort_unstable();
        let Some(&(_, first, _, is_compacted)) = due.first() else {
            return Vec::new();
        };
        due.retain(|(_, key, _, other)| *other == is_compacted && self.source.leader(key) == self.source.leader(first));
        let positions: Vec<_> = due
            .into_iter()
            .take(FETCHED_PARTITIONS_MAX)
            .map(|(_, key, from, _)| (key.clone(), from))
            .collect();
        let bytes_max = if is_compacted {
            COMPACTED_FETCH_BYTES
        } else {
            ENTRY_BYTES as u64
        };
        self.turn += 1;
        // A throttled migration would discard most of a large response.
        self.source
            .fetch(
                positions,
                self.rate.saturating_mul(256).clamp(16 << 10, bytes_max) as i32,
            )
            .await
    }

    /// Returns the contents of the next entry, and its number of records.
    pub async fn read(&mut self, catalog: &Catalog) -> (Vec<ImportAppend>, u64) {
        let mut appends: Vec<_> = self.partitions.values_mut().filter_map(Partition::trim).collect();
        if !appends.is_empty() {
            return (appends, 0);
        }
        let mut budget = Budget::new(self.rate);
        for (place, (key, from, fetched)) in self.fetch(Work::Copy).await.into_iter().enumerate() {
            let now = self.now();
            let Some(partition) = self.partitions.get_mut(&key) else {
                continue;
            };
            let mut at = Position::new(catalog, from, partition.is_compacted);
            at.end = partition.local.end;
            at.time = self.api.now().log;
            // An empty response is evidence of a gap only if nothing else explains it.
            let is_empty = fetched.as_ref().is_ok_and(|it| it.batches.is_empty());
            let is_gap = partition.stays_empty(from, is_empty, now) && !self.source.may_be_remote(&key, from).await;
            let is_premature = is_empty && !is_gap;
            let decoded = self.api.workers.run(move || {
                if is_premature {
                    return Err(incomplete(from));
                }
                let mut used = budget;
                let chunk =
                    decode::chunk(fetched.map_err(Failure::Transient)?, at, &mut used).map_err(Failure::Permanent)?;
                Ok((chunk, used))
            });
            let result = match decoded.await {
                Ok((Some((chunk, has_gap)), used)) => {
                    budget = used;
                    appends.push(partition.append(Some(chunk), has_gap && partition.may_lack_tombstone(now)));
                    Ok(())
                }
                Ok((None, _)) if place > 0 => continue,
                Ok((None, _)) => Err(incomplete(from)),
                Err(failure) => Err(failure),
            };
            partition.turns[Work::Copy as usize] = self.turn;
            partition.record(Work::Copy, result, now);
        }
        (appends, budget.records)
    }

    /// Compares one response with the copies. Returns false if no comparison was due.
    pub async fn verify(&mut self) -> bool {
        for partition in self.partitions.values_mut().filter(|it| it.needs_anchor) {
            let last = find_anchor(&*self.topics, partition).await;
            partition.resume_from(last.ok().flatten());
        }
        let responses = self.fetch(Work::Verify).await;
        let was_due = !responses.is_empty();
        for (place, (key, from, fetched)) in responses.into_iter().enumerate() {
            let now = self.now();
            let Some(partition) = self.partitions.get_mut(&key) else {
                continue;
            };
            let compared = match fetched {
                Ok(fetched) => compare(&self.api, &*self.topics, partition, from, fetched).await,
                Err(error) => Err(Failure::Transient(error)),
            };
            let result = match compared {
                Ok(next) if next == from && place > 0 => continue,
                Ok(next) if next == from => Err(incomplete(from)),
                compared => compared.and_then(|next| partition.record_comparison(next, now)),
            };
            partition.turns[Work::Verify as usize] = self.turn;
            partition.record(Work::Verify, result, now);
        }
        was_due
    }
}

fn incomplete(from: Offset) -> Failure {
    Failure::Transient(format!("the source sent no complete batch for offset {from}"))
}

/// Returns the offset up to which the copy was compared.
async fn compare(
    api: &Api,
    topics: &dyn Topics,
    partition: &mut Partition,
    from: Offset,
    theirs: FetchedPartition,
) -> Result<Offset, Failure> {
    if !partition.is_compacted {
        let bytes_max = theirs.batches.len().max(COMPARED_BYTES_MIN);
        let Fetched::Batches(ours) = read_copy(topics, &partition.stream, from, bytes_max).await? else {
            return Ok(from);
        };
        return api
            .workers
            .run(move || compare_batches(theirs, ours, from))
            .await
            .map_err(Failure::Permanent);
    }
    let (end, mut budget) = (
        Offset(theirs.end.try_into().unwrap_or(0)).max(partition.local.end),
        Budget::new(u64::MAX),
    );
    let decode = move || committed_records(theirs, from, |record| budget.admits_row(record));
    let mut page = api.workers.run(decode).await.map_err(Failure::Permanent)?;
    let (ours, next) = read_rows(topics, &partition.stream, from, page.next.min(partition.local.end)).await?;
    page.records.retain(|(offset, _)| *offset < next);
    page.next = next;
    partition.compare_rows(page, ours, from..end, api.environment.clock.now())
}

/// Returns the last compared record that a compacted partition still has.
async fn find_anchor(topics: &dyn Topics, partition: &Partition) -> Result<Option<Anchor>, Failure> {
    let (mut end, mut width) = (partition.compared, 2_u64);
    while end > partition.local.start {
        let from = Offset(end.0.saturating_sub(width)).max(partition.local.start);
        let (mut last, mut next) = (None, from);
        while next < end {
            let (records, after) = read_rows(topics, &partition.stream, next, end).await?;
            (last, next) = (records.last().map(Anchor::of).or(last), after.max(Offset(next.0 + 1)));
        }
        if last.is_some() {
            return Ok(last);
        }
        (end, width) = (from, width.saturating_mul(2));
    }
    Ok(None)
}

async fn read_copy(topics: &dyn Topics, stream: &str, from: Offset, bytes_max: usize) -> Result<Fetched, Failure> {
    topics
        .fetch(stream.to_owned(), from, bytes_max)
        .await
        .map_err(|error| Failure::Transient(format!("the copy cannot be read: {error}")))
}

/// Returns the copy's records from `from` up to an offset that is at most `end`, and that offset.
async fn read_rows(
    topics: &dyn Topics,
    stream: &str,
    mut from: Offset,
    end: Offset,
) -> Result<(Vec<(Offset, Record)>, Offset), Failure> {
    let (mut records, mut budget) = (Vec::new(), Budget::new(u64::MAX));
    while from < end
        && let Fetched::Records(page) = read_copy(topics, stream, from, ENTRY_BYTES).await?
    {
        from = page.last().map_or(end, |(last, _)| Offset(last.0 + 1));
        for (offset, record) in page
            .into_iter()
            .filter_map(|(offset, record)| Some((offset, record.filter(|_| offset < end)?)))
        {
            if !budget.admits_row(&record) {
                return Ok((records, offset));
            }
            records.push((offset, record));
        }
    }
    Ok((records, from.min(end)))
}
