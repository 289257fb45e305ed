//! The health of the migrations that copy data into this cluster.

use std::collections::BTreeMap;
use std::time::Duration;

use environment::Instant;
use machine::migration::model::kafka_import::KafkaImport;
use machine::migration::model::replication::ReplicationVerdict;
use machine::{Catalog, ChangeId, Migration, Problem, ProblemKind, Stage};

use crate::state::cluster_reports::Findings;

/// Lag above which a migration is reported.
const LAG_MAX: Duration = Duration::from_secs(30);

/// Returns the problem of a running migration that the catalog records, if there is one.
pub(crate) fn recorded_problem(catalog: &Catalog, id: ChangeId, migration: &Migration) -> Option<Problem> {
    let name = describe(id, migration);
    if let Some(row) = migration.tables.iter().find_map(|table| table.stuck.as_ref()) {
        return Some(ProblemKind::MigrationBlocked.with(format!(
            "{name} is blocked by a row that cannot be imported ({}): fix the cause, and run `seachange migrate \
             resume {id}`",
            row.message()
        )));
    }
    if let Some(problem) = kafka_problem(catalog, id) {
        return Some(problem);
    }
    if !migration.source_error.is_empty() {
        return Some(ProblemKind::MigrationStalled.with(format!(
            "{name} cannot read from its source ({}): see `seachange migrate show {id}`",
            migration.source_error
        )));
    }
    if migration.paused && migration.plan.since.is_some() {
        return Some(ProblemKind::RevertUnavailable.with(format!(
            "{name} is paused, so the cutover cannot be reverted: run `seachange migrate resume {id}`"
        )));
    }
    let ReplicationVerdict::Different { index, tables } = &catalog.replications.get(&id)?.verdict else {
        return None;
    };
    Some(ProblemKind::MigrationDiverged.with(format!(
        "{name} differs from its source in {}, as of source entry {index}: run `seachange migrate compare {id}`, and \
         then `seachange migrate resume {id} --resync`",
        tables.join(", ")
    )))
}

fn kafka_problem(catalog: &Catalog, id: ChangeId) -> Option<Problem> {
    let (stage, migration, import) = catalog
        .running_kafka_import()
        .filter(|(.., import)| import.change == id)?;
    let is_readable = migration.source_error.is_empty();
    match (stage, import.problems.first_key_value()) {
        (Stage::Switched, Some((name, what))) => {
            let (subject, clients) = match KafkaImport::group_in(name) {
                Some(group) => (format!("group {group}"), "consumers"),
                None => (format!("topic {name}"), "producers"),
            };
            let remedy = format!("move its {clients}, and see `seachange migrate show {id}`");
            Some(ProblemKind::SplitBrain.with(format!(
                "the source of migration {id} is still in use ({subject}: {what}): {remedy}"
            )))
        }
        (_, Some((topic, reason))) if is_readable => Some(ProblemKind::MigrationBlocked.with(format!(
            "migration {id} cannot copy topic {topic} ({reason}): see `seachange migrate show {id}`"
        ))),
        (Stage::Ready, None) if is_readable && import.lag_seconds > LAG_MAX.as_secs() => Some(lagging(id, migration)),
        _ => None,
    }
}

fn describe(id: ChangeId, migration: &Migration) -> String {
    let direction = if migration.plan.since.is_some() { "reverse " } else { "" };
    format!("{direction}migration {id} of {}", migration.plan.application)
}

/// The time at which this leader first saw each migration follow its source. It stands in for the last successful read
/// of a migration that this leader has never read.
#[derive(Default)]
pub(super) struct LagTracker(BTreeMap<ChangeId, Instant>);

