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

#[tokio::test(flavor = "multi_thread")]
async fn declared_topology_is_compared_with_the_cluster() {
    let (cluster, environment) = cluster(1).await;
    let line = CommandLine::of(&cluster);
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("seachange.toml");
    std::fs::write(&file, "[settings]\nvoters = 3\nleader-zones = [\"x\", \"y\"]\n").unwrap();
    line.ok(&["apply", file.to_str().unwrap()]);
    line.ok(&["diff", file.to_str().unwrap()]);
    assert_eq!(
        line.json(&["settings", "list"])["leader_zones"],
        serde_json::json!(["x", "y"])
    );
    let problems = || line.json(&["status"])["wrongs"].as_array().unwrap().len();
    crate::wait::until(&environment, "both deviations", || problems() == 2).await;
    line.fails(1, &["settings", "set", "leader-zones", "x,x"]);
    line.ok(&["settings", "unset", "leader-zones"]);
    line.ok(&["settings", "set", "voters", "1"]);
    crate::wait::until(&environment, "a healthy cluster", || problems() == 0).await;
    assert_eq!(line.json(&["status"])["topology"]["voters"], 1);
    line.fails(1, &["members", "add", "b"]);
    cluster.stop().await;
}
