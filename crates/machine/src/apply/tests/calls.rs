//! Calls to other systems. The tests for takeovers and rehearsals are in their own modules.

use serde_json::{Value, json};

use super::*;
use crate::calls::model::rows::{CALL_TABLE, STATE_KEY};
use crate::calls::{self, CALLS, CallRef, CallResult, GaveUp, Response, StoredCall, Update};
use crate::limits::{CALL_RESPONSE_BYTES_MAX, CALLS_BYTES_MAX, CALLS_MAX, CALLS_OF_ENTRY_MAX, ENTRY_BYTES_MAX};

pub(super) const CHARGE: Act = |context| context.put(CALLS, b"a", br#"{"endpoint":"bank","then":"done","context":7}"#);
pub(super) const ONCE: Act = |context| context.put(CALLS, b"once", br#"{"endpoint":"bank","at_most_once":true}"#);
const TRAP: Act = |_| {
    let reason = Some("no fee".to_owned());
    Err(Misuse::Failed(Cause::Trapped { reason }.into()))
};

pub(super) fn calling() -> Safeguards {
    let contract = Contract {
        internal: ["done".to_owned()].into(),
        endpoints: ["bank".to_owned()].into(),
        ..Contract::default()
    };
    Safeguards {
        contract: Some(Box::new(contract)),
        ..Safeguards::default()
    }
}

pub(super) fn add_done(manifest: &mut Manifest) {
    let (name, versions) = ("done".to_owned(), vec![1, 2]);
    manifest.commands.push(CommandSpec { name, versions });
}

pub(super) fn response(status: u16, body: &[u8]) -> calls::Step {
    let response = Response {
        status,
        headers: BTreeMap::new(),
        body: Bytes::copy_from_slice(body),
        is_truncated: false,
    };
    let result = CallResult::Response { response };
    calls::Step::End { result }
}

impl Run {
    fn calling() -> Run {
        let mut run = Run::at(LEVEL_MAX);
        run.switch_to_calling(1);
        run
    }

    /// Switches to a version that may call `bank`. Its command `done` stores its payload as a key of `notes`.
    pub(super) fn switch_to_calling(&mut self, version: u32) -> ChangeId {
        self.switch_with(version, calling(), add_done)
    }

    pub(super) fn stored_call(&self, key: &str) -> Option<StoredCall> {
        calls::load(&self.rows, "notes", key).unwrap()
    }

    pub(super) fn call_ref(&self, key: &str) -> CallRef {
        self.stored_call(key).unwrap().reference(key)
    }

    /// Applies a step, and returns the payloads of the commands that it has run.
    pub(super) fn update_call(&mut self, call: &CallRef, step: calls::Step) -> Vec<Value> {
        let call = call.clone();
        let decision = self.control(Body::UpdateCalls(vec![Update { call, step }]));
        assert!(matches!(decision, Decision::Done { .. }), "{decision:?}");
        self.delivered()
    }

    fn delivered(&self) -> Vec<Value> {
        let commands = self.machine.commands_run().iter();
        commands
            .map(|(request, _)| serde_json::from_slice(&request.payload).unwrap())
            .collect()
    }

    pub(super) fn resolve_call(&mut self, action: calls::Action, key: &str) -> &'static str {
        let (application, keys) = ("notes".to_owned(), vec![key.to_owned(); 2]);
        let request = calls::Resolve {
            application,
            action,
            keys,
        };
        code_of(self.control(Body::ResolveCalls(request)))
    }

    pub(super) fn pause_calls(&mut self, endpoint: Option<&str>, is_paused: bool) -> &'static str {
        let endpoint = endpoint.map(str::to_owned);
        code_of(self.control(Body::PauseCalls(calls::Pause { endpoint, is_paused })))
    }

    /// Returns the numbers of pending and failed calls, after checking them against the rows.
    #[track_caller]
    pub(super) fn call_counts(&self) -> (u64, u64) {
        let counts = self.machine.calls().of("notes");
        let request = calls::ListRequest {
            application: "notes".to_owned(),
            start: Bytes::new(),
            only_failed: true,
            limit: 1000,
        };
        let failed = calls::list(&self.rows, &request).unwrap().calls.len();
        let pending = calls::queue_page(&self.rows, 0).unwrap().calls.len();
        assert_eq!((counts.pending, counts.failed), (pending as u64, failed as u64));
        assert_eq!(Machine::load(&self.rows).unwrap().calls(), self.machine.calls());
        assert_eq!(self.machine.digest().rows, self.summed());
        (counts.pending, counts.failed)
    }

    fn act_outcome(&mut self, act: Act) -> String {
        self.notes.act = Some(act);
        let outcome = self.outcome("put", "");
        self.notes.act = None;
        outcome
    }
}

