//! Combines the members' responses into one description of the cluster.

use std::collections::{BTreeMap, BTreeSet};

use super::thresholds::FAILED_TIMERS_LEVEL;
use super::{MemberObservation, Observations, Zones};
use crate::wire::{ClusterOverview, Member, MemberHealth, NodeStatus, ZoneTolerance};

pub(super) fn of(observations: &Observations) -> ClusterOverview {
    let (first, newest) = (&observations.first, observations.newest());
    let max = |field: fn(&NodeStatus) -> u64| observations.statuses().map(field).max().unwrap_or(0);
    let committed = max(|status| status.committed);
    let members = first.members.iter().zip(&observations.members);
    let members: Vec<MemberHealth> = members
        .map(|(member, observed)| member_health(member, observed, committed, newest))
        .collect();
    // A node keeps reporting the last leader that it knew, and an isolated leader keeps reporting itself. Only a
    // readiness check confirms that the leader has a quorum.
    let mut checks = observations.members.iter().flat_map(|member| &member.readiness);
    let has_quorum = checks.any(|check| check.health.leader.unwrap_or(check.health.ok));
    let mut clients = BTreeMap::<String, u64>::new();
    let statuses = observations.members.iter().flat_map(|member| &member.status);
    for connected in statuses.flat_map(|status| &status.clients) {
        let total = clients.entry(connected.binary.clone()).or_default();
        *total = total.saturating_add(connected.connections);
    }
    let voters = voter_sets(&members, newest);
    let failed_timers = observations.failed_timers.clone();
    ClusterOverview {
        cluster: first.cluster.clone(),
        level: newest.level,
        level_faults: newest.level_faults.clone(),
        term: newest.term,
        leader: newest.leader.filter(|_| has_quorum),
        leader_http: newest.leader_http.clone().filter(|_| has_quorum),
        elections: max(|status| status.elections),
        log_ahead_ms: max(|status| status.log_ahead_ms),
        timer_backlog: observations.timer_backlog,
        failed_timers: failed_timers.or_else(|| (newest.level < FAILED_TIMERS_LEVEL).then(Vec::new)),
        backup: observations.backup.clone(),
        paused: observations.paused,
        committed,
        may_fail: voters.iter().map(|set| fault_tolerance(set)).min().flatten(),
        zones: zone_tolerance(&voters),
        topology: newest.topology.clone(),
        members,
        clients,
        served_at: first.served_at.clone(),
        standby: super::standby::status(observations, newest.leader.filter(|_| has_quorum)),
    }
}

fn member_health(member: &Member, observed: &MemberObservation, committed: u64, newest: &NodeStatus) -> MemberHealth {
    let status = observed.status.as_ref().ok();
    let not_ready = match &observed.readiness {
        Some(readiness) => readiness.health.reason.clone(),
        None => Some("it did not respond to the readiness check".to_owned()),
    };
    MemberHealth {
        node: member.node,
        name: member.name.clone(),
        http_address: member.http_address.clone(),
        peer_address: member.peer_address.clone(),
        voter: member.voter,
        zone: member.zone.clone(),
        standby: newest.is_standby(member.node),
        binary: status.map_or(&member.binary, |status| &status.binary).clone(),
        reachable: status.is_some(),
        not_ready: not_ready.filter(|_| status.is_some() || observed.readiness.is_some()),
        error: observed.status.as_ref().err().map(ToString::to_string),
        role: status.map(|status| status.role),
        last: status.map(|status| status.last),
        committed: status.map(|status| status.committed),
        applied: status.map(|status| status.applied),
        lag: status.map(|status| committed.saturating_sub(status.applied)),
        digest: status.map(|status| status.digest.clone()),
        parked: status.and_then(|status| status.parked.clone()),
        refuses: status.and_then(|status| status.refuses.clone()),
        clock_off_ms: status.map(|status| status.clock_off_ms),
        process_ms: status.and_then(|status| status.process_ms),
        live_bytes: status.and_then(|status| status.live_bytes),
        stored_bytes: status.and_then(|status| status.stored_bytes),
    }
}

/// Returns the sets of voters that must each provide a majority. A joint configuration has two.
fn voter_sets<'m>(members: &'m [MemberHealth], newest: &NodeStatus) -> Vec<Vec<&'m MemberHealth>> {
    if newest.joint_voters.is_empty() {
        return vec![members.iter().filter(|member| member.voter).collect()];
    }
    let set = |ids: &Vec<u64>| members.iter().filter(|member| ids.contains(&member.node)).collect();
    newest.joint_voters.iter().map(set).collect()
}

/// Returns how many more voters may fail, or `None` if fewer than a majority are reachable.
///
/// Only ready voters count. A rebuilt voter is reachable but cannot vote yet, and it may report a different reason,
/// such as lag.
fn fault_tolerance(voters: &[&MemberHealth]) -> Option<u64> {
    let reachable = || voters.iter().filter(|member| member.reachable);
    let majority = voters.len() / 2 + 1;
    let ready = reachable().filter(|member| member.not_ready.is_none()).count();
    (reachable().count() >= majority).then(|| ready.saturating_sub(majority) as u64)
}

/// Returns the zone failures that the ready voters survive, or `None` if no voter has declared a zone.
fn zone_tolerance(sets: &[Vec<&MemberHealth>]) -> Option<ZoneTolerance> {
    sets.iter().flatten().find(|member| !member.zone.is_empty())?;
    let zones = Vec::from_iter(sets.iter().map(|voters| {
        let voters = voters.iter();
        Zones::from_iter(voters.map(|member| (member.zone.as_str(), member.reachable && member.not_ready.is_none())))
    }));
    let critical = BTreeSet::from_iter(zones.iter().flat_map(Zones::critical));
    Some(ZoneTolerance {
        may_fail: zones.iter().map(Zones::may_fail).min()? as u64,
        critical: critical.into_iter().map(str::to_owned).collect(),
    })
}
