//! Keys, tokens and payloads must not appear in any log, error or diagnostic output of a node.

use client::{Http, HttpRequest, Options};
use serde_json::json;

use crate::binary::CommandLine;
use crate::signed::{AuthenticatedCli, Certificates};

/// A marker string that is placed in a payload.
const PLANTED: &str = "planted-7f3a9c";

/// Sends a request that must fail, and returns the error message.
async fn refused(http: &Http, request: HttpRequest) -> String {
    http.send(&request).await.unwrap_err().to_string()
}

#[tokio::test(flavor = "multi_thread")]
async fn secrets_appear_in_no_output() {
    let certificates = Certificates::new();
    // Enable the most verbose logging of Seachange's own code, and trace every command.
    let log = "debug,node=trace,edge=trace,machine=trace,credentials=trace,store=trace,host=trace,rustls=trace";
    let verbose_flags = ["--log", log, "--slow-command-ms", "1", "--trace-one-in", "1"];
    let cluster = certificates.cluster(1, &verbose_flags).await;
    let admin = certificates.administrator(&cluster, 0, "admin");
    admin.ok(&["app", "install", &crate::binary::app("ledger-1").display().to_string()]);
    let token = admin.ok(&["token", "create", "bob", "--role", "client"]);
    admin.ok(&["access", "require"]);
    let (ca, file) = (certificates.path("ca.crt"), certificates.file("bob", &token));
    let bob = AuthenticatedCli::new(&cluster, &[("--ca", &ca), ("--token-file", &file)]);
    let payload = json!({"id": "a", "owner": PLANTED, "balance": 1}).to_string();
    bob.ok(&["send", "ledger", "open", &payload]);

    let mut outputs = Vec::new();
    let environment = certificates.environment(None);
    let http = Http::new(environment, Options::new(cluster.addresses())).unwrap();
    let with = |request: HttpRequest, token: &str| {
        let request = request.header("authorization", format!("Bearer {token}"));
        request.header("content-type", "application/json")
    };
    // Requests with a truncated token, an unknown token, an unknown target, and an invalid body.
    let cut = &token[..token.len() - 1];
    let open = "/v1/apps/ledger/commands/open";
    for request in [
        with(HttpRequest::post(open, payload.clone()), cut),
        with(HttpRequest::post(open, payload.clone()), PLANTED),
        with(
            HttpRequest::post("/v1/apps/ledger/commands/no-such", payload.clone()),
            &token,
        ),
        with(
            HttpRequest::post("/v1/apps/no-such/commands/open", payload.clone()),
            &token,
        ),
        with(HttpRequest::put("/v1/settings/scan-seconds", payload.clone()), &token),
        with(HttpRequest::post("/v1/tokens", payload), &token),
    ] {
        outputs.push(refused(&http, request).await);
    }
    for path in [
        "/metrics",
        "/v1/traces",
        "/v1/status",
        "/v1/access/refused",
        "/v1/tokens",
        "/v1/changes",
    ] {
        let request =
            HttpRequest::get(path).header("authorization", format!("Bearer {}", read(&certificates, "admin")));
        outputs.push(String::from_utf8_lossy(&http.send(&request).await.unwrap().body).into_owned());
    }
    outputs.push(admin.ok(&["audit", "--json"]));
    let wrong = CommandLine::of(&cluster).run(&["status", "--ca", &certificates.text("node.key")]);
    outputs.extend([wrong.out, wrong.err]);
    let node = &cluster.nodes()[0];
    outputs.push(std::fs::read_to_string(node.log_path()).unwrap());

    let owner = std::fs::read_to_string(node.data().join("owner.secret")).unwrap();
    let key = read(&certificates, "node.key");
    let secrets = [PLANTED, cut, owner.trim(), key.lines().nth(1).unwrap()];
    for text in outputs {
        for secret in secrets {
            let at = text.find(secret);
            let around = at.map(|at| &text[text.floor_char_boundary(at.saturating_sub(300))..at]);
            assert_eq!(around, None, "a secret follows this text");
        }
    }
}

fn read(certificates: &Certificates, name: &str) -> String {
    std::fs::read_to_string(certificates.path(name))
        .unwrap()
        .trim()
        .to_owned()
}
