//! An in-memory host for unit tests of applications.

mod calls;
mod indexes;
mod schemas;

use std::collections::BTreeMap;

use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::Caller;
use crate::call::CALLS;
use crate::caller::CALLER;
use crate::context::CONFIG;
use crate::table::expiry_of;
use crate::timer::{TIMERS, VERSION_PREFIX};
use crate::{Application, Command, Context, Host, Migration, Query, Refusal};

use indexes::{Index, is_within};

pub use calls::PendingCall;
pub use schemas::write_row_schema;

type Rows = BTreeMap<Vec<u8>, Vec<u8>>;

/// An emitted event.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Emitted {
    /// The stream's name.
    pub stream: String,
    /// The key, if there was one.
    pub key: Option<Vec<u8>>,
    /// The value.
    pub value: Vec<u8>,
}

/// An in-memory host with tables and streams, which calls an application as a node does. As on a node, a call that is
/// refused or panics has no effect, each command has its own index, and writing in a query is an error.
///
/// ```
/// use sdk::{Application, Command, Context, Refusal, Reply, testing::MemoryHost};
///
/// struct Counter;
/// impl Application for Counter {
///     fn apply(&self, context: &mut Context<'_>, command: Command<'_>) -> Result<Reply, Refusal> {
///         let by: u64 = command.json()?;
///         let mut counters = context.table::<u64>("counters");
///         let value = counters.get("a")?.unwrap_or(0) + by;
///         counters.put("a", &value)?;
///         Reply::json(&value)
///     }
/// }
///
/// let mut host = MemoryHost::new(&["counters"], &[]);
/// assert_eq!(host.apply(&Counter, "add", &2).unwrap(), 2);
/// assert_eq!(host.apply(&Counter, "add", &3).unwrap(), 5);
/// assert!(host.apply(&Counter, "add", &"three").is_err());
/// ```
///
/// # Panics
/// A call panics with an explanatory message wherever a node would trap it for misuse.
#[derive(Debug, Clone)]
pub struct MemoryHost {
    tables: BTreeMap<String, Rows>,
    streams: Vec<String>,
    events: Vec<Emitted>,
    time_ms: u64,
    index: u64,
    random: u64,
    read_only: bool,
    indexes: Vec<Index>,
    endpoints: Vec<String>,
}

impl MemoryHost {
    /// Creates a host with the given empty tables and streams.
    #[must_use]
    pub fn new(tables: &[&str], streams: &[&str]) -> Self {
        let names = tables.iter().map(|name| (*name).to_owned());
        let names = names.chain(tables.iter().map(|name| expiry_of(name)));
        let names = names.chain([TIMERS, CALLS, CONFIG, CALLER].map(str::to_owned));
        MemoryHost {
            tables: names.map(|name| (name, Rows::new())).collect(),
            streams: streams.iter().map(|name| (*name).to_owned()).collect(),
            events: Vec::new(),
            time_ms: 1_000_000_000_000,
            index: 0,
            random: 0,
            read_only: false,
            indexes: Vec::new(),
            endpoints: Vec::new(),
        }
    }

    /// Adds an index on `fields` of a table. As in the manifest, each field is a name or a JSON pointer.
    #[must_use]
    pub fn with_index(mut self, table: &str, name: &str, fields: &[&str], unique: bool) -> Self {
        let pointer = |field: &&str| {
            if field.starts_with('/') {
                (*field).to_owned()
            } else {
                format!("/{field}")
            }
        };
        self.indexes.push(Index {
            name: format!("{table}/{name}"),
            fields: fields.iter().map(pointer).collect(),
            unique,
        });
        self
    }

    /// Sets a value in the manifest's `[config]` section.
    ///
    /// # Panics
    /// Panics if the value cannot be serialized as JSON.
    #[must_use]
    pub fn with_config(mut self, name: &str, value: &(impl Serialize + ?Sized)) -> Self {
        let value = serde_json::to_vec(value).expect("the configuration is written as JSON");
        self.rows_mut(CONFIG).insert(name.as_bytes().to_vec(), value);
        self
    }

