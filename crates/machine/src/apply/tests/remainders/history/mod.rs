//! Ordered histories of migrations, for an application with accounts and their posts.

mod aggregates;
pub(super) mod functions;
mod payloads;
mod property;
mod regrouping;
mod released;
mod releases;
mod summaries;

use super::*;
use crate::{Aggregate, AggregateFunction, DataMigration, GroupConversion, MigrationHistory, TableStep};

const TABLES: [&str; 3] = ["accounts", "posts", "log"];

fn shop() -> Shop {
    let tables = TABLES.map(|name| table(name, 1, &[]));
    Shop::new(LEVEL_MAX, &tables, Rc::new(|_, _, it| Some(it)), Rc::new(|_, it| it))
}

fn named(day: u32, label: &str) -> DataMigration {
    DataMigration {
        name: format!("2027{day:04}000000_{label}"),
        ..DataMigration::default()
    }
}

fn rows(day: u32, label: &str, table: &str) -> DataMigration {
    DataMigration {
        rows: [table.to_owned()].into(),
        ..named(day, label)
    }
}

fn rename(day: u32, from: &str, to: &str) -> DataMigration {
    DataMigration {
        renames: [(from.to_owned(), to.to_owned())].into(),
        ..named(day, "rename")
    }
}

/// Returns a migration with one part for each table and its grouping.
fn groups(day: u32, label: &str, parts: &[(&str, &str)]) -> DataMigration {
    let mut migration = named(day, label);
    for (position, (table, grouping)) in parts.iter().enumerate() {
        let tables = BTreeMap::from([((*table).to_owned(), grouping.parse().unwrap())]);
        let step = TableStep {
            name: DataMigration::step_name(&migration.name, position),
            from: tables.clone(),
            to: tables,
            ..TableStep::default()
        };
        migration.groups.push(GroupConversion {
            step,
            ..GroupConversion::default()
        });
    }
    migration
}

fn aggregate(function: AggregateFunction, table: &str, by: &str, field: Option<&str>) -> (String, Aggregate) {
    let aggregate = Aggregate {
        function,
        table: table.to_owned(),
        by: vec![by.to_owned()],
        field: field.map(str::to_owned),
    };
    (function.name().to_owned(), aggregate)
}

/// Gives each account the field `totals`, with every aggregate over the `amount` of its posts.
fn counter(parts: &[(&str, &str)]) -> DataMigration {
    let mut migration = groups(5, "counter", &[&[("accounts", "key")], parts].concat());
    let field = |function| (function != AggregateFunction::Count).then_some("/amount");
    migration.groups[0].aggregates = AggregateFunction::ALL
        .map(|it| aggregate(it, "posts", "/account", field(it)))
        .into();
    migration
}

fn derived(tables: &[&str], history: MigrationHistory) -> Layout {
    let mut layout = Layout::new(&Vec::from_iter(tables.iter().map(|name| table(name, 1, &[]))), &[]);
    history.assign_shapes(&mut layout.tables);
    layout.contract.chains = history.chains(layout.tables.iter().map(|it| &it.name));
    (layout.contract.steps, layout.contract.history) = (history.steps(), history);
    layout
}

fn history(migrations: &[DataMigration]) -> MigrationHistory {
    MigrationHistory {
        migrations: migrations.to_vec(),
        ..MigrationHistory::default()
    }
}

fn layout(migrations: &[DataMigration]) -> Layout {
    derived(&TABLES, history(migrations))
}

/// Returns the layout in which a baseline replaces the first `count` migrations.
fn shortened(migrations: &[DataMigration], count: usize) -> Layout {
    let history = MigrationHistory {
        baseline: history(migrations).baseline_after(count),
        migrations: migrations[count..].to_vec(),
    };
    derived(&TABLES, history)
}

impl Shop {
    /// Asserts that an account cannot be created under `key`, and that the attempt causes no revert.
    #[track_caller]
    fn assert_reserved(&mut self, key: &str) {
        let outcome = self.send(json!([["accounts", key, {"email": key}]]));
        let is_named = matches!(&outcome, Outcome::Failed(Failure::Message { text, .. }) if text.contains("reserved"));
        assert!(is_named, "{outcome:?}");
        assert_eq!(self.catalog().changes[&self.change].stage, Stage::Switched);
    }

