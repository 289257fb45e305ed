//! Tests that, from level 2, a table retains its rows when a version drops it.

use super::*;
use crate::change::{Verdict, preview};

const LEVELS: [Level; 2] = [Level(1), Level(2)];

/// Returns a manifest that declares `tables` in addition to `notes`.
fn with_tables(version: u32, tables: &[(&str, u16)]) -> Manifest {
    let mut manifest = Run::manifest(version, 1, &[]);
    manifest.tables.extend(tables.iter().map(|(name, shape)| TableSpec {
        name: (*name).into(),
        shape: Shape(*shape),
        converts: (1..*shape).map(Shape).collect(),
    }));
    manifest
}

impl Run {
    fn brought_in(&mut self, version: u32, tables: &[(&str, u16)]) -> ChangeId {
        let Decision::Planned(change) = self.plan_manifest(with_tables(version, tables)) else {
            panic!("the plan was rejected")
        };
        self.ready(1, change);
        self.ready(2, change);
        assert_eq!(self.step(change, Step::Switch), "done");
        change
    }

    pub(super) fn finalize_tables(&mut self, version: u32, tables: &[(&str, u16)]) {
        let change = self.brought_in(version, tables);
        // A first installation cannot be reverted, so it needs no finalization.
        if version > 1 {
            assert_eq!(self.step(change, Step::Finalize), "done");
        }
    }

    fn next_version(&self) -> u32 {
        let application = &self.machine.catalog().applications["notes"];
        application.active.map_or(1, |version| version.0 + 1)
    }

    fn write_total(&mut self) {
        self.notes.act = Some(|context| context.put("totals", b"ada", b"7"));
        assert_eq!(self.outcome("put", "a one"), "applied ");
        self.notes.act = None;
    }

    /// Returns the test row in the active version's `totals` table.
    fn total(&self) -> Option<&[u8]> {
        let id = *self.machine.catalog().applications["notes"].tables.get("totals")?;
        let row = self.rows.rows.get(&(id, b"ada".to_vec()))?;
        Some(&row.document)
    }

    fn purge_totals(&mut self) -> Decision {
        self.control(Body::PurgeTable(PurgeTable {
            application: "notes".into(),
            table: "totals".into(),
        }))
    }

    fn warnings(&self, manifest: Manifest) -> Vec<String> {
        let plan = PlanApplication {
            manifest,
            code: Code::Native,
            finalize: false,
        };
        let checks = preview(self.machine.catalog(), &plan, &Safeguards::default()).checks;
        let tables = checks.into_iter().filter(|check| check.name == "tables");
        tables
            .map(|check| {
                assert_eq!(check.verdict, Verdict::Warning);
                check.what
            })
            .collect()
    }
}

#[test]
fn redeclared_table_regains_its_rows() {
    for level in LEVELS {
        let mut run = Run::at(level);
        run.finalize_tables(1, &[("totals", 1)]);
        run.write_total();
        let dropped = run.warnings(with_tables(2, &[]));
        run.finalize_tables(2, &[]);
        assert_eq!(run.total(), None);
        let named_again = run.warnings(with_tables(3, &[("totals", 1)]));
        run.finalize_tables(3, &[("totals", 1)]);
        let is_retained = level > Level(1);
        assert_eq!(run.total(), is_retained.then_some(&b"7"[..]), "at level {level}");
        // Both warnings name the table, and offer to purge it only if its rows are retained.
        for warning in [&dropped[0], &named_again[0]] {
            assert!(warning.contains("totals"), "{warning}");
            assert_eq!(warning.contains("seachange app purge"), is_retained, "{warning}");
        }
        let catalog = run.machine.catalog();
        assert_eq!(Catalog::from_bytes(&catalog.to_bytes()).as_ref(), Ok(&**catalog));
    }
}

