//! Queries the members of a cluster.

use std::time::Duration;

use environment::Environment;

use super::{MemberObservation, Observations, Scrape, Unreachable};
use crate::wire::{Member, NodeStatus};
use crate::{Error, Http, HttpRequest, HttpResponse, Options};

/// The timeout for a member's status, readiness and metrics, which are requested concurrently.
pub const MEMBER_TIMEOUT: Duration = Duration::from_secs(2);
/// The timeout for a count of failed timers. A node stops counting after three seconds.
const TIMERS_TIMEOUT: Duration = Duration::from_secs(4);
/// Additional time allowed for the responding node's own processing and for network latency.
const RESPONSE_MARGIN: Duration = Duration::from_secs(2);
/// The longest sampling interval that `GET /v1/health` accepts. The request may occupy a reserved connection slot.
pub const SAMPLE_SECONDS_MAX: u64 = 10;

/// Returns the time within which a node responds to `GET /v1/health`, even if no other member responds.
#[must_use]
pub fn response_time_max(sample_interval: Option<Duration>) -> Duration {
    let baseline = sample_interval.map_or(Duration::ZERO, |interval| MEMBER_TIMEOUT + interval);
    baseline + MEMBER_TIMEOUT + TIMERS_TIMEOUT + RESPONSE_MARGIN
}

/// Calls `observe` for all members concurrently. With a `sample_interval`, it does so twice, with that pause in
/// between.
pub async fn observe_members<'a, F: Future<Output = MemberObservation>>(
    environment: &Environment,
    first: &'a NodeStatus,
    sample_interval: Option<Duration>,
    observe: impl Fn(&'a Member) -> F,
) -> Observations {
    let mut baseline = None;
    if let Some(interval) = sample_interval {
        let round: Vec<F> = first.members.iter().map(&observe).collect();
        baseline = Some((futures::future::join_all(round).await, interval));
        environment.sleep(interval).await;
    }
    let round: Vec<F> = first.members.iter().map(&observe).collect();
    let members = futures::future::join_all(round).await;
    Observations {
        baseline,
        ..Observations::new(first.clone(), members)
    }
}

/// An HTTP client that contacts only the addresses of the members that it is given. It never follows an address in a
/// response, because its requests carry credentials.
pub struct Prober<'a> {
    /// The network, which supplies this process's own credentials.
    pub environment: &'a Environment,
    /// Additional request headers, such as the credentials of the caller on whose behalf a node probes.
    pub headers: Vec<(String, String)>,
    /// Whether a failed request is retried until the timeout.
    pub retries: bool,
    /// Whether the metrics are requested.
    pub with_metrics: bool,
}

impl Prober<'_> {
    /// Queries a member of the cluster that `first` describes, within [`MEMBER_TIMEOUT`].
    pub async fn observe(&self, member: &Member, first: &NodeStatus) -> MemberObservation {
        let readiness = async {
            // The response has status 503 if the member is not ready.
            let http = self.client(member, MEMBER_TIMEOUT).ok()?;
            let response = http.send_to(&member.http_address, &HttpRequest::get("/readyz")).await;
            response.ok()?.json().ok()
        };
        let (status, readiness, metrics) = futures::join!(self.status(member, first), readiness, self.metrics(member));
        MemberObservation {
            readiness: readiness.filter(|_| !matches!(status, Err(Unreachable::OtherNode { .. }))),
            metrics: metrics.filter(|_| status.is_ok()),
            status,
        }
    }

    /// Asks a member for its timer backlog and its failed timers.
    pub async fn timers(&self, member: &Member) -> Option<NodeStatus> {
        let response = self.get(member, "/v1/status?failed_timers=true", TIMERS_TIMEOUT).await;
        response.ok()?.json().ok()
    }

    async fn status(&self, member: &Member, first: &NodeStatus) -> Result<NodeStatus, Unreachable> {
        if member.http_address.is_empty() {
            let own = (member.node == first.node).then(|| first.clone());
            return own.ok_or(Unreachable::NoAddress);
        }
        let response = self.get(member, "/v1/status", MEMBER_TIMEOUT).await;
        let status = response.and_then(|response| response.json::<NodeStatus>());
        match status {
            Ok(status) if status.node == member.node && status.cluster == first.cluster => Ok(status),
            Ok(NodeStatus { name, cluster, .. }) => Err(Unreachable::OtherNode { name, cluster }),
            Err(Error::Unavailable(reason) | Error::OutcomeUnknown(reason)) => Err(Unreachable::Failed(reason)),
            Err(error) => Err(Unreachable::Failed(error.to_string())),
        }
    }

    async fn metrics(&self, member: &Member) -> Option<Scrape> {
        if !self.with_metrics {
            return None;
        }
        let response = self.get(member, "/metrics", MEMBER_TIMEOUT).await.ok()?;
        Some(Scrape::read(&String::from_utf8_lossy(&response.body)))
    }

    async fn get(&self, member: &Member, path: &str, timeout: Duration) -> Result<HttpResponse, Error> {
        let http = self.client(member, timeout)?;
        let mut request = HttpRequest::get(path);
        request.headers.clone_from(&self.headers);
        if self.retries {
            http.send(&request).await
        } else {
            http.send_once(&request).await
        }
    }

    fn client(&self, member: &Member, timeout: Duration) -> Result<Http, Error> {
        let options = Options::new([&member.http_address]).deadline(timeout);
        // `at` pins the client, so that it ignores leader hints.
        Http::new(self.environment.clone(), options)?.at(&member.http_address)
    }
}
