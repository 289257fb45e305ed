//! Consumer group timeouts. Group membership is stored in the log, but the time of each member's last contact is only
//! in this node's memory. A new coordinator therefore gives every member a full timeout.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use environment::{Instant, timeout};
use machine::Term;
use machine::kafka::{
    Code, ConsumerMember, Group, GroupStep, KafkaError, Operation, OperationResult, Phase, Request, group_permission,
};
use parking_lot::Mutex;

use super::consumer_timers::{ConsumerTimers, session_timeout};
use super::patterns::PatternCache;
use crate::kafka::Broker;
use crate::kafka::batcher::await_result;
use crate::kafka::connection::Connection;

/// The interval between timeout checks.
const TICK: Duration = Duration::from_millis(100);
/// The time that the first member of a group waits for others to join.
const INITIAL_REBALANCE_DELAY: Duration = Duration::from_millis(500);

#[derive(Default)]
pub(in crate::kafka) struct Coordinator {
    state: Mutex<CoordinatorState>,
    pub(super) patterns: PatternCache,
}

#[derive(Default)]
struct CoordinatorState {
    /// The term in which this node is the coordinator. It is set only after the node has caught up with the log.
    term: Option<Term>,
    groups: BTreeMap<String, GroupTimers>,
    consumers: ConsumerTimers,
}

#[derive(Default)]
struct GroupTimers {
    /// The group's generation and phase. `since` is the time at which this node first observed them.
    stage: (u32, Phase),
    since: Instant,
    last_seen: BTreeMap<String, Instant>,
}

impl GroupTimers {
    /// Returns the step that an expired timeout requires for `group`, if any.
    fn due(&mut self, group: &Group, now: Instant) -> Option<GroupStep> {
        if self.stage != (group.generation, group.phase) {
            (self.stage, self.since) = ((group.generation, group.phase), now);
        }
        let ms = |ms: u32| Duration::from_millis(ms.into());
        self.last_seen.retain(|id, _| group.members.contains_key(id));
        let silent = group
            .members
            .iter()
            .filter(|(id, member)| now - *self.last_seen.entry((*id).clone()).or_insert(now) > ms(member.session_ms));
        let members: Vec<String> = silent.map(|(id, _)| id.clone()).collect();
        let is_late = group
            .members
            .values()
            .all(|member| now - self.since > ms(member.rebalance_ms));
        let settle = GroupStep::Settle {
            generation: group.generation,
        };
        match group.phase {
            _ if !members.is_empty() => Some(GroupStep::Evict { members }),
            Phase::Gathering => (now - self.since >= INITIAL_REBALANCE_DELAY).then_some(settle),
            Phase::Joining => is_late.then_some(settle),
            Phase::Assigning => is_late.then(|| GroupStep::Evict {
                members: vec![group.leader.clone()],
            }),
            Phase::Empty | Phase::Stable => None,
        }
    }
}

pub(in crate::kafka) async fn run(broker: Arc<Broker>) {
    while broker
        .stopping
        .unless_triggered(broker.environment.sleep(TICK))
        .await
        .is_some()
    {
        if broker.ensure_coordinator().await.is_err() {
            continue;
        }
        // A coordinator that lags or is parked would evict members for a phase that the group has already left.
        if broker.due().is_empty() || broker.fresh().await.is_err() {
            continue;
        }
        let mut queued = Vec::new();
        for operation in broker.due() {
            let request = Request {
                caller: None,
                operation,
            };
            queued.push(broker.queue(crate::kafka::batcher::COORDINATOR, request).await);
        }
        for queued in queued {
            // A failed operation is still due at the next tick, so the error can be ignored.
            let _ = await_result(queued).await;
        }
    }
}

/// Maps a log error to a code that makes members rediscover their coordinator without leaving their group.
pub(in crate::kafka) fn as_coordinator(refusal: KafkaError) -> KafkaError {
    match refusal.code {
        Code::NOT_LEADER_OR_FOLLOWER => Code::NOT_COORDINATOR.into(),
        Code::REQUEST_TIMED_OUT | Code::KAFKA_STORAGE_ERROR => Code::COORDINATOR_NOT_AVAILABLE.into(),
        _ => refusal,
    }
}

impl Broker {
    /// Checks that this node is the coordinator. A new coordinator first catches up with the log, so that it does not
    /// reject a member whose join it has not applied yet.
    pub(in crate::kafka) async fn ensure_coordinator(&self) -> Result<(), KafkaError> {
        if !self.is_leader() {
            *self.coordinator.state.lock() = CoordinatorState::default();
            return Err(Code::NOT_COORDINATOR.into());
        }
        let term = Some(self.cluster.status().term);
        if self.coordinator.state.lock().term != term {
            self.fresh().await.map_err(as_coordinator)?;
            *self.coordinator.state.lock() = CoordinatorState {
                term,
                ..CoordinatorState::default()
            };
        }
        Ok(())
    }

