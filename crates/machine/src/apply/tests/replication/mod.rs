//! Tests of verified migrations, in which one machine applies the pages of another.

mod bulk;
mod commands;
mod mapped;
mod pair;
mod positions;
mod reverse;
mod round_trip;
mod scope;
mod versions;

use proptest::prelude::*;

use super::migration_fixtures::{MockJq, from_version, install_notes, plan, planned, split, table, with_rules};
use super::*;
use crate::limits::{
    DOCUMENT_BYTES_MAX, EFFECTS_BYTES_MAX, ENTRY_BYTES_MAX, MIGRATION_PAGE_ROWS_MAX, MIGRATION_WORK_ROWS_MAX,
    SOURCE_PAGE_BYTES,
};
use crate::migration::model::journal::PageStatus;
use crate::migration::model::mapping::{Lookup, Mapping, TableMapping};
use crate::migration::model::replication::{Replicate, Replication, ReplicationOptions, ReplicationVerdict};
use crate::state::system::ORIGIN_TABLE;
use pair::{EXPIRES, Pair, act, cluster, rows, write};

fn origin_rows(run: &Run) -> Vec<usize> {
    let rows = run.rows.rows.iter().filter(|((table, _), _)| *table == ORIGIN_TABLE);
    rows.map(|(_, row)| row.document.len()).collect()
}

fn refusal(decision: Decision) -> &'static str {
    match decision {
        Decision::Refused { code, .. } => code,
        other => panic!("not refused: {other:?}"),
    }
}

/// Returns a pair whose source has these rows.
fn with_rows(rows: &[&str]) -> Pair {
    let mut pair = Pair::new();
    assert!(write(&mut pair.source, rows));
    pair
}

fn with_filter(pair: &mut Pair) {
    pair.mapping = with_rules(TableMapping {
        filter: "odd".into(),
        ..TableMapping::default()
    });
}

#[test]
fn copy_follows_writes_and_expiry_times() {
    let mut pair = with_rows(&["a 1", "b 2", "c 3", "d 4", "e 5"]);
    pair.start(true);
    pair.step();
    write(&mut pair.source, &["a gone", "b 6", "e 7", "f 8"]);
    pair.step();
    assert_eq!(pair.migration().tables[0].reached, None);
    pair.catch_up();
    act(&mut pair.source, |it| it.put(EXPIRES, b"c", b"900000"));
    pair.catch_up();
    pair.assert_mirrored(0);
    assert_eq!(pair.verified()[1], "c 3 @900000");
    assert_eq!(origin_rows(&pair.target), [17; 5], "one small record for each row");
    pair.target.machine.save(&mut pair.target.rows);
    assert_eq!(
        Machine::load(&pair.target.rows).unwrap().catalog(),
        pair.target.machine.catalog()
    );
}

#[test]
fn stale_and_malformed_pages_are_refused() {
    let mut pair = with_rows(&["a 1", "b 2", "c 3"]);
    pair.start(true);
    let (change, (request, page)) = (pair.change, pair.read_page().unwrap());
    let mut propose = |page| {
        let request = request.clone();
        pair.propose(Replicate::Page { change, request, page })
    };
    let (mut unsorted, mut short, mut foreign) = (page.clone(), page.clone(), page.clone());
    unsorted.tables[0].as_mut().unwrap().rows.reverse();
    short.tables.clear();
    foreign.cluster = ClusterId(99);
    for malformed in [unsorted, short, foreign] {
        assert_eq!(refusal(propose(malformed)), "migration_invalid");
    }
    assert!(matches!(propose(page.clone()), Decision::Done { .. }));
    assert_eq!(refusal(propose(page)), "no_filling");
}

#[test]
fn page_size_is_limited() {
    let mut pair = Pair::new();
    pair.options.page_size = MIGRATION_PAGE_ROWS_MAX as u64 + 1;
    assert_eq!(refusal(pair.plan(true)), "migration_invalid");
    pair.options.page_size -= 1;
    pair.start(true);
    assert_eq!(
        refusal(pair.plan(true)),
        "migration_invalid",
        "the table is already being filled"
    );
}

