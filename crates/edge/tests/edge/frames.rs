use std::time::Duration;

use bytes::Bytes;
use client::wire::Code;
use client::wire::frames::{ErrorAnswer, FromClient, FromServer, Get, Hello, Outcome, Reply, Row};
use client::wire::limits::{COMMAND_BYTES_MAX, FRAME_BYTES_MAX};
use edge::{EdgeOptions, Limits};
use machine::{Consistency, ReadError, SubmitError};
use tokio::io::AsyncWriteExt;

use crate::fake::{Fake, OTHER, node};
use crate::framer::{FrameClient, hello, keyed_submit, submit};
use crate::{limits, serve, serve_with};

fn code_of(response: &FromServer) -> Code {
    match response {
        FromServer::Error(error) => error.code,
        other => panic!("{other:?}"),
    }
}

fn error_of(response: FromServer) -> ErrorAnswer {
    match response {
        FromServer::Error(error) => error,
        other => panic!("{other:?}"),
    }
}

#[tokio::test]
async fn handshake_checks_version_and_cluster() {
    let served = serve(Fake::leading()).await;
    let (_framer, response) = FrameClient::connect(&served.http).await;
    assert_eq!((response.version, response.cluster, response.node), (1, 0xc1, 1));
    assert_eq!(response.binary, "0.1.0");
    assert_eq!(response.leader_http, Some(served.edge.address().to_string()));
    assert_eq!(response.members_http, [served.edge.address().to_string()]);

    let with = |change: fn(&mut Hello)| {
        let mut hello = hello();
        change(&mut hello);
        hello
    };
    for (hello, code) in [
        (
            with(|hello| (hello.version_min, hello.version_max) = (2, 9)),
            Code::VersionUnsupported,
        ),
        (with(|hello| hello.cluster = Some(5)), Code::WrongCluster),
    ] {
        let (mut framer, response) = FrameClient::handshake(&served.http, hello).await;
        assert_eq!(code_of(&response), code);
        assert_eq!(framer.next().await, None, "the connection should be closed");
    }
    served.fake.state.lock().catalog.cluster.id.0 = 0;
    let (_framer, response) = FrameClient::handshake(&served.http, hello()).await;
    assert_eq!(code_of(&response), Code::Unavailable);
    served.fake.state.lock().catalog.cluster.id.0 = 0xc1;
    let (_framer, response) = FrameClient::handshake(&served.http, with(|hello| hello.cluster = Some(0xc1))).await;
    assert!(matches!(response, FromServer::HelloAnswer(_)));
}

#[tokio::test]
async fn command_outcomes_are_passed_through() {
    let served = serve(Fake::leading()).await;
    let (mut framer, _) = FrameClient::connect(&served.http).await;
    let mut ask = async |correlation, command: &str| match framer
        .request(correlation, FromClient::Submit(submit(command, "{}")))
        .await
    {
        FromServer::Reply(reply) => reply,
        other => panic!("{other:?}"),
    };
    let applied = ask(1, "transfer").await;
    assert_eq!(
        applied,
        Reply {
            index: 11,
            outcome: Outcome::Applied(Bytes::from_static(b"{}"))
        }
    );
    assert!(matches!(ask(2, "refuse").await.outcome, Outcome::Refused(_)));
    assert!(matches!(ask(3, "expired").await.outcome, Outcome::SessionExpired));
    match ask(4, "trap").await.outcome {
        Outcome::Failed(failure) => assert_eq!(failure.code, Code::ApplicationTrapped),
        other => panic!("{other:?}"),
    }
    let opened = framer.request(5, FromClient::OpenSession).await;
    assert_eq!(opened, FromServer::SessionOpened(15));
    framer.request(6, FromClient::Submit(keyed_submit("transfer", 3))).await;
    let idempotency_key = served
        .fake
        .state
        .lock()
        .requests
        .last()
        .unwrap()
        .idempotency_key
        .unwrap();
    assert_eq!(
        (
            idempotency_key.session.0,
            idempotency_key.sequence.0,
            idempotency_key.settled.0
        ),
        (7, 3, 3)
    );
}

#[tokio::test]
async fn rows_are_read_by_key() {
    let served = serve(Fake::leading()).await;
    served.fake.put_row("accounts", "ada", "1");
    let (mut framer, _) = FrameClient::connect(&served.http).await;
    let get = |table: &str, key: &'static str, stale| {
        FromClient::Get(Get {
            application: "ledger".into(),
            table: table.into(),
            key: key.into(),
            stale,
        })
    };
    let row = |document: Option<&'static str>| {
        FromServer::Row(Row {
            index: 10,
            document: document.map(Bytes::from),
        })
    };
    assert_eq!(framer.request(1, get("accounts", "ada", false)).await, row(Some("1")));
    assert_eq!(framer.request(2, get("accounts", "eve", true)).await, row(None));
    let consistencies = served.fake.state.lock().consistencies.clone();
    assert_eq!(consistencies, [Consistency::Linearizable, Consistency::Stale]);
    let unknown = framer.request(3, get("nothing", "ada", false)).await;
    assert_eq!(code_of(&unknown), Code::UnknownTable);
    let unconfirmed = Err(ReadError::Unconfirmed("no leader".into()));
    served.fake.state.lock().reads.push_back(unconfirmed);
    let unconfirmed = framer.request(4, get("accounts", "ada", false)).await;
    assert_eq!(code_of(&unconfirmed), Code::ReadUnconfirmed);
}

