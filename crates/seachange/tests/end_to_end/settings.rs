//! Cluster-wide settings apply on every node, and survive a restart.

use crate::binary::{CommandLine, cluster};

#[tokio::test(flavor = "multi_thread")]
async fn setting_applies_until_unset() {
    let (mut cluster, _) = cluster(3).await;
    let line = CommandLine::of(&cluster);
    assert!(line.ok(&["settings", "list"]).contains("by each node's flag"));
    assert!(
        line.ok(&["settings", "set", "stream_retain_hours", "30d"])
            .contains("720 on every node")
    );
    cluster.kill(1).unwrap();
    cluster.restart(1).await.unwrap();
    let node = CommandLine::at(cluster.nodes()[1].http().to_owned());
    assert!(node.ok(&["settings", "list"]).contains("720"));
    assert!(
        line.fails(1, &["settings", "set", "scan-seconds", "0"])
            .contains("must be between 1 and")
    );
    assert!(
        line.fails(2, &["settings", "set", "scan-minutes", "5"])
            .contains("not a cluster-wide setting")
    );
    line.ok(&["settings", "unset", "stream-retain-hours"]);
    assert!(!node.ok(&["settings", "list"]).contains("720"));
    cluster.stop().await;
}
