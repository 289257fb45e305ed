//! Per-principal limits on connections, request rate and in-flight bytes, which keep one client from slowing down the
//! others. The limits are cluster settings, and apply to each node separately. Anonymous clients have one quota per
//! host.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use client::wire::Code;
use environment::{Environment, Moment};
use machine::{Catalog, Setting};
use parking_lot::Mutex;

use super::Guest;
use crate::codes::Refusal;
use crate::limits::{ACCOUNTS_KEPT_MAX, SHARE_PAUSE, SHARE_WAIT_MAX};

/// The burst allowance: after being idle, a principal may send this duration's worth of requests at once.
const BURST: Duration = Duration::from_secs(1);

/// The owner of a quota.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Whose {
    Principal(String),
    Host(IpAddr),
}

/// The current usage of one quota.
#[derive(Debug, Clone, Copy, Default)]
struct Account {
    connections: u64,
    bytes: u64,
    /// The time at which all requests admitted so far are paid off at the configured rate.
    next: Moment,
}

/// The usage of all quotas on this node.
pub(crate) struct Shares {
    environment: Environment,
    accounts: Mutex<BTreeMap<Whose, Account>>,
}

/// Connections or bytes that count against a quota until this guard is dropped.
pub(crate) struct Held {
    shares: Arc<Shares>,
    whose: Whose,
    connections: u64,
    bytes: u64,
}

impl std::fmt::Debug for Held {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_tuple("QuotaPermit").field(&self.whose).finish()
    }
}

impl Drop for Held {
    fn drop(&mut self) {
        if let Some(account) = self.shares.accounts.lock().get_mut(&self.whose) {
            account.connections = account.connections.saturating_sub(self.connections);
            account.bytes = account.bytes.saturating_sub(self.bytes);
        }
    }
}

impl Shares {
    pub fn new(environment: Environment) -> Arc<Shares> {
        Arc::new(Shares {
            environment,
            accounts: Mutex::default(),
        })
    }

    /// Acquires a permit for one connection. Returns `None` if no connection limit is set.
    ///
    /// # Errors
    /// Returns `overloaded` if the client has reached the limit.
    pub fn connect(self: &Arc<Self>, guest: &Guest, catalog: &Catalog) -> Result<Option<Held>, Refusal> {
        let Some(most) = limit(catalog, Setting::PrincipalConnections) else {
            return Ok(None);
        };
        let whose = whose(guest);
        let has = self.with(&whose, |account| {
            let has = account.connections;
            account.connections += u64::from(has < most);
            has
        });
        if has >= most {
            return Err(too_much(guest, &format!("{most} connections to this node")));
        }
        Ok(Some(Held {
            shares: self.clone(),
            whose,
            connections: 1,
            bytes: 0,
        }))
    }

    /// Waits until the client's quota admits `requests` requests and `bytes` bytes. Returns a permit for the bytes if a
    /// byte limit is set.
    ///
    /// # Errors
    /// Returns `overloaded` if the wait would exceed `SHARE_WAIT_MAX`.
    pub async fn ask(
        self: &Arc<Self>,
        guest: &Guest,
        (requests, bytes): (usize, usize),
        catalog: &Catalog,
    ) -> Result<Option<Held>, Refusal> {
        if let Some(rate) = limit(catalog, Setting::PrincipalRequests) {
            let now = self.environment.clock.now();
            let takes = Duration::from_secs_f64(requests as f64 / rate as f64);
            let begins = self.with(&whose(guest), |account| {
                let next = account.next.max(now);
                let begins = Moment(next.0.saturating_sub(BURST));
                if begins <= now + SHARE_WAIT_MAX {
                    account.next = next + takes;
                }
                begins
            });
            if begins > now + SHARE_WAIT_MAX {
                return Err(too_much(guest, &format!("{rate} requests per second to this node")));
            }
            if begins > now {
                self.environment.clock.sleep_until(begins).await;
            }
        }
        let Some(most) = limit(catalog, Setting::PrincipalBytes) else {
            return Ok(None);
        };
        let (whose, bytes) = (whose(guest), bytes as u64);
        let until = self.environment.clock.now() + SHARE_WAIT_MAX;
        loop {
            // Admit a request that exceeds the whole quota if nothing else is in flight.
            let has_room = self.with(&whose, |account| {
                let has_room = account.bytes == 0 || account.bytes + bytes <= most;
                account.bytes += if has_room { bytes } else { 0 };
                has_room
            });
            if has_room {
                return Ok(Some(Held {
                    shares: self.clone(),
                    whose,
                    connections: 0,
                    bytes,
                }));
            }
            if self.environment.clock.now() >= until {
                return Err(too_much(guest, &format!("{most} in-flight bytes on this node")));
            }
            self.environment.sleep(SHARE_PAUSE).await;
        }
    }