fn code_of(decision: Decision) -> &'static str {
    match decision {
        Decision::Refused { code, .. } => code,
        _ => "done",
    }
}

#[test]
fn result_is_delivered_exactly_once() {
    let mut run = Run::calling();
    run.act_once(CHARGE);
    let call = run.call_ref("a");
    assert_eq!(run.call_counts(), (1, 0));
    let delivered = json!({"status": 402, "headers": {}, "body_base64": "/w=="});
    let expected = json!({"key": "a", "id": call.id.to_string(), "context": 7, "response": delivered});
    assert_eq!(run.update_call(&call, response(402, b"\xff")), [expected]);
    assert_eq!(run.machine.commands_run()[0].0.version, 2);
    assert!(run.update_call(&call, response(200, b"")).is_empty());
    assert_eq!((run.call_counts(), run.table("notes").len()), ((0, 0), 1));
}

#[test]
fn failed_command_requests_no_call() {
    let mut run = Run::calling();
    let outcome = run.act_outcome(|context| CHARGE(context).and_then(|()| TRAP(context)));
    assert_eq!((&*outcome, run.call_counts()), ("failed application_trapped", (0, 0)));
}

#[test]
fn clients_cannot_forge_a_result() {
    let mut run = Run::calling();
    assert_eq!(run.outcome("done", "forged"), "failed permission_denied");
    let public: Act = |context| context.put(CALLS, b"a", br#"{"endpoint":"bank","then":"put"}"#);
    assert_eq!(run.act_outcome(public), "failed application_misuse");
}

#[test]
fn invalid_calls_trap_the_command() {
    let mut run = Run::calling();
    let acts: [Act; 4] = [
        |context| context.put(CALLS, b"a", br#"{"endpoint":"metadata"}"#),
        |context| context.put(CALLS, b"a", br#"{"endpoint":"bank","path":"/../admin"}"#),
        |context| context.put(CALLS, b"a", br#"{"endpoint":"bank","then":"done","version":3}"#),
        |context| context.put(CALLS, b"\xff", br#"{"endpoint":"bank"}"#),
    ];
    for act in acts {
        assert_eq!(run.act_outcome(act), "failed application_misuse");
    }
}

#[test]
fn calls_require_level_3() {
    let mut run = Run::at(Level(2));
    run.switched(1, 1, &[]);
    run.notes.act = Some(CHARGE);
    let undeclared = Outcome::Failed(Cause::undeclared_table(CALLS));
    assert_eq!(run.request(None, "put", "").outcome, undeclared);
    let (mut manifest, mut safeguards) = (Run::manifest(2, 1, &[]), calling());
    add_done(&mut manifest);
    safeguards.contract.as_mut().unwrap().internal.clear();
    let (code, finalize) = (Code::Native, false);
    let plan = PlanApplication {
        manifest,
        code,
        finalize,
    };
    let body = Body::PlanWithSafeguards(PlanWithSafeguards { plan, safeguards });
    assert_eq!(body.needs(), Some(Feature::Calls));
    assert_rejected(&run.control(body), "level_too_low", "endpoints");
    assert_eq!(run.pause_calls(None, true), "level_too_low");
    assert_eq!(run.machine.catalog().cluster.calls, calls::Control::default());
}

#[test]
fn late_result_does_not_reach_a_newer_call() {
    let mut run = Run::calling();
    run.act_once(CHARGE);
    let old = run.call_ref("a");
    run.act_once(CHARGE);
    let new = run.call_ref("a");
    assert!(run.update_call(&old, response(200, b"")).is_empty());
    assert_eq!(run.call_counts(), (1, 0));
    run.act_once(|context| {
        assert!(context.get(CALLS, b"a")?.is_some());
        context.delete(CALLS, b"a")
    });
    assert!(run.update_call(&new, response(200, b"")).is_empty());
    assert_eq!(run.call_counts(), (0, 0));
}

#[test]
fn then_can_use_the_key_again() {
    let mut run = Run::calling();
    run.act_once(CHARGE);
    let first = run.call_ref("a");
    run.notes.act = Some(CHARGE);
    run.update_call(&first, response(200, b""));
    assert_ne!(run.call_ref("a").id, first.id);
    assert_eq!(run.call_counts(), (1, 0));
}

#[test]
fn failed_result_is_redelivered_after_a_switch() {
    let mut run = Run::calling();
    run.act_once(CHARGE);
    let call = run.call_ref("a");
    run.notes.act = Some(TRAP);
    let first = run.update_call(&call, response(200, b"paid"));
    run.notes.act = None;
    let failure = run.stored_call("a").unwrap().failure.unwrap();
    assert_eq!((&*failure.code, &*failure.message), ("application_trapped", "no fee"));
    assert!(run.update_call(&call, response(500, b"")).is_empty());
    assert!(run.update_call(&call, calls::Step::Redeliver).is_empty());
    assert_eq!(run.call_counts(), (0, 1));
    run.switch_to_calling(2);
    assert_eq!(run.update_call(&call, calls::Step::Redeliver), first);
    assert_eq!(run.call_counts(), (0, 0));
}

#[test]
fn result_survives_a_revert_that_drops_its_command() {
    let mut run = Run::at(LEVEL_MAX);
    run.switched(1, 1, &[]);
    let change = run.switch_to_calling(2);
    run.act_once(CHARGE);
    assert_eq!(run.step(change, Step::Revert), "done");
    let call = run.call_ref("a");
    run.update_call(&call, response(200, b""));
    assert_eq!(run.stored_call("a").unwrap().failure.unwrap().code, "unknown_command");
    let unrelated = run.switched(3, 1, &[]);
    assert_eq!(run.step(unrelated, Step::Finalize), "done");
    run.switch_to_calling(4);
    assert_eq!(run.resolve_call(calls::Action::Retry, "a"), "done");
    assert_eq!((run.call_counts(), run.table("notes").len()), ((0, 0), 1));
}

/// Returns a cluster that has reverted to a version without the payload version that the result of call `a` needs.
fn with_reverted_handler(level: Level, has_begun: bool) -> Run {
    let mut run = Run::at(level);
    run.switch_with(1, calling(), |manifest| {
        let (name, versions) = ("done".to_owned(), vec![1]);
        manifest.commands.push(CommandSpec { name, versions });
    });
    let change = run.switch_to_calling(2);
    run.act_once(|context| context.put(CALLS, b"a", br#"{"endpoint":"bank","then":"done","at_most_once":true}"#));
    if has_begun {
        assert_eq!(begin_call(&mut run, "a"), "done");
    }
    assert_eq!(run.step(change, Step::Revert), "done");
    run
}

fn begin_call(run: &mut Run, key: &str) -> &'static str {
    let (call, step) = (run.call_ref(key), calls::Step::Begin);
    code_of(run.control(Body::UpdateCalls(vec![Update { call, step }])))
}

#[test]
fn call_is_held_until_its_handler_returns() {
    let mut run = with_reverted_handler(Level(4), false);
    assert_eq!(begin_call(&mut run, "a"), "step_refused");
    assert_eq!(run.call_counts(), (1, 0));
    run.act_once(ONCE);
    assert_eq!(begin_call(&mut run, "once"), "done", "other calls continue");
    run.switch_to_calling(3);
    assert_eq!(begin_call(&mut run, "a"), "done");
}

#[test]
fn level_3_holds_no_call() {
    let mut run = with_reverted_handler(Level(3), false);
    assert_eq!(begin_call(&mut run, "a"), "done");
}

#[test]
fn result_waits_until_its_handler_returns() {
    for level in [Level(3), Level(4)] {
        let mut run = with_reverted_handler(level, true);
        let call = run.call_ref("a");
        run.update_call(&call, response(201, b"paid"));
        assert_eq!(run.call_counts(), (0, 1));
        run.switch_to_calling(3);
        let delivered = run.update_call(&call, calls::Step::Redeliver);
        assert_eq!(delivered[0]["response"]["body"], "paid");
        assert_eq!(run.call_counts(), (0, 0));
    }
}

#[test]
fn upgrade_cannot_drop_the_command_of_a_call() {
    let mut run = Run::calling();
    run.act_once(CHARGE);
    let plan = PlanApplication {
        manifest: Run::manifest(2, 1, &[]),
        code: Code::Native,
        finalize: false,
    };
    let safeguards = Safeguards {
        allow_breaking: Some("unused".into()),
        ..Safeguards::default()
    };
    let body = Body::PlanWithSafeguards(PlanWithSafeguards { plan, safeguards });
    assert_rejected(&run.control(body.clone()), "commands_dropped", "existing calls");
    assert_eq!(run.resolve_call(calls::Action::Cancel, "a"), "done");
    assert_eq!(run.delivered()[0]["gave_up"], "cancelled");
    assert_eq!(code_of(run.control(body)), "done");
}

#[test]
fn cancelling_a_failed_call_deletes_it() {
    let mut run = Run::calling();
    run.act_once(CHARGE);
    run.notes.act = Some(TRAP);
    for expected in [(0, 1), (0, 0)] {
        assert_eq!(run.resolve_call(calls::Action::Cancel, "a"), "done");
        assert_eq!(run.call_counts(), expected);
    }
    assert_eq!(run.resolve_call(calls::Action::Cancel, "a"), "not_found");
}

#[test]
fn call_without_then_fails_unless_it_succeeds() {
    let mut run = Run::calling();
    run.act_once(|context| context.put(CALLS, b"a", br#"{"endpoint":"bank"}"#));
    let call = run.call_ref("a");
    run.update_call(&call, response(404, b""));
    assert_eq!(run.call_counts(), (0, 1));
    assert_eq!(run.resolve_call(calls::Action::Retry, "a"), "done");
    assert_eq!((run.call_counts(), run.call_ref("a")), ((1, 0), call.clone()));
    run.update_call(&call, response(204, b""));
    assert_eq!(run.call_counts(), (0, 0));
}

#[test]
fn begun_call_never_becomes_unsent() {
    let mut run = Run::calling();
    run.act_once(ONCE);
    let is_unsent = |run: &Run| {
        run.stored_call("once")
            .unwrap()
            .is_unsent(&run.machine.catalog().cluster.calls)
    };
    let call = run.call_ref("once");
    assert!(is_unsent(&run));
    run.update_call(&call, calls::Step::Begin);
    assert_eq!(run.resolve_call(calls::Action::Retry, "once"), "done");
    assert!(!is_unsent(&run));
    let result = CallResult::GaveUp {
        reason: GaveUp::Interrupted,
    };
    run.update_call(&call, calls::Step::End { result });
    assert_eq!(run.resolve_call(calls::Action::Retry, "once"), "step_refused");
}

#[test]
fn call_begins_only_once() {
    let mut run = Run::calling();
    let begin = |call: &CallRef| {
        let (call, step) = (call.clone(), calls::Step::Begin);
        Body::UpdateCalls(vec![Update { call, step }])
    };
    run.act_once(ONCE);
    let first = run.call_ref("once");
    assert_eq!(code_of(run.control(begin(&first))), "done");
    assert_eq!(code_of(run.control(begin(&first))), "step_refused");
    run.act_once(ONCE);
    let cancelled = run.call_ref("once");
    run.resolve_call(calls::Action::Cancel, "once");
    assert_eq!(code_of(run.control(begin(&cancelled))), "step_refused");
}

#[test]
fn exhausted_fuel_postpones_the_remaining_results() {
    let mut run = Run::calling();
    run.act_once(CHARGE);
    run.act_once(|context| context.put(CALLS, b"b", br#"{"endpoint":"bank","then":"done"}"#));
    let updates = ["a", "b"].map(|key| Update {
        call: run.call_ref(key),
        step: response(200, b""),
    });
    run.notes.act = Some(|_| Err(Misuse::Failed(Cause::OutOfFuel.into())));
    run.control(Body::UpdateCalls(updates.to_vec()));
    assert_eq!((run.delivered().len(), run.call_counts()), (1, (1, 1)));
    run.notes.act = None;
    run.control(Body::UpdateCalls(updates.to_vec()));
    assert_eq!((run.delivered().len(), run.call_counts()), (1, (0, 1)));
}

#[test]
fn restore_and_recovery_pause_calls() {
    let mut run = Run::calling();
    run.act_once(ONCE);
    let row = Row::system(run.machine.catalog().to_bytes());
    let key = crate::state::system::CATALOG_KEY;
    let (row, _) = restore_row(SYSTEM_TABLE, key, row, ClusterId(99), false, &register(5, "z")).unwrap();
    let restored = Catalog::from_bytes(&row.document).unwrap();
    run.control(Body::Recover(Recover {
        survivor: NodeId(1),
        dead: [NodeId(2)].into(),
        held: run.machine.applied(),
        committed: run.machine.applied(),
        reason: String::new(),
    }));
    for control in [&restored.cluster.calls, &run.machine.catalog().cluster.calls] {
        assert!(control.pauses("bank"));
        assert!(!run.stored_call("once").unwrap().is_unsent(control));
    }
}

#[test]
fn endpoints_are_paused_separately_or_together() {
    let mut run = Run::calling();
    let pauses = |run: &Run| ["bank", "mail"].map(|name| run.machine.catalog().cluster.calls.pauses(name));
    assert_eq!(run.pause_calls(Some(""), true), "malformed");
    run.pause_calls(Some("bank"), true);
    assert_eq!(pauses(&run), [true, false]);
    run.pause_calls(None, true);
    assert_eq!(run.pause_calls(Some("mail"), false), "step_refused");
    assert_eq!(pauses(&run), [true, true]);
    run.pause_calls(None, false);
    assert_eq!(pauses(&run), [false, false]);
}

#[test]
fn calls_of_an_application_are_limited() {
    let bytes = br#"{"endpoint":"bank","at_most_once":true}"#.len() as u64;
    for (pending, bytes) in [(CALLS_MAX - 1, 0), (1, CALLS_BYTES_MAX - bytes)] {
        let mut run = Run::calling();
        run.act_once(CHARGE);
        let mut state = (**run.machine.calls()).clone();
        let failed = 0;
        *state.routes.values_mut().next().unwrap() = calls::Counts { pending, failed, bytes };
        run.rows.put(CALL_TABLE, STATE_KEY, Row::system(state.to_bytes()));
        assert_eq!(run.act_outcome(ONCE), "applied ");
        assert_eq!(run.act_outcome(ONCE), "applied ", "a replacement adds no call");
        let another: Act = |context| context.put(CALLS, b"b", br#"{"endpoint":"bank"}"#);
        assert_eq!(run.act_outcome(another), "failed effects_too_large");
        run.act_once(|context| context.delete(CALLS, b"once"));
        assert_eq!(run.act_outcome(another), "applied ");
    }
}

#[test]
fn updates_of_an_entry_are_limited() {
    // The leader fills half of an entry, and then adds one more response.
    const { assert!(CALL_RESPONSE_BYTES_MAX + CALLS_OF_ENTRY_MAX * 2048 < ENTRY_BYTES_MAX / 2) };
    let mut run = Run::calling();
    run.act_once(ONCE);
    let (call, step) = (run.call_ref("once"), calls::Step::Begin);
    let update = Update { call, step };
    for (count, expected) in [(CALLS_OF_ENTRY_MAX, "done"), (CALLS_OF_ENTRY_MAX + 1, "malformed")] {
        assert_eq!(
            code_of(run.control(Body::UpdateCalls(vec![update.clone(); count]))),
            expected
        );
    }
}

#[test]
fn missing_code_parks_before_a_result() {
    let mut run = Run::calling();
    run.act_once(CHARGE);
    let (call, step) = (run.call_ref("a"), response(200, b""));
    run.notes.missing = Some("notes");
    assert!(matches!(
        run.entry(Body::UpdateCalls(vec![Update { call, step }])),
        Err(Stop::Park(_))
    ));
    assert_eq!(run.call_counts(), (1, 0));
}

#[test]
fn purge_deletes_calls() {
    let mut run = Run::calling();
    run.act_once(CHARGE);
    let (application, reason) = ("notes".to_owned(), String::new());
    run.control(Body::RemoveApplication(RemoveApplication { application, reason }));
    assert!(!run.machine.catalog().serves_application("notes"));
    assert_eq!(run.call_counts(), (1, 0));
    let application = "notes".to_owned();
    run.control(Body::PurgeApplication(PurgeApplication { application }));
    assert_eq!((run.call_counts(), run.stored_call("a")), ((0, 0), None));
}
