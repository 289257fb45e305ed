//! Tests that a purge deletes the stored replies of its application.

use super::request_keys::{keyed, send};
use super::*;
use crate::outcome::owner::Owner;

pub(super) fn in_session(run: &mut Run, payload: &str) -> Request {
    let Decision::SessionOpened { session, .. } = run.control(Body::OpenSession) else {
        panic!("no session was opened");
    };
    let (sequence, settled) = (Sequence(1), Sequence(1));
    Request {
        request_key: None,
        idempotency_key: Some(IdempotencyKey {
            session,
            sequence,
            settled,
        }),
        ..keyed("", payload)
    }
}

/// Purges `notes`, and returns the number of replies that the purge has left.
pub(super) fn purge(run: &mut Run) -> u64 {
    assert!(matches!(run.remove("notes", ""), Decision::Done { .. }));
    while run.machine.catalog().removed.contains_key("notes") {
        run.purge();
    }
    run.machine.catalog().replies_left_by_purge("notes", None)
}

pub(super) fn is_rejected(run: &mut Run, request: &Request) -> bool {
    matches!(send(run, request.clone()).outcome, Outcome::Failed(it) if it.code() == FailureCode::SequenceReused)
}

fn reinstall(run: &mut Run) {
    let change = run.switched(1, 1, &[]);
    run.step(change, Step::Finalize);
}

#[test]
fn purge_replaces_replies_from_level_5() {
    for level in [Level(4), LEVEL_MAX] {
        let mut run = Run::with_notes_at(level, &[]);
        let requests = [keyed("key", "a one"), in_session(&mut run, "b two")];
        let replies = requests.clone().map(|request| send(&mut run, request));
        assert_eq!(purge(&mut run), 0);
        reinstall(&mut run);
        for (request, reply) in requests.iter().zip(replies) {
            assert_eq!(is_rejected(&mut run, request), level == LEVEL_MAX);
            assert_eq!(send(&mut run, request.clone()) == reply, level < LEVEL_MAX);
        }
        assert!(!is_rejected(&mut run, &keyed("new", "a one")));
        assert_eq!(run.machine.digest().rows, run.summed());
    }
}

#[test]
fn purge_of_many_keys_takes_batches() {
    let mut run = Run::with_notes_at(LEVEL_MAX, &[]);
    let requests = Vec::from_iter((0..=crate::limits::PURGE_ROWS_MAX).map(|key| keyed(&key.to_string(), "a one")));
    for batch in requests.chunks(1000) {
        run.entry(Body::RequestsBy(RequestsBy(batch.to_vec()))).unwrap();
    }
    purge(&mut run);
    for request in [&requests[0], requests.last().unwrap()] {
        let id = crate::request_keys::key_id(None, request.request_key.as_ref().unwrap());
        let record = run.machine.find_key(id, &run.rows).unwrap().unwrap();
        assert_eq!(record.owner, Some(Owner::PURGED));
    }
    assert_eq!(run.machine.next_key_deletion(), run.machine.request_keys().next_expiry);
}

#[test]
fn replies_without_owner_are_listed_and_rejected() {
    let mut run = Run::with_notes_at(Level(4), &[]);
    let requests = [keyed("key", "a one"), in_session(&mut run, "b two")];
    requests
        .iter()
        .for_each(|request| drop(send(&mut run, request.clone())));
    run.machine.catalog_mut().cluster.level = LEVEL_MAX;
    assert_eq!(purge(&mut run), 2);
    reinstall(&mut run);
    assert!(requests.iter().all(|request| is_rejected(&mut run, request)));
    let later = keyed("new", "a one");
    assert_eq!(send(&mut run, later.clone()), send(&mut run, later));
}

#[test]
fn write_belongs_to_each_of_its_collections() {
    let payload = br#"{"writes": [{"collection": "a", "value": {"collection": "c"}}, {"collection": "\u0062"}]}"#;
    let owner = Owner::named("documents", None).with_collections_of(payload);
    let scopes = [None, Some("a"), Some("b"), Some("c")].map(|it| Owner::named("documents", it));
    assert_eq!(scopes.map(|it| owner.is_within(&it)), [true, true, true, false]);
    assert!(!owner.is_within(&Owner::named("other", None)));
}

#[test]
fn adopted_purge_does_not_hide_a_later_one() {
    let mut run = Run::with_notes_at(LEVEL_MAX, &[]);
    let earlier = crate::request_keys::model::Purge {
        index: Index(1_000_000),
        keys_before: 0,
        is_complete: true,
        unowned: 0,
    };
    run.machine.adopt_purges([(("notes".to_owned(), None), earlier)]);
    let request = in_session(&mut run, "a one");
    send(&mut run, request.clone());
    purge(&mut run);
    assert!(is_rejected(&mut run, &request));
}

#[test]
fn purge_spares_later_replies_without_owner() {
    let mut run = Run::with_notes_at(LEVEL_MAX, &[]);
    purge(&mut run);
    reinstall(&mut run);
    // A takeover from a released cluster brings such replies.
    run.machine.catalog_mut().cluster.level = Level(4);
    let request = in_session(&mut run, "a one");
    let reply = send(&mut run, request.clone());
    run.machine.catalog_mut().cluster.level = LEVEL_MAX;
    assert_eq!(send(&mut run, request), reply);
}
