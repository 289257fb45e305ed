//! The health of the clusters that are expected to copy data from this cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use client::wire::{Code, MigrationStatus};
use environment::Instant;
use machine::{Catalog, Change, ChangeId, ClusterId, PeerReport, Problem, ProblemKind, Subject};

use super::{Backoff, Monitor};
use crate::migration::Error;
use crate::state::cluster_reports::Period;

/// Time without a report after which a cluster is queried instead. Release 0.2.0 sends no reports.
const QUERY_AFTER: Duration = Duration::from_secs(5);
/// Time after a switch within which the previous cluster must have started its reverse migrations.
const REVERSE_START_MAX: Duration = Duration::from_secs(10);
/// Time without any contact after which a cluster is reported.
const SILENCE_MAX: Duration = Duration::from_secs(60);
/// The same for the previous cluster of a takeover, without which the takeover cannot be reverted.
const PREVIOUS_SILENCE_MAX: Duration = Duration::from_secs(15);

/// The reasons why a cluster is expected to copy data from this one.
#[derive(Debug, Default)]
struct Expectation {
    /// Empty if the cluster is known only as the reader of a journal.
    addresses: Vec<String>,
    reads_journal: bool,
    /// The takeover from that cluster that can still be reverted, and the applications that it moved.
    takeover: Option<(ChangeId, BTreeSet<String>)>,
}

fn expectations(catalog: &Catalog) -> BTreeMap<ClusterId, Expectation> {
    let (mut all, service) = (BTreeMap::<ClusterId, Expectation>::new(), &catalog.cluster.service);
    if !catalog.serves() {
        return all;
    }
    for (cluster, addresses) in &service.successors {
        if !service.predecessors.contains(cluster) {
            all.entry(*cluster).or_default().addresses.clone_from(addresses);
        }
    }
    for cluster in catalog.journals.values().flat_map(|journal| journal.readers.keys()) {
        all.entry(*cluster).or_default().reads_journal = true;
    }
    for (id, takeover) in catalog.revertible_takeovers() {
        let (cluster, opened) = (takeover.plan.cluster, catalog.changes[&id].switch_index);
        // The migrations that ran up to the fence ended with the entry at which this cluster began to serve.
        let moved = |change: &Change| match &change.subject {
            Subject::Migration(migration) if migration.plan.cluster == cluster && migration.plan.follow => {
                let ended = change.history.last().map(|event| event.index);
                (ended == opened).then(|| migration.plan.application.clone())
            }
            _ => None,
        };
        let expectation = all.entry(cluster).or_default();
        expectation.addresses.clone_from(&takeover.plan.from);
        expectation.takeover = Some((id, catalog.changes.values().filter_map(moved).collect()));
    }
    all
}

/// This leader's contact with one cluster.
struct Contact {
    expected_since: Instant,
    heard_at: Instant,
    queries: Backoff,
}

impl Contact {
    fn new(now: Instant) -> Contact {
        Contact {
            expected_since: now,
            heard_at: now,
            queries: Backoff::default(),
        }
    }

    /// Evaluates the cluster's current report, if it has one.
    fn problem(
        &mut self,
        cluster: ClusterId,
        expectation: &Expectation,
        report: Option<&PeerReport>,
        now: Instant,
    ) -> Option<Problem> {
        let name = cluster.name();
        // A cluster that responds but copies nothing still leaves its journal growing.
        let is_idle_reader = |report: &PeerReport| {
            report.applications.is_empty() && expectation.reads_journal && expectation.takeover.is_none()
        };
        if report.is_some_and(|report| !is_idle_reader(report)) {
            self.heard_at = now;
        }
        let limit = if expectation.takeover.is_some() {
            PREVIOUS_SILENCE_MAX
        } else {
            SILENCE_MAX
        };
        if now - self.heard_at > limit {
            let seconds = limit.as_secs();
            return Some(ProblemKind::MigrationTargetSilent.with(match &expectation.takeover {
                Some((id, _)) => format!(
                    "cluster {name} has not been heard from for more than {seconds} s, so takeover {id} cannot be \
                     reverted: start that cluster, or run `seachange migrate finalize --force` if it is gone"
                ),
                None => format!(
                    "cluster {name} is registered to copy data from this cluster, but has not done so for more than \
                     {seconds} s: start it, or run `seachange migrate forget {name}` if its migration is abandoned"
                ),
            }));
        }
        let ((id, moved), report) = expectation.takeover.as_ref().zip(report)?;
        let missing = moved.iter().filter(|it| !report.applications.contains(it));
        let missing = Vec::from_iter(missing.map(String::as_str)).join(", ");
        (!missing.is_empty() && now - self.expected_since > REVERSE_START_MAX).then(|| {
            ProblemKind::RevertUnavailable.with(format!(
                "cluster {name} has no reverse migration of {missing}, so takeover {id} cannot be reverted: if it \
                 was stopped, run `seachange migrate start --follow --overwrite` in that cluster with this one as the \
                 source, and otherwise see its leader's log; if you do not need to revert, run `seachange migrate finalize`"
            ))
        })
    }
}

/// The contact with each expected cluster, since the fence with the given number.
#[derive(Default)]
pub(super) struct Targets {
    fences: u64,
    contacts: BTreeMap<ClusterId, Contact>,
}

