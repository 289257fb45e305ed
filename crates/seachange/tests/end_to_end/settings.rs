//! Cluster-wide settings apply on every node, and survive a restart.

use crate::binary::{CommandLine, cluster};

#[tokio::test(flavor = "multi_thread")]
async fn setting_applies_until_unset() {
    let (mut cluster, _) = cluster(3).await;
    let line = CommandLine::of(&cluster);
    let setting = |name: &str| {
        let list = line.json(&["settings", "list"]);
        list["settings"]
            .as_array()
            .unwrap()
            .iter()
            .find(|setting| setting["name"] == name)
            .expect(name)
            .clone()
    };
    assert!(setting("stream-retain-hours")["value"].is_null());
    assert_eq!(
        line.json(&["settings", "set", "stream_retain_hours", "30d"])["value"],
        720
    );
    cluster.kill(1).unwrap();
    cluster.restart(1).await.unwrap();
    let node = CommandLine::at(cluster.nodes()[1].http().to_owned());
    assert!(node.ok(&["settings", "list"]).contains("720"));
    let too_low = line.fails(1, &["settings", "set", "scan-seconds", "0"]);
    assert!(
        too_low.contains(&format!("1 and {}", setting("scan-seconds")["max"])),
        "{too_low}"
    );
    let unknown = line.fails(2, &["settings", "set", "scan-minutes", "5"]);
    assert!(unknown.contains("scan-minutes"), "{unknown}");
    line.ok(&["settings", "unset", "stream-retain-hours"]);
    assert!(!node.ok(&["settings", "list"]).contains("720"));
    cluster.stop().await;
}
