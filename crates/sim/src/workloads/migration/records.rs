//! The client of the application `records`, and its model of rows, expiry times, files, timers, events and replies.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use client::HttpRequest;
use client::wire::{CommandOutcome, CommandReply, EventRecord, QueryReply, Rows};
use serde_json::{Value, json};

use super::application::{Dump, Item, Operation, Receipt, STREAM, Tables};
use super::clusters::{ACCEPTED, Clusters, Session};
use super::{Client, HOUR_MS, draw_lifetime};
use crate::oracles::watch::Finding;
use crate::workloads::context::{ensure, post_json};

/// The number of items that are written before the first step. At least as many events exist.
pub(super) const INITIAL_ITEMS: u64 = 10;
/// A timer that fails during the whole run.
const FAILING_TIMER: &str = "timer-failing";

const ROWS: &str = "migrated rows equal the model";
const TIMERS: &str = "migrated timers equal the model";
const EVENTS: &str = "migrated events equal the model";
const REPLIES: &str = "migrated sessions return their replies";
const RANDOM: &str = "no random number is drawn twice";
const INDEXES: &str = "an application's index never decreases";
const TIMES: &str = "an application's log time never decreases";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Timer {
    /// Fires once, at this time.
    Due(u64),
    /// Fails whenever it runs, and has been seen to fail this often.
    Failing(u64),
    Cancelled,
}

pub(super) struct Records<'c> {
    clusters: &'c Clusters<'c>,
    session: Session,
    tables: Tables,
    timers: BTreeMap<String, Timer>,
    /// Every request, with its reply. The event of each has the request's position as its offset and its value.
    sent: Vec<(HttpRequest, Bytes)>,
    /// The value of `context.index()` in the last command.
    index: u64,
    /// The log time of the last command.
    time_ms: u64,
    random: BTreeSet<u64>,
}

impl<'c> Records<'c> {
    pub async fn new(clusters: &'c Clusters<'c>) -> Result<Self, Finding> {
        let mut records = Records {
            clusters,
            session: Session::open(clusters).await?,
            tables: Tables::default(),
            timers: BTreeMap::new(),
            sent: Vec::new(),
            index: 0,
            time_ms: 0,
            random: BTreeSet::new(),
        };
        for value in 0..INITIAL_ITEMS {
            let (key, lifetime) = (format!("item-{value}"), draw_lifetime(clusters.context));
            records.run(Operation::Put { key, value, lifetime }).await?;
        }
        // Random writes rarely produce these timers, and a short run would otherwise switch without them.
        for (key, delay, fails) in [("timer-pending", HOUR_MS, false), (FAILING_TIMER, 0, true)] {
            let key = key.to_owned();
            records.run(Operation::Schedule { key, delay, fails }).await?;
        }
        Ok(records)
    }

    /// Picks one of `size` slots, and returns the key that occupies it, or a new key. A deleted key is never written
    /// again, because that would hide a deletion that was not migrated.
    fn draw_key<T>(&self, prefix: &str, rows: &BTreeMap<String, T>, size: u64) -> String {
        let existing = rows.keys().nth(self.clusters.context.below(size) as usize);
        existing.map_or_else(|| format!("{prefix}-{}", self.sent.len()), String::clone)
    }

    async fn draw(&self) -> Result<Operation, Finding> {
        let (context, value) = (self.clusters.context, self.sent.len() as u64);
        let item = || self.draw_key("item", &self.tables.items, self.tables.items.len() as u64);
        let lifetime = draw_lifetime(context);
        Ok(match context.below(20) {
            0..6 => {
                let key = self.draw_key("item", &self.tables.items, 2 * INITIAL_ITEMS);
                Operation::Put { key, value, lifetime }
            }
            6 | 7 => Operation::Delete { key: item() },
            8..11 => Operation::Expire { key: item(), lifetime },
            11..14 => Operation::Swap { keys: [item(), item()] },
            14 | 15 => Operation::Profile {
                key: self.draw_key("profile", &self.tables.profiles, 6),
                value: (context.below(3) > 0).then_some(value),
            },
            16 | 17 => {
                let key = self.draw_key("file", &self.tables.files, 4);
                let upload = HttpRequest::post("/v1/apps/records/blobs", contents(value));
                let upload = upload.header("content-type", "application/octet-stream");
                let file = match context.below(4) {
                    0 => None,
                    _ => Some(self.clusters.call(&upload).await?),
                };
                Operation::Attach { key, file }
            }
            _ => self.draw_timer(),
        })
    }

