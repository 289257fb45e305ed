//! Tests of leader discovery and failover.

use std::time::Duration;

use client::limits::HOPS_MAX;
use client::wire::Code;
use client::{Client, Error, Options};
use environment::real::environment;

use crate::fake::{Fake, client_of, client_with, drive, unused_address, within};

#[tokio::test]
async fn follows_not_leader_redirect() {
    let environment = environment();
    let (follower, leader) = (Fake::start(&environment).await, Fake::start(&environment).await);
    let client = client_of(&environment, &[&follower]);
    let server = async {
        let mut connection = follower.accept().await;
        let (correlation, _) = connection.receive().await.unwrap();
        connection
            .error(correlation, Code::NotLeader, Some(leader.address()))
            .await;
        let mut connection = leader.accept_session(5).await;
        let (correlation, submit) = connection.submit().await;
        assert_eq!(
            (submit.application.as_str(), submit.command.as_str(), submit.version),
            ("ledger", "open", 3)
        );
        assert_eq!(&submit.payload[..], b"{}");
        let idempotency_key = submit.claim.unwrap();
        assert_eq!(
            (
                idempotency_key.session,
                idempotency_key.sequence,
                idempotency_key.settled
            ),
            (5, 1, 1)
        );
        connection.applied(correlation, 40, "done").await;
    };
    let traced = drive(&environment, client.submit_traced("ledger", "open", 3, "{}"), server).await;
    let reply = traced.result.unwrap();
    assert_eq!((reply.index, &reply.reply[..], traced.attempts), (40, &b"done"[..], 1));
    let counts = client.counts();
    assert_eq!(
        (counts.leader_moves, counts.retries, counts.failed, counts.disconnects),
        (1, 0, 0, 0)
    );
}

#[tokio::test]
async fn follows_handshake_leader_hint_before_sending() {
    let environment = environment();
    let (mut follower, leader) = (Fake::start(&environment).await, Fake::start(&environment).await);
    follower.hello.leader_http = Some(leader.address());
    let client = client_of(&environment, &[&follower]);
    let server = async {
        follower.accept().await.closed().await;
        let (mut connection, hello) = leader.accept_hello().await;
        assert_eq!(hello.cluster, Some(77));
        connection.open_session(5).await;
        let (correlation, _) = connection.submit().await;
        connection.applied(correlation, 40, "done").await;
    };
    let traced = drive(&environment, client.submit_traced("ledger", "open", 1, "{}"), server).await;
    assert_eq!((traced.result.is_ok(), traced.attempts), (true, 1));
}

#[tokio::test]
async fn disconnect_retries_with_same_idempotency_key() {
    let environment = environment();
    let (mut first, second) = (Fake::start(&environment).await, Fake::start(&environment).await);
    // The client discovers the second address through the handshake.
    first.hello.members_http = vec![first.address(), second.address()];
    let client = client_of(&environment, &[&first]);
    let server = async {
        let mut connection = first.accept_session(5).await;
        let (_, before) = connection.submit().await;
        drop(connection);
        let mut connection = second.accept().await;
        let (correlation, again) = connection.submit().await;
        assert_eq!(again, before);
        connection.applied(correlation, 40, "done").await;
    };
    let traced = drive(&environment, client.submit_traced("ledger", "open", 1, "{}"), server).await;
    assert_eq!((traced.result.is_ok(), traced.attempts), (true, 2));
    let counts = client.counts();
    assert_eq!(
        (counts.attempts, counts.retries, counts.disconnects, counts.failed),
        (2, 1, 1, 0)
    );
}

#[tokio::test]
async fn former_leader_can_complete_pending_requests() {
    let environment = environment();
    let (old, new) = (Fake::start(&environment).await, Fake::start(&environment).await);
    let client = client_of(&environment, &[&old]);
    let server = async {
        let mut left = old.accept_session(5).await;
        let (one, _) = left.submit().await;
        let (two, _) = left.submit().await;
        left.error(two, Code::NotLeader, Some(new.address())).await;
        let mut connection = new.accept().await;
        let (again, submit) = connection.submit().await;
        assert_eq!(submit.claim.unwrap().sequence, 2);
        left.applied(one, 40, "one").await;
        left.closed().await;
        connection.applied(again, 41, "two").await;
    };
    let callers = futures::future::join(
        client.submit_traced("ledger", "open", 1, "1"),
        client.submit_traced("ledger", "open", 1, "2"),
    );
    let (one, two) = drive(&environment, callers, server).await;
    assert_eq!((one.result.unwrap().index, one.attempts), (40, 1));
    assert_eq!((two.result.unwrap().index, two.attempts), (41, 2));
}

