//! Runs a gateway in front of a mock node, and checks what it forwards, rejects and handles itself.

use std::io::{self, BufRead, Read};
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use client::wire::frames::{ErrorAnswer, FromClient, FromServer, Hello, HelloAnswer, MAGIC, RawFrame, Secret, decode};
use client::wire::{Code, Problem};
use credentials::{Files, Purpose, TlsReloader};
use edge::gateway::{ClusterLocation, ClusterLocator, GatewayOptions};
use environment::channel::mpsc;
use environment::{Environment, Stream, real, timeout};
use machine::log::codec::Codec;
use machine::{Caller, ClusterId, Requester};
use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};

use crate::binary::{program, run, start_cluster};
use crate::signed::Certificates;

const PRINCIPAL: &str = "seachange-asker";
const CLUSTER: u64 = 0xc1;
const TIMEOUT: Duration = Duration::from_secs(60);
/// The open file limit of the gateway process. It leaves `CONNECTIONS_MAX` slots for clients.
const FILES_MAX: usize = 128;
const CONNECTIONS_MAX: usize = 32;

/// The head of an HTTP request or response.
#[derive(Debug, Default)]
struct Head {
    line: String,
    headers: Vec<(String, String)>,
}

impl Head {
    fn values(&self, name: &str) -> Vec<&str> {
        let named = self.headers.iter().filter(|(known, _)| known == name);
        named.map(|(_, value)| value.as_str()).collect()
    }

    fn status(&self) -> u16 {
        self.line.split(' ').nth(1).unwrap().parse().unwrap()
    }

    /// Returns the principal that the request names. It must name exactly one.
    fn principal(&self) -> Requester {
        let [encoded] = self.values(PRINCIPAL)[..] else {
            panic!("{self:?}")
        };
        decode_principal(encoded)
    }
}

fn encode_principal(name: Option<&str>) -> String {
    let principal = Requester {
        caller: name.map(Caller::named),
        from: "forged".to_owned(),
    };
    principal.to_bytes().iter().map(|byte| format!("{byte:02x}")).collect()
}

fn decode_principal(text: &str) -> Requester {
    let byte = |at: usize| u8::from_str_radix(&text[at..at + 2], 16).unwrap();
    Requester::from_bytes(&(0..text.len()).step_by(2).map(byte).collect::<Vec<u8>>()).unwrap()
}

/// One end of a connection, with no logic that could hide the gateway's behavior.
struct Connection {
    stream: BufReader<Box<dyn Stream>>,
    frames: BytesMut,
}

impl Connection {
    fn new(stream: Box<dyn Stream>) -> Connection {
        Connection {
            stream: BufReader::new(stream),
            frames: BytesMut::new(),
        }
    }

    async fn write(&mut self, bytes: impl AsRef<[u8]>) {
        self.stream.write_all(bytes.as_ref()).await.unwrap();
        self.stream.flush().await.unwrap();
    }

    /// Sends a request's head. `headers` has one header per line.
    async fn request(&mut self, request: &str, headers: &str) {
        let host = (!headers.contains("host:")).then_some("host: localhost");
        let lines: String = headers.lines().chain(host).flat_map(|line| [line, "\r\n"]).collect();
        self.write(format!("{request} HTTP/1.1\r\n{lines}\r\n")).await;
    }

    async fn head(&mut self) -> io::Result<Head> {
        let (mut head, mut line) = (Head::default(), String::new());
        self.stream.read_line(&mut head.line).await?;
        while self.stream.read_line(&mut line).await? > 2 {
            let (name, value) = line.trim_end().split_once(": ").unwrap_or_default();
            head.headers.push((name.to_owned(), value.to_owned()));
            line.clear();
        }
        Ok(head)
    }

    async fn response(&mut self) -> (Head, String) {
        let head = self.head().await.unwrap();
        let mut body = vec![0; head.values("content-length")[0].parse().unwrap()];
        self.stream.read_exact(&mut body).await.unwrap();
        (head, String::from_utf8(body).unwrap())
    }

    async fn respond(&mut self, body: &str) -> io::Result<()> {
        let length = body.len();
        let response = format!("HTTP/1.1 200 OK\r\nconnection: close\r\ncontent-length: {length}\r\n\r\n{body}");
        self.stream.write_all(response.as_bytes()).await?;
        self.stream.flush().await
    }

    /// Reads lines until one is `expected`.
    async fn read_until(&mut self, expected: &str) {
        let mut line = String::new();
        while line.trim_end() != expected {
            line.clear();
            assert_ne!(self.stream.read_line(&mut line).await.unwrap(), 0, "no {expected:?}");
        }
    }

