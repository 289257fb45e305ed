//! Tests of sessions: concurrent requests, out-of-order replies and expiry.

use std::collections::BTreeSet;

use client::wire::Code;
use client::wire::frames::{Claim, Outcome, Submit};
use client::wire::limits::COMMAND_BYTES_MAX;
use client::{Claimed, Client, Error, Options, limits};
use environment::real::environment;
use futures::future::{join, join_all};

use crate::fake::{Fake, client_of, drive, drive_until, within};

#[tokio::test]
async fn replies_may_arrive_in_any_order() {
    let environment = environment();
    let leader = Fake::start(&environment).await;
    let client = client_of(&environment, &[&leader]);
    let count = 300_u64;
    let server = async {
        let mut connection = leader.accept_session(5).await;
        let mut waiting = Vec::new();
        for _ in 0..count {
            waiting.push(connection.submit().await);
        }
        let sequences: BTreeSet<u64> = waiting
            .iter()
            .map(|(_, submit)| submit.claim.unwrap().sequence)
            .collect();
        assert_eq!(sequences, (1..=count).collect());
        for (correlation, submit) in waiting.into_iter().rev() {
            let outcome = Outcome::Applied(submit.payload);
            connection.outcome(correlation, outcome).await;
        }
        let (correlation, last) = connection.submit().await;
        assert_eq!(
            last.claim,
            Some(Claim {
                session: 5,
                sequence: count + 1,
                settled: count + 1
            })
        );
        connection.applied(correlation, 9, "last").await;
    };
    let callers = async {
        let payload = |number: u64| number.to_string().into_bytes();
        let replies = join_all((0..count).map(|number| client.submit("ledger", "open", 1, payload(number)))).await;
        for (number, reply) in (0..count).zip(replies) {
            assert_eq!(reply.unwrap().reply, payload(number));
        }
        client.submit("ledger", "open", 1, "last").await
    };
    assert!(drive(&environment, callers, server).await.is_ok());
}

#[tokio::test]
async fn settled_is_lowest_unanswered_sequence() {
    let environment = environment();
    let leader = Fake::start(&environment).await;
    let client = client_of(&environment, &[&leader]);
    let server = async {
        let mut connection = leader.accept_session(5).await;
        let (one, _) = connection.submit().await;
        let (two, _) = connection.submit().await;
        connection.applied(two, 9, "2").await;
        let (three, submit) = connection.submit().await;
        assert_eq!(
            submit.claim,
            Some(Claim {
                session: 5,
                sequence: 3,
                settled: 1
            })
        );
        connection.applied(one, 9, "1").await;
        connection.applied(three, 9, "3").await;
    };
    let callers = join(client.submit("ledger", "open", 1, "1"), async {
        client.submit("ledger", "open", 1, "2").await.unwrap();
        client.submit("ledger", "open", 1, "3").await.unwrap();
    });
    drive(&environment, callers, server).await.0.unwrap();
}

#[tokio::test]
async fn in_flight_requests_are_limited() {
    let environment = environment();
    let leader = Fake::start(&environment).await;
    let options = Options {
        in_flight_max: 3,
        ..Options::new([leader.address()])
    };
    let client = Client::connect(environment.clone(), options).unwrap();
    let server = async {
        let mut connection = leader.accept_session(5).await;
        let mut unanswered = Vec::new();
        for _ in 0..20 {
            unanswered.push(connection.submit().await.0);
            assert!(unanswered.len() <= 3);
            if unanswered.len() == 3 {
                for correlation in unanswered.drain(..) {
                    connection.applied(correlation, 9, "").await;
                }
            }
        }
        for correlation in unanswered {
            connection.applied(correlation, 9, "").await;
        }
    };
    let replies = drive(
        &environment,
        join_all((0..20).map(|_| client.submit("l", "o", 1, ""))),
        server,
    )
    .await;
    assert!(replies.iter().all(Result::is_ok));
}

