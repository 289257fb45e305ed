//! A response says `Connection: close` exactly if it is the last one on its connection.

use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::fake::Fake;
use crate::http_client::StreamingResponse;
use crate::serve;

const TRANSFER: &str = "POST /v1/apps/ledger/commands/transfer HTTP/1.1\r\nhost: localhost";
const REJECTED: &str = "POST /v1/sessions HTTP/1.1\r\nhost: localhost\r\nif-none-match: *";

#[tokio::test]
async fn last_response_announces_the_close() {
    let served = serve(Fake::leading()).await;
    for (request, status) in [
        (format!("{REJECTED}\r\ncontent-length: 2\r\n\r\n"), 400),
        (format!("{REJECTED}\r\ncontent-length: 2\r\n\r\n{{"), 400),
        (
            format!("{REJECTED}\r\ncontent-length: 2\r\nexpect: 100-continue\r\n\r\n"),
            400,
        ),
        (
            format!("{REJECTED}\r\ntransfer-encoding: chunked\r\n\r\n1\r\n{{\r\n"),
            400,
        ),
        (
            format!("{TRANSFER}\r\ntransfer-encoding: chunked\r\n\r\nnonsense\r\n"),
            400,
        ),
        (
            format!("{TRANSFER}\r\ncontent-length: 99999999\r\nexpect: 100-continue\r\n\r\n"),
            413,
        ),
        (format!("{TRANSFER}\r\nno header\r\n\r\n"), 400),
        (
            "PUT /nothing HTTP/1.1\r\nhost: localhost\r\ncontent-length: 2\r\n\r\n".into(),
            404,
        ),
        (
            "GET /healthz HTTP/1.1\r\nhost: localhost\r\ncontent-length: 2\r\n\r\n".into(),
            200,
        ),
        ("GET /healthz HTTP/1.0\r\n\r\n".into(), 200),
        (
            "PUT /nothing HTTP/1.0\r\nconnection: keep-alive\r\ncontent-length: 2\r\n\r\n".into(),
            404,
        ),
    ] {
        let mut stream = served.http.connect().await;
        stream.write_all(request.as_bytes()).await.unwrap();
        let response = StreamingResponse::read(stream).await;
        let connection = response.headers.get("connection").map(String::as_str);
        assert_eq!((response.status, connection), (status, Some("close")), "{request}");
    }
}

#[tokio::test]
async fn http_10_connection_can_be_reused() {
    let served = serve(Fake::leading()).await;
    let mut stream = served.http.connect().await;
    let requests = "GET /healthz HTTP/1.0\r\nconnection: keep-alive\r\n\r\nGET /healthz HTTP/1.0\r\n\r\n";
    stream.write_all(requests.as_bytes()).await.unwrap();
    let mut responses = String::new();
    stream.read_to_string(&mut responses).await.unwrap();
    let values = responses.lines().filter_map(|line| line.strip_prefix("connection: "));
    assert_eq!(values.collect::<Vec<_>>(), ["keep-alive", "close"], "{responses}");
}

#[tokio::test]
async fn complete_bodies_keep_the_connection() {
    let served = serve(Fake::leading()).await;
    let requests = [
        format!("{TRANSFER}\r\ncontent-length: 2\r\n\r\n{{}}"),
        format!("{TRANSFER}\r\ntransfer-encoding: chunked\r\n\r\n2\r\n{{}}\r\n0\r\n\r\n"),
        format!("{REJECTED}\r\ncontent-length: 2\r\n\r\n{{}}"),
        "GET /healthz HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\n\r\n".into(),
    ];
    let (mut stream, mut responses) = (served.http.connect().await, String::new());
    stream.write_all(requests.concat().as_bytes()).await.unwrap();
    stream.read_to_string(&mut responses).await.unwrap();
    let counts = ["HTTP/1.1 ", "connection: close"].map(|text| responses.matches(text).count());
    assert_eq!(counts, [requests.len(), 1], "{responses}");
}

#[tokio::test]
async fn rejected_upload_is_not_reset() {
    let served = serve(Fake::leading()).await;
    // Larger than the sockets' buffers, so the write completes only if the node discards it.
    let body = vec![b' '; 16 << 20];
    let head = format!("{REJECTED}\r\ncontent-length: {}\r\n\r\n", body.len());
    let mut stream = served.http.connect().await;
    stream.write_all(head.as_bytes()).await.unwrap();
    stream.write_all(&body).await.unwrap();
    assert_eq!(
        StreamingResponse::read(stream).await.read_to_end().await.problem().0,
        400
    );
}
