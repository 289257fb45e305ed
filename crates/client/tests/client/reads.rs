//! Tests of single-row reads over the binary client protocol.

use client::wire::frames::{FromClient, FromServer, Get, Row};
use client::wire::{Code, Consistency};
use client::{Client, Error};
use environment::real::environment;

use crate::fake::{Connection, Fake, client_of, drive};

async fn receive_get(connection: &mut Connection) -> (u64, Get) {
    match connection.receive().await {
        Some((correlation, FromClient::Get(get))) => (correlation, get),
        other => panic!("expected Get, got {other:?}"),
    }
}

async fn send_row(connection: &mut Connection, correlation: u64, document: Option<&'static str>) {
    let document = document.map(Into::into);
    let row = Row { index: 7, document };
    connection.send(correlation, FromServer::Row(row)).await;
}

async fn ada(client: &Client) -> Result<(u64, Option<bytes::Bytes>), Error> {
    client.get("ledger", "accounts", "ada", Consistency::Linearizable).await
}

#[tokio::test]
async fn read_returns_row_without_session() {
    let environment = environment();
    let fake = Fake::start(&environment).await;
    let client = client_of(&environment, &[&fake]);
    let server = async {
        let mut connection = fake.accept().await;
        let (correlation, get) = receive_get(&mut connection).await;
        assert_eq!((get.application.as_str(), get.table.as_str()), ("ledger", "accounts"));
        assert_eq!((&get.key[..], get.stale), (&b"ada"[..], false));
        send_row(&mut connection, correlation, Some("document")).await;
        let (correlation, get) = receive_get(&mut connection).await;
        assert!(get.stale);
        send_row(&mut connection, correlation, None).await;
    };
    let caller = async {
        assert_eq!(ada(&client).await, Ok((7, Some("document".into()))));
        let stale = client.get("ledger", "accounts", "eve", Consistency::Stale).await;
        assert_eq!(stale, Ok((7, None)));
    };
    drive(&environment, caller, server).await;
    assert_eq!(client.counts().sessions, 0);
}

#[tokio::test]
async fn unanswered_read_is_retried() {
    let environment = environment();
    let fake = Fake::start(&environment).await;
    let client = client_of(&environment, &[&fake]);
    let server = async {
        let mut connection = fake.accept().await;
        receive_get(&mut connection).await;
        drop(connection);
        let mut connection = fake.accept().await;
        let (correlation, _) = receive_get(&mut connection).await;
        connection.error(correlation, Code::ReadUnconfirmed, None).await;
        // The client looks for a node that can confirm the read, and reconnects to the only one that it knows.
        let mut connection = fake.accept().await;
        let (correlation, _) = receive_get(&mut connection).await;
        send_row(&mut connection, correlation, Some("document")).await;
    };
    assert_eq!(
        drive(&environment, ada(&client), server).await,
        Ok((7, Some("document".into())))
    );
    assert_eq!(client.counts().unknown, 0);
}

#[tokio::test]
async fn non_retryable_read_error_is_returned() {
    let environment = environment();
    let fake = Fake::start(&environment).await;
    let client = client_of(&environment, &[&fake]);
    let server = async {
        let mut connection = fake.accept().await;
        let (correlation, _) = receive_get(&mut connection).await;
        connection.error(correlation, Code::UnknownTable, None).await;
    };
    match drive(&environment, ada(&client), server).await {
        Err(Error::Problem(problem)) => assert_eq!(problem.code, Code::UnknownTable),
        other => panic!("{other:?}"),
    }
}
