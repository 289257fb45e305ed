//! A minimal HTTP/1.1 server that simulates another system in benchmarks, tests and simulations.

use std::collections::BTreeMap;

use environment::{Environment, Listener, Stream};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};

/// The maximum size of a request. It exceeds that of any call.
const REQUEST_BYTES_MAX: u64 = 2 << 20;

/// A request that the receiver has read.
#[derive(Debug, Clone, Default)]
pub struct Request {
    /// The method and the target, such as `POST /charges`.
    pub line: String,
    /// The headers, by lowercase name.
    pub headers: BTreeMap<String, String>,
    pub body: Vec<u8>,
}

/// Encodes a response. Each of `headers` has the form `Name: value`.
#[must_use]
pub fn response(status: u16, headers: &[&str], body: &[u8]) -> Vec<u8> {
    let headers: String = headers.iter().map(|header| format!("{header}\r\n")).collect();
    let head = format!("HTTP/1.1 {status} \r\ncontent-length: {}\r\n{headers}\r\n", body.len());
    [head.as_bytes(), body].concat()
}

/// Accepts connections until the listener fails. `respond` returns the bytes of a response, or `None` to close the
/// connection without one.
pub async fn serve<F: Future<Output = Option<Vec<u8>>> + Send + 'static>(
    environment: Environment,
    listener: Box<dyn Listener>,
    respond: impl Fn(Request) -> F + Clone + Send + Sync + 'static,
) {
    while let Ok((stream, _)) = listener.accept().await {
        let respond = respond.clone();
        environment.spawn("receiver", async move {
            converse(stream, respond).await;
        });
    }
}

/// Serves the requests of one connection, until either side closes it.
pub async fn converse<F: Future<Output = Option<Vec<u8>>>>(
    stream: Box<dyn Stream>,
    respond: impl Fn(Request) -> F,
) -> Option<()> {
    let mut stream = BufReader::new(stream);
    loop {
        let response = respond(read(&mut stream).await?).await?;
        stream.write_all(&response).await.ok()?;
        stream.flush().await.ok()?;
    }
}

async fn read(stream: &mut BufReader<Box<dyn Stream>>) -> Option<Request> {
    let (mut stream, mut line, mut request) = (stream.take(REQUEST_BYTES_MAX), String::new(), Request::default());
    stream.read_line(&mut line).await.ok()?;
    request.line = line.strip_suffix(" HTTP/1.1\r\n")?.to_owned();
    loop {
        line.clear();
        stream.read_line(&mut line).await.ok()?;
        if line == "\r\n" {
            break;
        }
        let (name, value) = line.split_once(':')?;
        request
            .headers
            .insert(name.to_ascii_lowercase(), value.trim().to_owned());
    }
    let length = request
        .headers
        .get("content-length")
        .map_or(Ok(0), |text| text.parse::<u64>());
    request.body = vec![0; length.ok().filter(|length| *length <= REQUEST_BYTES_MAX)? as usize];
    stream.read_exact(&mut request.body).await.ok()?;
    Some(request)
}
