//! The witness application. Each `write` leaves two rows, an index entry, an event, a timer and a call with its id.
//!
//! Version 2 drops a field with a new shape, a step or a migration, version 3 moves a table, and version 4 adds an index.
//! Each of them has several releases with the same code, whose manifests are numbered from ten times the version.

use client::wire::AppManifest;
use host::NativeApplication;
use machine::{TIMERS, Version};
use sdk::{Call, CallResult, Command, Context, Group, Migration, Query, Refusal, Reply};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

pub(super) const APPLICATION: &str = "witness";
pub(super) const EVENTS: &str = "witness.events";
pub(super) const VERSION_MAX: u32 = 4;
/// The number of releases of each version.
pub(super) const RELEASES: u32 = 10;
/// The status that version 1 writes, and that no later version can represent.
pub(super) const STATUS: &str = "fraud";
/// The status with which version 1 reads a row that has none.
const DEFAULT_STATUS: &str = "unpaid";

/// The way in which version 2 drops the status.
#[derive(Debug, Clone, Copy, Default)]
pub(super) enum Engine {
    #[default]
    Shape,
    Step,
    /// A history whose first migration converts single rows.
    Rows,
    /// A history whose first migration groups the orders by their visits, so that each visit regroups one. It also counts
    /// each order's lines.
    Groups,
}

const DROP: &str = "20270101000000_drop";
/// The number of orders whose lines are counted. The lookups of one group are limited.
const COUNTED_ORDERS: Id = 64;

/// The identity of a command.
pub(super) type Id = u64;

/// The payload of `write`.
#[derive(Serialize, Deserialize)]
pub(super) struct Write {
    pub id: Id,
    pub delay_ms: u64,
}

/// The value of an event.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Event {
    pub id: Id,
    /// See [`Order::number`].
    pub number: u64,
}

/// A row of `orders`.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct Order {
    /// The number of times that the command has run.
    pub runs: u64,
    /// The number of earlier commands since the application was installed.
    pub number: u64,
    /// The version that ran the command.
    pub origin: u32,
    pub visits: u64,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub status: Option<String>,
    /// The number of the order's lines, if a migration has counted them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lines: Option<u64>,
}

/// The effects of one command, except its event.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Effects {
    pub id: Id,
    pub order: Option<Order>,
    pub has_line: bool,
    pub index_entries: usize,
    pub has_timer: bool,
    /// The number of times that the timer has run.
    pub rings: u64,
    pub has_call: bool,
    /// The number of times that the call's result was delivered.
    pub results: u64,
}

/// The response of the query `effects`.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Snapshot {
    pub version: u32,
    /// The effects of each id, in order.
    pub effects: Vec<Effects>,
}

pub(in crate::workloads) fn versions() -> impl Iterator<Item = NativeApplication> {
    (RELEASES..(VERSION_MAX + 1) * RELEASES).map(|release| {
        let version = release / RELEASES;
        NativeApplication::new(APPLICATION, Version(release), Witness { version })
    })
}

pub(super) fn manifest(release: u32, engine: Engine) -> anyhow::Result<AppManifest> {
    let version = release / RELEASES;
    let shape = if version > 1 && matches!(engine, Engine::Shape) {
        ", shape = 2, converts = [1]"
    } else {
        ""
    };
    let index = if version == 4 {
        ", indexes = [{ name = 'number', fields = ['number'] }]"
    } else {
        ""
    };
    let (lines, conversions) = (Witness { version }.lines(), conversions(version, engine));
    Ok(AppManifest::from_toml(&format!(
        "application = '{APPLICATION}'
        version = {release}
        endpoints = ['bank']
        streams = [{{ name = '{EVENTS}' }}]
        commands = [
            {{ name = 'write' }}, {{ name = 'visit' }},
            {{ name = 'ring', internal = true }}, {{ name = 'called', internal = true }},
        ]
        queries = [{{ name = 'effects' }}]
        tables = [
            {{ name = 'orders'{shape}{index} }},
            {{ name = '{lines}', indexes = [{{ name = 'id', fields = ['id'] }}] }},
            {{ name = 'counts' }}, {{ name = 'imported' }},
        ]
        {conversions}"
    ))?)
}

/// Returns the declarations of a version's steps, moves and migrations.
fn conversions(version: u32, engine: Engine) -> String {
    let drop = match engine {
        Engine::Shape => String::new(),
        Engine::Step => "steps = [{ name = 'drop', from = { orders = 'key' }, to = { orders = 'key' } }]".to_owned(),
        Engine::Rows => format!("[[migrations]]\nname = '{DROP}'\nrows = ['orders']"),
        Engine::Groups => format!(
            "[[migrations]]
            name = '{DROP}'
            [[migrations.groups]]
            from = {{ orders = 'field:visits' }}
            to = {{ orders = 'field:visits' }}
            aggregates.lines = {{ function = 'count', table = 'lines', by = ['id'] }}"
        ),
    };
    let rename = match engine {
        Engine::Shape | Engine::Step => "moves = [{ from = 'lines', to = 'items', since = 30 }]",
        Engine::Rows | Engine::Groups => "[[migrations]]\nname = '20270102000000_items'\nrenames = { lines = 'items' }",
    };
    [drop.as_str(), rename][..version.min(3) as usize - 1].join("\n")
}

