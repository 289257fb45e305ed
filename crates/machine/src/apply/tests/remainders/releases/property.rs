//! The property that every version reads the values of its layout, after any sequence of releases, reverts and
//! finalizations.

use std::collections::BTreeMap;

use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use super::*;

/// The declarations of a version that the model needs.
#[derive(Debug, Clone, Copy, Default)]
struct Declared {
    is_new: bool,
    /// Whether the schema of table `u` has the field `b`.
    has_field: bool,
    has_index: bool,
}

#[derive(Debug, Clone)]
enum Action {
    Write(u8),
    Delete(u8),
    /// A write on which the active version traps.
    Trap(u8),
    /// Deploys this many releases without a migration.
    Release(usize, bool, bool),
    /// Plans the migration, or takes its backfill over.
    Migrate(bool),
    Switch,
    Revert(usize),
    Finalize(usize),
    Work(usize),
}

#[derive(Debug, Default)]
struct Row {
    value: u64,
    /// The fields `x` and `y`, which only the old and only the new layout of table `t` has.
    own: [Option<u64>; 2],
    /// The field `b` of table `u`, unless a finalization may have discarded it.
    field: Option<u64>,
}

struct Model {
    shop: Shop,
    engine: Engine,
    versions: BTreeMap<u32, Declared>,
    rows: BTreeMap<String, Row>,
    /// The last version that has planned the migration.
    since: u32,
    fresh: u64,
}

impl Model {
    fn active(&self) -> Declared {
        self.versions[&self.shop.active()]
    }

    fn plan(&mut self, declared: Declared) {
        let base = if declared.is_new {
            new(self.engine, self.since)
        } else {
            old()
        };
        let mut layout = base.with_fields(if declared.has_field { "ab" } else { "a" });
        if declared.has_index {
            layout = layout.with_index("t", if declared.is_new { "new" } else { "old" }, true);
        }
        self.shop.plan(&layout);
        self.versions.insert(self.shop.version, declared);
    }

    /// Writes a key of both tables, as the version `writer` does.
    fn write(&mut self, key: u8, writer: Declared) {
        self.fresh += 1;
        let (key, fresh) = (key.to_string(), self.fresh);
        let row = self.rows.entry(key.clone()).or_default();
        (row.value, row.own[usize::from(writer.is_new)]) = (fresh, Some(fresh));
        let mut other = json!({"a": fresh});
        if writer.has_field {
            (other["b"], row.field) = (json!(fresh), Some(fresh));
        }
        self.shop
            .write(json!([["t", key, row.document(writer.is_new)], ["u", key, other]]));
    }

    fn switched(&self, depth: usize) -> Option<(ChangeId, u32)> {
        let switched = Vec::from_iter(self.shop.catalog().switched_changes("notes").rev());
        let (id, _, upgrade) = switched.get(depth % switched.len().max(1))?;
        Some((*id, upgrade.from?.0))
    }

