use machine::{Consistency, Failure, FailureCode, Index, ReadError};
use serde_json::json;
use tokio::io::AsyncWriteExt;

use crate::fake::{Fake, OTHER, node};
use crate::http_client::StreamingResponse;
use crate::serve;

#[tokio::test]
async fn rows_are_read_by_key_and_range() {
    let served = serve(Fake::leading()).await;
    served.fake.put_row("accounts", "a/1 ü", r#"{"balance":1}"#);
    served.fake.put_row("accounts", "b1", "2");
    served.fake.put_row("accounts", "b2", "3");
    let rows = "/v1/apps/ledger/tables/accounts/rows";

    let response = served.http.get(&format!("{rows}/a%2F1%20%C3%BC")).await;
    assert_eq!(
        response.json(),
        json!({"index": 10, "key": "a/1 ü", "document": {"balance": 1}})
    );
    let response = served.http.get(&format!("{rows}/missing")).await;
    assert_eq!(response.problem(), (404, "row_not_found".into()));
    assert_eq!(response.json()["index"], 10);

    for (parameters, keys, more) in [
        ("", vec!["a/1 ü", "b1", "b2"], false),
        ("?prefix=b", vec!["b1", "b2"], false),
        ("?prefix=b&limit=1&reverse=true", vec!["b2"], true),
        ("?start=b1&end=b2", vec!["b1"], false),
        ("?prefix=b&start=a&end=b2", vec!["b1"], false),
        ("?start=%62%32", vec!["b2"], false),
        ("?limit=2&consistency=stale", vec!["a/1 ü", "b1"], true),
    ] {
        let json = served.http.get(&format!("{rows}{parameters}")).await.json();
        let found: Vec<&str> = json["rows"]
            .as_array()
            .unwrap()
            .iter()
            .map(|row| row["key"].as_str().unwrap())
            .collect();
        assert_eq!(found, keys, "{parameters}");
        assert_eq!(json["more"], more, "{parameters}");
        assert_eq!(json["index"], 10);
    }
    let consistencies = served.fake.state.lock().consistencies.clone();
    assert_eq!(
        consistencies.iter().filter(|read| **read == Consistency::Stale).count(),
        1
    );

    for parameters in [
        "?limit=0",
        "?limit=-1",
        "?reverse=maybe",
        "?consistency=sometimes",
        "?limti=4",
    ] {
        let response = served.http.get(&format!("{rows}{parameters}")).await;
        assert_eq!(response.problem(), (400, "malformed".into()), "{parameters}");
    }
    let response = served.http.get("/v1/apps/ledger/tables/nothing/rows").await;
    assert_eq!(response.problem(), (404, "unknown_table".into()));
    let response = served.http.get("/v1/apps/nothing/tables/accounts/rows/x").await;
    assert_eq!(response.problem(), (404, "unknown_application".into()));
}

#[tokio::test]
async fn query_returns_result_or_refusal() {
    let served = serve(Fake::leading()).await;
    let response = served.http.post("/v1/apps/ledger/queries/total", "[1]").await;
    assert_eq!(
        response.json(),
        json!({"index": 10, "outcome": "answered", "answer": [1]})
    );
    let response = served.http.post("/v1/apps/ledger/queries/total", "").await;
    assert_eq!(response.json(), json!({"index": 10, "outcome": "answered"}));
    let response = served
        .http
        .post("/v1/apps/ledger/queries/decline?consistency=stale", "1")
        .await;
    assert_eq!(response.json(), json!({"index": 10, "outcome": "refused", "answer": 1}));
    let response = served.http.post("/v1/apps/ledger/queries/total", "{").await;
    assert_eq!(response.problem(), (400, "malformed".into()));
    let response = served.http.post("/v1/apps/ledger/queries/nothing", "").await;
    assert_eq!(response.problem(), (404, "unknown_query".into()));
}

#[tokio::test]
async fn read_errors_map_to_codes() {
    let served = serve(Fake::leading()).await;
    let failed = ReadError::Failed(Failure::new(FailureCode::FuelExhausted, "it ran for too long"));
    for (error, status, code) in [
        (failed, 422, "fuel_exhausted"),
        (ReadError::Unavailable("parked".into()), 503, "unavailable"),
    ] {
        served.fake.state.lock().reads.push_back(Err(error));
        let response = served.http.post("/v1/apps/ledger/queries/total", "").await;
        assert_eq!(response.problem(), (status, code.into()));
    }
}

#[tokio::test]
async fn unconfirmed_read_is_retried_until_deadline() {
    let served = serve(Fake::leading()).await;
    let unconfirmed = || Err(ReadError::Unconfirmed("no quorum".into()));
    served.fake.state.lock().reads.push_back(unconfirmed());
    let response = served.http.get("/v1/apps/ledger/tables/accounts/rows").await;
    assert_eq!(response.status, 200);

    served.fake.state.lock().reads.extend((0..1000).map(|_| unconfirmed()));
    let response = served.http.get("/v1/apps/ledger/tables/accounts/rows").await;
    assert_eq!(response.problem(), (503, "read_unconfirmed".into()));
}

#[tokio::test]
async fn applications_are_shown() {
    let served = serve(Fake::leading()).await;
    let response = served.http.get("/v1/apps").await.json();
    assert_eq!(response["index"], 10);
    assert_eq!(response["apps"][0]["name"], "ledger");
    let app = served.http.get("/v1/apps/ledger").await.json();
    assert_eq!(app, response["apps"][0]);
    assert_eq!(app["in_force"], 1);
    assert_eq!(app["history"], json!([{"index": 5, "version": 1}]));
    let version = &app["versions"][0];
    assert_eq!(version["code"], json!({"native": true}));
    assert_eq!(
        version["manifest"]["commands"],
        json!([{"name": "transfer", "versions": [1]}])
    );
    assert_eq!(version["manifest"]["streams"], json!([{"name": "ledger.transfers"}]));
    let usage = served.http.get("/v1/apps/ledger/usage").await.json();
    assert_eq!(
        usage["commands"],
        json!([{"command": "transfer", "version": 1, "count": 7, "last_ms": 5}])
    );
    let response = served.http.get("/v1/apps/nothing/usage").await;
    assert_eq!(response.problem(), (404, "unknown_application".into()));
    let response = served.http.get("/v1/apps/nothing").await;
    assert_eq!(response.problem(), (404, "unknown_application".into()));
}

#[tokio::test]
async fn status_lists_members_and_leader() {
    let served = serve(Fake::following(Some(OTHER))).await;
    served
        .fake
        .state
        .lock()
        .catalog
        .cluster
        .nodes
        .insert(OTHER, node("two", "127.0.0.1:9".into()));
    let status = served.http.get("/v1/status").await.json();
    assert_eq!(status["name"], "one");
    assert_eq!(status["timer_backlog"], json!({"due": 0, "lag_ms": 0}));
    assert_eq!(status["role"], "follower");
    assert_eq!(status["leader"], 2);
    assert_eq!(status["leader_http"], "127.0.0.1:9");
    assert_eq!(status["cluster"], "00000000000000c1");
    assert_eq!(status["members"][1]["name"], "two");
    assert_eq!(status["members"][1]["leader"], true);
    assert_eq!(status["members"][0]["http_address"], served.edge.address().to_string());
}

#[tokio::test]
async fn readyz_reports_reason_when_not_ready() {
    let served = serve(Fake::leading()).await;
    assert_eq!(served.http.get("/healthz").await.json(), json!({"ok": true}));
    assert_eq!(served.http.get("/readyz").await.json(), json!({"ok": true}));
    let check = async |reason: &str| {
        let response = served.http.get("/readyz").await;
        assert_eq!(response.status, 503);
        assert!(
            response.json()["reason"].as_str().unwrap().contains(reason),
            "{}",
            response.text()
        );
        assert_eq!(served.http.get("/healthz").await.status, 200);
    };
    served.fake.change_with(|state| state.cut_off = true);
    check("no leader confirmed").await;
    served.fake.change_with(|state| state.cut_off = false);
    assert_eq!(served.http.get("/readyz").await.status, 200);
    assert_eq!(served.http.open("HEAD", "/readyz", &[], b"").await.status, 200);
    served.fake.change_with(|state| state.committed = Index(20_000));
    check("19990 entries behind").await;
    // A node that was just rebuilt does not know how far behind it is, but the leader does.
    served
        .fake
        .change_with(|state| (state.committed, state.beyond) = (Index(10), 120_704));
    check("120704 entries behind").await;
    // The link passes heartbeats, but no entries.
    served.fake.change_with(|state| state.beyond = 1);
    check(&format!("within {} ms", edge::limits::READY_APPLY_TIME_MAX.as_millis())).await;
    served.fake.change_with(|state| state.beyond = 0);
    served
        .fake
        .change_with(|state| state.readiness = Err(machine::NotReady::NotVoter("it does not vote yet".into())));
    check("it does not vote yet").await;
    served
        .fake
        .change_with(|state| (state.leader, state.committed) = (None, Index(10)));
    check("it does not vote yet; no leader is known").await;
    served
        .fake
        .change_with(|state| state.parked = Some("module 5f3a… is missing".into()));
    check("module 5f3a… is missing").await;
}

#[tokio::test]
async fn leaving_node_is_unready_but_still_serves() {
    let served = serve(Fake::leading()).await;
    // Use a keep-alive request. The test client sends `connection: close`, which any server would echo.
    let retained = async || {
        let mut stream = served.http.connect().await;
        let request = b"GET /v1/status HTTP/1.1\r\nhost: localhost\r\n\r\n";
        stream.write_all(request).await.unwrap();
        StreamingResponse::read(stream).await.read_to_end().await
    };
    assert_eq!(retained().await.headers.get("connection"), None);
    served.edge.start_draining();
    assert_eq!(served.http.get("/readyz").await.status, 503);
    let response = retained().await;
    assert_eq!(
        (response.status, response.headers["connection"].as_str()),
        (200, "close")
    );
}

#[tokio::test]
async fn pagination_has_no_gaps_or_duplicates() {
    let served = serve(Fake::leading()).await;
    let keys: [&'static [u8]; 7] = [b"", b"\0", b"a", b"a\0", b"a\xff", b"b/%2F +", b"\xff\xff"];
    {
        let mut state = served.fake.state.lock();
        let rows = state.rows.entry("accounts".into()).or_default();
        rows.extend(
            keys.iter()
                .map(|key| (bytes::Bytes::from_static(key), bytes::Bytes::from_static(b"1"))),
        );
    }
    let target = "/v1/apps/ledger/tables/accounts/rows";
    for (parameters, mut expected) in [
        ("", keys.to_vec()),
        ("&prefix=a", keys[2..5].to_vec()),
        ("&prefix=%FF", keys[6..].to_vec()),
        ("&start=a%00&end=%FF%FF", keys[3..6].to_vec()),
        ("&start=b/%252F+", keys[5..].to_vec()),
    ] {
        for (size, reverse) in [(1, false), (2, false), (3, true), (1, true), (100, true)] {
            let mut found: Vec<Vec<u8>> = Vec::new();
            let mut cursor = String::new();
            loop {
                let page = format!("{target}?limit={size}&reverse={reverse}{parameters}{cursor}");
                let json = served.http.get(&page).await.json();
                let rows: client::wire::Rows = serde_json::from_value(json).unwrap();
                found.extend(rows.rows.iter().map(|row| row.key.to_vec()));
                assert_eq!(rows.more, rows.next.is_some());
                // A write between two pages does not shift either page.
                served.fake.put_row("accounts", "\0\0between", "2");
                served
                    .fake
                    .state
                    .lock()
                    .rows
                    .get_mut("accounts")
                    .unwrap()
                    .remove(&b"\0\0between"[..]);
                match rows.next {
                    Some(next) => cursor = format!("&cursor={next}"),
                    None => break,
                }
            }
            if reverse {
                expected.reverse();
            }
            assert_eq!(found, expected, "{parameters} {size} {reverse}");
            if reverse {
                expected.reverse();
            }
        }
    }
    for parameters in [
        "?cursor=x",
        "?cursor=r61",
        "?cursor=f61&reverse=true",
        "?cursor=f61&prefix=b",
    ] {
        let response = served.http.get(&format!("{target}{parameters}")).await;
        assert_eq!(response.problem(), (400, "malformed".into()), "{parameters}");
    }
    // Each of the keys can also be read individually.
    for (escaped, key) in [("%00", "AA=="), ("a%FF", "Yf8="), ("%FF%FF", "//8=")] {
        let row = served.http.get(&format!("{target}/{escaped}")).await.json();
        assert!(row["key_base64"] == key || row["key"] == "\0", "{row}");
    }
    let row = served.http.get(&format!("{target}/b%2F%252F%20+")).await.json();
    assert_eq!(row["key"], "b/%2F +");
}
