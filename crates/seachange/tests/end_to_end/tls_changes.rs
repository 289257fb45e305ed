//! TLS changes that wait for a member or a client.

use client::wire::{HealthCode, Stage, TlsRequest};
use client::{Admin, Options};

use crate::binary::{CommandLine, assert_mentions};
use crate::signed::{AuthenticatedCli, Certificates};
use crate::wait::until;

#[tokio::test(flavor = "multi_thread")]
async fn change_proceeds_without_a_member() {
    let certificates = Certificates::new();
    let environment = certificates.environment(None);
    let mut cluster = certificates.cluster(3, &[]).await;
    let line = AuthenticatedCli::new(&cluster, &[("--ca", &certificates.path("ca.crt"))]);
    line.ok(&["tls", "require", "--finalize"]);
    cluster.kill(2).unwrap();
    let admin = Admin::new(environment.clone(), Options::new(&cluster.addresses()[..2])).unwrap();
    let request = TlsRequest {
        trust: Some(std::fs::read_to_string(Certificates::new().path("ca.crt")).unwrap()),
        finalize: true,
        ..TlsRequest::default()
    };
    let id = admin.plan_tls(&request).await.unwrap().change.to_string();
    assert_mentions(
        &line.ok(&["change", "show", &id]),
        &[&format!("proceed-without {id} c")],
    );
    // The switch must not depend on a readiness report that follows the exclusion.
    let blockers = || {
        line.json(&["change", "show", &id])["blockers"]
            .as_array()
            .unwrap()
            .len()
    };
    until(&environment, "one blocker", || blockers() == 1).await;
    line.ok(&["change", "proceed-without", &id, "c"]);
    let is_finalized = || line.json(&["change", "show", &id])["stage"] == Stage::Finalized.to_string();
    until(&environment, "the change to be finalized", is_finalized).await;
    let shown = line.ok(&["change", "show", &id]);
    assert!(!shown.contains("only TLS"), "this change did not require TLS: {shown}");
}

#[tokio::test(flavor = "multi_thread")]
async fn quiet_period_has_a_countdown() {
    let certificates = Certificates::new();
    let cluster = certificates.cluster(1, &[]).await;
    CommandLine::of(&cluster).ok(&["status"]);
    let line = AuthenticatedCli::new(&cluster, &[("--ca", &certificates.path("ca.crt"))]);
    let mut require = line.line.follow(&[&["tls", "require"][..], &line.flags()].concat());
    require.until_error("that minute ends in");
    require.kill();
    let admin = Admin::new(certificates.environment(None), Options::new(cluster.addresses())).unwrap();
    let report = admin.health().await.unwrap();
    let codes: Vec<HealthCode> = report.findings.iter().map(|it| it.code).collect();
    assert_eq!(codes, [HealthCode::ChangeWaiting, HealthCode::TlsQuietPeriod]);
    assert_mentions(
        &line.ok(&["status", "--check"]),
        &["127.0.0.1 uses plaintext", "that minute ends in"],
    );
    cluster.stop().await;
}
