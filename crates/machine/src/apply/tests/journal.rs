//! Tests of journals and table digests.

use super::*;
use crate::migration::model::journal::{
    ControlJournal, JournalPosition, JournalStep, PageRequest, PageStatus, RequestedTable, RowsDigest, SourcePage,
    journal_of,
};

const READER: ClusterId = ClusterId(9);

fn control(run: &mut Run, step: JournalStep) -> Decision {
    let application = "notes".into();
    run.control(Body::ControlJournal(ControlJournal { application, step }))
}

fn journaled() -> Run {
    let mut run = Run::at(Level(3));
    run.switched(1, 1, &[]);
    control(&mut run, JournalStep::AddReader { cluster: READER });
    run
}

fn act(run: &mut Run, act: Act) {
    run.notes.act = Some(act);
    assert_eq!(run.outcome("put", ""), "applied ");
    run.notes.act = None;
}

fn page(run: &Run, from: JournalPosition, scan_after: Option<&str>) -> SourcePage {
    let table = RequestedTable {
        name: "notes".into(),
        shape_max: None,
        scan_after: scan_after.map(|key| key.to_owned().into()),
    };
    let request = PageRequest {
        reader: READER,
        from,
        tables: vec![table],
        rows_max: u64::MAX,
    };
    let pending = run.machine.source_page("notes", &request, &run.rows).unwrap();
    let (stream, offsets) = pending.events_needed();
    let events = run.rows.events.iter().filter(|(name, _)| *name == stream);
    let events = events.map(|(_, event)| event.clone());
    let events: Vec<Event> = events.filter(|event| offsets.contains(&event.offset)).collect();
    pending.finish(Some(&events), &mut Notes::default()).unwrap()
}

fn end(run: &Run) -> JournalPosition {
    after(&page(run, JournalPosition::End, None))
}

fn after(page: &SourcePage) -> JournalPosition {
    JournalPosition::After { cursor: page.next }
}

/// Asserts that the incremental digest equals the digest of a scan.
#[track_caller]
fn assert_digest_matches_rows(run: &Run) {
    let table = page(run, JournalPosition::End, Some("")).tables.remove(0).unwrap();
    assert!(table.is_scanned);
    let mut scanned = RowsDigest::default();
    table
        .rows
        .iter()
        .for_each(|(_, row)| scanned.replace(None, Some(row.hash)));
    assert_eq!(table.digest, Some(scanned));
}

#[test]
fn expiry_change_alone_is_recorded() {
    let mut run = journaled();
    run.switch_feed("notes", true);
    let start = end(&run);
    run.outcome("put", "a one");
    act(&mut run, |context| context.put("/until/notes", b"a", b"90000"));
    act(&mut run, |context| context.put("/until/notes", b"a", b"90000"));
    act(&mut run, |context| context.put("/until/notes", b"missing", b"90000"));
    assert_digest_matches_rows(&run);
    act(&mut run, |context| context.delete("/until/notes", b"a"));
    assert_digest_matches_rows(&run);

    let expected = [None, Some(TimeMs(90_000)), None];
    let changes = page(&run, start, None).changes.into_iter();
    let journaled: Vec<_> = changes.map(|change| change.after.unwrap().image.expires_at).collect();
    assert_eq!(journaled, expected);
    let feed = run
        .rows
        .events
        .iter()
        .filter(|(name, _)| *name == feed_of("notes", "notes"));
    let feed = feed.map(|(_, event)| RowChange::from_bytes(&event.value).unwrap());
    let feed: Vec<_> = feed
        .map(|change| (change.document.unwrap(), change.expires_at.unwrap()))
        .collect();
    assert_eq!(feed, expected.map(|at| (Bytes::from("one"), at)));
}

