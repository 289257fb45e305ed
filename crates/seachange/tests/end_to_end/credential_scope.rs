//! Checks which servers receive credentials, and that forwarding and restoring do not weaken security silently.

use std::io;
use std::process::Command;
use std::sync::Arc;

use client::wire::Code;
use client::{Http, HttpRequest, Options};
use credentials::{Accepted, Authority, Certificate, Files, Purpose, TLS_FIRST_BYTE, TlsReloader};
use environment::channel::mpsc;
use environment::{Environment, Stream, real};
use machine::log::codec::Codec;
use machine::{Caller, Requester};
use serde_json::Value;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};

use crate::binary::{CommandLine, RunningCommand, app, program, run, start_cluster};
use crate::served::{NodeProcess, json_of};
use crate::signed::{AuthenticatedCli, Certificates};

const ADA: &str = r#"{"id":"ada","owner":"Ada","balance":100}"#;

/// The credentials that arrived with a request.
#[derive(Debug, Default, PartialEq, Eq)]
struct Received {
    is_tls: bool,
    certificate: Option<String>,
    authorization: Option<String>,
}

/// An HTTP server that is not part of the cluster. It responds to every request like an empty etcd.
struct Outsider {
    address: String,
    requests: mpsc::Receiver<Received>,
}

impl Outsider {
    /// Starts the server. With `certificates` it accepts TLS as well as plaintext.
    async fn start(certificates: Option<&Certificates>) -> Outsider {
        let environment = real::environment();
        let files = certificates.map(|all| Files::in_directory(&all.path(""), "front"));
        let keeper = files.map(|files| TlsReloader::open(&environment, files).unwrap());
        let listener = environment.network.bind("127.0.0.1:0").await.unwrap();
        let (address, (sender, requests)) = (listener.local_addr().to_string(), mpsc::channel(64));
        environment.spawn("outsider", async move {
            while let Ok((stream, _)) = listener.accept().await {
                // A failed handshake is expected from a client that probes for TLS.
                let _ = Outsider::respond(stream, keeper.as_ref(), &sender).await;
            }
        });
        Outsider { address, requests }
    }

    async fn respond(
        mut stream: Box<dyn Stream>,
        keeper: Option<&Arc<TlsReloader>>,
        sender: &mpsc::Sender<Received>,
    ) -> io::Result<()> {
        let mut received = Received::default();
        if let Some(keeper) = keeper {
            let Accepted {
                stream: inner,
                is_secure,
                certificate,
                ..
            } = keeper.take(stream, Purpose::Clients).await?;
            (stream, received.is_tls) = (inner, is_secure);
            received.certificate = certificate.map(|certificate| certificate.name);
        }
        let mut stream = BufReader::new(stream);
        if stream
            .fill_buf()
            .await?
            .first()
            .is_none_or(|first| *first == TLS_FIRST_BYTE)
        {
            return Ok(());
        }
        let (mut line, mut length) = (String::new(), 0);
        while stream.read_line(&mut line).await? > 2 {
            match line.trim_end().split_once(": ") {
                Some(("authorization", value)) => received.authorization = Some(value.to_owned()),
                Some(("content-length", value)) => length = value.parse().unwrap(),
                _ => {}
            }
            line.clear();
        }
        stream.read_exact(&mut vec![0; length]).await?;
        sender.send(received).await.map_err(io::Error::other)?;
        let body = r#"{"header":{"revision":"1"}}"#;
        let response = format!("HTTP/1.1 200 OK\r\ncontent-length: {}\r\n\r\n{body}", body.len());
        stream.write_all(response.as_bytes()).await?;
        stream.shutdown().await
    }

