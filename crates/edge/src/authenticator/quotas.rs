//! Per-principal limits on connections, request rate and in-flight bytes, which keep one client from slowing down the
//! others. The limits are cluster settings, and apply to each node separately. Anonymous clients have one quota per
//! host.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use client::wire::Code;
use environment::{Environment, Instant};
use machine::{Catalog, Setting};
use parking_lot::Mutex;

use super::AuthenticatedClient;
use crate::codes::ApiError;
use crate::limits::{ACCOUNTS_MAX, QUOTA_POLL_INTERVAL, QUOTA_WAIT_MAX};

/// The burst allowance: after being idle, a principal may send this duration's worth of requests at once.
const BURST: Duration = Duration::from_secs(1);

/// The owner of a quota.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
enum QuotaKey {
    Principal(String),
    Host(IpAddr),
}

/// The current usage of one quota.
#[derive(Debug, Clone, Copy, Default)]
struct Account {
    connections: u64,
    bytes: u64,
    /// The time at which all requests admitted so far would have been admitted at exactly the configured rate.
    next: Instant,
}

/// The usage of all quotas on this node.
pub(crate) struct Quotas {
    environment: Environment,
    accounts: Mutex<BTreeMap<QuotaKey, Account>>,
}

/// Connections or bytes that count against a quota until this guard is dropped.
pub(crate) struct QuotaPermit {
    quotas: Arc<Quotas>,
    key: QuotaKey,
    connections: u64,
    bytes: u64,
}

impl std::fmt::Debug for QuotaPermit {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_tuple("QuotaPermit").field(&self.key).finish()
    }
}

impl Drop for QuotaPermit {
    fn drop(&mut self) {
        if let Some(account) = self.quotas.accounts.lock().get_mut(&self.key) {
            account.connections = account.connections.saturating_sub(self.connections);
            account.bytes = account.bytes.saturating_sub(self.bytes);
        }
    }
}

impl Quotas {
    pub fn new(environment: Environment) -> Arc<Quotas> {
        Arc::new(Quotas {
            environment,
            accounts: Mutex::default(),
        })
    }

    /// Acquires a permit for one connection. Returns `None` if no connection limit is set.
    ///
    /// # Errors
    /// Returns `overloaded` if the client has reached the limit.
    pub fn connect(
        self: &Arc<Self>,
        client: &AuthenticatedClient,
        catalog: &Catalog,
    ) -> Result<Option<QuotaPermit>, ApiError> {
        let Some(allowed) = limit(catalog, Setting::PrincipalConnections) else {
            return Ok(None);
        };
        let key = quota_key(client);
        let current = self.with(&key, |account| {
            let current = account.connections;
            account.connections += u64::from(current < allowed);
            current
        });
        if current >= allowed {
            return Err(quota_exceeded(client, &format!("{allowed} connections to this node")));
        }
        Ok(Some(QuotaPermit {
            quotas: self.clone(),
            key,
            connections: 1,
            bytes: 0,
        }))
    }

    /// Waits until the client's quota admits `requests` requests and `bytes` bytes. Returns a permit for the bytes if a
    /// byte limit is set.
    ///
    /// # Errors
    /// Returns `overloaded` if the wait would exceed `QUOTA_WAIT_MAX`.
    pub async fn acquire(
        self: &Arc<Self>,
        client: &AuthenticatedClient,
        requests: usize,
        bytes: usize,
        catalog: &Catalog,
    ) -> Result<Option<QuotaPermit>, ApiError> {
        if let Some(rate) = limit(catalog, Setting::PrincipalRequests) {
            let now = self.environment.clock.now();
            let cost = Duration::from_secs_f64(requests as f64 / rate as f64);
            let begins = self.with(&quota_key(client), |account| {
                let next = account.next.max(now);
                let begins = Instant(next.0.saturating_sub(BURST));
                if begins <= now + QUOTA_WAIT_MAX {
                    account.next = next + cost;
                }
                begins
            });
            if begins > now + QUOTA_WAIT_MAX {
                let what = format!("{rate} requests per second to this node");
                return Err(quota_exceeded(client, &what));
            }
            if begins > now {
                self.environment.clock.sleep_until(begins).await;
            }
        }
        let Some(allowed) = limit(catalog, Setting::PrincipalBytes) else {
            return Ok(None);
        };
        let (key, bytes) = (quota_key(client), bytes as u64);
        let until = self.environment.clock.now() + QUOTA_WAIT_MAX;
        loop {
            // Admit a request that exceeds the whole quota if nothing else is in flight.
            let has_capacity = self.with(&key, |account| {
                let has_capacity = account.bytes == 0 || account.bytes + bytes <= allowed;
                account.bytes += if has_capacity { bytes } else { 0 };
                has_capacity
            });
            if has_capacity {
                return Ok(Some(QuotaPermit {
                    quotas: self.clone(),
                    key,
                    connections: 0,
                    bytes,
                }));
            }
            if self.environment.clock.now() >= until {
                let what = format!("{allowed} in-flight bytes on this node");
                return Err(quota_exceeded(client, &what));
            }
            self.environment.sleep(QUOTA_POLL_INTERVAL).await;
        }
    }

