//! Counts the allocations of requests on a persistent connection. The test and the server share one thread.
//!
//! The counts include hyper and the future that the cluster returns, but not the cluster's work on a command.

use credentials::TokenText;
use machine::Level;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::access::with_bob;
use crate::fake::Fake;
use crate::{TestEdge, allocations, serve};

/// Returns the tenth percentile of the counts, because the first request and the traced ones allocate more.
async fn allocations_of(served: &TestEdge, request: &str) -> usize {
    let mut stream = served.http.connect().await;
    let (mut counts, mut response) = ([0; 501], [0; 1024]);
    for count in &mut counts {
        let before = allocations::calls();
        stream.write_all(request.as_bytes()).await.unwrap();
        let mut length = 0;
        while !response[..length].ends_with(b"}") {
            let read = stream.read(&mut response[length..]).await.unwrap();
            assert_ne!(read, 0, "the connection was closed");
            length += read;
        }
        *count = allocations::calls() - before;
        assert!(
            response.starts_with(b"HTTP/1.1 200"),
            "{}",
            response[..length].escape_ascii()
        );
    }
    counts.sort_unstable();
    counts[counts.len() / 10]
}

fn command(headers: &str) -> String {
    format!(
        "POST /v1/apps/ledger/commands/transfer HTTP/1.1\r\nhost: 127.0.0.1\r\ncontent-type: application/json\r\n\
         content-length: 4\r\n{headers}\r\n1050"
    )
}

async fn leader() -> TestEdge {
    let fake = Fake::leading();
    fake.change_with(|state| state.catalog.cluster.level = Level(3));
    serve(fake).await
}

#[tokio::test]
async fn command_allocations_are_bounded() {
    let count = allocations_of(&leader().await, &command("")).await;
    assert!((1..=30).contains(&count), "{count}");
}

#[tokio::test]
async fn authenticated_command_allocations_are_bounded() {
    let served = leader().await;
    let token = TokenText::make(1, &*served.environment.chance);
    served.fake.change_with(|state| {
        state.catalog = with_bob(state.catalog.clone(), &token, &["client"]);
        state.catalog.cluster.access.required = true;
    });
    let token = token.reveal();
    let headers = format!("authorization: Bearer {token}\r\nseachange-session: 1\r\nseachange-sequence: 1\r\n");
    let count = allocations_of(&served, &command(&headers)).await;
    assert!((1..=47).contains(&count), "{count}");
}

#[tokio::test]
async fn row_read_allocations_are_bounded() {
    let served = leader().await;
    served.fake.put_row("accounts", "ada", "1");
    let request = "GET /v1/apps/ledger/tables/accounts/rows/ada HTTP/1.1\r\nhost: 127.0.0.1\r\n\r\n";
    let count = allocations_of(&served, request).await;
    assert!((1..=32).contains(&count), "{count}");
}
