//! Tokens that are read from a file.

use credentials::{Plaintext, SecureNetwork, TokenFile};
use environment::real;

#[tokio::test]
async fn network_uses_the_latest_valid_token() {
    let (environment, file) = (real::environment(), tempfile::NamedTempFile::new().unwrap());
    assert!(TokenFile::open(&environment, file.path()).is_err());
    std::fs::write(&file, "\u{feff}first\r\n").unwrap();
    let token = TokenFile::open(&environment, file.path()).unwrap();
    let network = SecureNetwork::with_token_file(environment, None, Plaintext::Refused, token).network;
    assert_eq!(network.token().as_deref(), Some("first"));
    let too_large = "x".repeat((64 << 10) + 1);
    for text in ["second\n", "", "two words", &too_large] {
        std::fs::write(&file, text).unwrap();
        assert_eq!(network.token().as_deref(), Some("second"));
    }
    drop(file);
    assert_eq!(network.token().as_deref(), Some("second"));
}
