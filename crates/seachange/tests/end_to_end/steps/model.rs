//! The data of an orchestration service, and its rows in each of the layouts 0 to 12 of `history.txt`.

use std::collections::BTreeMap;

use machine::Digest;
use serde_json::{Value, json};

pub type Rows = BTreeMap<(&'static str, String), Value>;

/// A stack with one resource, and one event of that resource.
#[derive(Clone, Default)]
struct Stack {
    name: u64,
    timeout: Option<u64>,
    password: u64,
    /// The tags with their colors.
    tags: BTreeMap<u64, u64>,
    instance: u64,
    /// The properties of the resource and of the event.
    sizes: [u64; 2],
    /// The resource's key, if it was created in a layout with generated keys.
    chosen_key: Option<String>,
}

#[derive(Clone, Default)]
pub struct Model {
    stacks: BTreeMap<u64, Stack>,
    /// The shared rows that the client wrote. A second upgrade restores them, even if no row refers to them any more.
    written: Rows,
    pub edits: u64,
}

pub fn tables(layout: usize) -> Vec<&'static str> {
    let lifetimes = [
        ("stacks", 0..13),
        ("resources", 0..13),
        ("event", 0..7),
        ("events", 7..13),
        ("templates", 6..13),
        ("tags", 8..12),
        ("properties", 10..13),
    ];
    lifetimes
        .into_iter()
        .filter(|(_, it)| it.contains(&layout))
        .map(|(name, _)| name)
        .collect()
}

/// Computes a key as docs/reference/steps.md specifies it.
fn generated_key(name: &str) -> String {
    let Digest(mut bytes) = Digest::of(format!("heat/resource-uuids/{name}").as_bytes());
    (bytes[6], bytes[8]) = (bytes[6] & 0x0f | 0x80, bytes[8] & 0x3f | 0x80);
    let hex = Digest(bytes).to_string();
    [0..8, 8..12, 12..16, 16..20, 20..32].map(|part| &hex[part]).join("-")
}

impl Model {
    /// Returns the model after its next pseudorandom edit of a value that `layout` has.
    pub fn edited(&self, layout: usize) -> Model {
        let (mut model, value) = (self.clone(), self.edits + 1);
        let [id, kind, choice, ..] = Digest::of(&value.to_be_bytes()).0.map(u64::from);
        let created = Stack {
            chosen_key: (layout >= 11).then(|| format!("key-{value}")),
            ..Stack::default()
        };
        let stack = model.stacks.entry(id % 8).or_insert(created);
        match (kind % 12, layout) {
            (0, _) => drop(model.stacks.remove(&(id % 8))),
            (1, _) => stack.name = value,
            (2 | 3, 1..) => stack.timeout = Some(value),
            (4, ..4) => stack.password = value,
            (4..=6, 8..12) => drop(stack.tags.insert(choice % 3, value)),
            (5 | 6, _) => drop(stack.tags.entry(choice % 3).or_default()),
            (7, _) => drop(stack.tags.pop_first()),
            (8 | 9, _) => stack.sizes = [choice % 12, stack.sizes[0]],
            _ => stack.instance = value,
        }
        model.edits = value;
        let [before, after] = [self, &model].map(|it| it.rows(layout));
        model
            .written
            .retain(|name, _| after.contains_key(name) || !before.contains_key(name));
        model.written.extend(
            after
                .into_iter()
                .filter(|(name, _)| name.0 == "properties" && !before.contains_key(name)),
        );
        model
    }

    /// Like [`Model::rows`], with the shared rows that are no longer referenced.
    pub fn stored_rows(&self, layout: usize) -> Rows {
        let written = self
            .written
            .clone()
            .into_iter()
            .filter(|(name, _)| tables(layout).contains(&name.0));
        written.chain(self.rows(layout)).collect()
    }

    pub fn rows(&self, layout: usize) -> Rows {
        let mut rows = Rows::new();
        let document = |fields: Vec<(&str, std::ops::Range<usize>, Value)>| -> Value {
            fields
                .into_iter()
                .filter(|it| it.1.contains(&layout))
                .map(|it| (it.0, it.2))
                .collect()
        };
        for (id, it) in &self.stacks {
            let (id, name, timeout, tags) = (
                format!("s{id}"),
                format!("r{id}"),
                it.timeout.unwrap_or(60),
                json!(Vec::from_iter(it.tags.keys())),
            );
            let key = if layout < 11 {
                name.clone()
            } else {
                it.chosen_key.clone().unwrap_or_else(|| generated_key(&name))
            };
            let [current, earlier] = it.sizes.map(|size| {
                let properties = json!({"size": size});
                let digest = Digest::of(properties.to_string().as_bytes()).to_string()[..32].to_owned();
                rows.insert(("properties", digest.clone()), properties.clone());
                if layout < 10 { properties } else { json!(digest) }
            });
            let stack = document(vec![
                ("name", 0..13, json!(it.name)),
                ("timeout", 1..5, json!(timeout)),
                ("timeout", 5..13, json!(timeout.to_string())),
                ("password", 0..4, json!(it.password)),
                ("environment", 0..6, json!(it.instance)),
                ("tags", 0..8, tags.clone()),
                ("tags", 12..13, tags),
            ]);
            let resource = document(vec![
                ("stack", 0..13, json!(id)),
                ("instance", 0..2, json!(it.instance)),
                ("physical_id", 2..13, json!(it.instance)),
                ("state", 0..3, json!(format!("CREATE_{}", it.instance))),
                ("action", 3..13, json!("CREATE")),
                ("status", 3..13, json!(it.instance.to_string())),
                ("stack_name", 9..13, json!(it.name)),
                ("properties", 0..13, current),
                ("name", 11..13, json!(name)),
            ]);
            for (tag, color) in &it.tags {
                rows.insert(
                    ("tags", format!("{id}/{tag}")),
                    json!({"stack": id, "tag": tag, "color": color}),
                );
            }
            rows.extend(
                ["event", "events"].map(|table| ((table, id.clone()), json!({"resource": key, "properties": earlier}))),
            );
            rows.insert(("templates", id.clone()), json!({"environment": it.instance}));
            rows.extend([(("stacks", id), stack), (("resources", key), resource)]);
        }
        rows.retain(|(table, _), _| tables(layout).contains(table));
        rows
    }
}
