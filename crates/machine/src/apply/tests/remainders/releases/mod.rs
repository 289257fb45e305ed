//! Stacked releases. A migration renames the field `old` of table `t` to `new`, and no migration converts table `u`.

mod backfill;
mod property;
mod stack;
mod targets;

use super::*;
use crate::{RowSchema, TableIndex, TableStep};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Engine {
    Shape,
    Move,
    Step,
}

const ENGINES: [Engine; 3] = [Engine::Shape, Engine::Move, Engine::Step];

fn converted(row: &Value, is_up: bool) -> Value {
    if is_up {
        json!({"new": row["old"]})
    } else {
        json!({"old": row["new"]})
    }
}

fn old() -> Layout {
    Layout::new(&[table("t", 1, &[]), table("u", 1, &[])], &[])
}

/// Returns the layout after the migration, which version `since` has introduced.
fn new(engine: Engine, since: u32) -> Layout {
    let mut layout = old();
    match engine {
        Engine::Shape => layout.tables[0] = table("t", 2, &[1]),
        Engine::Move => layout.contract.moves.push(TableMove {
            since: Version(since),
            ..table_move("t", "t", programs("", "up"), programs("", "down"))
        }),
        Engine::Step => layout.contract.steps.push(TableStep {
            name: "left".into(),
            from: [("t".into(), crate::Grouping::Key)].into(),
            to: [("t".into(), crate::Grouping::Key)].into(),
            ..TableStep::default()
        }),
    }
    layout
}

impl Layout {
    fn with_schema(mut self, table: &str, properties: Value) -> Layout {
        let schema = json!({"type": "object", "properties": properties});
        self.contract
            .row_schemas
            .insert(table.into(), RowSchema::new(schema.to_string()));
        self
    }

    /// Gives table `u` one optional field for each letter.
    fn with_fields(self, letters: &str) -> Layout {
        self.with_schema("u", letters.chars().map(|it| (it.to_string(), json!({}))).collect())
    }

    fn with_index(mut self, table: &str, field: &str, unique: bool) -> Layout {
        self.contract.indexes.push(TableIndex {
            name: field.into(),
            table: table.into(),
            fields: vec![format!("/{field}")],
            unique,
        });
        self
    }

    fn with_table(mut self, spec: TableSpec) -> Layout {
        self.tables.retain(|it| it.name != spec.name);
        self.tables.push(spec);
        self
    }

    fn without_table(mut self, name: &str) -> Layout {
        self.tables.retain(|it| it.name != name);
        self
    }

    fn finalizing(self) -> Layout {
        Layout { finalize: true, ..self }
    }
}

/// Returns a shop at version 1, with the rows `a` and `b` in each table.
fn shop_at(level: Level) -> Shop {
    let migrate: Migrate = Rc::new(|_, (from, to), row| Some(converted(&row, from < to)));
    let program: Program = Rc::new(|name, input| converted(&input["document"], name == "up"));
    let mut shop = Shop::new(level, &old().tables, migrate, program);
    shop.write(json!([["t", "a", {"old": 1}], ["t", "b", {"old": 2}], ["u", "a", {"a": 1}], ["u", "b", {"a": 2}]]));
    shop
}

fn shop() -> Shop {
    shop_at(LEVEL_MAX)
}

impl Shop {
    #[track_caller]
    fn release(&mut self, layout: &Layout) -> ChangeId {
        self.upgrade(layout);
        self.change
    }

    fn active(&self) -> u32 {
        self.catalog().active_version("notes").unwrap().manifest.version.0
    }

    fn targets(&self) -> Vec<u32> {
        let switched = self.catalog().switched_changes("notes");
        switched.map(|(.., upgrade)| upgrade.from.unwrap().0).collect()
    }

    fn stage(&self, change: ChangeId) -> Stage {
        self.catalog().changes[&change].stage
    }

    #[track_caller]
    fn take(&mut self, change: ChangeId, step: Step) {
        assert_eq!(self.run.step(change, step), "done");
    }

    #[track_caller]
    fn revert_to(&mut self, version: u32) {
        let mut switched = self.catalog().switched_changes("notes");
        let (change, ..) = switched.find(|(.., it)| it.from == Some(Version(version))).unwrap();
        drop(switched);
        self.take(change, Step::Revert);
        assert_eq!(self.active(), version);
    }

    #[track_caller]
    fn assert_waits(&mut self, layout: &Layout) {
        let decision = self.try_plan(layout);
        self.version -= 1;
        assert!(
            matches!(
                decision,
                Decision::Refused {
                    code: "change_running",
                    ..
                }
            ),
            "{decision:?}"
        );
    }

    pub(super) fn dry_run(&self, layout: &Layout) -> crate::change::Preview {
        let mut plan = PlanApplication {
            manifest: Run::manifest(self.version + 1, 1, &[]),
            code: Code::Native,
            finalize: layout.finalize,
        };
        plan.manifest.tables.clone_from(&layout.tables);
        let safeguards = Safeguards {
            contract: Some(Box::new(layout.contract.clone())),
            ..Safeguards::default()
        };
        crate::change::preview(self.catalog(), &plan, &safeguards)
    }
}
