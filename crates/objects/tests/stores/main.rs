//! Tests of the stores through the crate's public interface.

mod conformance;
mod directory;
mod encryption;
mod s3;
#[path = "../../../../testing/s3_server.rs"]
mod s3_server;

use std::path::Path;
use std::sync::Arc;

use environment::objects::{ObjectError, ObjectStore};
use objects::{Access, Location};

fn open_directory(path: &Path, key_file: Option<&Path>) -> Arc<dyn ObjectStore> {
    let access = Access {
        key_file: key_file.map(Path::to_owned),
        ..Access::default()
    };
    objects::open(&Location::directory(path).unwrap(), &access).unwrap()
}

async fn read(store: &dyn ObjectStore, key: &str) -> Result<Vec<u8>, ObjectError> {
    let mut download = store.download(key).await?;
    let mut bytes = Vec::new();
    while let Some(chunk) = download.read().await? {
        bytes.extend_from_slice(&chunk);
    }
    assert_eq!(download.read().await, Ok(None));
    Ok(bytes)
}

/// Returns bytes whose period is prime, so that misplaced chunks or parts change them.
fn pattern(length: usize) -> Vec<u8> {
    let mut bytes = (0..251).collect::<Vec<u8>>().repeat(length / 251 + 1);
    bytes.truncate(length);
    bytes
}
