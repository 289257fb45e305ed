//! Tests of the routes that exist for the web console: its files, the caller's permissions, and the activity counters.

use std::io::Read;

use client::wire::frames::FromClient;
use flate2::read::GzDecoder;
use machine::{ANONYMOUS, ClusterId, Holder, Level, SubmitError};
use serde_json::{Value, json};

use crate::fake::{Fake, OTHER, node};
use crate::framer::{FrameClient, submit};
use crate::routing::pair;
use crate::{TestEdge, serve};

const TRANSFER: &str = "/v1/apps/ledger/commands/transfer";

#[tokio::test]
async fn browsers_are_redirected_to_console() {
    let served = serve(Fake::leading()).await;
    for (path, accept, location) in [
        ("/", "text/html,application/xml;q=0.9,*/*;q=0.8", "ui/"),
        ("/", "*/*", "/v1/docs"),
        ("/", "text/html;q=0", "/v1/docs"),
        ("/ui", "*/*", "ui/"),
    ] {
        let response = served.http.call("GET", path, &[("accept", accept)], b"").await;
        let found = (response.status, response.headers["location"].as_str());
        assert_eq!(found, (307, location), "{path} {accept}");
    }
    assert_eq!(served.http.get("/").await.headers["vary"], "accept");
}

#[tokio::test]
async fn files_are_served_without_leader() {
    let served = serve(Fake::following(None)).await;
    for (path, media_type) in [
        ("/ui/", "text/html; charset=utf-8"),
        ("/ui/console.js", "text/javascript; charset=utf-8"),
        ("/ui/console.css", "text/css; charset=utf-8"),
        ("/ui/icon.svg", "image/svg+xml"),
    ] {
        let browser = [("sec-fetch-dest", "script")];
        let response = served.http.call("GET", path, &browser, b"").await;
        assert_eq!(response.status, 200, "{path}");
        for (name, value) in [
            ("content-type", media_type),
            ("cache-control", "no-cache"),
            ("x-content-type-options", "nosniff"),
            ("referrer-policy", "no-referrer"),
            ("x-frame-options", "DENY"),
            ("cross-origin-opener-policy", "same-origin"),
            ("cross-origin-resource-policy", "same-origin"),
            (
                "content-security-policy",
                "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; img-src 'self'; \
                 base-uri 'none'; form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'",
            ),
        ] {
            assert_eq!(response.headers[name], value, "{path}");
        }
    }
    assert_eq!(served.http.get("/ui/other.js").await.problem().1, "not_found");
}

#[tokio::test]
async fn files_are_compressed_and_revalidated() {
    let served = serve(Fake::leading()).await;
    let get = async |name: &str, value: &str| served.http.call("GET", "/ui/", &[(name, value)], b"").await;
    let plain = served.http.get("/ui/").await;
    assert_eq!(plain.headers["vary"], "accept-encoding");
    for accepted in ["gzip", "br, GZIP;q=0.5", "*"] {
        let (response, mut content) = (get("accept-encoding", accepted).await, Vec::new());
        assert_eq!(response.headers["content-encoding"], "gzip");
        GzDecoder::new(&response.body[..]).read_to_end(&mut content).unwrap();
        assert_eq!(content, plain.body);
    }
    for accepted in ["br", "gzip;q=0", "*, gzip; q=0.0", "*;q=0"] {
        assert_eq!(get("accept-encoding", accepted).await.body, plain.body, "{accepted}");
    }
    let own = &plain.headers["etag"];
    let other = &served.http.get("/ui/icon.svg").await.headers["etag"];
    assert_eq!(get("if-none-match", other).await.status, 200);
    let unchanged = get("if-none-match", &format!("{other}, {own}")).await;
    assert_eq!((unchanged.status, &unchanged.headers["etag"]), (304, own));
    assert!(!unchanged.headers["content-security-policy"].contains("sandbox"));
}

#[tokio::test]
async fn all_other_responses_are_sandboxed() {
    let served = serve(Fake::leading()).await;
    served.fake.put_row("accounts", "ada", "1");
    for path in ["/v1/apps/ledger/tables/accounts/rows/ada", "/v1/unknown", "/ui/unknown"] {
        let headers = served.http.get(path).await.headers;
        assert_eq!(headers["content-security-policy"], "sandbox; default-src 'none'");
        assert_eq!(headers["x-content-type-options"], "nosniff");
    }
}

async fn is_allowed(served: &TestEdge, right: &str) -> bool {
    let target = format!("/v1/access/allowed?right={}", right.replace(' ', "+"));
    served.http.get(&target).await.json()["allowed"].as_bool().unwrap()
}

