//! Delivers the results of failed calls again after their application has switched versions.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use machine::calls::{self, ListRequest, Step, Update};
use machine::limits::CALLS_OF_ENTRY_MAX;
use machine::{Catalog, Commands};

use super::committer::propose;
use crate::background::StateWatch;
use crate::pipeline::reads::Readers;

pub(super) async fn run(mut watch: StateWatch, readers: &Readers, commands: &dyn Commands) {
    // The last switch and the number of takeovers for which each application's failed calls have been examined.
    let mut examined = BTreeMap::new();
    while watch.changed().await {
        let summary = watch.state.summary();
        let (catalog, routes) = (&summary.catalog, summary.calls.routes.iter());
        let failing = routes.filter(|(route, counts)| counts.failed > 0 && route.then.is_some());
        for application in failing.map(|(route, _)| &route.application).collect::<BTreeSet<_>>() {
            let period = (catalog.last_switch_index(application), catalog.cluster.service.fences);
            if examined.get(application) != Some(&period)
                && catalog.serves_application(application)
                && redeliver(catalog, application, readers, commands).await
            {
                examined.insert(application.clone(), period);
            }
        }
    }
}

/// Returns whether no failed call of the application awaited redelivery. An entry may ignore some of its results, so only
/// a further pass can tell that all have been delivered.
async fn redeliver(catalog: &Catalog, application: &str, readers: &Readers, commands: &dyn Commands) -> bool {
    let (mut start, mut is_done) = (Bytes::new(), true);
    loop {
        let request = ListRequest {
            application: application.to_owned(),
            start,
            only_failed: true,
            limit: CALLS_OF_ENTRY_MAX,
        };
        let Ok(page) = readers.inspect(move |state| calls::list(state, &request)).await else {
            return false;
        };
        let awaiting = page.calls.iter().filter(|(_, call)| call.awaits_redelivery(catalog));
        let update = |call| Update {
            call,
            step: Step::Redeliver,
        };
        let updates: Vec<Update> = awaiting.map(|(key, call)| update(call.reference(key))).collect();
        is_done &= updates.is_empty();
        if !updates.is_empty() && !propose(commands, updates).await {
            return false;
        }
        match page.calls.last().filter(|_| page.more) {
            Some((key, _)) => start = format!("{key}\0").into(),
            None => return is_done,
        }
    }
}
