//! Rolling restarts with `seachange roll`.

use serde_json::Value;

use crate::binary::{CommandLine, cluster};

#[tokio::test(flavor = "multi_thread")]
async fn roll_restarts_followers_before_leader() {
    let (mut cluster, _) = cluster(3).await;
    let line = CommandLine::of(&cluster);
    let leader = cluster.leader().await.unwrap();
    let mut roll = line.follow(&["roll", "--json", "--wait", "60"]);
    let mut order = Vec::new();
    for _ in 0..3 {
        let prompt: Value = roll.json();
        assert_eq!(prompt["waiting"], true, "{prompt}");
        // The progress is visible in `status`.
        let status: Value = serde_json::from_str(&line.ok(&["status", "--json"])).unwrap();
        let done = status["roll"]["done"].as_array().unwrap().len();
        assert_eq!(done, [0, 1, 3][order.len()], "{status}");
        let name = prompt["name"].as_str().unwrap().to_owned();
        let number = cluster.nodes().iter().position(|node| node.name() == name).unwrap();
        // A node that crashes and restarts has not run the restart command, so `roll` still prompts for it.
        if order.len() == 1 {
            cluster.kill(leader).unwrap();
            cluster.restart(leader).await.unwrap();
        }
        assert!(cluster.stop_node(number).await.unwrap().success());
        cluster.restart(number).await.unwrap();
        order.push(number);
    }
    assert_eq!(order.last(), Some(&leader));
    let result = roll.ended();
    assert!(result.code == 0 && result.out.contains("done"), "{result:?}");
    assert!(line.ok(&["status", "--json"]).contains(r#""roll":null"#));
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn roll_stops_on_failure_with_resume_hint() {
    let (cluster, _) = cluster(3).await;
    let line = CommandLine::of(&cluster);
    let listed = line.ok(&["roll", "--dry-run", "--restart", "restart {name} at {host}"]);
    assert!(
        listed.lines().count() == 3 && listed.contains("restart b at 127.0.0.1"),
        "{listed}"
    );
    let error = line.fails(1, &["roll", "--restart", "exit 7", "--since", "2100-01-01T00:00:00Z"]);
    assert!(
        error.contains("exit 7") && error.contains("--since 2100-01-01T00:00:00.000Z"),
        "{error}"
    );
    cluster.stop().await;
}