#[tokio::test]
async fn in_flight_bytes_are_limited() {
    let environment = environment();
    let leader = Fake::start(&environment).await;
    let client = client_of(&environment, &[&leader]);
    let fit = limits::IN_FLIGHT_BYTES_MAX / COMMAND_BYTES_MAX;
    let count = 2 * fit;
    let server = async {
        let mut connection = leader.accept_session(5).await;
        for _ in 0..2 {
            let mut unanswered = Vec::new();
            for _ in 0..fit {
                unanswered.push(connection.submit().await.0);
            }
            let sent = client.counts().attempts as usize;
            assert_eq!(
                sent % fit,
                0,
                "{sent} requests were sent, but the limit allows {fit} at a time"
            );
            for correlation in unanswered {
                connection.applied(correlation, 9, "").await;
            }
        }
    };
    let payload = bytes::Bytes::from(vec![b' '; COMMAND_BYTES_MAX]);
    let one_by_one = join_all((0..count).map(|_| client.submit("l", "o", 1, payload.clone())));
    assert!(drive(&environment, one_by_one, server).await.iter().all(Result::is_ok));
}

#[tokio::test]
async fn caller_key_is_preserved_and_expiry_reports_doubt() {
    let environment = environment();
    let leader = Fake::start(&environment).await;
    let client = client_of(&environment, &[&leader]);
    let idempotency_key = Claim {
        session: 3,
        sequence: 8,
        settled: 2,
    };
    let server = async {
        let mut connection = leader.accept().await;
        let (correlation, first) = connection.submit().await;
        assert_eq!(first.claim, Some(idempotency_key));
        connection.outcome(correlation, Outcome::SessionExpired).await;
        let _ = connection.submit().await;
        drop(connection);
        let mut connection = leader.accept().await;
        let (correlation, again) = connection.submit().await;
        assert_eq!(again.claim, Some(idempotency_key));
        connection.outcome(correlation, Outcome::SessionExpired).await;
    };
    let callers = async {
        let first = client.submit_with_key(idempotency_key, "ledger", "open", 1, "{}").await;
        (
            first,
            client.submit_with_key(idempotency_key, "ledger", "open", 1, "{}").await,
        )
    };
    let (first, second) = drive(&environment, callers, server).await;
    assert_eq!(first, Ok(Claimed::SessionExpired { in_doubt: false }));
    assert_eq!(second, Ok(Claimed::SessionExpired { in_doubt: true }));
}

#[tokio::test]
async fn stuck_request_bounds_sequence_spread() {
    let environment = environment();
    let leader = Fake::start(&environment).await;
    let client = client_of(&environment, &[&leader]);
    let rest = limits::SEQUENCE_SPREAD_MAX + 100;
    let server = async {
        let mut connection = leader.accept_session(5).await;
        let (stuck, _) = connection.submit().await;
        for _ in 1..limits::SEQUENCE_SPREAD_MAX {
            let (correlation, submit) = connection.submit().await;
            assert!(submit.claim.unwrap().sequence <= limits::SEQUENCE_SPREAD_MAX);
            connection.applied(correlation, 9, "").await;
        }
        connection.applied(stuck, 9, "").await;
        for _ in limits::SEQUENCE_SPREAD_MAX..=rest {
            let (correlation, _) = connection.submit().await;
            connection.applied(correlation, 9, "").await;
        }
    };
    let callers = join(client.submit("l", "o", 1, "stuck"), async {
        for _ in 0..rest {
            client.submit("l", "o", 1, "").await.unwrap();
        }
    });
    drive(&environment, callers, server).await.0.unwrap();
}

