//! Rejected requests in the audit stream.

use serde_json::{Value, json};

use super::{Secured, request, text};
use crate::binary::caught_up;

/// A principal that may write documents but may not change anything else.
const WRITER: &str = "writer";

/// Requests that 0.2.0 records when it rejects them: method, path and body.
const RECORDED_BY_0_2_0: [(&str, &str, &str); 20] = [
    ("PUT", "/v1/access", r#"{"required":false}"#),
    ("POST", "/v1/apps/ledger/conversion", r#"{"paused":true}"#),
    ("POST", "/v1/apps/ledger/purge", ""),
    ("POST", "/v1/apps/ledger/remove", r#"{"reason":"unused"}"#),
    ("POST", "/v1/apps/ledger/tables/accounts/purge", ""),
    ("PUT", "/v1/apps/ledger/tables/accounts/changes", ""),
    ("DELETE", "/v1/apps/ledger/tables/accounts/changes", ""),
    ("POST", "/v1/changes/$change/revert", ""),
    ("POST", "/v1/changes/$change/without", r#"{"nodes":["a"]}"#),
    ("PUT", "/v1/collections/new", ""),
    ("PUT", "/v1/collections/new/documents/a", "{}"),
    ("DELETE", "/v1/collections/books", ""),
    ("POST", "/v1/level/hold", ""),
    ("POST", "/v1/members", r#"{"voters":["a"],"allow_degraded":true}"#),
    ("POST", "/v1/members/a", r#"{"lead":true}"#),
    ("PUT", "/v1/settings/scan-seconds", r#"{"value":60}"#),
    ("DELETE", "/v1/settings/scan-seconds", ""),
    ("POST", "/v1/streams/ledger.transfers/trim", r#"{"before":1}"#),
    ("POST", "/v1/tls", r#"{"only":true}"#),
    ("POST", "/v1/level/release", ""),
];

/// Sends a request that must be rejected, and returns the one event that records it, without the fields that always differ.
async fn recorded(node: &Secured, address: &str, method: &str, path: &str, body: &str) -> Value {
    let before = node.audit(WRITER).await.len();
    let response = node
        .send_to(address, WRITER, request(method, path, body.to_owned()))
        .await;
    assert_eq!(response.status, 403, "{method} {path}: {}", text(&response));
    let mut events = node.audit(WRITER).await;
    assert_eq!(events.len(), before + 1, "{method} {path} at {address}");
    let mut event = events.pop().unwrap();
    for field in ["index", "from"] {
        assert!(event.as_object_mut().unwrap().remove(field).is_some(), "{event}");
    }
    event
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "requires release 0.2.0"]
async fn rejections_are_recorded_as_in_0_2_0() {
    let mut node = Secured::start_mixed(2).await;
    node.add(WRITER, &["send documents"]).await;
    let change = node.get("/v1/changes").await["changes"][0]["id"].to_string();
    node.admin("PUT", "/v1/collections/books", &Value::Null).await;
    let addresses = node.cluster.addresses();
    // The rules of the collections determine the kind of entry that changes them.
    for (leader, rules) in [("a", json!({})), ("b", json!({"versions": 2}))] {
        node.admin("PUT", "/v1/collections/notes", &rules).await;
        let leader_id = node.get("/v1/members").await["members"][usize::from(leader == "b")]["node"].take();
        node.admin("POST", &format!("/v1/members/{leader}"), &json!({"lead": true}))
            .await;
        node.wait_until("/v1/members", |members| members["leader"] == leader_id)
            .await;
        for (method, path, body) in RECORDED_BY_0_2_0 {
            if path == "/v1/level/release" {
                node.admin("POST", "/v1/level/hold", &Value::Null).await;
            }
            let path = path.replace("$change", &change);
            let expected = recorded(&node, &addresses[1], method, &path, body).await;
            assert_eq!(expected["code"], "permission_denied", "{method} {path}");
            assert_eq!(
                recorded(&node, &addresses[0], method, &path, body).await,
                expected,
                "{method} {path}"
            );
        }
        node.admin("POST", "/v1/level/release", &Value::Null).await;
        let raise = recorded(&node, &addresses[0], "POST", "/v1/level/raise", "").await;
        assert_eq!(raise["entry"], "RaiseLevel");
    }
    node.admin("PUT", "/v1/access", &json!({"required": false})).await;
    // The released binary has applied every entry, with the same result.
    let statuses = caught_up(&node.cluster).await;
    assert_eq!(statuses[0].digest, statuses[1].digest);
    assert!(statuses.iter().all(|status| status.parked.is_none()), "{statuses:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn rejections_are_recorded_at_the_latest_level() {
    let mut node = Secured::start(&[], &[]).await;
    node.add(WRITER, &["send documents"]).await;
    for (method, path, entry, right) in [
        ("PUT", "/v1/collections/new", "PlanApplication", "change documents"),
        ("DELETE", "/v1/collections/new", "PlanApplication", "change documents"),
        (
            "POST",
            "/v1/collections/new/bulk",
            "PlanApplication",
            "change documents",
        ),
        ("POST", "/v1/level/hold", "RegisterNode", "operate"),
        ("POST", "/v1/level/raise", "RaiseLevel", "operate"),
        ("POST", "/v1/level/release", "RegisterNode", "operate"),
        ("POST", "/v1/apps/a/timers/failed/retry", "ResolveTimers", "change a"),
        ("POST", "/v1/apps/a/timers/failed/cancel", "ResolveTimers", "change a"),
        ("POST", "/v1/apps/a/calls/retry", "ResolveCalls", "change a"),
        ("POST", "/v1/apps/a/calls/cancel", "ResolveCalls", "change a"),
        ("POST", "/v1/calls/pause", "PauseCalls", "operate"),
        ("POST", "/v1/calls/resume", "PauseCalls", "operate"),
        ("DELETE", "/v1/settings/leader-zones", "SetLeaderZones", "operate"),
    ] {
        let event = recorded(&node, node.address(), method, path, "").await;
        let fields = ["entry", "right", "outcome", "code"].map(|field| event[field].as_str().unwrap());
        assert_eq!(fields, [entry, right, "refused", "permission_denied"], "{path}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn reader_can_preview_a_level_raise() {
    let mut node = Secured::start(&[], &[]).await;
    node.add("reader", &[]).await;
    let raise = async |principal: &str, dry_run: bool| {
        let request = super::request("POST", "/v1/level/raise", format!(r#"{{"dry_run":{dry_run}}}"#));
        node.send(principal, request).await
    };
    assert_eq!(raise("reader", true).await.body, raise(super::ADMIN, true).await.body);
    assert!(node.audit("reader").await.is_empty());
    assert_eq!(raise("reader", false).await.status, 403);
    assert_eq!(raise(machine::ANONYMOUS, true).await.status, 401);
}
