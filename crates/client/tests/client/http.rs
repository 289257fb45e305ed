//! Tests of the HTTP admin client.

use client::limits::{HTTP_BODY_BYTES_MAX, LINE_BYTES_MAX};
use client::wire::{Code, Consistency, PlanRequest, Problem, RowsParameters, Stage};
use client::{Error, HttpRequest};
use environment::real::environment;

use crate::fake::{drive, drive_until, unused_address};
use crate::fake_http::{FakeHttp, admin_of};

const PLAN: &str = r#"{"manifest":{"application":"ledger","version":1},"code":{"native":true}}"#;

fn problem(code: Code, leader: Option<String>) -> String {
    serde_json::to_string(&Problem::new(code, "by the test").with_leader(leader)).unwrap()
}

fn status(code: Code) -> String {
    format!("{} X", code.http_status())
}

#[tokio::test]
async fn requests_match_http_api() {
    let environment = environment();
    let server = FakeHttp::start(&environment).await;
    let admin = admin_of(&environment, &[&server.address()]);
    let node = async {
        let pending = server.next_request().await;
        assert_eq!(
            pending.line,
            "GET /v1/apps/ledger/tables/accounts/rows/a%2Fb?consistency=stale HTTP/1.1"
        );
        assert!(
            pending.head.contains(&format!("host: {}", server.address())),
            "{}",
            pending.head
        );
        pending
            .respond("200 OK", r#"{"index":4,"key":"a/b","document":{"n":1}}"#)
            .await;
        let pending = server.next_request().await;
        assert_eq!(
            pending.line,
            "GET /v1/apps/ledger/tables/accounts/rows?prefix=a%26&limit=2&reverse=true&consistency=linearizable HTTP/1.1"
        );
        pending.respond("200 OK", r#"{"index":4,"rows":[],"more":false}"#).await;
        let pending = server.next_request().await;
        assert_eq!(
            pending.line,
            "POST /v1/apps/ledger/queries/total?consistency=linearizable HTTP/1.1"
        );
        assert_eq!(pending.body, b"{}");
        pending
            .respond("200 OK", r#"{"index":4,"outcome":"answered","answer":[7]}"#)
            .await;
        let pending = server.next_request().await;
        let digest = "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad";
        assert_eq!(pending.line, format!("PUT /v1/modules/{digest} HTTP/1.1"));
        assert_eq!(pending.body, b"abc");
        pending
            .respond("200 OK", &format!(r#"{{"module":"{digest}","bytes":3}}"#))
            .await;
    };
    let callers = async {
        let row = admin
            .get_row("ledger", "accounts", "a/b", Consistency::Stale)
            .await
            .unwrap();
        assert_eq!(&row.row.document[..], br#"{"n":1}"#);
        let parameters = RowsParameters {
            prefix: Some("a&".into()),
            limit: Some(2),
            reverse: true,
            ..RowsParameters::default()
        };
        assert!(!admin.scan_rows("ledger", "accounts", &parameters).await.unwrap().more);
        assert_eq!(
            &admin
                .query("ledger", "total", "{}", Consistency::Linearizable)
                .await
                .unwrap()
                .answer[..],
            b"[7]"
        );
        admin.upload_module("abc").await.unwrap();
    };
    drive(&environment, callers, node).await;
}

#[tokio::test]
async fn read_fails_over_to_next_address() {
    let environment = environment();
    let gone = unused_address(&environment).await;
    let server = FakeHttp::start(&environment).await;
    let admin = admin_of(&environment, &[&gone, &server.address()]);
    let node = async {
        // The connection closes without a response, so the client retries the read.
        drop(server.next_request().await);
        server
            .next_request()
            .await
            .respond("200 OK", r#"{"index":4,"apps":[]}"#)
            .await;
        // The client now tries the address that last responded first.
        server
            .next_request()
            .await
            .respond("200 OK", r#"{"index":5,"apps":[]}"#)
            .await;
    };
    let callers = async { (admin.apps().await, admin.apps().await) };
    let (first, second) = drive(&environment, callers, node).await;
    assert_eq!((first.unwrap().index, second.unwrap().index), (4, 5));
}

#[tokio::test]
async fn deadline_does_not_hide_earlier_errors() {
    let environment = environment();
    let gone = unused_address(&environment).await;
    let silent = FakeHttp::start(&environment).await;
    let options = client::Options::new([gone.clone(), silent.address()]);
    let admin = client::Admin::new(environment, options.deadline(client::limits::HTTP_READ_ATTEMPT_MIN)).unwrap();
    let message = admin.apps().await.unwrap_err().to_string();
    assert!(message.contains(&gone), "{message}");
}

#[tokio::test]
async fn not_leader_problem_redirects_to_leader() {
    let environment = environment();
    let (follower, leader) = (FakeHttp::start(&environment).await, FakeHttp::start(&environment).await);
    let admin = admin_of(&environment, &[&follower.address()]);
    let node = async {
        let refusal = problem(Code::NotLeader, Some(leader.address()));
        follower
            .next_request()
            .await
            .respond(&status(Code::NotLeader), &refusal)
            .await;
        let pending = leader.next_request().await;
        assert_eq!(pending.line, "POST /v1/changes HTTP/1.1");
        pending.respond("200 OK", r#"{"change":12}"#).await;
    };
    let plan: PlanRequest = serde_json::from_str(PLAN).unwrap();
    assert_eq!(
        drive(&environment, admin.plan_change(&plan), node)
            .await
            .unwrap()
            .change,
        12
    );
}

#[tokio::test]
async fn possibly_received_plan_is_not_resent() {
    let environment = environment();
    let server = FakeHttp::start(&environment).await;
    let admin = admin_of(&environment, &[&server.address()]);
    let plan: PlanRequest = serde_json::from_str(PLAN).unwrap();
    let node = async {
        drop(server.next_request().await);
        let again = server.next_request().await;
        panic!("sent again: {}", again.line);
    };
    let result = drive_until(&environment, admin.plan_change(&plan), node).await;
    assert!(matches!(result, Err(Error::OutcomeUnknown(_))), "{result:?}");
}

#[tokio::test]
async fn non_idempotent_request_avoids_hung_node() {
    let environment = environment();
    let (hanging, awake) = (FakeHttp::start(&environment).await, FakeHttp::start(&environment).await);
    let admin = admin_of(&environment, &[&hanging.address(), &awake.address()]);
    let plan: PlanRequest = serde_json::from_str(PLAN).unwrap();
    let node = async {
        let unanswered = hanging.next_request().await;
        assert_eq!(unanswered.line, "GET /healthz HTTP/1.1");
        awake.next_request().await.respond("200 OK", "{}").await;
        let pending = awake.next_request().await;
        assert_eq!(pending.line, "POST /v1/changes HTTP/1.1");
        pending.respond("200 OK", r#"{"change":12}"#).await;
        // The node has just responded, so the client skips the health check.
        let pending = awake.next_request().await;
        assert_eq!(pending.line, "POST /v1/changes HTTP/1.1");
        pending.respond("200 OK", r#"{"change":13}"#).await;
        drop(unanswered);
    };
    let callers = async { (admin.plan_change(&plan).await, admin.plan_change(&plan).await) };
    let (first, second) = drive(&environment, callers, node).await;
    assert_eq!((first.unwrap().change, second.unwrap().change), (12, 13));
}

#[tokio::test]
async fn unexpected_status_becomes_problem() {
    let environment = environment();
    let server = FakeHttp::start(&environment).await;
    let admin = admin_of(&environment, &[&server.address()]);
    let node = async {
        let missing = problem(Code::RowNotFound, None);
        server
            .next_request()
            .await
            .respond(&status(Code::RowNotFound), &missing)
            .await;
        server
            .next_request()
            .await
            .respond("418 I'm a teapot", "short and stout")
            .await;
        server.next_request().await.respond("302 Found", "").await;
        server.next_request().await.respond("200 OK", "not json").await;
    };
    let callers = async {
        let missing = admin
            .get_row("ledger", "accounts", "x", Consistency::Stale)
            .await
            .unwrap_err();
        assert_eq!(missing.code(), Code::RowNotFound);
        match admin.apps().await {
            Err(Error::Problem(problem)) => {
                assert_eq!((problem.status, problem.code), (418, Code::Unrecognised));
                assert!(problem.detail.contains("short and stout"), "{problem}");
            }
            other => panic!("{other:?}"),
        }
        assert!(matches!(admin.apps().await, Err(Error::Problem(problem)) if problem.status == 302));
        assert!(matches!(admin.apps().await, Err(Error::Unreadable { .. })));
    };
    drive(&environment, callers, node).await;
}

#[tokio::test]
async fn followed_stream_resumes_after_disconnect() {
    let environment = environment();
    let (one, two) = (FakeHttp::start(&environment).await, FakeHttp::start(&environment).await);
    let admin = admin_of(&environment, &[&one.address(), &two.address()]);
    let node = async {
        let mut pending = one.next_request().await;
        assert_eq!(
            pending.line,
            "GET /v1/streams/ledger.transfers?from=7&follow=true HTTP/1.1"
        );
        pending.begin().await;
        pending
            .chunk("{\"offset\":7,\"time_ms\":1,\"value\":1}\n\n\n{\"offset\":8,\"ti")
            .await;
        pending
            .chunk("me_ms\":1,\"key\":\"k\",\"value\":2}\r\n{\"offset\":9,")
            .await;
        drop(pending);
        drop(one);
        let mut pending = two.next_request().await;
        assert_eq!(
            pending.line,
            "GET /v1/streams/ledger.transfers?from=9&follow=true HTTP/1.1"
        );
        pending.begin().await;
        pending
            .chunk("{\"offset\":9,\"time_ms\":1,\"value\":3}\n{\"offset\":11,\"time_ms\":1,\"value\":3}\n")
            .await;
        pending.end().await;
    };
    let callers = async {
        let mut events = admin.events("ledger.transfers", 7, true);
        for offset in 7..10 {
            assert_eq!(events.next().await.unwrap().unwrap().offset, offset);
        }
        // A gap in the offsets is an error.
        assert!(matches!(events.next().await, Err(Error::Unreadable { .. })));
    };
    drive(&environment, callers, node).await;
}

#[tokio::test]
async fn unfollowed_stream_ends() {
    let environment = environment();
    let server = FakeHttp::start(&environment).await;
    let admin = admin_of(&environment, &[&server.address()]);
    let node = async {
        let mut pending = server.next_request().await;
        pending.begin().await;
        pending
            .chunk("{\"offset\":0,\"time_ms\":1,\"value_base64\":\"/w==\"}")
            .await;
        pending.end().await;
    };
    let callers = async {
        let mut events = admin.events("s", 0, false);
        assert_eq!(&events.next().await.unwrap().unwrap().value[..], b"\xff");
        assert_eq!(events.next().await.unwrap(), None);
    };
    drive(&environment, callers, node).await;
}

#[tokio::test]
async fn stale_stream_read_supports_earlier_releases() {
    let environment = environment();
    let server = FakeHttp::start(&environment).await;
    let admin = admin_of(&environment, &[&server.address()]);
    let node = async {
        let (pending, code) = (server.next_request().await, Code::Malformed);
        assert_eq!(pending.line, "GET /v1/streams/s?from=0&consistency=stale HTTP/1.1");
        pending.respond(&status(code), &problem(code, None)).await;
        let pending = server.next_request().await;
        assert_eq!(pending.line, "GET /v1/streams/s?from=0 HTTP/1.1");
        pending.respond("200 OK", "").await;
    };
    let callers = async {
        let mut events = admin.events("s", 0, false).with_consistency(Consistency::Stale);
        assert_eq!(events.next().await.unwrap(), None);
    };
    drive(&environment, callers, node).await;
}

/// A batch of three events that starts at offset 5. An independent program generated it from the Kafka protocol
/// specification.
const BATCH: &[u8] = b"\0\0\0\0\0\0\0\x05\0\0\0\x4e\0\0\0\0\x02\x66\x36\xb4\xfe\0\0\0\0\0\x02\0\0\x01\x8b\xcf\xe5\x68\0\
    \0\0\x01\x8b\xcf\xe5\x68\0\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\0\0\0\x03\x1a\0\0\0\x04\x6b\x31\x0a\x68\
    \x65\x6c\x6c\x6f\0\x0c\0\0\x02\x01\0\0\x0e\0\0\x04\0\x02\xff\0";

#[tokio::test]
async fn stream_cut_mid_batch_resumes_on_another_node() {
    let environment = environment();
    let (one, two) = (FakeHttp::start(&environment).await, FakeHttp::start(&environment).await);
    let admin = admin_of(&environment, &[&one.address(), &two.address()]);
    let node = async {
        let mut pending = one.next_request().await;
        assert!(
            pending
                .head
                .contains("accept: application/vnd.seachange.record-batches, application/x-ndjson;q=0.5"),
            "{}",
            pending.head
        );
        pending.begin_batches().await;
        let heartbeat = client::wire::heartbeat();
        // The HTTP chunk boundaries do not align with the batch boundaries.
        let sent = [&heartbeat[..], BATCH, &heartbeat, &BATCH[..70]].concat();
        for chunk in sent.chunks(50) {
            pending.chunk_of(chunk).await;
        }
        drop(pending);
        drop(one);
        let mut pending = two.next_request().await;
        assert_eq!(pending.line, "GET /v1/streams/s?from=8&follow=true HTTP/1.1");
        pending.begin_batches().await;
        pending.chunk_of(&[&BATCH[..70], &[0; 30]].concat()).await;
        pending.end().await;
    };
    let callers = async {
        let mut events = admin.events("s", 5, true);
        for (offset, value) in [(5, &b"hello"[..]), (6, b""), (7, b"\xff")] {
            let event = events.next().await.unwrap().unwrap();
            assert_eq!((event.offset, &event.value[..]), (offset, value));
        }
        // A corrupt batch is an error.
        assert!(matches!(events.next().await, Err(Error::Unreadable { .. })));
    };
    drive(&environment, callers, node).await;
}

#[tokio::test]
async fn read_from_start_accepts_any_first_offset() {
    let environment = environment();
    let server = FakeHttp::start(&environment).await;
    let admin = admin_of(&environment, &[&server.address()]);
    let node = async {
        let mut pending = server.next_request().await;
        assert_eq!(pending.line, "GET /v1/streams/s HTTP/1.1");
        pending.begin().await;
        pending.chunk("{\"offset\":7,\"time_ms\":1,\"value\":3}\n").await;
        pending.chunk("{\"offset\":9,\"time_ms\":1,\"value\":3}\n").await;
        pending.end().await;
    };
    let callers = async {
        let mut events = admin.events_from_start("s", false);
        assert_eq!(events.offset(), None);
        assert_eq!(events.next().await.unwrap().unwrap().offset, 7);
        assert_eq!(events.offset(), Some(8));
        assert!(
            matches!(events.next().await, Err(Error::Unreadable { .. })),
            "later offsets must have no gaps"
        );
    };
    drive(&environment, callers, node).await;
}

#[tokio::test]
async fn change_watch_survives_reconnects() {
    let environment = environment();
    let server = FakeHttp::start(&environment).await;
    let admin = admin_of(&environment, &[&server.address()]);
    let record = |stage: &str, index: u64| {
        let history = format!(r#"[{{"index":{index},"time_ms":1,"what":"{stage}"}}]"#);
        format!(
            r#"{{"id":3,"application":"l","from":null,"to":1,"stage":"{stage}","finalize":true,"switch_index":null,"readiness":[],"blockers":[],"history":{history}}}"#
        )
    };
    let node = async {
        let mut pending = server.next_request().await;
        assert_eq!(pending.line, "GET /v1/changes/3/watch HTTP/1.1");
        pending.begin().await;
        pending
            .chunk(&format!("{}\n{}\n", record("preparing", 3), record("ready", 5)))
            .await;
        pending.end().await;
        // Simulate a restarted node that has not applied the change yet.
        let unknown = problem(Code::UnknownChange, None);
        server
            .next_request()
            .await
            .respond(&status(Code::UnknownChange), &unknown)
            .await;
        let mut pending = server.next_request().await;
        pending.begin().await;
        let records = [record("preparing", 3), record("ready", 5), record("finalized", 6)];
        pending.chunk(&format!("{}\n", records.join("\n"))).await;
        pending.end().await;
    };
    let callers = async {
        let mut watch = admin.watch_change(3);
        let mut stages = Vec::new();
        while let Some(record) = watch.next().await.unwrap() {
            stages.push(record.stage);
        }
        stages
    };
    let stages = drive(&environment, callers, node).await;
    assert_eq!(stages, [Stage::Preparing, Stage::Ready, Stage::Finalized]);
}

#[tokio::test]
async fn watching_unknown_change_fails() {
    let environment = environment();
    let server = FakeHttp::start(&environment).await;
    let admin = admin_of(&environment, &[&server.address()]);
    let node = async {
        let unknown = problem(Code::UnknownChange, None);
        server
            .next_request()
            .await
            .respond(&status(Code::UnknownChange), &unknown)
            .await;
    };
    let mut watch = admin.watch_change(3);
    let error = drive(&environment, watch.next(), node).await.unwrap_err();
    assert_eq!(error.code(), Code::UnknownChange);
}

#[tokio::test]
async fn oversized_response_is_rejected() {
    let environment = environment();
    let server = FakeHttp::start(&environment).await;
    let http = admin_of(&environment, &[&server.address()]).http().clone();
    let request = HttpRequest::post("/v1/anything", "");
    for (bytes, fits) in [(HTTP_BODY_BYTES_MAX, true), (HTTP_BODY_BYTES_MAX + 1, false)] {
        let node = async {
            let mut pending = server.next_request().await;
            let head = format!("HTTP/1.1 200 OK\r\ncontent-length: {bytes}\r\nconnection: close\r\n\r\n");
            pending.write(&head).await;
            // The client may close the connection before the body is complete.
            let chunk = "x".repeat(1 << 20);
            let mut left = bytes;
            while left > 0 && pending.try_write(&chunk[..left.min(chunk.len())]).await {
                left -= left.min(chunk.len());
            }
        };
        let response = drive(&environment, http.send(&request), node).await;
        match response {
            Ok(response) => assert!(fits && response.body.len() == bytes),
            Err(error) => assert!(!fits && error.is_outcome_unknown(), "{error}"),
        }
    }
}

#[tokio::test]
async fn oversized_line_is_rejected() {
    let environment = environment();
    let server = FakeHttp::start(&environment).await;
    for (bytes, fits) in [(LINE_BYTES_MAX, true), (LINE_BYTES_MAX + (4 << 20), false)] {
        let http = admin_of(&environment, &[&server.address()]).http().clone();
        let node = async {
            let mut pending = server.next_request().await;
            pending.begin().await;
            let chunk = "x".repeat(1 << 20);
            let mut whole = true;
            for _ in 0..bytes >> 20 {
                whole = whole && pending.try_write(&format!("{:x}\r\n{chunk}\r\n", chunk.len())).await;
            }
            if whole {
                pending.chunk("\n").await;
                pending.end().await;
            }
        };
        let caller = async {
            let mut lines = http.lines("/v1/anything").await.unwrap();
            lines.next().await
        };
        match drive(&environment, caller, node).await {
            Ok(line) => assert!(fits && line.is_some_and(|line| line.len() == bytes)),
            Err(error) => assert!(!fits && matches!(error, Error::Unreadable { .. }), "{error}"),
        }
    }
}
