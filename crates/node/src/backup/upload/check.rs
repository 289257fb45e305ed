//! Verifies the bytes of an upload as they are sent, because a file can change after an earlier check.

use std::io;

use store::snapshot::Verifier;
use xxhash_rust::xxh3::Xxh3Default;

pub(super) enum Check {
    Digest(Box<Xxh3Default>, u128),
    /// A row snapshot, whose blocks have their own checksums.
    Snapshot(Box<Verifier>),
}

impl Check {
    pub fn digest(expected: u128) -> Check {
        Check::Digest(Box::new(Xxh3Default::new()), expected)
    }

    pub fn snapshot() -> Check {
        Check::Snapshot(Box::default())
    }

    /// Adds the next chunk. Fails at the last one, or earlier, if the file has changed.
    pub fn update(&mut self, chunk: &[u8], is_last: bool) -> io::Result<()> {
        let is_intact = match self {
            Check::Digest(hasher, expected) => {
                hasher.update(chunk);
                !is_last || hasher.digest128() == *expected
            }
            Check::Snapshot(verifier) => {
                verifier.update(chunk).is_ok() && (!is_last || std::mem::take(&mut **verifier).finish().is_ok())
            }
        };
        let changed = || io::Error::other("a file has changed during its upload; run `seachange verify` on this node");
        is_intact.then_some(()).ok_or_else(changed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn changed_byte_fails_the_last_chunk() {
        for (first, is_intact) in [(b"ab", true), (b"aB", false)] {
            let mut check = Check::digest(xxhash_rust::xxh3::xxh3_128(b"abcd"));
            check.update(first, false).unwrap();
            assert_eq!(check.update(b"cd", true).is_ok(), is_intact);
        }
    }
}