#[tokio::test]
async fn own_permissions_match_enforcement() {
    let served = serve(Fake::following(None)).await;
    assert!(is_allowed(&served, "administer").await, "credentials are optional");
    served.fake.change_with(|state| {
        let cluster = &mut state.catalog.cluster;
        (cluster.level, cluster.access.required) = (Level(3), true);
        let grants = ["change ledger", "follow *", "consume *", "send documents write"];
        let grants = grants.iter().map(|grant| grant.parse().unwrap());
        cluster.access.roles.insert("own".to_owned(), grants.collect());
        let assignments = &mut cluster.access.assignments;
        assignments.insert(Holder::from(ANONYMOUS), ["own".to_owned()].into());
        let topic = machine::kafka::Topic::default();
        state.catalog.topics.insert("shop.orders.changes".to_owned(), topic);
    });
    for (right, expected) in [
        ("see", true),
        ("operate", false),
        ("change ledger", true),
        ("change other", false),
        ("change", true),
        ("change *", false),
        ("follow orders", true),
        ("follow shop.orders.changes", true),
        ("follow audit", false),
        ("follow ledger.accounts.changes", false),
        ("consume orders Mail", true),
        ("consume audit mail", false),
        ("send documents write.books", true),
        ("send documents clear.books", false),
    ] {
        assert_eq!(is_allowed(&served, right).await, expected, "{right}");
    }
    for query in ["", "right=", "right=fly", "right=change+a+b"] {
        let response = served.http.get(&format!("/v1/access/allowed?{query}")).await;
        assert_eq!(response.problem().1, "malformed", "{query}");
    }
    served
        .fake
        .change_with(|state| state.catalog.cluster.access.required = false);
    let refused = served.http.get("/v1/access/refused").await.json()["refused"].to_string();
    assert!(refused.starts_with('['), "{refused}");
    assert!(!refused.contains("operate") && !refused.contains("other"), "{refused}");
}

async fn own_counters(served: &TestEdge) -> Value {
    let activity = served.http.get("/v1/activity?local=true").await.json();
    assert_eq!(activity["members"].as_array().unwrap().len(), 1);
    activity["members"][0]["counters"].clone()
}

#[tokio::test]
async fn activity_counts_only_data_requests() {
    let served = serve(Fake::leading()).await;
    let failures = [
        SubmitError::NotLeader { leader: Some(OTHER) },
        SubmitError::Overloaded("busy".into()),
    ];
    served.fake.change_with(|state| {
        state.submits.extend(failures.map(Err));
        let other = node("two", served.edge.address().to_string());
        state.catalog.cluster.nodes.insert(OTHER, other);
    });
    // The first command is redirected, the second fails, and the third succeeds.
    let (mut framer, _) = FrameClient::connect(&served.http).await;
    for correlation in 1..=3 {
        framer
            .request(correlation, FromClient::Submit(submit("transfer", "{}")))
            .await;
    }
    framer.request(4, FromClient::OpenSession).await;
    served.http.post(TRANSFER, "{}").await;
    served.http.get("/v1/apps/ledger/tables/accounts/rows/missing").await;
    served.http.get("/v1/apps").await;
    let counters = own_counters(&served).await;
    let found = json!([counters["requests"], counters["errors"], counters["term"]]);
    assert_eq!(found, json!([4, 1, 3]));
}

#[tokio::test]
async fn forwarded_request_is_counted_once() {
    let (follower, leader) = pair().await;
    assert_eq!(follower.http.post(TRANSFER, "{}").await.status, 200);
    assert_eq!(own_counters(&follower).await["requests"], 1);
    assert_eq!(own_counters(&leader).await["requests"], 0);
}

#[tokio::test]
async fn activity_ignores_silent_and_wrong_nodes() {
    let (served, stranger) = (serve(Fake::following(None)).await, serve(Fake::leading()).await);
    stranger
        .fake
        .change_with(|state| state.catalog.cluster.id = ClusterId(99));
    // The kernel completes connections to this listener, but nothing reads from them.
    let silent = served.environment.network.bind("127.0.0.1:0").await.unwrap();
    for address in [silent.local_addr(), stranger.edge.address(), served.edge.address()] {
        let other = node("two", address.to_string());
        served
            .fake
            .change_with(|state| state.catalog.cluster.nodes.insert(OTHER, other));
        let members = &served.http.get("/v1/activity").await.json()["members"];
        assert!(members[0]["counters"].is_object());
        assert_eq!(members[1], json!({"node": 2, "name": "two", "counters": null}));
    }
}