    /// Sets the highest payload version that the manifest lists for a command. [`Context::schedule`] records it.
    #[must_use]
    pub fn with_command_version(self, command: &str, version: u16) -> Self {
        self.with_config(&[VERSION_PREFIX, command].concat(), &version)
    }

    /// Sets the caller of subsequent commands. `None` means a client without credentials.
    pub fn set_caller(&mut self, caller: Option<&Caller>) {
        let rows = self.rows_mut(CALLER);
        rows.clear();
        let known = caller.and_then(|caller| serde_json::to_vec(caller).ok());
        known.map(|known| rows.insert(Vec::new(), known));
    }

    /// Sets the time that the next calls see, in milliseconds since the Unix epoch. Rows that have expired by then are hidden from
    /// commands, queries, [`MemoryHost::document`] and [`MemoryHost::rows`].
    pub fn set_time_ms(&mut self, time_ms: u64) {
        self.time_ms = time_ms;
    }

    /// Runs version 1 of a command with a JSON payload, and returns the reply.
    ///
    /// # Errors
    /// Returns the body of the refusal if the application declines.
    pub fn apply(
        &mut self,
        application: &dyn Application,
        command: &str,
        payload: &(impl Serialize + ?Sized),
    ) -> Result<Value, Value> {
        self.apply_version(application, (command, 1), self.time_ms, payload)
    }

    fn apply_version(
        &mut self,
        application: &dyn Application,
        (command, version): (&str, u16),
        expired_ms: u64,
        payload: &(impl Serialize + ?Sized),
    ) -> Result<Value, Value> {
        let payload = serde_json::to_vec(payload).expect("the payload is written as JSON");
        let command = Command {
            name: command,
            version,
            payload: &payload,
        };
        let outcome = self.run(application, command, expired_ms);
        outcome
            .map(|reply| value_of(&reply))
            .map_err(|refusal| value_of(refusal.as_bytes()))
    }

    /// Runs a command with a raw payload, and returns the reply's bytes.
    ///
    /// # Errors
    /// Returns the refusal if the application declines.
    pub fn apply_command(&mut self, application: &dyn Application, command: Command<'_>) -> Result<Vec<u8>, Refusal> {
        self.run(application, command, self.time_ms)
    }

    /// Runs a command without the rows that have expired at `expired_ms`.
    fn run(
        &mut self,
        application: &dyn Application,
        command: Command<'_>,
        expired_ms: u64,
    ) -> Result<Vec<u8>, Refusal> {
        self.index += 1;
        // Run on a copy, which is discarded if the call is refused or panics.
        let mut attempt = self.clone();
        attempt.end_rows(expired_ms);
        attempt.random = attempt.index;
        let reply = application.apply(&mut Context::new(&mut attempt), command)?;
        for index in &attempt.indexes {
            index.check(attempt.tables.get(index.table()).unwrap_or(&Rows::new()))?;
        }
        *self = attempt;
        Ok(reply.into_bytes())
    }

    /// Runs all timers that are due, in time order, and returns their results. Also deletes expired rows.
    pub fn run_timers(&mut self, application: &dyn Application) -> Vec<Result<Value, Value>> {
        let mut due: Vec<(u64, Vec<u8>, Value)> = Vec::new();
        for (key, timer) in &self.tables[TIMERS] {
            let timer = value_of(timer);
            let at = timer["at_ms"].as_u64().unwrap_or(0);
            if at <= self.time_ms {
                due.push((at, key.clone(), timer));
            }
        }
        due.sort_by(|one, other| (one.0, &one.1).cmp(&(other.0, &other.1)));
        let mut ended = Vec::new();
        for (at, key, timer) in due {
            // As on a node, a timer sees the rows that expire at or after its time.
            let expired_ms = at.saturating_sub(1);
            self.end_rows(expired_ms);
            // An earlier timer may have cancelled or rescheduled this one.
            let is_there = self.tables[TIMERS].get(&key).is_some_and(|row| value_of(row) == timer);
            if is_there {
                self.rows_mut(TIMERS).remove(&key);
                let command = timer["command"].as_str().unwrap_or_default();
                let version = timer["version"].as_u64().and_then(|version| version.try_into().ok());
                ended.push(self.apply_version(
                    application,
                    (command, version.unwrap_or(1)),
                    expired_ms,
                    &timer["payload"],
                ));
            }
        }
        self.end_rows(self.time_ms);
        ended
    }

