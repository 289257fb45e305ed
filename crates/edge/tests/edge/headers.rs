//! Headers that a route does not implement are rejected, on every route of the API's description.

use crate::fake::Fake;
use crate::http_client::TestResponse;
use crate::{TestEdge, serve};

const JSON_PATCH: &str = "application/json-patch+json";
const MERGE_PATCH: &str = "application/merge-patch+json";
const DATE: &str = "Sat, 29 Oct 1994 19:43:31 GMT";

/// Returns the method and path of each route. Access recovery is left out: it first requires the data directory's secret.
fn routes() -> impl Iterator<Item = (&'static str, &'static str)> {
    let all = crate::description::operations().map(|(method, path, _)| (method, path));
    all.filter(|(_, path)| *path != "/v1/access/recover")
}

async fn call(served: &TestEdge, method: &str, template: &str, header: (&str, &str)) -> TestResponse {
    let parts = template
        .split('/')
        .map(|part| if part.starts_with('{') { "1" } else { part });
    let (method, target) = (method.to_uppercase(), parts.collect::<Vec<_>>().join("/"));
    served
        .http
        .open(&method, &target, &[header], b"{}")
        .await
        .read_to_end()
        .await
}

fn assert_nothing_was_proposed(served: &TestEdge) {
    let state = served.fake.state.lock();
    assert_eq!((state.bodies.len(), state.requests.len()), (0, 0));
}

#[tokio::test]
async fn foreign_patch_formats_are_rejected() {
    let served = serve(Fake::leading()).await;
    for (method, path) in routes().filter(|(_, path)| *path != "/v1/apps/{app}/blobs") {
        let is_document = path.contains("/documents/");
        let types: &[&str] = match method {
            "patch" if is_document => &["application/strategic-merge-patch+json", "application/vnd.api+json"],
            "patch" => &[
                JSON_PATCH,
                "application/strategic-merge-patch+json",
                "application/vnd.api+json",
            ],
            "put" | "post" => &["Application/JSON-Patch+JSON; charset=utf-8", MERGE_PATCH],
            _ => &[],
        };
        for media in types {
            let response = call(&served, method, path, ("content-type", media)).await;
            assert_eq!(response.status, 415, "{method} {path} {media}");
            let accepted = response.headers.get("accept-patch").map(String::as_str);
            let both = format!("{MERGE_PATCH}, {JSON_PATCH}");
            let expected = if is_document { &both } else { MERGE_PATCH };
            assert_eq!(accepted, (method == "patch").then_some(expected));
        }
    }
    assert_nothing_was_proposed(&served);
}

#[tokio::test]
async fn lenient_routes_accept_any_media_type() {
    let served = serve(Fake::leading()).await;
    let is_lenient = |path: &str| path.contains("/consumers/") || path.ends_with("/trim") || path.ends_with("/reopen");
    let lenient: Vec<_> = routes()
        .filter(|(method, path)| ["put", "post"].contains(method) && is_lenient(path))
        .collect();
    assert_eq!(lenient.len(), 4, "{lenient:?}");
    for (method, path) in lenient {
        let response = call(&served, method, path, ("content-type", "application/octet-stream")).await;
        assert_ne!(response.status, 415, "{method} {path}");
    }
}

#[tokio::test]
async fn equivalent_media_types_are_accepted() {
    let served = serve(Fake::leading()).await;
    let plain = [
        "application/json",
        "text/json",
        "text/plain",
        "application/x-www-form-urlencoded",
    ];
    for (method, path, own) in [
        ("patch", "/v1/topics/orders", MERGE_PATCH),
        (
            "post",
            "/v1/apps/ledger/commands/transfer",
            "application/vnd.dispatch+json",
        ),
        (
            "post",
            "/v1/apps/ledger/commands/transfer",
            "application/vnd.acme.patch-notes+json",
        ),
    ] {
        for media in plain.into_iter().chain([own]) {
            let response = call(&served, method, path, ("content-type", media)).await;
            assert_eq!(response.status, 200, "{path} {media}: {}", response.text());
        }
    }
    let blob = call(&served, "post", "/v1/apps/ledger/blobs", ("content-type", JSON_PATCH)).await;
    assert_eq!(blob.problem().1, "unknown_command", "the bytes reach the application");
}

#[tokio::test]
async fn unsupported_conditions_are_rejected() {
    let served = serve(Fake::leading()).await;
    for (method, path) in routes() {
        let is_document = path.contains("/documents") || path.ends_with("/bulk");
        let is_write = method != "get";
        for (header, is_rejected) in [
            (("if-match", "\"a\""), is_write && !is_document),
            (("if-match", "*"), method == "put" && !is_document),
            (("if-unmodified-since", DATE), is_write && !is_document),
            (("if-none-match", "*"), is_write && !is_document),
            (("content-range", "bytes 0-1/9"), is_write),
        ] {
            if is_rejected {
                let response = call(&served, method, path, header).await;
                let names_header = response.text().contains(header.0);
                assert_eq!(
                    (response.status, names_header),
                    (400, true),
                    "{method} {path} {header:?}"
                );
            }
        }
    }
    assert_nothing_was_proposed(&served);
}

#[tokio::test]
async fn conditional_read_gets_a_full_response() {
    let served = serve(Fake::leading()).await;
    for header in [
        ("if-none-match", "\"a\""),
        ("if-modified-since", DATE),
        ("if-match", "\"a\""),
        ("if-unmodified-since", DATE),
    ] {
        assert_eq!(call(&served, "get", "/v1/status", header).await.status, 200);
    }
}

#[tokio::test]
async fn writes_accept_conditions_that_always_hold() {
    let served = serve(Fake::leading()).await;
    for header in [
        ("if-modified-since", "0"),
        ("if-match", "*"),
        ("if-none-match", "\"a\""),
    ] {
        let response = call(&served, "post", "/v1/apps/ledger/commands/transfer", header).await;
        assert_eq!(response.status, 200, "{header:?}: {}", response.text());
    }
}
