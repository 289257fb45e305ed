//! The systems that the operator allows applications to call.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use environment::Network;

/// Returns the current names and values of the headers that are added to every request. They must never be logged.
pub type SecretHeaders = Arc<dyn Fn() -> Arc<[(String, String)]> + Send + Sync>;

/// A system that applications may call.
pub struct Endpoint {
    /// The network through which it is reached. It must not present the node's certificate.
    pub network: Arc<dyn Network>,
    /// `HOST:PORT`.
    pub address: String,
    /// The value of the `Host` header.
    pub authority: String,
    /// The path of the base URL. It starts with a slash, and may be a secret, as in the URL of a webhook.
    pub path: String,
    pub headers: Option<SecretHeaders>,
    /// The applications that may call it.
    pub applications: BTreeSet<String>,
    /// The maximum number of requests in progress.
    pub concurrency: usize,
    /// The timeout of one attempt.
    pub timeout: Duration,
    /// The status codes that are retried, besides 408, 429 and 5xx.
    pub retry_statuses: BTreeSet<u16>,
}

impl Endpoint {
    /// Returns the path and query of a request. `path` has been validated in apply.
    pub(super) fn target(&self, path: &str) -> String {
        let base = if path.starts_with('/') {
            self.path.trim_end_matches('/')
        } else {
            &self.path
        };
        [base, path].concat()
    }

    pub(super) fn retries(&self, status: u16) -> bool {
        matches!(status, 408 | 429 | 500..) || self.retry_statuses.contains(&status)
    }
}

/// Endpoints by name.
pub type EndpointMap = Arc<BTreeMap<String, Arc<Endpoint>>>;

/// The source of a node's current endpoints.
#[derive(Clone)]
pub struct Endpoints {
    pub current: Arc<dyn Fn() -> EndpointMap + Send + Sync>,
    /// Whether the last call of `current` has returned earlier endpoints, because their file has become unusable.
    pub is_outdated: Arc<dyn Fn() -> bool + Send + Sync>,
}

impl Default for Endpoints {
    fn default() -> Self {
        Endpoints::fixed(EndpointMap::default())
    }
}

impl Endpoints {
    /// Returns a source whose endpoints never change.
    #[must_use]
    pub fn fixed(endpoints: EndpointMap) -> Endpoints {
        Endpoints {
            current: Arc::new(move || endpoints.clone()),
            is_outdated: Arc::new(|| false),
        }
    }

    /// Returns an endpoint if the application may call it.
    pub(crate) fn get(&self, name: &str, application: &str) -> Option<Arc<Endpoint>> {
        let endpoint = (self.current)().get(name).cloned();
        endpoint.filter(|endpoint| endpoint.applications.contains(application))
    }

    /// Explains why the application may not call an endpoint, as a clause about this node.
    pub(crate) fn obstacle(&self, name: &str, application: &str) -> Option<String> {
        match ((self.current)().contains_key(name), self.get(name, application)) {
            (_, Some(_)) => None,
            (_, None) if (self.is_outdated)() => Some(format!(
                "it cannot reload its --endpoints-file, and the previous version does not let {application} call {name}: \
                 correct the error that its log reports"
            )),
            (true, None) => Some(format!(
                "its endpoint {name} does not list {application} under `applications`: correct its --endpoints-file"
            )),
            (false, None) => Some(format!(
                "it has no endpoint {name}: add the endpoint to its --endpoints-file"
            )),
        }
    }
}