    /// Asserts that a plan is rejected with a code, and with a reason that names `subject`.
    #[track_caller]
    fn rejects(&mut self, layout: &Layout, expected: &str, subject: &str) {
        match self.try_plan(layout) {
            Decision::Refused { code, reason } => {
                assert!(code == expected && reason.contains(subject), "{code}: {reason}")
            }
            other => panic!("{other:?}"),
        }
    }
}

#[test]
fn upgrade_runs_the_missing_migrations() {
    let (mut shop, all) = (
        shop(),
        [
            rows(1, "cents", "accounts"),
            rows(2, "x", "accounts"),
            rows(3, "y", "accounts"),
        ],
    );
    shop.put("accounts", "a", json!({"amount": 12}));
    shop.deploy(&layout(&all[..1]));
    shop.upgrade(&layout(&all));
    assert_eq!(shop.rows("accounts")["a"], json!({"amount": 1200, "x": 0, "y": 0}));
    shop.put("accounts", "a", json!({"amount": 5, "x": 1, "y": 2}));
    shop.revert();
    assert_eq!(shop.rows("accounts")["a"], json!({"amount": 5}));
    shop.deploy(&layout(&all));
    assert_eq!(shop.rows("accounts")["a"], json!({"amount": 5, "x": 1, "y": 2}));
}

#[test]
fn undone_migration_runs_again_under_new_name() {
    let all = [
        rows(1, "cents", "accounts"),
        rows(2, "euros", "accounts"),
        rows(3, "cents", "accounts"),
    ];
    let mut shop = shop();
    shop.put("accounts", "a", json!({"amount": 12}));
    shop.deploy(&layout(&all[..1]));
    shop.rejects(&layout(&[]), "history_diverged", "undo");
    shop.deploy(&layout(&all[..2]));
    shop.rejects(&layout(&all[..1]), "history_diverged", &all[1].name);
    shop.deploy(&layout(&all));
    assert_eq!(shop.rows("accounts")["a"]["amount"], 1200);
}

fn checks(shop: &Shop, layout: &Layout) -> String {
    format!("{:?}", shop.dry_run(layout).checks)
}

#[test]
fn diverged_history_has_one_remedy() {
    let mut shop = shop();
    shop.upgrade(&layout(&[rows(1, "x", "accounts")]));
    for diverged in [layout(&[]), layout(&[rows(2, "y", "accounts")])] {
        shop.rejects(&diverged, "history_diverged", "_x");
        assert!(!checks(&shop, &diverged).contains("shape_not_converted"));
    }
}

#[test]
fn upgrade_names_the_unconverted_tables() {
    let (mut shop, cents) = (shop(), layout(&[rows(1, "cents", "accounts")]));
    shop.put("accounts", "a", json!({"amount": 12}));
    shop.upgrade(&cents);
    assert!(checks(&shop, &cents).contains("the rows of accounts"));
    shop.step(Step::Finalize);
    shop.settle();
    assert!(!checks(&shop, &cents).contains("the rows of accounts"));
}

#[test]
fn only_branches_of_one_table_diverge() {
    let (applied, mut shop) = (rows(2, "x", "accounts"), shop());
    shop.deploy(&layout(std::slice::from_ref(&applied)));
    let mut widened = applied.clone();
    widened.rows.insert("posts".into());
    let mut reader = groups(1, "regroup", &[("posts", "key")]);
    reader.groups[0].step.reads.insert("accounts".into(), None);
    for diverged in [
        vec![rows(3, "y", "accounts")],
        vec![rows(1, "y", "accounts"), applied.clone()],
        vec![widened],
        vec![reader, applied.clone()],
    ] {
        shop.rejects(&layout(&diverged), "history_diverged", &applied.name);
    }
    shop.deploy(&layout(&[rows(1, "y", "posts"), applied]));
}

#[test]
fn reverted_values_belong_to_their_migration() {
    let (mut shop, first, other) = (shop(), [rows(1, "x", "accounts")], [rows(2, "x", "accounts")]);
    shop.upgrade(&layout(&first));
    shop.put("accounts", "a", json!({"x": 1500}));
    shop.revert();
    shop.upgrade(&layout(&other));
    assert_eq!(shop.rows("accounts")["a"], json!({"x": 0}));
    shop.revert();
    shop.upgrade(&layout(&first));
    assert_eq!(shop.rows("accounts")["a"], json!({"x": 1500}));
}

