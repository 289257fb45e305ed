//! SCRAM-SHA-256 and SCRAM-SHA-512 (RFC 5802, RFC 7677). On the server side, the password is a token.

use std::num::NonZeroU32;

use aws_lc_rs::{constant_time, digest, hmac, pbkdf2};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;

use crate::hash;

/// The lowest iteration count that clients accept. A token has 256 random bits, so it needs no more.
const ITERATIONS: NonZeroU32 = NonZeroU32::new(4096).unwrap();

/// A SCRAM mechanism, which is named after its hash function.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Mechanism {
    /// SCRAM-SHA-256.
    Sha256,
    /// SCRAM-SHA-512.
    Sha512,
}

impl Mechanism {
    fn algorithms(self) -> (hmac::Algorithm, pbkdf2::Algorithm) {
        match self {
            Mechanism::Sha256 => (hmac::HMAC_SHA256, pbkdf2::PBKDF2_HMAC_SHA256),
            Mechanism::Sha512 => (hmac::HMAC_SHA512, pbkdf2::PBKDF2_HMAC_SHA512),
        }
    }

    fn derive(self, iterations: NonZeroU32, salt: &[u8], password: &str) -> Vec<u8> {
        let (hmac, derivation) = self.algorithms();
        let mut salted = vec![0; hmac.digest_algorithm().output_len()];
        pbkdf2::derive(derivation, iterations, salt, password.as_bytes(), &mut salted);
        salted
    }

    fn hash(self, bytes: &[u8]) -> Vec<u8> {
        let algorithm = self.algorithms().0.digest_algorithm();
        digest::digest(algorithm, bytes).as_ref().to_vec()
    }

    fn sign(self, key: &[u8], text: &str) -> Vec<u8> {
        let key = hmac::Key::new(self.algorithms().0, key);
        hmac::sign(&key, text.as_bytes()).as_ref().to_vec()
    }
}

/// The keys that a server stores instead of a password. They have the length of the mechanism's hash.
#[derive(Clone)]
pub struct Keys {
    /// The mechanism for which the keys were derived.
    pub mechanism: Mechanism,
    /// The key that verifies the client's proof.
    pub stored: Vec<u8>,
    /// The key that signs the server's final message.
    pub server: Vec<u8>,
}

impl Keys {
    /// Derives the keys from a principal's token.
    #[must_use]
    pub fn of(mechanism: Mechanism, principal: &str, token: &str) -> Keys {
        Keys::salted(mechanism, &salt_of(principal), token)
    }

    fn salted(mechanism: Mechanism, salt: &[u8], password: &str) -> Keys {
        let salted = mechanism.derive(ITERATIONS, salt, password);
        Keys {
            mechanism,
            stored: mechanism.hash(&mechanism.sign(&salted, "Client Key")),
            server: mechanism.sign(&salted, "Server Key"),
        }
    }
}

/// Returns a principal's salt. All of a principal's tokens share one salt, because the salt is sent before the token is
/// known. Deriving it from the name also avoids revealing which principals exist.
fn salt_of(principal: &str) -> [u8; 32] {
    hash(format!("seachange scram {principal}").as_bytes())
}

/// The state of an exchange between the client's first and final messages.
pub struct Exchange {
    /// The principal that the client claims to be.
    pub principal: String,
    /// The server's first message.
    pub challenge: String,
    /// The client's first message, split into its GS2 header and the rest.
    first: (String, String),
    nonce: String,
}

impl Exchange {
    /// Parses the client's first message. Returns `None` if it is malformed, or if it requests channel binding or a
    /// different authorization identity.
    #[must_use]
    pub fn begin(message: &str, own_nonce: &str) -> Option<Exchange> {
        Exchange::salted(message, own_nonce, |principal| salt_of(principal).into())
    }

    fn salted(message: &str, own_nonce: &str, salt: impl Fn(&str) -> Vec<u8>) -> Option<Exchange> {
        let (acts_for, bare) = message.strip_prefix(['n', 'y'])?.strip_prefix(',')?.split_once(',')?;
        let mut fields = bare.split(',');
        let name = fields.next()?.strip_prefix("n=")?;
        let nonce = format!("{}{own_nonce}", fields.next()?.strip_prefix("r=")?);
        let principal = name.replace("=2C", ",").replace("=3D", "=");
        let challenge = format!("r={nonce},s={},i={ITERATIONS}", STANDARD.encode(salt(&principal)));
        let first = (message.strip_suffix(bare)?.to_owned(), bare.to_owned());
        (acts_for.is_empty() || acts_for.strip_prefix("a=") == Some(name)).then_some(Exchange {
            principal,
            challenge,
            first,
            nonce,
        })
    }