    fn perform(&mut self, action: Action) {
        let active = self.active();
        let upcoming = self.shop.catalog().upcoming_change("notes");
        let upcoming = upcoming.map(|(id, _, upgrade)| (id, upgrade.from));
        match action {
            Action::Write(key) => self.write(key, active),
            Action::Delete(key) => {
                let key = key.to_string();
                self.shop.write(json!([["t", key, null], ["u", key, null]]));
                self.rows.remove(&key);
            }
            Action::Trap(key) => {
                let Some((_, previous)) = self.switched(0) else { return };
                self.shop.code.broken = Some(Version(self.shop.active()));
                self.write(key, self.versions[&previous]);
                assert_eq!(self.shop.active(), previous);
            }
            Action::Release(count, has_field, has_index) => {
                for _ in 0..count {
                    self.plan(Declared {
                        has_field,
                        has_index,
                        ..active
                    });
                    while !self.shop.run.blocked_by(self.shop.change).is_empty() {
                        assert!(self.shop.prepare());
                    }
                    self.shop.take(self.shop.change, Step::Switch);
                }
            }
            Action::Migrate(has_index) if !active.is_new => {
                self.since = self.shop.version + 1;
                self.plan(Declared {
                    is_new: true,
                    has_index,
                    ..active
                });
            }
            Action::Migrate(_) => {}
            Action::Switch => {
                if let Some((id, _)) = upcoming.filter(|(_, from)| *from == Some(Version(self.shop.active()))) {
                    self.shop.change = id;
                    self.shop.step(Step::Switch);
                }
            }
            Action::Revert(depth) => self
                .switched(depth)
                .into_iter()
                .for_each(|(_, to)| self.shop.revert_to(to)),
            Action::Finalize(depth) => {
                let Some((id, _)) = self.switched(depth) else { return };
                self.shop.take(id, Step::Finalize);
                // The last revert target that declares the field still needs it.
                if self
                    .shop
                    .targets()
                    .iter()
                    .chain([&self.shop.active()])
                    .all(|it| !self.versions[it].has_field)
                    || !self.versions[&self.shop.catalog().upgrade(id).unwrap().to.0].has_field
                {
                    self.rows.values_mut().for_each(|row| row.field = None);
                }
            }
            Action::Work(entries) => (0..entries).for_each(|_| _ = self.shop.work()),
        }
    }

    fn check(&self) {
        let active = self.active();
        let expected = self
            .rows
            .iter()
            .map(|(key, row)| (key.clone(), row.document(active.is_new)));
        assert_eq!(self.shop.rows("t"), expected.collect::<Value>());
        let other = self.shop.rows("u");
        for (key, row) in &self.rows {
            assert!(
                !active.has_field || row.field.is_none_or(|field| other[key]["b"] == field),
                "{other} {row:?}"
            );
        }
        if active.has_index {
            let listed = self.shop.rows(if active.is_new { "t/new" } else { "t/old" });
            assert_eq!(listed.as_object().unwrap().len(), self.rows.len());
        }
    }
}

impl Row {
    fn document(&self, is_new: bool) -> Value {
        let (value, own) = if is_new { ("new", "y") } else { ("old", "x") };
        let fields = [(value, Some(self.value)), (own, self.own[usize::from(is_new)])];
        fields
            .into_iter()
            .filter_map(|(name, value)| Some((name, value?)))
            .collect()
    }
}

fn action() -> impl Strategy<Value = Action> {
    let count = prop::sample::select(&[1, 1, 1, 2, 6][..]);
    prop_oneof![
        6 => (0..3_u8).prop_map(Action::Write),
        1 => (0..3_u8).prop_map(Action::Delete),
        1 => (0..3_u8).prop_map(Action::Trap),
        5 => (count, any::<bool>(), any::<bool>()).prop_map(|(count, field, index)| Action::Release(count, field, index)),
        3 => any::<bool>().prop_map(Action::Migrate),
        4 => Just(Action::Switch),
        3 => (0..10_usize).prop_map(Action::Revert),
        1 => (0..10_usize).prop_map(Action::Finalize),
        3 => (0..12_usize).prop_map(Action::Work),
    ]
}

fn run(engine: Engine, actions: Vec<Action>) {
    let mut shop = shop();
    shop.write(json!([["t", "a", null], ["t", "b", null]]));
    shop.deploy(&old().with_fields("a"));
    let mut model = Model {
        shop,
        engine,
        versions: [(2, Declared::default())].into(),
        rows: BTreeMap::new(),
        since: 0,
        fresh: 0,
    };
    for action in actions {
        model.perform(action);
        model.check();
    }
    model.shop.settle();
    model.check();
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(52), failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn stacked_releases_lose_no_value(engine in prop::sample::select(&ENGINES[..]), actions in prop::collection::vec(action(), 1..60)) {
        run(engine, actions);
    }
}
