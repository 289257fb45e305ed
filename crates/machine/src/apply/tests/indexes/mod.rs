//! Tests of maintaining, backfilling and dropping secondary indexes.

mod elements;
mod recompute;
mod unique;

use proptest::prelude::*;

use super::*;
use crate::tables::model::indexes::listing::Listing;

fn index(name: &str, field: &str, unique: bool) -> TableIndex {
    TableIndex {
        name: name.into(),
        table: "notes".into(),
        fields: vec![field.into()],
        unique,
    }
}

impl Run {
    fn plan_indexed(&mut self, version: u32, shape: u16, converts: &[u16], indexes: &[TableIndex]) -> Decision {
        let contract = Contract {
            indexes: indexes.to_vec(),
            ..Contract::default()
        };
        self.control(Body::PlanWithSafeguards(PlanWithSafeguards {
            plan: PlanApplication {
                manifest: Run::manifest(version, shape, converts),
                code: Code::Native,
                finalize: false,
            },
            safeguards: Safeguards {
                contract: Some(Box::new(contract)),
                ..Safeguards::default()
            },
        }))
    }

    /// Plans a version, and reports every voter as ready.
    fn prepared(&mut self, version: (u32, u16, &[u16]), indexes: &[TableIndex]) -> ChangeId {
        let (version, shape, converts) = version;
        let Decision::Planned(change) = self.plan_indexed(version, shape, converts, indexes) else {
            panic!("the plan was rejected");
        };
        self.ready(1, change);
        self.ready(2, change);
        change
    }

    /// Backfills the next batch of an index. Returns `false` if no rows remain.
    fn fill(&mut self, rows: u64) -> bool {
        let Some(fill) = next_fill(self.machine.catalog(), "notes", rows) else {
            return false;
        };
        assert!(matches!(self.control(Body::FillIndex(fill)), Decision::Done { .. }));
        true
    }

    pub(super) fn blocked_by(&self, change: ChangeId) -> Vec<BlockerKind> {
        let report = crate::change::report(self.machine.catalog(), change, self.machine.time());
        report.blockers.into_iter().map(|blocker| blocker.kind).collect()
    }

    /// Returns the index that is the only blocker of `change`.
    #[track_caller]
    fn blocking_index(&self, change: ChangeId) -> PendingIndex {
        match &self.blocked_by(change)[..] {
            [BlockerKind::Index { pending }] => pending.clone(),
            other => panic!("{other:?}"),
        }
    }

    /// Returns the row keys that an index scan yields.
    fn scanned(&self, index: &str, wanted: &str) -> Vec<String> {
        let read = Read::Scan {
            application: "notes".into(),
            table: name_of("notes", index),
            start: Bytes::copy_from_slice(wanted.as_bytes()),
            end: Some(Bytes::copy_from_slice(wanted.as_bytes())),
            limit: 100,
            reverse: false,
        };
        let (mut applications, mut converter) = (Notes::default(), Notes::default());
        match self.machine.read(&read, &self.rows, &mut applications, &mut converter) {
            Ok(ReadValue::Pairs { pairs, .. }) => {
                let key = |(position, _): &(Bytes, Bytes)| String::from_utf8_lossy(row_key(position)).into_owned();
                pairs.iter().map(key).collect()
            }
            other => vec![format!("{other:?}")],
        }
    }

    /// Returns the stored indexes, each with the id of its storage table.
    fn stored_indexes(&self) -> Vec<(TableId, StoredIndex)> {
        let indexes = self.machine.catalog().indexes.get("notes").into_iter();
        let stored = indexes.flat_map(|indexes| &indexes.stored);
        stored.map(|(id, index)| (*id, index.clone())).collect()
    }

    fn rows_in(&self, table: TableId) -> usize {
        self.rows.rows.keys().filter(|(id, _)| *id == table).count()
    }