    fn with<T>(&self, key: &QuotaKey, change: impl FnOnce(&mut Account) -> T) -> T {
        let mut accounts = self.accounts.lock();
        if let Some(account) = accounts.get_mut(key) {
            return change(account);
        }
        if accounts.len() >= ACCOUNTS_MAX {
            let now = self.environment.clock.now();
            accounts.retain(|_, account| account.connections + account.bytes > 0 || account.next > now);
        }
        change(accounts.entry(key.clone()).or_default())
    }
}

fn limit(catalog: &Catalog, setting: Setting) -> Option<u64> {
    catalog.setting(setting).filter(|limit| *limit > 0)
}

fn quota_key(client: &AuthenticatedClient) -> QuotaKey {
    match &client.principal.caller {
        Some(caller) => QuotaKey::Principal(caller.name.clone()),
        None => QuotaKey::Host(client.host),
    }
}

fn quota_exceeded(client: &AuthenticatedClient, what: &str) -> ApiError {
    let name = client.principal.name();
    let detail = format!("{name} has reached its limit of {what}, so the request had no effect: retry after a delay");
    ApiError::new(Code::Overloaded, detail)
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;
    use machine::{Caller, Requester};

    use super::*;

    fn client(name: &str) -> AuthenticatedClient {
        AuthenticatedClient {
            host: [10, 0, 0, 7].into(),
            is_secure: true,
            principal: Requester {
                caller: (!name.is_empty()).then(|| Caller::named(name)),
                from: "10.0.0.7:5".into(),
            },
            expires: None,
            proof: None,
        }
    }

    fn catalog(setting: Setting, value: u64) -> Catalog {
        let mut catalog = Catalog::default();
        catalog.cluster.settings.insert(setting, value);
        catalog
    }

    #[tokio::test]
    async fn rate_limit_is_per_principal() {
        let quotas = Quotas::new(environment::real::environment());
        let set = catalog(Setting::PrincipalRequests, 100);
        let acquire = |name: &str, requests| quotas.acquire(&client(name), requests, 0, &set).now_or_never();
        assert!(
            acquire("greedy", 100).is_some_and(|result| result.is_ok()),
            "a one-second burst must be admitted"
        );
        assert!(
            acquire("greedy", 2000).is_some_and(|result| result.is_ok()),
            "an oversized request must be admitted and charged to later requests"
        );
        let late = acquire("greedy", 1);
        assert!(late.is_some_and(|result| result.is_err_and(|refusal| refusal.code() == Code::Overloaded)));
        assert!(acquire("modest", 1).is_some_and(|result| result.is_ok()));
        assert!(acquire("", 1).is_some_and(|result| result.is_ok()));
        let free = Catalog::default();
        assert!(quotas.acquire(&client("greedy"), 1, 0, &free).now_or_never().is_some());
    }

    #[tokio::test]
    async fn dropping_permits_releases_quota() {
        let quotas = Quotas::new(environment::real::environment());
        let set = catalog(Setting::PrincipalConnections, 2);
        let first = quotas.connect(&client("ada"), &set).unwrap();
        let _second = quotas.connect(&client("ada"), &set).unwrap();
        assert!(quotas.connect(&client("ada"), &set).is_err());
        assert!(quotas.connect(&client("bob"), &set).is_ok());
        drop(first);
        assert!(quotas.connect(&client("ada"), &set).is_ok());

        let set = catalog(Setting::PrincipalBytes, 1000);
        let acquire = |bytes| quotas.acquire(&client("ada"), 1, bytes, &set).now_or_never();
        let large = acquire(5000)
            .expect("an oversized request must be admitted alone")
            .unwrap();
        assert!(acquire(1).is_none(), "the request must wait");
        drop(large);
        let _some = acquire(600).unwrap().unwrap();
        assert!(acquire(401).is_none() && acquire(400).is_some());
    }

    #[tokio::test]
    async fn idle_accounts_are_evicted() {
        let quotas = Quotas::new(environment::real::environment());
        let set = catalog(Setting::PrincipalConnections, 1);
        for number in 0..=ACCOUNTS_MAX {
            drop(quotas.connect(&client(&format!("p{number}")), &set).unwrap());
        }
        assert_eq!(quotas.accounts.lock().len(), 1);
    }
}
