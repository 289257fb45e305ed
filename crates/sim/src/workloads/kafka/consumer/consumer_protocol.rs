//! Membership with the consumer protocol (KIP-848).

use std::collections::BTreeSet;

use kafka::Uuid;
use kafka::messages::ConsumerGroupHeartbeat;
use machine::kafka::Code;

use super::{Consumer, GROUP, Positions, REBALANCE_MS};
use crate::workloads::kafka::connection::{Connection, accept};
use crate::workloads::kafka::{Failure, TOPIC};

const LEAVE: i32 = -1;

/// The last assignment that the member has received.
pub(super) type Assignment = Vec<(Uuid, Vec<u32>)>;

impl Consumer<'_> {
    /// Joins the group or sends a heartbeat, and returns the positions in the assigned partitions.
    pub(super) async fn follow_assignment(&mut self, coordinator: &mut Connection) -> Result<Positions, Failure> {
        // The positions are unknown after a commit without a response. A new member id fences that commit.
        if self.positions.is_none() {
            self.abandon();
            self.remove_abandoned(coordinator).await?;
            self.member = format!("{:x}", self.context.below(u64::MAX));
            self.generation = 0;
        }
        let assignor = ["uniform", "range"][(self.context.below(20) == 0) as usize];
        let request = ConsumerGroupHeartbeat {
            group: GROUP.to_owned(),
            member: self.member.clone(),
            member_epoch: self.generation,
            rebalance_ms: i32::from(REBALANCE_MS) * 2,
            topics: Some(vec![TOPIC.to_owned()]),
            assignor: Some(assignor.to_owned()),
            partitions: Some(self.assignment.clone()),
            ..ConsumerGroupHeartbeat::default()
        };
        let sent = self.model.lock().owners.send_heartbeat();
        let response = coordinator.call(&request).await?;
        if response.outcome.code == Code::UNSUPPORTED_VERSION {
            self.model.lock().uses_consumer_protocol = false;
        }
        self.accept("ConsumerGroupHeartbeat", response.outcome.code)?;
        self.model.lock().owners.accept_heartbeat(&self.member, sent)?;
        self.generation = response.member_epoch;
        if let Some(assignment) = response.assignment {
            self.assignment = assignment.0.topics;
        }
        let assigned: BTreeSet<u32> = self.assignment.iter().flat_map(|(_, all)| all.clone()).collect();
        self.hold(self.member.clone(), assigned.clone());
        let positions = self.positions.get_or_insert_default();
        positions.retain(|partition, _| assigned.contains(partition));
        let added = Vec::from_iter(assigned.into_iter().filter(|one| !positions.contains_key(one)));
        let resumed = if added.is_empty() {
            Positions::new()
        } else {
            self.resume(coordinator, added).await?
        };
        let positions = self.positions.get_or_insert_default();
        positions.extend(resumed);
        Ok(positions.clone())
    }

    /// Stops using the member id, which the next request to the coordinator removes from the group.
    pub(super) fn abandon(&mut self) {
        self.hold(String::new(), BTreeSet::new());
        self.assignment.clear();
        self.positions = None;
        let member = std::mem::take(&mut self.member);
        self.abandoned.extend((!member.is_empty()).then_some(member));
    }

    pub(super) async fn remove_abandoned(&mut self, coordinator: &mut Connection) -> anyhow::Result<()> {
        while let Some(member) = self.abandoned.last().cloned() {
            let request = ConsumerGroupHeartbeat {
                group: GROUP.to_owned(),
                member,
                member_epoch: LEAVE,
                ..ConsumerGroupHeartbeat::default()
            };
            match coordinator.call(&request).await?.outcome.code {
                Code::UNKNOWN_MEMBER_ID | Code::UNSUPPORTED_VERSION => {}
                code => accept("ConsumerGroupHeartbeat", code)?,
            }
            self.abandoned.pop();
        }
        Ok(())
    }
}
