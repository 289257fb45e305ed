//! Revocations and TLS settings in the two clusters of a migration.

use std::path::Path;

use client::wire::TlsRequest;
use client::{Admin, Options};
use seachange::demo::local_cluster::LocalCluster;
use serde_json::Value;

use crate::binary::{app, assert_mentions, program, start_cluster};
use crate::signed::{AuthenticatedCli, Certificates};
use crate::wait::until;

const BLUE: usize = 0;
const GREEN: usize = 1;
const NAMES: [&str; 2] = ["blue", "green"];

/// Two clusters that require credentials. Green follows blue, and ada administers both.
struct Migration {
    certificates: Certificates,
    clusters: Vec<LocalCluster>,
}

impl Migration {
    async fn start(programs: [&Path; 2]) -> Migration {
        let certificates = Certificates::new();
        let mut clusters = Vec::new();
        for (name, program) in NAMES.into_iter().zip(programs) {
            // With a shared certificate, each cluster would trust the other's node like a member.
            certificates.make(&["create-node", name, "--host", "127.0.0.1"]);
            let [ca, own] = ["ca", name].map(|name| certificates.text(&format!("{name}.crt")));
            let flags = ["--ca", &ca, "--certificate", &own];
            let cluster = start_cluster(program, 1, &flags, &certificates.environment(None)).await;
            let admin = certificates.administrator(&cluster, 0, name);
            admin.ok(&["app", "install", &app("counter-wat").display().to_string()]);
            admin.ok(&["role", "grant", "cluster", "group:nodes"]);
            admin.ok(&["role", "grant", "reader", "group:guests"]);
            admin.ok(&["role", "grant", "admin", "ada"]);
            admin.ok(&["access", "require"]);
            clusters.push(cluster);
        }
        certificates.make(&["create-client", "guest", "--group", "guests"]);
        let both = Migration { certificates, clusters };
        both.ada(GREEN).ok(&[
            "migrate",
            "start",
            "--from",
            both.address(BLUE),
            "--app",
            "counter",
            "--follow",
        ]);
        both
    }

    fn address(&self, side: usize) -> &str {
        self.clusters[side].nodes()[0].http()
    }

    /// Returns a CLI that authenticates with a certificate's file or a token's file.
    fn cli(&self, side: usize, file: &str) -> AuthenticatedCli {
        let [ca, file] = ["ca.crt", file].map(|name| self.certificates.path(name));
        let flag = file.extension().map_or("--token-file", |_| "--certificate");
        AuthenticatedCli::new(&self.clusters[side], &[("--ca", &ca), (flag, &file)])
    }

    fn ada(&self, side: usize) -> AuthenticatedCli {
        self.cli(side, "ada.crt")
    }

    fn switch(&self) {
        self.ada(GREEN).ok(&["migrate", "switch", "--from", self.address(BLUE)]);
    }

    /// Creates a token in blue, stores it in a file that is named after its id, and returns the id.
    fn token(&self) -> String {
        let created = self.ada(BLUE).json(&["token", "create", "--role", "reader"]);
        let id = created["id"].as_str().unwrap();
        self.certificates.file(id, created["token"].as_str().unwrap());
        id.to_owned()
    }

    fn accepts(&self, side: usize, token: &str) -> bool {
        let result = self.cli(side, token).run(&["settings", "list"]);
        assert!(result.code == 0 || result.err.contains("unauthenticated"), "{result:?}");
        result.code == 0
    }

    fn revocations(&self) -> [usize; 2] {
        [BLUE, GREEN].map(|side| {
            self.ada(side).json(&["tls", "revoked"])["revocations"]
                .as_array()
                .unwrap()
                .len()
        })
    }

    /// Revokes and reinstates a certificate, and checks both clusters after each step.
    #[track_caller]
    fn check_certificate(&self, admin: &AuthenticatedCli) {
        let revoked = admin.json(&["tls", "revoke", &self.certificates.text("guest.crt")]);
        assert_eq!(
            (applied(&revoked), self.revocations()),
            (vec![true; 2], [1, 1]),
            "{revoked}"
        );
        let reinstated = admin.json(&["tls", "reinstate", revoked["fingerprint"].as_str().unwrap()]);
        assert_eq!(
            (applied(&reinstated), self.revocations()),
            (vec![true; 2], [0, 0]),
            "{reinstated}"
        );
    }

