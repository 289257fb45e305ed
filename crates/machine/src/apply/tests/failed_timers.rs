//! Failed timers, and the payload versions of timers.

use serde_json::{Value, json};

use super::*;
use crate::limits::{TIMER_RETRY_BATCH_MAX, TIMER_RETRY_MS_MAX, TIMER_RETRY_MS_MIN};
use crate::tables::model::timers::TIMER_TABLE;

const TRAP: &[u8] = br#"{"at_ms":1,"command":"trap","payload":"invoice 7"}"#;

impl Run {
    /// Runs one command that does `act`.
    pub(super) fn act_once(&mut self, act: Act) {
        self.notes.act = Some(act);
        assert_eq!(self.outcome("put", ""), "applied ");
        self.notes.act = None;
    }

    /// Returns a cluster in which timer `t` has trapped once.
    pub(super) fn with_failed_timer() -> Run {
        let mut run = Run::at(LEVEL_MAX);
        run.switched(1, 1, &[]);
        run.act_once(|context| context.put(TIMERS, b"t", TRAP));
        run.run_next();
        run
    }

    /// Advances to the next timer, runs what is due, and returns the number of commands.
    pub(super) fn run_next(&mut self) -> usize {
        let due = self.machine.timer_next().expect("a pending timer");
        self.run_timers(due.0.max(self.time)).len()
    }

    fn scan_timers(&mut self, table: &str, limit: usize) -> (Vec<Value>, bool) {
        let read = Read::Scan {
            application: "notes".into(),
            table: table.into(),
            start: Bytes::new(),
            end: None,
            limit,
            reverse: false,
        };
        let value = self
            .machine
            .read(&read, &self.rows, &mut self.notes, &mut Notes::default());
        let Ok(ReadValue::Pairs { pairs, more }) = value else {
            panic!("{value:?}")
        };
        let documents = pairs
            .iter()
            .map(|(_, document)| serde_json::from_slice(document).unwrap());
        (documents.collect(), more)
    }

    pub(super) fn pending_timers(&mut self) -> Vec<Value> {
        self.scan_timers(TIMERS, usize::MAX).0
    }

    pub(super) fn failed_timers(&mut self) -> Vec<Value> {
        let mut digest = StateDigest::default();
        for ((table, key), row) in self.rows.rows.iter().filter(|((table, _), _)| *table != SYSTEM_TABLE) {
            digest.add(RowHash::of(*table, key, row));
        }
        assert_eq!(self.machine.digest().rows, digest.rows);
        self.scan_timers(FAILED_TIMERS, usize::MAX).0
    }

