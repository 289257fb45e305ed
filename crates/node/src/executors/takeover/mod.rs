//! Drives a takeover from another cluster. The leader fences the source, copies the remaining data, requests the
//! handover, and starts to serve. Each step is recorded in one of the two logs before the next begins, so a new leader
//! can resume it.

mod coverage;
mod manifests;

use std::time::Duration;

use client::wire::{Code, HandoverRequest, HandoverStepName, ServedBy};
use client::{Admin, Error};
use environment::Moment;
use machine::codec::Codec;
use machine::{
    Body, Carried, Catalog, ChangeId, Decision, Index, Stage, StepTakeover, Subject, SwitchFeed, Takeover, TakeoverStep,
};
use tracing::{info, warn};

use super::Hands;
use crate::limits::{TAKEOVER_LAG, TAKEOVER_LOOK, TAKEOVER_PAUSE, TAKEOVER_SILENCE_MAX, TAKEOVER_WAIT_MAX};

/// The outcome of one attempt to advance a takeover.
enum Next {
    /// A step was taken, or the takeover is waiting normally.
    Taken,
    /// The source cluster or this cluster did not respond.
    Silent(String),
}

/// This leader's in-memory state for one takeover.
struct Talk {
    id: ChangeId,
    begun: Moment,
    silent_since: Option<Moment>,
    /// Time of the last check that the source cluster is still fenced.
    looked: Moment,
}

pub async fn run(hands: Hands) {
    let mut seen = Index::default();
    let mut talk: Option<Talk> = None;
    let mut told = Vec::new();
    while hands.news(&mut seen).await {
        loop {
            let catalog = hands.published.catalog();
            let takeover = catalog.takeover();
            let Some((id, takeover)) = takeover.filter(|_| !hands.published.changed.is_closed()) else {
                talk = None;
                break;
            };
            let now = hands.environment.clock.now();
            let talk = match &mut talk {
                Some(known) if known.id == id => known,
                other => other.insert(Talk {
                    id,
                    begun: now,
                    silent_since: None,
                    looked: now,
                }),
            };
            match go_on(&hands, &catalog, takeover, talk).await {
                Next::Taken => talk.silent_since = None,
                Next::Silent(why) => be_patient(&hands, takeover, talk, why).await,
            }
        }
        tell_addresses(&hands, &mut told).await;
    }
}

/// Pauses before a retry. If no fence is recorded yet, aborts the takeover after `TAKEOVER_SILENCE_MAX`. A source that
/// was fenced without this cluster's knowledge lifts the fence itself.
async fn be_patient(hands: &Hands, takeover: &Takeover, talk: &mut Talk, why: String) {
    let now = hands.environment.clock.now();
    if talk.silent_since.is_none() {
        warn!(change = %talk.id, why, "the takeover is stalled; retrying");
    }
    let since = *talk.silent_since.get_or_insert(now);
    if takeover.fence.is_none() && now - since >= TAKEOVER_SILENCE_MAX {
        fail(hands, talk.id, why, false).await;
    }
    hands.environment.sleep(TAKEOVER_PAUSE).await;
}

async fn go_on(hands: &Hands, catalog: &Catalog, takeover: &Takeover, talk: &mut Talk) -> Next {
    let id = talk.id;
    if let Some(fence) = takeover.fence.filter(|_| takeover.decided) {
        return open(hands, id, fence).await;
    }
    let there = match hands.other_cluster(&takeover.plan.from).await {
        Ok(there) => there,
        Err(why) => return Next::Silent(why),
    };
    let Some(fence) = takeover.fence else {
        return stop_there(hands, catalog, (takeover, &there), talk).await;
    };
    let asked = |step| request(catalog, takeover, id, step);
    if let Some(reason) = &takeover.giving_up {
        return match there.hand_over(&asked(HandoverStepName::Lift)).await {
            Ok(_) => fail(hands, id, reason.clone(), true).await,
            // The source refuses to lift the fence only if it has already handed over.
            Err(Error::Problem(problem)) if problem.code == Code::ChangeRefused => open(hands, id, fence).await,
            Err(error) => Next::Silent(error.to_string()),
        };
    }
    if !takeover.carried {
        return carry(hands, catalog, (id, takeover), &there).await;
    }
    let mut behind = catalog.migrations_from(takeover.plan.cluster);
    if behind.any(|(.., migration)| !migration.has_reached(fence)) {
        return wait_for_rows(hands, talk, &there).await;
    }
    match there.hand_over(&asked(HandoverStepName::Commit)).await {
        Ok(_) => open(hands, id, fence).await,
        // The source lifted the fence before it received the commit.
        Err(Error::Problem(problem)) if problem.code == Code::ChangeRefused => {
            fail(hands, id, problem.detail.clone(), true).await
        }
        Err(error) => Next::Silent(error.to_string()),
    }
}

