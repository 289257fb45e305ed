//! The task that adds readings to the node's history.

use std::time::Duration;

use super::own_counters;
use crate::service::Api;
use crate::telemetry::history::{MeasureResources, NodeResources, READING_INTERVAL};

/// The first intervals are shorter, so that a node has charts soon after it starts.
const FIRST_INTERVAL: Duration = Duration::from_secs(1);

/// Starts the task. It ends when the node stops.
pub(crate) fn start(api: &Api, measure: Option<MeasureResources>) {
    let task = api.clone();
    api.environment.spawn_restarting("activity-history", move || {
        let (api, measure) = (task.clone(), measure.clone());
        async move {
            api.stopping.unless_triggered(run(&api, measure)).await;
        }
    });
}

async fn run(api: &Api, measure: Option<MeasureResources>) {
    let mut interval = FIRST_INTERVAL;
    loop {
        let resources = match measure.clone() {
            Some(measure) => api.workers.run(move || measure()).await,
            None => NodeResources::default(),
        };
        let counters = own_counters(api, &api.cluster.status());
        api.router.observer.history.record(&counters, resources);
        api.environment.sleep(interval).await;
        interval = (interval * 2).min(READING_INTERVAL);
    }
}
