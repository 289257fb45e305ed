//! The transactional producer. It uses both versions of Kafka's transaction protocol.

use anyhow::anyhow;
use kafka::messages::{
    self, AddOffsetsToTxn, AddPartitionsToTxn, EndTxn, InitProducerId, Produce, TxnCommit, TxnOffsetCommit,
};
use kafka::{Call, Wire, batch};
use machine::Offset;
use machine::kafka::{Code, Record, Sequenced};
use parking_lot::Mutex;

use super::{Commit, FENCED, GROUP, Model, PLAIN, TOPICS};
use crate::oracles::watch::Finding;
use crate::workloads::context::{Context, ensure};
use crate::workloads::kafka::connection::Connection;

const ID: &str = "transfers";
/// The codes with which a producer learns that it has been fenced, which a timeout can always cause.
const FENCING: [Code; 2] = [Code::PRODUCER_FENCED, Code::INVALID_PRODUCER_EPOCH];
/// The codes that a correct producer never receives.
const INVALID: [Code; 3] = [
    Code::INVALID_TXN_STATE,
    Code::INVALID_PRODUCER_ID_MAPPING,
    Code::OUT_OF_ORDER_SEQUENCE_NUMBER,
];

enum Interruption {
    Fenced,
    Violation(Finding),
}

pub(super) struct Producer<'w> {
    context: &'w Context,
    coordinator: Option<Connection>,
    identity: messages::Producer,
    uses_version_2: bool,
    /// The sequence number of the next batch in each partition.
    sequence: u32,
    /// Whether a request was repeated in this epoch.
    has_retried: bool,
}

impl<'w> Producer<'w> {
    /// Runs transactions until the workload stops. Calls `on_commit` for each acknowledged commit.
    pub async fn run(context: &'w Context, model: &Mutex<Model>, on_commit: impl Fn()) -> Result<(), Finding> {
        let mut producer = Producer {
            context,
            coordinator: None,
            identity: messages::Producer::default(),
            uses_version_2: false,
            sequence: 0,
            has_retried: false,
        };
        let (mut result, mut is_last) = (producer.init().await, false);
        for number in 1.. {
            match result {
                Err(Interruption::Violation(finding)) => return Err(finding),
                // In version 1, a delayed copy of a request could become part of the next transaction.
                Ok(()) if producer.uses_version_2 || !producer.has_retried => {}
                Ok(()) | Err(Interruption::Fenced) => {
                    result = producer.init().await;
                    continue;
                }
            }
            if is_last {
                break;
            }
            is_last = context.should_stop();
            context.pause().await;
            result = producer.transact(model, number, is_last).await;
            if model.lock().commits.get(&number) == Some(&Commit::Acknowledged) {
                on_commit();
            }
        }
        model.lock().is_finished = true;
        Ok(())
    }

    async fn init(&mut self) -> Result<(), Interruption> {
        let request = InitProducerId {
            transactional_id: Some(ID.to_owned()),
            timeout_ms: self.context.pick(&[1000, 60_000, 60_000]),
            ..InitProducerId::default()
        };
        let response = self.call(5, &request).await?;
        (self.identity.id, self.identity.epoch) = (response.producer, response.epoch);
        (self.uses_version_2, self.sequence, self.has_retried) = (self.context.below(2) == 0, 0, false);
        Ok(())
    }

    /// Runs one transaction. The last one is aborted, so that the final check of the group's offset covers an abort.
    async fn transact(&mut self, model: &Mutex<Model>, number: i64, is_last: bool) -> Result<(), Interruption> {
        self.write(number).await?;
        self.context.pause().await;
        let choice = self.context.below(if is_last { 2 } else { 6 });
        let mut end = EndTxn {
            transactional_id: ID.to_owned(),
            producer: self.identity.clone(),
            commits: choice >= 2,
        };
        let version = if self.uses_version_2 { 5 } else { 4 };
        if choice == 0 {
            // The producer is replaced, and its old instance still tries to commit.
            self.init().await?;
            end.commits = true;
            let is_fenced = matches!(self.call(version, &end).await, Err(Interruption::Fenced));
            let fenced = ensure(is_fenced, FENCED, || format!("transaction {number} was not fenced"));
            return fenced.map_err(Interruption::Violation);
        }
        if end.commits {
            model.lock().commits.insert(number, Commit::Requested);
        }
        let response = self.call(version, &end).await?;
        if end.commits {
            model.lock().commits.insert(number, Commit::Acknowledged);
        }
        if self.uses_version_2 {
            (self.identity, self.sequence) = (response.producer, 0);
        }
        Ok(())
    }

