//! Comparisons with the responses that a release recorded for its fixtures, from 0.3.0 on.

use client::{Http, Options};
use serde_json::{Value, json};

use super::{Fixtures, assert_blob_and_tokens};
use crate::served::{NodeProcess, json_of};

/// Returns `found` without the object fields that `released` lacks, because a release may add fields.
pub(super) fn released_fields(found: &Value, released: &Value) -> Value {
    match (found, released) {
        (Value::Object(_), Value::Object(fields)) => fields
            .iter()
            .map(|(name, value)| (name.clone(), released_fields(&found[name], value)))
            .collect(),
        (Value::Array(found), Value::Array(released)) if found.len() == released.len() => {
            let pairs = found.iter().zip(released);
            pairs
                .map(|(found, released)| released_fields(found, released))
                .collect()
        }
        _ => found.clone(),
    }
}

pub(super) async fn get(node: &NodeProcess, path: &str) -> Value {
    let http = Http::new(environment::real::environment(), Options::new([node.http()])).unwrap();
    http.get_json(path).await.expect(path)
}

/// Compares the recorded responses whose paths start with `prefix`.
pub(super) async fn assert_responses(fixtures: &Fixtures, node: &NodeProcess, prefix: &str) {
    let mut compared = 0;
    for recorded in fixtures.read("responses.ndjson").lines().map(json_of) {
        let path = recorded["path"].as_str().unwrap();
        if path.starts_with(prefix) {
            let released = &recorded["response"];
            assert_eq!(&released_fields(&get(node, path).await, released), released, "{path}");
            compared += 1;
        }
    }
    assert!(compared > 0, "no recorded path starts with {prefix}");
}

pub(super) async fn assert_all_data(fixtures: &Fixtures, node: &NodeProcess) {
    // A restored node can serve requests before it has registered its own name in place of the provisional one.
    crate::wait::wait_until(&environment::real::environment(), async || {
        let admission = get(node, "/v1/admission").await;
        !admission["names"].as_array().unwrap().contains(&json!("restored"))
    })
    .await;
    assert_responses(fixtures, node, "/").await;
    for recorded in fixtures.read("outputs.ndjson").lines().map(json_of) {
        let arguments: Vec<_> = recorded["command"]
            .as_str()
            .unwrap()
            .split(' ')
            .chain(["--json"])
            .collect();
        let found = node.run(&arguments).lines().map(json_of).collect();
        assert_eq!(released_fields(&found, &recorded["output"]), recorded["output"]);
    }
    assert_blob_and_tokens(fixtures, node);
}
