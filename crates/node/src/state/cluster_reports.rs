//! The leader's findings about migrations and related clusters, and the reports that it has received from those
//! clusters. They are held only in memory, because a new leader collects them again within seconds.

use std::collections::BTreeMap;
use std::time::Duration;

use environment::Instant;
use machine::limits::{MANIFEST_ITEMS_MAX, REASON_BYTES_MAX, SUCCESSORS_MAX};
use machine::{Catalog, ChangeId, ClusterId, Index, PeerReport, Problem, ProblemKind};
use parking_lot::Mutex;

/// Time after which a report is ignored.
const REPORT_LIFETIME: Duration = Duration::from_secs(15);
/// Maximum number of problems that are retained from one report.
const REPORTED_PROBLEMS_MAX: usize = 16;

/// The interval between two changes of this cluster's role. A switch ends the migrations between two clusters, so the
/// findings and reports of another period are obsolete.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Period {
    fences: u64,
    is_undecided: bool,
}

impl Period {
    pub fn of(catalog: &Catalog) -> Period {
        let service = &catalog.cluster.service;
        Period {
            fences: service.fences,
            is_undecided: service.is_undecided(),
        }
    }
}

/// The result of the leader's latest check.
#[derive(Debug, Clone, Default)]
pub struct Findings {
    pub period: Period,
    /// The problems that cannot be derived from the catalog alone.
    pub problems: Vec<Problem>,
    /// The report for each other cluster.
    pub outgoing: BTreeMap<ClusterId, PeerReport>,
    /// The lag of each migration that follows its source.
    pub lags: BTreeMap<ChangeId, Duration>,
}

/// Another cluster's report.
#[derive(Debug)]
struct Received {
    at: Instant,
    period: Period,
    report: PeerReport,
}

impl Received {
    fn is_current(&self, period: Period, now: Instant) -> bool {
        self.period == period && now - self.at < REPORT_LIFETIME
    }
}

/// The findings of this node as leader, and the latest report of each other cluster.
#[derive(Debug, Default)]
pub struct ClusterReports {
    findings: Mutex<Findings>,
    received: Mutex<BTreeMap<ClusterId, Received>>,
    /// The latest handover for which this node knows that every reverse migration has been planned.
    pub reversed_handover: Mutex<Option<Index>>,
}

impl ClusterReports {
    pub fn publish(&self, findings: Findings) {
        *self.findings.lock() = findings;
    }

    pub fn findings(&self) -> Findings {
        self.findings.lock().clone()
    }

    /// Stores another cluster's report within fixed size limits, and returns this cluster's report for it.
    pub fn exchange(&self, sender: ClusterId, mut report: PeerReport, period: Period, now: Instant) -> PeerReport {
        report.applications.truncate(MANIFEST_ITEMS_MAX);
        report.problems.truncate(REPORTED_PROBLEMS_MAX);
        for Problem { message, .. } in &mut report.problems {
            let text = &message[..message.floor_char_boundary(2 * REASON_BYTES_MAX)];
            *message = text.replace(char::is_control, " ");
        }
        let mut received = self.received.lock();
        received.retain(|_, it| now - it.at < REPORT_LIFETIME);
        if received.len() < SUCCESSORS_MAX || received.contains_key(&sender) {
            received.insert(
                sender,
                Received {
                    at: now,
                    period,
                    report,
                },
            );
        }
        drop(received);
        let findings = self.findings.lock();
        let own = findings.outgoing.get(&sender).filter(|_| findings.period == period);
        own.cloned().unwrap_or_default()
    }

    /// Returns a cluster's report and its age, unless it has expired or is obsolete.
    pub fn report_of(&self, cluster: ClusterId, period: Period, now: Instant) -> Option<(Duration, PeerReport)> {
        let received = self.received.lock();
        let current = received.get(&cluster).filter(|it| it.is_current(period, now))?;
        Some((now - current.at, current.report.clone()))
    }

    /// Returns this node's own findings in the current period, followed by those of other clusters.
    pub fn problems(&self, catalog: &Catalog, now: Instant) -> Vec<Problem> {
        let period = Period::of(catalog);
        let own = Some(self.findings()).filter(|findings| findings.period == period);
        let mut problems = own.unwrap_or_default().problems;
        let received = self.received.lock();
        for (cluster, Received { report, .. }) in received.iter().filter(|(_, it)| it.is_current(period, now)) {
            let relayed = |Problem { kind, message }: &Problem| {
                kind.with(format!("cluster {} reports: {message}", cluster.name()))
            };
            // A finalization breaks the reverse migrations before it stops them, and their cluster may then be shut down.
            let is_finalized = is_finalized_source(catalog, *cluster);
            let is_relevant = |it: &&Problem| !is_finalized || it.kind == ProblemKind::SplitBrain;
            problems.extend(report.problems.iter().filter(is_relevant).map(relayed));
        }
        problems
    }
}