#[test]
fn backfill_tolerates_concurrent_writes() {
    let mut run = Run::at(Level(3));
    run.switched(1, 1, &[]);
    act(&mut run, |context| {
        let mut rows = 0..crate::limits::DIGEST_BACKFILL_ROWS_MAX + 10;
        rows.try_for_each(|row| context.put("notes", format!("{row:05}").as_bytes(), b"old"))
    });
    control(&mut run, JournalStep::AddReader { cluster: READER });
    for round in ["one", "two"] {
        assert!(run.machine.catalog().journals["notes"].needs_backfill);
        assert_eq!(
            page(&run, JournalPosition::End, None).tables[0]
                .as_ref()
                .unwrap()
                .digest,
            None
        );
        run.outcome("put", &format!("00001 {round}"));
        run.outcome("put", &format!("z {round}"));
        run.machine.save(&mut run.rows);
        run.machine = Machine::load(&run.rows).unwrap();
        control(&mut run, JournalStep::Backfill);
    }
    assert!(!run.machine.catalog().journals["notes"].needs_backfill);
    run.outcome("put", "00002 gone");
    assert_digest_matches_rows(&run);
}

#[test]
fn large_entry_spans_pages_without_rows() {
    let mut run = journaled();
    let start = end(&run);
    act(&mut run, |context| {
        let document = vec![b'x'; crate::limits::SOURCE_PAGE_BYTES / 2];
        [b"a", b"b", b"c"]
            .iter()
            .try_for_each(|key| context.put("notes", *key, &document))
    });
    let first = page(&run, start, Some(""));
    assert_eq!((first.changes.len(), first.is_current), (2, false));
    assert_eq!(first.partial_entry, Some(run.machine.applied()));
    let scan = first.tables[0].as_ref().unwrap();
    assert!(scan.rows.is_empty() && !scan.is_scanned);

    let second = page(&run, after(&first), Some("b"));
    assert_eq!((second.changes.len(), second.is_current), (1, true));
    assert_eq!(second.partial_entry, None);
    let scan = second.tables[0].as_ref().unwrap();
    assert_eq!((scan.rows.len(), scan.is_scanned), (1, true));
}

#[test]
fn lost_changes_are_reported_as_a_gap() {
    let mut run = journaled();
    let start = end(&run);
    run.outcome("put", "a one");
    let starts = [(journal_of("notes"), Offset(1))].into();
    run.control(Body::TrimStreams(TrimStreams { starts }));
    assert_eq!(page(&run, start, Some("")).status, PageStatus::Gap);

    let start = end(&run);
    control(&mut run, JournalStep::RemoveReader { cluster: READER });
    assert!(run.machine.catalog().journals.is_empty());
    assert_eq!(page(&run, start, None).status, PageStatus::UnknownReader);
    run.outcome("put", "a two");
    control(&mut run, JournalStep::AddReader { cluster: READER });
    assert_eq!(page(&run, start, None).status, PageStatus::Gap);
}

#[test]
fn pages_include_restored_values() {
    let mut run = Run::at(Level(4));
    run.switched(1, 1, &[]);
    run.outcome("put", "a one");
    run.outcome("put", "b two");
    control(&mut run, JournalStep::AddReader { cluster: READER });
    control(&mut run, JournalStep::Backfill);
    let change = run.switched(9, 2, &[1]);
    let start = end(&run);
    run.outcome("put", "a one");
    run.outcome("put", "b two");
    assert_eq!(run.step(change, Step::Revert), "done");
    assert_eq!(run.stored("a"), "2/one in shape 2");
    // This deletes the remainder that the earlier change of the row needs.
    assert_eq!(run.outcome("put", "b gone"), "applied two");

    let sent = page(&run, start, Some(""));
    let changes = sent.changes.into_iter();
    let documents: Vec<_> = changes.map(|it| it.after.map(|row| row.image.document)).collect();
    assert_eq!(documents, [Some(Bytes::from("one")), Some(Bytes::from("two")), None]);
    assert_eq!(sent.tables[0].as_ref().unwrap().rows[0].1.image.document, "one");
    assert_digest_matches_rows(&run);
}
