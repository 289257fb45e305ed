//! Checks that some cluster serves this cluster's clients. A cluster that has handed over cannot determine this from
//! its own log, because its successor may be down or may have handed the clients back. The checks only read from other
//! clusters.

use std::sync::Arc;
use std::time::Duration;

use client::Error;
use client::wire::{Code, HandoverRecord, ServedBy};
use environment::{Environment, Instant, timeout};
use machine::{Catalog, ClusterId, Fence, Index, Problem, ProblemKind, Reads, Serving, Successors};
use tracing::warn;

use super::ownership::Ownership;
use super::remote::observer;
use crate::background::StateWatch;

/// Interval between checks.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Time after which a cutover that is still holding requests is reported as stuck. The old cluster normally lifts its
/// fence much earlier.
const CUTOVER_MAX: Duration = Duration::from_secs(30);
/// Length of the longest chain of successors that is followed.
const HOPS_MAX: usize = 8;

/// The outcome of one check.
#[derive(Debug, PartialEq, Eq)]
enum Finding {
    /// A cluster is serving the clients, or there is no evidence to the contrary.
    Served,
    /// Requests are held until a cutover is decided.
    Cutover,
    /// No cluster is serving, for the given reason.
    Unserved(Problem),
}

pub async fn run(mut watch: StateWatch, reads: Arc<dyn Reads>) {
    while reads.fresh().await.is_err() {
        if !watch.changed().await {
            return;
        }
    }
    let mut cutover = CutoverTimer::default();
    loop {
        let catalog = watch.catalog();
        let finding = check(&watch.environment, &catalog).await;
        let fault = cutover.fault(finding, catalog.cluster.service.fences, watch.now());
        // The other cluster's response may be newer than `catalog`. Catch up before publishing a fault, so that a fault
        // caused only by a stale catalog is never reported.
        if fault.is_none() || reads.fresh().await.is_ok() {
            if let Some(problem) = &fault
                && watch.state.service_fault(&catalog).is_none()
            {
                warn!(reason = problem.message, "this node is not ready");
            }
            watch.state.set_service_fault(&catalog, fault);
            watch.state.started.set(Index(1));
        }
        if !watch.pause(CHECK_INTERVAL).await {
            return;
        }
    }
}

/// The cutover in progress, identified by the number of fences, and when it was first observed.
#[derive(Default)]
struct CutoverTimer(Option<(u64, Instant)>);

impl CutoverTimer {
    fn fault(&mut self, finding: Finding, fences: u64, now: Instant) -> Option<Problem> {
        let running = self.0.take().filter(|(of, _)| *of == fences);
        match finding {
            Finding::Served => None,
            Finding::Unserved(problem) => Some(problem),
            Finding::Cutover => {
                let (_, since) = *self.0.insert(running.unwrap_or((fences, now)));
                (now - since > CUTOVER_MAX).then(|| {
                    ProblemKind::CutoverIncomplete.with(format!(
                        "no cluster is serving: a cutover has been undecided for more than {} s; check that both \
                             clusters are running and can reach each other",
                        CUTOVER_MAX.as_secs()
                    ))
                })
            }
        }
    }
}

async fn check(environment: &Environment, catalog: &Catalog) -> Finding {
    let service = &catalog.cluster.service;
    match &service.serving {
        Serving::Unresolved { pending, own, .. } if *own != catalog.cluster.id => {
            return check_restored(environment, *own, pending).await;
        }
        // The leader records the outcome as soon as the other cluster responds. Until then, the catalog shows the problem.
        Serving::Unresolved { .. } => return Finding::Served,
        _ => {}
    }
    match service.successor() {
        Some(fence) => check_successor(environment, &catalog.cluster.id.name(), fence).await,
        None if service.is_undecided() => Finding::Cutover,
        // An unreachable source does not affect this cluster, so it must not delay startup for long.
        None => timeout(environment, CHECK_INTERVAL, check_sources(environment, catalog))
            .await
            .unwrap_or(Finding::Served),
    }
}

/// Detects a cluster that has taken over from `origin`, from whose backup this cluster was restored.
async fn check_restored(environment: &Environment, origin: ClusterId, pending: &Successors) -> Finding {
    let origin = origin.name();
    for (other, addresses) in pending {
        let other = other.name();
        if let Ok(Ok(record)) = timeout(environment, CHECK_INTERVAL, record_of(environment, &other, addresses)).await
            && record.cluster == other
            && Ownership::of(&record, &origin) == Ownership::Serves
        {
            return Finding::Unserved(ProblemKind::OwnershipUnresolved.with(format!(
                "commands are not accepted, because cluster {other} at {} has taken over from cluster {origin}, from \
                 whose backup this cluster was restored: send the clients to cluster {other}",
                addresses.join(", ")
            )));
        }
    }
    Finding::Served
}

