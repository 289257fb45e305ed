//! SaslHandshake and SaslAuthenticate. A client can reauthenticate on the same connection before its token expires
//! (KIP-368).

use kafka::Header;
use kafka::messages::{SaslAuthenticateResponse, SaslHandshake, SaslHandshakeResponse};
use machine::kafka::{Code, KafkaError};

use super::connection::Connection;
use crate::authenticator::{MECHANISMS, SaslStep};
use crate::server::error::ConnectionError;
use crate::telemetry::SignInFailure;

/// The maximum session lifetime reported to a client. The timers of some clients overflow at less than a month.
const LIFETIME_MS_MAX: u64 = 24 * 60 * 60 * 1000;

impl Connection {
    pub(super) fn sasl_handshake(&mut self, header: &Header, request: &SaslHandshake) -> SaslHandshakeResponse {
        let offered = || {
            MECHANISMS
                .into_iter()
                .filter(|(_, sasl)| sasl.is_safe_on(&self.transport))
        };
        self.sasl = offered()
            .find(|(name, _)| *name == request.mechanism)
            .map(|(_, sasl)| sasl);
        (self.has_raw_sasl, self.is_refused) = (header.version == 0, self.sasl.is_none());
        let mut code = Code::NONE;
        if self.is_refused {
            code = Code::UNSUPPORTED_SASL_MECHANISM;
            let security = &self.broker.authenticator.transport;
            security.count_failure(SignInFailure::Malformed);
            let names = Vec::from_iter(offered().map(|(name, _)| name)).join(", ");
            let reason = format!("the SASL mechanism is not available on this connection: use one of {names}");
            self.broker.log_rejected(self.transport.peer, &reason);
        }
        SaslHandshakeResponse {
            code,
            mechanisms: offered().map(|(name, _)| name.to_owned()).collect(),
        }
    }

    /// Processes a SASL message that has no request header, and returns the response frame. Such a response cannot
    /// contain an error, so a failure closes the connection.
    pub(super) async fn raw_sasl(&mut self, message: &[u8]) -> Result<Vec<u8>, ConnectionError> {
        let response = self.sasl_authenticate(message).await;
        if self.is_refused {
            return Err(ConnectionError::Protocol("SASL authentication failed".to_owned()));
        }
        Ok([&(response.bytes.len() as u32).to_be_bytes()[..], &response.bytes].concat())
    }

    pub(super) async fn sasl_authenticate(&mut self, message: &[u8]) -> SaslAuthenticateResponse {
        // Catch up so that a newly created token is known, because clients do not retry authentication. Without a
        // leader, fall back to the local state.
        let _ = self.broker.fresh().await;
        if let Some(expected) = &self.sasl {
            self.broker.authenticator.fetch_key_for_sasl(expected, message).await;
        }
        let response = self.sasl_step(message);
        self.is_refused = response.is_err();
        let now_ms = self.broker.environment.clock.wall_ms();
        let expires = self.client.expires.filter(|_| self.sasl.is_none());
        SaslAuthenticateResponse {
            bytes: response.clone().unwrap_or_default().into(),
            outcome: response.into(),
            lifetime_ms: expires.map_or(0, |expires| {
                expires.0.saturating_sub(now_ms).clamp(1, LIFETIME_MS_MAX) as i64
            }),
        }
    }

    fn sasl_step(&mut self, message: &[u8]) -> Result<String, KafkaError> {
        let expected = self.sasl.take().ok_or(Code::ILLEGAL_SASL_STATE)?;
        let step = self.broker.authenticator.sasl(&self.transport, expected, message);
        let (step, response) =
            step.map_err(|refusal| Code::SASL_AUTHENTICATION_FAILED.with_reason(refusal.0.detail))?;
        match step {
            SaslStep::Next(next) => self.sasl = Some(next),
            // Reset the connection permit, so that the connection counts against the new principal's quota.
            SaslStep::Authenticated(client) => {
                tracing::debug!(principal = client.principal.name(), "authenticated");
                (self.client, self.transport.quota_permit) = (client, Default::default());
            }
        }
        Ok(response)
    }
}
