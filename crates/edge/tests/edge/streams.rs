use bytes::{Buf, Bytes};
use machine::{Body, Event, Offset, ReadError, TrimStreams};
use serde_json::{Value, json};

use crate::fake::Fake;
use crate::serve;

const STREAM: &str = "/v1/streams/ledger.transfers";

fn offsets(text: &str) -> Vec<u64> {
    text.lines()
        .map(|line| serde_json::from_str::<Value>(line).unwrap()["offset"].as_u64().unwrap())
        .collect()
}

#[tokio::test]
async fn events_are_read_by_offset_and_limit() {
    let served = serve(Fake::leading()).await;
    assert_eq!(served.http.get(STREAM).await.text(), "");
    served.fake.emit("ledger.transfers", b"{\n\"n\":1}");
    served.fake.emit("ledger.transfers", b"\xff");
    for _ in 2..10 {
        served.fake.emit("ledger.transfers", b"3");
    }
    let response = served.http.get(&format!("{STREAM}?limit=2")).await;
    assert_eq!(response.headers["content-type"], "application/x-ndjson");
    let text = response.text();
    let lines: Vec<Value> = text.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    assert_eq!(
        lines[0],
        json!({"offset": 0, "time_ms": 1_700_000_000_000_u64, "key": "k", "value": {"n": 1}})
    );
    assert_eq!(lines[1]["value_base64"], "/w==");
    assert_eq!(lines.len(), 2);

    assert_eq!(
        offsets(&served.http.get(&format!("{STREAM}?from=7")).await.text()),
        [7, 8, 9]
    );
    assert_eq!(offsets(&served.http.get(STREAM).await.text()).len(), 10);
    assert_eq!(served.http.get(&format!("{STREAM}?from=10")).await.text(), "");
    assert_eq!(served.http.get(&format!("{STREAM}?limit=0")).await.text(), "");
    let response = served.http.get("/v1/streams/nothing.here").await;
    assert_eq!(response.problem(), (404, "unknown_stream".into()));
    for parameters in ["?from=-1", "?from=x", "?follow=1", "?form=3"] {
        let response = served.http.get(&format!("{STREAM}{parameters}")).await;
        assert_eq!(response.problem(), (400, "malformed".into()), "{parameters}");
    }
}

#[tokio::test]
async fn multi_page_read_is_complete_and_ordered() {
    let served = serve(Fake::leading()).await;
    let value: &'static [u8] = Box::leak(vec![b' '; 100_000].into_boxed_slice());
    for _ in 0..20 {
        served.fake.emit("ledger.transfers", value);
    }
    let text = served.http.get(STREAM).await.text();
    assert_eq!(offsets(&text), (0..20).collect::<Vec<_>>());
}

#[tokio::test]
async fn follow_streams_new_events() {
    let served = serve(Fake::leading()).await;
    served.fake.emit("ledger.transfers", b"0");
    let mut open = served
        .http
        .open("GET", &format!("{STREAM}?follow=true&limit=3"), &[], b"")
        .await;
    assert_eq!(offsets(&open.record().await.unwrap()), [0]);
    served.fake.emit("ledger.transfers", b"1");
    assert_eq!(offsets(&open.record().await.unwrap()), [1]);
    served.fake.emit("ledger.transfers", b"2");
    served.fake.emit("ledger.transfers", b"3");
    assert_eq!(offsets(&open.record().await.unwrap()), [2]);
    assert_eq!(open.record().await, None, "the limit should end the response");
}

#[tokio::test]
async fn server_sent_events_resume_and_send_heartbeats() {
    let served = serve(Fake::leading()).await;
    for _ in 0..3 {
        served.fake.emit("ledger.transfers", b"0");
    }
    let headers = [("Accept", "text/event-stream"), ("Last-Event-ID", "1")];
    let mut open = served
        .http
        .open("GET", &format!("{STREAM}?follow=true"), &headers, b"")
        .await;
    assert_eq!(open.status, 200);
    assert_eq!(open.headers["content-type"], "text/event-stream");
    assert_eq!(open.headers["x-accel-buffering"], "no");
    assert_eq!(open.line().await.unwrap(), "id: 2");
    let data = open.line().await.unwrap();
    assert_eq!(offsets(data.strip_prefix("data: ").unwrap()), [2]);
    assert_eq!(open.line().await.unwrap(), "");
    assert_eq!(open.line().await.unwrap(), ": still here");
    assert_eq!(open.line().await.unwrap(), "");
    served.fake.emit("ledger.transfers", b"0");
    loop {
        match open.line().await.unwrap().as_str() {
            "" | ": still here" => {}
            line => break assert_eq!(line, "id: 3"),
        }
    }
    let response = served.http.call("GET", STREAM, &[("Last-Event-ID", "x")], b"").await;
    assert_eq!(response.problem(), (400, "malformed".into()));
}

