//! The property of `property.rs` for splits and merges.
//!
//! One version stores an entity as a row of `whole`, and the other as rows of `a` and `b`. The model stores all three
//! rows. The fields `a` and `b` are shared, and every row can have a field `own` that the other version never sees.

use proptest::prelude::*;

use super::clusters::Clusters;
use super::moves::pick;
use super::*;

const PARTS: [&str; 2] = ["a", "b"];
const KEYS: usize = 2;

#[derive(Debug, Clone, Copy)]
struct Plan {
    is_split: bool,
    /// Whether the moves use lossy programs instead of `fields`.
    has_programs: bool,
    /// Whether the new version also has a new shape, which drops `own`.
    is_reshaped: bool,
    /// Whether each part has another key than the whole row.
    is_rekeyed: [bool; 2],
}

/// Returns the value that a program gives to a part.
fn to_part(value: u64) -> u64 {
    value.min(2)
}

/// Returns the value that a program gives to a whole row.
fn to_whole(value: u64) -> u64 {
    value.max(1)
}

fn program(name: &str, input: Value) -> Value {
    let (verb, field) = name.split_once('_').unwrap();
    let (key, value) = (input["key"].as_str().unwrap(), input["document"][field].as_u64());
    match verb {
        "prefix" => json!(format!("x{key}")),
        "strip" => json!(key[1..]),
        "take" => json!(value.map(|value| json!({field: to_part(value)}))),
        _ => {
            let mut whole = input["target"].as_object().cloned().unwrap_or_default();
            whole.remove(field);
            whole.extend(value.map(|value| (field.into(), to_whole(value).into())));
            json!(PARTS.iter().any(|part| whole.contains_key(*part)).then_some(whole))
        }
    }
}

impl Plan {
    fn tables(self, is_new: bool) -> Vec<TableSpec> {
        let names = if is_new == self.is_split {
            &PARTS[..]
        } else {
            &["whole"]
        };
        let (shape, converts) = if is_new && self.is_reshaped {
            (2, &[1][..])
        } else {
            (1, &[][..])
        };
        names.iter().map(|name| table(name, shape, converts)).collect()
    }

    fn layout(self) -> Layout {
        let moves = [0, 1].map(|part| {
            let name = PARTS[part];
            let [take, join] = [("prefix_key", "take"), ("strip_key", "join")].map(|(key, verb)| {
                let mut direction = programs(if self.is_rekeyed[part] { key } else { "" }, &format!("{verb}_{name}"));
                if !self.has_programs {
                    direction.document = Some(pick(&format!("/{name}")));
                }
                direction
            });
            if self.is_split {
                table_move("whole", name, take, join)
            } else {
                table_move(name, "whole", join, take)
            }
        });
        Layout::new(&self.tables(true), &moves)
    }

    /// Returns an entity's row as its table, key and document. `part` is `None` for the whole row.
    fn row(self, key: usize, entity: &Entity, part: Option<usize>) -> (&'static str, String, Value) {
        let row = part.map_or(entity.whole, |part| entity.parts[part]);
        let fields = PARTS.into_iter().zip(row.shared).chain([("own", row.own)]);
        let document: Value = fields.filter_map(|(name, value)| Some((name, value?))).collect();
        let prefix = if part.is_some_and(|part| self.is_rekeyed[part]) {
            "x"
        } else {
            ""
        };
        let table = part.map_or("whole", |part| PARTS[part]);
        (table, format!("{prefix}{key}"), json!(row.exists().then_some(document)))
    }
}

#[derive(Debug, Clone, Copy, Default)]
struct Fields {
    shared: [Option<u64>; 2],
    own: Option<u64>,
}

impl Fields {
    fn exists(self) -> bool {
        self.shared != [None; 2]
    }
}

#[derive(Debug, Clone, Copy, Default)]
struct Entity {
    whole: Fields,
    parts: [Fields; 2],
    /// Whether the old version has created each part since the last switch, under a separate key.
    is_unlinked: [bool; 2],
}

