//! Tests of the background conversion of rows to the current shape.

use super::*;
use crate::state::system::ARCHIVE_TABLE;

impl Run {
    /// Creates `rows` rows in shape 1, and finalizes version 2, which uses shape 2.
    fn finalized(rows: u32) -> Run {
        let mut run = Run::new();
        run.switched(1, 1, &[]);
        for row in 0..rows {
            run.outcome("put", &format!("k{row} {row}"));
        }
        let change = run.switched(2, 2, &[1]);
        assert_eq!(run.batch(2), None, "there is a way back");
        assert_eq!(run.step(change, Step::Finalize), "done");
        run
    }

    /// Proposes the next batch, if one is due.
    fn batch(&mut self, rows: u64) -> Option<Decision> {
        let batch = next_batch(self.machine.catalog(), "notes", rows)?;
        Some(self.control(Body::ConvertRows(batch)))
    }

    fn conversion(&self) -> &Conversion {
        &self.machine.catalog().conversions["notes"]["notes"]
    }

    fn shapes(&self) -> Vec<u16> {
        let id = self.machine.catalog().applications["notes"].tables["notes"];
        let rows = self.rows.rows.iter().filter(|((table, _), _)| *table == id);
        rows.map(|(_, row)| row.shape.0).collect()
    }

    /// Inserts rows in shape 1 directly into the state.
    pub(super) fn put_rows(&mut self, count: usize, document: &[u8]) {
        let id = self.machine.catalog().applications["notes"].tables["notes"];
        for row in 0..count {
            let row_key = format!("{row:05}");
            let document = Bytes::copy_from_slice(document);
            let shape = Shape(1);
            self.rows.put(id, row_key.as_bytes(), Row { shape, document });
        }
    }

    /// Recomputes the row digest from scratch, for comparison with the incremental digest.
    pub(super) fn summed(&self) -> u128 {
        let mut digest = StateDigest::default();
        let reserved = [
            crate::calls::model::rows::CALL_TABLE,
            crate::state::system::ReservedTable::RequestKeys.id(),
            crate::tables::model::timers::TIMER_TABLE,
            crate::state::system::ORIGIN_TABLE,
            crate::state::system::KAFKA_TABLE,
        ];
        let is_digested = |table| table >= ARCHIVE_TABLE || reserved.contains(&table);
        for ((table, key), row) in self.rows.rows.iter().filter(|((table, _), _)| is_digested(*table)) {
            digest.add(RowHash::of(*table, key, row));
        }
        digest.rows
    }
}

#[test]
fn conversion_runs_in_batches_skipping_current_rows() {
    let mut run = Run::finalized(5);
    assert_eq!(run.shapes(), [1, 1, 1, 1, 1]);
    assert!(run.batch(2).is_some());
    assert_eq!(run.shapes(), [2, 2, 1, 1, 1]);
    run.outcome("put", "k3 new");
    assert!(run.batch(2).is_some());
    assert_eq!(run.shapes(), [2, 2, 2, 2, 1]);
    assert_eq!(run.conversion().done, None);
    assert!(run.batch(2).is_some());
    let Conversion {
        examined: scanned,
        converted,
        failed,
        done,
        ..
    } = run.conversion().clone();
    assert_eq!((scanned, converted, failed, done), (5, 4, 0, Some(run.machine.time())));
    assert_eq!(run.stored("k4"), "2/4 in shape 2");
    assert_eq!(run.machine.digest().rows, run.summed());
    assert_eq!(run.batch(2), None);
    let catalog = run.machine.catalog();
    assert_eq!(Catalog::from_bytes(&catalog.to_bytes()).as_ref(), Ok(&**catalog));
}

#[test]
fn out_of_sequence_batch_is_rejected() {
    let mut run = Run::finalized(3);
    let first = next_batch(run.machine.catalog(), "notes", 1).unwrap();
    run.control(Body::ConvertRows(first.clone()));
    let before = run.machine.digest().rows;
    let refused = |decision| {
        matches!(
            decision,
            Decision::Refused {
                code: "no_conversion",
                ..
            }
        )
    };
    assert!(
        refused(run.control(Body::ConvertRows(first))),
        "a stale entry from an earlier leader"
    );
    let mut other = next_batch(run.machine.catalog(), "notes", 1).unwrap();
    other.to = Shape(1);
    assert!(refused(run.control(Body::ConvertRows(other.clone()))));
    other.application = "nobody".into();
    assert!(refused(run.control(Body::ConvertRows(other))));
    assert_eq!((run.machine.digest().rows, run.shapes()), (before, vec![2, 1, 1]));
}

#[test]
fn batch_is_limited_in_rows_and_bytes() {
    let mut run = Run::finalized(0);
    run.put_rows(crate::limits::CONVERT_ROWS_MAX + 1, b"x");
    run.batch(u64::MAX);
    assert_eq!(run.conversion().examined, crate::limits::CONVERT_ROWS_MAX as u64);
    run.batch(u64::MAX);
    assert_eq!(run.conversion().done, Some(run.machine.time()));

    let mut run = Run::finalized(0);
    run.put_rows(9, &vec![b'x'; crate::limits::CONVERT_BYTES_MAX / 4]);
    run.batch(u64::MAX);
    assert_eq!(run.conversion().examined, 4);
}