    fn with<T>(&self, whose: &Whose, change: impl FnOnce(&mut Account) -> T) -> T {
        let mut accounts = self.accounts.lock();
        if let Some(account) = accounts.get_mut(whose) {
            return change(account);
        }
        if accounts.len() >= ACCOUNTS_KEPT_MAX {
            let now = self.environment.clock.now();
            accounts.retain(|_, account| account.connections + account.bytes > 0 || account.next > now);
        }
        change(accounts.entry(whose.clone()).or_default())
    }
}

fn limit(catalog: &Catalog, setting: Setting) -> Option<u64> {
    catalog.setting(setting).filter(|limit| *limit > 0)
}

fn whose(guest: &Guest) -> Whose {
    match &guest.asker.caller {
        Some(caller) => Whose::Principal(caller.name.clone()),
        None => Whose::Host(guest.host),
    }
}

fn too_much(guest: &Guest, what: &str) -> Refusal {
    let name = guest.asker.name();
    let why = format!("{name} has reached its limit of {what}, so the request had no effect: retry after a delay");
    Refusal::new(Code::Overloaded, why)
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;
    use machine::{Asker, Caller};

    use super::*;

    fn guest(name: &str) -> Guest {
        Guest {
            host: [10, 0, 0, 7].into(),
            is_secure: true,
            asker: Asker {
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
        let shares = Shares::new(environment::real::environment());
        let set = catalog(Setting::PrincipalRequests, 100);
        let ask = |name: &str, requests| shares.ask(&guest(name), (requests, 0), &set).now_or_never();
        assert!(
            ask("greedy", 100).is_some_and(|asked| asked.is_ok()),
            "a one-second burst must be admitted"
        );
        assert!(
            ask("greedy", 2000).is_some_and(|asked| asked.is_ok()),
            "an oversized request must be admitted and charged to later requests"
        );
        let late = ask("greedy", 1);
        assert!(late.is_some_and(|asked| asked.is_err_and(|refusal| refusal.code() == Code::Overloaded)));
        assert!(ask("modest", 1).is_some_and(|asked| asked.is_ok()));
        assert!(ask("", 1).is_some_and(|asked| asked.is_ok()));
        let free = Catalog::default();
        assert!(shares.ask(&guest("greedy"), (1, 0), &free).now_or_never().is_some());
    }

    #[tokio::test]
    async fn dropping_permits_releases_quota() {
        let shares = Shares::new(environment::real::environment());
        let set = catalog(Setting::PrincipalConnections, 2);
        let first = shares.connect(&guest("ada"), &set).unwrap();
        let _second = shares.connect(&guest("ada"), &set).unwrap();
        assert!(shares.connect(&guest("ada"), &set).is_err());
        assert!(shares.connect(&guest("bob"), &set).is_ok());
        drop(first);
        assert!(shares.connect(&guest("ada"), &set).is_ok());

        let set = catalog(Setting::PrincipalBytes, 1000);
        let ask = |bytes| shares.ask(&guest("ada"), (1, bytes), &set).now_or_never();
        let large = ask(5000).expect("an oversized request must be admitted alone").unwrap();
        assert!(ask(1).is_none(), "the request must wait");
        drop(large);
        let _some = ask(600).unwrap().unwrap();
        assert!(ask(401).is_none() && ask(400).is_some());
    }

    #[tokio::test]
    async fn idle_accounts_are_evicted() {
        let shares = Shares::new(environment::real::environment());
        let set = catalog(Setting::PrincipalConnections, 1);
        for number in 0..=ACCOUNTS_KEPT_MAX {
            drop(shares.connect(&guest(&format!("p{number}")), &set).unwrap());
        }
        assert_eq!(shares.accounts.lock().len(), 1);
    }
}
