use xxhash_rust::xxh3::xxh3_64_with_seed;

/// Distinguishes different requests that use the same session and sequence number.
///
/// The payload's version is not hashed. A client may let the server choose the version, both in the original request
/// and in a retry.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct RequestHash(pub(super) u64);

impl RequestHash {
    pub(crate) fn of(application: &str, command: &str, payload: &[u8]) -> RequestHash {
        let named = xxh3_64_with_seed(command.as_bytes(), xxh3_64_with_seed(application.as_bytes(), 0));
        RequestHash(xxh3_64_with_seed(payload, named))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The hash is stored in snapshots, so it must be the same in every release.
    #[test]
    fn hash_is_stable_and_covers_all_fields() {
        let hash = RequestHash::of("ledger", "open", b"{}");
        for other in [
            RequestHash::of("ledge", "ropen", b"{}"),
            RequestHash::of("ledger", "close", b"{}"),
            RequestHash::of("ledger", "open", b"{ }"),
        ] {
            assert_ne!(hash, other);
        }
        expect_test::expect!["c8aa37431389c87e"].assert_eq(&format!("{:016x}", hash.0));
    }
}
