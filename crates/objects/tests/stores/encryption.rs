//! Encryption, key rotation and damaged objects.

use std::fs;
use std::path::PathBuf;
use std::sync::Arc;

use environment::objects::{ObjectError, ObjectStore};
use objects::generate_key;
use tempfile::TempDir;

use crate::{conformance, open_directory, pattern, read};

/// The size of age's chunks of plaintext, and that of the tag that follows each.
const CHUNK: usize = 64 << 10;
const TAG: usize = 16;

struct Fixture(TempDir);

impl Fixture {
    fn new() -> Fixture {
        Fixture(tempfile::tempdir().unwrap())
    }

    fn root(&self) -> PathBuf {
        self.0.path().join("store")
    }

    /// Replaces the key file, also for the stores that are already open, and opens another store.
    fn use_keys(&self, text: &str) -> Arc<dyn ObjectStore> {
        let path = self.0.path().join("keys");
        fs::write(&path, text).unwrap();
        open_directory(&self.root(), Some(&path))
    }
}

#[tokio::test]
async fn encrypted_directory_conforms() {
    let fixture = Fixture::new();
    conformance::check(&*fixture.use_keys(&generate_key()), 3 << 20).await;
}

#[tokio::test]
async fn rotation_keeps_old_objects_readable() {
    let (fixture, old, new) = (Fixture::new(), generate_key(), generate_key());
    let unencrypted = open_directory(&fixture.root(), None);
    unencrypted.put("plain", vec![0]).await.unwrap();
    let store = fixture.use_keys(&old);
    store.put("old", vec![1]).await.unwrap();
    fixture.use_keys(&format!("{new}{old}"));
    store.put("new", vec![2]).await.unwrap();
    for (key, byte) in [("plain", 0), ("old", 1), ("new", 2)] {
        assert_eq!(read(&*store, key).await, Ok(vec![byte]));
        assert_eq!(store.has_current_key(key).await, Ok(key == "new"));
        assert_eq!(unencrypted.has_current_key(key).await, Ok(key == "plain"));
    }

    assert_eq!(read(&*unencrypted, "new").await, Err(ObjectError::NoMatchingKey));
    fixture.use_keys(&old);
    assert_eq!(read(&*store, "new").await, Err(ObjectError::NoMatchingKey));
    fixture.use_keys(&new);
    assert_eq!(read(&*store, "old").await, Err(ObjectError::NoMatchingKey));
}

#[tokio::test]
async fn extra_recipient_can_decrypt() {
    let (fixture, escrow) = (Fixture::new(), generate_key());
    let recipient = escrow.lines().next().unwrap().strip_prefix("# public key: ").unwrap();
    let store = fixture.use_keys(&format!("\u{feff}{recipient}\r\n{}", generate_key()));
    store.put("a", vec![1]).await.unwrap();
    assert_eq!(read(&*store, "a").await, Ok(vec![1]));
    assert_eq!(read(&*fixture.use_keys(&escrow), "a").await, Ok(vec![1]));
}

#[tokio::test]
async fn invalid_key_file_stops_writes() {
    let fixture = Fixture::new();
    let store = fixture.use_keys(&generate_key());
    fs::write(fixture.0.path().join("keys"), "").unwrap();
    assert!(matches!(
        store.put("a", vec![1]).await,
        Err(ObjectError::Unavailable(_))
    ));
    assert!(!fixture.root().exists());
}

#[tokio::test]
async fn truncation_and_alteration_are_detected() {
    let fixture = Fixture::new();
    let store = fixture.use_keys(&generate_key());
    store.put("a", pattern(2 * CHUNK)).await.unwrap();
    let path = fixture.root().join("a");
    let intact = fs::read(&path).unwrap();
    let (end, payload) = (intact.len(), intact.len() - 2 * (CHUNK + TAG));

    let mut damaged = vec![[&intact[..], &[0]].concat()];
    for length in [20, 100, payload - 1, payload, payload + CHUNK + TAG, end - 1] {
        damaged.push(intact[..length].to_vec());
    }
    // The version, the header's MAC, the nonce and both chunks.
    for position in [20, payload - 30, payload - 1, payload, end - 1] {
        let mut bytes = intact.clone();
        bytes[position] ^= 1;
        damaged.push(bytes);
    }
    for (case, bytes) in damaged.into_iter().enumerate() {
        fs::write(&path, bytes).unwrap();
        let result = read(&*store, "a").await.map(|bytes| bytes.len());
        assert!(
            matches!(result, Err(ObjectError::Damaged(_))),
            "case {case}: {result:?}"
        );
    }
}

#[tokio::test]
async fn failed_download_never_ends_normally() {
    let fixture = Fixture::new();
    let store = fixture.use_keys(&generate_key());
    store.put("a", pattern(100)).await.unwrap();
    let path = fixture.root().join("a");
    fs::write(&path, [fs::read(&path).unwrap(), vec![0]].concat()).unwrap();
    let mut download = store.download("a").await.unwrap();
    assert!(download.read().await.is_err());
    assert!(download.read().await.is_err());
}
