//! A gateway's handling of the binary client protocol.

use std::future::ready;

use client::wire::Code;
use client::wire::frames::{Hello, HelloAnswer};
use environment::{BoxFuture, Stream};

use super::Gateway;
use crate::authenticator::{self, AuthenticatedClient, TransportInfo};
use crate::codes::ApiError;
use crate::frames::handshake::{FramedConnection, negotiate_version};
use crate::server::connection::Backend;
use crate::server::error::ConnectionError;

impl Backend for Gateway {
    fn requires_credentials(&self) -> bool {
        self.server.security.is_strict
    }

    fn serve_frames(
        &self,
        stream: Box<dyn Stream>,
        transport: TransportInfo,
    ) -> BoxFuture<'_, Result<(), ConnectionError>> {
        Box::pin(async move {
            let admit = |hello: Hello| ready(self.admit(&hello, &transport));
            let mut connection = FramedConnection::accept(&self.server, stream, admit).await?;
            if !connection.has_request(&self.server).await {
                return Ok(());
            }
            let upstream = self.connect().await?;
            connection.relay(&self.server, upstream).await
        })
    }
}

impl Gateway {
    /// Responds to a handshake. The cluster checks the client's token later, when the connection is relayed.
    fn admit(&self, hello: &Hello, transport: &TransportInfo) -> Result<(HelloAnswer, AuthenticatedClient), ApiError> {
        let token = hello.token.as_ref();
        let claimed = token.and_then(|token| authenticator::relayed_caller(&token.0));
        let client = self.server.security.authenticate_at_gateway(transport, claimed, None)?;
        transport.mark_authenticated();
        let version = negotiate_version(hello, &self.server.binary)?;
        let serving = self.locator.locate().cluster.0;
        if serving == 0 {
            let detail =
                "the node that this gateway forwards to is not part of a cluster yet: wait until it has joined one";
            return Err(ApiError::new(Code::Unavailable, detail));
        }
        let response = HelloAnswer {
            version,
            // The client may know a predecessor's id. The cluster checks it when the connection is relayed.
            cluster: hello.cluster.unwrap_or(serving),
            binary: self.server.binary.clone(),
            // A gateway advertises no nodes, because its clients may be unable to reach them.
            node: 0,
            leader_http: None,
            members_http: Vec::new(),
            // A gateway does not track recoveries.
            epoch: 1,
            lost_behind: 0,
        };
        Ok((response, client))
    }
}