    /// Asserts that every index matches its table, and that the digest matches all rows.
    fn check_indexes(&self) {
        assert_eq!(self.machine.digest().rows, self.summed());
        for (id, index) in self.stored_indexes() {
            let of_table = self.rows.rows.iter().filter(|((table, _), _)| *table == index.rows_of);
            let mut expected = BTreeMap::new();
            let mut values = Vec::new();
            for ((_, key), row) in of_table {
                assert_eq!(row.shape, index.shape);
                let listing = Listing::of(&index.spec, &row.document);
                values.extend(listing.is_exact().then(|| listing.values().to_vec()));
                let length = (listing.values().len() as u16).to_be_bytes();
                expected.insert(listing.value_key(key), length.to_vec());
                expected.insert(Listing::key(key), listing.0.to_vec());
            }
            let there = self.rows.rows.iter().filter(|((table, _), _)| *table == id);
            let there: BTreeMap<_, _> = there
                .map(|((_, key), row)| (key.clone(), row.document.to_vec()))
                .collect();
            assert_eq!(there, expected);
            let all = values.len();
            values.sort();
            values.dedup();
            let duplicates = if index.spec.unique { all - values.len() } else { 0 };
            assert_eq!(index.duplicates, duplicates as u64);
        }
    }
}

#[test]
fn index_tracks_rows_and_supports_scans() {
    let mut run = Run::at(Level(2));
    let change = run.prepared((1, 1, &[]), &[index("owner", "/owner", false)]);
    assert_eq!(run.step(change, Step::Switch), "done");
    for command in [
        r#"a {"owner":"Zoe"}"#,
        r#"b {"owner":"Ada"}"#,
        r#"c {"owner":"Ada"}"#,
        "d 7",
        r#"b {"owner":"Bob"}"#,
    ] {
        run.outcome("put", command);
    }
    run.check_indexes();
    assert_eq!(run.scanned("owner", ""), ["d", "c", "b", "a"]);
    assert_eq!(run.scanned("owner", r#"{"equals":"Ada"}"#), ["c"]);
    run.outcome("put", "c gone");
    assert_eq!(run.scanned("owner", r#"{"prefix":""}"#), ["b", "a"]);
    run.check_indexes();
    let long = format!(r#"{{"prefix":"{}"}}"#, "B".repeat(70_000));
    assert_eq!(run.scanned("owner", &long), [""; 0]);
    assert!(run.scanned("owner", r#"{"equal":"Ada"}"#)[0].contains("InvalidBounds"));
    assert!(run.scanned("city", "")[0].contains(r#"UnknownIndex { table: "notes", index: "city", known: ["owner"] }"#));
    let catalog = run.machine.catalog();
    assert_eq!(Catalog::from_bytes(&catalog.to_bytes()).as_ref(), Ok(&**catalog));
}

#[test]
fn index_scan_sees_own_writes() {
    let mut run = Run::at(Level(2));
    let change = run.prepared((1, 1, &[]), &[index("owner", "/owner", false)]);
    run.step(change, Step::Switch);
    run.outcome("put", r#"a {"owner":"Ada"}"#);
    run.notes.act = Some(|context| {
        context.put("notes", b"b", br#"{"owner":"Ada"}"#)?;
        context.delete("notes", b"a")?;
        let wanted = br#"{"equals":["Ada"]}"#;
        let found = context.scan("notes/owner", wanted, Some(wanted), 10, false)?;
        let keys: Vec<&[u8]> = found.iter().map(|(position, _)| row_key(position)).collect();
        assert_eq!(keys, [b"b"]);
        context.put("notes", b"b", br#"{"owner":"Bob"}"#)?;
        assert_eq!(context.scan("notes/owner", wanted, Some(wanted), 10, true)?, []);
        assert!(context.put("notes/owner", b"b", b"x").is_err());
        Ok(())
    });
    assert_eq!(run.outcome("put", ""), "applied ");
    run.check_indexes();
}

#[test]
fn unique_index_refuses_duplicates() {
    let mut run = Run::at(Level(2));
    let change = run.prepared((1, 1, &[]), &[index("mail", "/mail", true)]);
    run.step(change, Step::Switch);
    run.outcome("put", r#"a {"mail":"x"}"#);
    run.outcome("put", r#"b {"mail":"y"}"#);
    assert_eq!(
        run.outcome("put", r#"c\n {"mail":"x"}"#),
        r#"refused {"code":"duplicate","reason":"rows \"c\\\\n\" and \"a\" of table notes would have the same values in its unique index mail"}"#
    );
    run.check_indexes();
    // Rows without the field never conflict.
    assert_eq!(run.outcome("put", "d {}"), "applied ");
    assert_eq!(run.outcome("put", "e {}"), "applied ");
    run.notes.act = Some(|context| {
        context.put("notes", b"a", br#"{"mail":"y"}"#)?;
        context.put("notes", b"b", br#"{"mail":"x"}"#)
    });
    assert_eq!(run.outcome("put", ""), "applied ", "two rows swap their values");
    run.check_indexes();
    assert_eq!(run.scanned("mail", r#"{"equals":"x"}"#), ["b"]);
}

#[test]
fn switch_waits_for_index_backfill() {
    let mut run = Run::at(Level(2));
    run.switched(1, 1, &[]);
    for row in 0..5 {
        run.outcome("put", &format!(r#"k{row} {{"mail":{}}}"#, row / 2));
    }
    let change = run.prepared((2, 1, &[]), &[index("mail", "/mail", true)]);
    let pending = run.blocking_index(change);
    assert_eq!((pending.table.as_str(), pending.index.as_str()), ("notes", "mail"));
    assert_eq!(
        (pending.scanned, pending.paused, pending.has_violations()),
        (0, false, false)
    );
    assert_eq!(run.step(change, Step::Switch), "change_blocked");
    assert!(run.fill(2));
    // Writes update the index on both sides of the backfill cursor. Duplicates are not refused yet.
    run.outcome("put", r#"k0 {"mail":9}"#);
    run.outcome("put", r#"k4 {"mail":9}"#);
    run.outcome("put", "k3 gone");
    while run.fill(2) {}
    run.check_indexes();
    let pending = run.blocking_index(change);
    assert_eq!((pending.duplicates, pending.failed), (1, 0));
    let first = pending.first.unwrap();
    assert_eq!((first.key, first.duplicate_of), ("k4".into(), Some("k0".into())));
    assert_eq!(run.outcome("put", r#"k4 {"mail":8}"#), r#"applied {"mail":9}"#);
    assert_eq!(run.blocked_by(change), []);
    assert_eq!(run.step(change, Step::Switch), "done");
    run.check_indexes();
    assert!(run.outcome("put", r#"k5 {"mail":8}"#).starts_with("refused"));
    // The previous version does not declare the index, so the revert drops it.
    assert_eq!(run.step(change, Step::Revert), "done");
    assert_eq!(run.outcome("put", r#"k5 {"mail":8}"#), "applied ");
    assert_eq!(run.stored_indexes(), []);
    let held = next_drop(run.machine.catalog()).expect("the index should not be empty yet");
    assert!(run.rows_in(held.index) > 0);
    run.control(Body::DropIndex(held.clone()));
    assert_eq!((run.rows_in(held.index), next_drop(run.machine.catalog())), (0, None));
    run.check_indexes();
}

#[test]
fn unique_violations_trigger_automatic_revert() {
    let mut run = Run::at(Level(2));
    run.switched(1, 1, &[]);
    run.outcome("put", r#"a {"mail":1}"#);
    let safeguards = Safeguards {
        refusals_max: Some(0),
        contract: Some(Box::new(Contract {
            indexes: vec![index("mail", "/mail", true)],
            ..Contract::default()
        })),
        ..Safeguards::default()
    };
    let plan = PlanApplication {
        manifest: Run::manifest(2, 1, &[]),
        code: Code::Native,
        finalize: false,
    };
    let Decision::Planned(change) = run.control(Body::PlanWithSafeguards(PlanWithSafeguards { plan, safeguards }))
    else {
        panic!("the plan was rejected");
    };
    run.ready(1, change);
    run.ready(2, change);
    while run.fill(2) {}
    assert_eq!(run.step(change, Step::Switch), "done");
    assert_eq!(run.outcome("put", r#"b {"mail":1}"#), "applied ");
    assert_eq!(run.machine.catalog().changes[&change].stage, Stage::Reverted);
}

#[test]
fn duplicates_are_counted_per_row() {
    let mut run = Run::at(Level(2));
    run.switched(1, 1, &[]);
    let change = run.prepared((2, 1, &[]), &[index("mail", "/mail", true)]);
    let mut write = |act: Act| {
        run.notes.act = Some(act);
        assert_eq!(run.outcome("put", ""), "applied ");
        run.notes.act = None;
        run.check_indexes();
        run.stored_indexes()[0].1.duplicates
    };
    fn rows(from: u8, to: u8) -> impl Iterator<Item = [u8; 2]> {
        (from..to).map(|row| [b'k', row])
    }
    let equal = write(|context| rows(0, 30).try_for_each(|key| context.put("notes", &key, br#"{"mail":1}"#)));
    assert_eq!(equal, 29);
    let moved = write(|context| rows(0, 20).try_for_each(|key| context.put("notes", &key, br#"{"mail":2}"#)));
    assert_eq!(moved, 28);
    let gone = write(|context| rows(10, 30).try_for_each(|key| context.delete("notes", &key)));
    assert_eq!(gone, 9);
    assert_eq!(run.step(change, Step::Abort), "done");
}

#[test]
fn reinstall_after_partial_purge_rebuilds_indexes() {
    let mut run = Run::at(Level(2));
    let indexes = [index("mail", "/mail", true)];
    let change = run.prepared((1, 1, &[]), &indexes);
    run.step(change, Step::Switch);
    run.step(change, Step::Finalize);
    for row in 0..=crate::limits::PURGE_ROWS_MAX {
        run.outcome("put", &format!(r#"k{row:05} {{"mail":{row}}}"#));
    }
    run.remove("notes", "");
    assert!(matches!(run.purge(), Decision::Done { .. }));
    assert_eq!(run.stored_indexes(), []);
    let change = run.prepared((2, 1, &[]), &indexes);
    while run.fill(1000) {}
    assert_eq!(run.step(change, Step::Switch), "done");
    assert_eq!(run.outcome("put", r#"new {"mail":0}"#), "applied ");
    run.check_indexes();
}

#[test]
fn out_of_sequence_backfill_is_rejected() {
    let mut run = Run::at(Level(2));
    run.switched(1, 1, &[]);
    run.put_rows(3, b"{}");
    run.prepared((2, 1, &[]), &[index("mail", "/mail", true)]);
    let first = next_fill(run.machine.catalog(), "notes", 1).unwrap();
    run.control(Body::FillIndex(first.clone()));
    let before = run.machine.digest().rows;
    assert!(matches!(
        run.control(Body::FillIndex(first.clone())),
        Decision::Refused { .. }
    ));
    let other = DropIndex {
        application: "notes".into(),
        index: first.index,
    };
    assert!(matches!(run.control(Body::DropIndex(other)), Decision::Refused { .. }));
    assert_eq!(run.machine.digest().rows, before);
}

#[test]
fn shape_change_maintains_old_and_new_index() {
    let mut run = Run::at(Level(2));
    let change = run.prepared((1, 1, &[]), &[index("owner", "/owner", false)]);
    run.step(change, Step::Switch);
    run.outcome("put", r#"a {"owner":"Ada"}"#);
    run.outcome("put", r#"b {"owner":"torn"}"#);
    let change = run.prepared((2, 2, &[1]), &[index("owner", "/holder", false)]);
    while run.fill(10) {}
    let pending = run.blocking_index(change);
    assert_eq!((pending.duplicates, pending.failed), (0, 1));
    assert_eq!(pending.first.unwrap().key, "b");
    // A write that the upcoming version cannot read still succeeds. Rewriting the row in a readable form clears the
    // blocker.
    assert!(run.outcome("put", r#"c {"owner":"torn"}"#).starts_with("applied"));
    assert_eq!(run.blocking_index(change).failed, 2);
    run.outcome("put", "c gone");
    run.outcome("put", r#"b {"owner":"Bob"}"#);
    assert_eq!(run.blocked_by(change), []);
    assert_eq!(run.step(change, Step::Switch), "done");
    assert_eq!(run.scanned("owner", r#"{"equals":"Ada"}"#), ["a"]);
    run.outcome("put", r#"c {"holder":"Cyd"}"#);
    assert_eq!((run.scanned("owner", "").len(), run.stored_indexes().len()), (3, 2));
    assert_eq!(run.step(change, Step::Revert), "done");
    assert_eq!(run.scanned("owner", r#"{"equals":"Cyd"}"#), ["c"]);
    assert_eq!(run.stored_indexes().len(), 1);
    // A second upgrade must backfill the index again.
    let change = run.prepared((3, 2, &[1]), &[index("owner", "/holder", false)]);
    assert_eq!(run.blocked_by(change).len(), 1);
}

#[test]
fn indexes_require_level_2() {
    let mut run = Run::new();
    let refused = run.plan_indexed(1, 1, &[], &[index("owner", "/owner", false)]);
    assert!(
        matches!(
            refused,
            Decision::Refused {
                code: "level_too_low",
                ..
            }
        ),
        "{refused:?}"
    );
}

#[test]
fn invalid_index_declarations_are_rejected() {
    let check = |indexes: &[TableIndex]| {
        crate::tables::model::indexes::check(indexes, &Run::manifest(1, 1, &[])).map_err(|error| error.reason)
    };
    let good = index("owner", "/owner", false);
    assert_eq!(check(std::slice::from_ref(&good)), Ok(()));
    let message = |indexes: &[TableIndex], what: &str| {
        let refused = check(indexes).expect_err(what);
        assert!(refused.contains(what), "{refused}");
    };
    message(&[good.clone(), good.clone()], "has the same name");
    message(&[index("Owner", "/owner", false)], "invalid name");
    message(&[index("owner", "owner", false)], "JSON pointer");
    message(
        &[TableIndex {
            table: "x".into(),
            ..good.clone()
        }],
        "not declared",
    );
    let fields = |count: usize| TableIndex {
        fields: vec!["/a".into(); count],
        ..good.clone()
    };
    assert_eq!(check(&[fields(crate::limits::INDEX_FIELDS_MAX)]), Ok(()));
    for count in [0, crate::limits::INDEX_FIELDS_MAX + 1] {
        message(&[fields(count)], &format!("{count} fields"));
    }
    let many = |count: usize| -> Vec<TableIndex> {
        (0..count)
            .map(|number| index(&format!("i{number}"), "/a", false))
            .collect()
    };
    assert_eq!(check(&many(crate::limits::INDEXES_OF_TABLE_MAX)), Ok(()));
    message(
        &many(crate::limits::INDEXES_OF_TABLE_MAX + 1),
        &format!("{} indexes", crate::limits::INDEXES_OF_TABLE_MAX),
    );
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn index_matches_rows_after_random_operations(
        steps in proptest::collection::vec((0_u8..6, 0_u8..5, 0_u8..4), 1..60),
        planned_at in 0_usize..60,
    ) {
        let mut run = Run::at(Level(2));
        run.switched(1, 1, &[]);
        let mut change = None;
        for (position, (key, value, act)) in steps.into_iter().enumerate() {
            if position == planned_at {
                change = Some(run.prepared((2, 1, &[]), &[index("v", "/v", true), index("w", "/w", false)]));
            }
            match act {
                0 => drop(run.outcome("put", &format!("k{key} gone"))),
                1 => drop(run.fill(2)),
                _ => drop(run.outcome("put", &format!(r#"k{key} {{"v":{value},"w":"{value}"}}"#))),
            }
        }
        while run.fill(3) {}
        run.check_indexes();
        if let Some(change) = change {
            let equal = run.stored_indexes().iter().any(|(_, index)| index.duplicates > 0);
            prop_assert_eq!(run.step(change, Step::Switch) == "done", !equal);
        }
    }
}

#[test]
fn changing_only_the_expiry_keeps_a_row_indexed() {
    let mut run = Run::at(Level(2));
    let change = run.prepared((1, 1, &[]), &[index("n", "/n", false)]);
    assert_eq!(run.step(change, Step::Switch), "done");
    run.outcome("put", r#"a {"n":1}"#);
    run.notes.act = Some(|context| context.put("/until/notes", b"a", b"90000"));
    run.outcome("put", "");
    assert_eq!(run.scanned("n", ""), [""; 0], "level 2 is frozen");
    super::level::enable(&mut run, Feature::HiddenExpiredRows);
    while run.fill(10) {}
    assert_eq!(run.scanned("n", ""), ["a"]);
    assert_eq!(run.outcome("put", ""), "applied ");
    assert_eq!(run.scanned("n", ""), ["a"]);
}
