//! A node that is stopped or removed logs no error.

use seachange::demo::local_cluster::LocalCluster;

use crate::binary::{app, cluster};
use crate::load::Load;
use crate::signed::{AuthenticatedCli, Certificates};

fn assert_no_errors(cluster: &LocalCluster) {
    for node in cluster.nodes() {
        let log = std::fs::read_to_string(node.log_path()).unwrap();
        assert!(log.contains(" INFO "), "{log}");
        let errors: Vec<&str> = log.lines().filter(|line| line.contains(" ERROR ")).collect();
        assert!(errors.is_empty(), "{}: {errors:#?}", node.name());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn single_node_stops_without_errors() {
    let (mut cluster, _) = cluster(1).await;
    assert!(cluster.stop_node(0).await.unwrap().success());
    assert_no_errors(&cluster);
}

#[tokio::test(flavor = "multi_thread")]
async fn members_stop_under_load_without_errors() {
    let certificates = Certificates::new();
    let mut cluster = certificates.cluster(3, &[]).await;
    let line = AuthenticatedCli::new(&cluster, &[("--ca", &certificates.path("ca.crt"))]);
    line.ok(&["app", "install", &app("ledger-1").display().to_string()]);
    let load = Load::start(&cluster, certificates.environment(None), "during");
    // Two followers, and then the leader.
    for offset in [1, 2, 0] {
        load.wait_for_progress().await;
        let number = (cluster.leader().await.unwrap() + offset) % 3;
        assert!(cluster.stop_node(number).await.unwrap().success());
        cluster.restart(number).await.unwrap();
    }
    load.wait_for_progress().await;
    // The CLI plans the removal from the member list of a node that may have just restarted.
    cluster.settled().await.unwrap();
    let removed = cluster.leader().await.unwrap();
    line.ok(&["members", "remove", cluster.nodes()[removed].name(), "--allow-degraded"]);
    assert!(cluster.ended(removed).await.unwrap().success());
    load.end().await;
    // The last node stops without a quorum.
    for number in (0..3).filter(|number| *number != removed) {
        assert!(cluster.stop_node(number).await.unwrap().success());
    }
    assert_no_errors(&cluster);
}