    async fn frame(&mut self) -> Option<RawFrame> {
        loop {
            if let Some(frame) = decode(&mut self.frames).unwrap() {
                return Some(frame);
            }
            if self.stream.read_buf(&mut self.frames).await.unwrap_or(0) == 0 {
                return None;
            }
        }
    }

    async fn send(&mut self, correlation: u64, frame: FromClient) {
        let mut bytes = Vec::new();
        frame.encode(correlation, &mut bytes).unwrap();
        self.write(bytes).await;
    }

    async fn reply(&mut self, correlation: u64, frame: FromServer) {
        let mut bytes = Vec::new();
        frame.encode(correlation, &mut bytes).unwrap();
        self.write(bytes).await;
    }

    async fn next_reply(&mut self) -> FromServer {
        FromServer::decode(&self.frame().await.unwrap()).unwrap()
    }

    async fn next_request(&mut self) -> FromClient {
        FromClient::decode(&self.frame().await.unwrap()).unwrap()
    }

    /// Starts the binary protocol with `first`, and returns the reply.
    async fn handshake(&mut self, first: FromClient) -> FromServer {
        self.write(MAGIC).await;
        self.send(0, first).await;
        self.next_reply().await
    }
}

fn hello(token: Option<&str>) -> Hello {
    Hello {
        version_min: 1,
        version_max: 1,
        cluster: None,
        name: "test".to_owned(),
        binary: "0".to_owned(),
        token: token.map(|token| Secret(token.to_owned())),
    }
}

#[derive(Default)]
struct MockState {
    /// The address of the cluster that has taken over.
    successor: Option<String>,
    /// Whether connections are closed before their TLS handshake.
    is_down: bool,
    lacks_quorum: bool,
    /// The address of the last known leader, if it is another node.
    leader: Option<String>,
    closed_connections: usize,
}

/// A node that responds to the gateway's polling, and hands every other connection to the test.
struct MockNode {
    address: String,
    state: Arc<Mutex<MockState>>,
    /// A connection of the binary protocol has an empty head.
    forwarded: mpsc::Receiver<(Head, Connection)>,
}

impl MockNode {
    async fn start(certificates: Option<&Certificates>) -> MockNode {
        let environment = real::environment();
        let files = certificates.map(|all| Files::in_directory(&all.path(""), "node"));
        let keeper = files.map(|files| TlsReloader::open(&environment, files).unwrap());
        let listener = environment.network.bind("127.0.0.1:0").await.unwrap();
        let (sender, forwarded) = mpsc::channel(64);
        let node = MockNode {
            address: listener.local_addr().to_string(),
            state: Arc::default(),
            forwarded,
        };
        let (address, state) = (node.address.clone(), node.state.clone());
        environment.spawn("mock-node", async move {
            while let Ok((stream, _)) = listener.accept().await {
                if let Ok(Some(forwarded)) = MockNode::serve(stream, keeper.as_ref(), &address, &state).await {
                    let _ = sender.send(forwarded).await;
                }
            }
        });
        node
    }

    async fn serve(
        mut stream: Box<dyn Stream>,
        keeper: Option<&Arc<TlsReloader>>,
        address: &str,
        state: &Mutex<MockState>,
    ) -> io::Result<Option<(Head, Connection)>> {
        if state.lock().is_down {
            state.lock().closed_connections += 1;
            return Ok(None);
        }
        if let Some(keeper) = keeper {
            stream = keeper.take(stream, Purpose::Clients).await?.stream;
        }
        let mut connection = Connection::new(stream);
        if connection.stream.fill_buf().await?.starts_with(MAGIC) {
            connection.stream.consume(MAGIC.len());
            return Ok(Some((Head::default(), connection)));
        }
        let head = connection.head().await?;
        let (cluster, successor) = (format!("{CLUSTER:016x}"), state.lock().successor.clone());
        let lacks_quorum = state.lock().lacks_quorum;
        let leader = state.lock().leader.clone().unwrap_or_else(|| address.to_owned());
        let body = match head.line.split(' ').nth(1) {
            // This read needs a quorum, but the status does not.
            Some("/v1/handover") if lacks_quorum => {
                let problem = json!(Problem::new(Code::NoLeader, "no leader")).to_string();
                let headers = "content-type: application/problem+json\r\nconnection: close";
                let length = problem.len();
                let response = format!("HTTP/1.1 503 -\r\n{headers}\r\ncontent-length: {length}\r\n\r\n{problem}");
                connection.stream.write_all(response.as_bytes()).await?;
                return Ok(None);
            }
            Some("/v1/handover") => json!({
                "index": 1, "cluster": cluster, "served_by": if successor.is_some() { "another" } else { "itself" },
                "addresses": Vec::from_iter(successor),
            }),
            Some("/v1/status") => json!({
                "node": 1, "name": "a", "cluster": cluster, "binary": "0", "role": "leader", "term": 1, "leader": 1,
                "leader_http": leader, "last": 1, "committed": 1, "applied": 1, "digest": "", "level": 1,
                "members": [{
                    "node": 1, "name": "a", "http_address": address, "peer_address": "", "voter": true, "leader": false,
                    "binary": "0",
                }],
            }),
            Some(_) => return Ok(Some((head, connection))),
            None => return Ok(None),
        };
        connection.respond(&body.to_string()).await.map(|()| None)
    }