impl Targets {
    pub(super) async fn check(&mut self, monitor: &Monitor, catalog: &Catalog) -> Vec<(ClusterId, Problem)> {
        let (expected, now) = (expectations(catalog), monitor.watch.now());
        let fences = std::mem::replace(&mut self.fences, catalog.cluster.service.fences);
        let is_same_period = fences == self.fences;
        self.contacts
            .retain(|it, _| is_same_period && expected.contains_key(it));
        for cluster in expected.keys() {
            self.contacts.entry(*cluster).or_insert_with(|| Contact::new(now));
        }
        let mut checks = Vec::new();
        for ((&cluster, contact), expectation) in self.contacts.iter_mut().zip(expected.values()) {
            checks.push(async move {
                query_if_silent(monitor, catalog, cluster, expectation, contact).await;
                let now = monitor.watch.now();
                let report = monitor
                    .watch
                    .state
                    .cluster_reports
                    .report_of(cluster, Period::of(catalog), now);
                let report = report.map(|(_, report)| report);
                Some((cluster, contact.problem(cluster, expectation, report.as_ref(), now)?))
            });
        }
        futures::future::join_all(checks).await.into_iter().flatten().collect()
    }
}

/// Builds a report from the list of migrations of a cluster that has sent none recently.
async fn query_if_silent(
    monitor: &Monitor,
    catalog: &Catalog,
    cluster: ClusterId,
    expectation: &Expectation,
    contact: &mut Contact,
) {
    let (reports, now) = (&monitor.watch.state.cluster_reports, monitor.watch.now());
    let (own, period) = (catalog.cluster.id, Period::of(catalog));
    let age = reports.report_of(cluster, period, now).map(|(age, _)| age);
    let is_silent = age.unwrap_or(now - contact.expected_since) >= QUERY_AFTER;
    if !is_silent || expectation.addresses.is_empty() || !contact.queries.is_due(now) {
        return;
    }
    let addresses = contact.queries.rotate(&expectation.addresses);
    let query = async {
        let remote = monitor.identified(cluster, &addresses).await?;
        Ok(remote.list_migrations().await?.migrations)
    };
    let result: Result<Vec<MigrationStatus>, Error> = monitor.within_timeout(query).await;
    contact.queries.record(result.is_ok(), now);
    match result {
        Ok(migrations) => drop(reports.exchange(cluster, report_from(&migrations, own), period, monitor.watch.now())),
        // The cluster is running, but this cluster's nodes have no role there.
        Err(Error::Remote(error)) if matches!(error.code(), Code::Unauthenticated | Code::PermissionDenied) => {
            if !expectation.reads_journal {
                contact.heard_at = now;
            }
        }
        Err(_) => {}
    }
}

fn report_from(migrations: &[MigrationStatus], source: ClusterId) -> PeerReport {
    let (mut report, source) = (PeerReport::default(), source.name());
    for migration in migrations
        .iter()
        .filter(|it| it.cluster == source && !it.stage.is_final())
    {
        report.applications.push(migration.application.clone());
        let stuck = migration.tables.iter().find_map(|table| table.stuck.as_ref());
        let stuck = stuck.map(|reason| (ProblemKind::MigrationBlocked, reason));
        let stalled = migration.trouble.as_ref().map(|it| (ProblemKind::MigrationStalled, it));
        if let Some((kind, reason)) = stuck.or(stalled) {
            let (id, application) = (migration.id, &migration.application);
            report.problems.push(kind.with(format!(
                "migration {id} of {application} makes no progress ({reason}): see `seachange migrate show {id}`"
            )));
        }
    }
    report
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the problem of a cluster that has reported `applications`, or nothing, for the given time.
    fn problem(expectation: &Expectation, applications: Option<&[&str]>, after: Duration) -> Option<ProblemKind> {
        let report = applications.map(|names| PeerReport {
            applications: names.iter().map(|name| (*name).to_owned()).collect(),
            ..PeerReport::default()
        });
        let (mut contact, now) = (Contact::new(Instant::default()), Instant::default() + after);
        let problem = contact.problem(ClusterId(7), expectation, report.as_ref(), now);
        problem.map(|problem| problem.kind)
    }

    #[test]
    fn silent_journal_reader_is_reported() {
        let reader = Expectation {
            reads_journal: true,
            ..Expectation::default()
        };
        let (late, silent) = (SILENCE_MAX * 2, Some(ProblemKind::MigrationTargetSilent));
        assert_eq!(problem(&reader, None, SILENCE_MAX), None);
        assert_eq!(problem(&reader, None, late), silent);
        assert_eq!(problem(&reader, Some(&[]), late), silent);
        assert_eq!(problem(&reader, Some(&["ledger"]), late), None);
        assert_eq!(problem(&Expectation::default(), Some(&[]), late), None);
    }

    #[test]
    fn missing_reverse_migration_is_reported() {
        let predecessor = Expectation {
            takeover: Some((ChangeId(4), ["ledger".to_owned()].into())),
            ..Expectation::default()
        };
        let late = REVERSE_START_MAX * 2;
        assert_eq!(problem(&predecessor, Some(&[]), REVERSE_START_MAX), None);
        assert_eq!(problem(&predecessor, Some(&["ledger"]), late), None);
        let missing = problem(&predecessor, Some(&["notes"]), late);
        assert_eq!(missing, Some(ProblemKind::RevertUnavailable));
        assert_eq!(
            problem(&predecessor, None, late),
            Some(ProblemKind::MigrationTargetSilent)
        );
    }
}
