//! The session and rebalance timeouts of the consumer protocol. They start again at each new coordinator.

use std::collections::BTreeMap;
use std::time::Duration;

use environment::Instant;
use machine::kafka::{ConsumerGroup, ConsumerMember, GroupStep, Operation, State};
use machine::{Catalog, Setting};

/// The default of `consumer-session-seconds`, as in Kafka.
const SESSION_SECONDS: u64 = 45;
/// The minimum interval between two checks of all members.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);

pub(super) fn session_timeout(catalog: &Catalog) -> Duration {
    let seconds = catalog.setting(Setting::ConsumerSessionSeconds);
    Duration::from_secs(seconds.unwrap_or(SESSION_SECONDS))
}

#[derive(Default)]
pub(super) struct ConsumerTimers {
    next_check: Instant,
    /// The timers by group and member id.
    groups: BTreeMap<String, BTreeMap<String, MemberTimers>>,
}

struct MemberTimers {
    last_seen: Instant,
    /// The epoch in which the member must release partitions, and the time at which this node first observed that.
    revoking: Option<(u32, Instant)>,
}

impl ConsumerTimers {
    pub fn record_heartbeat(&mut self, group: &str, member: &str, now: Instant) {
        if let Some(timers) = self.groups.get_mut(group).and_then(|members| members.get_mut(member)) {
            timers.last_seen = now;
        }
    }

    /// Returns the evictions that are due.
    pub fn due(&mut self, state: &State, session: Duration, now: Instant) -> Vec<Operation> {
        if now < self.next_check {
            return Vec::new();
        }
        self.groups.retain(|name, _| state.consumer_groups.contains_key(name));
        let mut due = Vec::new();
        for (name, group) in state.consumer_groups.iter() {
            let timers = self.groups.entry(name.clone()).or_default();
            let members = expired(timers, group, session, now);
            if !members.is_empty() {
                due.push(Operation::Group {
                    group: name.clone(),
                    step: GroupStep::Evict { members },
                });
            }
        }
        if due.is_empty() {
            self.next_check = now + CHECK_INTERVAL;
        }
        due
    }
}

fn expired(
    timers: &mut BTreeMap<String, MemberTimers>,
    group: &ConsumerGroup,
    session: Duration,
    now: Instant,
) -> Vec<String> {
    timers.retain(|id, _| group.members.contains_key(id));
    let members = group.members.iter().filter(|(id, member)| {
        let timers = timers.entry((*id).clone()).or_insert(MemberTimers {
            last_seen: now,
            revoking: None,
        });
        timers.has_expired(member, session, now)
    });
    members.map(|(id, _)| id.clone()).collect()
}

impl MemberTimers {
    fn has_expired(&mut self, member: &ConsumerMember, session: Duration, now: Instant) -> bool {
        let continued = self.revoking.filter(|(epoch, _)| *epoch == member.epoch);
        self.revoking = (!member.revoking.is_empty()).then_some(continued.unwrap_or((member.epoch, now)));
        let rebalance = Duration::from_millis(member.profile.rebalance_ms.into());
        now - self.last_seen > session || self.revoking.is_some_and(|(_, since)| now - since > rebalance)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;

    /// Returns the first second in which a member is evicted. It sends heartbeats until `active_seconds`.
    fn eviction_second(is_revoking: bool, active_seconds: u64) -> Option<u64> {
        let mut member = ConsumerMember::default();
        member.profile.rebalance_ms = 20_000;
        member.revoking.extend(is_revoking.then_some(((1, 0), 1)));
        let mut group = ConsumerGroup::default();
        group.members.insert("a".into(), Arc::new(member));
        let mut state = State::default();
        state.consumer_groups.insert("g".into(), Arc::new(group));
        let mut timers = ConsumerTimers::default();
        (0..100).find(|second| {
            let now = Instant(Duration::from_secs(1000 + second));
            if *second <= active_seconds {
                timers.record_heartbeat("g", "a", now);
            }
            !timers.due(&state, Duration::from_secs(10), now).is_empty()
        })
    }

    #[test]
    fn silent_and_stuck_members_are_evicted() {
        assert_eq!(eviction_second(false, 100), None);
        assert_eq!(eviction_second(false, 5), Some(16));
        assert_eq!(eviction_second(true, 100), Some(21));
    }
}