    async fn accept(&mut self) -> (Head, Connection) {
        let forwarded = timeout(&real::environment(), TIMEOUT, self.forwarded.recv()).await;
        forwarded.ok().flatten().expect("nothing was forwarded")
    }

    /// Responds to every forwarded request with `name`.
    fn respond_with(mut self, name: &'static str) {
        real::environment().spawn("mock-responses", async move {
            while let Some((_, mut connection)) = self.forwarded.recv().await {
                let _ = connection.respond(name).await;
            }
        });
    }
}

/// A gateway process that is killed on drop, and the mock node behind it.
struct Fixture {
    process: Child,
    address: String,
    node: MockNode,
    /// The environment from which clients connect.
    client: Environment,
}

impl Fixture {
    async fn start(flags: &[&str]) -> Fixture {
        Fixture::start_with(MockNode::start(None).await, flags, real::environment())
    }

    /// Uses TLS on both sides of the gateway. Clients present Ada's certificate.
    async fn start_tls(certificates: &Certificates) -> Fixture {
        let (ca, own) = (certificates.text("ca.crt"), certificates.text("front.crt"));
        let (node, flags) = (
            MockNode::start(Some(certificates)).await,
            ["--ca", &ca, "--certificate", &own],
        );
        Fixture::start_with(node, &flags, certificates.environment(Some("ada")))
    }

    fn start_with(node: MockNode, flags: &[&str], client: Environment) -> Fixture {
        Fixture::start_with_seeds(&node.address.clone(), node, flags, client)
    }

    fn start_with_seeds(seeds: &str, node: MockNode, flags: &[&str], client: Environment) -> Fixture {
        let mut process = Command::new("sh")
            .args(["-c", &format!("ulimit -n {FILES_MAX} && exec \"$0\" \"$@\"")])
            .arg(program())
            .args(["gateway", "--to", seeds, "--http", "127.0.0.1:0"])
            .args(flags)
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .unwrap();
        let (mut output, mut line) = (io::BufReader::new(process.stdout.take().unwrap()), String::new());
        assert_ne!(output.read_line(&mut line).unwrap(), 0, "the gateway did not start");
        Fixture {
            process,
            address: line.trim().rsplit(' ').next().unwrap().to_owned(),
            node,
            client,
        }
    }

    async fn connect(&self) -> Connection {
        Connection::new(self.client.network.connect(&self.address).await.unwrap())
    }

    async fn send(&self, request: &str, headers: &str) -> Connection {
        let mut connection = self.connect().await;
        connection.request(request, headers).await;
        connection
    }

    async fn call(&self, request: &str, headers: &str) -> (Head, String) {
        self.send(request, headers).await.response().await
    }

    /// Sends a request that the gateway must forward, and returns it as the node received it.
    async fn forwarded(&mut self, request: &str, headers: &str) -> Head {
        let mut client = self.send(request, headers).await;
        let (head, mut upstream) = self.node.accept().await;
        upstream.respond("done").await.unwrap();
        assert_eq!(client.response().await.1, "done");
        head
    }

    /// Sends a request that the gateway must reject itself, and returns the error code.
    async fn rejected(&mut self, request: &str, headers: &str) -> String {
        let mut client = self.send(request, headers).await;
        let response = timeout(&self.client, TIMEOUT, client.response()).await;
        assert!(self.node.forwarded.try_recv().is_err(), "{request} {headers}");
        let problem: Value = serde_json::from_str(&response.unwrap().1).unwrap();
        problem["code"].as_str().unwrap().to_owned()
    }

