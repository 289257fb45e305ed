//! The leader's health checks that involve other clusters. The leaders of the two clusters of a migration exchange their
//! findings, so that a problem shows in the health of both. Their reports also have the addresses of their members, and
//! their positions in each other's journals.

pub(crate) mod incoming;
mod journals;
mod split_brain;
mod targets;
mod upgrades;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use client::Admin;
use client::wire::ClusterReport;
use environment::{Instant, timeout};
use machine::migration::model::lineage::LineageStep;
use machine::{Body, Catalog, ClusterId, Commands, Decision, PeerReport, Problem, Reads, Successors};
use tracing::{debug, warn};

use self::incoming::LagTracker;
use self::journals::Trims;
use self::split_brain::Probes;
use self::targets::Targets;
use self::upgrades::Upgrades;
use super::Error;
use super::copy::Lags;
use super::remote::RemoteClusters;
use crate::background::StateWatch;
use crate::state::cluster_reports::{Findings, Period};

/// Interval between checks.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Time for which a check waits for another cluster.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);
/// Longest interval between attempts to contact a cluster that is gone.
const BACKOFF_MAX: Duration = Duration::from_secs(30);

/// The leader's task that monitors migrations and related clusters.
#[derive(Clone)]
pub struct Monitor {
    pub watch: StateWatch,
    pub remote: RemoteClusters,
    pub commands: Arc<dyn Commands>,
    pub reads: Arc<dyn Reads>,
    pub lags: Arc<Lags>,
}

impl Monitor {
    pub async fn run(mut self) {
        self.watch.report_rounds("migration health");
        let reports = &self.watch.state.cluster_reports;
        reports.publish(Findings::default());
        let (mut lags, mut probes, mut targets) = (LagTracker::default(), Probes::default(), Targets::default());
        let (mut senders, mut upgrades) = (BTreeMap::new(), Upgrades::default());
        let (mut trims, mut announced) = (Trims::new(self.watch.now()), Successors::new());
        while self.watch.pause(CHECK_INTERVAL).await {
            let catalog = self.watch.catalog();
            let (rivals, about_targets, upgraded) = futures::join!(
                probes.check(&self, &catalog),
                targets.check(&self, &catalog),
                upgrades.check(&self, &catalog)
            );
            let (period, catalog) = (Period::of(&catalog), self.watch.catalog());
            if period != Period::of(&catalog) {
                continue;
            }
            let mut findings = Findings {
                period,
                ..Findings::default()
            };
            let mut recipients = uninformed(&catalog, &mut announced);
            let lag_of = |id, migration: &_| self.lags.of(id, migration, self.watch.now());
            lags.check(&catalog, lag_of, self.watch.now(), &mut findings);
            for (.., migration) in catalog.migrations().filter(|(.., it)| !it.plan.from.is_empty()) {
                recipients.insert(migration.plan.cluster, migration.plan.from.clone());
            }
            // The successor learns from an empty report that no reverse migration is running.
            recipients.extend(
                catalog
                    .cluster
                    .service
                    .successor()
                    .map(|it| (it.to, it.addresses.clone())),
            );
            for rival in rivals {
                findings.add(rival.cluster, rival.problem);
                recipients.insert(rival.cluster, vec![rival.address]);
            }
            for (cluster, problem) in about_targets.into_iter().chain(upgraded) {
                findings.add(cluster, problem);
            }
            let known = reports.findings().problems;
            for problem in &findings.problems {
                if known.iter().all(|it| it.kind != problem.kind) {
                    warn!(reason = problem.message, "a check of another cluster found a problem");
                }
            }
            reports.publish(findings.clone());
            trims.run(&self, &catalog).await;
            for cluster in self.send_reports(&catalog, &findings, &recipients, &mut senders).await {
                announced.insert(cluster, catalog.member_addresses());
            }
        }
    }

    /// Returns the clusters that have received their report.
    async fn send_reports(
        &self,
        catalog: &Catalog,
        findings: &Findings,
        recipients: &Successors,
        backoffs: &mut BTreeMap<ClusterId, Backoff>,
    ) -> Vec<ClusterId> {
        backoffs.retain(|cluster, _| recipients.contains_key(cluster));
        let now = self.watch.now();
        let is_due = |cluster: &ClusterId| backoffs.get(cluster).is_none_or(|backoff| backoff.is_due(now));
        let mut sends = Vec::new();
        for (&cluster, addresses) in recipients.iter().filter(|(cluster, _)| is_due(cluster)) {
            let report = findings.outgoing.get(&cluster).cloned().unwrap_or_default();
            let addresses = backoffs
                .get(&cluster)
                .map_or_else(|| addresses.clone(), |it| it.rotate(addresses));
            let sent = self.send_report(catalog, cluster, addresses, report);
            sends.push(async move { (cluster, self.within_timeout(sent).await) });
        }
        let mut informed = Vec::new();
        for (cluster, result) in futures::future::join_all(sends).await {
            match &result {
                Ok(()) => informed.push(cluster),
                Err(error) => debug!(cluster = cluster.name(), %error, "cannot exchange health reports"),
            }
            backoffs.entry(cluster).or_default().record(result.is_ok(), now);
        }
        informed
    }

