//! A client sets, replaces and cancels timers of a native application, which records every firing in a table.
//!
//! From level 3 on, some timers fail for a while before they succeed, and the command that they run is internal.
//! From level 4 on, some of them fail by refusing their payload as malformed.

mod removal;

use std::collections::BTreeSet;

use client::wire::{CommandOutcome, Consistency, Manifest, TimerKeys};
use client::{Admin, Client, Error};
use futures::future::try_join;
use host::NativeApplication;
use machine::{Feature, TIMERS, Version};
use sdk::{Command, Query, Refusal, Reply};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use server::operator::package::{Package, PackagedCode, PlanOptions};

use super::context::{Context, ensure};
use crate::oracles::watch::Finding;

const APPLICATION: &str = "alarms";
const MANIFEST: &str = r#"
application = "alarms"
version = 1
commands = [{ name = "set" }, { name = "cancel" }, { name = "fire" }]
queries = [{ name = "list" }]
tables = [{ name = "alarms" }, { name = "keys" }]
"#;
/// The number of distinct timer keys. There are few, so that pending timers are often replaced.
const KEYS: u64 = 8;
/// Upper bounds of a timer's delay. The largest bound exceeds the duration of an election or a takeover.
const DELAYS_MS: [u64; 3] = [1, 500, 4000];
/// The maximum duration, from a timer's due time, during which the timer's command deliberately fails. This duration is
/// long enough for the cluster to retry the timer twice.
const FAILING_MS_MAX: u64 = 2500;

const FIRES_ONCE: &str = "timers fire exactly once";
const NEVER_EARLY: &str = "timers never fire early";
const NEVER_LOST: &str = "a timer is kept until it succeeds";
const INTERNAL: &str = "clients cannot send internal commands";

pub(super) async fn run(context: &Context) -> Result<(), Finding> {
    let is_internal = all_have(context, Feature::InternalCommands).await;
    for admin in std::iter::once(&context.admin).chain(&context.successor) {
        context.retry(|| install(admin, APPLICATION, is_internal)).await;
    }
    context.migrate(APPLICATION).await;
    let client = context.connect()?;
    let alarms = exercise(context, &client, is_internal);
    try_join(alarms, removal::run(context, &client)).await.map(drop)
}

async fn exercise(context: &Context, client: &Client, is_internal: bool) -> Result<(), Finding> {
    let mut history = History::default();
    while !context.should_stop() {
        context.pause().await;
        match context.below(10) {
            0 => drop(submit(context, client, APPLICATION, "cancel", json!(context.below(KEYS))).await),
            1 | 2 => drop(history.verify(context, history.settled_below).await?),
            3 if is_internal => {
                let is_applied = submit(context, client, APPLICATION, "fire", json!(0)).await;
                ensure(!is_applied, INTERNAL, || "a client's `fire` was applied".to_owned())?;
            }
            4 if history.may_fail => {
                let keys = TimerKeys::new((0..KEYS).map(row_key));
                // The response is `not_found` unless a timer is failing right now.
                context.admin.retry_timers(APPLICATION, &keys).await.ok();
            }
            _ => history.set(context, client).await,
        }
    }
    // A timer that never fires keeps this loop running, which the run reports as a liveness failure.
    while !history.verify(context, 0).await? {
        context.pause().await;
    }
    Ok(())
}

/// Returns whether both clusters are known to have a feature.
async fn all_have(context: &Context, feature: Feature) -> bool {
    for admin in std::iter::once(&context.admin).chain(&context.successor) {
        if context.retry(|| admin.level()).await.level < feature.level().0 {
            return false;
        }
    }
    true
}

/// Succeeds once the application is active; until then, plans its installation.
async fn install(admin: &Admin, application: &str, is_internal: bool) -> anyhow::Result<()> {
    if admin.app(application).await.is_ok_and(|app| app.in_force.is_some()) {
        return Ok(());
    }
    let mut package = Package::new(Manifest::from_toml(MANIFEST)?, PackagedCode::Native);
    application.clone_into(&mut package.manifest.application);
    for command in &mut package.manifest.commands {
        command.internal = is_internal && command.name == "fire";
    }
    let change = package.plan(admin, &PlanOptions::FINALIZE).await?;
    anyhow::bail!("change {change} has not switched yet")
}