#[tokio::test]
async fn overloaded_leader_is_retried_after_delay() {
    let environment = environment();
    let leader = Fake::start(&environment).await;
    let client = client_of(&environment, &[&leader]);
    let server = async {
        let mut connection = leader.accept_session(5).await;
        let (correlation, before) = connection.submit().await;
        connection.error(correlation, Code::Overloaded, None).await;
        let (correlation, again) = connection.submit().await;
        assert_eq!(again, before);
        connection.applied(correlation, 40, "done").await;
    };
    let traced = drive(&environment, client.submit_traced("ledger", "open", 1, "{}"), server).await;
    assert_eq!((traced.result.is_ok(), traced.attempts), (true, 2));
}

#[tokio::test]
async fn unreachable_leader_hint_does_not_loop() {
    let environment = environment();
    let (follower, leader) = (Fake::start(&environment).await, Fake::start(&environment).await);
    let gone = unused_address(&environment).await;
    let client = client_of(&environment, &[&follower, &leader]);
    let server = async {
        let mut connection = follower.accept().await;
        let (correlation, _) = connection.receive().await.unwrap();
        connection.error(correlation, Code::NotLeader, Some(gone)).await;
        let mut connection = leader.accept_session(5).await;
        let (correlation, _) = connection.submit().await;
        connection.applied(correlation, 40, "done").await;
    };
    assert!(
        drive(&environment, client.submit("ledger", "open", 1, "{}"), server)
            .await
            .is_ok()
    );
}

#[tokio::test]
async fn unresponsive_leader_causes_failover() {
    let environment = environment();
    let (silent, awake) = (Fake::start(&environment).await, Fake::start(&environment).await);
    let client = client_of(&environment, &[&silent, &awake]);
    let server = async {
        let mut connection = silent.accept_session(5).await;
        let (_, before) = connection.submit().await;
        let mut other = awake.accept().await;
        let (correlation, again) = other.submit().await;
        assert_eq!(again, before);
        other.applied(correlation, 40, "done").await;
    };
    assert!(
        drive(&environment, client.submit("ledger", "open", 1, "{}"), server)
            .await
            .is_ok()
    );
}

#[tokio::test]
async fn node_of_other_cluster_is_rejected() {
    let environment = environment();
    let (ours, mut theirs) = (Fake::start(&environment).await, Fake::start(&environment).await);
    theirs.hello.cluster = 78;
    let client = client_with(&environment, &[&ours, &theirs], Duration::from_secs(20));
    let server = async {
        let mut connection = ours.accept_session(5).await;
        let _ = connection.submit().await;
        drop(connection);
        let mut stranger = theirs.accept().await;
        stranger.closed().await;
        let mut connection = ours.accept().await;
        let (correlation, _) = connection.submit().await;
        connection.applied(correlation, 40, "done").await;
    };
    assert!(
        drive(&environment, client.submit("ledger", "open", 1, "{}"), server)
            .await
            .is_ok()
    );
}

#[tokio::test]
async fn connections_close_with_the_last_clone() {
    let environment = environment();
    let leader = Fake::start(&environment).await;
    let client = client_of(&environment, &[&leader]);
    let clone = client.clone();
    drop(client);
    let (session, mut connection) = within(
        &environment,
        futures::future::join(clone.open_session(), leader.accept_session(5)),
    )
    .await;
    assert_eq!(session, Ok(5));
    drop(clone);
    within(&environment, connection.closed()).await;
}

#[tokio::test]
async fn options_are_checked() {
    let invalid = Options {
        in_flight_max: 1025,
        ..Options::new(["h:1"])
    };
    assert!(matches!(
        Client::connect(environment(), invalid),
        Err(Error::Invalid(_))
    ));
}

#[tokio::test]
async fn redirect_cycle_is_bounded() {
    let environment = environment();
    let (mut one, mut two) = (Fake::start(&environment).await, Fake::start(&environment).await);
    one.hello.leader_http = Some(two.address());
    two.hello.leader_http = Some(one.address());
    let client = client_of(&environment, &[&one]);
    let server = async {
        for hop in 0..HOPS_MAX {
            let requested = if hop.is_multiple_of(2) { &one } else { &two };
            requested.accept().await.closed().await;
        }
        // After `HOPS_MAX` redirects, the client ignores the leader hint and uses the node that it reached.
        let reached = if HOPS_MAX.is_multiple_of(2) { &one } else { &two };
        let mut connection = reached.accept_session(5).await;
        let (correlation, _) = connection.submit().await;
        connection.applied(correlation, 40, "done").await;
    };
    let traced = drive(&environment, client.submit_traced("ledger", "open", 1, "{}"), server).await;
    assert!(traced.result.is_ok(), "{traced:?}");
}