fn request(catalog: &Catalog, takeover: &Takeover, id: ChangeId, step: HandoverStepName) -> HandoverRequest {
    HandoverRequest {
        cluster: takeover.plan.cluster.name(),
        to: catalog.cluster.id.name(),
        change: id.0,
        step,
        fence: takeover.fence.map(|fence| fence.0),
        addresses: catalog.http_addresses(),
        hold_ms: Some(takeover.plan.hold_ms),
    }
}

/// Fences the source cluster once the replication lag is small, so that it holds requests only briefly.
async fn stop_there(hands: &Hands, catalog: &Catalog, (takeover, there): (&Takeover, &Admin), talk: &mut Talk) -> Next {
    let id = talk.id;
    if let Some(body) = feed_that_is_off(catalog, takeover) {
        return propose(hands, body).await;
    }
    match coverage::missing(catalog, takeover, there).await {
        Ok(None) => {}
        Ok(Some(why)) => return fail(hands, id, why, false).await,
        Err(error) => return judge(hands, id, error).await,
    }
    let now = hands.environment.clock.now();
    let waited = now - talk.begun;
    let lags = catalog.migrations_from(takeover.plan.cluster);
    let mut lags = lags.map(|(id, _, migration)| hands.lags.of(id, migration, now).unwrap_or(Duration::MAX));
    // A source with continuous writes may never be fully caught up, so the permitted lag grows over time.
    let allowed = (TAKEOVER_LAG + waited / 10).min(Duration::from_millis(takeover.plan.hold_ms) / 2);
    if lags.any(|lag| lag > allowed) {
        if waited > TAKEOVER_WAIT_MAX {
            let why = "replication cannot keep up with the writes at the source: give this cluster more capacity, or \
                 switch when the load is lower";
            return fail(hands, id, why.to_owned(), false).await;
        }
        hands.environment.sleep(TAKEOVER_PAUSE / 4).await;
        return Next::Taken;
    }
    let asked = request(catalog, takeover, id, HandoverStepName::Fence);
    match there.hand_over(&asked).await {
        Ok(decided) => {
            let fence = Index(decided.index);
            note(hands, id, TakeoverStep::Fenced { fence }).await
        }
        Err(error) => judge(hands, id, error).await,
    }
}

/// Handles a failed request. If the source refused, it is still serving, so the takeover fails. If it did not respond,
/// its state is unknown, so the request is retried.
async fn judge(hands: &Hands, id: ChangeId, error: Error) -> Next {
    match &error {
        Error::Problem(problem) if matches!(problem.code, Code::ChangeRefused | Code::WrongCluster) => {
            fail(hands, id, problem.detail.clone(), false).await
        }
        _ => Next::Silent(error.to_string()),
    }
}

/// Waits for the last rows and events while the source cluster remains fenced.
async fn wait_for_rows(hands: &Hands, talk: &mut Talk, there: &Admin) -> Next {
    let (published, seen) = (&hands.published, hands.published.changed.get());
    let changed = published.changed.until(|| published.changed.get() != seen);
    let _ = environment::timeout(&hands.environment, TAKEOVER_PAUSE, changed).await;
    let now = hands.environment.clock.now();
    if now - talk.looked < TAKEOVER_LOOK {
        return Next::Taken;
    }
    talk.looked = now;
    match there.handover().await {
        Ok(record) if record.served_by == ServedBy::Itself => {
            let why = "the remaining data was not copied before the hold time expired: see `seachange migrate show`, \
                     and increase --hold";
            fail(hands, talk.id, why.to_owned(), true).await
        }
        // The source is no longer fenced for any cluster, and is waiting for confirmation that this cluster has not
        // taken over.
        Ok(record) if record.served_by == ServedBy::Undecided && record.other.is_none() => {
            let why = "the source lost entries after it was fenced, and is resuming from its remaining data: start the \
                 takeover again";
            fail(hands, talk.id, why.to_owned(), true).await
        }
        Ok(_) => Next::Taken,
        Err(error) => Next::Silent(error.to_string()),
    }
}

