use std::collections::BTreeSet;
use std::time::Duration;

use machine::kafka::{Record, State, Transaction};
use machine::{Index, NodeId, Pending};

use super::*;
use crate::limits::RECORD_PAGE_BYTES_MAX;

/// The number of records in one batch, and in one read from a compacted partition.
const CHUNK: usize = 3;

struct Partition {
    records: Vec<(Offset, Record)>,
    is_compacted: bool,
}

impl Partition {
    /// Creates records with values of `bytes` bytes. Their timestamps are not in offset order.
    fn new(offsets: impl IntoIterator<Item = u64>, bytes: usize, is_compacted: bool) -> Partition {
        let record = |offset: u64| Record {
            time: TimeMs(offset ^ 1),
            key: None,
            value: Some(vec![b'x'; bytes].into()),
            headers: Vec::new(),
        };
        let records = offsets.into_iter().map(|offset| (Offset(offset), record(offset)));
        Partition {
            records: records.collect(),
            is_compacted,
        }
    }

    fn reader<'a>(&'a self, environment: &'a Environment, workers: &'a Workers) -> PartitionReader<'a> {
        PartitionReader {
            environment,
            topics: self,
            workers,
            stream: "",
            deadline: environment.clock.now() + Duration::from_secs(60),
        }
    }

    fn offsets(&self, range: &Range<Offset>) -> Vec<u64> {
        let offsets = self.records.iter().map(|(offset, _)| *offset);
        let within = offsets.filter(|offset| range.contains(offset));
        within.map(|offset| offset.0).collect()
    }
}

impl Topics for Partition {
    fn state(&self) -> (Index, State) {
        (Index(0), State::default())
    }

    fn unresponsive_members(&self) -> BTreeSet<NodeId> {
        BTreeSet::new()
    }

    fn extent(&self, _: &str) -> Range<Offset> {
        Offset(0)..Offset(self.records.last().map_or(0, |(offset, _)| offset.0 + 1))
    }

    fn near(&self, _: &str, _: TimeMs) -> Offset {
        Offset(0)
    }

    fn bytes_from(&self, _: &str, _: Offset) -> u64 {
        0
    }

    fn aborted(&self, _: String, _: Range<Offset>) -> Pending<'_, Result<Vec<Aborted>, ReadError>> {
        Box::pin(async { Ok(Vec::new()) })
    }

    fn producers(
        &self,
        _: machine::kafka::ProducerQuery,
    ) -> Pending<'_, Result<machine::kafka::ProducerPage, ReadError>> {
        Box::pin(async { Ok((Vec::new(), None)) })
    }

    fn transactions(&self, _: String, _: usize) -> Pending<'_, Result<Vec<(String, Transaction)>, ReadError>> {
        Box::pin(async { Ok(Vec::new()) })
    }

    fn fetch(&self, _: String, from: Offset, _: usize) -> Pending<'_, Result<Fetched, ReadError>> {
        let position = self.records.partition_point(|(offset, _)| *offset < from);
        let fetched = if self.is_compacted {
            Fetched::Records(
                self.records[position..]
                    .iter()
                    .take(CHUNK)
                    .map(|(offset, record)| (*offset, Some(record.clone())))
                    .collect(),
            )
        } else {
            let batches = self.records.chunks(CHUNK).skip(position / CHUNK).take(2);
            let batches = batches.flat_map(|records| kafka::batch::encode(records, None));
            Fetched::Batches(batches.collect())
        };
        Box::pin(async { Ok(fetched) })
    }
}

fn offsets_of(page: Page) -> Vec<u64> {
    page.into_records().iter().map(|record| record.offset).collect()
}

#[tokio::test]
async fn pages_and_seeks_match_naive_reference() {
    const FAR: u64 = 1 << 40;
    let environment = environment::real::environment();
    let workers = Workers::new(environment.clone());
    let sparse = (2..9).chain([500, 501]).chain(FAR..FAR + 2);
    for partition in [
        Partition::new(0..14, 1, false),
        Partition::new(sparse, 1, true),
        Partition::new([], 1, false),
    ] {
        let (reader, end) = (partition.reader(&environment, &workers), partition.extent("").end);
        let bounds = [0, 1, 4, 9, 501, FAR - 1, u64::MAX].map(|offset| Offset(offset).min(end));
        let ranges = bounds
            .iter()
            .flat_map(|start| bounds.iter().map(move |end| *start..*end));
        for range in ranges.filter(|range| range.start <= range.end) {
            let all = partition.offsets(&range);
            for limit in [1, 2, 5, 100] {
                let count = limit.min(all.len());
                let first = reader.first(range.clone(), limit).await.unwrap();
                assert_eq!(first.offsets.start, range.start);
                assert_eq!(partition.offsets(&first.offsets), all[..count]);
                assert!(count == limit || first.offsets == range);
                assert_eq!(offsets_of(first), all[..count], "{range:?} {limit}");

                let last = reader.last(range.clone(), limit).await.unwrap();
                assert_eq!(last.offsets.end, range.end);
                assert_eq!(partition.offsets(&last.offsets), all[all.len() - count..]);
                assert!(count == limit || last.offsets == range);
                assert_eq!(offsets_of(last), all[all.len() - count..], "{range:?} {limit}");
            }
        }
        for since in [0, 4, 5, 13, 14, 501, u64::MAX].map(TimeMs) {
            let mut times = partition.records.iter().map(|(offset, record)| (*offset, record.time));
            let expected = times.find(|(_, time)| *time >= since);
            assert_eq!(reader.first_since(since).await.unwrap(), expected, "{since:?}");
        }
    }
}

#[tokio::test]
async fn size_limit_exempts_only_first_record() {
    let environment = environment::real::environment();
    let workers = Workers::new(environment.clone());
    for (bytes, first, last) in [
        (RECORD_PAGE_BYTES_MAX / 2, &[0, 1][..], &[1, 2][..]),
        (RECORD_PAGE_BYTES_MAX / 2 + 1, &[0], &[2]),
        (RECORD_PAGE_BYTES_MAX + 1, &[0], &[2]),
    ] {
        let partition = Partition::new(0..3, bytes, true);
        let (reader, all) = (partition.reader(&environment, &workers), partition.extent(""));
        assert_eq!(offsets_of(reader.first(all.clone(), 100).await.unwrap()), first);
        assert_eq!(offsets_of(reader.last(all, 100).await.unwrap()), last);
    }
}