#[tokio::test]
async fn pipelined_requests_complete_out_of_order() {
    let served = serve(Fake::leading()).await;
    let (mut framer, _) = FrameClient::connect(&served.http).await;
    let count = 4000;
    let wait: Vec<_> = (1..=count)
        .map(|id| (id, FromClient::Submit(submit("wait", id.to_string()))))
        .collect();
    framer.send(&wait).await;
    served.fake.seen(count as usize).await;
    // A later request overtakes all the blocked ones.
    let first = framer.request(9999, FromClient::Submit(submit("transfer", "{}"))).await;
    assert!(matches!(first, FromServer::Reply(_)));
    served.fake.gate.add_permits(count as usize);
    let responses = framer.collect(count as usize).await;
    for (id, response) in responses {
        match response {
            FromServer::Reply(reply) => assert_eq!(reply.outcome, Outcome::Applied(id.to_string().into())),
            other => panic!("{other:?}"),
        }
    }
}

#[tokio::test]
async fn in_flight_limit_is_enforced() {
    let options = EdgeOptions {
        limits: Limits {
            in_flight_max: 3,
            ..limits()
        },
        ..EdgeOptions::default()
    };
    let served = serve_with(Fake::leading(), options).await;
    let (mut framer, _) = FrameClient::connect(&served.http).await;
    let wait: Vec<_> = (1..=10)
        .map(|id| (id, FromClient::Submit(submit("wait", "1"))))
        .collect();
    framer.send(&wait).await;
    served.fake.seen(3).await;
    // Serving another connection gives the server time to read more from the first, if it were going to.
    let (mut other, _) = FrameClient::connect(&served.http).await;
    other.request(1, FromClient::Submit(submit("transfer", "{}"))).await;
    assert_eq!(served.fake.state.lock().requests.len(), 4);
    served.fake.gate.add_permits(10);
    framer.collect(10).await;
}

#[tokio::test]
async fn submit_errors_map_to_codes() {
    let served = serve(Fake::leading()).await;
    let (mut framer, _) = FrameClient::connect(&served.http).await;
    for (error, code) in [
        (SubmitError::OutcomeUnknown("lost".into()), Code::OutcomeUnknown),
        (SubmitError::Overloaded("full".into()), Code::Overloaded),
        (SubmitError::TooLarge("too large".into()), Code::TooLarge),
        (SubmitError::Unavailable("stopping".into()), Code::Unavailable),
    ] {
        served.fake.state.lock().submits.push_back(Err(error));
        let error = error_of(framer.request(1, FromClient::Submit(submit("transfer", "{}"))).await);
        assert_eq!((error.code, error.leader_http), (code, None));
    }
    let large = submit("transfer", vec![b' '; COMMAND_BYTES_MAX + 1]);
    assert_eq!(
        code_of(&framer.request(1, FromClient::Submit(large)).await),
        Code::TooLarge
    );
    assert!(matches!(
        framer.request(1, FromClient::OpenSession).await,
        FromServer::SessionOpened(_)
    ));
}

#[tokio::test]
async fn follower_redirects_to_leader() {
    let served = serve(Fake::following(Some(OTHER))).await;
    served
        .fake
        .state
        .lock()
        .catalog
        .cluster
        .nodes
        .insert(OTHER, node("two", "10.0.0.2:7070".into()));
    let (mut framer, hello) = FrameClient::connect(&served.http).await;
    assert_eq!(hello.leader_http.as_deref(), Some("10.0.0.2:7070"));
    for request in [FromClient::Submit(submit("transfer", "{}")), FromClient::OpenSession] {
        let error = error_of(framer.request(1, request).await);
        assert_eq!(
            (error.code, error.leader_http.as_deref()),
            (Code::NotLeader, Some("10.0.0.2:7070"))
        );
    }
}

