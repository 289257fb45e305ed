//! Moves the client to a new connection when its token or certificate has been replaced. A connection authenticates
//! only once, in its handshake.

use std::sync::Arc;
use std::time::Duration;

use environment::{Environment, Instant};

use super::link::LinkId;
use super::{Driver, Route};

/// The minimum interval between checks for new credentials, which may read files.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The credentials that a connection presents.
#[derive(Default, PartialEq, Eq)]
pub(super) struct Credentials {
    pub(super) token: Option<Arc<str>>,
    certificate_number: u64,
}

impl Credentials {
    pub(super) fn current(environment: &Environment) -> Credentials {
        Credentials {
            token: environment.network.token(),
            certificate_number: environment.network.certificate_number(),
        }
    }
}

impl Driver {
    /// Closes the current connection if its credentials are outdated. This happens only between requests, because
    /// commands on a new connection could overtake those in flight.
    pub(super) fn drop_outdated_link(&mut self, now: Instant) {
        if let Route::Linked(id) = self.route
            && now - self.credentials_checked >= CHECK_INTERVAL
            && self.links.get(&id).is_some_and(|link| link.outstanding == 0)
        {
            self.credentials_checked = now;
            if self.abandon_if_outdated(id, now) {
                self.links.remove(&id);
            }
        }
    }

    /// Stops sending on a connection if newer credentials are available. Returns whether the connection is abandoned,
    /// for this or another reason.
    pub(super) fn abandon_if_outdated(&mut self, id: LinkId, now: Instant) -> bool {
        if self.route == Route::Linked(id) && self.credentials != Credentials::current(&self.environment) {
            self.route = Route::None(now);
        }
        self.route != Route::Linked(id)
    }
}
