//! Tests of document collections while the cluster is in an unusual state.

use bytes::Bytes;
use edge::EdgeOptions;
use machine::Level;
use serde_json::json;

use crate::fake::Fake;
use crate::{limits, serve_with};

#[tokio::test]
async fn initializing_cluster_returns_503() {
    let fake = Fake::leading();
    fake.change_with(|state| state.catalog.cluster.level = Level(0));
    let manifest =
        json!({"application": "documents", "version": 1, "about": "documents", "commands": [], "queries": []});
    let release = (serde_json::from_value(manifest).unwrap(), Bytes::from_static(b"module"));
    let options = EdgeOptions {
        limits: limits(),
        documents: Some(edge::Documents::new(Clone::clone(&release), release)),
        ..EdgeOptions::default()
    };
    let served = serve_with(fake, options).await;
    let response = served.http.call("PUT", "/v1/collections/books", &[], b"{}").await;
    assert_eq!(response.status, 503, "{}", response.text());
    assert!(response.text().contains("still initializing"), "{}", response.text());
}