#[test]
fn colliding_shape_is_rejected() {
    let with_day = |day| layout(&[rows(day, "x", "accounts")]);
    let twin = (2..).map(with_day).find(|it| it.tables == with_day(1).tables).unwrap();
    let mut shop = shop();
    shop.upgrade(&with_day(1));
    shop.put("accounts", "a", json!({"x": 1500}));
    shop.revert();
    shop.rejects(&twin, "rows_unmoved", "purge");
    shop.purge();
    shop.settle();
    shop.upgrade(&twin);
    assert_eq!(shop.rows("accounts")["a"], json!({"x": 0}));
}

#[test]
fn collision_with_an_intermediate_shape_is_rejected() {
    let with_day = |day| layout(&[rows(day, "x", "accounts")]);
    let twin = (3..).map(with_day).find(|it| it.tables == with_day(1).tables).unwrap();
    let mut shop = shop();
    shop.upgrade(&layout(&[rows(1, "x", "accounts"), rows(2, "y", "accounts")]));
    shop.put("accounts", "a", json!({"x": 1500, "y": 1}));
    shop.revert();
    shop.rejects(&twin, "rows_unmoved", "timestamp");
}

#[test]
fn renamed_table_must_be_declared() {
    let mut contract = layout(&[rename(1, "accounts", "users")]).contract;
    contract.moves.push(table_move(
        "accounts",
        "users",
        Direction::default(),
        Direction::default(),
    ));
    let manifest = Manifest {
        tables: layout(&[]).tables,
        ..Run::manifest(2, 1, &[])
    };
    assert_eq!(contract.check_history(&manifest).unwrap_err().pointer, "/migrations");
}

#[test]
fn dependent_migrations_need_two_releases() {
    let unrelated = rows(2, "y", "log");
    for (first, second) in [
        (rows(1, "x", "posts"), counter(&[])),
        (counter(&[]), rows(6, "x", "posts")),
        (groups(1, "regroup", &[("accounts", "key")]), counter(&[])),
    ] {
        let (mut shop, all) = (shop(), [first, unrelated.clone(), second]);
        shop.rejects(
            &layout(&all),
            "rows_unmoved",
            &format!("last migration is {}", unrelated.name),
        );
        shop.deploy(&layout(&all[..2]));
        shop.deploy(&layout(&all));
    }
}

#[test]
fn misspelled_names_are_rejected() {
    let (mut shop, schema) = (shop(), |layout| moved_schemas::declaring(layout, &["name"], &[]));
    shop.deploy(&schema(layout(&[])));
    let reading = |field: &str| {
        let mut reader = groups(1, "regroup", &[("posts", "key")]);
        reader.groups[0]
            .step
            .reads
            .insert("accounts".into(), Some(vec![field.into()]));
        reader
    };
    shop.rejects(&schema(layout(&[reading("/nmae")])), "rows_unmoved", "nmae");
    shop.rejects(&schema(layout(&[rows(1, "x", "acounts")])), "rows_unmoved", "acounts");
    let mut renaming = reading("/title");
    renaming.rows.insert("accounts".into());
    shop.rejects(
        &moved_schemas::declaring(layout(&[renaming]), &["title"], &[]),
        "rows_unmoved",
        "title",
    );
    shop.deploy(&schema(layout(&[reading("/name")])));
}

#[test]
fn renames_run_once_and_copy_nothing() {
    let all = [
        rows(1, "x", "accounts"),
        rename(2, "accounts", "users"),
        rows(3, "y", "users"),
        rename(4, "users", "accounts"),
    ];
    let renamed = |count| derived(&["users", "posts", "log"], history(&all[..count]));
    let mut shop = shop();
    shop.put("accounts", "a", json!({}));
    shop.deploy(&layout(&all[..1]));
    shop.settle();
    shop.plan(&renamed(2));
    assert!(!shop.prepare());
    shop.step(Step::Switch);
    let replacement = shop.plan_replacement(&renamed(2));
    assert_eq!(shop.run.step(replacement, Step::Switch), "done");
    shop.revert();
    for layout in [renamed(2), renamed(2), renamed(3), layout(&all), layout(&all)] {
        shop.deploy(&layout);
    }
    assert_eq!(shop.rows("accounts"), json!({"a": {"x": 0, "y": 0}}));
}