    #[track_caller]
    fn check_token(&self, admin: &AuthenticatedCli, token: &str) {
        assert!(self.accepts(BLUE, token) && self.accepts(GREEN, token));
        let revoked = admin.json(&["token", "revoke", token]);
        assert_eq!(applied(&revoked), [true; 2], "{revoked}");
        assert!(!self.accepts(BLUE, token) && !self.accepts(GREEN, token));
    }

    /// Runs a command that must succeed with a warning that names the cluster `side`.
    #[track_caller]
    fn check_warning(&self, admin: &AuthenticatedCli, arguments: &[&str], side: usize) {
        let result = admin.run(arguments);
        assert_eq!(result.code, 0, "{result:?}");
        assert_mentions(&result.err, &["warning", self.address(side)]);
    }
}

fn applied(response: &Value) -> Vec<bool> {
    let clusters = response["clusters"].as_array().into_iter().flatten();
    clusters.map(|cluster| cluster["applied"] == true).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn revocation_reaches_both_clusters_in_every_phase() {
    let both = Migration::start([program(); 2]).await;
    let mut tokens = Vec::from_iter((0..6).map(|_| both.token()));
    for side in [BLUE, GREEN] {
        both.check_certificate(&both.ada(side));
    }
    let mut check = |credential| {
        for side in [BLUE, GREEN] {
            both.check_certificate(&both.cli(side, credential));
            both.check_token(&both.cli(side, credential), &tokens.pop().unwrap());
        }
    };
    both.switch();
    check("blue");
    both.ada(GREEN).ok(&["migrate", "revert"]);
    check("blue");
    both.ada(BLUE).ok(&["migrate", "finalize"]);
    check("ada.crt");
}

#[tokio::test(flavor = "multi_thread")]
async fn cluster_that_still_accepts_is_named() {
    let mut both = Migration::start([program(); 2]).await;
    let [first, second, third] = [(); 3].map(|()| both.token());
    let guest = both.certificates.text("guest.crt");
    both.ada(GREEN).fails(&["token", "revoke", &first], both.address(BLUE));
    both.check_warning(&both.cli(BLUE, "blue"), &["tls", "revoke", &guest], GREEN);
    assert_eq!(both.revocations(), [1, 0]);
    both.switch();

    both.check_warning(&both.cli(GREEN, "green"), &["token", "revoke", &first], BLUE);
    assert!(both.accepts(BLUE, &first));
    for side in [BLUE, GREEN] {
        // A cluster lists every foreign token that it has received.
        let refused = both.ada(side).ok(&["audit", "--refused", "--here"]);
        assert!(!refused.contains("belongs to cluster"), "{refused}");
    }
    both.ada(GREEN).ok(&["token", "revoke", &first]);
    assert!(!both.accepts(BLUE, &first));
    both.ada(BLUE).fails(&["token", "revoke", &first], "unknown_token");

    both.check_warning(&both.ada(BLUE), &["token", "revoke", &second, "--here"], GREEN);
    assert!(both.accepts(GREEN, &second));

    both.clusters[GREEN].kill(0).unwrap();
    both.ada(BLUE)
        .fails(&["token", "revoke", &third, "--timeout", "60"], both.address(GREEN));
    assert!(!both.accepts(BLUE, &third));
    both.clusters[GREEN].restart(0).await.unwrap();
    both.clusters[BLUE].kill(0).unwrap();
    both.check_warning(&both.ada(GREEN), &["token", "revoke", &third], BLUE);
    assert!(!both.accepts(GREEN, &third));
}

#[tokio::test(flavor = "multi_thread")]
async fn tls_settings_and_members_are_local() {
    let both = Migration::start([program(); 2]).await;
    both.switch();
    let blue = both.ada(BLUE);
    assert_eq!(blue.json(&["tls", "show"])["certificate"]["name"], "blue");
    assert_eq!(blue.json(&["tls", "allow-plaintext"])["unchanged"], true);
    let other = Certificates::new();
    both.check_warning(&blue, &["tls", "trust", &other.text("ca.crt"), "--finalize"], GREEN);
    let environment = environment::real::environment();
    let authorities = |side| {
        both.ada(side).json(&["tls", "show"])["authorities"]
            .as_array()
            .unwrap()
            .len()
    };
    until(&environment, "the new authority", || authorities(BLUE) == 2).await;
    assert_eq!(authorities(GREEN), 1);

    both.certificates.make(&["create-node", "spare", "--host", "127.0.0.1"]);
    let [ca, own] = ["ca.crt", "spare.crt"].map(|name| both.certificates.text(name));
    let peer = both.clusters[BLUE].nodes()[0].peer();
    let flags = ["--learner", "--join", peer, "--ca", &ca, "--certificate", &own];
    let _spare = crate::served::NodeProcess::start_with(&both.certificates.path("data"), "spare", &flags);
    until(&environment, "the learner's certificate", || {
        blue.json(&["admission", "show"])["members"][1].is_object()
    })
    .await;
    blue.ok(&["members", "remove", "spare"]);
    blue.ok(&["tls", "revoke", "--member", "spare"]);
    assert_eq!(both.revocations(), [1, 1]);
    // The key is the same, so this adds no revocation.
    blue.ok(&["tls", "revoke", &own]);
    assert_eq!(both.revocations(), [1, 1]);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow, requires release 0.3.0"]
async fn revocation_reaches_a_released_cluster() {
    let old = crate::releases::V0_3_0.program();
    let both = Migration::start([&old, program()]).await;
    let [first, second, third, fourth] = [(); 4].map(|()| both.token());
    both.check_certificate(&both.ada(GREEN));
    let switched = both
        .ada(GREEN)
        .run(&["migrate", "switch", "--from", both.address(BLUE)]);
    assert_eq!(switched.code, 0, "{switched:?}");
    assert_mentions(&switched.err, &["tls revoked"]);
    for (side, token) in [(BLUE, first), (GREEN, second)] {
        both.check_certificate(&both.ada(side));
        both.check_token(&both.ada(side), &token);
    }
    both.ada(GREEN).ok(&["migrate", "revert"]);
    both.check_certificate(&both.ada(GREEN));
    both.check_token(&both.ada(GREEN), &third);
    both.check_warning(&both.ada(BLUE), &["token", "revoke", &fourth], GREEN);
    assert_eq!(both.ada(BLUE).json(&["tls", "allow-plaintext"])["unchanged"], true);
}

#[tokio::test(flavor = "multi_thread")]
async fn released_client_finds_its_tls_change() {
    let both = Migration::start([program(); 2]).await;
    both.switch();
    let environment = both.certificates.environment(Some("ada"));
    let admin = Admin::new(environment, Options::new([both.address(BLUE)])).unwrap();
    let request = TlsRequest {
        trust: Some(std::fs::read_to_string(Certificates::new().path("ca.crt")).unwrap()),
        ..TlsRequest::default()
    };
    let id = admin.plan_tls(&request).await.unwrap().change;
    let changes = admin.all_changes().await.unwrap().changes;
    assert!(changes.iter().any(|change| change.id == id), "{changes:?}");
    assert_eq!(admin.tls().await.unwrap().certificate.unwrap().name, "green");
}

#[tokio::test(flavor = "multi_thread")]
async fn cutover_and_revert_copy_missed_revocations() {
    let both = Migration::start([program(); 2]).await;
    both.certificates
        .make(&["create-client", "visitor", "--group", "guests"]);
    let accepts = |side, file| both.cli(side, file).run(&["settings", "list", "--timeout", "5"]).code == 0;
    let switch = ["migrate", "switch", "--from", both.address(BLUE)];
    for (from, to, file, command) in [
        (BLUE, GREEN, "guest.crt", &switch[..]),
        (GREEN, BLUE, "visitor.crt", &["migrate", "revert"]),
    ] {
        both.ada(from)
            .ok(&["tls", "revoke", &both.certificates.text(file), "--here"]);
        assert!(accepts(to, file));
        both.ada(GREEN).ok(command);
        assert!(!accepts(to, file), "{command:?}");
    }
    assert_eq!(both.revocations(), [2, 2]);
}
