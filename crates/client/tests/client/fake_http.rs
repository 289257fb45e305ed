//! A fake HTTP server. The test scripts every response.

use bytes::BytesMut;
use client::{Admin, Options};
use environment::{Environment, Listener, Stream};
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

pub struct FakeHttp(Box<dyn Listener>);

/// A received request that is waiting for its response.
pub struct PendingRequest {
    pub line: String,
    pub head: String,
    pub body: Vec<u8>,
    stream: Box<dyn Stream>,
}

impl FakeHttp {
    pub async fn start(environment: &Environment) -> FakeHttp {
        FakeHttp(environment.network.bind("127.0.0.1:0").await.unwrap())
    }

    pub fn address(&self) -> String {
        self.0.local_addr().to_string()
    }

    pub async fn next_request(&self) -> PendingRequest {
        let (mut stream, _) = self.0.accept().await.unwrap();
        let mut buffer = BytesMut::new();
        loop {
            let text = String::from_utf8_lossy(&buffer).into_owned();
            if let Some((head, body)) = text.split_once("\r\n\r\n") {
                let length = head
                    .lines()
                    .find_map(|line| line.to_lowercase().strip_prefix("content-length: ")?.parse().ok())
                    .unwrap_or(0);
                if body.len() >= length {
                    let line = head.lines().next().unwrap_or_default().to_owned();
                    return PendingRequest {
                        line,
                        head: head.to_owned(),
                        body: body.as_bytes().to_vec(),
                        stream,
                    };
                }
            }
            assert!(
                stream.read_buf(&mut buffer).await.unwrap() > 0,
                "closed in the middle of {text:?}"
            );
        }
    }
}

impl PendingRequest {
    pub async fn respond(mut self, status: &str, body: &str) {
        let length = body.len();
        self.write(&format!(
            "HTTP/1.1 {status}\r\ncontent-length: {length}\r\nconnection: close\r\n\r\n{body}"
        ))
        .await;
    }

    pub async fn write(&mut self, text: &str) {
        self.stream.write_all(text.as_bytes()).await.unwrap();
    }

    /// Writes `text`, and returns false if the client has closed the connection.
    pub async fn try_write(&mut self, text: &str) -> bool {
        self.stream.write_all(text.as_bytes()).await.is_ok()
    }

    /// Starts a chunked response.
    pub async fn begin(&mut self) {
        self.write("HTTP/1.1 200 OK\r\ntransfer-encoding: chunked\r\n\r\n")
            .await;
    }

    pub async fn chunk(&mut self, text: &str) {
        self.write(&format!("{:x}\r\n{text}\r\n", text.len())).await;
    }

    /// Starts a chunked response of record batches.
    pub async fn begin_batches(&mut self) {
        let kind = client::wire::RECORD_BATCH_MEDIA_TYPE;
        self.write(&format!(
            "HTTP/1.1 200 OK\r\ncontent-type: {kind}\r\ntransfer-encoding: chunked\r\n\r\n"
        ))
        .await;
    }

    pub async fn chunk_of(&mut self, bytes: &[u8]) {
        self.write(&format!("{:x}\r\n", bytes.len())).await;
        self.stream.write_all(bytes).await.unwrap();
        self.write("\r\n").await;
    }

    /// Terminates the chunked response. Dropping the request without this call truncates the response.
    pub async fn end(mut self) {
        self.write("0\r\n\r\n").await;
    }
}

pub fn admin_of(environment: &Environment, addresses: &[&str]) -> Admin {
    let options = Options::new(addresses.iter().copied()).deadline(Duration::from_secs(20));
    Admin::new(environment.clone(), options).unwrap()
}