    fn draw_timer(&self) -> Operation {
        let context = self.clusters.context;
        let key = self.draw_key("timer", &self.timers, 2 * self.timers.len() as u64);
        if matches!(self.timers.get(&key), Some(Timer::Failing(_))) && key != FAILING_TIMER {
            return Operation::Cancel { key };
        }
        let (delay, fails) = context.pick(&[(0, true), (context.below(3000), false), (HOUR_MS, false)]);
        let key = format!("timer-{}", self.sent.len());
        Operation::Schedule { key, delay, fails }
    }

    async fn run(&mut self, operation: Operation) -> Result<(), Finding> {
        let payload = json!([self.sent.len(), operation]);
        let request = self
            .session
            .number(post_json("/v1/apps/records/commands/run", &payload));
        let reply: CommandReply = self.clusters.call(&request).await?;
        let receipt = serde_json::from_slice::<Receipt>(&reply.reply).ok();
        let receipt = receipt.filter(|_| reply.outcome == CommandOutcome::Applied);
        let receipt = receipt.ok_or_else(|| (ACCEPTED, format!("{operation:?} returned {reply:?}")))?;
        ensure(receipt.random.iter().all(|it| self.random.insert(*it)), RANDOM, || {
            format!("{:?}", receipt.random)
        })?;
        ensure(receipt.index > self.index, INDEXES, || {
            format!("index {} follows index {}", receipt.index, self.index)
        })?;
        ensure(receipt.time_ms >= self.time_ms, TIMES, || {
            format!("time {} follows time {}", receipt.time_ms, self.time_ms)
        })?;
        (self.index, self.time_ms) = (receipt.index, receipt.time_ms);
        tracing::debug!("records at {}: {operation:?}", receipt.time_ms);
        self.apply(operation, receipt.time_ms);
        self.sent.push((request, reply.reply));
        Ok(())
    }

    fn expire(&mut self, now: u64) {
        let items = &mut self.tables.items;
        items.retain(|_, item| item.expires_at.is_none_or(|at| at > now));
    }

    /// Applies an acknowledged operation to the model.
    fn apply(&mut self, operation: Operation, now: u64) {
        self.expire(now);
        let Tables { items, profiles, files } = &mut self.tables;
        match operation {
            Operation::Put { key, value, lifetime } => {
                let (code, expires_at) = (value, lifetime.map(|lifetime| now + lifetime));
                items.insert(
                    key,
                    Item {
                        value,
                        code,
                        expires_at,
                    },
                );
            }
            Operation::Delete { key } => set(items, key, None),
            Operation::Expire { key, lifetime } => {
                let expires_at = lifetime.map(|lifetime| now + lifetime);
                items.entry(key).and_modify(|item| item.expires_at = expires_at);
            }
            Operation::Swap { keys } => {
                if let [Some(one), Some(other)] = keys.each_ref().map(|key| items.get(key).map(|item| item.code)) {
                    for (key, code) in keys.into_iter().zip([other, one]) {
                        items.entry(key).and_modify(|item| item.code = code);
                    }
                }
            }
            Operation::Profile { key, value } => set(profiles, key, value.map(|_| [value; 2])),
            Operation::Attach { key, file } => set(files, key, file.map(|_| Some(contents(self.sent.len() as u64)))),
            Operation::Schedule { key, delay, fails } => {
                let timer = if fails {
                    Timer::Failing(0)
                } else {
                    Timer::Due(now + delay)
                };
                self.timers.insert(key, timer);
            }
            Operation::Cancel { key } => set(&mut self.timers, key, Some(Timer::Cancelled)),
        }
    }

    /// Compares the tables and timers with the model. Returns `false` if a timer that is due has not fired yet.
    async fn verify_tables(&mut self) -> Result<bool, Finding> {
        let keys: Vec<&String> = self.timers.keys().collect();
        let request = post_json("/v1/apps/records/queries/dump", &json!(keys));
        let reply: QueryReply = self.clusters.call(&request).await?;
        let dump: Dump = serde_json::from_slice(&reply.answer).map_err(|_| (ROWS, format!("{reply:?}")))?;
        self.expire(dump.time_ms);
        let (found, model) = (&dump.tables, &self.tables);
        compare(&found.items, &model.items, ROWS)?;
        compare(&found.profiles, &model.profiles, ROWS)?;
        compare(&found.files, &model.files, ROWS)?;
        let by_code: BTreeMap<u64, &String> = model.items.iter().map(|(key, item)| (item.code, key)).collect();
        ensure(by_code.values().copied().eq(&dump.indexed), ROWS, || {
            format!("the index has {:?} instead of {by_code:?}", dump.indexed)
        })?;
        let mut is_settled = true;
        for ((key, timer), found) in self.timers.iter().zip(dump.timers) {
            let is_valid = match (*timer, found) {
                (Timer::Due(at), (true, 0)) => {
                    is_settled &= at >= dump.time_ms;
                    true
                }
                (Timer::Due(at), (false, 1)) => at <= dump.time_ms,
                (Timer::Failing(_), (true, 0)) | (Timer::Cancelled, (false, 0)) => true,
                _ => false,
            };
            ensure(is_valid, TIMERS, || {
                format!("{key} must be {timer:?}, but (is pending, firings) is {found:?}")
            })?;
        }
        Ok(is_settled)
    }

