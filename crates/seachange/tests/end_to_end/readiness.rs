//! `/readyz`, `status` and `doctor` during and after a cutover between two clusters.

use std::time::Duration;

use client::Admin;
use client::wire::{HandoverRequest, HandoverStepName, Health};
use environment::{Environment, timeout};
use seachange::cli::connection::{admin_at, health_of};
use seachange::demo::local_cluster::LocalCluster;

use crate::binary::{CommandLine, cluster};
use crate::wait::{poll, wait_until};

/// The remedy for clusters that forward to each other, which names neither of them.
const SWITCH_EITHER: &str = "`seachange migrate switch --from OTHER` at the cluster";

async fn health(cluster: &LocalCluster, environment: &Environment) -> Health {
    health_of(cluster.nodes()[0].http(), environment).await.unwrap()
}

/// Waits until `/readyz` fails with a reason that contains `text`, then checks that `status` reports it.
async fn await_unready(cluster: &LocalCluster, environment: &Environment, text: &str) {
    poll(environment, async || match health(cluster, environment).await.reason {
        Some(reason) if reason.contains(text) => Ok(()),
        other => Err(format!("the reason is {other:?}")),
    })
    .await;
    let status = CommandLine::of(cluster).fails(1, &["status", "--check"]);
    assert_eq!(status.matches(text).count(), 1, "{status}");
}

/// Makes `from` hand over to `to` without a takeover at `to`. Checks that `from` is ready while it holds requests.
async fn hand_over(from: &LocalCluster, to: &LocalCluster, environment: &Environment) {
    let admin = |cluster: &LocalCluster| -> Admin { admin_at(&cluster.addresses(), environment).unwrap() };
    let mut request = HandoverRequest {
        cluster: admin(from).status().await.unwrap().cluster,
        to: admin(to).status().await.unwrap().cluster,
        change: 1,
        step: HandoverStepName::Fence,
        fence: None,
        addresses: to.addresses(),
        hold_ms: Some(machine::limits::FENCE_MS_MAX),
    };
    request.fence = Some(admin(from).hand_over(&request).await.unwrap().index);
    assert_eq!(health(from, environment).await.reason, None);
    request.step = HandoverStepName::Commit;
    admin(from).hand_over(&request).await.unwrap();
}

/// Returns a cluster, and a second one that follows it.
async fn migrating_pair() -> (LocalCluster, LocalCluster, Environment) {
    let ((blue, environment), (green, _)) = futures::join!(cluster(1), cluster(1));
    for cluster in [&blue, &green] {
        CommandLine::of(cluster).install("ledger-1");
    }
    let from = blue.nodes()[0].http();
    CommandLine::of(&green).ok(&["migrate", "start", "--from", from, "--app", "ledger", "--follow"]);
    (blue, green, environment)
}

#[tokio::test(flavor = "multi_thread")]
async fn clusters_that_forward_to_each_other_are_unready() {
    let ((blue, environment), (mut green, _)) = futures::join!(cluster(1), cluster(1));
    hand_over(&blue, &green, &environment).await;
    hand_over(&green, &blue, &environment).await;
    await_unready(&blue, &environment, SWITCH_EITHER).await;
    let doctor = CommandLine::of(&blue).run(&["doctor", "--between", "0"]);
    assert_eq!(doctor.code, 1, "{doctor:?}");
    green.kill(0).unwrap();
    green.restart(0).await.unwrap();
    assert!(
        !health(&green, &environment).await.ok,
        "the node must be unready even before its first check"
    );
    await_unready(&green, &environment, SWITCH_EITHER).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn handover_without_takeover_makes_both_unready() {
    let (blue, green, environment) = migrating_pair().await;
    hand_over(&blue, &green, &environment).await;
    let successor = admin_at(&green.addresses(), &environment)
        .unwrap()
        .status()
        .await
        .unwrap()
        .cluster;
    let remedy = format!("`seachange migrate switch --from OTHER` at cluster {successor}");
    for cluster in [&blue, &green] {
        await_unready(cluster, &environment, &remedy).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn forwarding_node_is_ready_while_successor_serves() {
    let (mut blue, mut green, environment) = migrating_pair().await;
    let switch = CommandLine::of(&green).follow(&["migrate", "switch", "--from", blue.nodes()[0].http(), "--json"]);
    let watched = timeout(&environment, Duration::from_secs(60), async {
        let admin = admin_at(&green.addresses(), &environment).unwrap();
        while admin.handover().await.unwrap().predecessors.is_empty() {
            for cluster in [&blue, &green] {
                assert_eq!(health(cluster, &environment).await.reason, None);
            }
        }
    });
    watched.await.unwrap();
    let switched = switch.ended();
    assert!(
        switched.code == 0 && switched.json()["stage"] == "switched",
        "{switched:?}"
    );
    // After a restart, a ready node has certainly checked its successor.
    blue.kill(0).unwrap();
    blue.restart(0).await.unwrap();
    wait_until(&environment, async || health(&blue, &environment).await.ok).await;
    CommandLine::of(&blue).ok(&["status", "--check"]);
    green.kill(0).unwrap();
    await_unready(&blue, &environment, "`seachange migrate reopen`").await;
    let http = client::Http::new(environment, client::Options::new(blue.addresses())).unwrap();
    let response = http.send(&client::HttpRequest::get("/v1/health")).await.unwrap();
    let report: client::wire::HealthReport = response.json().unwrap();
    let codes: Vec<_> = report.findings.iter().map(|finding| finding.code).collect();
    assert_eq!(codes, [client::wire::HealthCode::SuccessorUnavailable]);
}
