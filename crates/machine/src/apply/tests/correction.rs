//! The rows that fixed code would have left.

use super::rehearsal::RecordingRehearser;
use super::*;
use crate::replay::{Correction, Divergence};

const EXPIRES: &str = "/until/notes";

struct Incident {
    run: Run,
    reruns: RecordingRehearser,
}

impl Incident {
    fn new() -> Incident {
        let mut run = Run::at(LEVEL_MAX);
        run.switched(1, 1, &[]);
        let fixed = (Run::manifest(1, 1, &[]), Contract::default(), Code::Native);
        let (first, observer) = (run.machine.applied().next(), run.machine.observer());
        observer.application = Some("notes".into());
        observer.correction = Some(Correction::new(first, Index(u64::MAX), [(Version(1), fixed)].into()));
        Incident {
            run,
            reruns: RecordingRehearser::default(),
        }
    }

    /// Applies a command that does `real`, and that should have done `correct`.
    fn command(&mut self, real: Act, correct: Act) {
        self.keyed_command(None, real, correct);
    }

    fn keyed_command(&mut self, key: Option<&str>, real: Act, correct: Act) {
        (self.run.notes.act, self.reruns.notes.act) = (Some(real), Some(correct));
        let request = Request {
            caller: None,
            request_key: key.map(Into::into),
            idempotency_key: None,
            application: "notes".into(),
            command: "put".into(),
            version: 1,
            payload: Bytes::new(),
        };
        let entry = Entry {
            time: TimeMs(self.run.time),
            body: Body::RequestsBy(RequestsBy(vec![request])),
        };
        let mut world = World {
            txn: &mut self.run.rows,
            applications: &mut self.run.notes,
            converter: &mut Notes::default(),
            rehearser: Some(&mut self.reruns),
            level_max: LEVEL_MAX,
        };
        let index = self.run.machine.applied().next();
        self.run.machine.apply(index, &entry.to_bytes(), &mut world).unwrap();
    }

    fn run_timers_at(&mut self, time: u64) {
        self.run.time = time;
        self.run.control(Body::RunTimers(RunTimers { due: TimeMs(time) }));
    }

    /// Returns the key, the correct document and the correct expiry time of each wrong row.
    fn corrected(&self) -> Vec<(Bytes, Option<Bytes>, Option<TimeMs>)> {
        let corrected = self.run.machine.corrected_rows(&self.run.rows, &mut Notes::default());
        corrected
            .unwrap()
            .rows
            .into_iter()
            .map(|it| (it.key, it.after, it.expiries[1]))
            .collect()
    }

    fn divergences(&mut self) -> &[Divergence] {
        &self.run.machine.observer().correction.as_ref().unwrap().divergences
    }
}

fn put_until(context: &mut dyn Context, document: &str, time: &str) -> Result<(), Misuse> {
    context.put("notes", b"a", document.as_bytes())?;
    context.put(EXPIRES, b"a", time.as_bytes())
}

#[test]
fn early_expiry_is_undone() {
    let mut it = Incident::new();
    it.command(|it| put_until(it, "1", "5000"), |it| put_until(it, "1", "9000"));
    let restored = [("a".into(), Some("1".into()), Some(TimeMs(9000)))];
    assert_eq!(it.corrected(), restored);
    it.run_timers_at(6000);
    assert_eq!((it.run.table("notes").len(), it.corrected()), (0, restored.into()));
    it.run_timers_at(9000);
    assert_eq!(it.corrected(), []);
}

#[test]
fn expired_row_is_not_recreated() {
    let correct: Act = |it| put_until(it, "right", "5000");
    for real in [|it| put_until(it, "wrong", "5000"), |_| Ok(())] as [Act; 2] {
        let mut it = Incident::new();
        it.command(real, correct);
        assert_eq!(it.corrected(), [("a".into(), Some("right".into()), Some(TimeMs(5000)))]);
        it.run_timers_at(6000);
        assert_eq!(it.corrected(), []);
    }
}

#[test]
fn correct_rows_follow_a_conversion() {
    let mut it = Incident::new();
    it.command(|it| it.put("notes", b"a", b"1"), |it| it.put("notes", b"a", b"2"));
    it.run.notes.act = None;
    let change = it.run.switched(2, 2, &[1]);
    assert_eq!(it.run.step(change, Step::Finalize), "done");
    while let Some(batch) = next_batch(it.run.machine.catalog(), "notes", 10) {
        it.run.control(Body::ConvertRows(batch));
    }
    it.run.switched(3, 2, &[1]);
    assert_eq!(it.corrected(), [("a".into(), Some("2/2".into()), None)]);
}

#[test]
fn wrong_timer_is_listed() {
    let mut it = Incident::new();
    const TIMER: &[u8] = br#"{"at_ms":9000,"command":"put"}"#;
    it.command(|it| it.put(crate::TIMERS, b"t", TIMER), |_| Ok(()));
    assert_eq!(it.divergences()[0].timers, [("t".into(), Some(TIMER.into()), None)]);
}

#[test]
fn compensation_key_requires_the_right_to_change() {
    let request = Request {
        caller: None,
        request_key: Some("repair:4-9-2:1".into()),
        idempotency_key: None,
        application: "notes".into(),
        command: "put".into(),
        version: 1,
        payload: Bytes::new(),
    };
    let entry = Entry {
        time: TimeMs(1),
        body: Body::RequestsBy(RequestsBy(vec![request])),
    }
    .to_bytes();
    let (view, mut catalog) = (RequestView::all(&entry).unwrap().unwrap().remove(0), Catalog::default());
    let (range, name) = catalog.compensation(&view).unwrap();
    assert_eq!(range.compensation_key(name), "repair:4-9-2:1");
    catalog.cluster.access.required = true;
    assert_eq!(catalog.compensation(&view), None);
}

#[test]
fn compensation_keeps_its_expiry() {
    let mut it = Incident::new();
    it.command(|it| put_until(it, "1", "5000"), |it| put_until(it, "2", "5000"));
    it.keyed_command(Some("repair:900-901-1:a"), |it| put_until(it, "2", "7000"), |_| Ok(()));
    assert_eq!(it.corrected(), []);
}
