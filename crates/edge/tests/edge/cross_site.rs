//! Tests that a web page in a developer's browser cannot use a node on the developer's machine.

use crate::fake::Fake;
use crate::serve;

#[tokio::test]
async fn cross_site_write_is_rejected() {
    let served = serve(Fake::leading()).await;
    let paths = [
        "/v1/apps/ledger/commands/transfer",
        "/v1/apps/ledger/remove",
        "/v1/apps/ledger/purge",
        "/v1/sessions",
        "/v1/snapshots",
    ];
    let page = ("Origin", "http://127.0.0.1:8000");
    for path in paths {
        for (headers, body) in [
            (vec![page], ""),
            (vec![page, ("Content-Type", "text/plain;charset=UTF-8")], "{}"),
            (vec![("Sec-Fetch-Site", "cross-site")], "{}"),
        ] {
            let response = served.http.call("POST", path, &headers, body.as_bytes()).await;
            assert_eq!(response.problem(), (403, "foreign_site".into()), "{path} {headers:?}");
        }
    }
    let form = [
        ("Sec-Fetch-Site", "same-origin"),
        ("Content-Type", "application/x-www-form-urlencoded"),
    ];
    let response = served.http.call("POST", paths[0], &form, b"{}").await;
    assert_eq!(response.problem(), (415, "unsupported_media_type".into()));
    assert!(served.fake.state.lock().requests.is_empty());
    let response = served.http.call("POST", paths[0], &form[1..], b"{}").await;
    assert_eq!(response.status, 200, "curl -d");
}

#[tokio::test]
async fn dns_rebinding_host_is_rejected() {
    let served = serve(Fake::leading()).await;
    let response = served.http.get_with_host("page.example:7070", "/v1/status").await;
    assert_eq!(response.problem(), (403, "unknown_host".into()));
    let address = served.http.address.to_string();
    for host in [address.as_str(), "localhost:1"] {
        assert_eq!(
            served.http.get_with_host(host, "/v1/status").await.status,
            200,
            "{host}"
        );
    }
}