    /// Deletes the rows that expire at or before `time_ms`.
    fn end_rows(&mut self, time_ms: u64) {
        let names: Vec<String> = self.tables.keys().cloned().collect();
        for name in names {
            let ends = self.tables.get(&expiry_of(&name)).into_iter().flatten();
            let is_over = |at: &Vec<u8>| value_of(at).as_u64().is_some_and(|at| at <= time_ms);
            let over = ends.filter(|(_, at)| is_over(at)).map(|(key, _)| key.clone());
            for key in over.collect::<Vec<_>>() {
                self.delete(&name, &key);
            }
        }
    }

    /// Removes a row's expiry time. Every write or deletion of a row does this.
    fn keep_row(&mut self, table: &str, key: &[u8]) {
        if let Some(ends) = self.tables.get_mut(&expiry_of(table)) {
            ends.remove(key);
        }
    }

    /// Runs a query with a JSON payload, and returns the reply.
    ///
    /// # Errors
    /// Returns the body of the refusal if the application declines.
    pub fn query(
        &mut self,
        application: &dyn Application,
        query: &str,
        payload: &(impl Serialize + ?Sized),
    ) -> Result<Value, Value> {
        let payload = serde_json::to_vec(payload).expect("the payload is written as JSON");
        let query = Query {
            name: query,
            payload: &payload,
        };
        let mut attempt = self.clone();
        attempt.end_rows(self.time_ms);
        attempt.read_only = true;
        let outcome = application.query(&mut Context::new(&mut attempt), query);
        outcome
            .map(|reply| value_of(reply.as_bytes()))
            .map_err(|refusal| value_of(refusal.as_bytes()))
    }

    /// Converts every row of a table from one shape to another. A node does the same, row by row, after an upgrade or a
    /// revert. Unlike a node, this host does not retain the values that a conversion drops.
    ///
    /// # Errors
    /// Returns the refusal if the application declines any row. No row is changed in that case.
    pub fn migrate_table(
        &mut self,
        application: &dyn Application,
        table: &str,
        from: u16,
        to: u16,
    ) -> Result<(), Refusal> {
        self.end_rows(self.time_ms);
        let rows = self.rows_mut(table);
        let mut migrated = Rows::new();
        for (key, document) in rows.iter() {
            let row = Migration {
                table,
                from,
                to,
                key,
                document,
            };
            migrated.insert(key.clone(), application.migrate(row)?);
        }
        *rows = migrated;
        Ok(())
    }

    /// Converts every row of a table from the first of `shapes` to the last, through each shape in between. For a table
    /// with `shape = 3` and `chain = [1, 2]`, pass `&[1, 2, 3]` to upgrade, and `&[3, 2, 1]` to revert.
    ///
    /// # Errors
    /// Returns the refusal if the application declines any row. No row is changed in that case.
    pub fn migrate_chain(&mut self, application: &dyn Application, table: &str, shapes: &[u16]) -> Result<(), Refusal> {
        let mut attempt = self.clone();
        for link in shapes.windows(2) {
            attempt.migrate_table(application, table, link[0], link[1])?;
        }
        *self = attempt;
        Ok(())
    }

    /// Returns the document with `key`, if it exists and can be deserialized as a `T`.
    #[must_use]
    pub fn document<T: DeserializeOwned>(&self, table: &str, key: impl AsRef<[u8]>) -> Option<T> {
        let document = self.tables.get(table)?.get(key.as_ref())?;
        serde_json::from_slice(document)
            .ok()
            .filter(|_| !self.is_expired(table, key.as_ref()))
    }

    /// Returns the keys and documents of a table as strings, in key order.
    #[must_use]
    pub fn rows(&self, table: &str) -> Vec<(String, String)> {
        let text = |bytes: &Vec<u8>| String::from_utf8_lossy(bytes).into_owned();
        let rows = self.tables.get(table).into_iter().flatten();
        let live = rows.filter(|(key, _)| !self.is_expired(table, key));
        live.map(|(key, document)| (text(key), text(document))).collect()
    }

