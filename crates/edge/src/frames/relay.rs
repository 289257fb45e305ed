//! Relays a binary protocol connection to another cluster. Gateways use it, and so do the nodes of a cluster that has
//! handed over.

use std::pin::pin;
use std::time::Duration;

use bytes::BytesMut;
use client::wire::frames::{FromClient, FromServer, Hello, MAGIC, Secret, decode};
use environment::{Stream, timeout};
use futures::future::{Either, select};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::handshake::FramedConnection;
use super::pipe::Pipe;
use crate::authenticator::{relay_token, relayed_caller};
use crate::routing::proxy::Upstream;
use crate::server::error::{CONNECTION, ConnectionError};
use crate::server::listener::Server;

/// The interval for rechecking the credentials of a client whose connection is relayed.
const CREDENTIAL_CHECK_INTERVAL: Duration = Duration::from_secs(1);

impl FramedConnection {
    /// Waits for the client's first request. Returns false if the client disconnects or stays idle, or if the server stops.
    pub async fn has_request(&mut self, server: &Server) -> bool {
        let input = timeout(&server.environment, server.limits.idle_time_max, self.pipe.more());
        let (input, stopping) = (pin!(input), pin!(server.stopping.triggered()));
        matches!(select(input, stopping).await, Either::Left((Ok(Ok(1..)), _)))
    }

    /// Relays the connection until either side closes it, the server stops, or the client's credentials become invalid.
    pub async fn relay(self, server: &Server, upstream: Upstream) -> Result<(), ConnectionError> {
        let FramedConnection {
            pipe,
            mut hello,
            client,
        } = self;
        tracing::debug!(
            address = upstream.address,
            "relaying the connection to the serving cluster"
        );
        // If the client has no token, send its principal in place of one. Otherwise the upstream node would attribute
        // its requests to this server's certificate. A principal that the client itself supplied is never forwarded.
        let own = hello.token.take().filter(|token| relayed_caller(&token.0).is_none());
        hello.token = Some(own.unwrap_or_else(|| Secret(relay_token(&client.principal))));
        // The upstream node never sees the client's certificate, so it cannot notice that the certificate has expired.
        let expired = async {
            while server.security.require_valid_credentials(&client).is_ok() {
                server.environment.sleep(CREDENTIAL_CHECK_INTERVAL).await;
            }
        };
        let copied = pin!(copy(pipe, hello, upstream.stream));
        let stopped = pin!(server.stopping.unless_triggered(expired));
        match select(copied, stopped).await {
            Either::Left((copied, _)) => copied,
            Either::Right(_) => Ok(()),
        }
    }
}

/// Performs the handshake with the upstream node, and then copies bytes in both directions.
async fn copy(pipe: Pipe, hello: Hello, mut upstream: Box<dyn Stream>) -> Result<(), ConnectionError> {
    let (mut stream, input) = pipe.into_parts();
    let mut first = MAGIC.to_vec();
    FromClient::Hello(hello).encode(CONNECTION, &mut first)?;
    upstream.write_all(&first).await?;
    let mut received = BytesMut::new();
    let response = loop {
        if let Some(frame) = decode(&mut received)? {
            break frame;
        }
        if upstream.read_buf(&mut received).await? == 0 {
            let reason = "the upstream node closed the connection during the handshake";
            return Err(ConnectionError::Protocol(reason.to_owned()));
        }
    };
    // The client has already received a response to its `Hello`, so only a rejection is passed on.
    if let Ok(rejection @ FromServer::Error(_)) = FromServer::decode(&response) {
        let mut last = Vec::new();
        rejection.encode(CONNECTION, &mut last)?;
        stream.write_all(&last).await?;
        return Ok(stream.shutdown().await?);
    }
    stream.write_all(&received).await?;
    upstream.write_all(&input).await?;
    tokio::io::copy_bidirectional(&mut stream, &mut upstream).await?;
    Ok(())
}
