//! The key of the commands' random numbers.

use crate::{Digest, record};

/// A secret that is only in the log, the state and their copies.
#[derive(Clone, PartialEq, Eq)]
pub struct RandomSecret {
    key: Digest,
}
record!(RandomSecret { key });

impl RandomSecret {
    /// Creates a secret from a source of unpredictable numbers.
    pub fn generate(random: impl Fn() -> u64) -> RandomSecret {
        RandomSecret {
            key: Digest::of([(); 4].map(|()| random().to_le_bytes()).as_flattened()),
        }
    }

    /// Returns the number at a position. SHA-256 with a secret prefix is a pseudorandom function for inputs of one length.
    pub(crate) fn number_at(&self, position: [u64; 4]) -> u64 {
        let digest = Digest::of(&[&self.key.0[..], position.map(u64::to_le_bytes).as_flattened()].concat());
        digest.0.first_chunk().map_or(0, |bytes| u64::from_le_bytes(*bytes))
    }
}

impl std::fmt::Debug for RandomSecret {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        out.write_str("RandomSecret(..)")
    }
}
