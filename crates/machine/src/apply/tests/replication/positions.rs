//! Tests of trimming a journal to the positions of its readers.

use std::collections::BTreeMap;

use super::*;
use crate::migration::model::journal::{ControlJournal, JournalCursor, JournalStep, journal_of};

fn position(pair: &Pair) -> Option<JournalCursor> {
    let source = pair.source.machine.catalog().cluster.id;
    pair.target.machine.catalog().journal_positions(source).remove("notes")
}

/// Returns the trim that the source's leader proposes if the target reports `cursor`, and no other cluster reports.
fn starts(pair: &Pair, cursor: Option<JournalCursor>) -> BTreeMap<String, Offset> {
    let (catalog, target) = (pair.source.machine.catalog(), pair.target.machine.catalog().cluster.id);
    catalog.needed_journal_starts(|cluster, _| cursor.filter(|_| cluster == target))
}

/// Returns a pair whose target has applied one change from the journal.
fn following() -> Pair {
    let mut pair = Pair::new();
    pair.migrate(true);
    assert!(write(&mut pair.source, &["a 1"]));
    pair.catch_up();
    pair
}

#[test]
fn trim_retains_unapplied_changes() {
    let mut pair = following();
    assert!(write(&mut pair.source, &["b 2"]));
    let starts = starts(&pair, position(&pair));
    assert_eq!(starts, BTreeMap::from([(journal_of("notes"), Offset(1))]));
    pair.source.control(Body::TrimStreams(TrimStreams { starts }));
    pair.catch_up();
    pair.assert_mirrored(0);
}

#[test]
fn reader_without_valid_position_prevents_trim() {
    let mut pair = following();
    let cursor = position(&pair).unwrap();
    let (history, since) = (cursor.history.wrapping_add(1), cursor.since.next());
    for stale in [JournalCursor { history, ..cursor }, JournalCursor { since, ..cursor }] {
        assert!(starts(&pair, Some(stale)).is_empty());
    }
    let (application, step) = ("notes".into(), JournalStep::AddReader { cluster: ClusterId(9) });
    pair.source
        .control(Body::ControlJournal(ControlJournal { application, step }));
    assert!(starts(&pair, Some(cursor)).is_empty());
}

#[test]
fn reverse_migration_without_rescan_retains_journal() {
    for can_rescan in [true, false] {
        let mut pair = following();
        pair.options.mirrors_source = can_rescan;
        pair.switch_and_reverse();
        assert!(write(&mut pair.source, &["b 2"]));
        pair.catch_up();
        assert_eq!(starts(&pair, position(&pair)).len(), usize::from(can_rescan));
    }
}
