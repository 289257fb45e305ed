//! An idempotent producer. It pipelines batches and resends them, with the same sequence numbers, until they are acknowledged.

use std::collections::VecDeque;
use std::ops::Range;

use anyhow::anyhow;
use bytes::Bytes;
use kafka::batch;
use kafka::messages::{InitProducerId, Produce};
use machine::kafka::{Code, Record, Sequenced};
use machine::{Offset, TimeMs};
use parking_lot::Mutex;

use super::connection::{Connection, accept};
use super::model::{Model, RecordId, STORED_ONCE};
use super::{Failure, PARTITIONS, TOPIC, tolerate};
use crate::oracles::watch::Finding;
use crate::workloads::context::{Context, TIMEOUT, ensure};

/// The maximum number of unacknowledged batches. It must not exceed five, because a broker recognizes retries of only
/// the last five batches.
const IN_FLIGHT_MAX: u64 = 4;
const BATCH_RECORDS_MAX: u64 = 3;
/// One acknowledgement in this many is treated as lost, so that retries also occur without faults.
const DISCARD_ONE_IN: u64 = 20;

pub(super) struct Producer<'w> {
    context: &'w Context,
    model: &'w Mutex<Model>,
    number: u32,
    id: u64,
    leader: Option<Connection>,
}

impl<'w> Producer<'w> {
    pub async fn run(context: &'w Context, model: &'w Mutex<Model>, number: u32) -> Result<(), Finding> {
        let mut producer = Producer {
            context,
            model,
            number,
            id: context.retry(|| init_producer_id(context)).await,
            leader: None,
        };
        let mut sequences = [0; PARTITIONS as usize];
        while !context.should_stop() {
            let partition = context.below(PARTITIONS.into()) as usize;
            let mut batches = VecDeque::new();
            for _ in 0..=context.below(IN_FLIGHT_MAX) {
                let first = sequences[partition];
                sequences[partition] += 1 + context.below(BATCH_RECORDS_MAX) as u32;
                batches.push_back(first..sequences[partition]);
            }
            while !batches.is_empty() {
                context.pause().await;
                tolerate(context, producer.deliver(partition, &mut batches).await)?;
            }
        }
        Ok(())
    }

    /// Sends all batches at once, and removes those that are acknowledged, up to the first failure.
    async fn deliver(&mut self, partition: usize, batches: &mut VecDeque<Range<u32>>) -> Result<(), Failure> {
        let mut leader = match self.leader.take() {
            Some(leader) => leader,
            None => Connection::to_leader(self.context).await?,
        };
        for sequences in batches.iter() {
            leader.send(&self.request(partition, sequences.clone())).await?;
        }
        while let Some(sequences) = batches.front().cloned() {
            let response = leader.receive::<Produce>(TIMEOUT).await?;
            let produced = response.topics.iter().flat_map(|(_, partitions)| partitions).next();
            let produced = produced.ok_or_else(|| anyhow!("Produce returned no partition"))?;
            // Every earlier batch was acknowledged, so this batch must either have the sequence number that the broker
            // expects or be recognized as a retry.
            ensure(produced.code != Code::OUT_OF_ORDER_SEQUENCE_NUMBER, STORED_ONCE, || {
                format!("producer {} was refused: {produced:?}", self.number)
            })?;
            accept("Produce", produced.code)?;
            for (offset, sequence) in (produced.base..).zip(sequences) {
                self.model.lock().partitions[partition].observe(offset, self.record(sequence))?;
            }
            if self.context.below(DISCARD_ONE_IN) == 0 {
                return Ok(());
            }
            batches.pop_front();
        }
        self.leader = Some(leader);
        Ok(())
    }

    fn record(&self, sequence: u32) -> RecordId {
        RecordId {
            producer: self.number,
            sequence,
        }
    }

    fn request(&self, partition: usize, sequences: Range<u32>) -> Produce {
        let sequenced = Sequenced {
            producer: self.id,
            epoch: 0,
            first: sequences.start,
        };
        let records = sequences.map(|sequence| Record {
            time: TimeMs(0),
            key: None,
            value: Some(self.record(sequence).encode().into()),
            headers: Vec::new(),
        });
        let records: Vec<_> = (0..).map(Offset).zip(records).collect();
        let batch = batch::encode(&records, Some(sequenced));
        // A broker checks compressed batches on its worker threads.
        let batch = if self.number == 0 { with_snappy(&batch) } else { batch };
        Produce {
            acks: -1,
            topics: vec![(TOPIC.into(), vec![(partition as u32, batch)])],
            ..Produce::default()
        }
    }
}

/// Converts an uncompressed batch to a snappy batch that contains only literals.
fn with_snappy(plain: &[u8]) -> Bytes {
    const HEADER_BYTES: usize = 61;
    const CODEC_AT: usize = 22;
    const LITERAL_BYTES_MAX: usize = 60;
    let (header, records) = plain.split_at(HEADER_BYTES);
    let mut out = header.to_vec();
    out[CODEC_AT] = 2;
    machine::log::codec::put_varint(records.len() as u64, &mut out);
    for literal in records.chunks(LITERAL_BYTES_MAX) {
        out.push((literal.len() as u8 - 1) << 2);
        out.extend_from_slice(literal);
    }
    batch::sealed(out)
}

async fn init_producer_id(context: &Context) -> anyhow::Result<u64> {
    let mut broker = Connection::to_any(context).await?;
    let response = broker.call(&InitProducerId::default()).await?;
    accept("InitProducerId", response.code)?;
    Ok(response.producer.try_into()?)
}