    /// Opens a connection of the binary protocol and sends a request. Returns the client's end, the node's end, and the
    /// `Hello` that the node received.
    async fn open_frames(&mut self, token: Option<&str>) -> (Connection, Connection, Hello) {
        let mut client = self.connect().await;
        let reply = client.handshake(FromClient::Hello(hello(token))).await;
        assert!(matches!(reply, FromServer::HelloAnswer(_)), "{reply:?}");
        client.send(1, FromClient::OpenSession).await;
        let (_, mut upstream) = self.node.accept().await;
        let FromClient::Hello(hello) = upstream.next_request().await else {
            panic!("the first frame is not a Hello")
        };
        (client, upstream, hello)
    }

    async fn wait_until(&self, is_done: impl AsyncFn() -> bool) {
        crate::wait::wait_until(&self.client, is_done).await;
    }

    fn terminate(&self) {
        let signalled = run(Command::new("kill").args(["-TERM", &self.process.id().to_string()]));
        assert_eq!(signalled.code, 0);
    }

    async fn has_metric(&self, line: &str) -> bool {
        self.call("GET /metrics", "").await.1.lines().any(|known| known == line)
    }
}

impl Drop for Fixture {
    fn drop(&mut self) {
        self.process.kill().ok();
        self.process.wait().ok();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn client_principal_header_is_never_forwarded() {
    let mut gateway = Fixture::start(&[]).await;
    let (admin, anonymous) = (encode_principal(Some("admin")), encode_principal(None));
    for headers in [
        String::new(),
        format!("{PRINCIPAL}: {anonymous}"),
        format!("{PRINCIPAL}: {anonymous}\n{PRINCIPAL}: {admin}"),
        format!("Seachange-Asker: {admin}\nauthorization: Bearer secret"),
        format!("{PRINCIPAL}: {admin}\nauthorization: Bearer secret\nseachange-forwarded: 1\nseachange-here: 1"),
        format!("connection: {PRINCIPAL}"),
    ] {
        for request in ["GET /v1/apps", "POST /v1/sessions", "GET /v1/added-later"] {
            let head = gateway.forwarded(request, &headers).await;
            let principal = head.principal();
            assert_eq!(principal.caller, None, "{headers}");
            assert!(principal.from.starts_with("127.0.0.1:"), "{principal:?}");
            // This header keeps a node from mistaking the gateway for a follower.
            assert_eq!(head.values("seachange-passed"), ["1"]);
        }
    }
    for value in [admin.as_str(), "0", ""] {
        let header = format!("{PRINCIPAL}: {value}");
        assert_eq!(gateway.rejected("GET /v1/apps", &header).await, "unauthenticated");
        let public = gateway.forwarded("GET /v1/openapi.json", &header).await;
        assert!(!public.values(PRINCIPAL).contains(&value), "{public:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn only_client_tokens_are_forwarded() {
    let token = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&token, "gateway-secret").unwrap();
    let mut gateway = Fixture::start(&["--token-file", token.path().to_str().unwrap()]).await;
    let anonymous = gateway.forwarded("GET /v1/apps", "").await;
    assert_eq!(anonymous.values("authorization"), [""; 0]);
    let with_token = gateway.forwarded("GET /v1/apps", "authorization: Bearer secret").await;
    assert_eq!(with_token.values("authorization"), ["Bearer secret"]);

    assert_eq!(gateway.open_frames(Some("secret")).await.2, hello(Some("secret")));
    let idempotency_key = format!("for:{}", encode_principal(None));
    for token in [None, Some(idempotency_key.as_str())] {
        let relayed = gateway.open_frames(token).await.2.token.unwrap().0;
        let principal = decode_principal(relayed.strip_prefix("for:").unwrap());
        assert!(principal.caller.is_none() && principal.from.starts_with("127.0.0.1:"));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn client_certificate_names_the_principal() {
    let certificates = Certificates::new();
    let mut gateway = Fixture::start_tls(&certificates).await;
    let ada = Some(Caller {
        groups: ["ops".to_owned()].into(),
        ..Caller::named("ada")
    });
    assert_eq!(gateway.forwarded("GET /v1/apps", "").await.principal().caller, ada);
    let relayed = gateway.open_frames(None).await.2.token.unwrap().0;
    assert_eq!(decode_principal(relayed.strip_prefix("for:").unwrap()).caller, ada);
    // The certificate of a relay does not identify the relay's client.
    let relayed = format!("{PRINCIPAL}: {}", encode_principal(None));
    let head = gateway.forwarded("GET /v1/apps", &relayed).await;
    assert_eq!(head.principal().caller, None);

    let other = Certificates::new();
    std::fs::copy(certificates.path("ca.crt"), other.path("trusted.crt")).unwrap();
    let both = ["trusted.crt", "ca.crt"].map(|file| std::fs::read_to_string(other.path(file)).unwrap());
    other.file("both.crt", &both.concat());
    let stranger = other.trusting("both.crt", Some("ada"));
    let attempt = async {
        let mut client = Connection::new(stranger.network.connect(&gateway.address).await?);
        let request = b"GET /healthz HTTP/1.1\r\nhost: localhost\r\n\r\n";
        client.stream.write_all(request).await?;
        client.head().await
    };
    let response = attempt.await.unwrap_or_default();
    assert_eq!(response.line, "", "a certificate of another CA must be rejected");
}

#[tokio::test(flavor = "multi_thread")]
async fn cross_site_requests_are_rejected() {
    let mut gateway = Fixture::start(&[]).await;
    for (headers, code) in [
        ("origin: http://page.example", "foreign_site"),
        ("sec-fetch-site: cross-site", "foreign_site"),
        ("host: page.example", "unknown_host"),
        (
            "sec-fetch-site: same-origin\ncontent-type: text/plain",
            "unsupported_media_type",
        ),
    ] {
        for request in ["POST /v1/sessions", "GET /v1/added-later", "GET /metrics"] {
            assert_eq!(gateway.rejected(request, headers).await, code, "{request} {headers}");
        }
    }
    // The node would reject these headers, because they name the gateway.
    let own_page = "origin: http://localhost\nsec-fetch-site: same-origin\nsec-fetch-mode: cors";
    let head = gateway.forwarded("POST /v1/sessions", own_page).await;
    for name in ["origin", "sec-fetch-site", "sec-fetch-mode"] {
        assert_eq!(head.values(name), [""; 0]);
    }
    assert_eq!(head.values("host"), [gateway.node.address.as_str()]);
}

#[tokio::test(flavor = "multi_thread")]
async fn request_limits_are_enforced() {
    let mut gateway = Fixture::start(&[]).await;
    let padding = format!("x-padding: {}", "x".repeat(2 * edge::limits::HEAD_BYTES_MAX));
    let mut client = gateway.connect().await;
    // The gateway may close the connection before it has received the whole head.
    let head = format!("GET /v1/apps HTTP/1.1\r\n{padding}\r\n\r\n");
    let _ = client.stream.write_all(head.as_bytes()).await;
    let response = client.head().await.unwrap_or_default();
    assert!(response.line.is_empty() || response.status() == 431, "{response:?}");

    let coding = "transfer-encoding: gzip, chunked";
    assert_eq!(gateway.rejected("POST /v1/sessions", coding).await, "malformed");
    let hops = |count: u32| format!("seachange-passed: {count}");
    let max = edge::limits::CLUSTER_HOPS_MAX;
    assert_eq!(gateway.rejected("GET /v1/apps", &hops(max)).await, "unavailable");
    let head = gateway.forwarded("GET /v1/apps", &hops(max - 1)).await;
    assert_eq!(head.values("seachange-passed"), [max.to_string()]);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn connection_limit_spares_health_checks() {
    let gateway = Fixture::start(&[]).await;
    // The listener occupies no common slot, so each of these connections obtains one.
    let mut open = Vec::new();
    for _ in 0..CONNECTIONS_MAX {
        let mut client = gateway.send("GET /healthz", "").await;
        assert_eq!(client.response().await.0.values("connection"), [""; 0]);
        open.push(client);
    }
    let (head, _) = gateway.call("GET /healthz", "").await;
    assert_eq!((head.status(), head.values("connection")), (200, vec!["close"]));
    let mut waiting = gateway.send("GET /other", "").await;
    let is_waiting = async || gateway.has_metric("seachange_connections_waiting 1").await;
    gateway.wait_until(is_waiting).await;
    open.pop();
    assert_eq!(waiting.response().await.0.status(), 404);
}

#[tokio::test(flavor = "multi_thread")]
async fn paths_outside_v1_are_handled_locally() {
    let mut gateway = Fixture::start(&[]).await;
    for request in ["GET /healthz", "GET /readyz"] {
        let (head, body) = gateway.call(request, "").await;
        assert_eq!((head.status(), body.as_str()), (200, r#"{"ok":true}"#));
        assert_eq!(head.values("cache-control"), ["no-store"]);
        assert_eq!(head.values("date").len(), 1);
    }
    assert_eq!(gateway.call("GET /", "").await.0.values("location"), ["/v1/docs"]);
    assert_eq!(gateway.rejected("GET /v1", "").await, "not_found");
    assert_eq!(gateway.rejected("GET /v2/apps", "").await, "not_found");
    assert_eq!(gateway.rejected("POST /healthz", "").await, "method_not_allowed");
    // A node handles these paths itself after a takeover, but a gateway has nothing to show.
    for request in ["GET /v1/members", "GET /v1/docs", "PATCH /v1/apps/ledger?a=%20"] {
        let head = gateway.forwarded(request, "seachange-here: 1").await;
        assert_eq!(head.line, format!("{request} HTTP/1.1\r\n"));
    }
    for line in [
        "seachange_ready 1",
        "seachange_leader_confirmed 1",
        r#"seachange_requests_total{route="/v1/apps/{app}",status="200"} 1"#,
        r#"seachange_requests_total{route="none",status="404"} 2"#,
    ] {
        assert!(gateway.has_metric(line).await, "{line}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn console_is_served_without_the_cluster() {
    let gateway = Fixture::start(&[]).await;
    gateway.node.state.lock().is_down = true;
    for request in ["GET /", "GET /ui"] {
        let (head, _) = gateway.call(request, "accept: text/html").await;
        assert_eq!(head.values("location"), ["ui/"]);
    }
    for request in ["GET /ui/", "GET /ui/icon.svg"] {
        let (head, _) = gateway.call(request, "").await;
        assert_eq!((head.status(), head.values("x-frame-options")), (200, vec!["DENY"]));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn relayed_files_cannot_run_in_browsers() {
    let mut gateway = Fixture::start(&[]).await;
    let mut client = gateway
        .send("GET /v1/collections/files/documents/a", "sec-fetch-dest: script")
        .await;
    let (_, mut upstream) = gateway.node.accept().await;
    upstream
        .write("HTTP/1.1 200 OK\r\ncontent-type: text/javascript\r\ncontent-length: 0\r\n\r\n")
        .await;
    let (head, _) = client.response().await;
    assert_eq!(head.values("content-type"), ["application/octet-stream"]);
    assert_eq!(head.values("content-security-policy"), ["sandbox; default-src 'none'"]);
    assert_eq!(head.values("x-content-type-options"), ["nosniff"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn lost_quorum_prefers_the_responding_node() {
    let (node, former_leader) = (MockNode::start(None).await, MockNode::start(None).await);
    former_leader.state.lock().lacks_quorum = true;
    node.state.lock().lacks_quorum = true;
    node.state.lock().leader = Some(former_leader.address.clone());
    former_leader.respond_with("former leader");
    let mut gateway = Fixture::start_with(node, &[], real::environment());
    std::mem::replace(&mut gateway.node, MockNode::start(None).await).respond_with("responder");
    assert_eq!(gateway.call("GET /v1/members", "").await.1, "responder");
}

#[tokio::test(flavor = "multi_thread")]
async fn bodies_are_streamed_in_both_directions() {
    let mut gateway = Fixture::start(&[]).await;
    let chunked = "transfer-encoding: chunked";
    let mut client = gateway.send("POST /v1/apps/ledger/commands", chunked).await;
    client.write("6\r\nfirst\n\r\n").await;
    let (_, mut upstream) = gateway.node.accept().await;
    upstream.read_until("first").await;
    let head = format!("HTTP/1.1 200 OK\r\nseachange-epoch: 2\r\n{chunked}\r\n\r\n");
    upstream.write(head + "4\r\none\n\r\n").await;
    assert_eq!(client.head().await.unwrap().values("seachange-epoch"), ["2"]);
    client.read_until("one").await;
    client.write("7\r\nsecond\n\r\n0\r\n\r\n").await;
    upstream.read_until("second").await;
    upstream.write("4\r\ntwo\n\r\n0\r\n\r\n").await;
    client.read_until("two").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn lost_response_is_an_unknown_outcome() {
    let mut gateway = Fixture::start(&[]).await;
    let mut client = gateway.send("POST /v1/sessions", "").await;
    drop(gateway.node.accept().await);
    let problem: Value = serde_json::from_str(&client.response().await.1).unwrap();
    assert_eq!(problem["code"], "outcome_unknown");
}

#[tokio::test(flavor = "multi_thread")]
async fn binary_protocol_is_relayed_without_redirects() {
    let mut gateway = Fixture::start(&[]).await;
    let mut responses: Vec<HelloAnswer> = Vec::new();
    for cluster in [None, Some(7)] {
        let first = FromClient::Hello(Hello { cluster, ..hello(None) });
        let FromServer::HelloAnswer(response) = gateway.connect().await.handshake(first).await else {
            panic!("the handshake failed")
        };
        assert_eq!(response.cluster, cluster.unwrap_or(CLUSTER));
        assert!(response.leader_http.is_none() && response.members_http.is_empty());
        responses.push(response);
    }
    let (mut client, mut upstream, _) = gateway.open_frames(None).await;
    upstream.reply(0, FromServer::HelloAnswer(responses.remove(0))).await;
    assert_eq!(upstream.next_request().await, FromClient::OpenSession);
    upstream.reply(1, FromServer::SessionOpened(5)).await;
    assert_eq!(client.next_reply().await, FromServer::SessionOpened(5));

    let (mut client, mut upstream, _) = gateway.open_frames(Some("revoked")).await;
    let rejection = FromServer::Error(ErrorAnswer {
        code: Code::Unauthenticated,
        detail: String::new(),
        leader_http: None,
    });
    upstream.reply(0, rejection.clone()).await;
    assert_eq!(client.next_reply().await, rejection);
    assert!(client.frame().await.is_none());
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_handshakes_are_rejected() {
    let gateway = Fixture::start(&[]).await;
    let idempotency_key = format!("for:{}", encode_principal(Some("admin")));
    let future = Hello {
        version_min: 99,
        version_max: 99,
        ..hello(None)
    };
    for (first, code) in [
        (FromClient::Hello(hello(Some(&idempotency_key))), Code::Unauthenticated),
        (FromClient::Hello(future), Code::VersionUnsupported),
        (FromClient::OpenSession, Code::Malformed),
    ] {
        let mut client = gateway.connect().await;
        let reply = client.handshake(first).await;
        assert!(
            matches!(&reply, FromServer::Error(error) if error.code == code),
            "{reply:?}"
        );
        assert!(client.frame().await.is_none());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn requests_follow_a_takeover() {
    let mut gateway = Fixture::start(&[]).await;
    let successor = MockNode::start(None).await;
    gateway.node.state.lock().successor = Some(successor.address.clone());
    successor.respond_with("new");
    std::mem::replace(&mut gateway.node, MockNode::start(None).await).respond_with("old");
    let has_moved = async || gateway.call("GET /v1/apps", "").await.1 == "new";
    gateway.wait_until(has_moved).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn requests_wait_for_an_unreachable_cluster() {
    let certificates = Certificates::new();
    let mut gateway = Fixture::start_tls(&certificates).await;
    let state = gateway.node.state.clone();
    let readiness = async |gateway: &Fixture| gateway.call("GET /readyz", "").await.0.status();
    state.lock().is_down = true;
    assert_eq!(gateway.rejected("POST /v1/sessions", "").await, "unavailable");
    gateway.wait_until(async || readiness(&gateway).await == 503).await;
    assert!(gateway.has_metric("seachange_ready 0").await);
    assert_eq!(gateway.call("GET /healthz", "").await.0.status(), 200);

    let mut client = gateway.send("POST /v1/sessions", "").await;
    state.lock().closed_connections = 0;
    gateway.wait_until(async || state.lock().closed_connections >= 10).await;
    state.lock().is_down = false;
    gateway.node.accept().await.1.respond("done").await.unwrap();
    assert_eq!(client.response().await.1, "done");
    gateway.wait_until(async || readiness(&gateway).await == 200).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn readiness_requires_a_quorum() {
    let gateway = Fixture::start(&[]).await;
    let readiness = async || gateway.call("GET /readyz", "").await.0.status();
    assert_eq!(readiness().await, 200);
    gateway.node.state.lock().lacks_quorum = true;
    gateway.wait_until(async || readiness().await == 503).await;
    gateway.node.state.lock().lacks_quorum = false;
    gateway.wait_until(async || readiness().await == 200).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn silent_seeds_do_not_affect_readiness() {
    let (node, environment) = (MockNode::start(None).await, real::environment());
    // The kernel completes connections to these listeners, but nothing reads from them.
    let silent = futures::future::join_all([(); 5].map(|()| environment.network.bind("127.0.0.1:0"))).await;
    let silent = silent.iter().map(|listener| listener.as_ref().unwrap().local_addr());
    let seeds = String::from_iter(silent.map(|address| format!("{address},"))) + &node.address;
    let gateway = Fixture::start_with_seeds(&seeds, node, &[], environment);
    let readiness = async || gateway.call("GET /readyz", "").await.0.status();
    assert_eq!(readiness().await, 200);
    gateway.node.state.lock().lacks_quorum = true;
    gateway.wait_until(async || readiness().await == 503).await;
    gateway.node.state.lock().lacks_quorum = false;
    gateway.wait_until(async || readiness().await == 200).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn requests_return_when_the_successor_is_lost() {
    let (seed, successor) = (MockNode::start(None).await, MockNode::start(None).await);
    let (seed_state, successor_state) = (seed.state.clone(), successor.state.clone());
    seed_state.lock().successor = Some(successor.address.clone());
    successor.respond_with("new");
    let mut gateway = Fixture::start_with(seed, &[], real::environment());
    std::mem::replace(&mut gateway.node, MockNode::start(None).await).respond_with("old");
    let cluster = async || gateway.call("GET /v1/apps", "").await.1;
    assert_eq!(cluster().await, "new");
    successor_state.lock().lacks_quorum = true;
    seed_state.lock().successor = None;
    gateway.wait_until(async || cluster().await == "old").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn shutdown_completes_running_requests() {
    let mut gateway = Fixture::start(&[]).await;
    let mut idle = gateway.send("GET /healthz", "").await;
    idle.response().await;
    let (mut framed, _framed_upstream, _) = gateway.open_frames(None).await;
    let mut running = gateway.send("POST /v1/sessions", "").await;
    let (_, mut upstream) = gateway.node.accept().await;
    gateway.terminate();
    assert_eq!(idle.head().await.unwrap().line, "");
    assert!(framed.frame().await.is_none());
    upstream.respond("done").await.unwrap();
    assert_eq!(running.response().await.1, "done");
    assert!(gateway.process.wait().unwrap().success());
}

struct FixedLocator(Arc<ClusterLocation>);

impl ClusterLocator for FixedLocator {
    fn locate(&self) -> Arc<ClusterLocation> {
        self.0.clone()
    }
}

/// The command enables strict mode only on addresses other than loopback, so this test starts the gateway in process.
#[tokio::test(flavor = "multi_thread")]
async fn strict_gateway_rejects_plaintext() {
    let (certificates, environment) = (Certificates::new(), real::environment());
    let node = MockNode::start(None).await;
    let locator = FixedLocator(Arc::new(ClusterLocation {
        cluster: ClusterId(CLUSTER),
        addresses: vec![node.address.clone()],
        is_responding: true,
    }));
    node.respond_with("done");
    let options = GatewayOptions {
        tls: Some(TlsReloader::open(&environment, Files::in_directory(&certificates.path(""), "front")).unwrap()),
        is_strict: true,
        ..GatewayOptions::default()
    };
    let listener = environment.network.bind("127.0.0.1:0").await.unwrap();
    let gateway = edge::gateway::serve(environment.clone(), listener, Arc::new(locator), options);
    let address = gateway.address().to_string();
    for (client, status) in [(environment, 400), (certificates.environment(None), 200)] {
        let mut connection = Connection::new(client.network.connect(&address).await.unwrap());
        connection.request("GET /v1/apps", "").await;
        assert_eq!(connection.response().await.0.status(), status);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn debug_logs_follow_a_request_without_its_secrets() {
    let mut gateway = Fixture::start(&["--log", "debug"]).await;
    let cluster = start_cluster(program(), 1, &["--log", "debug"], &gateway.client).await;
    let request = "POST /v1/apps/ledger/commands/hidden-path?hidden-query";
    let headers = "authorization: Bearer hidden-token\ncontent-length: 16";
    let (body, route) = (r#""hidden-payload""#, "/v1/apps/{app}/commands/{command}");

    let mut client = gateway.send(request, headers).await;
    client.write(body).await;
    let (_, mut upstream) = gateway.node.accept().await;
    upstream.stream.read_exact(&mut [0; 16]).await.unwrap();
    upstream.respond("done").await.unwrap();
    client.response().await;
    gateway.terminate();
    let (mut output, mut gateway_log) = (gateway.process.stderr.take().unwrap(), String::new());
    output.read_to_string(&mut gateway_log).unwrap();

    let node = &cluster.nodes()[0];
    let mut client = Connection::new(gateway.client.network.connect(node.http()).await.unwrap());
    client.request(request, headers).await;
    client.write(body).await;
    client.response().await;
    let node_log = || std::fs::read_to_string(node.log_path()).unwrap();
    let has_field = |log: &str, field: &str| log.lines().any(|line| line.contains(route) && line.contains(field));
    gateway.wait_until(async || has_field(&node_log(), "status")).await;

    for log in [gateway_log, node_log()] {
        assert!(
            ["peer", "principal", "status"]
                .iter()
                .all(|field| has_field(&log, field)),
            "{log}"
        );
        assert!(!log.contains("hidden-"), "{log}");
    }
}
