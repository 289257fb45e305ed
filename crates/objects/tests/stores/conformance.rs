//! The behaviour that every store must have.

use environment::objects::{ObjectError, ObjectStore};

use crate::{pattern, read};

/// Checks an empty store. `large` is the size of the largest object.
pub async fn check(store: &dyn ObjectStore, large: usize) {
    empty_store_has_no_objects(store).await;
    listings_are_sorted_and_filtered(store).await;
    objects_are_replaced_and_deleted(store).await;
    invalid_keys_are_rejected(store).await;
    for length in [0, 1, 64 << 10, (64 << 10) + 1, large] {
        upload_appears_when_finished(store, length).await;
    }
}

async fn empty_store_has_no_objects(store: &dyn ObjectStore) {
    for directory in ["", "a/b"] {
        assert_eq!(store.list(directory, None).await, Ok(vec![]));
        assert_eq!(store.directories(directory).await, Ok(vec![]));
    }
    assert_eq!(read(store, "a/b").await, Err(ObjectError::NotFound));
    assert_eq!(store.delete("a/b").await, Ok(()));
}

async fn listings_are_sorted_and_filtered(store: &dyn ObjectStore) {
    let keys = [
        "a-b/1",
        "a/1",
        "a/1.done",
        "a/2",
        "a/b/1",
        "a/c/d/1",
        "ab",
        "é %2F+#?/1",
    ];
    for key in keys.iter().rev() {
        store.put(key, key.as_bytes().to_vec()).await.unwrap();
    }
    for key in keys {
        assert_eq!(read(store, key).await.unwrap(), key.as_bytes());
    }
    assert_eq!(store.list("", None).await.unwrap(), keys);
    for directory in ["", "a", "a/c"] {
        for after in keys
            .into_iter()
            .chain(["", "0", "a", "a/", "a/0", "a/11", "a/b", "a/c/d", "z"])
        {
            let is_inside = |key: &str| directory.is_empty() || key.starts_with(&format!("{directory}/"));
            let expected: Vec<&str> = keys.into_iter().filter(|key| is_inside(key) && *key > after).collect();
            let listed = store.list(directory, Some(after)).await.unwrap();
            assert_eq!(listed, expected, "{directory:?} after {after:?}");
        }
    }
    assert_eq!(store.list("ab", None).await, Ok(vec![]));
    assert_eq!(store.directories("").await.unwrap(), ["a", "a-b", "é %2F+#?"]);
    assert_eq!(store.directories("a").await.unwrap(), ["b", "c"]);
}

async fn objects_are_replaced_and_deleted(store: &dyn ObjectStore) {
    for bytes in [pattern(100), pattern(3), pattern(0)] {
        store.put("replaced/1", bytes.clone()).await.unwrap();
        assert_eq!(read(store, "replaced/1").await, Ok(bytes));
    }
    store.delete("replaced/1").await.unwrap();
    assert_eq!(read(store, "replaced/1").await, Err(ObjectError::NotFound));
    assert_eq!(store.list("replaced", None).await, Ok(vec![]));
}

async fn invalid_keys_are_rejected(store: &dyn ObjectStore) {
    for key in ["", "a/", "a//b", "../a", "a/./b", "a\n", ".incomplete/a"] {
        let result = store.put(key, vec![1]).await;
        assert!(matches!(result, Err(ObjectError::Unavailable(_))), "{key:?}");
    }
    assert!(store.list("..", None).await.is_err());
}

async fn upload_appears_when_finished(store: &dyn ObjectStore, length: usize) {
    let (key, bytes) = (format!("uploads/{length}"), pattern(length));
    let mut upload = store.upload(&key, length as u64 / 2).await.unwrap();
    for chunk in bytes.chunks(700_001) {
        upload.write(chunk.to_vec()).await.unwrap();
    }
    upload.write(Vec::new()).await.unwrap();
    assert_eq!(read(store, &key).await, Err(ObjectError::NotFound));
    assert!(!store.list("", None).await.unwrap().contains(&key));
    upload.finish().await.unwrap();
    assert!(read(store, &key).await.unwrap() == bytes, "{length} bytes differ");
}