    /// Returns the credentials of the requests since the last call, which must all be the same.
    fn take(&mut self) -> Received {
        let first = self.requests.try_recv().expect("no request arrived");
        while let Ok(next) = self.requests.try_recv() {
            assert_eq!(next, first);
        }
        first
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn etcd_and_trace_collector_receive_no_credentials() {
    let certificates = Certificates::new();
    let mut collector = Outsider::start(Some(&certificates)).await;
    let endpoint = format!("http://{}", collector.address);
    let cluster = certificates
        .cluster(1, &["--trace-one-in", "1", "--otlp-endpoint", &endpoint])
        .await;
    let admin = certificates.administrator(&cluster, 0, "admin");
    admin.ok(&["app", "install", &app("ledger-1").display().to_string()]);
    admin.ok(&["send", "ledger", "open", ADA]);
    assert_eq!(collector.requests.recv().await, Some(Received::default()));

    let ada = certificates.text("ada.crt");
    let import = |etcd: &mut Outsider, flags: &[&str]| {
        let from = format!("etcd://{}/accounts/", etcd.address);
        let start = [
            "migrate",
            "start",
            "--from",
            &from,
            "--app",
            "ledger",
            "--certificate",
            &ada,
        ];
        admin.fails(&[&start, flags].concat(), "has no key");
        etcd.take()
    };
    assert_eq!(import(&mut Outsider::start(None).await, &[]), Received::default());
    let mut etcd = Outsider::start(Some(&certificates)).await;
    let anonymous = Received {
        is_tls: true,
        ..Received::default()
    };
    assert_eq!(import(&mut etcd, &[]), anonymous);
    let certificate = Some("ada".to_owned());
    assert_eq!(
        import(&mut etcd, &["--etcd-certificate", &ada]),
        Received {
            certificate,
            ..anonymous
        }
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn context_token_stays_with_its_cluster() {
    let (mut own, mut other) = (Outsider::start(None).await, Outsider::start(None).await);
    let home = tempfile::tempdir().unwrap();
    let line = |arguments: &[&str]| {
        let mut command = Command::new(program());
        command.current_dir(home.path()).env("XDG_CONFIG_HOME", home.path());
        run(command.args(arguments).env_remove("SEACHANGE_AT")).code
    };
    for name in ["own", "other"] {
        std::fs::write(home.path().join(name), name).unwrap();
    }
    assert_eq!(
        line(&["context", "add", "sea", "--at", &own.address, "--token-file", "own"]),
        0
    );
    assert_eq!(line(&["context", "use", "sea"]), 0);
    let token = |server: &mut Outsider, command: &[&str]| {
        line(&[command, &["--from", &server.address]].concat());
        server.take().authorization
    };
    assert_eq!(token(&mut other, &["replay"]), None);
    assert_eq!(token(&mut own, &["replay"]).unwrap(), "Bearer own");
    assert_eq!(
        token(&mut other, &["replay", "--context", "sea"]).unwrap(),
        "Bearer own"
    );
    let estimate = ["migrate", "start", "--app", "ledger", "--estimate"];
    assert_eq!(token(&mut other, &estimate), None);
    let explicit = [&estimate[..], &["--from-token-file", "other"]].concat();
    assert_eq!(token(&mut other, &explicit).unwrap(), "Bearer other");
}

#[tokio::test(flavor = "multi_thread")]
async fn source_cluster_receives_token_only_after_takeover() {
    let certificates = Certificates::new();
    let (blue, green) = (certificates.cluster(1, &[]).await, certificates.cluster(1, &[]).await);
    let at_blue = certificates.administrator(&blue, 0, "blue");
    let at_green = certificates.administrator(&green, 0, "green");
    for admin in [&at_blue, &at_green] {
        admin.ok(&["app", "install", &app("ledger-1").display().to_string()]);
        admin.ok(&["role", "grant", "cluster", "group:nodes"]);
        admin.ok(&["access", "require"]);
    }
    let (from, blue_token) = (blue.addresses().join(","), certificates.text("blue"));
    let started = at_green.ok(&[
        "migrate", "start", "--from", &from, "--app", "ledger", "--follow", "--json",
    ]);
    let id = json_of(&started)["id"].to_string();
    at_green.fails(&["migrate", "compare", &id], "--from-token-file");
    at_green.ok(&["migrate", "compare", &id, "--from-token-file", &blue_token]);
    let stopped = at_green.run(&["migrate", "stop", &id]);
    assert!(
        stopped.code == 0 && stopped.err.contains("--from-token-file"),
        "{stopped:?}"
    );
    let stopped = at_green.run(&["migrate", "stop", &id, "--from-token-file", &blue_token]);
    assert!(stopped.code == 0 && stopped.err.is_empty(), "{stopped:?}");
    at_green.ok(&["migrate", "start", "--from", &from, "--app", "ledger", "--follow"]);
    at_green.ok(&["migrate", "switch", "--from", &from]);
    // The clusters carry out a revert between themselves.
    at_green.ok(&["migrate", "revert"]);
    assert!(at_blue.ok(&["audit"]).contains("revert by cluster"));
    // A cluster lists every foreign token that it has rejected.
    let refused = at_blue.ok(&["audit", "--refused", "--here"]);
    assert!(
        refused.contains("anonymous") && !refused.contains("belongs to cluster"),
        "{refused}"
    );

    at_blue.ok(&["migrate", "revert"]);
    let finalized = at_green.run(&["migrate", "finalize"]);
    assert!(
        finalized.code == 0 && !finalized.err.contains("warning"),
        "{finalized:?}"
    );
}

/// Returns the header in which an intermediary names its caller.
fn asker_header(name: &str) -> String {
    let principal = Requester {
        caller: Some(Caller::named(name)),
        from: String::new(),
    };
    principal.to_bytes().iter().map(|byte| format!("{byte:02x}")).collect()
}

/// Issues a certificate for a node that is not a member of any test cluster.
fn issue_node_certificate(certificates: &Certificates, name: &str, host: &str) {
    let now = real::environment().clock.wall_ms();
    let authority = Authority::open(&certificates.path("ca.crt"), &certificates.path("ca.key"), now).unwrap();
    let created = authority.node(name, &[host.to_owned()], 1).unwrap();
    certificates.file(&format!("{name}.crt"), &created.certificate);
    certificates.file(&format!("{name}.key"), &created.key);
}

#[tokio::test(flavor = "multi_thread")]
async fn forwarded_caller_never_becomes_anonymous() {
    let certificates = Certificates::new();
    let cluster = certificates.cluster(1, &[]).await;
    issue_node_certificate(&certificates, "by-host", "127.0.0.1");
    issue_node_certificate(&certificates, "stranger", "stranger.example");
    let relayed = HttpRequest::get("/v1/access").header("seachange-asker", asker_header("ada"));
    let forwarded = relayed.clone().header("seachange-forwarded", "1");
    let caller = async |environment: Environment, request: &HttpRequest| {
        let http = Http::new(environment, Options::new(cluster.addresses())).unwrap();
        let response = http.send_once(request).await.map_err(|error| error.code())?;
        Ok::<_, Code>(response.json::<Value>().unwrap()["you"].clone())
    };
    let node = |name| certificates.environment(Some(name));
    assert_eq!(caller(node("by-host"), &forwarded).await, Ok("ada".into()));
    assert_eq!(caller(node("by-host"), &relayed).await, Err(Code::Unauthenticated));
    for unverified in [node("stranger"), node("front"), node("ada"), real::environment()] {
        assert_eq!(caller(unverified, &forwarded).await, Err(Code::Unavailable));
    }
}

/// A gateway process that is killed on drop, so that it does not outlive a failed test.
struct Gateway(Option<RunningCommand>);

impl Drop for Gateway {
    fn drop(&mut self) {
        if let Some(process) = self.0.take() {
            process.kill();
        }
    }
}

/// Starts a gateway with the certificate `name`. Returns the process and its address.
fn start_gateway(certificates: &Certificates, name: &str, to: &str) -> (Gateway, String) {
    let (ca, own) = (certificates.text("ca.crt"), certificates.text(&format!("{name}.crt")));
    let arguments = [
        "gateway",
        "--to",
        to,
        "--http",
        "127.0.0.1:0",
        "--ca",
        &ca,
        "--certificate",
        &own,
    ];
    let mut gateway = CommandLine::at(to.to_owned()).follow(&arguments);
    let address = gateway.line().trim().rsplit(' ').next().unwrap().to_owned();
    (Gateway(Some(gateway)), address)
}

/// Returns the principal under which the cluster runs a request that a client with Ada's certificate sends to `address`.
async fn ada_at(certificates: &Certificates, address: &str, request: &HttpRequest) -> Result<Value, Code> {
    let http = Http::new(certificates.environment(Some("ada")), Options::new([address])).unwrap();
    let response = http.send_once(request).await.map_err(|error| error.code())?;
    Ok(response.json::<Value>().unwrap()["you"].clone())
}

#[tokio::test(flavor = "multi_thread")]
async fn gateway_without_vouch_cannot_relay_certificates() {
    let certificates = Certificates::new();
    let cluster = certificates.cluster(1, &[]).await;
    let admin = certificates.administrator(&cluster, 0, "admin");
    admin.ok(&["app", "install", &app("ledger-1").display().to_string()]);
    let (_gateway, at) = start_gateway(&certificates, "front", &cluster.addresses()[0]);
    let (ca, certificate) = (certificates.path("ca.crt"), certificates.path("ada.crt"));
    let ada = AuthenticatedCli::new(&cluster, &[("--ca", &ca), ("--certificate", &certificate)]);
    let (who, send) = (
        HttpRequest::get("/v1/access"),
        ["send", "ledger", "open", ADA, "--at", &at],
    );

    assert_eq!(ada_at(&certificates, &at, &who).await, Err(Code::Unauthenticated));
    ada.fails(&send, "may not vouch");
    assert_eq!(admin.ok(&["scan", "ledger", "accounts", "--json"]), "");
    // Tokens and anonymous requests do not depend on the gateway's role.
    let anonymous = AuthenticatedCli::new(&cluster, &[("--ca", &ca)]);
    for line in [&admin, &anonymous] {
        line.ok(&["app", "list", "--at", &at]);
    }

    admin.ok(&["role", "grant", "gateway", "front"]);
    assert_eq!(ada_at(&certificates, &at, &who).await, Ok("ada".into()));
    ada.ok(&send);

    // The gateway cannot check the role of a second relay in front of it.
    let relayed = who.header("seachange-asker", asker_header("alan"));
    assert_eq!(ada_at(&certificates, &at, &relayed).await, Err(Code::Unauthenticated));
}

#[tokio::test(flavor = "multi_thread")]
async fn gateway_on_member_host_is_no_follower() {
    let certificates = Certificates::new();
    let cluster = certificates.cluster(1, &[]).await;
    issue_node_certificate(&certificates, "by-host", "127.0.0.1");
    let (_gateway, at) = start_gateway(&certificates, "by-host", &cluster.addresses()[0]);
    let marked = HttpRequest::get("/v1/access").header("seachange-forwarded", "1");
    assert_eq!(ada_at(&certificates, &at, &marked).await, Err(Code::Unauthenticated));
}

#[tokio::test(flavor = "multi_thread")]
async fn predecessor_without_vouch_cannot_relay_certificates() {
    let certificates = Certificates::new();
    // The usual test certificate has the name of green's node, so green would treat blue as a member.
    issue_node_certificate(&certificates, "blue", "127.0.0.1");
    let (ca, own) = (certificates.text("ca.crt"), certificates.text("blue.crt"));
    let flags = ["--ca", &ca, "--certificate", &own];
    let blue = start_cluster(program(), 1, &flags, &certificates.environment(None)).await;
    let green = certificates.cluster(1, &[]).await;
    let at = |cluster| AuthenticatedCli::new(cluster, &[("--ca", ca.as_ref())]);
    for cluster in [&blue, &green] {
        at(cluster).ok(&["app", "install", &app("ledger-1").display().to_string()]);
    }
    let from = &blue.addresses()[0];
    at(&green).ok(&["migrate", "start", "--from", from, "--app", "ledger", "--follow"]);
    at(&green).ok(&["migrate", "switch", "--from", from]);
    let who = HttpRequest::get("/v1/access");
    assert_eq!(ada_at(&certificates, from, &who).await, Err(Code::Unauthenticated));
    let admin = certificates.administrator(&green, 0, "admin");
    admin.ok(&["role", "grant", "cluster", "group:nodes"]);
    assert_eq!(ada_at(&certificates, from, &who).await, Ok("ada".into()));
}

#[tokio::test(flavor = "multi_thread")]
async fn estimate_sends_only_the_sources_own_token() {
    let certificates = Certificates::new();
    let (blue, green) = (certificates.cluster(1, &[]).await, certificates.cluster(1, &[]).await);
    let at_blue = certificates.administrator(&blue, 0, "blue");
    let at_green = certificates.administrator(&green, 0, "green");
    at_blue.ok(&["app", "install", &app("ledger-1").display().to_string()]);
    at_blue.ok(&["access", "require"]);
    let (from, at) = (&blue.addresses()[0], &green.addresses()[0]);
    let estimate = ["migrate", "start", "--from", from, "--app", "ledger", "--estimate"];
    let elsewhere = [&estimate[..], &["--at", at]].concat();
    at_blue.ok(&estimate);
    at_blue.ok(&elsewhere);
    at_green.fails(&estimate, "--from-token-file");
    // The command can no longer find out whether the token is green's.
    at_green.ok(&["access", "require"]);
    at_blue.fails(&elsewhere, "--from-token-file");
    for admin in [&at_blue, &at_green] {
        let refused = admin.ok(&["audit", "--refused"]);
        assert!(!refused.contains("belongs to cluster"), "{refused}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn restore_keeps_tls_settings_unless_reset() {
    let (certificates, other) = (Certificates::new(), Certificates::new());
    let cluster = certificates.cluster(1, &[]).await;
    let admin = certificates.administrator(&cluster, 0, "admin");
    admin.ok(&["tls", "distrust", &other.text("ca.crt"), "--finalize"]);
    admin.ok(&["tls", "require"]);
    let backup = certificates.text("backup");
    admin.ok(&["backup", "--to", &backup]);
    let restore = |name: &str, flags: &[&str]| {
        let data = certificates.text(name);
        let provided = admin.run(&[&["restore", "--from", &backup, "--data", &data, "--json"], flags].concat());
        let warnings: Vec<String> =
            serde_json::from_value(json_of(&provided.out)["security_warnings"].clone()).unwrap();
        assert!(
            warnings.iter().all(|warning| provided.err.contains(warning)),
            "{provided:?}"
        );
        warnings
    };
    // Each restored node has a file with both authorities.
    let authorities = [&certificates, &other].map(|one| std::fs::read_to_string(one.path("ca.crt")).unwrap());
    let both = certificates
        .file("both.crt", &authorities.concat())
        .display()
        .to_string();
    let node = certificates.text("node.crt");
    let serve = |name| NodeProcess::start_with(&certificates.path(name), "a", &["--ca", &both, "--certificate", &node]);
    let fingerprint = &Certificate::all_in(&other.path("ca.crt")).unwrap()[0].fingerprint;

    assert_eq!(restore("kept", &["--keep-tokens"]), [""; 0]);
    let retained = serve("kept");
    let shown = admin.ok(&["tls", "show", "--json", "--at", retained.http()]);
    assert!(
        json_of(&shown)["only"] == true && !shown.contains(fingerprint),
        "{shown}"
    );
    let plaintext = CommandLine::at(retained.http().to_owned()).run(&["app", "list", "--timeout", "1"]);
    assert!(plaintext.code != 0 && plaintext.err.contains("TLS"), "{plaintext:?}");
    let repeated = admin.ok(&["tls", "require", "--finalize", "--json", "--at", retained.http()]);
    assert_eq!(json_of(&repeated)["unchanged"], true);
    // The old cluster's change was not finalized, and must not block the next one.
    admin.ok(&["tls", "allow-plaintext", "--finalize", "--at", retained.http()]);

    let warnings = restore("reset", &["--reset-tls"]);
    assert_eq!(warnings.len(), 3, "{warnings:?}");
    for (warning, expected) in warnings.iter().zip(["tls require", fingerprint, "access bootstrap"]) {
        assert!(warning.contains(expected), "{warning}");
    }
    let shown = serve("reset").run(&["tls", "show", "--json"]);
    assert!(
        json_of(&shown)["only"] == false && shown.contains(fingerprint),
        "{shown}"
    );
}
