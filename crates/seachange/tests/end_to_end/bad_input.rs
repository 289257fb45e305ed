//! Malformed input on every port and on the command line. Each case must get a descriptive error, lose no data, and
//! leave the node running. Invalid packages and data directories are tested in other modules.

use std::process::Command;
use std::time::Duration;

use client::wire::frames::{self, FromClient, FromServer, Submit};
use client::wire::{Code, limits};
use environment::{Environment, Stream};
use machine::log::codec::Codec;
use machine::{ClusterId, Level, NodeId};
use seachange::demo::local_cluster::LocalCluster;
use serde_json::Value;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::binary::{CommandLine, caught_up, cluster, program, run};

/// Time limit for a node to respond or to close the connection.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(20);

/// A single-node cluster with one account, and the digest of its rows before any bad input was sent.
pub struct BadInputFixture {
    pub cluster: LocalCluster,
    pub environment: Environment,
    pub line: CommandLine,
    rows: String,
}

impl BadInputFixture {
    pub async fn new() -> BadInputFixture {
        let (cluster, environment) = cluster(1).await;
        let line = CommandLine::of(&cluster);
        line.install("ledger-1");
        line.ok(&["send", "ledger", "open", r#"{"id":"ada","owner":"Ada","balance":1000}"#]);
        let rows = rows(&cluster).await;
        BadInputFixture {
            cluster,
            environment,
            line,
            rows,
        }
    }

    pub fn http(&self) -> &str {
        self.cluster.nodes()[0].http()
    }

    pub fn peer(&self) -> &str {
        self.cluster.nodes()[0].peer()
    }

    /// Checks that the node still has the same rows, responds, accepts commands, and has not restarted.
    pub async fn check(self) {
        assert_eq!(rows(&self.cluster).await, self.rows, "the rows have changed");
        self.check_ignoring_modules().await;
    }

    /// Like [`BadInputFixture::check`], but allows for the extra rows that uploaded modules create.
    pub async fn check_ignoring_modules(self) {
        let accounts = self.line.ok(&["scan", "ledger", "accounts", "--all"]);
        assert_eq!(accounts, "ada\t{\"owner\":\"Ada\",\"balance\":1000}");
        let status: Value = serde_json::from_str(&self.line.ok(&["status", "--json", "--check"])).unwrap();
        assert_eq!(status["term"], 1, "{status}");
        self.line
            .ok(&["send", "ledger", "open", r#"{"id":"last","owner":"Last","balance":1}"#]);
        self.cluster.stop().await;
    }
}

/// Returns the digest of all rows, which is the first half of a node's digest. The second half covers the history,
/// which includes refused commands.
async fn rows(cluster: &LocalCluster) -> String {
    let digest = caught_up(cluster).await.remove(0).digest;
    digest.split('-').next().unwrap().to_owned()
}

/// Sends bytes, and reads until the node has closed the connection.
async fn send_raw(address: &str, bytes: &[u8], environment: &Environment) -> Vec<u8> {
    let mut stream = environment.network.connect(address).await.unwrap();
    // The node may already have closed the connection, which is acceptable.
    let _ = stream.write_all(bytes).await;
    read_until_closed(&mut stream, environment).await
}

/// Reads everything that the node sends until it closes the connection.
async fn read_until_closed(stream: &mut Box<dyn Stream>, environment: &Environment) -> Vec<u8> {
    let mut response = Vec::new();
    let read = environment::timeout(environment, RESPONSE_TIMEOUT, stream.read_to_end(&mut response)).await;
    // If the node leaves input unread, the OS may report a connection reset after the response.
    let _ = read.expect("the node closes the connection");
    response
}

/// Sends one request, and returns the status and body of the response.
pub async fn http(fixture: &BadInputFixture, method: &str, path: &str, body: &[u8]) -> (u16, String) {
    let mut request = format!(
        "{method} {path} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\nContent-Length: {}\r\n\r\n",
        body.len()
    )
    .into_bytes();
    request.extend_from_slice(body);
    let response = send_raw(fixture.http(), &request, &fixture.environment).await;
    let response = String::from_utf8_lossy(&response).into_owned();
    let status = response.split(' ').nth(1).and_then(|status| status.parse().ok());
    let body = response.split_once("\r\n\r\n").map_or("", |(_, body)| body);
    (
        status.unwrap_or_else(|| panic!("{method} {path}: {response:?}")),
        body.to_owned(),
    )
}

#[tokio::test(flavor = "multi_thread")]
async fn unknown_names_and_malformed_payloads_are_reported() {
    let fixture = BadInputFixture::new().await;
    let line = &fixture.line;
    for (arguments, code) in [
        (&["send", "nothing", "open", "{}"][..], "unknown_application"),
        (&["send", "ledger", "close", "{}"], "unknown_command"),
        (
            &["send", "ledger", "open", "{}", "--payload-version", "9"],
            "unknown_command_version",
        ),
        (&["get", "nothing", "accounts", "ada"], "unknown_application"),
        (&["get", "ledger", "nothing", "ada"], "unknown_table"),
        (&["get", "ledger", "accounts", "nobody"], "row_not_found"),
        (&["scan", "ledger", "nothing"], "unknown_table"),
        (&["query", "ledger", "nothing"], "unknown_query"),
        (&["query", "nothing", "total"], "unknown_application"),
        (&["tail", "ledger.nothing"], "unknown_stream"),
        (&["app", "show", "nothing"], "unknown_application"),
        (&["change", "show", "9999999"], "unknown_change"),
        (&["change", "abort", "9999999"], "unknown_change"),
        (&["send", "ledger", "open", "{\"id\":"], "malformed"),
        (&["send", "ledger", "open", "{\"id\":1}"], "malformed"),
        (&["send", "ledger", "open", ""], "malformed"),
    ] {
        let error = line.fails(1, arguments);
        assert!(error.contains(code), "{arguments:?}: {error}");
    }
    fixture.check().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_http_requests_get_problem_details() {
    let fixture = BadInputFixture::new().await;
    let big = |bytes: usize| vec![b' '; bytes];
    let cases: [(&str, &str, Vec<u8>, u16, &str); 14] = [
        ("GET", "/nothing", vec![], 404, "not_found"),
        ("DELETE", "/v1/status", vec![], 405, "method_not_allowed"),
        (
            "POST",
            "/v1/apps/nothing/commands/open",
            b"{}".to_vec(),
            404,
            "unknown_application",
        ),
        (
            "POST",
            "/v1/apps/ledger/commands/nothing",
            b"{}".to_vec(),
            404,
            "unknown_command",
        ),
        ("POST", "/v1/apps/ledger/queries/nothing", vec![], 404, "unknown_query"),
        (
            "GET",
            "/v1/apps/ledger/tables/nothing/rows",
            vec![],
            404,
            "unknown_table",
        ),
        (
            "GET",
            "/v1/apps/ledger/tables/accounts/rows?limit=many",
            vec![],
            400,
            "malformed",
        ),
        (
            "GET",
            "/v1/apps/ledger/tables/accounts/rows?limits=1",
            vec![],
            400,
            "malformed",
        ),
        (
            "GET",
            "/v1/apps/ledger/tables/accounts/rows?consistency=some",
            vec![],
            400,
            "malformed",
        ),
        ("GET", "/v1/apps/%ff/tables/accounts/rows", vec![], 400, "malformed"),
        ("GET", "/v1/streams/ledger.transfers?from=-1", vec![], 400, "malformed"),
        ("POST", "/v1/changes", b"{\"manifest\":".to_vec(), 400, "malformed"),
        ("POST", "/v1/changes", big(257 << 10), 413, "too_large"),
        ("POST", "/v1/apps/ledger/commands/open", big(2 << 20), 413, "too_large"),
    ];
    for (method, path, body, status, code) in cases {
        let response = http(&fixture, method, path, &body).await;
        assert_eq!(response.0, status, "{method} {path}: {response:?}");
        let problem: Value =
            serde_json::from_str(&response.1).unwrap_or_else(|_| panic!("{method} {path}: {response:?}"));
        assert_eq!(problem["code"], code, "{method} {path}: {problem}");
        assert!(
            problem["detail"].as_str().is_some_and(|detail| detail.len() > 10),
            "{problem}"
        );
    }
    // A body of exactly the maximum size reaches the application, which refuses it.
    let (_, at_limit) = http(&fixture, "POST", "/v1/apps/ledger/commands/open", &big(1 << 20)).await;
    assert!(!at_limit.contains("too_large"), "{at_limit}");
    fixture.check().await;
}

fn client_frame(length: u32, rest: &[u8]) -> Vec<u8> {
    let mut bytes = length.to_le_bytes().to_vec();
    bytes.extend_from_slice(rest);
    bytes
}

fn client_hello() -> Vec<u8> {
    let hello = frames::Hello {
        token: None,
        version_min: 1,
        version_max: 1,
        cluster: None,
        name: "test".into(),
        binary: "0".into(),
    };
    let mut bytes = frames::MAGIC.to_vec();
    FromClient::Hello(hello).encode(0, &mut bytes).unwrap();
    bytes
}

/// Returns the code of the last error frame on a client protocol connection.
fn last_code(response: &[u8]) -> Option<Code> {
    let mut bytes = bytes::BytesMut::from(response);
    let mut last = None;
    while let Ok(Some(frame)) = frames::decode(&mut bytes) {
        if let Ok(FromServer::Error(error)) = FromServer::decode(&frame) {
            last = Some(error.code);
        }
    }
    last
}

#[tokio::test(flavor = "multi_thread")]
async fn malformed_client_frames_close_only_their_connection() {
    let fixture = BadInputFixture::new().await;
    let frame_bytes = u32::try_from(limits::FRAME_BYTES_MAX).unwrap();
    let mut submit = Vec::new();
    let command = Submit {
        claim: None,
        application: "x".repeat(limits::NAME_BYTES_MAX + 1),
        command: "open".into(),
        version: 1,
        payload: bytes::Bytes::from_static(b"{}"),
    };
    FromClient::Submit(command).encode(1, &mut submit).unwrap();
    for (what, bytes) in [
        ("a length past the limit", client_frame(frame_bytes + 1, &[3; 64])),
        ("the greatest length", client_frame(u32::MAX, &[0xff; 4096])),
        ("a length of zero", client_frame(0, &[])),
        ("an unknown kind", client_frame(9, &[200; 9])),
        ("a body of garbage", client_frame(64, &[3; 64])),
        ("a name past its limit", submit),
    ] {
        let mut all = client_hello();
        all.extend_from_slice(&bytes);
        let response = send_raw(fixture.http(), &all, &fixture.environment).await;
        assert_eq!(last_code(&response), Some(Code::Malformed), "{what}: {response:?}");
    }
    // Without a valid hello, the node can only respond with an error.
    for garbage in [&[0xff; 4096][..], &client_frame(u32::MAX, &[0; 64])] {
        let mut all = frames::MAGIC.to_vec();
        all.extend_from_slice(garbage);
        let response = send_raw(fixture.http(), &all, &fixture.environment).await;
        assert!(last_code(&response).is_some(), "{response:?}");
    }
    fixture.check().await;
}

/// Encodes a frame of the peer protocol.
fn peer_frame(kind: u8, body: &[u8]) -> Vec<u8> {
    let mut checked = vec![kind];
    checked.extend_from_slice(&0_u64.to_le_bytes());
    checked.extend_from_slice(body);
    let mut bytes = u32::try_from(checked.len() + 4).unwrap().to_le_bytes().to_vec();
    bytes.extend_from_slice(&crc32c::crc32c(&checked).to_le_bytes());
    bytes.extend_from_slice(&checked);
    bytes
}

/// Encodes the magic bytes and the hello of the peer protocol.
pub fn peer_hello(versions: (u16, u16), cluster: ClusterId) -> Vec<u8> {
    let mut body = Vec::new();
    versions.encode(&mut body);
    (cluster, NodeId(77)).encode(&mut body);
    Level(1).encode(&mut body);
    let mut bytes = b"SEAPEER1".to_vec();
    bytes.extend(peer_frame(1, &body));
    bytes
}

#[tokio::test(flavor = "multi_thread")]
async fn malformed_peer_frames_close_only_their_connection() {
    let fixture = BadInputFixture::new().await;
    let (address, environment) = (fixture.peer(), &fixture.environment);
    let random: Vec<u8> = (0..65_536_u32)
        .map(|n| (n.wrapping_mul(2_654_435_761) >> 13) as u8)
        .collect();
    for garbage in [
        &[0xff; 4096][..],
        b"GET / HTTP/1.1\r\n\r\n",
        b"SEAPEER1",
        b"SEAPEER9",
        &random,
    ] {
        let mut stream = environment.network.connect(address).await.unwrap();
        let _ = stream.write_all(garbage).await;
        let _ = stream.shutdown().await;
        read_until_closed(&mut stream, environment).await;
    }
    let good = peer_hello((1, 1), ClusterId(0));
    let past_limit = [u32::MAX.to_le_bytes().as_slice(), &[0; 64]].concat();
    let damaged = {
        let mut frame = peer_frame(11, b"a vote that is none");
        *frame.last_mut().unwrap() ^= 1;
        frame
    };
    for (what, after) in [
        ("a frame past the limit", past_limit),
        ("a frame with a wrong checksum", damaged),
        ("an unknown kind", peer_frame(99, b"x")),
        ("random bytes", random.clone()),
    ] {
        let all = [good.as_slice(), &after].concat();
        let response = send_raw(address, &all, environment).await;
        assert_eq!(response.get(8), Some(&2), "{what}: greeted, then closed: {response:?}");
    }
    // A well-formed frame with a meaningless body gets an error response, and the connection stays open.
    for kind in [10, 11, 12, 13, 20, 21, 22, 1, 2, 100] {
        let mut stream = environment.network.connect(address).await.unwrap();
        let all = [good.as_slice(), &peer_frame(kind, &[0xfe; 32])].concat();
        stream.write_all(&all).await.unwrap();
        stream.shutdown().await.unwrap();
        let response = read_until_closed(&mut stream, environment).await;
        assert_eq!(response.get(8), Some(&2), "kind {kind}: {response:?}");
    }
    for (hello, reason) in [
        (peer_hello((7, 9), ClusterId(0)), "7 to 9"),
        (peer_hello((1, 1), ClusterId(0xbad)), "cluster bad"),
    ] {
        let response = send_raw(address, &hello, environment).await;
        assert!(String::from_utf8_lossy(&response).contains(reason), "{response:?}");
    }
    fixture.check().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn garbage_on_http_port_gets_4xx() {
    let fixture = BadInputFixture::new().await;
    let long_head = format!("GET /{} HTTP/1.1\r\n\r\n", "x".repeat(200_000));
    let many_headers = format!("GET / HTTP/1.1\r\n{}\r\n", "a: b\r\n".repeat(10_000));
    for garbage in [
        &[0xff; 4096][..],
        b"\x16\x03\x01\x02\x00\x01\x00\x01",
        b"SEACHNG9",
        b"{\"a\":1}\n",
        b"GET / NONSENSE\r\n\r\n",
        b"POST /v1/changes HTTP/1.1\r\nContent-Length: -1\r\n\r\n",
        b"POST /v1/changes HTTP/1.1\r\nContent-Length: 5\r\nContent-Length: 6\r\n\r\nhello",
        long_head.as_bytes(),
        many_headers.as_bytes(),
    ] {
        let response = send_raw(fixture.http(), garbage, &fixture.environment).await;
        let response = String::from_utf8_lossy(&response).into_owned();
        assert!(
            response.starts_with("HTTP/1.1 4"),
            "{response:?} to {:?}",
            &garbage[..garbage.len().min(60)]
        );
    }
    fixture.check().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn slow_clients_do_not_block_others() {
    let fixture = BadInputFixture::new().await;
    let mut slow = Vec::new();
    for n in 0..300 {
        let mut stream = fixture.environment.network.connect(fixture.http()).await.unwrap();
        let started: &[u8] = match n % 3 {
            0 => b"GET /v1/status HTTP/1.1\r\nHost: localhost\r\nX-a: ",
            1 => frames::MAGIC,
            _ => b"G",
        };
        stream.write_all(started).await.unwrap();
        slow.push(stream);
    }
    // The slow connections are still open while the other clients are served.
    fixture.check().await;
    drop(slow);
}

#[test]
fn unreachable_node_exits_with_code_3() {
    let provided = run(Command::new(program()).args([
        "get",
        "ledger",
        "accounts",
        "ada",
        "--at",
        "127.0.0.1:1",
        "--timeout",
        "1",
    ]));
    assert_eq!(provided.code, 3, "{provided:?}");
    assert!(provided.err.contains("127.0.0.1:1"), "{provided:?}");
}