impl LagTracker {
    /// Adds the lags and problems of the running migrations to `findings`.
    pub(super) fn check(
        &mut self,
        catalog: &Catalog,
        lag_of: impl Fn(ChangeId, &Migration) -> Option<Duration>,
        now: Instant,
        findings: &mut Findings,
    ) {
        let earlier = std::mem::take(&mut self.0);
        if let Some((Stage::Ready, _, import)) = catalog.running_kafka_import() {
            findings
                .lags
                .insert(import.change, Duration::from_secs(import.lag_seconds));
        }
        for (id, change, migration) in catalog.migrations().filter(|(.., it)| !it.plan.from.is_empty()) {
            let (source, problem) = (migration.plan.cluster, recorded_problem(catalog, id, migration));
            let is_explained = problem.is_some();
            let report = findings.outgoing.entry(source).or_default();
            report.applications.push(migration.plan.application.clone());
            report.problems.extend(problem);
            if change.stage != Stage::Ready {
                continue;
            }
            let since = *self.0.entry(id).or_insert(earlier.get(&id).copied().unwrap_or(now));
            let lag = lag_of(id, migration).unwrap_or(now - since);
            findings.lags.insert(id, lag);
            if lag > LAG_MAX && !is_explained {
                findings.add(source, lagging(id, migration));
            }
        }
    }
}

fn lagging(id: ChangeId, migration: &Migration) -> Problem {
    let remedy = if migration.paused {
        format!("it is paused, so run `seachange migrate resume {id}`")
    } else {
        "raise its rate limit, or give its cluster more capacity".to_owned()
    };
    let (name, seconds) = (describe(id, migration), LAG_MAX.as_secs());
    ProblemKind::MigrationLagging.with(format!("{name} is more than {seconds} s behind its source: {remedy}"))
}

#[cfg(test)]
mod tests {
    use machine::migration::model::replication::Replication;
    use machine::{Change, ClusterId, Index, PlanMigration, Subject};

    use super::*;

    const SOURCE: ClusterId = ClusterId(7);

    fn following() -> Change {
        let plan = PlanMigration {
            application: "ledger".into(),
            from: vec!["127.0.0.1:1".into()],
            cluster: SOURCE,
            tables: Vec::new(),
            streams: Vec::new(),
            since: None,
            follow: true,
            whole: true,
            rate: 1,
            deadline: None,
        };
        Change {
            subject: Subject::Migration(Migration {
                plan,
                paused: false,
                source_error: String::new(),
                tables: Vec::new(),
                streams: Vec::new(),
            }),
            stage: Stage::Ready,
            readiness: BTreeMap::new(),
            switch_index: None,
            history: Vec::new(),
        }
    }

    #[test]
    fn paused_reverse_migration_is_reported_at_once() {
        let Subject::Migration(mut migration) = following().subject else {
            unreachable!()
        };
        for (since, kind) in [(None, None), (Some(Index(3)), Some(ProblemKind::RevertUnavailable))] {
            (migration.paused, migration.plan.since) = (true, since);
            let problem = recorded_problem(&Catalog::default(), ChangeId(4), &migration);
            assert_eq!(problem.map(|it| it.kind), kind);
        }
    }

    #[test]
    fn source_is_told_of_lag_and_differences() {
        let (mut catalog, mut tracker, id) = (Catalog::default(), LagTracker::default(), ChangeId(4));
        catalog.changes.insert(id, following());
        let mut kinds = |catalog: &Catalog, lag: Option<Duration>, after: Duration| {
            let mut findings = Findings::default();
            tracker.check(catalog, |_, _| lag, Instant::default() + after, &mut findings);
            Vec::from_iter(findings.outgoing[&SOURCE].problems.iter().map(|problem| problem.kind))
        };
        assert_eq!(kinds(&catalog, None, Duration::ZERO), []);
        assert_eq!(kinds(&catalog, None, LAG_MAX * 2), [ProblemKind::MigrationLagging]);
        assert_eq!(kinds(&catalog, Some(LAG_MAX), LAG_MAX * 2), []);
        let (index, tables) = (Index(9), vec!["accounts".to_owned()]);
        let replication = Replication {
            verdict: ReplicationVerdict::Different { index, tables },
            ..Replication::default()
        };
        catalog.replications.insert(id, replication);
        assert_eq!(kinds(&catalog, None, LAG_MAX * 2), [ProblemKind::MigrationDiverged]);
    }
}