#[test]
fn reverted_table_regains_rows_on_next_upgrade() {
    for (level, found) in LEVELS.into_iter().zip([None, Some(&b"7"[..])]) {
        let mut run = Run::at(level);
        run.finalize_tables(1, &[]);
        let change = run.brought_in(2, &[("totals", 1)]);
        run.write_total();
        assert_eq!(run.step(change, Step::Revert), "done");
        run.finalize_tables(2, &[("totals", 1)]);
        assert_eq!(run.total(), found, "at level {level}");
    }
}

#[test]
fn revert_restores_dropped_table() {
    let mut run = Run::at(Level(2));
    run.finalize_tables(1, &[("totals", 1)]);
    run.write_total();
    let change = run.brought_in(2, &[("others", 1)]);
    let retained = |run: &Run| -> Vec<String> {
        let retained = run.machine.catalog().retained_tables("notes");
        retained.map(|(name, _)| name.to_owned()).collect()
    };
    assert_eq!(retained(&run), ["totals"]);
    assert_eq!(run.step(change, Step::Revert), "done");
    assert_eq!(retained(&run), ["others"]);
    assert_eq!(run.total(), Some(&b"7"[..]));
}

#[test]
fn retained_rows_require_a_converter() {
    let mut run = Run::at(Level(2));
    run.finalize_tables(1, &[("totals", 1)]);
    run.write_total();
    run.finalize_tables(2, &[]);
    let mut blind = with_tables(3, &[("totals", 2)]);
    blind.tables[1].converts.clear();
    let Decision::Refused { code, .. } = run.plan_manifest(blind) else {
        panic!("planned")
    };
    assert_eq!(code, "shape_not_converted");
    run.finalize_tables(3, &[("totals", 2)]);
    let conversions = &run.machine.catalog().conversions["notes"];
    assert_eq!(
        conversions["totals"].to,
        Shape(2),
        "its rows are converted to the new shape"
    );
}

#[test]
fn purged_table_is_empty_when_redeclared() {
    let mut run = Run::at(Level(2));
    assert_rejected(&run.purge_totals(), "table_not_kept", "not exist");
    run.finalize_tables(1, &[("totals", 1)]);
    run.write_total();
    assert_rejected(&run.purge_totals(), "table_not_kept", "version 1");
    let change = run.brought_in(2, &[]);
    // A revert would still need the table's rows.
    assert_rejected(&run.purge_totals(), "change_running", "");
    assert_eq!(run.step(change, Step::Finalize), "done");
    let digest = run.machine.digest().rows;
    assert!(matches!(run.purge_totals(), Decision::Done { .. }));
    assert_ne!(run.machine.digest().rows, digest);
    assert_rejected(&run.purge_totals(), "table_not_kept", "nothing");
    run.finalize_tables(3, &[("totals", 1)]);
    assert_eq!(run.total(), None);
}

#[test]
fn large_table_is_purged_in_batches() {
    let mut run = Run::at(Level(2));
    run.finalize_tables(1, &[("totals", 1)]);
    let id = run.machine.catalog().applications["notes"].tables["totals"];
    for key in 0..=crate::limits::PURGE_ROWS_MAX as u32 {
        let row = Row {
            shape: Shape(1),
            document: Bytes::new(),
        };
        run.rows.rows.insert((id, key.to_be_bytes().to_vec()), row);
    }
    run.finalize_tables(2, &[]);
    run.purge_totals();
    assert!(run.machine.catalog().retained_table("notes", "totals").is_some());
    run.purge_totals();
    assert_eq!(run.machine.catalog().retained_table("notes", "totals"), None);
    assert!(!run.rows.rows.keys().any(|(table, _)| *table == id));
}

impl Run {
    /// Plans a version that declares `table` in `shape`, and converts from no other shape. Returns the rejection code,
    /// if any.
    fn plan_blind(&mut self, version: u32, table: &str, shape: u16) -> Option<&'static str> {
        let blind = TableSpec {
            converts: vec![],
            ..with_tables(version, &[(table, shape)]).tables.remove(1)
        };
        let mut manifest = Run::manifest(version, 1, &[]);
        manifest.tables.push(blind);
        match self.plan_manifest(manifest) {
            Decision::Refused { code, .. } => Some(code),
            _ => None,
        }
    }

    fn raise_level(&mut self) {
        for (nonce, name) in [(11, "a"), (12, "b")] {
            let node = RegisterNode {
                level_max: Level(2),
                ..register(nonce, name)
            };
            self.control(Body::RegisterNode(node));
        }
        assert!(matches!(
            self.control(Body::RaiseLevel(Level(2))),
            Decision::Done { .. }
        ));
    }
}

