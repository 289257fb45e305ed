//! Tests of batch submission. Each command has its own outcome and is retried independently.

use std::time::Duration;

use client::wire::Code;
use client::wire::frames::{Claim, Failure, Outcome, Submit};
use client::{Client, Command, Error, Options, limits};
use environment::real::environment;

use crate::fake::{Connection, Fake, client_of, client_with, drive, unused_address, within};

fn command(payload: impl ToString) -> Command {
    Command {
        name: "open".into(),
        version: 1,
        payload: payload.to_string().into(),
    }
}

fn commands(count: u64) -> Vec<Command> {
    (1..=count).map(command).collect()
}

async fn receive(connection: &mut Connection, count: u64) -> Vec<(u64, Submit)> {
    let mut received = Vec::new();
    for _ in 0..count {
        received.push(connection.submit().await);
    }
    received
}

fn sequences(received: &[(u64, Submit)]) -> Vec<u64> {
    let sequence = |(_, submit): &(u64, Submit)| submit.claim.unwrap().sequence;
    received.iter().map(sequence).collect()
}

#[tokio::test]
async fn outcomes_are_returned_in_command_order() {
    let environment = environment();
    let leader = Fake::start(&environment).await;
    let client = client_of(&environment, &[&leader]);
    let server = async {
        let mut connection = leader.accept_session(5).await;
        let received = receive(&mut connection, 4).await;
        assert_eq!(sequences(&received), [1, 2, 3, 4]);
        let payloads: Vec<&[u8]> = received.iter().map(|(_, submit)| &submit.payload[..]).collect();
        assert_eq!(payloads, [b"1", b"2", b"3", b"4"]);
        let submit = &received[0].1;
        assert_eq!((&submit.application[..], &submit.command[..]), ("ledger", "open"));
        let failure = Failure {
            code: Code::FuelExhausted,
            detail: "too long".into(),
        };
        connection.outcome(received[3].0, Outcome::Refused("no".into())).await;
        connection.outcome(received[1].0, Outcome::Failed(failure)).await;
        connection.error(received[2].0, Code::Malformed, None).await;
        connection.applied(received[0].0, 9, "done").await;
        // All four commands have completed, so their sequence numbers are settled.
        let (correlation, next) = connection.submit().await;
        let idempotency_key = Claim {
            session: 5,
            sequence: 5,
            settled: 5,
        };
        assert_eq!(next.claim, Some(idempotency_key));
        connection.applied(correlation, 10, "").await;
    };
    let callers = async {
        let results = client.submit_all("ledger", commands(4)).await;
        let outcomes = results.iter().map(|result| match result {
            Ok(reply) => format!("{:?} {:?}", reply.outcome, reply.reply),
            Err(error) => format!("{:?}", error.code()),
        });
        let outcomes: Vec<String> = outcomes.collect();
        assert_eq!(
            outcomes,
            ["Applied b\"done\"", "FuelExhausted", "Malformed", "Refused b\"no\""]
        );
        client.submit("ledger", "open", 1, "5").await.unwrap();
    };
    drive(&environment, callers, server).await;
    let counts = client.counts();
    assert_eq!((counts.requests, counts.attempts, counts.failed), (5, 5, 2));
    assert!(client.submit_all("ledger", Vec::new()).await.is_empty());
}

#[tokio::test]
async fn disconnect_resends_only_unanswered_commands() {
    let environment = environment();
    let leader = Fake::start(&environment).await;
    let client = client_of(&environment, &[&leader]);
    let server = async {
        let mut connection = leader.accept_session(5).await;
        let received = receive(&mut connection, 4).await;
        connection.applied(received[1].0, 9, "").await;
        drop(connection);
        let mut connection = leader.accept().await;
        let mut again = receive(&mut connection, 3).await;
        assert_eq!(sequences(&again), [1, 3, 4]);
        // After an unknown outcome, the client retries only the affected command.
        connection.error(again[1].0, Code::OutcomeUnknown, None).await;
        again[1] = connection.submit().await;
        assert_eq!(again[1].1, received[2].1);
        for (correlation, _) in again {
            connection.applied(correlation, 10, "").await;
        }
    };
    let results = drive(&environment, client.submit_all("ledger", commands(4)), server).await;
    let indexes: Vec<u64> = results.into_iter().map(|result| result.unwrap().index).collect();
    assert_eq!(indexes, [10, 9, 10, 10]);
    assert_eq!(client.counts().retries, 4);
}

