//! Calls in a takeover.

use super::*;
use crate::apply::tests::calls::{CHARGE, ONCE, response};
use crate::calls::{CALLS, Update};

fn calling_clusters(level: Level) -> (Run, Run) {
    let (mut blue, mut green) = (Run::at(LEVEL_MAX), Run::of(GREEN, level));
    blue.switch_to_calling(1);
    if level == LEVEL_MAX {
        green.switch_to_calling(1);
    }
    (blue, green)
}

/// Lets `target` take over from `source`.
fn take_over(target: &mut Run, source: &mut Run) {
    let (to, change) = (
        target.machine.catalog().cluster.id,
        target.takes_over(source.machine.catalog().cluster.id),
    );
    let step = |step| Body::HandOver(HandOver { to, change, step });
    let (addresses, hold_ms) = (vec!["127.0.0.1:1".to_owned()], 5000);
    let fence = done(source.control(step(HandoverStep::Fence { addresses, hold_ms }))).unwrap();
    target.takeover_step(change, TakeoverStep::Fenced { fence }).unwrap();
    target.carry_from(source, change).unwrap();
    let serves = |run: &Run| run.machine.catalog().serves_application("notes");
    assert_eq!((serves(source), serves(target)), (false, false));
    done(source.control(step(HandoverStep::Commit { fence }))).unwrap();
    target.opens(change, fence);
    assert!(!serves(source));
}

#[test]
fn calls_move_with_their_keys_and_return() {
    let (mut blue, mut green) = calling_clusters(LEVEL_MAX);
    let session = blue.opened();
    let key = blue.charge_in(session, 1, CHARGE)[0];
    blue.act_once(ONCE);
    // These calls need more than one page.
    blue.act_once(|context| {
        let call = format!(r#"{{"endpoint":"bank","body":"{}"}}"#, "x".repeat(600_000));
        [b"x", b"y", b"z"]
            .iter()
            .try_for_each(|key| context.put(CALLS, *key, call.as_bytes()))
    });
    blue.pause_calls(Some("mail"), true);
    green.machine.catalog_mut().cluster.calls.epoch = 5;
    take_over(&mut green, &mut blue);
    let call = green.call_ref("a");
    assert_eq!(
        (green.stored_call("a").unwrap().idempotency_key(), green.call_counts()),
        (key, (5, 0))
    );
    assert_ne!(call.id, key);
    let control = &green.machine.catalog().cluster.calls;
    assert!(control.pauses("mail") && !control.pauses("bank"));
    assert!(green.stored_call("once").unwrap().is_unsent(control));

    let step = response(200, b"");
    assert_eq!(green.update_call(&call, step.clone()).len(), 1);
    let late = Body::UpdateCalls(vec![Update { call, step }]);
    assert_eq!(done(blue.control(late)), Err("not_serving"));
    green.pause_calls(None, false);
    take_over(&mut blue, &mut green);
    assert_eq!((blue.stored_call("a"), blue.call_counts()), (None, (4, 0)));
    assert!(!blue.machine.catalog().cluster.calls.pauses("mail"));
}

#[test]
fn forced_takeover_pauses_calls() {
    let (mut blue, mut green) = calling_clusters(LEVEL_MAX);
    blue.act_once(ONCE);
    let change = green.takes_over(blue.machine.catalog().cluster.id);
    let fence = blue.fence(change);
    green.takeover_step(change, TakeoverStep::Fenced { fence }).unwrap();
    green.carry_from(&blue, change).unwrap();
    let forced = TakeoverStep::Open { fence, forced: true };
    green.takeover_step(change, forced).unwrap();
    green.opens(change, fence);
    let control = &green.machine.catalog().cluster.calls;
    assert!(control.pauses("bank") && !green.stored_call("once").unwrap().is_unsent(control));
}

#[test]
fn reopening_pauses_calls() {
    let (mut blue, mut green) = calling_clusters(LEVEL_MAX);
    blue.act_once(ONCE);
    take_over(&mut green, &mut blue);
    blue.hand_over(ChangeId(0), HandoverStep::Reopen).unwrap();
    let control = &blue.machine.catalog().cluster.calls;
    assert!(control.pauses("bank") && !blue.stored_call("once").unwrap().is_unsent(control));
}

#[test]
fn level_2_ignores_the_pause() {
    let (mut blue, mut green) = calling_clusters(Level(2));
    blue.pause_calls(None, true);
    take_over(&mut green, &mut blue);
    let cluster = &green.machine.catalog().cluster;
    assert_eq!(
        (&cluster.calls, &*cluster.access),
        (&Default::default(), &Access::default())
    );
}

#[test]
fn level_4_receives_a_derived_key_as_the_id() {
    let (mut blue, mut green) = calling_clusters(Level(4));
    green.switch_to_calling(1);
    let session = blue.opened();
    let key = blue.charge_in(session, 1, CHARGE)[0];
    take_over(&mut green, &mut blue);
    let call = green.stored_call("a").unwrap();
    assert_eq!((call.id, call.derived_key), (key, None));
}