#[test]
fn level_raise_recovers_all_same_named_tables() {
    let mut run = Run::at(Level(1));
    run.finalize_tables(1, &[("totals", 2)]);
    run.write_total();
    let first = run.machine.catalog().applications["notes"].tables["totals"];
    run.finalize_tables(2, &[]);
    // At level 1, each redeclaration creates an empty table. One is dropped again, and one is active when the level is
    // raised.
    for dropped in [true, false] {
        run.finalize_tables(run.next_version(), &[("totals", 2)]);
        if dropped {
            run.finalize_tables(run.next_version(), &[]);
        }
    }
    run.raise_level();
    let found = format!("totals-{first}");
    let last = run.machine.catalog().applications["notes"].tables["totals"];
    let retained: Vec<TableId> = run
        .machine
        .catalog()
        .retained_tables("notes")
        .map(|(_, id)| id)
        .collect();
    assert_eq!(retained.len(), 2, "{retained:?}, active version {last}");
    assert_eq!(run.machine.catalog().retained_table("notes", &found), Some(first));
    assert_eq!(run.plan_blind(9, &found, 1), Some("shape_not_converted"));
    run.finalize_tables(9, &[(&found, 2)]);
    assert_eq!(run.machine.catalog().applications["notes"].tables[&found], first);
    assert!(run.machine.catalog().retained_table("notes", &found).is_none());
    // Shapes written under the new name count like those written under the old name.
    run.finalize_tables(10, &[(&found, 3)]);
    assert_eq!(run.plan_blind(11, &found, 2), Some("shape_not_converted"));
}

#[test]
fn level_raise_recovers_dropped_tables() {
    let mut run = Run::at(Level(1));
    run.finalize_tables(1, &[("totals", 1)]);
    run.write_total();
    run.finalize_tables(2, &[]);
    run.raise_level();
    run.finalize_tables(3, &[("totals", 1)]);
    assert_eq!(run.total(), Some(&b"7"[..]));
}

#[test]
fn application_purge_deletes_retained_tables() {
    let mut run = Run::at(Level(2));
    run.finalize_tables(1, &[("totals", 1)]);
    run.write_total();
    run.finalize_tables(2, &[]);
    run.remove("notes", "");
    run.purge();
    assert!(run.machine.catalog().retained_tables.is_empty());
    assert!(!run.rows.rows.keys().any(|(table, _)| table.is_allocatable()));
}

#[test]
fn last_write_hour_is_tracked() {
    let mut run = Run::at(Level(2));
    run.switched(1, 1, &[]);
    let without = PlanApplication {
        manifest: Manifest {
            tables: vec![],
            ..Run::manifest(2, 1, &[])
        },
        code: Code::Native,
        finalize: false,
    };
    let left_out = |run: &Run| {
        let dropped = apps::tables_dropped(run.machine.catalog(), &without, &Safeguards::default());
        dropped
            .into_iter()
            .map(|(table, hour)| (table.to_owned(), hour))
            .collect::<Vec<_>>()
    };
    assert_eq!(left_out(&run), [("notes".to_owned(), None)]);
    run.time = 7_300_000;
    run.outcome("put", "a one");
    assert_eq!(left_out(&run), [("notes".to_owned(), Some(TimeMs(7_200_000)))]);
    run.time = 10_800_000;
    run.outcome("refuse", "a");
    assert_eq!(left_out(&run), [("notes".to_owned(), Some(TimeMs(7_200_000)))]);
    let catalog = run.machine.catalog();
    assert_eq!(Catalog::from_bytes(&catalog.to_bytes()).as_ref(), Ok(&**catalog));
}