#[derive(Debug, Clone, Copy)]
struct Write {
    part: usize,
    value: Option<u64>,
    own: Option<u64>,
    /// Whether a whole row is deleted first.
    recreates: bool,
}

impl Entity {
    fn write(&mut self, plan: Plan, is_whole: bool, write: Write) {
        let (written, other, convert): (_, _, fn(u64) -> u64) = if is_whole {
            (&mut self.whole, &mut self.parts[write.part], to_part)
        } else {
            (&mut self.parts[write.part], &mut self.whole, to_whole)
        };
        let convert = |value: Option<u64>| if plan.has_programs { value.map(convert) } else { value };
        if convert(written.shared[write.part]) != convert(write.value) {
            other.shared[write.part] = convert(write.value);
        }
        (written.shared[write.part], written.own) = (write.value, write.own);
        for row in [written, other].into_iter().filter(|row| !row.exists()) {
            row.own = None;
        }
    }
}

#[derive(Debug, Clone, Copy)]
enum Operation {
    /// One command, with at most one write for each entity.
    Command([Option<Write>; KEYS]),
    Work,
    /// Plans, switches or reverts.
    Advance,
    Abort,
}

fn check(plan: Plan, operations: &[Operation]) -> Result<(), TestCaseError> {
    let migrate = Rc::new(|_, _, mut row: Value| {
        row.as_object_mut()?.remove("own");
        Some(row)
    });
    let mut shop = Shop::new(LEVEL_MAX, &plan.tables(false), migrate, Rc::new(program));
    let (mut entities, mut is_planned, mut is_new) = ([Entity::default(); KEYS], false, false);
    for operation in operations.iter().chain(&[Operation::Advance; 3]) {
        match *operation {
            Operation::Command(writes) => shop.write(command(plan, is_new, &mut entities, writes)),
            Operation::Advance if is_new => {
                // Partial rows need an approval, which is refused if no row is partial.
                shop.run.step(shop.change, Step::Approve);
                shop.step(Step::Revert);
                is_new = false;
                for entity in &mut entities {
                    entity.is_unlinked = [false; 2];
                }
            }
            Operation::Advance | Operation::Abort if is_planned => {
                (is_planned, is_new) = (false, matches!(operation, Operation::Advance));
                shop.step(if is_new { Step::Switch } else { Step::Abort });
            }
            Operation::Advance => {
                shop.plan(&plan.layout());
                is_planned = true;
            }
            Operation::Work | Operation::Abort => drop(shop.work()),
        }
        agrees(&shop, plan, is_new, &entities)?;
    }
    prop_assert_eq!(shop.run.machine.digest().rows, shop.run.summed());
    // Deleting every row leaves nothing behind.
    for table in plan.tables(is_new) {
        for key in shop.rows(&table.name).as_object().unwrap().keys() {
            shop.put(&table.name, key, Value::Null);
        }
    }
    for store in shop.catalog().stores("notes") {
        prop_assert!(
            shop.run.rows.rows.keys().all(|(table, _)| *table != store.id),
            "{store:?}"
        );
    }
    Ok(())
}

fn agrees(shop: &Shop, plan: Plan, is_new: bool, entities: &[Entity]) -> Result<(), TestCaseError> {
    for table in plan.tables(is_new) {
        let part = PARTS.iter().position(|name| *name == table.name);
        let rows = (0..KEYS).map(|key| plan.row(key, &entities[key], part));
        let rows = rows.filter_map(|(_, key, row)| (!row.is_null()).then_some((key, row)));
        prop_assert_eq!(shop.rows(&table.name), rows.collect::<Value>());
    }
    Ok(())
}