    fn resolve(&mut self, action: TimerAction, keys: &[&'static str]) -> &'static str {
        let request = ResolveTimers {
            application: "notes".into(),
            action,
            keys: keys.iter().map(|key| Bytes::from(*key)).collect(),
        };
        match self.control(Body::ResolveTimers(request)) {
            Decision::Refused { code, .. } => code,
            _ => "done",
        }
    }

    /// Switches to a version with the given safeguards. `edit` modifies the default manifest.
    pub(super) fn switch_with(&mut self, version: u32, safeguards: Safeguards, edit: fn(&mut Manifest)) -> ChangeId {
        let mut manifest = Run::manifest(version, 1, &[]);
        edit(&mut manifest);
        let plan = PlanApplication {
            manifest,
            code: Code::Native,
            finalize: false,
        };
        let change = match self.control(Body::PlanWithSafeguards(PlanWithSafeguards { plan, safeguards })) {
            Decision::Planned(change) => change,
            other => panic!("{other:?}"),
        };
        self.ready(1, change);
        self.ready(2, change);
        assert_eq!(self.step(change, Step::Switch), "done");
        change
    }

    fn last_failure_event(&self) -> Value {
        let mut events = self.rows.events.iter();
        let (_, event) = events.rfind(|(stream, _)| stream == "notes.timers.failed").unwrap();
        serde_json::from_slice(&event.value).unwrap()
    }

    fn timer_is_due(&self) -> bool {
        self.machine.timer_next().is_some_and(|due| due <= self.machine.time())
    }
}

#[test]
fn failed_timer_is_retried_with_backoff() {
    let mut run = Run::with_failed_timer();
    for attempts in 1..=15_u64 {
        let now = run.machine.time().0;
        let retry_at = now + (TIMER_RETRY_MS_MIN << (attempts - 1)).min(TIMER_RETRY_MS_MAX);
        let expected = json!({
            "attempts": attempts, "code": "application_trapped", "failed_at_ms": now, "retry_at_ms": retry_at,
            "timer": {"at_ms": 1, "command": "trap", "payload": "invoice 7"},
        });
        assert_eq!(run.failed_timers(), [expected]);
        let event = json!({
            "command": "trap", "outcome": "failed", "why": "application_trapped", "attempts": attempts, "retry_at_ms": retry_at,
        });
        assert_eq!(run.last_failure_event(), event);
        assert_eq!(run.run_timers(retry_at - 2), [""; 0]);
        run.machine.save(&mut run.rows);
        run.machine = Machine::load(&run.rows).unwrap();
        assert_eq!(run.run_next(), 1);
    }
    run.notes.act = Some(|_| Ok(()));
    assert_eq!(run.run_next(), 1);
    assert_eq!((run.failed_timers().len(), run.machine.timer_next()), (0, None));
}

#[test]
fn failed_timer_keeps_the_panic_message() {
    let mut run = Run::with_failed_timer();
    run.act_once(|context| context.put(TIMERS, b"t", br#"{"at_ms":1,"command":"trap","payload":"a"}"#));
    run.notes.act = Some(|_| {
        let why = Some("no \"fee\"".to_owned());
        Err(Misuse::Failed(Cause::Trapped { reason: why }.into()))
    });
    run.run_next();
    assert_eq!(run.failed_timers()[0]["panic"], "no \"fee\"");
}

#[test]
fn refusal_of_a_timer_is_final() {
    let mut run = Run::with_failed_timer();
    run.act_once(|context| context.put(TIMERS, b"t", br#"{"at_ms":1,"command":"refuse","payload":7}"#));
    run.notes.act = Some(|context| context.put("missing", b"a", b""));
    run.run_next();
    assert_eq!(run.failed_timers()[0]["code"], "application_misuse");
    run.notes.act = None;
    run.run_next();
    assert_eq!(
        run.last_failure_event(),
        json!({"command": "refuse", "outcome": "refused", "why": "no"})
    );
    assert_eq!((run.failed_timers().len(), run.machine.timer_next()), (0, None));
}

const MALFORMED: &str = r#"{"code":"malformed","reason":"no \"id\""}"#;

/// Returns a cluster in which version 2 has refused a timer of version 1, and the open change.
fn with_refused_timer(level: Level, refusal: &'static str) -> (Run, ChangeId) {
    let mut run = Run::at(level);
    run.switched(1, 1, &[]);
    run.act_once(|context| context.put(TIMERS, b"t", br#"{"at_ms":1,"command":"put","payload":7}"#));
    let change = run.switched(2, 1, &[]);
    run.notes.refusal = Some(refusal);
    assert_eq!(run.run_next(), 1);
    (run, change)
}

#[test]
fn malformed_timer_runs_after_a_revert() {
    let (mut run, change) = with_refused_timer(Level(4), MALFORMED);
    assert_eq!(run.run_next(), 1);
    let failed = run.failed_timers().remove(0);
    assert_eq!(failed["code"], "malformed");
    assert_eq!(failed["reason"], "no \"id\"");
    assert_eq!(failed["timer"]["payload"], 7);
    assert_eq!(run.last_failure_event()["attempts"], 2);
    assert!(!run.timer_is_due());
    run.notes.refusal = None;
    assert_eq!(run.step(change, Step::Revert), "done");
    assert!(run.timer_is_due());
    assert_eq!(run.run_next(), 1);
    assert_eq!((run.pending_timers().len(), run.table("notes").len()), (0, 1));
}

#[test]
fn level_3_deletes_a_malformed_timer() {
    let (mut run, _) = with_refused_timer(Level(3), MALFORMED);
    assert_eq!((run.failed_timers().len(), run.machine.timer_next()), (0, None));
}

#[test]
fn only_the_malformed_code_retains_a_timer() {
    for (refusal, retained) in [
        (r#"{"reason":7, "code": "malformed"}"#, 1),
        (r#"{"code":"closed","reason":"malformed"}"#, 0),
        (r#"{"cause":{"code":"malformed"}}"#, 0),
        (r#"{"code":""#, 0),
        ("", 0),
    ] {
        let (mut run, _) = with_refused_timer(Level(4), refusal);
        assert_eq!(run.failed_timers().len(), retained, "{refusal}");
    }
}

#[test]
fn malformed_client_payload_is_refused() {
    let (mut run, _) = with_refused_timer(Level(4), MALFORMED);
    assert_eq!(
        run.request(None, "put", "").outcome,
        Outcome::Refused(Bytes::from(MALFORMED))
    );
}

#[test]
fn reusing_the_key_discards_the_failed_timer() {
    let mut run = Run::with_failed_timer();
    run.act_once(|context| context.put(TIMERS, b"t", TRAP));
    assert_eq!((run.failed_timers().len(), run.pending_timers().len()), (0, 1));
    run.run_next();
    assert_eq!(run.failed_timers()[0]["attempts"], 1);
    run.act_once(|context| context.delete(TIMERS, b"t"));
    assert_eq!((run.failed_timers().len(), run.machine.timer_next()), (0, None));
}

#[test]
fn operator_retries_and_cancels_only_failed_timers() {
    let mut run = Run::with_failed_timer();
    run.act_once(|context| context.put(TIMERS, b"healthy", br#"{"at_ms":900000,"command":"put"}"#));
    for action in [TimerAction::Retry, TimerAction::Cancel] {
        assert_eq!(run.resolve(action, &["healthy", "unknown"]), "not_found");
        for keys in [&[][..], &[""], &["t"; TIMER_RETRY_BATCH_MAX + 1]] {
            assert_eq!(run.resolve(action, keys), "malformed");
        }
    }
    assert!(!run.timer_is_due());
    assert_eq!(run.resolve(TimerAction::Retry, &["t", "healthy"]), "done");
    assert_eq!(run.run_timers(run.time), ["\"invoice 7\""]);
    assert_eq!(run.resolve(TimerAction::Cancel, &["t", "healthy"]), "done");
    assert_eq!((run.failed_timers().len(), run.pending_timers().len()), (0, 1));
    assert_eq!(run.machine.timer_next(), Some(TimeMs(900_000)));
}

#[test]
fn switch_retries_timers_of_a_reverted_command() {
    const COUNT: usize = 2 * TIMER_RETRY_BATCH_MAX + 1;
    let add_remind: fn(&mut Manifest) = |manifest| {
        manifest.commands.push(CommandSpec {
            name: "remind".into(),
            versions: vec![1],
        });
    };
    let mut run = Run::at(LEVEL_MAX);
    run.switched(1, 1, &[]);
    let change = run.switch_with(2, Safeguards::default(), add_remind);
    run.act_once(|context| {
        let timer = br#"{"at_ms":1,"command":"remind","payload":7}"#;
        (0..COUNT).try_for_each(|key| context.put(TIMERS, key.to_string().as_bytes(), timer))
    });
    assert_eq!(run.step(change, Step::Revert), "done");
    while run.timer_is_due() {
        run.run_next();
    }
    let failed = run.failed_timers();
    assert_eq!((failed.len(), &failed[0]["code"]), (COUNT, &json!("unknown_command")));
    assert!(run.scan_timers(FAILED_TIMERS, COUNT - 1).1 && !run.scan_timers(FAILED_TIMERS, COUNT).1);
    run.switch_with(3, Safeguards::default(), add_remind);
    let mut ran = 0;
    while run.timer_is_due() {
        ran += run.run_next();
    }
    assert_eq!(
        (ran, run.failed_timers().len(), run.machine.timer_next()),
        (COUNT, 0, None)
    );
}

#[test]
fn automatic_revert_retries_failed_timers() {
    for (wait_ms, payload) in [(0, "a boom"), (500, "a one")] {
        let mut run = Run::with_failed_timer();
        let safeguards = Safeguards {
            revert_on_trap: true,
            confirm_within_ms: Some(400),
            ..Safeguards::default()
        };
        run.switch_with(2, safeguards, |_| {});
        run.run_next();
        assert!(!run.timer_is_due());
        run.time += wait_ms;
        run.outcome("put", payload);
        assert_eq!(run.machine.catalog().applications["notes"].active, Some(Version(1)));
        assert!(run.timer_is_due(), "{payload}");
    }
}

#[test]
fn purge_deletes_failed_timers() {
    let mut run = Run::with_failed_timer();
    let application = || "notes".to_owned();
    run.control(Body::RemoveApplication(RemoveApplication {
        application: application(),
        reason: String::new(),
    }));
    run.control(Body::PurgeApplication(PurgeApplication {
        application: application(),
    }));
    assert!(run.rows.rows.keys().all(|(table, _)| *table != TIMER_TABLE));
    assert_eq!(run.machine.digest().rows, run.summed());
}

#[test]
fn timer_records_the_only_listed_version() {
    for (level, implied) in [(Level(2), 1), (LEVEL_MAX, 4)] {
        let mut run = Run::at(level);
        run.switch_with(1, Safeguards::default(), |manifest| {
            manifest.commands[1].versions = vec![4];
            manifest.commands[2].versions = vec![3, 1];
        });
        run.act_once(|context| {
            context.put(
                TIMERS,
                b"a",
                br#" {"at_ms":1,"command":"trap","payload":{"version":9}}"#,
            )?;
            context.put(TIMERS, b"b", br#"{"at_ms":1,"command":"trap","version":2}"#)?;
            context.put(TIMERS, b"c", br#"{"at_ms":1,"command":"refuse"}"#)?;
            // The SDK's lookup.
            let highest = context.get("/config", b"/timers/version/refuse")?;
            context.put("notes", b"highest", &highest.unwrap_or_default())
        });
        run.run_next();
        let versions: Vec<u16> = run.machine.commands_run().iter().map(|(ran, _)| ran.version).collect();
        assert_eq!(versions, [implied, 2, 1]);
        assert_eq!(run.table("notes")["highest"], if level == LEVEL_MAX { "3" } else { "" });
    }
}

#[test]
fn stored_timer_without_a_version_stays_version_1() {
    let mut run = Run::with_failed_timer();
    let safeguards = Safeguards {
        allow_breaking: Some("a test".into()),
        ..Safeguards::default()
    };
    run.switch_with(2, safeguards, |manifest| manifest.commands[1].versions = vec![2]);
    run.run_next();
    assert_eq!(run.machine.commands_run()[0].0.version, 1);
    assert_eq!(run.failed_timers()[0]["code"], "unknown_command_version");
}
