//! Bearer tokens, with which programs authenticate. Possession of a token proves the identity. The cluster stores only
//! its hash.

use std::fmt;

use environment::RandomSource;

/// The prefix of every token, which lets people and secret scanners recognize one.
const PREFIX: &str = "seachange-";
/// The length of the secret, which encodes 256 bits.
const SECRET_CHARACTERS: usize = 64;
/// The length of the cluster id.
const CLUSTER_CHARACTERS: usize = 16;

/// The cluster id of a token that any cluster may accept.
pub const ANY_CLUSTER: u64 = 0;

/// A token in its plaintext form: the id of the issuing cluster, and a secret.
#[derive(Clone, PartialEq, Eq)]
pub struct TokenText {
    /// The id of the cluster that issued the token.
    pub cluster: u64,
    secret: String,
}

impl TokenText {
    /// Generates a new token.
    #[must_use]
    pub fn make(cluster: u64, rng: &dyn RandomSource) -> TokenText {
        let secret = (0..4).map(|_| format!("{:016x}", rng.next_u64())).collect();
        TokenText { cluster, secret }
    }

    /// Parses a token. Returns `None` if the string is not one.
    #[must_use]
    pub fn read(text: &str) -> Option<TokenText> {
        let (cluster, secret) = text.strip_prefix(PREFIX)?.split_once('-')?;
        let is_hex = |text: &str| {
            text.bytes()
                .all(|byte| byte.is_ascii_hexdigit() && !byte.is_ascii_uppercase())
        };
        let is_token = cluster.len() == CLUSTER_CHARACTERS
            && secret.len() == SECRET_CHARACTERS
            && is_hex(cluster)
            && is_hex(secret);
        let cluster = u64::from_str_radix(cluster, 16).ok().filter(|_| is_token)?;
        let secret = secret.to_owned();
        Some(TokenText { cluster, secret })
    }

    /// Returns the token as a string, including its secret. It is meant to be displayed only once.
    #[must_use]
    pub fn reveal(&self) -> String {
        format!("{PREFIX}{:016x}-{}", self.cluster, self.secret)
    }

    /// Returns the hash that the cluster stores.
    #[must_use]
    pub fn hash(&self) -> [u8; 32] {
        hash(self.reveal().as_bytes())
    }
}

/// Omits the secret, so that it cannot be logged by accident.
impl fmt::Debug for TokenText {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "TokenText of cluster {:016x}", self.cluster)
    }
}

/// Returns the SHA-256 hash. A secret with 256 random bits does not need a slow password hash.
#[must_use]
pub fn hash(secret: &[u8]) -> [u8; 32] {
    let digest = aws_lc_rs::digest::digest(&aws_lc_rs::digest::SHA256, secret);
    digest.as_ref().try_into().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    struct Count;

    impl RandomSource for Count {
        fn next_u64(&self) -> u64 {
            7
        }
    }

    #[test]
    fn token_round_trips_and_debug_hides_secret() {
        let token = TokenText::make(0xc1, &Count);
        let text = token.reveal();
        assert_eq!(TokenText::read(&text), Some(token.clone()));
        assert!(!format!("{token:?}").contains("0000000007"));
        for damaged in [
            &text[1..],
            &text[..text.len() - 1],
            &text.to_uppercase(),
            "seachange-",
            "seachange--",
            "",
            "eyJhbGciOiJFUzI1NiJ9.e30.c2ln",
        ] {
            assert_eq!(TokenText::read(damaged), None, "{damaged}");
        }
    }
}
