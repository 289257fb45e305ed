//! The conditions that a node reports although they do not keep it from serving: expiring credentials, unreadable
//! rows, and waits.

use client::wire::{HealthCode, NodeProblem, NodeStatus, Role};
use machine::{Catalog, LeaderWait, LeaderWaitKind, Setting, Stage};

use super::expiry;
use crate::service::Api;

/// Returns the notices of this node, whose status is `own`.
pub(super) fn of_node(api: &Api, own: &NodeStatus) -> Vec<NodeProblem> {
    let catalog = api.cluster.catalog();
    let mut notices = expiry::warnings(api, &catalog, &own.name);
    if own.role == Role::Leader {
        notices.extend(waiting_changes(api, &catalog));
        notices.extend(unreadable_rows(&catalog));
        notices.extend(catalog.held_schedules().filter(|_| catalog.serves()).map(|name| {
            let cause =
                format!("the timers and calls of {name} are held, because a migration has ended without a cutover");
            NodeProblem::new(HealthCode::TimersHeld, cause)
        }));
        if api.cluster.rejects_keys() && catalog.serves() {
            notices.push(rejected_keys(api, &catalog));
        }
        notices.extend(api.cluster.leader_waits().into_iter().map(leader_wait));
    }
    notices.extend(quiet_period(api, &catalog, &own.name));
    if api.authenticator.lacks_jwt_keys() {
        let cause = format!(
            "node {} accepts no JWTs, because it cannot download the identity provider's keys",
            own.name
        );
        notices.push(NodeProblem::new(HealthCode::JwtKeysMissing, cause));
    }
    notices
}

fn rejected_keys(api: &Api, catalog: &Catalog) -> NodeProblem {
    let paused = Vec::from_iter(catalog.applications_with_paused_keys(api.now().log)).join(", ");
    let reason = if catalog.setting(Setting::IdempotencyKeysPaused) == Some(1) {
        "idempotency-keys-paused is 1".to_owned()
    } else if paused.is_empty() {
        "the stored keys have reached their size limit".to_owned()
    } else {
        format!("a migration of {paused} has ended without a cutover")
    };
    let cause = format!("requests with a new Idempotency-Key are rejected, because {reason}");
    NodeProblem::new(HealthCode::IdempotencyKeysRejected, cause)
}

/// Returns the blockers of the running membership and TLS changes. Other kinds have separate findings.
fn waiting_changes(api: &Api, catalog: &Catalog) -> Vec<NodeProblem> {
    let members = catalog.members_change().map(|(id, ..)| id);
    let running = members.into_iter().chain(catalog.security_change().map(|(id, ..)| id));
    let notices = running.flat_map(|id| {
        let blockers = machine::change::report(catalog, id, api.now().log).blockers.into_iter();
        blockers.map(move |blocker| format!("change {id} is waiting: {}", blocker.kind))
    });
    notices
        .map(|cause| NodeProblem::new(HealthCode::ChangeWaiting, cause))
        .collect()
}

/// Returns a notice for each table in which a background check or a conversion has found unreadable rows. It quotes no
/// row, because the caller may not be allowed to read the table.
fn unreadable_rows(catalog: &Catalog) -> Vec<NodeProblem> {
    let mut notices = Vec::new();
    for name in catalog
        .background_checks
        .keys()
        .filter(|name| catalog.serves_application(name))
    {
        notices.extend(catalog.unreadable_tables(name).map(|check| {
            let (count, table) = (check.failed, &check.table);
            let cause = format!("the active version of {name} cannot read {count} of the rows in table {table}");
            NodeProblem::new(HealthCode::RowsUnreadable, cause)
        }));
    }
    let all = catalog.conversions.iter();
    for (application, conversions) in all.filter(|(name, _)| catalog.serves_application(name)) {
        let active = catalog.active_version(application);
        for (table, conversion) in conversions {
            let spec = active.and_then(|version| version.manifest.table(table));
            let is_reported = catalog.unreadable_tables(application).any(|it| it.table == *table);
            if conversion.failed > 0 && !is_reported && spec.is_some_and(|spec| spec.shape == conversion.to) {
                let cause = format!(
                    "{} of the rows in table {table} of {application} could not be converted to shape {}",
                    conversion.failed, conversion.to.0
                );
                notices.push(NodeProblem::new(HealthCode::RowsUnreadable, cause));
            }
        }
    }
    notices
}

fn leader_wait(wait: LeaderWait) -> NodeProblem {
    let code = match wait.kind {
        LeaderWaitKind::Level => HealthCode::LevelPending,
        LeaderWaitKind::Membership => HealthCode::MembershipPending,
        LeaderWaitKind::Topology => HealthCode::TopologyDeviation,
        LeaderWaitKind::LeaderDisplaced => HealthCode::LeaderDisplaced,
    };
    NodeProblem::new(code, wait.message)
}

/// Returns the countdown until this node's recent clients no longer block the planned TLS change. It is not part of
/// the blocker, because every update of a blocker is a log entry.
fn quiet_period(api: &Api, catalog: &Catalog, name: &str) -> Option<NodeProblem> {
    let (id, change, planned) = catalog.security_change()?;
    if change.stage == Stage::Switched {
        return None;
    }
    let distrusted = planned.after.distrusted.iter().map(|digest| digest.0).collect();
    let left = api
        .authenticator
        .tls()?
        .quiet_period_left(planned.after.tls_only, distrusted)?;
    let cause = format!(
        "change {id} needs one minute without a client that it would reject; on node {name}, that minute ends in {} s",
        left.as_millis().div_ceil(1000)
    );
    Some(NodeProblem::new(HealthCode::TlsQuietPeriod, cause))
}