    fn is_expired(&self, table: &str, key: &[u8]) -> bool {
        let at = self.tables.get(&expiry_of(table)).and_then(|ends| ends.get(key));
        at.and_then(|at| value_of(at).as_u64())
            .is_some_and(|at| at <= self.time_ms)
    }

    /// Returns all events emitted so far, in order.
    #[must_use]
    pub fn events(&self) -> &[Emitted] {
        &self.events
    }

    fn rows_mut(&mut self, table: &str) -> &mut Rows {
        let rows = self.tables.get_mut(table);
        rows.unwrap_or_else(|| panic!("table {table:?} is not among those that MemoryHost::new was given"))
    }

    fn check_writable(&self, what: &str) {
        assert!(!self.read_only, "a query may not {what}");
    }
}

fn value_of(bytes: &[u8]) -> Value {
    match bytes {
        [] => Value::Null,
        bytes => {
            serde_json::from_slice(bytes).unwrap_or_else(|_| Value::String(String::from_utf8_lossy(bytes).into_owned()))
        }
    }
}

impl Host for MemoryHost {
    fn get(&mut self, table: &str, key: &[u8], document: &mut Vec<u8>) -> bool {
        document.clear();
        let found = self.rows_mut(table).get(key);
        document.extend(found.into_iter().flatten());
        found.is_some()
    }

    fn put(&mut self, table: &str, key: &[u8], document: &[u8]) {
        self.check_writable("put");
        if table == CALLS {
            self.check_call(document);
        }
        self.rows_mut(table).insert(key.to_vec(), document.to_vec());
        self.keep_row(table, key);
    }

    fn delete(&mut self, table: &str, key: &[u8]) {
        self.check_writable("delete");
        self.rows_mut(table).remove(key);
        self.keep_row(table, key);
    }

    fn scan(
        &mut self,
        table: &str,
        start: &[u8],
        end: Option<&[u8]>,
        limit: u32,
        reverse: bool,
        visit: &mut dyn FnMut(&[u8], &[u8]),
    ) {
        // A scan may return fewer rows than requested. Returning at most seven makes tests exercise paging.
        let limit = usize::try_from(limit).map_or(7, |limit| limit.min(7));
        if let Some(index) = self.indexes.iter().find(|index| index.name == table) {
            let nothing = Rows::new();
            let mut listed = index.list(self.tables.get(index.table()).unwrap_or(&nothing));
            listed.retain(|row| is_within(row, start, false) && is_within(row, end.unwrap_or_default(), true));
            if reverse {
                listed.reverse();
            }
            let listed = listed.iter().take(limit);
            return listed.for_each(|row| visit(&row.place(), row.document));
        }
        let within = |key: &[u8]| key >= start && end.is_none_or(|end| key < end);
        let rows = self.rows_mut(table).iter().filter(|(key, _)| within(key));
        let rows: Vec<_> = if reverse {
            rows.rev().take(limit).collect()
        } else {
            rows.take(limit).collect()
        };
        for (key, document) in rows {
            visit(key, document);
        }
    }

    fn emit(&mut self, stream: &str, key: Option<&[u8]>, value: &[u8]) {
        self.check_writable("emit");
        assert!(
            self.streams.iter().any(|name| name == stream),
            "stream {stream:?} is not among those that MemoryHost::new was given"
        );
        self.events.push(Emitted {
            stream: stream.to_owned(),
            key: key.map(<[u8]>::to_vec),
            value: value.to_vec(),
        });
    }

    fn time(&mut self) -> u64 {
        self.time_ms
    }

    fn index(&mut self) -> u64 {
        self.index
    }

    fn random(&mut self) -> u64 {
        // SplitMix64 (Steele, Lea, Flood: "Fast splittable pseudorandom number generators", 2014).
        self.random = self.random.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut z = self.random;
        z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        z ^ (z >> 31)
    }

    fn log(&mut self, line: &str) {
        std::println!("{line}");
    }
}