    async fn write(&mut self, number: i64) -> Result<(), Interruption> {
        let (transactional_id, producer) = (ID.to_owned(), self.identity.clone());
        if !self.uses_version_2 {
            let partitions = AddPartitionsToTxn {
                transactional_id: transactional_id.clone(),
                producer: producer.clone(),
                topics: TOPICS.map(|topic| (topic.to_owned(), vec![0])).to_vec(),
            };
            self.call(3, &partitions).await?;
            let group = AddOffsetsToTxn {
                transactional_id: transactional_id.clone(),
                producer: producer.clone(),
                group: GROUP.to_owned(),
            };
            self.call(4, &group).await?;
        }
        let sequenced = Sequenced {
            producer: producer.id as u64,
            epoch: producer.epoch as u16,
            first: self.sequence,
        };
        let record = Record {
            key: Some(number.to_string().into()),
            value: Some(number.to_string().into()),
            ..Record::default()
        };
        let batch = batch::encode_transactional(&[(Offset(0), record)], sequenced);
        let produce = Produce {
            transactional_id: Some(transactional_id.clone()),
            acks: -1,
            topics: TOPICS.map(|topic| (topic.into(), vec![(0, batch.clone())])).to_vec(),
            ..Produce::default()
        };
        self.call(if self.uses_version_2 { 12 } else { 11 }, &produce).await?;
        self.sequence += 1;
        let offset = TxnCommit {
            offset: number,
            ..TxnCommit::default()
        };
        let offsets = TxnOffsetCommit {
            transactional_id,
            group: GROUP.to_owned(),
            producer,
            topics: vec![(PLAIN.to_owned(), vec![offset])],
            ..TxnOffsetCommit::default()
        };
        self.call(if self.uses_version_2 { 5 } else { 4 }, &offsets).await?;
        Ok(())
    }

    /// Repeats a request until it succeeds or the producer is fenced.
    async fn call<C: Call>(&mut self, version: i16, request: &C) -> Result<C::Response, Interruption> {
        loop {
            let mut codes = Vec::new();
            match self.attempt(version, request).await {
                Ok(response) => {
                    response.visit_codes(&mut |code| codes.extend((code != Code::NONE).then_some(code)));
                    if codes.is_empty() {
                        return Ok(response);
                    }
                    self.context
                        .record_error(anyhow!("{} failed with {codes:?}", C::API.name));
                }
                Err(error) => self.context.record_error(error),
            }
            // A restore or a lost cluster can undo the producer's registration.
            let is_forgotten = |code: &Code| INVALID.contains(code) && self.context.disruptions() > 0;
            if codes.iter().any(|code| FENCING.contains(code) || is_forgotten(code)) {
                return Err(Interruption::Fenced);
            }
            let is_valid = !codes.iter().any(|code| INVALID.contains(code));
            let detail = || format!("{} of {:?} failed with {codes:?}", C::API.name, self.identity);
            ensure(is_valid, super::ATOMIC, detail).map_err(Interruption::Violation)?;
            (self.coordinator, self.has_retried) = (None, true);
            self.context.pause().await;
        }
    }

    async fn attempt<C: Call>(&mut self, version: i16, request: &C) -> anyhow::Result<C::Response> {
        let coordinator = match &mut self.coordinator {
            Some(coordinator) => coordinator,
            none => none.insert(Connection::to_coordinator(self.context, GROUP).await?),
        };
        coordinator.call_in(version, request).await
    }
}