#[tokio::test]
async fn offset_past_end_fails_unless_node_lags() {
    let served = serve(Fake::leading()).await;
    served.fake.emit("ledger.transfers", b"0");
    let beyond = format!("{STREAM}?from=3");
    for headers in [&[][..], &[BATCHES], &[("Accept", "text/event-stream")]] {
        let response = served.http.call("GET", &beyond, headers, b"").await;
        assert_eq!(response.problem(), (422, "offset_past_end".into()));
    }
    let lags = |times: usize| {
        served.fake.change_with(|state| {
            let unconfirmed = || Err(ReadError::Unconfirmed("no leader".into()));
            state.confirmations = (0..times).map(|_| unconfirmed()).collect();
        });
    };
    lags(1);
    assert_eq!(served.http.get(&beyond).await.problem().1, "offset_past_end");
    lags(1);
    let stale = format!("{beyond}&consistency=stale");
    assert_eq!(served.http.get(&stale).await.text(), "");
    lags(usize::from(u16::MAX));
    let follow = format!("{beyond}&follow=true");
    let mut open = served.http.open("GET", &follow, &[], b"").await;
    assert_eq!(open.line().await.unwrap(), "", "the reader should wait");
    (1..4).for_each(|_| served.fake.emit("ledger.transfers", b"0"));
    assert_eq!(offsets(&open.record().await.unwrap()), [3]);

    let follow = format!("{STREAM}?from=9&follow=true");
    let mut open = served.http.open("GET", &follow, &[], b"").await;
    assert_eq!(open.line().await.unwrap(), "");
    lags(0);
    while let Some(line) = open.line().await {
        assert_eq!(
            line, "",
            "the response should end once the offset is confirmed to be past the end"
        );
    }
}

#[tokio::test]
async fn reads_are_linearizable_by_default() {
    let served = serve(Fake::leading()).await;
    served.fake.emit("ledger.transfers", b"0");
    let cannot_catch_up = || {
        let stopping = Err(ReadError::Unavailable("the node is stopping".into()));
        served.fake.change_with(|state| state.confirmations = [stopping].into());
    };
    for path in [
        STREAM,
        "/v1/streams/ledger.new?follow=true",
        "/v1/streams/ledger.new/records",
        "/v1/topics/new/partitions/0/records",
        "/v1/groups",
    ] {
        cannot_catch_up();
        let response = served.http.get(path).await;
        assert_eq!(response.problem(), (503, "unavailable".into()), "{path}");
    }
    cannot_catch_up();
    for query in ["consistency=stale", "follow=true&limit=1"] {
        let response = served.http.get(&format!("{STREAM}?{query}")).await;
        assert_eq!(offsets(&response.text()), [0], "{query}");
    }
    // A built-in stream, such as the audit stream, is not listed before its first event.
    served.fake.change_with(|state| state.streams.clear());
    served.http.get(&format!("{STREAM}?follow=true")).await;
    assert_eq!(served.fake.state.lock().confirmations.len(), 1);
}

#[tokio::test]
async fn reconnect_after_end_returns_204() {
    let served = serve(Fake::leading()).await;
    for _ in 0..5 {
        served.fake.emit("ledger.transfers", b"0");
    }
    let sse = ("Accept", "text/event-stream");
    let again = async |parameters: &str, last: &str| {
        let headers = [sse, ("Last-Event-ID", last)];
        let target = format!("{STREAM}{parameters}");
        let response = served.http.call("GET", &target, &headers, b"").await;
        (response.status, response.text().matches("id: ").count())
    };
    assert_eq!(again("", "2").await, (200, 2));
    assert_eq!(again("", "4").await, (204, 0));
    assert_eq!(
        again("?limit=3", "1").await,
        (200, 1),
        "the limit should apply across reconnects"
    );
    assert_eq!(again("?limit=3&follow=true", "2").await, (204, 0));
    assert_eq!(again("?from=1&limit=3&follow=true", "2").await, (200, 1));
    assert_eq!(again("?from=1&limit=3&follow=true", "3").await, (204, 0));
    // Other clients use `Last-Event-ID` to page through a stream.
    let response = served
        .http
        .call("GET", &format!("{STREAM}?limit=2"), &[("Last-Event-ID", "1")], b"")
        .await;
    assert_eq!(offsets(&response.text()), [2, 3]);
}

const BATCHES: (&str, &str) = ("Accept", "application/vnd.seachange.record-batches");

