//! The replicated state of Kafka clients: topics, producers, transactions and consumer groups.
//!
//! A partition is a stream, and a group's offset in a partition is a named consumer. This module does not parse Kafka's
//! wire format: the node that received the request has already validated and decoded it.

mod append_times;
mod brokers;
mod cleaning;
mod commands;
mod compacted;
mod config;
mod consumer_groups;
mod continuation;
mod copy;
mod defaults;
mod digests;
mod former_commands;
mod groups;
mod level_limits;
pub(crate) mod model;
mod newest;
mod permissions;
mod produce;
mod producer_index;
mod producers;
mod promotion;
mod rows;
#[cfg(test)]
pub(crate) mod samples;
mod source;
mod topic;
mod transactions;

use std::collections::BTreeMap;

pub use crate::streams::model::is_partition;
pub use compacted::records;
pub use config::{CONFIGS, Config, ConfigValues};
pub(crate) use copy::copied_producers;
pub use copy::{BatchRead, CLIENT_STATE_PREFIX, TopicDifference};
pub use defaults::BROKER_CONFIGS;
pub use model::brokers::{Brokers, Listeners};
pub use model::code::{Code, KafkaError, OperationResult};
pub use model::consumer_group::{
    Assignor, ConsumerGroup, ConsumerHeartbeat, ConsumerMember, MemberProfile, PartitionId, SubscribedTopic,
};
pub use model::group::{Group, Identity, Member, Phase};
pub use model::operation::{
    Cleaning, Committed, GroupStep, Operation, Produce, ProducePayload, Record, Request, Sequenced,
};
pub use model::state::{AppendTimes, Extent, State};
pub use model::topic::{ChangeTopic, ConfigChanges, Topic, TopicDefaults, TopicStep, replies_of};
pub use model::transaction::{
    Aborted, PartitionProducer, ProducerEpoch, ProducerPage, ProducerQuery, StagedOffset, Transaction, TransactionRole,
    TransactionStatus, TransactionStep,
};
pub use permissions::{group_deletion_permission, group_permission, transaction_permission};
pub use producer_index::producers;
pub use source::{COMMANDS, Source};
pub use transactions::{aborted, transactions};

use self::produce::Append;
use crate::command::fuel_budget::Proposer;
use crate::log::codec::Codec;
use crate::security::model::action;
use crate::{Action, Caller, Decision, Index, Machine, StateError, Stop, World, limits};

/// The reason why an operation did not complete.
enum OperationError {
    /// The operation was rejected and had no effect. The rest of the entry is still applied.
    Refused(KafkaError),
    /// The entry cannot be applied.
    Stop(Stop),
}

impl From<KafkaError> for OperationError {
    fn from(refusal: KafkaError) -> OperationError {
        OperationError::Refused(refusal)
    }
}

impl From<Code> for OperationError {
    fn from(code: Code) -> OperationError {
        OperationError::Refused(code.into())
    }
}

impl From<StateError> for OperationError {
    fn from(error: StateError) -> OperationError {
        OperationError::Stop(error.into())
    }
}

/// The context for applying one entry.
struct ApplyContext<'a, 'w> {
    machine: &'a mut Machine,
    world: &'a mut World<'w>,
    index: Index,
    /// See [`limits::KAFKA_REPLIES_BYTES_MAX`].
    reply_bytes_left: usize,
    /// The number of commands that the current operation has deferred.
    commands_left: u32,
    /// The buffer in which rows are encoded.
    scratch: Vec<u8>,
    /// The partition that was cleaned last, and the kind of its rows for the newest offsets.
    newest_kind: Option<(String, rows::Kind)>,
}

impl<'a, 'w> ApplyContext<'a, 'w> {
    fn new(machine: &'a mut Machine, index: Index, world: &'a mut World<'w>) -> Self {
        ApplyContext {
            machine,
            world,
            index,
            reply_bytes_left: limits::KAFKA_REPLIES_BYTES_MAX,
            commands_left: 0,
            scratch: Vec::new(),
            newest_kind: None,
        }
    }

    fn require(&self, caller: Option<&Caller>, permission: &Action<'_>, otherwise: Code) -> Result<(), KafkaError> {
        if self.machine.catalog.allows(caller, permission) {
            Ok(())
        } else {
            let frozen = action::denied(name_of(caller), permission);
            Err(otherwise.with_reason(crate::translate(&frozen)))
        }
    }
}

fn name_of(caller: Option<&Caller>) -> &str {
    caller.map_or(crate::ANONYMOUS, |caller| &caller.name)
}

impl Machine {
    /// Returns the in-memory state of groups and compacted partitions.
    #[must_use]
    pub fn kafka(&self) -> &State {
        &self.kafka
    }

    /// Returns the partitions whose extent or transactions in [`State`] have changed since the last call.
    pub fn take_changed_partitions(&mut self) -> std::collections::BTreeSet<String> {
        std::mem::take(&mut self.changed_partitions)
    }

    /// Checks that the code for all of an entry's commands is available. No part of the entry may be applied before
    /// that.
    pub(crate) fn require_kafka(&self, requests: &[Request], world: &mut World<'_>) -> Result<(), Stop> {
        for request in requests {
            if let Operation::Produce { produce } | Operation::ContinueCommands { produce, .. } = &request.operation
                && let Some(Source::Commands { application }) = self.catalog.source(&produce.topic)
            {
                self.require_code_of(application, world)?;
            }
        }
        Ok(())
    }

    pub(crate) fn apply_kafka(
        &mut self,
        index: Index,
        requests: Vec<Request>,
        world: &mut World<'_>,
    ) -> Result<Decision, Stop> {
        self.trail.clear();
        let mut entry = ApplyContext::new(self, index, world);
        let (mut replies, mut left) = (Vec::with_capacity(requests.len()), BTreeMap::new());
        for (position, Request { caller, operation }) in requests.into_iter().enumerate() {
            let caller = caller.as_ref();
            let done = match operation {
                Operation::NewProducer => entry.new_producer(position, caller),
                Operation::Produce { produce } => entry.produce(caller, produce, Append::Plain),
                Operation::ContinueCommands { produce, done } => entry.produce(caller, produce, Append::After(done)),
                Operation::ResumeCommands => {
                    entry.machine.end_deferral(Proposer::Kafka);
                    Ok(0)
                }
                Operation::Group { group, step } => entry.step_group(caller, &group, step),
                Operation::Transaction { id, step } => entry.step_transaction(position, caller, &id, step),
                Operation::SetOffline { nodes } => entry.update_brokers(|brokers| brokers.offline = nodes),
                Operation::Advertise { node, listeners } => {
                    entry.update_brokers(|brokers| drop(brokers.listeners.insert(node, listeners)))
                }
            };
            let reply = match done {
                Ok(number) => Ok(number),
                Err(OperationError::Refused(refusal)) => Err(refusal),
                Err(OperationError::Stop(stop)) => return Err(stop),
            };
            (Code::of(&reply).0, *reply.as_ref().unwrap_or(&0)).encode(&mut entry.machine.trail);
            replies.push(reply);
            if let count @ 1.. = std::mem::take(&mut entry.commands_left) {
                count.encode(&mut entry.machine.trail);
                left.insert(position as u32, count);
            }
        }
        self.end_commands(world);
        Ok(if left.is_empty() {
            Decision::Completed(replies)
        } else {
            Decision::Deferred { results: replies, left }
        })
    }
}
