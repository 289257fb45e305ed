//! Detects upgrades in the cluster that has taken over, which can prevent a revert.

use std::time::Duration;

use client::wire::ApplicationInfo;
use environment::Instant;
use machine::{Catalog, ClusterId, Problem, ProblemKind};

use super::{Backoff, Monitor};
use crate::migration::takeover::assessment::prevents_revert;

const QUERY_INTERVAL: Duration = Duration::from_secs(5);

/// The successor's applications, as of its last response.
#[derive(Default)]
pub(super) struct Upgrades {
    applications: Vec<ApplicationInfo>,
    query_at: Instant,
    failures: Backoff,
}

impl Upgrades {
    pub(super) async fn check(&mut self, monitor: &Monitor, catalog: &Catalog) -> Vec<(ClusterId, Problem)> {
        let (successor, now) = (catalog.cluster.service.successor(), monitor.watch.now());
        let Some(fence) = successor.filter(|it| catalog.migrations_from(it.to).next().is_some()) else {
            *self = Upgrades::default();
            return Vec::new();
        };
        if now >= self.query_at && self.failures.is_due(now) {
            let addresses = self.failures.rotate(&fence.addresses);
            let query = async { Ok(monitor.identified(fence.to, &addresses).await?.apps().await?.apps) };
            let result = monitor.within_timeout(query).await;
            self.failures.record(result.is_ok(), now);
            if let Ok(applications) = result {
                (self.applications, self.query_at) = (applications, now + QUERY_INTERVAL);
            }
        }
        let problem = |application: &ApplicationInfo| {
            ProblemKind::RevertUnavailable.with(format!(
                "{} was upgraded after the cutover, so the cutover cannot be reverted: revert the upgrade, repeat it in \
                 cluster {} with --here, or run `seachange migrate finalize`",
                application.name,
                catalog.cluster.id.name()
            ))
        };
        let upgraded = self
            .applications
            .iter()
            .filter(|it| prevents_revert(catalog, fence.to, it));
        upgraded.map(|it| (fence.to, problem(it))).collect()
    }
}
