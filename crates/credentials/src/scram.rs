//! The server side of SCRAM-SHA-256 (RFC 5802, RFC 7677), with a token as the password.

use std::num::NonZeroU32;

use aws_lc_rs::{hmac, pbkdf2};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;

use crate::hash;

/// The lowest iteration count that clients accept. A token has 256 random bits, so it needs no more.
const ITERATIONS: NonZeroU32 = NonZeroU32::new(4096).unwrap();

/// The keys that a server stores instead of a password.
#[derive(Clone, Copy)]
pub struct Keys {
    /// The key that verifies the client's proof.
    pub stored: [u8; 32],
    /// The key that signs the server's final message.
    pub server: [u8; 32],
}

impl Keys {
    /// Derives the keys from a principal's token.
    #[must_use]
    pub fn of(principal: &str, token: &str) -> Keys {
        Keys::salted(&salt_of(principal), token)
    }

    fn salted(salt: &[u8], password: &str) -> Keys {
        let mut salted = [0; 32];
        pbkdf2::derive(
            pbkdf2::PBKDF2_HMAC_SHA256,
            ITERATIONS,
            salt,
            password.as_bytes(),
            &mut salted,
        );
        Keys {
            stored: hash(&sign(&salted, "Client Key")),
            server: sign(&salted, "Server Key"),
        }
    }
}

/// Returns a principal's salt. All of a principal's tokens share one salt, because the salt is sent before the token is
/// known. Deriving it from the name also avoids revealing which principals exist.
fn salt_of(principal: &str) -> [u8; 32] {
    hash(format!("seachange scram {principal}").as_bytes())
}

fn sign(key: &[u8], text: &str) -> [u8; 32] {
    let tag = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, key), text.as_bytes());
    tag.as_ref().try_into().unwrap_or_default()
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
        let mut key: [u8; 32] = STANDARD.decode(proof).ok()?.try_into().ok()?;
        key.iter_mut()
            .zip(sign(&keys.stored, &signed))
            .for_each(|(byte, mask)| *byte ^= mask);
        // Older releases of librdkafka prepend their own nonce a second time.
        let is_proven = nonce.ends_with(&self.nonce) && hash(&key) == keys.stored;
        is_proven.then(|| format!("v={}", STANDARD.encode(sign(&keys.server, &signed))))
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
                .finish(&last, &Keys::salted(&salt, password))
        };
        assert_eq!(
            finish(nonce, "pencil").unwrap(),
            "v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4="
        );
        assert_eq!((finish(nonce, "pen"), finish("another", "pencil")), (None, None));
        assert!(Exchange::begin("n,a=admin,n=user,r=x", "y").is_none());
    }
}
