use serde::Serialize;
use serde::de::DeserializeOwned;

use super::Keys;
use crate::{Context, Group, Migration, Query, Refusal, Reply, json};

/// A position in a pair of functions.
#[derive(Clone, Copy)]
pub(super) enum Direction {
    Up = 0,
    Down = 1,
}

type RowFunction<A, B> = fn(A, &[u8]) -> Result<B, Refusal>;
type GroupFunction = fn(&mut Group<'_>) -> Result<(), Refusal>;
type PayloadFunction<A, B> = fn(A, &mut Keys<'_>) -> Result<B, Refusal>;
type UntypedRowFunction = Box<dyn Fn(Migration<'_>) -> Result<Vec<u8>, Refusal>>;
type UntypedPayloadFunction = Box<dyn Fn(Query<'_>, &mut Keys<'_>) -> Result<Vec<u8>, Refusal>>;

/// The `up` and `down` functions of one migration. Each part must also be in the migration's entry in the manifest. A
/// rename has no functions.
#[derive(Default)]
#[must_use]
pub struct Parts {
    rows: Vec<(&'static str, [UntypedRowFunction; 2])>,
    groups: Vec<[GroupFunction; 2]>,
    timers: Vec<(&'static str, [UntypedPayloadFunction; 2])>,
    calls: Vec<(&'static str, [UntypedPayloadFunction; 2])>,
}

impl Parts {
    /// Creates a migration without functions.
    pub fn new() -> Parts {
        Parts::default()
    }

    /// Converts each row of a table in place. The functions receive the row's document and its key.
    pub fn rows<Old, New>(
        mut self,
        table: &'static str,
        up: RowFunction<Old, New>,
        down: RowFunction<New, Old>,
    ) -> Parts
    where
        Old: Serialize + DeserializeOwned + 'static,
        New: Serialize + DeserializeOwned + 'static,
    {
        self.rows.push((table, [untyped_row(up), untyped_row(down)]));
        self
    }

    /// Converts groups of rows. The calls must have the order of the manifest's `[[migrations.groups]]`.
    pub fn groups(mut self, up: GroupFunction, down: GroupFunction) -> Parts {
        self.groups.push([up, down]);
        self
    }

    /// Converts the payloads of the pending timers that run `command`.
    pub fn timers<Old, New>(
        mut self,
        command: &'static str,
        up: PayloadFunction<Old, New>,
        down: PayloadFunction<New, Old>,
    ) -> Parts
    where
        Old: Serialize + DeserializeOwned + 'static,
        New: Serialize + DeserializeOwned + 'static,
    {
        self.timers
            .push((command, [untyped_payload(up), untyped_payload(down)]));
        self
    }

    /// Converts the contexts of the pending calls whose result `command` receives.
    pub fn calls<Old, New>(
        mut self,
        command: &'static str,
        up: PayloadFunction<Old, New>,
        down: PayloadFunction<New, Old>,
    ) -> Parts
    where
        Old: Serialize + DeserializeOwned + 'static,
        New: Serialize + DeserializeOwned + 'static,
    {
        self.calls.push((command, [untyped_payload(up), untyped_payload(down)]));
        self
    }

    /// Exchanges `up` and `down` in every part. `seachange app migration undo` generates a call of this method.
    pub fn undo(mut self) -> Parts {
        self.rows.iter_mut().for_each(|(_, functions)| functions.reverse());
        self.groups.iter_mut().for_each(|functions| functions.reverse());
        let payloads = self.timers.iter_mut().chain(&mut self.calls);
        payloads.for_each(|(_, functions)| functions.reverse());
        self
    }

    /// Returns `None` if no part converts the table.
    pub(super) fn convert_row(
        &self,
        table: &str,
        direction: Direction,
        row: Migration<'_>,
    ) -> Option<Result<Vec<u8>, Refusal>> {
        let (_, functions) = self.rows.iter().find(|(name, _)| *name == table)?;
        Some(functions[direction as usize](row))
    }

    /// Runs the part at `path`, which is empty, `.NUMBER`, `/timers/COMMAND` or `/calls/COMMAND`. Returns `None` if
    /// there is no such part.
    pub(super) fn run_query(
        &self,
        path: &str,
        direction: Direction,
        context: &mut Context<'_>,
        query: Query<'_>,
    ) -> Option<Result<Reply, Refusal>> {
        let (parts, command) = match path.rsplit_once('/') {
            Some(("/timers", command)) => (&self.timers, command),
            Some(("/calls", command)) => (&self.calls, command),
            Some(_) => return None,
            None => {
                let number: usize = path.strip_prefix('.').unwrap_or("1").parse().ok()?;
                let functions = self.groups.get(number.checked_sub(1)?)?;
                return Some(Group::convert(context, query, functions[direction as usize]));
            }
        };
        let (_, functions) = parts.iter().find(|(name, _)| *name == command)?;
        Some(functions[direction as usize](query, &mut Keys::new(context.host())).map(Reply::bytes))
    }
}

fn untyped_row<A: DeserializeOwned + 'static, B: Serialize + 'static>(
    function: RowFunction<A, B>,
) -> UntypedRowFunction {
    Box::new(move |row| {
        let what = || format!("the row {} for {}", String::from_utf8_lossy(row.key), row.table);
        json::to_json(&function(json::decode(row.document, what)?, row.key)?)
    })
}

fn untyped_payload<A: DeserializeOwned + 'static, B: Serialize + 'static>(
    function: PayloadFunction<A, B>,
) -> UntypedPayloadFunction {
    Box::new(move |query, keys| {
        let value = json::decode(query.payload, || format!("the input of {}", query.name))?;
        json::to_json(&function(value, keys)?)
    })
}
