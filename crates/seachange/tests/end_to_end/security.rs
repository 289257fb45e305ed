//! Certificates, tokens and roles, as users work with them.

use client::{Client, Http, HttpRequest, Options};
use environment::real;
use machine::log::codec::Codec;
use machine::{Caller, Requester};

use crate::binary::{CommandLine, CommandOutput, cluster, program, run};
use crate::load::Load;
use crate::served::NodeProcess;
use crate::signed::{AuthenticatedCli, Certificates};
use crate::wait::{poll, until};

const ADA: &str = r#"{"id":"ada","owner":"Ada","balance":100}"#;

#[tokio::test(flavor = "multi_thread")]
async fn grants_are_enforced_and_audited() {
    let certificates = Certificates::new();
    let mut cluster = certificates.cluster(3, &[]).await;
    let ca = certificates.path("ca.crt");
    let anonymous = AuthenticatedCli::new(&cluster, &[("--ca", &ca)]);
    // Any user who can read a member's data directory can create the first administrator.
    let admin = certificates.administrator(&cluster, 0, "admin");
    let data = cluster.nodes()[0].data().display().to_string();
    let at = cluster.nodes()[0].http().to_owned();
    anonymous.fails(
        &["access", "bootstrap", "--data", data.as_str(), "--at", at.as_str()],
        "seachange access recover",
    );
    admin.ok(&["app", "install", &crate::binary::app("ledger-1").display().to_string()]);
    admin.ok(&[
        "role",
        "set",
        "clerk",
        "--grant",
        "send ledger open",
        "--grant",
        "read ledger",
    ]);
    admin.ok(&["role", "grant", "clerk", "group:ops"]);
    anonymous.ok(&["status"]);
    assert!(admin.ok(&["access", "require", "--dry-run"]).contains("anonymous"));
    admin.ok(&["access", "require"]);

    anonymous.fails(&["status"], "unauthenticated");
    anonymous.fails(&["send", "ledger", "open", ADA], "unauthenticated");
    let ada = AuthenticatedCli::new(
        &cluster,
        &[("--ca", &ca), ("--certificate", &certificates.path("ada.crt"))],
    );
    ada.ok(&["send", "ledger", "open", ADA]);
    assert!(ada.ok(&["get", "ledger", "accounts", "ada"]).contains("Ada"));
    ada.fails(&["send", "ledger", "transfer", "{}"], "permission_denied");
    ada.fails(&["settings", "set", "scan-seconds", "60"], "permission_denied");
    let check = admin.json(&["role", "check", "ada", "send", "ledger", "open", "--group", "ops"]);
    assert!(check["allowed"] == true && check["role"] == "clerk", "{check}");

    let token = admin.ok(&["token", "create", "bob", "--role", "client", "--expires", "1d"]);
    let bob = AuthenticatedCli::new(
        &cluster,
        &[("--ca", &ca), ("--token-file", &certificates.file("bob", &token))],
    );
    bob.ok(&["scan", "ledger", "accounts"]);
    let tokens: serde_json::Value = serde_json::from_str(&admin.ok(&["token", "list", "--json"])).unwrap();
    let id = tokens["tokens"][1]["id"].as_str().unwrap();
    // The next leader accepts the same credentials.
    cluster.kill(0).unwrap();
    bob.ok(&["send", "ledger", "open", &ADA.replace("ada", "bob")]);
    cluster.restart(0).await.unwrap();
    let mut followed = bob
        .line
        .follow(&[&["watch", "ledger", "accounts"][..], &bob.flags()].concat());
    followed.until("Ada");
    admin.ok(&["token", "revoke", id]);
    bob.fails(&["scan", "ledger", "accounts"], "unauthenticated");
    let ended = followed.ended();
    assert!(ended.code != 0 && ended.err.contains("unauthenticated"), "{ended:?}");
    let audit = admin.ok(&["audit"]);
    for expected in [
        "owner from 127.0.0.1",
        "grant clerk to group:ops",
        "for bob, grant client",
        "ada from",
        "scan-seconds 60  refused",
    ] {
        assert!(audit.contains(expected), "{expected}: {audit}");
    }
    ada.fails(&["audit"], "permission_denied");
    // The token must not appear in any node's log.
    for node in cluster.nodes() {
        let log = std::fs::read_to_string(node.log_path()).unwrap();
        assert!(!log.contains(token.rsplit('-').next().unwrap()), "{log}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn missing_grants_are_listed_and_rejected_before_log() {
    let certificates = Certificates::new();
    let cluster = certificates.cluster(1, &[]).await;
    let admin = certificates.administrator(&cluster, 0, "admin");
    admin.ok(&["app", "install", &crate::binary::app("ledger-1").display().to_string()]);
    admin.ok(&["role", "set", "clerk", "--grant", "send ledger open"]);
    admin.ok(&["role", "grant", "clerk", "ada"]);
    let ada = Client::connect(certificates.environment(Some("ada")), Options::new(cluster.addresses())).unwrap();
    let send = |command| ada.submit("ledger", command, 1, ADA);
    send("transfer").await.unwrap();
    let http = Http::new(certificates.environment(Some("ada")), Options::new(cluster.addresses())).unwrap();
    let batch = HttpRequest::post("/v1/apps/ledger/commands", r#"{"command":"close","payload":{}}"#);
    http.send(&batch.header("content-type", "application/x-ndjson"))
        .await
        .unwrap();
    let (ca, own) = (certificates.path("ca.crt"), certificates.path("ada.crt"));
    AuthenticatedCli::new(&cluster, &[("--ca", &ca), ("--certificate", &own)]).ok(&[
        "settings",
        "set",
        "scan-seconds",
        "60",
    ]);
    let foreseen = admin.ok(&["access", "require", "--dry-run"]);
    for missing in ["send ledger transfer", "send ledger close", "operate"] {
        assert!(foreseen.contains(missing), "{missing}: {foreseen}");
    }
    admin.ok(&["access", "require"]);
    let results = futures::future::join_all(["transfer", "open", "transfer", "transfer", "open"].map(send)).await;
    // A command that reached the log has a reply, whatever its outcome.
    let reached = results.into_iter().map(|response| match response {
        Err(client::Error::Problem(problem)) if problem.code == client::wire::Code::PermissionDenied => false,
        other => other.unwrap().index > 0,
    });
    assert_eq!(reached.collect::<Vec<_>>(), [false, true, false, false, true]);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn replay_copies_over_https() {
    let certificates = Certificates::new();
    let cluster = certificates.cluster(1, &[]).await;
    let url = format!("https://{}/", cluster.addresses()[0]);
    let replay = ["replay", "--from", &url];
    // The node still accepts plaintext, but an https URL must never fall back to it.
    assert!(CommandLine::of(&cluster).fails(2, &replay).contains("--ca"));
    let line = AuthenticatedCli::new(&cluster, &[("--ca", &certificates.path("ca.crt"))]);
    line.ok(&["tls", "require", "--finalize"]);
    line.ok(&replay);
    cluster.stop().await;
}

/// Waits until a command fails for `reason`. A node enforces TLS settings shortly after it has applied them.
async fn await_rejection(command: impl Fn() -> CommandOutput, reason: &str) {
    poll(&real::environment(), async || {
        let result = command();
        let is_rejected = result.code != 0 && result.err.contains(reason);
        is_rejected.then_some(()).ok_or_else(|| format!("{result:?}"))
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn tls_is_required_and_ca_rotated_under_load() {
    let certificates = Certificates::new();
    let cluster = certificates.cluster(3, &[]).await;
    let ca = certificates.path("ca.crt");
    let line = AuthenticatedCli::new(&cluster, &[("--ca", &ca)]);
    assert_eq!(
        line.ok(&["tls", "require", "--dry-run", "--json"]),
        "[]",
        "there are no blockers"
    );
    assert!(line.ok(&["tls", "require", "--finalize"]).contains("only TLS"));
    let plain = CommandLine::of(&cluster);
    await_rejection(|| plain.run(&["status"]), "TLS").await;

    let other = Certificates::new();
    let eve = AuthenticatedCli::new(&cluster, &[("--ca", &ca), ("--certificate", &other.path("ada.crt"))]);
    eve.fails(
        &["status", "--timeout", "6"],
        "it does not trust the certificate authority",
    );
    let https = format!("https://{}", cluster.addresses()[0]);
    assert!(plain.fails(2, &["status", "--at", &https]).contains("--ca"));
    line.ok(&["status", "--at", &https]);
    line.ok(&["tls", "trust", &other.text("ca.crt"), "--finalize"]);
    until(&real::environment(), "the new CA", || eve.run(&["status"]).code == 0).await;
    // The nodes' own certificates are issued by the first CA.
    let texts = [&certificates, &other].map(|of| std::fs::read_to_string(of.path("ca.crt")).unwrap());
    std::fs::write(certificates.path("both.crt"), texts.concat()).unwrap();
    let (old, both) = (certificates.text("ca.crt"), certificates.text("both.crt"));
    line.ok(&["app", "install", &crate::binary::app("ledger-1").display().to_string()]);
    let load = Load::start(&cluster, certificates.trusting("both.crt", None), "during");
    load.wait_for_progress().await;
    let distrust = line.line.follow(&["tls", "distrust", &old, "--ca", &both]);
    for file in ["node.crt", "node.key"] {
        std::fs::copy(other.path(file), certificates.path(file)).unwrap();
    }
    let ended = distrust.ended();
    assert_eq!(ended.code, 0, "{ended:?}");
    let new = AuthenticatedCli::new(&cluster, &[("--ca", &other.path("ca.crt"))]);
    load.wait_for_progress().await;
    let sent = load.end().await;
    assert_eq!(
        new.ok(&["scan", "ledger", "accounts", "--all"]).lines().count() as u64,
        sent
    );
    let ada = AuthenticatedCli::new(
        &cluster,
        &[
            ("--ca", &other.path("ca.crt")),
            ("--certificate", &certificates.path("ada.crt")),
        ],
    );
    // Every node must accept the new CA.
    for node in cluster.nodes() {
        new.ok(&["scan", "ledger", "accounts", "--at", node.http()]);
    }
    let reason = "it does not trust the certificate authority";
    await_rejection(|| ada.run(&["status", "--timeout", "6"]), reason).await;
    let audit = new.ok(&["audit"]);
    for expected in ["refuse plaintext", " trust ", " distrust "] {
        assert!(audit.contains(expected), "{expected}: {audit}");
    }
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn certificates_are_rolled_out_without_failed_requests() {
    let (mut cluster, environment) = cluster(3).await;
    CommandLine::of(&cluster).install("ledger-1");
    let certificates = Certificates::new();
    let plain = Load::start(&cluster, environment, "plain");
    for number in 0..3 {
        cluster.stop_node(number).await.unwrap();
        cluster.add_flags(number, certificates.flags());
        cluster.restart(number).await.unwrap();
        plain.wait_for_progress().await;
    }
    // TLS and plaintext clients are served at the same time.
    let secure = Load::start(&cluster, certificates.environment(Some("ada")), "secure");
    let line = AuthenticatedCli::new(&cluster, &[("--ca", &certificates.path("ca.crt"))]);
    line.fails(&["tls", "require", "--dry-run"], "127.0.0.1 uses plaintext");
    let sent = plain.end().await + secure.end().await;
    let rows = line.ok(&["scan", "ledger", "accounts", "--all"]);
    assert_eq!(rows.lines().count() as u64, sent);
}

#[tokio::test(flavor = "multi_thread")]
async fn jwt_contexts_and_access_recovery_work() {
    let certificates = Certificates::new();
    let key = rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
    let keys = certificates
        .file("provider.pem", &key.public_key_pem())
        .display()
        .to_string();
    let issuer = ["--jwt-issuer", "https://id.example", "--jwt-audience", "seachange"];
    let cluster = certificates
        .cluster(3, &[&["--jwt-keys", &keys], &issuer[..]].concat())
        .await;
    let admin = certificates.administrator(&cluster, 0, "admin");
    admin.ok(&["role", "grant", "reader", "group:audit"]);
    admin.ok(&["access", "require"]);
    let expires = real::environment().clock.wall_ms() / 1000 + 600;
    let claims = serde_json::json!({
        "iss": "https://id.example", "aud": "seachange", "sub": "eve@id.example", "groups": ["audit"], "exp": expires
    });
    let signs = jsonwebtoken::EncodingKey::from_ec_pem(key.serialize_pem().as_bytes()).unwrap();
    let head = jsonwebtoken::Header::new(jsonwebtoken::Algorithm::ES256);
    let jwt = jsonwebtoken::encode(&head, &claims, &signs).unwrap();
    let (ca, token) = (certificates.path("ca.crt"), certificates.file("jwt", &jwt));
    let eve = AuthenticatedCli::new(&cluster, &[("--ca", &ca), ("--token-file", &token)]);
    let access = eve.json(&["access", "show"]);
    assert_eq!(access["you"], "eve@id.example");
    assert_eq!(access["groups"], serde_json::json!(["audit"]));
    eve.fails(&["settings", "set", "scan-seconds", "60"], "permission_denied");

    let home = tempfile::tempdir().unwrap();
    let line = |arguments: &[&str]| {
        let mut command = std::process::Command::new(program());
        run(command
            .args(arguments)
            .env("XDG_CONFIG_HOME", home.path())
            .env_remove("SEACHANGE_AT"))
    };
    let (at, ca, token) = (
        cluster.addresses().join(","),
        ca.display().to_string(),
        token.display().to_string(),
    );
    let add = [
        "context",
        "add",
        "sea",
        "--at",
        &at,
        "--ca",
        &ca,
        "--token-file",
        &token,
    ];
    assert_eq!(line(&add).code, 0);
    assert!(
        line(&["access", "show", "--context", "sea"])
            .out
            .contains("eve@id.example")
    );
    assert_eq!(line(&["context", "use", "sea"]).code, 0);
    assert!(line(&["access", "show"]).out.contains("eve@id.example"));
    // The context's token is not sent to an explicitly given address.
    let elsewhere = line(&["access", "show", "--at", &cluster.addresses()[0]]);
    assert!(elsewhere.err.contains("unauthenticated"), "{elsewhere:?}");
    assert_eq!(line(&["status", "--context", "no-such"]).code, 2);

    let anonymous = AuthenticatedCli::new(&cluster, &[("--ca", ca.as_ref())]);
    let recovers = |node: usize| {
        let node = &cluster.nodes()[node];
        let data = node.data().display().to_string();
        let recovery = anonymous.json(&["access", "recover", "--data", &data, "--at", node.http()]);
        assert_eq!(recovery["needed"], 2, "{recovery}");
        (recovery["said"].as_u64(), recovery["recovered"].as_bool())
    };
    assert_eq!(recovers(0), (Some(1), Some(false)));
    assert_eq!(recovers(2), (Some(2), Some(true)));
    let next = certificates.administrator(&cluster, 1, "next");
    next.ok(&["token", "list"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn credentials_work_across_takeover_and_gateway() {
    let certificates = Certificates::new();
    let (blue, green) = (certificates.cluster(1, &[]).await, certificates.cluster(1, &[]).await);
    let (source, target) = (
        certificates.administrator(&blue, 0, "blue"),
        certificates.administrator(&green, 0, "green"),
    );
    for admin in [&source, &target] {
        admin.ok(&["app", "install", &crate::binary::app("ledger-1").display().to_string()]);
        admin.ok(&["role", "grant", "cluster", "group:nodes"]);
        admin.ok(&["access", "require"]);
    }
    source.ok(&["role", "grant", "client", "group:ops"]);
    source.ok(&["role", "grant", "gateway", "front"]);
    source.ok(&["send", "ledger", "open", ADA]);
    let token = certificates.file("bob", &source.ok(&["token", "create", "bob", "--role", "reader"]));
    let (ca, certificate) = (certificates.path("ca.crt"), certificates.path("ada.crt"));
    let bob = |cluster| AuthenticatedCli::new(cluster, &[("--ca", &ca), ("--token-file", &token)]);
    let ada = |cluster| AuthenticatedCli::new(cluster, &[("--ca", &ca), ("--certificate", &certificate)]);
    let read = ["get", "ledger", "accounts", "ada"];
    bob(&green).fails(&read, "unauthenticated");

    let from = blue.addresses().join(",");
    target.ok(&["migrate", "start", "--from", &from, "--app", "ledger", "--follow"]);
    target.ok(&["migrate", "switch", "--from", &from]);
    // A client of the old cluster is authenticated by the new one, and has the same permissions as before.
    for (cluster, id) in [(&blue, "old"), (&green, "new")] {
        assert!(bob(cluster).ok(&read).contains("Ada"));
        bob(cluster).fails(&["send", "ledger", "open", ADA], "permission_denied");
        ada(cluster).ok(&["send", "ledger", "open", &ADA.replace("ada", id)]);
        assert!(ada(cluster).ok(&read).contains("Ada"));
        AuthenticatedCli::new(cluster, &[("--ca", &ca)]).fails(&read, "unauthenticated");
    }
    let (ca, own) = (certificates.text("ca.crt"), certificates.text("front.crt"));
    let gateway = [
        "gateway",
        "--to",
        &from,
        "--http",
        "127.0.0.1:0",
        "--ca",
        &ca,
        "--certificate",
        &own,
    ];
    let mut gateway = target.line.follow(&gateway);
    let at = gateway.line().trim().rsplit(' ').next().unwrap().to_owned();
    assert!(ada(&blue).ok(&[&read[..], &["--at", &at]].concat()).contains("Ada"));
    bob(&blue).fails(&["send", "ledger", "open", ADA, "--at", &at], "permission_denied");
    AuthenticatedCli::new(&blue, &[("--ca", ca.as_ref())])
        .fails(&[&read[..], &["--at", &at]].concat(), "unauthenticated");
    // A client cannot impersonate another principal, or the gateway, by merely claiming to be it.
    let claims = Requester {
        caller: Some(Caller::named("blue")),
        from: String::new(),
    };
    let claims: String = claims.to_bytes().iter().map(|byte| format!("{byte:02x}")).collect();
    let poses = certificates.file("poses", &format!("for:{claims}"));
    let poses = AuthenticatedCli::new(&blue, &[("--ca", ca.as_ref()), ("--token-file", &poses)]);
    poses.fails(&["send", "ledger", "open", ADA, "--at", &at], "unauthenticated");
    let http = Http::new(certificates.environment(None), Options::new([at])).unwrap();
    for header in [claims.as_str(), "0", ""] {
        let request = HttpRequest::get("/v1/apps/ledger/tables/accounts/rows").header("seachange-asker", header);
        let refused = http.send(&request).await.unwrap_err();
        assert!(refused.to_string().contains("unauthenticated"), "{header:?}: {refused}");
    }
    gateway.kill();

    let tokens: serde_json::Value = serde_json::from_str(&target.ok(&["token", "list", "--json"])).unwrap();
    let bobs = tokens["tokens"]
        .as_array()
        .unwrap()
        .iter()
        .find(|token| token["principal"] == "bob");
    target.ok(&["token", "revoke", bobs.unwrap()["id"].as_str().unwrap()]);
    // Only blue's administrator is known to both clusters.
    let blues = certificates.path("blue");
    AuthenticatedCli::new(
        &green,
        &[("--ca", &certificates.path("ca.crt")), ("--token-file", &blues)],
    )
    .ok(&["migrate", "revert"]);
    bob(&blue).fails(&read, "unauthenticated");
    assert!(ada(&blue).ok(&read).contains("Ada"));
}

#[tokio::test(flavor = "multi_thread")]
async fn restored_secured_node_drops_tokens() {
    let certificates = Certificates::new();
    let mut cluster = certificates.cluster(1, &[]).await;
    let admin = certificates.administrator(&cluster, 0, "admin");
    admin.ok(&["app", "install", &crate::binary::app("ledger-1").display().to_string()]);
    admin.ok(&["send", "ledger", "open", ADA]);
    admin.ok(&["access", "require"]);
    admin.ok(&["tls", "require", "--finalize"]);
    cluster.kill(0).unwrap();
    let (from, data) = (
        cluster.nodes()[0].data().display().to_string(),
        certificates.text("restored"),
    );
    admin.line.ok(&["restore", "--from", &from, "--data", &data]);
    let restored = NodeProcess::start(data.as_ref(), "restored", None);
    let line = CommandLine::at(restored.http().to_owned());
    let read = |token| {
        line.run(&[
            "get",
            "ledger",
            "accounts",
            "ada",
            "--token-file",
            &certificates.text(token),
        ])
    };
    assert!(read("admin").err.contains("unauthenticated"));
    certificates.file("next", &line.ok(&["access", "bootstrap", "--data", &data]));
    assert!(read("next").out.contains("Ada"));
}
