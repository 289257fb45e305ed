//! The idempotency keys of the calls of a command that runs again, because its entry was lost.

use super::calls::{CHARGE, add_done, calling, response};
use super::request_keys::{keyed, send};
use super::*;
use crate::calls::model::rows::{CALL_TABLE, latest_timer_key};
use crate::calls::{self, CALLS, CallId};
use crate::kafka::{Operation, Sequenced};

const TWICE: Act = |context| {
    context.put(CALLS, b"a", br#"{"endpoint":"bank","json":7}"#)?;
    context.put(CALLS, b"b", br#"{"endpoint":"bank","json":7}"#)
};
const SCHEDULE: Act = |context| context.put(TIMERS, b"t", br#"{"at_ms":5000,"command":"put"}"#);

impl Run {
    fn calling_at(level: Level, propagates_keys: bool) -> Run {
        let mut run = Run::at(level);
        run.install_caller(1, propagates_keys);
        run
    }

    fn install_caller(&mut self, version: u32, propagates_keys: bool) {
        let mut safeguards = calling();
        safeguards.contract.as_mut().unwrap().propagates_keys = propagates_keys;
        let change = self.switch_with(version, safeguards, add_done);
        self.step(change, Step::Finalize);
    }

    /// Returns the idempotency keys of the calls that `act` requests when `trigger` runs a command.
    fn keys_of(&mut self, act: Act, trigger: impl FnOnce(&mut Run)) -> Vec<CallId> {
        let start = self.machine.calls().next_sequence;
        self.notes.act = Some(act);
        trigger(self);
        self.notes.act = None;
        let queued = calls::queue_page(&self.rows, start).unwrap().calls;
        assert!(!queued.is_empty(), "the command has requested no call");
        assert_eq!(self.machine.digest().rows, self.summed());
        let key = |queued: &calls::Queued| self.stored_call(&queued.call.key).unwrap().idempotency_key();
        queued.iter().map(key).collect()
    }

    pub(super) fn charge_in(&mut self, session: SessionId, sequence: u64, act: Act) -> Vec<CallId> {
        let position = IdempotencyKey {
            session,
            sequence: Sequence(sequence),
            settled: Sequence(0),
        };
        self.keys_of(act, |run| drop(run.request(Some(position), "put", "")))
    }

    fn charge_with(&mut self, request: Request) -> Vec<CallId> {
        self.keys_of(CHARGE, |run| drop(send(run, request)))
    }

    fn charge_by_timer(&mut self) -> Vec<CallId> {
        self.keys_of(TWICE, |run| assert_eq!(run.run_next(), 1))
    }

    fn reinstall(&mut self) {
        self.remove("notes", "");
        while self.machine.catalog().applications.contains_key("notes") {
            self.purge();
        }
        assert_eq!(self.rows.get(CALL_TABLE, &latest_timer_key("notes")).unwrap(), None);
        self.install_caller(1, true);
    }
}

#[track_caller]
fn assert_distinct(keys: &[Vec<CallId>]) {
    let all = keys.concat();
    assert_eq!(BTreeSet::from_iter(&all).len(), all.len(), "{keys:?}");
}

#[test]
fn retry_in_a_session_repeats_its_keys() {
    let mut old = Run::calling_at(LEVEL_MAX, false);
    let session = old.opened();
    let histories = [old.promoted(), old.recovered(1), old.restored(1)];
    let lost = old.charge_in(session, 1, TWICE);
    for mut new in histories {
        let other = new.charge_in(session, 2, TWICE);
        assert_eq!(new.charge_in(session, 1, TWICE), lost);
        assert_ne!(new.call_ref("a").id, old.call_ref("a").id);
        assert_distinct(&[lost.clone(), other]);
    }
}

#[test]
fn only_the_sent_request_determines_the_key() {
    let mut run = Run::calling_at(LEVEL_MAX, false);
    let session = run.opened();
    let mut keys = |act: Act| run.promoted().charge_in(session, 1, act);
    assert_eq!(
        keys(CHARGE),
        keys(|context| context.put(CALLS, b"z", br#"{"endpoint":"bank","within_ms":9}"#))
    );
    assert_distinct(&[
        keys(CHARGE),
        keys(|context| context.put(CALLS, b"a", br#"{"endpoint":"bank","body":"1"}"#)),
        keys(|context| context.put(CALLS, b"a", br#"{"endpoint":"bank","path":"/1"}"#)),
        keys(|context| context.put(CALLS, b"a", br#"{"endpoint":"bank","method":"PUT"}"#)),
        keys(|context| context.put(CALLS, b"a", br#"{"endpoint":"bank","headers":{"a":"1"}}"#)),
    ]);
}

#[test]
fn pending_call_keeps_its_key_when_the_level_rises() {
    let mut run = Run::calling_at(Level(4), false);
    let session = run.opened();
    let key = run.charge_in(session, 1, CHARGE)[0];
    assert_eq!(key, run.call_ref("a").id);
    assert!(run.machine.catalog().incarnations.is_empty());
    let level_max = LEVEL_MAX;
    run.control(Body::RegisterNode(RegisterNode {
        level_max,
        ..register(11, "a")
    }));
    run.control(Body::RaiseLevel(LEVEL_MAX));
    assert_eq!(run.stored_call("a").unwrap().idempotency_key(), key);
    run.act_once(SCHEDULE);
    assert_eq!(run.promoted().charge_by_timer(), run.charge_by_timer());
}

#[test]
fn keyed_commands_repeat_their_keys_only_on_request() {
    for propagates in [false, true] {
        let mut old = Run::calling_at(LEVEL_MAX, propagates);
        let mut new = old.promoted();
        new.install_caller(2, propagates);
        let lost = old.charge_with(keyed("k", "a"));
        assert_eq!(new.charge_with(keyed("k", "a")) == lost, propagates);
    }
}

#[test]
fn propagated_key_belongs_to_one_request() {
    let mut run = Run::calling_at(LEVEL_MAX, true);
    let by_bob = Request {
        caller: Some(Caller::named("bob").into()),
        ..keyed("k", "a")
    };
    let requests = [keyed("k", "a"), keyed("k", "b"), keyed("l", "a"), by_bob];
    let mut keys = requests.map(|request| run.promoted().charge_with(request)).to_vec();
    let mut other_cluster = Run::of(ClusterId(8), LEVEL_MAX);
    other_cluster.install_caller(1, true);
    keys.push(other_cluster.charge_with(keyed("k", "a")));
    run.reinstall();
    keys.push(run.charge_with(keyed("k", "a")));
    assert_distinct(&keys);
}

#[test]
fn propagation_requires_level_5() {
    let mut safeguards = calling();
    safeguards.contract.as_mut().unwrap().propagates_keys = true;
    let mut plan = PlanApplication {
        manifest: Run::manifest(1, 1, &[]),
        code: Code::Native,
        finalize: false,
    };
    add_done(&mut plan.manifest);
    let body = Body::PlanWithSafeguards(PlanWithSafeguards { plan, safeguards });
    assert_eq!(body.needs(), Some(Feature::DerivedCallKeys));
}

#[test]
fn repeated_result_repeats_the_next_key() {
    let mut old = Run::calling_at(LEVEL_MAX, false);
    let session = old.opened();
    let first = old.charge_in(session, 1, CHARGE);
    let (mut new, call) = (old.promoted(), old.call_ref("a"));
    let deliver = |run: &mut Run, body| {
        run.keys_of(CHARGE, |run| {
            assert_eq!(
                run.update_call(&call, response(200, body))[0]["id"],
                first[0].to_string()
            );
        })
    };
    let lost = deliver(&mut old, b"charged");
    assert_eq!(deliver(&mut new, b"already charged"), lost);
    assert_distinct(&[first, lost]);
}

#[test]
fn operators_retry_keeps_the_key() {
    let mut run = Run::calling_at(LEVEL_MAX, false);
    let session = run.opened();
    let key = run.charge_in(session, 1, TWICE)[0];
    run.update_call(&run.call_ref("a"), response(400, b""));
    assert_eq!(run.resolve_call(calls::Action::Retry, "a"), "done");
    let call = run.stored_call("a").unwrap();
    assert_eq!((call.idempotency_key(), call.failure), (key, None));
}

#[test]
fn timer_repeats_its_keys_only_in_another_history() {
    let mut old = Run::calling_at(LEVEL_MAX, false);
    old.act_once(SCHEDULE);
    let mut new = old.promoted();
    let lost = old.charge_by_timer();
    new.time += 60_000;
    assert_eq!(new.charge_by_timer(), lost);
    new.act_once(SCHEDULE);
    let same_time_again = new.charge_by_timer();
    new.reinstall();
    new.act_once(SCHEDULE);
    assert_distinct(&[lost, same_time_again, new.charge_by_timer()]);
}

#[test]
fn retried_kafka_record_repeats_its_key() {
    let mut old = Run::calling_at(LEVEL_MAX, false);
    let producer = old.operate(Operation::NewProducer).unwrap();
    let produce = |run: &mut Run, first, records: &[&str]| {
        let sequenced = Sequenced {
            producer,
            epoch: 0,
            first,
        };
        let operation = super::kafka::keyed("notes.commands.in", Some(sequenced), records);
        run.keys_of(CHARGE, |run| assert!(run.operate(operation).is_ok()))
    };
    let mut new = old.promoted();
    let second = produce(&mut old, 0, &["put=a", "put=a"]);
    let gap = Sequenced {
        producer,
        epoch: 0,
        first: 2,
    };
    let after_gap = new.operate(super::kafka::keyed("notes.commands.in", Some(gap), &["put=a"]));
    assert_eq!(after_gap, Err(crate::kafka::Code::INVALID_PRODUCER_EPOCH));
    let first = produce(&mut new, 0, &["put=a"]);
    assert_eq!(produce(&mut new, 1, &["put=a"]), second);
    assert_ne!(first, second);
}

#[test]
fn keyed_record_outlasts_its_producer() {
    for propagates in [false, true] {
        let mut old = Run::calling_at(LEVEL_MAX, propagates);
        let [first, second] = [1, 2].map(|producers| {
            let mut run = old.promoted();
            let ids = (0..producers).map(|_| run.operate(Operation::NewProducer).unwrap());
            let sequenced = Sequenced {
                producer: Vec::from_iter(ids)[producers - 1],
                epoch: 0,
                first: 0,
            };
            let operation = super::kafka_commands::commands(&["put#k=a"], Some(sequenced));
            run.keys_of(CHARGE, |run| assert!(run.operate(operation).is_ok()))
        });
        assert_eq!(first == second, propagates);
    }
}
