//! The server's side of the binary protocol's handshake. Nodes and gateways share it.

use client::wire::Code;
use client::wire::frames::{FromClient, FromServer, Hello, HelloAnswer, VERSION_MAX, VERSION_MIN, negotiate};
use environment::{Stream, timeout};

use super::pipe::{self, Pipe};
use crate::authenticator::AuthenticatedClient;
use crate::codes::ApiError;
use crate::server::error::{CONNECTION, ConnectionError, error_frame};
use crate::server::listener::Server;

/// A binary protocol connection whose handshake has succeeded.
pub(crate) struct FramedConnection {
    pub(super) pipe: Pipe,
    pub(super) hello: Hello,
    pub(super) client: AuthenticatedClient,
}

impl FramedConnection {
    /// Reads the client's `Hello`, and responds with the result of `admit`. Closes the connection if the handshake fails.
    pub async fn accept<F>(
        server: &Server,
        stream: Box<dyn Stream>,
        admit: impl FnOnce(Hello) -> F,
    ) -> Result<FramedConnection, ConnectionError>
    where
        F: Future<Output = Result<(HelloAnswer, AuthenticatedClient), ApiError>>,
    {
        let mut pipe = Pipe::new(stream);
        let handshake = async {
            let hello = read_hello(&mut pipe).await?;
            let (response, client) = admit(hello.clone()).await?;
            tracing::debug!(
                principal = client.principal.name(),
                version = response.version,
                "handshake accepted"
            );
            pipe.push(CONNECTION, &FromServer::HelloAnswer(response));
            pipe.flush().await?;
            Ok::<_, ConnectionError>((hello, client))
        };
        let handshake = timeout(&server.environment, server.limits.frame_time_max, handshake).await;
        let error = match handshake {
            Ok(Ok((hello, client))) => return Ok(FramedConnection { pipe, hello, client }),
            Ok(Err(error)) => error,
            Err(_) => ConnectionError::TimedOut("the first frame"),
        };
        if let ConnectionError::Rejected(refusal) = &error {
            pipe.push(CONNECTION, &error_frame(refusal));
        }
        close(server, &mut pipe).await;
        Err(error)
    }
}

async fn read_hello(pipe: &mut Pipe) -> Result<Hello, ConnectionError> {
    let first = match pipe.next_frame().await {
        Ok(Some(frame)) => FromClient::decode(&frame),
        Ok(None) => {
            return Err(ConnectionError::Protocol(
                "the connection ended before its first frame".to_owned(),
            ));
        }
        Err(pipe::Error::Frame(error)) => Err(error),
        Err(pipe::Error::Io(error)) => return Err(error.into()),
    };
    let detail = match first {
        Ok(FromClient::Hello(hello)) => return Ok(hello),
        Ok(FromClient::Submit(_) | FromClient::OpenSession | FromClient::Get(_)) => {
            "the first frame must be a Hello, which specifies the client's protocol version".to_owned()
        }
        Err(error) => error.to_string(),
    };
    Err(ApiError::malformed(detail).into())
}

/// Returns the highest protocol version that both the client and this binary support.
pub(crate) fn negotiate_version(hello: &Hello, binary: &str) -> Result<u16, ApiError> {
    negotiate(hello.version_min, hello.version_max).ok_or_else(|| {
        let detail = format!(
            "the client supports versions {} to {} of the client protocol, but this node supports {VERSION_MIN} to \
             {VERSION_MAX}: use a client of this node's release ({binary})",
            hello.version_min, hello.version_max
        );
        ApiError::new(Code::VersionUnsupported, detail)
    })
}

/// Writes the remaining output, which explains why the connection ends. The timeout bounds the wait for a peer that does
/// not read it.
pub(super) async fn close(server: &Server, pipe: &mut Pipe) {
    let _ = timeout(&server.environment, server.limits.frame_time_max, pipe.close()).await;
}
