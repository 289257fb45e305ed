//! A minimal HTTP/1.1 client, because the load generator shares its cores with the servers. A request normally takes
//! one write and one read, and reuses the connection's buffers.

use std::io::Write;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, ensure};
use base64::prelude::{BASE64_STANDARD, Engine};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::Mutex;

const RESPONSE_TIMEOUT: Duration = Duration::from_secs(30);
const HEADERS_MAX: usize = 24;
const JSON: &str = "application/json";
const BINARY: &str = "application/octet-stream";

/// The API that a server offers.
#[derive(Clone, Copy)]
pub enum Api {
    Seachange,
    Etcd,
}

/// A persistent connection with one request in flight. Clones share it.
#[derive(Clone)]
pub struct Connection {
    api: Api,
    socket: Arc<Mutex<Socket>>,
}

struct Socket {
    address: String,
    /// `None` after a failure, which could leave a response unread.
    stream: Option<TcpStream>,
    /// Holds the request, and then the response.
    buffer: Vec<u8>,
}

impl Connection {
    pub async fn to(address: &str, api: Api) -> anyhow::Result<Connection> {
        let address = address.trim_start_matches("http://").to_owned();
        let stream = TcpStream::connect(&address).await?;
        stream.set_nodelay(true)?;
        let socket = Socket {
            address,
            stream: Some(stream),
            buffer: Vec::with_capacity(4096),
        };
        Ok(Connection {
            api,
            socket: Arc::new(Mutex::new(socket)),
        })
    }

    pub async fn write(&self, key: &str, value: &[u8]) -> anyhow::Result<()> {
        match self.api {
            Api::Seachange => {
                self.post("/v1/apps/bench/commands/put", BINARY, &[key.as_bytes(), value])
                    .await
            }
            Api::Etcd => {
                let (key, value) = (BASE64_STANDARD.encode(key), BASE64_STANDARD.encode(value));
                let body = [r#"{"key":""#, &key, r#"","value":""#, &value, r#""}"#];
                self.post("/v3/kv/put", JSON, &body.map(str::as_bytes)).await
            }
        }
    }

    /// Transfers one cent in apps/ledger-1.
    pub async fn transfer(&self, from: &str, to: &str) -> anyhow::Result<()> {
        let body = [r#"{"from":""#, from, r#"","to":""#, to, r#"","amount":1}"#];
        self.post("/v1/apps/ledger/commands/transfer", JSON, &body.map(str::as_bytes))
            .await
    }

    async fn post(&self, path: &str, media_type: &str, body: &[&[u8]]) -> anyhow::Result<()> {
        // A refusal has status 200 too.
        let expected = match self.api {
            Api::Seachange => r#""outcome":"applied""#,
            Api::Etcd => r#""revision""#,
        };
        let mut socket = self.socket.lock().await;
        tokio::time::timeout(RESPONSE_TIMEOUT, socket.post(path, media_type, body)).await??;
        let response = std::str::from_utf8(&socket.buffer)?;
        ensure!(
            response.starts_with("HTTP/1.1 200") && response.contains(expected),
            "POST {path} failed: {response}"
        );
        Ok(())
    }
}

impl Socket {
    async fn post(&mut self, path: &str, media_type: &str, body: &[&[u8]]) -> anyhow::Result<()> {
        let mut stream = self.stream.take().context("the connection failed earlier")?;
        let (host, buffer) = (&self.address, &mut self.buffer);
        let length: usize = body.iter().map(|part| part.len()).sum();
        buffer.clear();
        write!(
            buffer,
            "POST {path} HTTP/1.1\r\nhost: {host}\r\ncontent-type: {media_type}\r\ncontent-length: {length}\r\n\r\n"
        )?;
        body.iter().for_each(|part| buffer.extend_from_slice(part));
        stream.write_all(buffer).await?;
        buffer.clear();
        while buffer.is_empty() || !is_complete(buffer)? {
            ensure!(stream.read_buf(buffer).await? > 0, "the server closed the connection");
        }
        self.stream = Some(stream);
        Ok(())
    }
}

fn is_complete(received: &[u8]) -> anyhow::Result<bool> {
    let mut headers = [httparse::EMPTY_HEADER; HEADERS_MAX];
    let mut response = httparse::Response::new(&mut headers);
    let httparse::Status::Complete(head_bytes) = response.parse(received)? else {
        return Ok(false);
    };
    let length = response
        .headers
        .iter()
        .find(|header| header.name.eq_ignore_ascii_case("content-length"));
    let length = length.with_context(|| format!("no Content-Length in {}", String::from_utf8_lossy(received)))?;
    Ok(received.len() - head_bytes >= std::str::from_utf8(length.value)?.parse()?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn response_ends_with_its_body() {
        let response = b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\n{}";
        for end in 0..=response.len() {
            assert_eq!(is_complete(&response[..end]).unwrap(), end == response.len());
        }
    }
}