#[tokio::test]
async fn expired_session_is_renewed_if_not_applied() {
    let environment = environment();
    let leader = Fake::start(&environment).await;
    let client = client_of(&environment, &[&leader]);
    let server = async {
        let mut connection = leader.accept_session(5).await;
        let (correlation, _) = connection.submit().await;
        connection.outcome(correlation, Outcome::SessionExpired).await;
        connection.open_session(6).await;
        let (correlation, again) = connection.submit().await;
        assert_eq!(
            again.claim,
            Some(Claim {
                session: 6,
                sequence: 1,
                settled: 1
            })
        );
        connection.applied(correlation, 40, "done").await;
    };
    assert!(
        drive(&environment, client.submit("ledger", "open", 1, "{}"), server)
            .await
            .is_ok()
    );
    assert_eq!(client.counts().sessions, 2);
}

#[tokio::test]
async fn expiry_after_lost_reply_is_unknown_outcome() {
    let environment = environment();
    let leader = Fake::start(&environment).await;
    let client = client_of(&environment, &[&leader]);
    let server = async {
        let mut connection = leader.accept_session(5).await;
        let _ = connection.submit().await;
        drop(connection);
        let mut connection = leader.accept().await;
        let (correlation, again) = connection.submit().await;
        assert_eq!(again.claim.unwrap().session, 5);
        connection.outcome(correlation, Outcome::SessionExpired).await;
        connection.open_session(6).await;
        let (correlation, next) = connection.submit().await;
        assert_eq!(
            next.claim,
            Some(Claim {
                session: 6,
                sequence: 1,
                settled: 1
            })
        );
        connection.applied(correlation, 40, "done").await;
    };
    let callers = async {
        let first = client.submit("ledger", "open", 1, "1").await;
        assert!(matches!(first, Err(Error::OutcomeUnknown(_))), "{first:?}");
        client.submit("ledger", "open", 1, "2").await
    };
    assert!(drive(&environment, callers, server).await.is_ok());
    assert_eq!(client.counts().unknown, 1);
}

#[tokio::test]
async fn request_without_idempotency_key_is_not_resent() {
    let environment = environment();
    let leader = Fake::start(&environment).await;
    let client = client_of(&environment, &[&leader]);
    let submit = Submit {
        claim: None,
        application: "ledger".into(),
        command: "open".into(),
        version: 1,
        payload: "{}".into(),
    };
    let server = async {
        let mut connection = leader.accept().await;
        // A request that was rejected without any effect is safe to retry.
        let (correlation, _) = connection.submit().await;
        connection.error(correlation, Code::Overloaded, None).await;
        let (_, again) = connection.submit().await;
        assert_eq!(again, submit);
        drop(connection);
        loop {
            let sent = leader.accept().await.receive().await;
            assert_eq!(sent, None, "the request was sent again");
        }
    };
    let result = drive_until(&environment, client.forward(submit.clone()), server).await;
    assert!(matches!(result, Err(Error::OutcomeUnknown(_))), "{result:?}");
}

#[tokio::test]
async fn forward_preserves_key_and_returns_expiry() {
    let environment = environment();
    let leader = Fake::start(&environment).await;
    let client = client_of(&environment, &[&leader]);
    let idempotency_key = Some(Claim {
        session: 3,
        sequence: 8,
        settled: 2,
    });
    let submit = Submit {
        claim: idempotency_key,
        application: "ledger".into(),
        command: "open".into(),
        version: 1,
        payload: "{}".into(),
    };
    let server = async {
        let mut connection = leader.accept().await;
        let (_, first) = connection.submit().await;
        assert_eq!(first, submit);
        drop(connection);
        let mut connection = leader.accept().await;
        let (correlation, again) = connection.submit().await;
        assert_eq!(again, submit);
        connection.outcome(correlation, Outcome::SessionExpired).await;
    };
    let reply = drive(&environment, client.forward(submit.clone()), server)
        .await
        .unwrap();
    assert_eq!(reply.outcome, Outcome::SessionExpired);
}

#[tokio::test]
async fn open_session_returns_session_id() {
    let environment = environment();
    let leader = Fake::start(&environment).await;
    let client = client_of(&environment, &[&leader]);
    let (session, _connection) = within(&environment, join(client.open_session(), leader.accept_session(12))).await;
    assert_eq!(session, Ok(12));
}