/// Decodes record batches, and returns their events and the number of empty batches.
fn decode_batches(mut bytes: Bytes) -> (Vec<Event>, usize) {
    let (mut events, mut empty) = (Vec::new(), 0);
    while !bytes.is_empty() {
        let whole = store::streams::batch::total_size(&bytes).unwrap().unwrap();
        let batch = bytes.split_to(whole);
        match batch.slice(57..).get_u32() {
            0 => empty += 1,
            _ => events.extend(store::streams::batch::decode(&batch).unwrap()),
        }
    }
    (events, empty)
}

#[tokio::test]
async fn record_batches_are_returned_on_request() {
    let served = serve(Fake::leading()).await;
    for value in [&b"0"[..], b"\xff", b"2", b"3"] {
        served.fake.emit("ledger.transfers", value);
    }
    let all = served.fake.state.lock().streams["ledger.transfers"].clone();
    for (parameters, expected) in [
        ("", 0..4),
        ("?from=1", 1..4),
        ("?from=1&limit=2", 1..3),
        ("?limit=0", 0..0),
        ("?from=4", 0..0),
    ] {
        let target = format!("{STREAM}{parameters}");
        let response = served.http.call("GET", &target, &[BATCHES], b"").await;
        assert_eq!(response.headers["content-type"], BATCHES.1);
        assert_eq!(response.headers["seachange-stream-end"], "4");
        assert_eq!(
            decode_batches(response.body.into()),
            (all[expected].to_vec(), 0),
            "{parameters}"
        );
    }
    let response = served
        .http
        .call("GET", &format!("{STREAM}?from=3"), &[BATCHES], b"")
        .await;
    assert_eq!(response.headers["seachange-stream-from"], "3");
    let response = served
        .http
        .call("GET", "/v1/streams/nothing.here", &[BATCHES], b"")
        .await;
    assert_eq!(response.problem(), (404, "unknown_stream".into()));
}

#[tokio::test]
async fn followed_batches_include_events_and_heartbeats() {
    let served = serve(Fake::leading()).await;
    served.fake.emit("ledger.transfers", b"0");
    let target = format!("{STREAM}?follow=true&limit=2");
    let mut open = served.http.open("GET", &target, &[BATCHES], b"").await;
    let (mut events, mut empty) = (Vec::new(), 0);
    while let Some(chunk) = open.next_chunk().await {
        let (more, heartbeats) = decode_batches(chunk.into());
        events.extend(more.iter().map(|event| event.offset.0));
        if empty == 0 && heartbeats > 0 {
            served.fake.emit("ledger.transfers", b"1");
        }
        empty += heartbeats;
    }
    assert_eq!(events, [0, 1], "the limit should end the response");
}

#[tokio::test]
async fn streams_are_listed_with_offsets() {
    let served = serve(Fake::leading()).await;
    served.fake.emit("ledger.transfers", b"0");
    let streams = served.http.get("/v1/streams").await.json();
    let record = json!({"name": "ledger.transfers", "start": 0, "end": 1, "bytes": 100, "segments": 1});
    assert_eq!(streams, json!({"index": 10, "streams": [record]}));
}