    /// Checks that no failed timer has lost its record of attempts. Returns `false` if a timer has yet to fail.
    async fn verify_failed_timers(&mut self) -> Result<bool, Finding> {
        let listed: Rows = self.clusters.get("/v1/apps/records/timers/failed?limit=1000").await?;
        let mut is_settled = true;
        for (key, timer) in &mut self.timers {
            let Timer::Failing(known) = timer else { continue };
            let row = listed.rows.iter().find(|row| row.key == key.as_bytes());
            let failure = row.and_then(|row| serde_json::from_slice::<Value>(&row.document).ok());
            let attempts = failure.and_then(|failure| failure["attempts"].as_u64()).unwrap_or(0);
            ensure(attempts >= *known, TIMERS, || {
                format!("{key} has {attempts} failed attempts, and had {known} before")
            })?;
            *known = attempts;
            is_settled &= attempts > 0;
        }
        Ok(is_settled)
    }

    /// Compares the stream with the model. Returns `false` if the responding node lacks the latest events.
    async fn verify_events(&self) -> Result<bool, Finding> {
        let request = HttpRequest::get(format!("/v1/streams/{STREAM}?from=0")).header("accept", "application/x-ndjson");
        let body = self.clusters.send(&request).await?.body;
        let events = serde_json::Deserializer::from_slice(&body).into_iter::<EventRecord>();
        let mut count = 0;
        for event in events.map_while(Result::ok) {
            let is_expected =
                count < self.sent.len() && event.offset == count as u64 && event.value == count.to_string();
            ensure(is_expected, EVENTS, || {
                format!("event {count} of {} is {event:?}", self.sent.len())
            })?;
            count += 1;
        }
        Ok(count == self.sent.len())
    }

    /// Repeats the last command and an earlier one. The later checks show that neither is applied again.
    async fn verify_replies(&self) -> Result<(), Finding> {
        let earlier = self.clusters.context.below(self.sent.len() as u64) as usize;
        for position in [earlier, self.sent.len() - 1] {
            let (request, expected) = &self.sent[position];
            let reply: CommandReply = self.clusters.call(request).await?;
            ensure(reply.reply == *expected, REPLIES, || {
                format!("command {position} returned {expected:?}, and its retry {reply:?}")
            })?;
        }
        Ok(())
    }
}

impl Client for Records<'_> {
    const PAUSE_MS_MAX: u64 = 120;

    async fn write(&mut self) -> Result<(), Finding> {
        let operation = self.draw().await?;
        self.run(operation).await
    }

    async fn verify(&mut self) -> Result<(), Finding> {
        self.verify_replies().await?;
        while !(self.verify_tables().await? && self.verify_failed_timers().await? && self.verify_events().await?) {
            self.clusters
                .context
                .record_error("a timer or an event of records is overdue");
            self.clusters.back_off().await;
        }
        Ok(())
    }
}

/// Returns the contents of the file that an operation attaches.
fn contents(operation: u64) -> String {
    format!("file of operation {operation}")
}

fn set<T>(rows: &mut BTreeMap<String, T>, key: String, row: Option<T>) {
    match row {
        Some(row) => rows.insert(key, row),
        None => rows.remove(&key),
    };
}

/// Reports the first row that differs from the model.
pub(super) fn compare<T: PartialEq + std::fmt::Debug>(
    found: &BTreeMap<String, T>,
    model: &BTreeMap<String, T>,
    invariant: &'static str,
) -> Result<(), Finding> {
    found.keys().chain(model.keys()).try_for_each(|key| {
        let (found, expected) = (found.get(key), model.get(key));
        ensure(found == expected, invariant, || {
            format!("{key} is {found:?} instead of {expected:?}")
        })
    })
}