#[test]
fn concurrency_sets_the_number_of_scans() {
    for (concurrency, scans) in [(0, [true, false]), (2, [true, true])] {
        let mut pair = Pair::new();
        pair.tables.push(table("colors", "colors"));
        pair.options.concurrency = concurrency;
        pair.start(false);
        let tables = pair.read_page().unwrap().0.tables;
        assert_eq!([0, 1].map(|position| tables[position].scan_after.is_some()), scans);
    }
}

fn swap_values(context: &mut dyn Context) -> Result<(), Misuse> {
    let [first, last] = [b"a", b"z"].map(|key| context.get("notes", key).ok().flatten());
    if let Some((first, last)) = first.zip(last) {
        context.put("notes", b"a", &last)?;
        context.put("notes", b"z", &first)?;
    }
    Ok(())
}

#[test]
fn unique_values_can_be_swapped() {
    let mut pair = with_rows(&[r#"a {"n":1}"#, "b 0", "c 0", r#"z {"n":2}"#]);
    pair.migrate(true);
    act(&mut pair.source, swap_values);
    pair.catch_up();
    pair.assert_mirrored(0);
    // In a rerun, the two rows are in different pages.
    pair.target.step(pair.change, Step::Abort);
    act(&mut pair.source, swap_values);
    pair.migrate(false);
    pair.assert_mirrored(0);
}

#[test]
fn real_duplicate_blocks_until_resolved() {
    let mut pair = with_rows(&[r#"a {"n":1}"#, r#"b {"n":2}"#]);
    write(&mut pair.target, &[r#"own {"n":1}"#]);
    pair.migrate(true);
    assert_eq!((pair.stuck(), pair.migration().tables[0].reached), (Some("a"), None));
    pair.resume(true);
    assert_eq!(pair.verified(), [r#"b {"n":2}"#, r#"own {"n":1}"#]);
    assert_eq!(pair.state().sources[0].skipped, 1);

    let before = rows(&pair.target, "notes");
    write(&mut pair.source, &["a gone", r#"b {"n":1}"#, "c 3"]);
    pair.catch_up();
    assert_eq!((pair.stuck(), rows(&pair.target, "notes")), (Some("b"), before));
    write(&mut pair.source, &[r#"b {"n":5}"#]);
    pair.resume(false);
    assert_eq!(pair.verified(), [r#"b {"n":5}"#, "c 3", r#"own {"n":1}"#]);
    let source = &pair.state().sources[0];
    assert_eq!((source.skipped, source.retried), (0, 1));
}

/// Returns a pair whose source has written an entry that spans several pages.
fn with_large_entry() -> Pair {
    let mut pair = Pair::new();
    pair.migrate(true);
    // Each of the two commands is within the size limit, but together they exceed it.
    pair.source.notes.act = Some(|context| {
        let first = u8::from(context.get("notes", &[0, 0])?.is_some());
        (0..9).try_for_each(|last| context.put("notes", &[first, last], &vec![b'x'; EFFECTS_BYTES_MAX / 16]))
    });
    assert!(write(&mut pair.source, &["", ""]));
    pair
}

#[test]
fn stopping_discards_staged_chunks() {
    let mut pair = with_large_entry();
    pair.step();
    pair.step();
    assert_eq!(origin_rows(&pair.target).len(), 2);
    pair.target.step(pair.change, Step::Abort);
    assert_eq!((origin_rows(&pair.target).len(), pair.state().staged), (0, None));
}

#[test]
fn large_source_entry_is_atomic() {
    let mut pair = with_large_entry();
    while pair.step().is_some() && pair.state().staged.is_some() {
        assert!(rows(&pair.target, "notes").is_empty());
    }
    assert_eq!((pair.verified().len(), origin_rows(&pair.target).len()), (18, 18));
}

#[test]
fn rerun_deletes_only_unchanged_copies() {
    let mut pair = with_rows(&["a 1", "b 2", "c 3", "d 4"]);
    pair.migrate(false);
    write(&mut pair.source, &["a gone", "b gone", "c 5"]);
    write(&mut pair.target, &["b changed", "own 6", "d gone"]);
    pair.migrate(false);
    assert_eq!(pair.verified(), ["b changed", "c 5", "d 4", "own 6"]);
    assert_eq!(pair.state().targets["notes"].target_only.rows, 2);
    assert_eq!(
        pair.target.machine.catalog().changes[&pair.change].stage,
        Stage::Finalized
    );
}

#[test]
fn vanished_table_is_emptied_in_bounded_entries() {
    let mut pair = Pair::new();
    (pair.tables, pair.page_rows) = (vec![table("colors", "colors")], 4000);
    act(&mut pair.source, |it| {
        (0..=MIGRATION_WORK_ROWS_MAX).try_for_each(|key| it.put("colors", &key.to_be_bytes(), b"1"))
    });
    pair.migrate(false);
    pair.source = Run::of(ClusterId(7), Level(3));
    pair.source.switched(1, 1, &[]);
    pair.start(false);
    pair.step();
    assert_eq!(rows(&pair.target, "colors").len(), 1);
    pair.catch_up();
    pair.verified();
    assert_eq!(
        (rows(&pair.target, "colors").len(), origin_rows(&pair.target).len()),
        (0, 0)
    );
}

#[test]
fn local_rows_are_adopted_or_protected() {
    let mut pair = with_rows(&["a same", "b theirs", "c theirs"]);
    write(&mut pair.target, &["a same", "b ours", "c ours"]);
    pair.migrate(true);
    assert_eq!(pair.stuck(), Some("b"));
    pair.resume(true);
    assert_eq!(pair.stuck(), Some("c"));
    pair.resume(true);
    assert_eq!(pair.verified(), ["a same", "b ours", "c ours"]);
    assert_eq!(pair.state().targets["notes"].target_only.rows, 2);
    pair.resynchronize(false, false);
    pair.catch_up();
    assert_eq!(pair.verified().len(), 3, "the rows stay skipped");
    pair.resynchronize(true, false);
    write(&mut pair.source, &["a gone"]);
    pair.catch_up();
    pair.assert_mirrored(2);
}

#[test]
fn trimmed_journal_causes_a_resynchronization() {
    let mut pair = with_rows(&["a 1", "b 2"]);
    pair.migrate(true);
    write(&mut pair.source, &["a gone", "c 3"]);
    pair.trim_journal();
    pair.catch_up();
    pair.assert_mirrored(1);
}

#[test]
fn lost_change_is_detected_and_repaired() {
    let mut pair = with_rows(&["a 1"]);
    pair.migrate(true);
    write(&mut pair.source, &["a 2"]);
    let (change, (request, mut page)) = (pair.change, pair.read_page().unwrap());
    page.changes.clear();
    pair.propose(Replicate::Page { change, request, page });
    assert_eq!(pair.state().verdict, ReplicationVerdict::Pending);
    pair.catch_up();
    pair.assert_mirrored(1);
}

#[test]
fn difference_at_the_fence_is_reported() {
    let mut pair = with_rows(&["a 1"]);
    pair.migrate(true);
    write(&mut pair.source, &["a 2"]);
    let (change, (request, mut page)) = (pair.change, pair.read_page().unwrap());
    (page.is_current, page.changes) = (false, Vec::new());
    pair.propose(Replicate::Page { change, request, page });
    let (index, tables) = (pair.fence().1, vec!["notes".to_owned()]);
    assert_eq!(pair.state().verdict, ReplicationVerdict::Different { index, tables });
}

#[test]
fn local_writes_are_accounted_for() {
    let mut pair = with_rows(&["a 1", "b 2"]);
    act(&mut pair.source, |it| it.put(EXPIRES, b"a", b"5000"));
    pair.migrate(true);
    write(&mut pair.target, &["own 1", "other 2"]);
    write(&mut pair.target, &["own 3", "other gone"]);
    // The target's clock is ahead, so the row expires there first.
    pair.target.time = 6000;
    pair.target.control(Body::RunTimers(RunTimers { due: TimeMs(5000) }));
    assert_eq!(pair.verified(), ["b 2", "own 3"]);
    act(&mut pair.source, |it| it.put(EXPIRES, b"a", b"5500"));
    pair.catch_up();
    assert_eq!((pair.verified().len(), pair.state().resynchronizations), (3, 0));

    write(&mut pair.target, &["b changed"]);
    pair.catch_up();
    assert_eq!(
        (pair.stuck(), &pair.state().verdict),
        (Some("b"), &ReplicationVerdict::Pending)
    );
}

#[test]
fn upgrade_of_the_target_maps_rows_again() {
    let mut pair = with_rows(&["a 1", "b 2"]);
    pair.migrate(true);
    install_notes(&mut pair.target, Run::manifest(2, 2, &[1]), Vec::new());
    while let Some(batch) = next_batch(pair.target.machine.catalog(), "notes", 1) {
        pair.target.control(Body::ConvertRows(batch));
    }
    assert_eq!(pair.verified(), ["a 2/1", "b 2/2"]);
    write(&mut pair.source, &["a 3"]);
    pair.catch_up();
    assert_eq!(pair.verified(), ["a 2/3", "b 2/2"]);
    assert_eq!(pair.state().resynchronizations, 1);
}

#[test]
fn page_always_fits_in_an_entry() {
    let mut pair = Pair::new();
    pair.migrate(true);
    act(&mut pair.source, |it| {
        it.put("notes", b"a", &vec![b'x'; DOCUMENT_BYTES_MAX])
    });
    let (mut request, _) = pair.read_page().unwrap();
    for (copies, status) in [(3, PageStatus::Continuous), (4, PageStatus::Gap)] {
        request.tables = vec![request.tables[0].clone(); copies];
        let page = pair.respond(&request);
        assert!(
            page.status == status && page.to_bytes().len() < ENTRY_BYTES_MAX,
            "{copies}"
        );
    }
}

#[test]
fn replaced_source_needs_confirmation() {
    let mut pair = with_rows(&["a 1", "b 2"]);
    pair.migrate(false);
    pair.source = cluster(17, 1, Vec::new());
    write(&mut pair.source, &["a 1"]);
    assert_eq!(refusal(pair.plan(false)), "migration_invalid");
    pair.options.accept_restored_source = true;
    pair.migrate(false);
    pair.assert_mirrored(0);
}

#[test]
fn recovered_source_blocks_until_confirmed() {
    let mut pair = with_rows(&["a 1"]);
    pair.migrate(true);
    let propose = |pair: &mut Pair| {
        let (change, (request, mut page)) = (pair.change, pair.read_page().unwrap());
        page.next.history += 1;
        pair.propose(Replicate::Page { change, request, page })
    };
    assert_eq!(refusal(propose(&mut pair)), "migration_invalid");
    pair.resynchronize(false, true);
    assert!(matches!(propose(&mut pair), Decision::Done { .. }));
    pair.assert_mirrored(1);
    assert_eq!(
        refusal(pair.step().unwrap()),
        "migration_invalid",
        "the confirmation applies once"
    );
}

#[test]
fn predecessor_is_refused_without_overwrite() {
    let mut pair = with_rows(&["a 1"]);
    pair.migrate(true);
    pair.switch();
    std::mem::swap(&mut pair.source, &mut pair.target);
    pair.since = None;
    for follow in [false, true] {
        assert_eq!(refusal(pair.plan(follow)), "migration_invalid");
    }
    pair.options.overwrite = true;
    pair.start(false);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn random_history_converges(steps in prop::collection::vec((0..12_u8, 0..5_usize, 0..6_u8), 1..50)) {
        let mut pair = Pair::new();
        pair.start(true);
        let mut has_gap = false;
        for (action, key, value) in steps {
            let key = ["a", "b", "c", "d", "z"][key];
            match action {
                0..=2 => drop(write(&mut pair.source, &[format!(r#"{key} {{"n":{value}}}"#)])),
                3 => drop(write(&mut pair.source, &[format!("{key} gone")])),
                4 => act(&mut pair.source, swap_values),
                5 => drop(write(&mut pair.target, &[format!("{key}-own {value}")])),
                6 => {
                    pair.target.step(pair.change, Step::Abort);
                    pair.start(true);
                    has_gap = false;
                }
                7 => {
                    pair.trim_journal();
                    has_gap = true;
                }
                _ => drop(pair.step()),
            }
        }
        pair.catch_up();
        let (own, copied): (Vec<_>, Vec<_>) = pair.verified().into_iter().partition(|row| row.contains("-own"));
        prop_assert_eq!(copied, rows(&pair.source, "notes"));
        prop_assert_eq!(pair.state().targets["notes"].target_only.rows, own.len() as u64);
        prop_assert!(has_gap || pair.state().resynchronizations == 0);
    }
}
