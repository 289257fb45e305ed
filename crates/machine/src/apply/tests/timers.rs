//! Tests of timers and row expiry.

use super::*;
use crate::limits;
use crate::tables::model::timers::TIMER_TABLE;

impl Run {
    fn with_timers(act: Act) -> Run {
        let mut run = Run::at(Level(2));
        run.switched(1, 1, &[]);
        run.notes.act = Some(act);
        assert_eq!(run.outcome("put", ""), "applied ");
        run.notes.act = None;
        run
    }

    /// Runs the timers that are due at `time`, and returns their payloads.
    pub(super) fn run_timers(&mut self, time: u64) -> Vec<String> {
        self.time = time;
        let due = TimeMs(time);
        assert!(matches!(
            self.control(Body::RunTimers(RunTimers { due })),
            Decision::Done { .. }
        ));
        let ran = self.machine.commands_run().iter();
        ran.map(|(request, _)| String::from_utf8_lossy(&request.payload).into_owned())
            .collect()
    }

    fn timer_rows(&self) -> usize {
        self.rows.rows.keys().filter(|(id, _)| *id == TIMER_TABLE).count()
    }
}

#[test]
fn due_timers_run_once_in_order() {
    let mut run = Run::with_timers(|context| {
        context.put(
            TIMERS,
            b"late",
            br#"{"at_ms":9000,"command":"put","payload":"a three"}"#,
        )?;
        context.put(
            TIMERS,
            b"soon",
            br#"{"at_ms":8000,"command":"put","version":1,"payload":"a one"}"#,
        )?;
        context.put(TIMERS, b"also", br#"{"at_ms":8000,"command":"put","payload":"a two"}"#)?;
        context.put(TIMERS, b"soon", br#"{"at_ms":8500,"command":"put","payload":"a one"}"#)?;
        context.put(TIMERS, b"never", br#"{"at_ms":1,"command":"put","payload":"x never"}"#)?;
        context.delete(TIMERS, b"never")?;
        let all = context.scan(TIMERS, b"", None, 10, false)?;
        assert_eq!(
            all.iter().map(|(key, _)| &key[..]).collect::<Vec<_>>(),
            [&b"also"[..], b"late", b"soon"]
        );
        assert!(
            context
                .get(TIMERS, b"soon")?
                .is_some_and(|timer| timer.starts_with(b"{\"at_ms\":8500"))
        );
        Ok(())
    });
    assert_eq!(run.machine.timer_next(), Some(TimeMs(8000)));
    assert_eq!(Machine::load(&run.rows).unwrap().timer_next(), Some(TimeMs(8000)));
    assert_eq!(run.run_timers(7000), [""; 0]);
    assert_eq!(run.run_timers(8600), ["\"a two\"", "\"a one\""]);
    assert_eq!(run.run_timers(8600), [""; 0]);
    assert_eq!(run.run_timers(20_000), ["\"a three\""]);
    assert_eq!((run.machine.timer_next(), run.timer_rows()), (None, 0));
    assert_eq!(run.machine.digest().rows, run.summed());
}

#[test]
fn rows_expire_unless_rewritten() {
    let mut run = Run::with_timers(|context| {
        for (key, at) in [
            (&b"a"[..], "8000"),
            (b"b", "8000"),
            (b"c", "9000"),
            (b"d", "8000"),
            (b"e", "8000"),
        ] {
            context.put("notes", key, b"here")?;
            context.put("/until/notes", key, at.as_bytes())?;
        }
        // Rewriting a row clears its expiry time, and so does deleting the time explicitly.
        context.put("notes", b"b", b"again")?;
        context.delete("/until/notes", b"d")?;
        assert_eq!(context.get("/until/notes", b"a")?.as_deref(), Some(&b"8000"[..]));
        assert_eq!(context.get("/until/notes", b"b")?, None);
        assert_eq!(context.get("/until/notes", b"d")?, None);
        assert!(context.put("/until/notes", b"a", b"soon").is_err());
        Ok(())
    });
    assert_eq!(run.outcome("put", "e again"), "applied here");
    run.notes.act = Some(|context| {
        let long = vec![b'k'; limits::KEY_BYTES_MAX + 1];
        assert_eq!(context.get("/until/notes", &long)?, None);
        context.put("/until/notes", &long, b"8000")
    });
    assert!(run.outcome("put", "").starts_with("failed "));
    run.notes.act = None;
    run.switch_feed("notes", true);
    assert_eq!(run.run_timers(8500), [""; 0]);
    let notes = |run: &Run| run.table("notes").into_keys().collect::<Vec<_>>().join(" ");
    assert_eq!(notes(&run), "b c d e");
    assert_eq!(run.changes(), [("a".to_owned(), "expire gone".to_owned())]);
    let catalog = run.machine.catalog();
    assert_eq!(Catalog::from_bytes(&catalog.to_bytes()).as_ref(), Ok(&**catalog));
    run.run_timers(9000);
    assert_eq!(notes(&run), "b d e");
    assert_eq!((run.machine.timer_next(), run.timer_rows()), (None, 0));
    assert_eq!(run.machine.digest().rows, run.summed());
}

#[test]
fn backdated_timer_does_not_overtake_waiting_timers() {
    let mut run = Run::with_timers(|context| {
        context.put(TIMERS, b"b", br#"{"at_ms":2000,"command":"put","payload":"a one"}"#)?;
        let long = [b'x'; 70_000];
        assert_eq!(context.get(TIMERS, &long)?, None);
        assert_eq!(context.scan(TIMERS, &long, None, 10, false)?, []);
        Ok(())
    });
    run.time = 3000;
    run.notes.act = Some(|context| context.put(TIMERS, b"a", br#"{"at_ms":0,"command":"put","payload":"a two"}"#));
    run.outcome("put", "");
    run.notes.act = None;
    assert_eq!(run.run_timers(4000), ["\"a one\"", "\"a two\""]);
}

#[test]
fn failed_timer_emits_event() {
    let mut run = Run::with_timers(|context| {
        context.put(TIMERS, b"t", br#"{"at_ms":1,"command":"trap","payload":"a b"}"#)?;
        context.put(TIMERS, b"u", br#"{"at_ms":2,"command":"unknown"}"#)?;
        let unread = context.put(TIMERS, b"v", br#"{"at_ms":-2,"command":"put"}"#);
        assert!(matches!(unread, Err(Misuse::Failed(failure)) if failure.code() == FailureCode::Misuse));
        Ok(())
    });
    run.run_timers(9000);
    let message = run
        .rows
        .events
        .iter()
        .filter(|(stream, _)| stream == "notes.timers.failed");
    let message: Vec<String> = message
        .map(|(_, event)| String::from_utf8_lossy(&event.value).into_owned())
        .collect();
    assert_eq!(
        message,
        [
            r#"{"command":"trap","outcome":"failed","why":"application_trapped"}"#,
            r#"{"command":"unknown","outcome":"failed","why":"unknown_command"}"#
        ]
    );
}

#[test]
fn timers_per_entry_are_bounded() {
    let mut run = Run::with_timers(|context| {
        for number in 0..=limits::TIMERS_OF_ENTRY_MAX {
            let key = format!("{number:04}");
            context.put(
                TIMERS,
                key.as_bytes(),
                br#"{"at_ms":1,"command":"put","payload":"a b"}"#,
            )?;
        }
        Ok(())
    });
    assert_eq!(run.run_timers(9000).len(), limits::TIMERS_OF_ENTRY_MAX);
    assert_eq!(run.run_timers(9000).len(), 1);
}

#[test]
fn removal_postpones_timers_and_purge_deletes_them() {
    let mut run =
        Run::with_timers(|context| context.put(TIMERS, b"t", br#"{"at_ms":1,"command":"put","payload":"a b"}"#));
    let application = || "notes".to_owned();
    run.control(Body::RemoveApplication(RemoveApplication {
        application: application(),
        reason: String::new(),
    }));
    assert_eq!(run.run_timers(9000), [""; 0]);
    assert_eq!(
        run.machine.timer_next(),
        Some(TimeMs(run.machine.time().0 + limits::TIMER_PUT_OFF_MS))
    );
    run.control(Body::PurgeApplication(PurgeApplication {
        application: application(),
    }));
    assert_eq!((run.timer_rows(), run.machine.timer_next()), (0, None));
    assert_eq!(run.machine.digest().rows, run.summed());
}

#[test]
fn postponed_timers_run_after_reinstallation() {
    const COUNT: usize = limits::TIMER_RETRY_BATCH_MAX + 1;
    for (level, expected) in [(2, 0), (3, COUNT)] {
        let mut run = Run::at(Level(level));
        run.switched(1, 1, &[]);
        run.notes.act = Some(|context| {
            let timer = br#"{"at_ms":1,"command":"put","payload":"a b"}"#;
            (0..COUNT).try_for_each(|key| context.put(TIMERS, key.to_string().as_bytes(), timer))
        });
        assert_eq!(run.outcome("put", ""), "applied ");
        run.notes.act = None;
        run.control(Body::RemoveApplication(RemoveApplication {
            application: "notes".to_owned(),
            reason: String::new(),
        }));
        assert_eq!(run.run_timers(9000).len() + run.run_timers(9000).len(), 0);
        run.switched(2, 1, &[]);
        let now = run.machine.time().0;
        assert_eq!(run.run_timers(now).len() + run.run_timers(now).len(), expected);
        assert_eq!(run.timer_rows(), 2 * (COUNT - expected));
    }
}

#[test]
fn timers_require_level_2() {
    let mut run = Run::new();
    run.switched(1, 1, &[]);
    run.notes.act = Some(|context| context.put(TIMERS, b"t", br#"{"at_ms":1,"command":"put"}"#));
    assert_eq!(run.outcome("put", ""), "failed application_misuse");
}
