//! Tests of scan pagination.

use super::*;

#[test]
fn truncated_page_reports_more_rows() {
    let mut run = Run::new();
    run.switched(1, 1, &[]);
    let change = run.switched(2, 2, &[1]);
    let id = run.machine.catalog().applications["notes"].tables["notes"];
    assert_eq!(run.step(change, Step::Revert), "done");
    let mut fill = |rows: usize, bytes: usize| {
        run.rows.rows.clear();
        for key in 0..rows {
            let document = Bytes::from(format!("2/{}", "x".repeat(bytes - 2)));
            let shape = Shape(2);
            run.rows
                .put(id, format!("{key:05}").as_bytes(), Row { shape, document });
        }
        let mut pages = [false, true].map(|reverse| {
            let read = Read::Scan {
                application: "notes".into(),
                table: "notes".into(),
                start: Bytes::new(),
                end: None,
                limit: crate::limits::SCAN_ROWS_MAX,
                reverse,
            };
            let (mut applications, mut converter) = (Notes::default(), Notes::default());
            match run.machine.read(&read, &run.rows, &mut applications, &mut converter) {
                Ok(ReadValue::Pairs { pairs, more }) => (pairs.len(), more),
                other => panic!("no page: {other:?}"),
            }
        });
        pages.sort_unstable();
        pages
    };
    assert_eq!(fill(10, 10), [(10, false); 2]);
    assert_eq!(fill(crate::limits::SCAN_ROWS_MAX, 2), [(10_000, false); 2]);
    assert_eq!(fill(crate::limits::SCAN_ROWS_MAX + 1, 2), [(10_000, true); 2]);
    // The stored rows reach the byte limit, although they are smaller after conversion to shape 1. The page must still
    // report more rows.
    assert_eq!(fill(5, crate::limits::DOCUMENT_BYTES_MAX), [(4, true); 2]);
}

#[test]
fn pages_are_prefixes_despite_own_writes() {
    let mut run = Run::with_notes_at(LEVEL_MAX, &[("a", "1"), ("c", "1"), ("e", "1"), ("g", "1"), ("i", "1")]);
    run.notes.act = Some(|context| {
        for key in [b"b", b"d", b"e", b"f", b"h"] {
            context.put("notes", key, b"2")?;
        }
        context.delete("notes", b"a")?;
        context.delete("notes", b"g")?;
        for reverse in [false, true] {
            let all = context.scan("notes", b"", None, 100, reverse)?;
            for limit in 1..=7 {
                assert_eq!(context.scan("notes", b"", None, limit, reverse)?, all[..limit]);
            }
        }
        Ok(())
    });
    assert_eq!(run.outcome("put", "a b"), "applied ");
}

#[test]
fn bounded_scan_skips_no_later_rows() {
    for (level, outcome) in [(3, "failed fuel_exhausted"), (4, "applied ")] {
        let mut run = Run::with_notes_at(Level(level), &[]);
        run.notes.act = Some(|context| {
            context.put("notes", b"z", &vec![b'x'; 256 << 10])?;
            context.put("/until/notes", b"z", b"5000")
        });
        assert_eq!(run.outcome("put", ""), "applied ");
        run.time = 5000;
        // Below level 4, each scan reads past the command's own rows, and is charged for the expired row.
        run.notes.act = Some(|context| {
            for key in [b"a", b"b", b"c"] {
                context.put("notes", key, b"1")?;
            }
            (0..300).try_for_each(|_| context.scan("notes", b"", None, 1, false).map(drop))
        });
        assert_eq!(run.outcome("put", ""), outcome);
    }
}