#[test]
fn unconvertible_row_is_reported_and_unchanged() {
    let mut run = Run::new();
    run.switched(1, 1, &[]);
    for row in 0..crate::limits::CONVERSION_SAMPLES_MAX + 2 {
        run.outcome("put", &format!("k{row:02} one"));
    }
    // Version 4 cannot read shape 1.
    let change = run.switched(4, 2, &[1]);
    run.step(change, Step::Finalize);
    assert!(run.batch(100).is_some());
    let conversion = run.conversion();
    assert_eq!(conversion.failed, crate::limits::CONVERSION_SAMPLES_MAX as u64 + 2);
    assert_eq!(conversion.samples.len(), crate::limits::CONVERSION_SAMPLES_MAX);
    assert_eq!(conversion.samples[0].key, Bytes::from_static(b"k00"));
    assert!(
        conversion.samples[0].reason.contains("version 4 trapped"),
        "{conversion:?}"
    );
    assert_eq!(run.shapes().iter().max(), Some(&1));
    assert_eq!(run.machine.digest().rows, run.summed());
}

#[test]
fn conversion_pauses_throttles_and_restarts_after_revert() {
    let mut run = Run::finalized(4);
    let control = |run: &mut Run, paused, rate| {
        let application = "notes".into();
        run.control(Body::ControlConversion(ControlConversion {
            application,
            paused,
            rate,
        }))
    };
    assert_eq!(run.conversion().rate, crate::limits::CONVERSION_RATE_DEFAULT);
    run.batch(1);
    assert!(!matches!(
        control(&mut run, Some(true), Some(7)),
        Decision::Refused { .. }
    ));
    assert_eq!((run.batch(1), run.conversion().rate), (None, 7));
    for rate in [0, crate::limits::CONVERSION_RATE_MAX + 1] {
        assert_rejected(&control(&mut run, None, Some(rate)), "no_conversion", "rate");
    }
    assert!(!matches!(
        control(&mut run, Some(false), None),
        Decision::Refused { .. }
    ));
    assert!(run.batch(1).is_some());
    // Conversion is suspended while version 5 can be reverted. It then restarts, and finds the rows that version 5
    // wrote before the cursor.
    let change = run.switched(5, 1, &[2]);
    run.outcome("put", "k0 behind");
    assert_eq!(run.shapes(), [1, 2, 1, 1]);
    assert_eq!(run.batch(1), None);
    assert_eq!(run.step(change, Step::Revert), "done");
    assert_eq!((run.conversion().examined, run.conversion().rate), (0, 7));
    while run.batch(3).is_some() {}
    assert_eq!(run.shapes(), [2, 2, 2, 2]);
    assert_eq!(run.stored("k0"), "2/behind in shape 2");
    assert_rejected(&control(&mut Run::new(), None, None), "no_conversion", "notes");
}

#[test]
fn conversion_runs_after_revert_and_reinstall() {
    let mut run = Run::new();
    run.switched(1, 1, &[]);
    run.outcome("put", "a one");
    let change = run.switched(2, 2, &[1]);
    run.outcome("put", "b two");
    assert_eq!(run.shapes(), [1, 2]);
    assert_eq!(run.step(change, Step::Revert), "done");
    while run.batch(10).is_some() {}
    assert_eq!(run.shapes(), [1, 1]);
    assert_eq!(run.stored("b"), "two in shape 1");

    run.control(Body::RemoveApplication(RemoveApplication {
        application: "notes".into(),
        reason: String::new(),
    }));
    assert_eq!(run.batch(10), None);
    run.switched(5, 2, &[1]);
    while run.batch(10).is_some() {}
    assert_eq!(run.shapes(), [2, 2]);
    assert_eq!(run.machine.digest().rows, run.summed());
}

#[test]
fn batch_limit_counts_converted_size() {
    let mut run = Run::finalized(3);
    let batch = next_batch(run.machine.catalog(), "notes", 100).unwrap();
    let bytes = Entry {
        time: TimeMs(run.time),
        body: Body::ConvertRows(batch),
    }
    .to_bytes();
    let index = run.machine.applied().next();
    let mut converter = Notes {
        grown_bytes: Some(crate::limits::CONVERT_BYTES_MAX / 2),
        ..Notes::default()
    };
    let mut world = World {
        txn: &mut run.rows,
        applications: &mut run.notes,
        converter: &mut converter,
        rehearser: None,
        level_max: crate::LEVEL_MAX,
    };
    run.machine.apply(index, &bytes, &mut world).unwrap();
    assert_eq!(
        (run.conversion().examined, run.conversion().done, run.shapes()),
        (2, None, vec![2, 2, 1])
    );
}