    async fn send_report(
        &self,
        catalog: &Catalog,
        cluster: ClusterId,
        addresses: Vec<String>,
        report: PeerReport,
    ) -> Result<(), Error> {
        let remote = self.identified(cluster, &addresses).await?;
        let problems = report.problems.into_iter();
        let problems = problems.filter_map(|Problem { kind, message }| Some((kind.shared_code()?, message)));
        let mut request = ClusterReport::new(catalog.cluster.id.name(), report.applications, problems);
        (request.addresses, request.journals) = (catalog.member_addresses(), self.journal_positions(cluster));
        let response = remote.exchange_reports(&request).await?;
        let problems = response.problems.into_iter().map(|it| (it.code, it.cause));
        let report = PeerReport::from_codes(response.applications, problems);
        let reports = &self.watch.state.cluster_reports;
        reports.exchange(cluster, report, Period::of(catalog), self.watch.now());
        let (addresses, is_first) = (response.addresses, !catalog.other_members.contains_key(&cluster));
        if is_first && response.cluster == cluster.name() && catalog.has_new_members(cluster, &addresses) {
            let step = LineageStep::RecordFirstMembers { cluster, addresses };
            self.propose(Body::StepLineage(step)).await?;
        }
        Ok(())
    }

    /// Proposes an entry. The checks must continue even if this cluster cannot commit it.
    async fn propose(&self, body: Body) -> Result<Decision, Error> {
        let proposal = async { self.commands.propose(body).await.map_err(Error::from) };
        self.within_timeout(proposal).await
    }

    /// Returns a client for `cluster`. A report can quote keys, so it must not go to another cluster at the addresses.
    async fn identified(&self, cluster: ClusterId, addresses: &[String]) -> Result<Admin, Error> {
        Ok(super::conclusion::identified(&self.remote, cluster, addresses).await?.0)
    }

    async fn within_timeout<T>(&self, call: impl Future<Output = Result<T, Error>>) -> Result<T, Error> {
        let result = timeout(&self.watch.environment, RESPONSE_TIMEOUT, call).await;
        result.unwrap_or_else(|_| Err(Error::Blocked("the other cluster did not respond in time".to_owned())))
    }
}

/// Returns the clusters that may contact this one, and to which this leader has not reported the current members. They
/// could not ask for those after all members that they know have been replaced. `announced` has the addresses that each
/// cluster was last sent.
fn uninformed(catalog: &Catalog, announced: &mut Successors) -> Successors {
    let (mut others, own) = (catalog.cluster.service.successors.clone(), catalog.member_addresses());
    others.extend(catalog.related_clusters());
    announced.retain(|cluster, _| others.contains_key(cluster));
    others.retain(|cluster, _| announced.get(cluster) != Some(&own));
    others
}

impl Findings {
    /// Adds a problem that both this cluster and `other` report.
    fn add(&mut self, other: ClusterId, problem: Problem) {
        self.outgoing.entry(other).or_default().problems.push(problem.clone());
        self.problems.push(problem);
    }
}

/// The schedule of attempts to contact one cluster. The interval doubles with each consecutive failure.
#[derive(Debug, Default)]
struct Backoff {
    interval: Duration,
    next: Instant,
    failures: usize,
}

impl Backoff {
    /// Starts with another address after each failure, because one node may accept connections but never respond.
    fn rotate(&self, addresses: &[String]) -> Vec<String> {
        let (head, tail) = addresses.split_at(self.failures % addresses.len().max(1));
        [tail, head].concat()
    }

    fn is_due(&self, now: Instant) -> bool {
        now >= self.next
    }

    fn record(&mut self, succeeded: bool, now: Instant) {
        self.interval = if succeeded {
            Duration::ZERO
        } else {
            (self.interval * 2).clamp(CHECK_INTERVAL, BACKOFF_MAX)
        };
        self.next = now + self.interval;
        self.failures += usize::from(!succeeded);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn successor_is_told_of_new_members() {
        let (mut catalog, target) = (Catalog::default(), ClusterId(7));
        catalog
            .cluster
            .service
            .successors
            .insert(target, vec!["a:1".to_owned()]);
        let mut announced = Successors::from([(target, vec!["removed:1".to_owned()])]);
        assert_eq!(uninformed(&catalog, &mut announced), catalog.cluster.service.successors);
        announced.insert(target, catalog.member_addresses());
        assert_eq!(uninformed(&catalog, &mut announced), Successors::new());
    }

    #[test]
    fn failures_lengthen_the_interval() {
        let (mut backoff, now) = (Backoff::default(), Instant::default());
        (0..10).for_each(|_| backoff.record(false, now));
        assert!(!backoff.is_due(now + BACKOFF_MAX / 2) && backoff.is_due(now + BACKOFF_MAX));
        backoff.record(true, now);
        assert!(backoff.is_due(now));
    }
}