/// Returns whether the command is known to have been applied.
async fn submit(context: &Context, client: &Client, application: &str, command: &str, payload: Value) -> bool {
    let reply = client.submit(application, command, 1, payload.to_string()).await;
    let reply = reply.inspect_err(|error| context.record_error(error));
    reply.is_ok_and(|reply| reply.outcome == CommandOutcome::Applied)
}

async fn list(admin: &Admin, application: &str, from: u64) -> Result<Vec<Alarm>, Error> {
    let reply = admin
        .query(application, "list", from.to_string(), Consistency::Linearizable)
        .await?;
    serde_json::from_slice(&reply.answer).map_err(|error| Error::Invalid(error.to_string()))
}

/// The observed states of the alarms, by id.
#[derive(Default)]
struct History {
    next: u64,
    acknowledged: BTreeSet<u64>,
    fired: BTreeSet<u64>,
    /// All alarms with a lower id were seen to have fired or been cancelled.
    settled_below: u64,
    /// Whether the workload may set timers that fail. This requires all clusters to support retaining failed timers.
    may_fail: bool,
    /// Whether all clusters also retain the timers that are refused as malformed.
    may_refuse: bool,
}

impl History {
    async fn set(&mut self, context: &Context, client: &Client) {
        if !self.may_fail {
            self.may_refuse = all_have(context, Feature::MalformedTimers).await;
            self.may_fail = self.may_refuse || all_have(context, Feature::FailedTimers).await;
        }
        let fails = self.may_fail && context.below(3) == 0;
        let set = Set {
            failing_ms: if fails { context.below(FAILING_MS_MAX) } else { 0 },
            refuses: self.may_refuse && self.next.is_multiple_of(2),
            id: self.next,
            key: context.below(KEYS),
            delay_ms: context.below(context.pick(&DELAYS_MS)),
        };
        self.next += 1;
        if submit(context, client, APPLICATION, "set", json!(set)).await {
            self.acknowledged.insert(set.id);
        }
    }

    /// Reads and checks the alarms from id `from` on. Returns whether all of them have fired or been cancelled.
    async fn verify(&mut self, context: &Context, from: u64) -> Result<bool, Finding> {
        let alarms = match list(&context.admin, APPLICATION, from).await {
            Ok(alarms) => alarms,
            Err(error) => {
                context.record_error(error);
                return Ok(false);
            }
        };
        for id in self.acknowledged.range(from..) {
            let exists = alarms.iter().any(|alarm| alarm.id == *id);
            ensure(exists, FIRES_ONCE, || format!("acknowledged alarm {id} does not exist"))?;
        }
        for alarm in &alarms {
            alarm.check()?;
            if !alarm.fired_ms.is_empty() && self.fired.insert(alarm.id) {
                context.complete();
            }
        }
        let pending = alarms.iter().find(|alarm| alarm.is_pending());
        if let Some(alarm) = pending {
            context.record_error(format_args!("{alarm:?} has not fired"));
        }
        self.settled_below = pending.map_or(self.next, |alarm| alarm.id);
        Ok(pending.is_none())
    }
}

/// The payload of the `set` command.
#[derive(Serialize, Deserialize)]
struct Set {
    id: u64,
    key: u64,
    delay_ms: u64,
    /// Duration after the due time for which the timer's command fails.
    failing_ms: u64,
    /// Whether the command fails by refusing its payload as malformed.
    refuses: bool,
}

/// The application's record of one `set` command. Times are log times.
#[derive(Debug, Default, Serialize, Deserialize)]
struct Alarm {
    id: u64,
    key: u64,
    due_ms: u64,
    fails_until_ms: u64,
    refuses: bool,
    /// Whether its key has a timer. Only the query sets this.
    has_timer: bool,
    /// Whether its timer was cancelled or replaced before it fired.
    is_cancelled: bool,
    fired_ms: Vec<u64>,
}

impl Alarm {
    fn is_pending(&self) -> bool {
        !self.is_cancelled && self.fired_ms.is_empty()
    }

    fn check(&self) -> Result<(), Finding> {
        let allowed = usize::from(!self.is_cancelled);
        ensure(self.fired_ms.len() <= allowed, FIRES_ONCE, || format!("{self:?}"))?;
        ensure(self.has_timer || !self.is_pending(), NEVER_LOST, || format!("{self:?}"))?;
        let is_on_time = self.fired_ms.iter().all(|fired| *fired >= self.due_ms);
        ensure(is_on_time, NEVER_EARLY, || format!("{self:?}"))
    }
}

