//! Stores in a real S3 server. The checks share one server, because it takes seconds to start.

use std::fs;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use environment::objects::{ObjectError, ObjectStore};
use objects::{Access, Retry};

use crate::s3_server::S3Server;
use crate::{conformance, pattern, read};

const PART: usize = 8 << 20;

fn open(url: &str, credentials_file: &Path, key_file: Option<&Path>) -> Arc<dyn ObjectStore> {
    let access = Access {
        credentials_file: Some(credentials_file.to_owned()),
        instance_credentials: false,
        key_file: key_file.map(Path::to_owned),
    };
    objects::open(&url.parse().unwrap(), &access).unwrap()
}

fn assert_unavailable<T: std::fmt::Debug>(result: Result<T, ObjectError>, cause: &str) {
    let is_expected = matches!(&result, Err(ObjectError::Unavailable(message)) if message.contains(cause));
    assert!(is_expected, "expected {cause}: {result:?}");
}

#[tokio::test]
#[ignore = "requires weed"]
async fn s3_conforms() {
    let temporary = tempfile::tempdir().unwrap();
    let server = S3Server::start(temporary.path());
    let (credentials, keys) = (server.credentials_file(), temporary.path().join("keys"));
    fs::write(&keys, objects::generate_key()).unwrap();

    // The first prefix extends the second, which must not see its objects.
    conformance::check(&*open(&server.url("a%20b/cd"), &credentials, None), 3 * PART + 1).await;
    conformance::check(&*open(&server.url("a%20b/c"), &credentials, Some(&keys)), PART).await;
    let root = open(&server.url(""), &credentials, None);
    assert_eq!(root.directories("a b").await.unwrap(), ["c", "cd"]);

    changed_credentials_take_effect(&server, temporary.path()).await;
    missing_bucket_is_not_empty(&server).await;
    dropped_upload_is_aborted(&server).await;

    // By default, the upload to the stopped server would be retried for minutes.
    let retry = Retry {
        transfers: Duration::ZERO,
        ..Retry::default()
    };
    let access = Access {
        credentials_file: Some(credentials),
        instance_credentials: false,
        key_file: None,
    };
    let root = objects::open_with(&server.url("").parse().unwrap(), &access, retry).unwrap();
    let mut upload = root.upload("lost", 0).await.unwrap();
    drop(server);
    assert_unavailable(upload.write(pattern(PART + 1)).await, "refused");
    assert_unavailable(upload.finish().await, "interrupted");
}

async fn changed_credentials_take_effect(server: &S3Server, directory: &Path) {
    let (path, valid) = (directory.join("credentials"), server.credentials_file());
    fs::write(&path, fs::read_to_string(&valid).unwrap().replace("secret", "hunter")).unwrap();
    let store = open(&server.url("rotation"), &path, None);
    assert_unavailable(store.put("a", vec![1]).await, "SignatureDoesNotMatch");
    fs::copy(valid, &path).unwrap();
    store.put("a", vec![1]).await.unwrap();
}

async fn missing_bucket_is_not_empty(server: &S3Server) {
    let url = server.url("a").replace("s3://", "s3://missing-");
    let store = open(&url, &server.credentials_file(), None);
    assert_unavailable(store.list("", None).await, "NoSuchBucket");
    assert_unavailable(store.directories("").await, "NoSuchBucket");
    assert_unavailable(read(&*store, "a").await, "NoSuchBucket");
}

async fn dropped_upload_is_aborted(server: &S3Server) {
    let store = open(&server.url("dropped"), &server.credentials_file(), None);
    let mut upload = store.upload("a", 0).await.unwrap();
    upload.write(pattern(PART + 1)).await.unwrap();
    assert_eq!(server.incomplete_uploads(), 1);
    drop(upload);
    // Each request lets the task that aborts the upload make progress.
    for _ in 0..2000 {
        assert_eq!(read(&*store, "a").await, Err(ObjectError::NotFound));
        if server.incomplete_uploads() == 0 {
            return;
        }
    }
    panic!("the upload was not aborted");
}
