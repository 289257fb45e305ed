//! Keeps a cluster from handing over to a successor that its standbys do not know.
//!
//! After a promotion, a cluster serves only once each possible successor has confirmed that it has not taken over. A promotion
//! keeps every entry that a majority of the standbys has.

use std::time::Duration;

use environment::Environment;
use machine::{Body, Catalog, Decision, HandoverStep, Serving, refused};

use crate::limits::STANDBY_CALL_TIMEOUT;
use crate::raft::Group;

const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Waits briefly for the standbys if `body` begins or commits a handover. Returns a refusal if they remain behind.
pub async fn refusal(environment: &Environment, group: &Group, catalog: &Catalog, body: &Body) -> Option<Decision> {
    let Body::HandOver(request) = body.bare() else {
        return None;
    };
    let recorded = catalog.cluster.standby.successor_at;
    match (&request.step, &catalog.cluster.service.serving) {
        (HandoverStep::Fence { .. }, Serving::Here) => {}
        // The fence itself records a successor that has not announced itself.
        (HandoverStep::Commit { .. }, Serving::Fenced { fence }) if recorded >= fence.index => {}
        _ => return None,
    }
    let deadline = environment.clock.now() + STANDBY_CALL_TIMEOUT;
    while environment.clock.now() < deadline {
        let members = group.view().members;
        let has_entry = |node| {
            members
                .iter()
                .any(|it| it.node == node && it.matched.unwrap_or_default() >= recorded)
        };
        if catalog.is_standby_majority(has_entry) {
            return None;
        }
        environment.sleep(POLL_INTERVAL).await;
    }
    let reason = "a majority of the serving cluster's standbys does not know of this migration, so both clusters would serve \
                  after their promotion: start or remove those standbys (see `seachange standby status`), and try again";
    Some(refused("handover_invalid", reason))
}
