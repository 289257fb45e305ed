//! Version 2 runs a step that turns an array into child rows, shares a value, and copies a field from another table. Each
//! command compares the tables with a model that is never converted, and then changes both.

use std::collections::{BTreeMap, BTreeSet};

use client::Client;
use host::NativeApplication;
use machine::Version;
use sdk::{Command, Group, Query, Refusal, Reply};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::Deployer;
use crate::oracles::watch::Finding;
use crate::workloads::context::Context;

const APPLICATION: &str = "orders";
const INVARIANT: &str = "steps keep both layouts equal to a model";

pub(in crate::workloads) async fn run(context: &Context) -> Result<(), Finding> {
    let client: &Client = &context.connect()?;
    let deployer = Deployer {
        context,
        client,
        application: APPLICATION,
        invariant: INVARIANT,
        manifest,
        skip_scan: false,
    };
    deployer.install().await;
    for version in [1, 2].into_iter().cycle().take_while(|_| !context.should_stop()) {
        deployer.activate(version).await?;
        for _ in 0..4 {
            deployer.send("write").await?;
        }
        context.complete();
    }
    Ok(())
}

pub(in crate::workloads) fn versions() -> impl Iterator<Item = NativeApplication> {
    (1..=2).map(|version| NativeApplication::new(APPLICATION, Version(version), Orders { version }))
}

fn tables(version: u32) -> &'static [&'static str] {
    if version == 1 {
        &["owners", "orders"]
    } else {
        &["owners", "orders", "tags", "sizes"]
    }
}

fn manifest(version: u32) -> String {
    let tables = Vec::from_iter(tables(version).iter().map(|name| format!("{{ name = '{name}' }}"))).join(", ");
    let step = "[[steps]]
        name = 'split'
        from = { orders = 'key' }
        to = { orders = 'key', tags = 'field:order', sizes = 'shared' }
        reads = { owners = ['name'] }";
    let step = if version == 1 { "" } else { step };
    format!("commands = [{{ name = 'write' }}]\ntables = [{{ name = 'model' }}, {tables}]\n{step}")
}

#[derive(Default, Serialize, Deserialize)]
struct Model {
    /// The name of the owner of all orders. It is 0 before the first command.
    name: u64,
    orders: BTreeMap<String, Order>,
    /// The shared rows that version 2 has written. They return with it, even if no order has that size.
    own_sizes: BTreeSet<u64>,
}

#[derive(Default, Serialize, Deserialize)]
struct Order {
    /// Only version 1 has this field.
    note: u64,
    size: u64,
    /// Only version 2 has the weights.
    tags: BTreeMap<String, u64>,
}

type Rows = BTreeMap<(&'static str, String), Value>;

impl Model {
    fn rows(&self, version: u32) -> Rows {
        let mut rows = Rows::new();
        rows.extend((self.name > 0).then(|| (("owners", "owner".to_owned()), json!({"name": self.name}))));
        rows.extend(
            self.own_sizes
                .iter()
                .filter(|_| version == 2)
                .map(|it| (("sizes", it.to_string()), json!(it))),
        );
        for (id, Order { note, size, tags }) in &self.orders {
            if version == 1 {
                rows.insert(
                    ("orders", id.clone()),
                    json!({"note": note, "size": size, "tags": Vec::from_iter(tags.keys())}),
                );
                continue;
            }
            rows.insert(
                ("orders", id.clone()),
                json!({"name": self.name, "size": size.to_string()}),
            );
            rows.insert(("sizes", size.to_string()), json!(size));
            for (tag, weight) in tags {
                rows.insert(
                    ("tags", format!("{id}/{tag}")),
                    json!({"order": id, "tag": tag, "weight": weight}),
                );
            }
        }
        rows
    }

    fn edit(&mut self, id: u64, version: u32, random: u64) {
        let (order, value) = (self.orders.entry(id.to_string()).or_default(), (random >> 8) % 1000);
        match (random % 10, version) {
            (0, _) => drop(self.orders.remove(&id.to_string())),
            (1, _) => order.size = value % 3,
            (2, _) => drop(order.tags.pop_first()),
            (3, _) => self.name += 1,
            (4 | 5, 1) => order.note = value,
            (6, 1) => drop(order.tags.entry((value % 3).to_string()).or_default()),
            (4..=6, _) => drop(order.tags.insert((value % 3).to_string(), value)),
            _ => {}
        }
        self.name = self.name.max(1);
    }
}

struct Orders {
    version: u32,
}

impl sdk::Application for Orders {
    fn apply(&self, context: &mut sdk::Context<'_>, _: Command<'_>) -> Result<Reply, Refusal> {
        let mut model: Model =
            serde_json::from_value(context.table("model").get("model")?.unwrap_or_default()).unwrap_or_default();
        let (expected, mut actual) = (model.rows(self.version), Rows::new());
        for table in tables(self.version) {
            let rows = context.table::<Value>(table).scan().rows()?.into_iter();
            actual.extend(rows.map(|row| ((*table, row.key_text().to_string()), row.document)));
        }
        if let Some(name) = actual
            .keys()
            .chain(expected.keys())
            .find(|it| actual.get(it) != expected.get(it))
        {
            return Err(Refusal::json(
                &json!({"row": name, "actual": actual.get(name), "expected": expected.get(name)}),
            ));
        }
        (0..4).for_each(|id| model.edit(id, self.version, context.random()));
        if self.version == 2 {
            let is_own =
                |size: &u64| model.own_sizes.contains(size) || !actual.contains_key(&("sizes", size.to_string()));
            model.own_sizes = model.orders.values().map(|it| it.size).filter(is_own).collect();
        }
        let after = model.rows(self.version);
        for name in actual
            .keys()
            .chain(after.keys())
            .filter(|it| actual.get(it) != after.get(it))
        {
            match after.get(name) {
                Some(document) => context.host().put(name.0, name.1.as_bytes(), &sdk::to_json(document)?),
                None => context.host().delete(name.0, name.1.as_bytes()),
            }
        }
        context.host().put("model", b"model", &sdk::to_json(&model)?);
        Reply::json(&self.version)
    }

    fn query(&self, context: &mut sdk::Context<'_>, query: Query<'_>) -> Result<Reply, Refusal> {
        Group::convert(context, query, if query.name == "split/up" { up } else { down })
    }
}

fn up(group: &mut Group<'_>) -> Result<(), Refusal> {
    let (id, order) = (group.id(), group.row::<Value>("orders")?.unwrap_or_default());
    let (owner, size) = (
        group.lookup::<Value>("owners", "owner")?.unwrap_or_default(),
        order["size"].to_string(),
    );
    for tag in order["tags"].as_array().into_iter().flatten().filter_map(Value::as_str) {
        group.put(
            "tags",
            &format!("{id}/{tag}"),
            &json!({"order": id, "tag": tag, "weight": 0}),
        )?;
    }
    group.put("sizes", &size, &order["size"])?;
    group.put("orders", &id, &json!({"name": owner["name"], "size": size}))
}

fn down(group: &mut Group<'_>) -> Result<(), Refusal> {
    let order: Value = group.row("orders")?.unwrap_or_default();
    let size: Option<u64> = group.lookup("sizes", order["size"].as_str().unwrap_or_default())?;
    let tags = Vec::from_iter(
        group
            .rows::<Value>("tags")?
            .into_iter()
            .map(|(_, row)| row["tag"].clone()),
    );
    group.put("orders", &group.id(), &json!({"note": 0, "size": size, "tags": tags}))
}