    /// Verifies the client's final message against `keys`. Returns the server's final message if the proof is valid.
    #[must_use]
    pub fn finish(&self, message: &str, keys: &Keys) -> Option<String> {
        let (without_proof, proof) = message.rsplit_once(",p=")?;
        let nonce = without_proof
            .strip_prefix(&format!("c={},r=", STANDARD.encode(&self.first.0)))?
            .split(',')
            .next()?;
        let signed = format!("{},{},{without_proof}", self.first.1, self.challenge);
        let (mechanism, mut key) = (keys.mechanism, STANDARD.decode(proof).ok()?);
        key.iter_mut()
            .zip(mechanism.sign(&keys.stored, &signed))
            .for_each(|(byte, mask)| *byte ^= mask);
        let has_key = constant_time::verify_slices_are_equal(&mechanism.hash(&key), &keys.stored).is_ok();
        // Older releases of librdkafka prepend their own nonce a second time.
        let is_proven = nonce.ends_with(&self.nonce) && has_key;
        is_proven.then(|| format!("v={}", STANDARD.encode(mechanism.sign(&keys.server, &signed))))
    }
}

/// The client's side of an exchange. Like Kafka, it does not normalize the name or the password.
#[doc(hidden)]
pub struct Login {
    bare: String,
    nonce: String,
}

impl Login {
    /// The highest iteration count that a server may demand.
    const ITERATIONS_MAX: u32 = 1 << 16;

    /// Returns the exchange, and the client's first message.
    #[must_use]
    pub fn begin(user: &str, nonce: String) -> (Login, String) {
        let bare = format!("n={},r={nonce}", user.replace('=', "=3D").replace(',', "=2C"));
        let first = format!("n,,{bare}");
        (Login { bare, nonce }, first)
    }

    /// Returns the client's final message and the one that the server must send, or `None` if the challenge is invalid.
    #[must_use]
    pub fn respond(&self, mechanism: Mechanism, password: &str, challenge: &str) -> Option<(String, String)> {
        let mut fields = challenge.split(',');
        let nonce = fields
            .next()?
            .strip_prefix("r=")
            .filter(|nonce| nonce.starts_with(&self.nonce))?;
        let salt = STANDARD.decode(fields.next()?.strip_prefix("s=")?).ok()?;
        let iterations: NonZeroU32 = fields.next()?.strip_prefix("i=")?.parse().ok()?;
        if iterations < ITERATIONS || iterations.get() > Login::ITERATIONS_MAX {
            return None;
        }
        let (salted, without_proof) = (
            mechanism.derive(iterations, &salt, password),
            format!("c=biws,r={nonce}"),
        );
        let (key, signed) = (
            mechanism.sign(&salted, "Client Key"),
            format!("{},{challenge},{without_proof}", self.bare),
        );
        let proof: Vec<u8> = key
            .iter()
            .zip(mechanism.sign(&mechanism.hash(&key), &signed))
            .map(|(byte, mask)| byte ^ mask)
            .collect();
        let signature = mechanism.sign(&mechanism.sign(&salted, "Server Key"), &signed);
        Some((
            format!("{without_proof},p={}", STANDARD.encode(proof)),
            format!("v={}", STANDARD.encode(signature)),
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rfc_7677_example_requires_password_and_nonce() {
        let salt = STANDARD.decode("W22ZaJ0SNY7soEsUEjb6gQ==").unwrap();
        let nonce = "%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0";
        let last = format!("c=biws,r=rOprNGfwEbeRWgbNEkqO{nonce},p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ=");
        let finish = |nonce, password| {
            Exchange::salted("n,,n=user,r=rOprNGfwEbeRWgbNEkqO", nonce, |_| salt.clone())?
                .finish(&last, &Keys::salted(Mechanism::Sha256, &salt, password))
        };
        assert_eq!(
            finish(nonce, "pencil").unwrap(),
            "v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4="
        );
        assert_eq!((finish(nonce, "pen"), finish("another", "pencil")), (None, None));
        assert!(Exchange::begin("n,a=admin,n=user,r=x", "y").is_none());
    }
}