/// Returns this workload's applications. They are native because compiling WASM is slow.
pub(super) fn applications() -> [NativeApplication; 2] {
    [APPLICATION, removal::APPLICATION].map(|name| NativeApplication::new(name, Version(1), Alarms))
}

struct Alarms;

impl sdk::Application for Alarms {
    fn apply(&self, context: &mut sdk::Context<'_>, command: Command<'_>) -> Result<Reply, Refusal> {
        let now = context.time_ms();
        match command.name {
            "set" => {
                let set: Set = command.json()?;
                let (id, key, due_ms) = (set.id, set.key, now + set.delay_ms);
                let alarm = Alarm {
                    id,
                    key,
                    due_ms,
                    fails_until_ms: due_ms + set.failing_ms,
                    refuses: set.refuses,
                    ..Alarm::default()
                };
                mark_cancelled(context, key)?;
                context.table("alarms").put(row_key(id), &alarm)?;
                context.table("keys").put(row_key(key), &id)?;
                context.schedule(row_key(key), alarm.due_ms, "fire", &id)?;
            }
            "cancel" => {
                let key = command.json()?;
                mark_cancelled(context, key)?;
                context.cancel(row_key(key));
            }
            "fire" => {
                let (mut fails, mut refuses) = (false, false);
                update(context, command.json()?, |alarm| {
                    alarm.fired_ms.push(now);
                    fails = (alarm.due_ms..alarm.fails_until_ms).contains(&now);
                    refuses = alarm.refuses;
                })?;
                if fails && refuses {
                    // The payload is a number, so this returns the SDK's own refusal.
                    command.json::<String>()?;
                } else if fails {
                    // Deleting from an unknown table is an invalid host call. It fails the command as a panic would,
                    // but prints nothing.
                    context.host().delete("missing", b"key");
                }
            }
            _ => return Err(command.unknown()),
        }
        Ok(Reply::empty())
    }

    fn query(&self, context: &mut sdk::Context<'_>, query: Query<'_>) -> Result<Reply, Refusal> {
        let from = row_key(query.json()?);
        let rows = context.table::<Alarm>("alarms").scan().start(from).rows()?;
        let mut alarms: Vec<Alarm> = rows.into_iter().map(|row| row.document).collect();
        for alarm in &mut alarms {
            let key = row_key(alarm.key);
            alarm.has_timer = context.host().get(TIMERS, key.as_bytes(), &mut Vec::new());
        }
        Reply::json(&alarms)
    }
}

/// Marks the alarm that holds a timer key as cancelled, unless it has fired.
fn mark_cancelled(context: &mut sdk::Context<'_>, key: u64) -> Result<(), Refusal> {
    match context.table::<u64>("keys").get(row_key(key))? {
        Some(id) => update(context, id, |alarm| alarm.is_cancelled |= alarm.is_pending()),
        None => Ok(()),
    }
}

fn update(context: &mut sdk::Context<'_>, id: u64, change: impl FnOnce(&mut Alarm)) -> Result<(), Refusal> {
    let mut alarms = context.table::<Alarm>("alarms");
    let mut alarm = alarms.get(row_key(id))?.ok_or_else(|| Refusal::new("unknown alarm"))?;
    change(&mut alarm);
    alarms.put(row_key(id), &alarm)
}

fn row_key(number: u64) -> String {
    format!("{number:08}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wrong_firings_are_reported() {
        let check = |is_cancelled, fired_ms: &[u64]| {
            let alarm = Alarm {
                due_ms: 10,
                is_cancelled,
                fired_ms: fired_ms.to_vec(),
                ..Alarm::default()
            };
            alarm.check().map_err(|(invariant, _)| invariant)
        };
        assert_eq!(check(false, &[10]), Ok(()));
        assert_eq!(check(true, &[]), Ok(()));
        assert_eq!(check(false, &[]), Err(NEVER_LOST));
        assert_eq!(check(false, &[9]), Err(NEVER_EARLY));
        assert_eq!(check(false, &[10, 11]), Err(FIRES_ONCE));
        assert_eq!(check(true, &[10]), Err(FIRES_ONCE));
    }
}
