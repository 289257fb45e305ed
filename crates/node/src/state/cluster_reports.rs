//! The leader's findings about migrations and related clusters, and the reports that it has received from those
//! clusters. They are held only in memory, because a new leader collects them again within seconds.

use std::collections::BTreeMap;
use std::time::Duration;

use environment::Instant;
use machine::limits::{MANIFEST_ITEMS_MAX, REASON_BYTES_MAX, SUCCESSORS_MAX};
use machine::{ChangeId, ClusterId, PeerReport, Problem};
use parking_lot::Mutex;

/// Time after which a report is ignored.
const REPORT_LIFETIME: Duration = Duration::from_secs(15);
/// Maximum number of problems that are retained from one report.
const REPORTED_PROBLEMS_MAX: usize = 16;

/// The result of the leader's latest check.
#[derive(Debug, Clone, Default)]
pub struct Findings {
    /// The problems that cannot be derived from the catalog alone.
    pub problems: Vec<Problem>,
    /// The report for each other cluster.
    pub outgoing: BTreeMap<ClusterId, PeerReport>,
    /// The lag of each migration that follows its source.
    pub lags: BTreeMap<ChangeId, Duration>,
}

/// The findings of this node as leader, and the latest report of each other cluster.
#[derive(Debug, Default)]
pub struct ClusterReports {
    findings: Mutex<Findings>,
    received: Mutex<BTreeMap<ClusterId, (Instant, PeerReport)>>,
}

impl ClusterReports {
    pub fn publish(&self, findings: Findings) {
        *self.findings.lock() = findings;
    }

    pub fn findings(&self) -> Findings {
        self.findings.lock().clone()
    }

    /// Stores another cluster's report within fixed size limits, and returns this cluster's report for it.
    pub fn exchange(&self, sender: ClusterId, mut report: PeerReport, now: Instant) -> PeerReport {
        report.applications.truncate(MANIFEST_ITEMS_MAX);
        report.problems.truncate(REPORTED_PROBLEMS_MAX);
        for Problem { message, .. } in &mut report.problems {
            let text = &message[..message.floor_char_boundary(2 * REASON_BYTES_MAX)];
            *message = text.replace(char::is_control, " ");
        }
        let mut received = self.received.lock();
        received.retain(|_, (at, _)| now - *at < REPORT_LIFETIME);
        if received.len() < SUCCESSORS_MAX || received.contains_key(&sender) {
            received.insert(sender, (now, report));
        }
        drop(received);
        self.findings.lock().outgoing.get(&sender).cloned().unwrap_or_default()
    }

    /// Returns a cluster's report and its age, unless it has expired.
    pub fn report_of(&self, cluster: ClusterId, now: Instant) -> Option<(Duration, PeerReport)> {
        let (at, report) = self.received.lock().get(&cluster).cloned()?;
        (now - at < REPORT_LIFETIME).then(|| (now - at, report))
    }

    /// Returns this node's own findings, followed by those of other clusters.
    pub fn problems(&self, now: Instant) -> Vec<Problem> {
        let mut problems = self.findings.lock().problems.clone();
        let received = self.received.lock();
        for (cluster, (_, report)) in received.iter().filter(|(_, (at, _))| now - *at < REPORT_LIFETIME) {
            let relayed = |Problem { kind, message }: &Problem| {
                kind.with(format!("cluster {} reports: {message}", cluster.name()))
            };
            problems.extend(report.problems.iter().map(relayed));
        }
        problems
    }
}

#[cfg(test)]
mod tests {
    use machine::ProblemKind;

    use super::*;

    #[test]
    fn reports_are_bounded_and_expire() {
        let (reports, start) = (ClusterReports::default(), Instant::default());
        let report = PeerReport {
            applications: Vec::new(),
            problems: vec![ProblemKind::MigrationStalled.with("é\u{1b}".repeat(REASON_BYTES_MAX)); 17],
        };
        for sender in 0..=SUCCESSORS_MAX as u64 {
            reports.exchange(ClusterId(sender), report.clone(), start);
        }
        let problems = reports.problems(start);
        assert_eq!(problems.len(), SUCCESSORS_MAX * REPORTED_PROBLEMS_MAX);
        let message = &problems[0].message;
        assert!(message.len() < 3 * REASON_BYTES_MAX && !message.contains(char::is_control));
        assert_eq!(reports.problems(start + REPORT_LIFETIME), []);
        assert_eq!(reports.report_of(ClusterId(0), start + REPORT_LIFETIME), None);
    }
}