#[tokio::test]
async fn trimmed_stream_reports_its_start() {
    let served = serve(Fake::leading()).await;
    for _ in 0..10 {
        served.fake.emit("ledger.transfers", b"0");
    }
    let response = served.http.post(&format!("{STREAM}/trim"), r#"{"before":6}"#).await;
    assert_eq!(
        response.json(),
        json!({"stream": "ledger.transfers", "before": 6, "index": 11})
    );
    let trim = TrimStreams {
        starts: [("ledger.transfers".to_owned(), Offset(6))].into(),
    };
    assert_eq!(served.fake.state.lock().bodies, [Body::TrimStreams(trim)]);
    for body in ["", "{}", r#"{"before":-1}"#, r#"{"before":6,"force":true}"#] {
        let response = served.http.post(&format!("{STREAM}/trim"), body).await;
        assert_eq!(response.problem(), (400, "malformed".into()), "{body}");
    }
    served.fake.state.lock().start = Offset(6);
    let response = served.http.get(&format!("{STREAM}?from=5")).await;
    assert_eq!(response.problem(), (410, "events_trimmed".into()));
    assert_eq!(response.json()["first_offset"], 6);
    // Without an offset, the read starts at the first available event.
    let response = served.http.get(STREAM).await;
    assert_eq!(offsets(&response.text()), [6, 7, 8, 9]);
    assert_eq!(response.headers["seachange-stream-start"], "6");
    assert_eq!(response.headers["seachange-stream-end"], "10");
    let streams = served.http.get("/v1/streams").await.json();
    assert_eq!(
        (&streams["streams"][0]["start"], &streams["streams"][0]["end"]),
        (&json!(6), &json!(10))
    );
}

#[tokio::test]
async fn trimmed_consumer_gets_missed_count_and_advice() {
    let served = serve(Fake::leading()).await;
    for _ in 0..10 {
        served.fake.emit("ledger.transfers", b"0");
    }
    let audit = format!("{STREAM}/consumers/audit");
    served.http.call("PUT", &audit, &[], br#"{"offset":2}"#).await;
    served.fake.state.lock().start = Offset(6);
    let record = served.http.get(&audit).await.json();
    assert_eq!((&record["lag"], &record["missed"]), (&json!(4), &json!(4)));
    let response = served.http.get(&format!("{STREAM}?consumer=audit")).await;
    assert_eq!(response.problem(), (410, "events_trimmed".into()));
    let detail = response.json()["detail"].to_string();
    assert!(
        detail.contains("4 events") && detail.contains("consumer reset ledger.transfers audit"),
        "{detail}"
    );
}

#[tokio::test]
async fn reader_overtaken_by_trim_is_disconnected() {
    let served = serve(Fake::leading()).await;
    served.fake.emit("ledger.transfers", b"0");
    let mut open = served
        .http
        .open("GET", &format!("{STREAM}?follow=true"), &[], b"")
        .await;
    assert_eq!(offsets(&open.record().await.unwrap()), [0]);
    // Event 1 is emitted and trimmed before it is read. The reader's next request receives the error.
    served.fake.change_with(|state| {
        let event = state.streams["ledger.transfers"][0].clone();
        let events = state.streams.get_mut("ledger.transfers").unwrap();
        events.extend([1, 2].map(|offset| Event {
            offset: Offset(offset),
            ..event.clone()
        }));
        state.start = Offset(2);
    });
    let rest = loop {
        match open.record().await {
            Some(record) if record.trim().is_empty() => {}
            other => break other,
        }
    };
    assert_eq!(rest, None, "no event may be skipped silently");
    let response = served.http.get(&format!("{STREAM}?from=1&follow=true")).await;
    assert_eq!(response.problem(), (410, "events_trimmed".into()));
}

#[tokio::test]
async fn events_use_requested_or_pinned_version() {
    let served = serve(Fake::leading()).await;
    for _ in 0..2 {
        served.fake.emit("ledger.transfers", b"\"as emitted\"");
    }
    served.fake.change_with(|state| {
        state.streams.get_mut("ledger.transfers").unwrap()[1].version = 3;
    });
    let values = async |parameters: &str| {
        let text = served.http.get(&format!("{STREAM}{parameters}")).await.text();
        let records = text.lines().map(|line| serde_json::from_str::<Value>(line).unwrap());
        records
            .map(|record| (record["value"].clone(), record["version"].clone()))
            .collect::<Vec<_>>()
    };
    let first = (json!("as emitted"), Value::Null);
    let emitted = [first.clone(), (json!("as emitted"), json!(3))];
    assert_eq!(values("").await, emitted);
    assert_eq!(values("?event_version=3").await, emitted);
    assert_eq!(values("?event_version=2").await, [first.clone(), (json!(2), json!(2))]);
    let audit = format!("{STREAM}/consumers/audit");
    served.http.call("PUT", &audit, &[], b"{\"offset\":0}").await;
    assert_eq!(values("?consumer=audit").await, emitted);
    let pin = format!("{audit}/event-version");
    let pinned = served
        .http
        .call("PUT", &pin, &[], b"{\"event_version\":1}")
        .await
        .json();
    assert_eq!(
        pinned,
        json!({"stream": "ledger.transfers", "name": "audit", "event_version": 1, "index": 12})
    );
    assert_eq!(values("?consumer=audit").await, [first, (json!(1), Value::Null)]);
    assert_eq!(served.http.get(&audit).await.json()["event_version"], 1);
    let usage = served.http.get("/v1/apps/ledger/usage").await.json();
    assert_eq!(
        usage["consumers"],
        json!([{"stream": "ledger.transfers", "name": "audit", "event_version": 1, "pinned": true, "last_ms": 5}])
    );
    // Record batches are sent as stored, so they cannot be downcast.
    let accept = [("accept", "application/vnd.seachange.record-batches")];
    let response = served
        .http
        .call("GET", &format!("{STREAM}?consumer=audit"), &accept, b"")
        .await;
    assert_eq!(response.problem(), (400, "malformed".into()));
    for (path, body) in [
        (&pin, "{}"),
        (&pin, "{\"event_version\":-1}"),
        (&audit, "{\"event_version\":1}"),
    ] {
        let response = served.http.call("PUT", path, &[], body.as_bytes()).await;
        assert_eq!(response.problem(), (400, "malformed".into()), "{path} {body}");
    }
    let response = served.http.get(&format!("{STREAM}?event_version=0")).await;
    assert_eq!(response.problem(), (400, "malformed".into()));
    served.http.call("PUT", &pin, &[], b"{\"event_version\":null}").await;
    assert_eq!(values("?consumer=audit").await, emitted);
}
