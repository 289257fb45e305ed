//! The property that each version reads back what it last wrote, unless the other has since changed that value. The model
//! stores each value once, and shows each version the values that its layout has.

use std::collections::BTreeMap;

use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use super::*;

/// An order or a cart.
#[derive(Debug, Clone, Default)]
struct Parent {
    /// Only the layout with an array has this field.
    note: u64,
    /// The tags, with weights that only the layout with child rows has.
    tags: BTreeMap<String, u64>,
    owner: String,
    /// The copy of the owner's name.
    name: u64,
    size: u64,
    /// Whether the new version has written the order, so that an upgrade keeps `name`.
    is_written: bool,
}

#[derive(Debug, Default)]
struct Model {
    is_new: bool,
    names: BTreeMap<String, u64>,
    /// The keys that the first upgrade generated, by old key.
    keys: BTreeMap<String, String>,
    parents: BTreeMap<(&'static str, String), Parent>,
    /// The shared rows while the new version is active.
    sets: BTreeSet<u64>,
    /// The shared rows that the new version has created, or has retained without a reference.
    own_sets: BTreeSet<u64>,
}

#[derive(Debug, Clone, Copy)]
enum Edit {
    Delete,
    Recreate,
    Note,
    Size,
    Owner,
    Name,
    AddTag,
    RemoveTag,
    RenameOwner,
}

#[derive(Debug, Clone)]
enum Action {
    /// One command. Each edit has a table, a key and a choice.
    Write(Vec<(Edit, &'static str, u64, u64)>),
    /// Plans, switches or reverts.
    Advance,
    Abort,
    Work(usize),
}

type Stored = BTreeMap<(&'static str, String), Value>;

impl Model {
    fn rows(&self) -> Stored {
        let key = |old: &String| self.keys.get(old).filter(|_| self.is_new).unwrap_or(old).clone();
        let mut rows: Stored = self
            .names
            .iter()
            .map(|(old, name)| (("owners", key(old)), json!({"name": name})))
            .collect();
        rows.extend(
            self.sets
                .iter()
                .filter(|_| self.is_new)
                .map(|it| (("sets", it.to_string()), json!({"size": it}))),
        );
        for ((table, id), it) in &self.parents {
            let tags = Vec::from_iter(it.tags.keys());
            let (document, children) = match (*table, self.is_new) {
                ("orders", false) => (
                    json!({"owner": it.owner, "size": it.size, "tags": tags, "note": it.note}),
                    None,
                ),
                ("orders", true) => (
                    json!({"owner": key(&it.owner), "name": it.name, "set": it.size.to_string()}),
                    Some("tags"),
                ),
                (_, false) => (json!({}), Some("lines")),
                (_, true) => (json!({"tags": tags, "note": it.note}), None),
            };
            rows.insert((table, id.clone()), document);
            rows.extend(
                it.tags
                    .iter()
                    .filter_map(|(tag, weight)| Some(((children?, format!("{id}/{tag}")), child(id, tag, *weight)))),
            );
        }
        rows
    }

    /// Applies an edit. `fresh` is a value that has not occurred before.
    fn edit(&mut self, (edit, table, key, choice): (Edit, &'static str, u64, u64), fresh: u64) {
        let (owner, is_new) = (format!("u{choice}"), self.is_new);
        if let Edit::Delete = edit {
            return drop(self.parents.remove(&(table, key.to_string())));
        }
        // Only the new version creates an owner, so that the model knows every key.
        let owner = if is_new || self.names.contains_key(&owner) {
            owner
        } else {
            "u0".to_owned()
        };
        let name = *self.names.entry(owner.clone()).or_insert(fresh);
        if let Edit::RenameOwner = edit {
            self.parents
                .values_mut()
                .filter(|it| !is_new && it.owner == owner)
                .for_each(|it| it.name = fresh);
            self.names.insert(owner, fresh);
            return;
        }
        let created = Parent {
            owner: owner.clone(),
            name,
            ..Parent::default()
        };
        let (parent, has_array) = (
            self.parents.entry((table, key.to_string())).or_insert(created),
            (table == "carts") == is_new,
        );
        match edit {
            Edit::Note if has_array => parent.note = fresh,
            Edit::Size => parent.size = choice,
            Edit::Owner if parent.owner != owner => (parent.owner, parent.name) = (owner, name),
            Edit::Name if is_new => parent.name = fresh,
            Edit::AddTag if has_array => drop(parent.tags.entry(choice.to_string()).or_default()),
            Edit::AddTag => drop(parent.tags.insert(choice.to_string(), fresh)),
            Edit::RemoveTag => drop(parent.tags.remove(&choice.to_string())),
            _ => {}
        }
        if is_new && table == "orders" && self.sets.insert(parent.size) {
            self.own_sets.insert(parent.size);
        }
    }

    /// Applies the edits, and returns the writes that have the same effect.
    fn command(&mut self, mut edits: Vec<(Edit, &'static str, u64, u64)>, fresh: &mut u64) -> Value {
        // A value that a command changes and changes back counts as unchanged.
        let mut edited = BTreeSet::new();
        edits.retain(|(_, table, key, _)| edited.insert((*table, *key)));
        let mut writes = Vec::new();
        for (edit, table, key, choice) in edits {
            for edit in matches!(edit, Edit::Recreate)
                .then_some(Edit::Delete)
                .into_iter()
                .chain([edit])
            {
                let before = self.rows();
                *fresh += 1;
                self.edit((edit, table, key, choice), *fresh);
                let after = self.rows();
                let changed: BTreeSet<_> = before
                    .keys()
                    .chain(after.keys())
                    .filter(|it| before.get(it) != after.get(it))
                    .collect();
                if let Some(parent) = self.parents.get_mut(&(table, key.to_string())) {
                    parent.is_written |= self.is_new && changed.iter().any(|it| matches!(it.0, "orders" | "tags"));
                }
                writes.extend(changed.into_iter().map(|it| json!([it.0, it.1, after.get(it)])));
            }
        }
        if self.is_new {
            self.own_sets.extend(&self.sets - &self.used_sets());
        }
        writes.into()
    }

    fn used_sets(&self) -> BTreeSet<u64> {
        self.parents
            .iter()
            .filter(|((table, _), _)| *table == "orders")
            .map(|(_, it)| it.size)
            .collect()
    }

    fn switch(&mut self, shop: &Shop) {
        self.is_new = true;
        self.sets.extend(self.used_sets());
        self.parents
            .values_mut()
            .filter(|it| !it.is_written)
            .for_each(|it| it.name = self.names[&it.owner]);
        for (key, owner) in shop
            .rows("owners")
            .as_object()
            .unwrap()
            .iter()
            .filter(|(key, _)| key.len() == 36)
        {
            let old = self
                .names
                .iter()
                .find(|(old, name)| old.as_str() < "u2" && owner["name"] == **name);
            self.keys.entry(old.unwrap().0.clone()).or_insert(key.clone());
        }
    }

    #[track_caller]
    fn check(&self, shop: &Shop) {
        let mut actual = Stored::new();
        for table in if self.is_new { &NEW_TABLES[..] } else { &OLD_TABLES } {
            actual.extend(
                shop.rows(table)
                    .as_object()
                    .unwrap()
                    .iter()
                    .map(|(key, it)| ((*table, key.clone()), it.clone())),
            );
        }
        assert_eq!(actual, self.rows());
    }
}

fn action() -> impl Strategy<Value = Action> {
    use Edit::*;
    let edit = prop::sample::select(&[
        Delete,
        Recreate,
        Note,
        Size,
        Owner,
        Name,
        AddTag,
        AddTag,
        RemoveTag,
        RenameOwner,
    ]);
    let edit = (
        edit,
        prop::sample::select(&["orders", "orders", "carts"]),
        0..2_u64,
        0..3_u64,
    );
    prop_oneof![
        10 => prop::collection::vec(edit, 1..4).prop_map(Action::Write),
        5 => Just(Action::Advance),
        1 => Just(Action::Abort),
        4 => (1..9_usize).prop_map(Action::Work),
    ]
}

fn run(children: &str, actions: Vec<Action>) {
    let (mut shop, mut model, mut fresh, mut is_planned) = (empty_shop(LEVEL_MAX), Model::default(), 10, false);
    model.names = [("u0".into(), 1), ("u1".into(), 2)].into();
    shop.write(
        model
            .rows()
            .iter()
            .map(|((table, key), it)| json!([table, key, it]))
            .collect(),
    );
    for action in actions {
        match action {
            Action::Write(edits) => shop.write(model.command(edits, &mut fresh)),
            Action::Advance if model.is_new => {
                shop.step(Step::Revert);
                (model.is_new, model.sets) = (false, &model.sets - &model.used_sets());
                model.sets.extend(model.own_sets.clone());
            }
            Action::Advance if std::mem::take(&mut is_planned) => {
                shop.step(Step::Switch);
                model.switch(&shop);
            }
            Action::Advance => {
                shop.plan(&layout_with(children));
                is_planned = true;
            }
            Action::Abort if std::mem::take(&mut is_planned) => shop.step(Step::Abort),
            Action::Abort => {}
            Action::Work(entries) => (0..entries).for_each(|_| _ = shop.work()),
        }
        model.check(&shop);
    }
    if model.is_new {
        shop.step(Step::Finalize);
        shop.settle();
        model.check(&shop);
    }
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(40), failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn each_version_reads_its_own_writes(children in prop::sample::select(&["prefix:/", "field:parent"]), actions in prop::collection::vec(action(), 1..70)) {
        run(children, actions);
    }
}