struct Witness {
    version: u32,
}

impl Witness {
    fn lines(&self) -> &'static str {
        if self.version >= 3 { "items" } else { "lines" }
    }

    fn write(&self, context: &mut Context<'_>, Write { id, delay_ms }: Write) -> Result<(), Refusal> {
        let key = id.to_string();
        let earlier = context.table::<Order>("orders").get(&key)?;
        let order = Order {
            runs: earlier.map_or(0, |it| it.runs) + 1,
            number: increment(context, "commands")?,
            origin: self.version,
            visits: 0,
            status: (self.version == 1).then(|| STATUS.to_owned()),
            lines: None,
        };
        context.table("orders").put(&key, &order)?;
        context.table(self.lines()).put(&key, &json!({"id": id}))?;
        let number = order.number;
        context.emit(EVENTS, &key, &Event { id, number })?;
        let due = context.time_ms() + delay_ms;
        context.schedule(&key, due, "ring", &id)?;
        context.call(key, Call::post("bank", "/").json(&id)?.then("called", &id)?)
    }

    fn effects(&self, context: &mut Context<'_>, id: Id) -> Result<Effects, Refusal> {
        let key = id.to_string();
        Ok(Effects {
            id,
            order: context.table("orders").get(&key)?,
            has_line: context.table::<Value>(self.lines()).get(&key)?.is_some(),
            index_entries: context
                .table::<Value>(self.lines())
                .index("id")
                .equals(&id)
                .rows()?
                .len(),
            has_timer: context.host().get(TIMERS, key.as_bytes(), &mut Vec::new()),
            rings: context.table("counts").get(format!("ring {id}"))?.unwrap_or(0),
            has_call: context.has_call(&key),
            results: context.table("counts").get(format!("result {id}"))?.unwrap_or(0),
        })
    }
}

/// Increments a counter, and returns its previous value.
fn increment(context: &mut Context<'_>, name: &str) -> Result<u64, Refusal> {
    let count = context.table::<u64>("counts").get(name)?.unwrap_or(0);
    context.table("counts").put(name, &(count + 1))?;
    Ok(count)
}

fn replace_status(group: &mut Group<'_>, status: Option<&str>) -> Result<(), Refusal> {
    let (id, status) = (group.id(), status.map(str::to_owned));
    match group.row::<Order>("orders")? {
        Some(order) => group.put("orders", &id, &Order { status, ..order }),
        None => Ok(()),
    }
}

fn count_lines(group: &mut Group<'_>) -> Result<(), Refusal> {
    for (key, order) in group.rows::<Order>("orders")? {
        let is_counted = key.parse::<Id>().is_ok_and(|id| id < COUNTED_ORDERS);
        let lines = is_counted.then(|| group.lookup("/aggregate/lines", &format!("[{key}]")));
        let (status, lines) = (None, lines.transpose()?.flatten());
        group.put("orders", &key, &Order { status, lines, ..order })?;
    }
    Ok(())
}

fn remove_counts(group: &mut Group<'_>) -> Result<(), Refusal> {
    for (key, order) in group.rows::<Order>("orders")? {
        let (status, lines) = (Some(DEFAULT_STATUS.to_owned()), None);
        group.put("orders", &key, &Order { status, lines, ..order })?;
    }
    Ok(())
}

impl sdk::Application for Witness {
    fn apply(&self, context: &mut Context<'_>, command: Command<'_>) -> Result<Reply, Refusal> {
        match command.name {
            "write" => self.write(context, command.json()?)?,
            "visit" => {
                let key = command.json::<Id>()?.to_string();
                if let Some(mut order) = context.table::<Order>("orders").get(&key)? {
                    order.visits += 1;
                    context.table("orders").put(&key, &order)?;
                }
            }
            "ring" => drop(increment(context, &format!("ring {}", command.json::<Id>()?))?),
            "called" => {
                let result: CallResult<Id> = command.json()?;
                increment(context, &format!("result {}", result.context))?;
            }
            _ => return Err(command.unknown()),
        }
        Ok(Reply::empty())
    }

    /// Returns the effects of the ids below the payload.
    fn query(&self, context: &mut Context<'_>, query: Query<'_>) -> Result<Reply, Refusal> {
        match query.name {
            "drop/up" => return Group::convert(context, query, |group| replace_status(group, None)),
            "drop/down" => return Group::convert(context, query, |group| replace_status(group, Some(DEFAULT_STATUS))),
            name if name.starts_with(DROP) => {
                return Group::convert(
                    context,
                    query,
                    if name.ends_with("/up") {
                        count_lines
                    } else {
                        remove_counts
                    },
                );
            }
            _ => {}
        }
        let effects = (0..query.json::<Id>()?).map(|id| self.effects(context, id));
        Reply::json(&Snapshot {
            version: self.version,
            effects: effects.collect::<Result<_, _>>()?,
        })
    }

    fn migrate(&self, row: Migration<'_>) -> Result<Vec<u8>, Refusal> {
        let status = (row.to < row.from).then(|| DEFAULT_STATUS.to_owned());
        sdk::to_json(&Order { status, ..row.json()? })
    }
}