/// Checks the property with a cluster for each version. A migration cannot reverse a move that also converts shapes.
fn check_clusters(mut plan: Plan, operations: &[Operation]) -> Result<(), TestCaseError> {
    plan.is_reshaped = false;
    let layouts = [&Layout::new(&plan.tables(false), &[]), &plan.layout()];
    let mut clusters = Clusters::new([LEVEL_MAX; 2], layouts, Rc::new(|_, _, _| None), Rc::new(program));
    let (mut entities, mut is_new, mut is_current) = ([Entity::default(); KEYS], false, false);
    for operation in operations.iter().chain(&[Operation::Advance; 2]) {
        match *operation {
            Operation::Command(writes) => {
                clusters.serving.write(command(plan, is_new, &mut entities, writes));
                // A scan misses the writes between two states, so it must follow a single one.
                if is_new && is_current && !writes.iter().flatten().any(|it| it.recreates) {
                    clusters.trim_journal();
                    clusters.catch_up();
                }
            }
            Operation::Advance => {
                clusters.switch();
                is_new = !is_new;
            }
            Operation::Work | Operation::Abort => clusters.catch_up(),
        }
        is_current = matches!(operation, Operation::Work);
        agrees(&clusters.serving, plan, is_new, &entities)?;
    }
    if is_new {
        clusters.switch();
    }
    let mut shop = clusters.into_serving();
    shop.upgrade(&plan.layout());
    agrees(&shop, plan, true, &entities)
}

/// Applies writes to the model, and returns the equivalent command.
fn command(plan: Plan, is_new: bool, entities: &mut [Entity], writes: [Option<Write>; KEYS]) -> Value {
    let (is_whole, mut rows) = (is_new != plan.is_split, Vec::new());
    for (key, entity) in entities.iter_mut().enumerate() {
        let Some(mut write) = writes[key] else { continue };
        // An old field that `fields` does not list blocks the switch.
        write.own = write.own.filter(|_| is_new || plan.has_programs || plan.is_reshaped);
        if is_whole && write.recreates {
            *entity = Entity::default();
            rows.push(plan.row(key, entity, None));
        }
        let other = 1 - write.part;
        if !is_new && !is_whole {
            entity.is_unlinked[write.part] |= plan.is_rekeyed[write.part] && !entity.parts[write.part].exists();
            // A merged row's remainder ends with its last linked part, so the result would depend on the backfill.
            if write.value.is_none() && entity.is_unlinked[other] {
                entity.write(plan, is_whole, Write { part: other, ..write });
                rows.push(plan.row(key, entity, Some(other)));
            }
        }
        entity.write(plan, is_whole, write);
        rows.push(plan.row(key, entity, (!is_whole).then_some(write.part)));
    }
    json!(rows)
}

fn plans() -> impl Strategy<Value = Plan> {
    any::<([bool; 3], [bool; 2])>().prop_map(|([is_split, has_programs, is_reshaped], is_rekeyed)| Plan {
        is_split,
        has_programs,
        is_reshaped,
        is_rekeyed,
    })
}

fn operations() -> impl Strategy<Value = Vec<Operation>> {
    let value = || prop::option::weighted(0.7, 0..4_u64);
    let write =
        (0..PARTS.len(), value(), value(), prop::bool::weighted(0.1)).prop_map(|(part, value, own, recreates)| Write {
            part,
            value,
            own,
            recreates,
        });
    let operation = prop_oneof![
        10 => prop::array::uniform(prop::option::weighted(0.7, write)).prop_map(Operation::Command),
        4 => Just(Operation::Work),
        6 => Just(Operation::Advance),
        1 => Just(Operation::Abort),
    ];
    prop::collection::vec(operation, 0..60)
}

proptest! {
    #![proptest_config(property::config())]

    #[test]
    fn each_version_reads_back_its_parts(plan in plans(), operations in operations()) {
        check(plan, &operations)?;
    }

    #[test]
    fn each_cluster_reads_back_its_parts(plan in plans(), operations in operations()) {
        check_clusters(plan, &operations)?;
    }
}