/// Follows the chain of successors, as a forwarded request would, to check that one of them is serving.
async fn check_successor(environment: &Environment, own: &str, fence: &Fence) -> Finding {
    let (mut expected, mut addresses) = (fence.to.name(), fence.addresses.clone());
    for _ in 0..HOPS_MAX {
        let record = match record_of(environment, &expected, &addresses).await {
            Ok(record) if accepts_requests_for(&record, &expected) => record,
            Ok(record) => return replaced(&expected, &record.cluster, &addresses),
            // The successor is running. It denies this node access to its state, but may still accept forwarded
            // requests.
            Err(error) if matches!(error.code(), Code::Unauthenticated | Code::PermissionDenied) => {
                return Finding::Served;
            }
            Err(error) => {
                return Finding::Unserved(ProblemKind::SuccessorUnavailable.with(format!(
                    "the successor cluster at {} is unavailable ({}): start it, or run `seachange migrate reopen` with \
                     `--destroyed {}` if it is lost",
                    addresses.join(", "),
                    error.code(),
                    fence.to.name()
                )));
            }
        };
        let is_direct = record.cluster == fence.to.name();
        match record.served_by {
            ServedBy::Itself if is_direct && !record.predecessors.iter().any(|name| name == own) => {
                return not_taken_over(own, &record.cluster);
            }
            ServedBy::Itself => return Finding::Served,
            ServedBy::Undecided => return Finding::Cutover,
            ServedBy::Another if record.other.as_deref() == Some(own) => break,
            ServedBy::Another => (expected, addresses) = (record.other.unwrap_or_default(), record.addresses),
        }
    }
    Finding::Unserved(
        ProblemKind::CutoverIncomplete.with(
            "no cluster is serving: this cluster and its successor forward requests to each other; run `seachange \
             migrate switch --from OTHER` at the cluster that should serve, or if that is refused after a recovery, \
             `seachange migrate reopen --force` at the cluster that was not recovered"
                .to_owned(),
        ),
    )
}

/// Detects a migration source that has handed over to this cluster, although this cluster has no record of a takeover.
async fn check_sources(environment: &Environment, catalog: &Catalog) -> Finding {
    let (own, predecessors) = (catalog.cluster.id.name(), &catalog.cluster.service.predecessors);
    let plans = catalog.migrations().map(|(.., migration)| &migration.plan);
    let plans: Vec<_> = plans
        .filter(|plan| plan.whole && !predecessors.contains(&plan.cluster))
        .collect();
    for plan in plans {
        if let Ok(record) = handover_record(environment, &plan.from).await
            && record.served_by == ServedBy::Another
            && record.other.as_ref() == Some(&own)
        {
            return not_taken_over(&record.cluster, &own);
        }
    }
    Finding::Served
}

fn not_taken_over(old: &str, new: &str) -> Finding {
    Finding::Unserved(ProblemKind::CutoverIncomplete.with(format!(
        "no cluster is serving: cluster {old} has handed over to cluster {new}, which has not taken over; run \
             `seachange migrate switch --from OTHER` at cluster {new}, or if that is refused, `seachange migrate reopen \
             --force` at cluster {old}"
    )))
}

fn replaced(expected: &str, found: &str, addresses: &[String]) -> Finding {
    Finding::Unserved(ProblemKind::SuccessorUnavailable.with(format!(
        "the successor cluster {expected} is unavailable, and cluster {found} responds at its addresses ({}): start the \
         successor there; if it is lost, send the clients directly to its replacement, or run `seachange migrate reopen` \
         if it has none",
        addresses.join(", ")
    )))
}

fn accepts_requests_for(record: &HandoverRecord, cluster: &str) -> bool {
    record.cluster == cluster || record.predecessors.iter().any(|name| name == cluster)
}

/// Returns the record of the cluster at `addresses`. If several clusters respond there, `expected` is preferred.
async fn record_of(environment: &Environment, expected: &str, addresses: &[String]) -> Result<HandoverRecord, Error> {
    let first = handover_record(environment, addresses).await?;
    if accepts_requests_for(&first, expected) {
        return Ok(first);
    }
    let requests = Vec::from_iter(addresses.chunks(1).map(|address| handover_record(environment, address)));
    let responses = futures::future::join_all(requests).await;
    let mut records = responses.into_iter().flatten();
    let found = records.find(|record| accepts_requests_for(record, expected));
    Ok(found.unwrap_or(first))
}

async fn handover_record(environment: &Environment, addresses: &[String]) -> Result<HandoverRecord, Error> {
    observer(environment, addresses)?.handover().await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_stuck_cutover_is_a_fault() {
        let mut timer = CutoverTimer::default();
        let mut is_fault = |finding, fences, after| timer.fault(finding, fences, Instant::default() + after).is_some();
        let late = CUTOVER_MAX + Duration::from_millis(1);
        assert!(!is_fault(Finding::Cutover, 1, Duration::ZERO));
        assert!(!is_fault(Finding::Cutover, 1, CUTOVER_MAX));
        assert!(is_fault(Finding::Cutover, 1, late));
        assert!(!is_fault(Finding::Cutover, 2, late), "another cutover has begun");
        assert!(!is_fault(Finding::Served, 2, late * 2));
        assert!(!is_fault(Finding::Cutover, 2, late * 3), "the timer starts again");
    }
}
