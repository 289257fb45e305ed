//! SASL authentication for Kafka clients. The password is a token.

use credentials::scram::{Exchange, Keys, Mechanism};
use machine::{Caller, Catalog, TimeMs, Token, TokenId};

use super::{AuthenticatedClient, Authenticator, BEARER, Cause, TransportInfo, holder_of};
use crate::codes::ApiError;
use crate::telemetry::SignInFailure;

/// The supported mechanisms, by name.
pub(crate) const MECHANISMS: [(&str, Sasl); 4] = [
    ("PLAIN", Sasl::Plain),
    ("SCRAM-SHA-256", Sasl::ScramFirst(Mechanism::Sha256)),
    ("SCRAM-SHA-512", Sasl::ScramFirst(Mechanism::Sha512)),
    ("OAUTHBEARER", Sasl::Bearer),
];

/// The next expected SASL message.
pub(crate) enum Sasl {
    /// RFC 4616.
    Plain,
    /// RFC 7628.
    Bearer,
    ScramFirst(Mechanism),
    ScramLast(Mechanism, Exchange),
}

impl Sasl {
    /// Returns the token in `message`, if the mechanism sends the token itself.
    fn token<'a>(&self, message: &'a str) -> Option<&'a str> {
        match self {
            // The token determines the principal, so the user name is ignored.
            Sasl::Plain => message.splitn(3, '\0').nth(2),
            Sasl::Bearer => message
                .split('\u{1}')
                .find_map(|pair| pair.strip_prefix("auth=")?.split(' ').next_back()),
            Sasl::ScramFirst(_) | Sasl::ScramLast(..) => None,
        }
    }

    /// Returns whether the mechanism may be used on this connection. Mechanisms that send the token itself require TLS
    /// or a loopback connection.
    pub fn is_safe_on(&self, transport: &TransportInfo) -> bool {
        !matches!(self, Sasl::Plain | Sasl::Bearer)
            || transport.is_secure
            || transport.peer.ip().to_canonical().is_loopback()
    }
}

/// The result of processing a SASL message.
pub(crate) enum SaslStep {
    Next(Sasl),
    Authenticated(AuthenticatedClient),
}

/// Returns the keys that verify a token as a SCRAM password, if the token has them for that mechanism.
fn scram_keys(catalog: &Catalog, mechanism: Mechanism, id: TokenId, token: &Token) -> Option<Keys> {
    let (stored, server) = match mechanism {
        Mechanism::Sha256 => (token.scram.stored.0.to_vec(), token.scram.server.0.to_vec()),
        Mechanism::Sha512 => {
            let keys = catalog.cluster.scram_sha512.get(&id)?;
            (keys.stored.to_vec(), keys.server.to_vec())
        }
    };
    Some(Keys {
        mechanism,
        stored,
        server,
    })
}

impl Authenticator {
    /// Downloads the identity provider's keys if `message` contains a JWT with an unknown key. If that fails, the JWT is
    /// rejected later, because SASL has no error that clients retry.
    pub async fn fetch_key_for_sasl(&self, expected: &Sasl, message: &[u8]) {
        let _ = self
            .fetch_key_for(expected.token(&String::from_utf8_lossy(message)))
            .await;
    }

    /// Processes a client's SASL message, and returns the next state and the server's response.
    pub fn sasl(
        &self,
        transport: &TransportInfo,
        expected: Sasl,
        message: &[u8],
    ) -> Result<(SaslStep, String), ApiError> {
        let step = self.sasl_step(transport, expected, &String::from_utf8_lossy(message));
        step.map_err(|cause| self.transport.reject_credentials(transport, &cause))
    }

    fn sasl_step(&self, transport: &TransportInfo, expected: Sasl, message: &str) -> Result<(SaslStep, String), Cause> {
        let now = TimeMs(self.environment.clock.wall_ms());
        let malformed = || {
            Cause::new(
                SignInFailure::Malformed,
                "the message is not valid for the selected SASL mechanism",
            )
        };
        let by_token = |token: Option<&str>| {
            self.by_authorization(transport, &format!("{BEARER} {}", token.ok_or_else(malformed)?), now)
        };
        let ((caller, expires), response) = match expected {
            Sasl::Plain | Sasl::Bearer => (by_token(expected.token(message))?, String::new()),
            Sasl::ScramFirst(mechanism) => {
                let nonce: String = (0..3)
                    .map(|_| format!("{:016x}", self.environment.chance.next_u64()))
                    .collect();
                let exchange = Exchange::begin(message, &nonce).ok_or_else(malformed)?;
                let challenge = exchange.challenge.clone();
                return Ok((SaslStep::Next(Sasl::ScramLast(mechanism, exchange)), challenge));
            }
            Sasl::ScramLast(mechanism, exchange) => {
                let catalog = self.cluster.catalog();
                let mut tokens = catalog
                    .cluster
                    .access
                    .tokens
                    .iter()
                    .filter(|(_, token)| token.principal == exchange.principal);
                let proven = tokens.find_map(|(id, token)| {
                    let keys = scram_keys(&catalog, mechanism, *id, token)?;
                    Some((id, token, exchange.finish(message, &keys)?))
                });
                // Do not log the user name, because the client may have put the token there.
                let detail = match mechanism {
                    Mechanism::Sha256 => "the SCRAM password is not a token of the principal given as the user name",
                    Mechanism::Sha512 => {
                        "the SCRAM password is not a token of the principal given as the user name, or the token was \
                         created below level 3 and supports only SCRAM-SHA-256"
                    }
                };
                let (id, token, response) = proven.ok_or_else(|| Cause::new(SignInFailure::UnknownToken, detail))?;
                let (caller, expires) = holder_of(*id, token, now)?;
                ((Some(caller), expires), response)
            }
        };
        match caller.as_ref().and_then(Caller::validation_error) {
            Some(problem) => Err(Cause::invalid_principal(problem)),
            None => Ok((SaslStep::Authenticated(transport.client(caller, expires)), response)),
        }
    }
}