/// Returns whether this cluster has permanently taken over from `cluster`, and no new migration connects the two.
fn is_finalized_source(catalog: &Catalog, cluster: ClusterId) -> bool {
    let is_stopping = (catalog.lineage.relatives.get(&cluster)).is_some_and(|it| it.cleanup.is_some());
    let is_connected = || {
        catalog.revertible_takeovers().any(|(_, it)| it.plan.cluster == cluster)
            || catalog.journals.values().any(|it| it.readers.contains_key(&cluster))
            || catalog.migrations().any(|(.., it)| it.plan.cluster == cluster)
    };
    catalog.serves() && catalog.cluster.service.predecessors.contains(&cluster) && (is_stopping || !is_connected())
}

#[cfg(test)]
mod tests {
    use machine::Serving;

    use super::*;

    #[test]
    fn reports_are_bounded_and_expire() {
        let (reports, period, start) = (ClusterReports::default(), Period::default(), Instant::default());
        let report = PeerReport {
            applications: Vec::new(),
            problems: vec![ProblemKind::MigrationStalled.with("é\u{1b}".repeat(REASON_BYTES_MAX)); 17],
            ..PeerReport::default()
        };
        for sender in 0..=SUCCESSORS_MAX as u64 {
            reports.exchange(ClusterId(sender), report.clone(), period, start);
        }
        let problems = reports.problems(&Catalog::default(), start);
        assert_eq!(problems.len(), SUCCESSORS_MAX * REPORTED_PROBLEMS_MAX);
        let message = &problems[0].message;
        assert!(message.len() < 3 * REASON_BYTES_MAX && !message.contains(char::is_control));
        assert_eq!(reports.problems(&Catalog::default(), start + REPORT_LIFETIME), []);
        assert_eq!(reports.report_of(ClusterId(0), period, start + REPORT_LIFETIME), None);
    }

    #[test]
    fn finalized_source_reports_only_split_brain() {
        let (reports, source, now) = (ClusterReports::default(), ClusterId(7), Instant::default());
        let kinds = [ProblemKind::MigrationStalled, ProblemKind::SplitBrain];
        let report = PeerReport {
            problems: kinds.map(|kind| kind.with(String::new())).into(),
            ..PeerReport::default()
        };
        reports.exchange(source, report, Period::default(), now);
        let relayed = |catalog: &Catalog| Vec::from_iter(reports.problems(catalog, now).iter().map(|it| it.kind));
        let mut catalog = Catalog::default();
        assert_eq!(relayed(&catalog), kinds);
        catalog.cluster.service.predecessors.insert(source);
        assert_eq!(relayed(&catalog), [ProblemKind::SplitBrain]);
    }

    #[test]
    fn switch_discards_earlier_problems() {
        let (reports, other, now) = (ClusterReports::default(), ClusterId(7), Instant::default());
        let report = PeerReport {
            applications: vec!["ledger".to_owned()],
            problems: vec![ProblemKind::MigrationStalled.with("reverse migration 4".to_owned())],
            ..PeerReport::default()
        };
        let mut catalog = Catalog::default();
        // A takeover begins, and then completes.
        for serving in [Serving::TakingOver { change: ChangeId(9) }, Serving::Here] {
            let before = Period::of(&catalog);
            reports.publish(Findings {
                period: before,
                problems: report.problems.clone(),
                outgoing: [(other, report.clone())].into(),
                ..Findings::default()
            });
            assert_eq!(reports.exchange(other, report.clone(), before, now), report);
            assert_eq!(reports.problems(&catalog, now).len(), 2);

            (catalog.cluster.service.fences, catalog.cluster.service.serving) = (1, serving);
            let after = Period::of(&catalog);
            assert_eq!(reports.problems(&catalog, now), []);
            assert_eq!(reports.report_of(other, after, now), None);
            let empty = PeerReport::default();
            assert_eq!(reports.exchange(other, empty.clone(), after, now), empty);
        }
    }
}
