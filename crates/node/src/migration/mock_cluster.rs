//! The HTTP API of another cluster, for tests.

use client::{Admin, Options};
use environment::real;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

/// Returns a client of a server that responds to each request with the JSON that `respond` returns for its path.
pub async fn serve(respond: impl Fn(&str) -> String + Send + 'static) -> Admin {
    let environment = real::environment();
    let listener = environment.network.bind("127.0.0.1:0").await.unwrap();
    let options = Options::new([listener.local_addr().to_string()]);
    environment.spawn("mock cluster", async move {
        while let Ok((mut stream, _)) = listener.accept().await {
            let mut request = String::new();
            while !request.ends_with("\r\n\r\n") {
                request.push(stream.read_u8().await.unwrap().into());
            }
            let body = respond(request.split(' ').nth(1).unwrap());
            let head = "HTTP/1.1 200 OK\r\ncontent-type: application/json\r\nconnection: close";
            let response = format!("{head}\r\ncontent-length: {}\r\n\r\n{body}", body.len());
            stream.write_all(response.as_bytes()).await.unwrap();
        }
    });
    Admin::new(environment, options).unwrap()
}