    /// Returns whether this node lists the groups and transactions. Only the coordinator does, because clients query every
    /// node and concatenate the results. Without a coordinator, an empty list would be wrong.
    pub(in crate::kafka) async fn lists_as_coordinator(&self) -> Result<bool, KafkaError> {
        let has_leader = self.fresh_for_admin().await.is_ok() && self.leader().is_some();
        if has_leader {
            Ok(self.is_leader())
        } else {
            Err(Code::COORDINATOR_LOAD_IN_PROGRESS.into())
        }
    }

    fn due(&self) -> Vec<Operation> {
        let state = self.topics.state().1;
        let session = session_timeout(&self.cluster.catalog());
        let coordinator = &mut *self.coordinator.state.lock();
        let now = self.environment.clock.now();
        let evictions = coordinator.consumers.due(&state, session, now);
        let groups = state.groups;
        let watched = &mut coordinator.groups;
        watched.retain(|name, _| groups.get(name).is_some_and(|group| !group.members.is_empty()));
        let due = groups
            .iter()
            .filter(|(_, group)| !group.members.is_empty())
            .filter_map(|(name, group)| {
                let step = watched.entry(name.clone()).or_default().due(group, now)?;
                Some(Operation::Group {
                    group: name.clone(),
                    step,
                })
            });
        due.chain(evictions).collect()
    }

    /// Returns a member of the consumer protocol.
    pub(super) fn consumer(&self, group: &str, member: &str) -> Option<Arc<ConsumerMember>> {
        let groups = self.topics.state().1.consumer_groups;
        groups.get(group)?.members.get(member).cloned()
    }

    pub(super) fn record_consumer_heartbeat(&self, group: &str, member: &str) {
        let timers = &mut self.coordinator.state.lock().consumers;
        timers.record_heartbeat(group, member, self.environment.clock.now());
    }

    pub(in crate::kafka) fn record_heartbeat(&self, group: &str, member: &str) {
        let mut watched = self.coordinator.state.lock();
        if let Some(heard) = watched
            .groups
            .get_mut(group)
            .and_then(|clocks| clocks.last_seen.get_mut(member))
        {
            *heard = self.environment.clock.now();
        }
    }

    /// Waits until `check` returns a value for the member's group. The member's session is kept alive during the wait.
    pub(in crate::kafka) async fn watch<T>(
        &self,
        name: &str,
        member: &str,
        check: impl Fn(&Group) -> Result<Option<T>, Code>,
    ) -> Result<T, KafkaError> {
        loop {
            self.ensure_coordinator().await?;
            self.record_heartbeat(name, member);
            let (applied, state) = self.topics.state();
            if let Some(found) = check(state.groups.get(name).ok_or(Code::UNKNOWN_MEMBER_ID)?)? {
                return Ok(found);
            }
            let _ = timeout(&self.environment, TICK, self.cluster.applied(applied.next())).await;
            // Throttle the loop: under load, entries are applied far more often than a group changes.
            self.environment.sleep(TICK / 20).await;
        }
    }
}

impl Connection {
    pub(in crate::kafka) fn require_group(&self, group: &str) -> Result<(), KafkaError> {
        self.require(&group_permission(group), Code::GROUP_AUTHORIZATION_FAILED)
    }

    /// Authorizes a group operation and proposes it to the log.
    pub(in crate::kafka) async fn step(&self, group: &str, step: GroupStep) -> OperationResult {
        self.require(&step.required_permission(group), Code::GROUP_AUTHORIZATION_FAILED)?;
        let operation = Operation::Group {
            group: group.to_owned(),
            step,
        };
        self.broker
            .submit(self.id, self.request(operation))
            .await
            .map_err(as_coordinator)
    }
}

#[cfg(test)]
mod tests {
    use machine::kafka::Member;

    use super::*;

    #[test]
    fn timeouts_start_when_coordinator_first_sees_group() {
        let evict = Some(GroupStep::Evict {
            members: vec!["a".into()],
        });
        let settle = Some(GroupStep::Settle { generation: 0 });
        for (phase, ms, due) in [
            (Phase::Stable, 9001, evict.clone()),
            (Phase::Gathering, 500, settle.clone()),
            (Phase::Joining, 3001, settle),
            (Phase::Assigning, 3001, evict),
        ] {
            let (mut group, mut clocks) = (Group::default(), GroupTimers::default());
            (group.phase, group.leader) = (phase, "a".into());
            group.members.insert(
                "a".into(),
                Member {
                    session_ms: 9000,
                    rebalance_ms: 3000,
                    ..Member::default()
                },
            );
            let found = [0, ms - 1, ms].map(|ms| clocks.due(&group, Instant(Duration::from_millis(1_000_000 + ms))));
            assert_eq!(found, [None, None, due]);
        }
    }
}