#[test]
fn baseline_waits_for_its_migrations() {
    let all = [
        rows(1, "x", "accounts"),
        groups(2, "regroup", &[("posts", "key")]),
        rows(3, "y", "accounts"),
    ];
    let mut shop = shop();
    shop.write(json!([["accounts", "a", {}], ["posts", "p", {}]]));
    shop.rejects(&shortened(&all, 2), "history_diverged", "baseline");
    shop.deploy(&layout(&all[..2]));
    shop.rejects(&shortened(&all, 2), "shape_not_converted", "baseline");
    shop.settle();
    shop.deploy(&shortened(&all, 2));
    shop.rejects(&layout(&[all[0].clone(), all[2].clone()]), "history_diverged", "undo");
    shop.deploy(&layout(&all));
    assert_eq!(shop.rows("accounts")["a"], json!({"x": 0, "y": 0}));
    assert_eq!(shop.rows("posts")["p"], json!({"new": 0}));
}

#[test]
fn history_adopts_a_released_layout() {
    let mut shop = shop();
    shop.put("accounts", "a", json!({}));
    shop.deploy(&Layout::new(&TABLES.map(|name| table(name, 3, &[1])), &[]));
    shop.settle();
    let mut adopted = history(&[rows(1, "x", "accounts")]);
    shop.rejects(&derived(&TABLES, adopted.clone()), "history_diverged", "baseline");
    let head = crate::Head {
        shape: Shape(3),
        ..Default::default()
    };
    adopted.baseline.subjects = TABLES.map(|it| (it.to_owned(), head.clone())).into();
    let mut with_step = adopted.clone();
    with_step.baseline.steps.insert("skipped".into());
    shop.rejects(&derived(&TABLES, with_step), "history_diverged", "skipped");
    shop.upgrade(&derived(&TABLES, adopted));
    assert_eq!(shop.rows("accounts")["a"], json!({"x": 0}));
}

#[test]
fn history_is_validated() {
    let mut edited = layout(&[rows(1, "x", "accounts")]);
    edited.tables[0].shape.0 += 1;
    shop().rejects(&edited, "manifest_invalid", "migrations");
    let long =
        Vec::from_iter((0..=crate::limits::STEPS_MAX as u32).map(|day| groups(day, "regroup", &[("posts", "key")])));
    shop().rejects(&layout(&long), "manifest_invalid", "baseline");
    let mut old = Shop::new(
        Level(4),
        &[table("accounts", 1, &[])],
        Rc::new(|_, _, it| Some(it)),
        Rc::new(|_, it| it),
    );
    old.rejects(&layout(&[rows(1, "x", "accounts")]), "level_too_low", "5");
}

#[test]
fn migration_in_a_baseline_does_not_run_again() {
    let all = [groups(1, "regroup", &[("posts", "key")])];
    let mut shop = Shop::installing(
        LEVEL_MAX,
        &shortened(&all, 1),
        Rc::new(|_, _, it| Some(it)),
        Rc::new(|_, it| it),
    );
    shop.put("posts", "p", json!({"new": 7}));
    shop.deploy(&layout(&all));
    assert_eq!(shop.rows("posts")["p"], json!({"new": 7}));
}

#[test]
fn replacement_must_list_the_open_migration() {
    let mut migration = named(1, "rekey");
    migration.timers.insert("put".into());
    let (mut shop, all) = (shop(), [migration]);
    shop.upgrade(&layout(&all));
    shop.rejects(&shortened(&all, 1).replacing(), "change_running", &all[0].name);
}

#[test]
fn second_rename_waits_for_the_first() {
    let (mut shop, all) = (shop(), [rename(1, "log", "a"), rename(2, "a", "b")]);
    shop.upgrade(&derived(&["accounts", "posts", "a"], history(&all[..1])));
    shop.rejects(
        &derived(&["accounts", "posts", "b"], history(&all)),
        "change_running",
        "finalize",
    );
}