#[tokio::test]
async fn request_is_held_until_leader_exists() {
    let options = EdgeOptions {
        limits: Limits {
            hold_max: Duration::from_secs(60),
            ..limits()
        },
        ..EdgeOptions::default()
    };
    let served = serve_with(Fake::following(None), options).await;
    served
        .fake
        .state
        .lock()
        .catalog
        .cluster
        .nodes
        .insert(OTHER, node("two", "10.0.0.2:7070".into()));
    let (mut framer, _) = FrameClient::connect(&served.http).await;
    framer.send(&[(1, FromClient::Submit(submit("transfer", "{}")))]).await;
    served.fake.seen(1).await;
    served.fake.change_with(|state| state.leader = Some(OTHER));
    let error = error_of(framer.next().await.unwrap().1);
    assert_eq!(
        (error.code, error.leader_http.as_deref()),
        (Code::NotLeader, Some("10.0.0.2:7070"))
    );

    served.fake.change_with(|state| state.leader = None);
    let error = error_of(framer.request(2, FromClient::Submit(submit("transfer", "{}"))).await);
    assert_eq!(
        (error.code, error.leader_http),
        (Code::NoLeader, None),
        "the request should eventually time out"
    );
}

#[tokio::test]
async fn held_bytes_are_limited() {
    let options = EdgeOptions {
        limits: Limits {
            held_bytes_max: 1000,
            ..limits()
        },
        ..EdgeOptions::default()
    };
    let served = serve_with(Fake::following(None), options).await;
    let (mut framer, _) = FrameClient::connect(&served.http).await;
    let request = |id| (id, FromClient::Submit(submit("transfer", vec![b'1'; 400])));
    framer.send(&[request(1), request(2)]).await;
    served.fake.seen(2).await;
    let (mut other, _) = FrameClient::connect(&served.http).await;
    let (_, third) = request(3);
    assert_eq!(code_of(&other.request(3, third).await), Code::Overloaded);
    let responses = framer.collect(2).await;
    let codes: Vec<Code> = responses.values().map(code_of).collect();
    assert_eq!(codes, [Code::NoLeader, Code::NoLeader]);
}

#[tokio::test]
async fn unknown_outcome_names_leader_only_if_retryable() {
    let served = serve(Fake::leading()).await;
    let (mut framer, _) = FrameClient::connect(&served.http).await;
    let lost = || Err(SubmitError::OutcomeUnknown("leadership was lost".into()));
    served.fake.state.lock().submits.extend([lost(), lost()]);
    let error = error_of(framer.request(1, FromClient::Submit(keyed_submit("transfer", 1))).await);
    assert_eq!(
        (error.code, error.leader_http),
        (Code::OutcomeUnknown, Some(served.edge.address().to_string()))
    );
    let error = error_of(framer.request(2, FromClient::Submit(submit("transfer", "{}"))).await);
    assert_eq!((error.code, error.leader_http), (Code::OutcomeUnknown, None));
}

#[tokio::test]
async fn malformed_frame_closes_connection_after_replies() {
    let served = serve(Fake::leading()).await;
    let oversize = u32::try_from(FRAME_BYTES_MAX + 1).unwrap().to_le_bytes().to_vec();
    let unknown_kind = [&10_u32.to_le_bytes()[..], &[99], &[0; 9]].concat();
    let bad_body = [&12_u32.to_le_bytes()[..], &[3], &[0; 8], &[7, 7, 7]].concat();
    for garbage in [oversize, unknown_kind, bad_body, vec![0; 16], vec![0xff; 4]] {
        let (mut framer, _) = FrameClient::connect(&served.http).await;
        framer.send(&[(1, FromClient::Submit(submit("wait", "1")))]).await;
        framer.stream.write_all(&garbage).await.unwrap();
        served.fake.gate.add_permits(1);
        let (first, _) = framer.next().await.unwrap();
        assert_eq!(first, 1, "the earlier request should get its reply");
        let (correlation, response) = framer.next().await.unwrap();
        assert_eq!((correlation, code_of(&response)), (0, Code::Malformed), "{garbage:?}");
        assert_eq!(framer.next().await, None);
    }
    // A second `Hello` is rejected, but does not close the connection.
    let (mut framer, _) = FrameClient::connect(&served.http).await;
    let again = framer.request(1, FromClient::Hello(hello())).await;
    assert_eq!(code_of(&again), Code::Malformed);
    assert!(
        matches!(
            framer.request(2, FromClient::OpenSession).await,
            FromServer::SessionOpened(_)
        ),
        "still open"
    );
}

#[tokio::test]
async fn incomplete_frame_times_out() {
    let options = EdgeOptions {
        limits: Limits {
            frame_time_max: Duration::from_millis(50),
            ..limits()
        },
        ..EdgeOptions::default()
    };
    let served = serve_with(Fake::leading(), options).await;
    let (mut framer, _) = FrameClient::connect(&served.http).await;
    framer.stream.write_all(&[20, 0, 0, 0, 3]).await.unwrap();
    let (correlation, response) = framer.next().await.unwrap();
    assert_eq!((correlation, code_of(&response)), (0, Code::Malformed));
    assert_eq!(framer.next().await, None);
}