#[tokio::test]
async fn deadline_reports_each_commands_outcome() {
    let environment = environment();
    let leader = Fake::start(&environment).await;
    let client = client_with(&environment, &[&leader], Duration::from_millis(400));
    let server = async {
        let mut connection = leader.accept_session(5).await;
        let received = receive(&mut connection, 3).await;
        connection.applied(received[0].0, 9, "").await;
        let mut turned_away = received[2].0;
        // Reject retries until the deadline passes and the client sends a new command.
        loop {
            connection.error(turned_away, Code::Overloaded, None).await;
            let (correlation, submit) = connection.submit().await;
            if &submit.payload[..] == b"next" {
                assert_eq!(submit.claim.unwrap().settled, 4);
                return connection.applied(correlation, 9, "").await;
            }
            turned_away = correlation;
        }
    };
    let callers = async {
        let results = client.submit_all("ledger", commands(3)).await;
        assert!(results[0].is_ok(), "{results:?}");
        assert!(matches!(results[1], Err(Error::OutcomeUnknown(_))), "{results:?}");
        assert!(matches!(results[2], Err(Error::Unavailable(_))), "{results:?}");
        client.submit("ledger", "open", 1, "next").await.unwrap();
    };
    drive(&environment, callers, server).await;
    assert_eq!((client.counts().failed, client.counts().unknown), (2, 1));
}

#[tokio::test]
async fn session_expiry_retries_unapplied_commands() {
    let environment = environment();
    let leader = Fake::start(&environment).await;
    let client = client_of(&environment, &[&leader]);
    let server = async {
        let mut connection = leader.accept_session(5).await;
        let received = receive(&mut connection, 2).await;
        connection.applied(received[0].0, 9, "").await;
        connection.outcome(received[1].0, Outcome::SessionExpired).await;
        connection.open_session(6).await;
        let (correlation, again) = connection.submit().await;
        let idempotency_key = Claim {
            session: 6,
            sequence: 1,
            settled: 1,
        };
        assert_eq!((again.claim, &again.payload[..]), (Some(idempotency_key), &b"2"[..]));
        connection.applied(correlation, 10, "").await;
    };
    let results = drive(&environment, client.submit_all("ledger", commands(2)), server).await;
    assert!(results.iter().all(Result::is_ok), "{results:?}");
}

#[tokio::test]
async fn in_flight_permits_are_limited_and_released() {
    let environment = environment();
    let leader = Fake::start(&environment).await;
    for in_flight_max in [3, limits::IN_FLIGHT_MAX] {
        let options = Options {
            in_flight_max,
            ..Options::new([leader.address()])
        };
        let client = Client::connect(environment.clone(), options).unwrap();
        let count = in_flight_max as u64 * 2 + 1;
        let server = async {
            let mut connection = leader.accept_session(5).await;
            let mut unanswered = Vec::new();
            for received in 1..=2 * count {
                unanswered.push(connection.submit().await.0);
                assert!(unanswered.len() <= in_flight_max);
                if unanswered.len() == in_flight_max || received % count == 0 {
                    for correlation in unanswered.drain(..) {
                        connection.applied(correlation, 9, "").await;
                    }
                }
            }
        };
        let callers = async {
            for _ in 0..2 {
                let results = client.submit_all("ledger", commands(count)).await;
                assert_eq!(results.len() as u64, count);
                assert!(results.iter().all(Result::is_ok));
            }
        };
        drive(&environment, callers, server).await;
    }
}

#[tokio::test]
async fn oversized_commands_fail_individually() {
    let environment = environment();
    let leader = Fake::start(&environment).await;
    let client = client_of(&environment, &[&leader]);
    let large = command("x".repeat(client::wire::limits::COMMAND_BYTES_MAX + 1));
    let unnamed = Command {
        name: "n".repeat(client::wire::limits::NAME_BYTES_MAX + 1).into(),
        ..command("")
    };
    let server = async {
        let mut connection = leader.accept_session(5).await;
        for payload in [b"1", b"2"] {
            let (correlation, submit) = connection.submit().await;
            assert_eq!(&submit.payload[..], payload);
            connection.applied(correlation, 9, "").await;
        }
    };
    let mixed = vec![large, command("1"), unnamed, command("2")];
    let results = drive(&environment, client.submit_all("ledger", mixed), server).await;
    let codes: Vec<Option<Code>> = results
        .iter()
        .map(|result| result.as_ref().err().map(Error::code))
        .collect();
    assert_eq!(codes, [Some(Code::TooLarge), None, Some(Code::TooLarge), None]);
}

#[tokio::test]
async fn unsent_batch_returns_unavailable() {
    let environment = environment();
    let gone = unused_address(&environment).await;
    let options = Options {
        in_flight_max: 2,
        ..Options::new([gone]).deadline(Duration::from_millis(300))
    };
    let client = Client::connect(environment.clone(), options).unwrap();
    // The client attempts two commands, and the others wait for an in-flight permit.
    let results = within(&environment, client.submit_all("ledger", commands(5))).await;
    assert_eq!(results.len(), 5);
    for result in results {
        assert!(matches!(result, Err(Error::Unavailable(_))), "{result:?}");
    }
}
