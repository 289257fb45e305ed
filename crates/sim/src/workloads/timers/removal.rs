//! Removes an application, waits until one of its timers is due, and then installs the application again.
//!
//! Faults can delay any timer, so the check uses order instead of a deadline: the overdue timer must run before one
//! that is set after the application has been reinstalled.

use std::time::Duration;

use client::Client;
use machine::Feature;
use serde_json::json;

use super::{Set, install, list, submit};
use crate::oracles::watch::Finding;
use crate::workloads::context::{Context, ensure};

/// A second instance of the alarms application, so that the first one stays available.
pub(super) const APPLICATION: &str = "reminders";
const ROUNDS: usize = 3;
const DELAY_MS: u64 = 1000;

const RESUMED: &str = "overdue timers run when their application returns";

pub(super) async fn run(context: &Context, client: &Client) -> Result<(), Finding> {
    // An application cannot be removed while it is migrated.
    if context.successor.is_some() || !context.reaches(Feature::FailedTimers).await {
        return Ok(());
    }
    let mut next_id = 0;
    for _ in (0..ROUNDS).take_while(|_| !context.should_stop()) {
        let overdue = set(context, client, &mut next_id, DELAY_MS).await;
        // If the removal fails, the timer runs on time and the check still holds.
        if let Err(error) = context.admin.remove_app(APPLICATION, None).await {
            context.record_error(error);
        }
        context.environment.sleep(Duration::from_millis(2 * DELAY_MS)).await;
        let probe = set(context, client, &mut next_id, 0).await;
        check_order(context, overdue, probe).await?;
    }
    Ok(())
}

/// Installs the application if necessary, and sets an alarm. Returns its id.
async fn set(context: &Context, client: &Client, next_id: &mut u64, delay_ms: u64) -> u64 {
    loop {
        context.retry(|| install(&context.admin, APPLICATION, false)).await;
        let set = Set {
            id: *next_id,
            key: *next_id,
            delay_ms,
            failing_ms: 0,
            refuses: false,
        };
        *next_id += 1;
        if submit(context, client, APPLICATION, "set", json!(set)).await {
            return set.id;
        }
        context.pause().await;
    }
}

/// Waits until the alarm `probe` has fired, and checks that `overdue` has fired too.
async fn check_order(context: &Context, overdue: u64, probe: u64) -> Result<(), Finding> {
    let read = || async {
        // A delayed request can remove the application again.
        install(&context.admin, APPLICATION, false).await?;
        anyhow::Ok(list(&context.admin, APPLICATION, overdue).await?)
    };
    loop {
        context.pause().await;
        let alarms = context.retry(read).await;
        alarms.iter().try_for_each(super::Alarm::check)?;
        let find = |id| alarms.iter().find(|alarm| alarm.id == id);
        if let Some((overdue, probe)) = find(overdue).zip(find(probe))
            && !probe.is_pending()
        {
            // Compare the due times too, because the log time can advance more slowly than the client's clock.
            let is_late = overdue.is_pending() && overdue.due_ms < probe.due_ms;
            return ensure(!is_late, RESUMED, || format!("{overdue:?} is pending after {probe:?}"));
        }
    }
}