/// Copies the sessions, consumers and timers. Coverage is checked first, and that check is final because nothing new is
/// created at the source after the fence.
async fn carry(hands: &Hands, catalog: &Catalog, (id, takeover): (ChangeId, &Takeover), there: &Admin) -> Next {
    match coverage::missing(catalog, takeover, there).await {
        Ok(None) => {}
        Ok(Some(why)) => return fail(hands, id, why, false).await,
        Err(error) => return Next::Silent(error.to_string()),
    }
    let mut after = takeover.last.clone();
    loop {
        let page = match there.carried(&after).await {
            Ok(page) => Carried::from_bytes(&page).map_err(|error| error.to_string()),
            Err(error) => return Next::Silent(error.to_string()),
        };
        let Carried {
            rows,
            more,
            time,
            predecessors,
        } = match page {
            Ok(page) => page,
            Err(why) => {
                return fail(
                    hands,
                    id,
                    format!("cannot decode the client state that the source sent: {why}"),
                    false,
                )
                .await;
            }
        };
        let next = rows.last().map_or_else(|| after.clone(), |row| row.key.clone());
        let all = !more || next == after;
        let step = TakeoverStep::Carry {
            time,
            predecessors,
            after,
            rows,
            all,
        };
        let taken = note(hands, id, step).await;
        if all || !matches!(taken, Next::Taken) {
            return taken;
        }
        after = next;
    }
}

async fn open(hands: &Hands, id: ChangeId, fence: Index) -> Next {
    let next = note(hands, id, TakeoverStep::Open { fence, forced: false }).await;
    if hands.published.catalog().takeover().is_none() {
        info!(change = %id, "the source cluster has handed over; this cluster is now serving");
    }
    next
}

/// Aborts the takeover, if that is still possible.
async fn fail(hands: &Hands, id: ChangeId, reason: String, lifted: bool) -> Next {
    warn!(change = %id, reason, "aborting the takeover");
    note(hands, id, TakeoverStep::Fail { reason, lifted }).await
}

async fn note(hands: &Hands, change: ChangeId, step: TakeoverStep) -> Next {
    match hands
        .cluster
        .propose(Body::StepTakeover(StepTakeover { change, step }))
        .await
    {
        // The copied data is invalid. Any other rejection means that an earlier leader already took the step, and the
        // log determines what follows.
        Ok(Decision::Refused {
            code: "takeover_invalid",
            reason,
        }) => Box::pin(fail(hands, change, reason, false)).await,
        Ok(_) => Next::Taken,
        Err(error) => Next::Silent(format!("this cluster: {error}")),
    }
}

async fn propose(hands: &Hands, body: Body) -> Next {
    match hands.cluster.propose(body).await {
        Ok(Decision::Refused { reason, .. }) => Next::Silent(format!("this cluster: {reason}")),
        Ok(_) => Next::Taken,
        Err(error) => Next::Silent(format!("this cluster: {error}")),
    }
}

/// Sends this cluster's addresses to the predecessor that forwards requests to it, whenever the addresses change.
async fn tell_addresses(hands: &Hands, told: &mut Vec<String>) {
    let catalog = hands.published.catalog();
    let mut last = catalog.changes.iter().rev();
    let last = last.find_map(|(id, change)| match &change.subject {
        Subject::Takeover(takeover) if change.stage == Stage::Switched => Some((*id, takeover)),
        _ => None,
    });
    let now = catalog.http_addresses();
    let Some((id, takeover)) = last.filter(|_| *told != now && catalog.serves()) else {
        return;
    };
    if let Ok(there) = hands.other_cluster(&takeover.plan.from).await {
        // Ignore errors, because the predecessor may no longer exist.
        let asked = request(&catalog, takeover, id, HandoverStepName::Fence);
        let _ = there.hand_over(&asked).await;
        *told = now;
    }
}

/// Returns an entry that enables the feed of a migrated table, if one is disabled. The feeds are needed to replicate
/// writes back to the source after the takeover.
fn feed_that_is_off(catalog: &Catalog, takeover: &Takeover) -> Option<Body> {
    catalog
        .migrations_from(takeover.plan.cluster)
        .find_map(|(.., migration)| {
            let application = &migration.plan.application;
            let is_off = |to: &&String| {
                let known = catalog.applications.get(application);
                known.is_some_and(|known| known.tables.contains_key(*to)) && catalog.feed(application, to).is_none()
            };
            let table = migration.plan.tables.iter().map(|table| &table.to).find(is_off)?;
            Some(Body::SwitchFeed(SwitchFeed {
                application: application.clone(),
                table: table.clone(),
                on: true,
            }))
        })
}
