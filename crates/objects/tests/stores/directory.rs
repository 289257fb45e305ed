//! Stores in a directory.

use std::fs::{self, File};
use std::os::unix::fs::PermissionsExt;

use environment::objects::ObjectError;

use crate::{conformance, open_directory, read};

#[tokio::test]
async fn directory_conforms() {
    let temporary = tempfile::tempdir().unwrap();
    conformance::check(&*open_directory(&temporary.path().join("store"), None), 3 << 20).await;
}

#[tokio::test]
async fn only_writes_create_private_directories() {
    let temporary = tempfile::tempdir().unwrap();
    let root = temporary.path().join("store");
    let store = open_directory(&root, None);
    assert_eq!(store.list("", None).await, Ok(vec![]));
    assert_eq!(read(&*store, "a/b").await, Err(ObjectError::NotFound));
    store.delete("a/b").await.unwrap();
    assert!(!root.exists());

    store.put("a/b", vec![1]).await.unwrap();
    let mode = |path| fs::metadata(root.join(path)).unwrap().permissions().mode() & 0o777;
    assert_eq!(["", "a", "a/b"].map(mode), [0o700, 0o700, 0o600]);
}

#[tokio::test]
async fn abandoned_uploads_are_removed() {
    let temporary = tempfile::tempdir().unwrap();
    let store = open_directory(temporary.path(), None);
    let incomplete = temporary.path().join(".incomplete");
    let active = store.upload("active", 0).await.unwrap();
    let crashed = File::create(incomplete.join("crashed")).unwrap();
    crashed.set_modified(std::time::UNIX_EPOCH).unwrap();

    let mut dropped = store.upload("dropped", 0).await.unwrap();
    dropped.write(vec![1]).await.unwrap();
    drop(dropped);
    active.finish().await.unwrap();
    assert_eq!(fs::read_dir(incomplete).unwrap().count(), 0);
    assert_eq!(store.list("", None).await.unwrap(), ["active"]);
}
