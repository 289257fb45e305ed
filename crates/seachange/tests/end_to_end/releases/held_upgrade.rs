//! An upgrade with `roll --hold`, and a rollback of all nodes.

use seachange::demo::local_cluster::LocalCluster;

use super::{V0_1_0, replace};
use crate::binary::{CommandLine, RunningCommand, assert_mentions, program, start_cluster};
use crate::wait::until;

const VERSION: &str = env!("CARGO_PKG_VERSION");

/// Returns the position of the node that `roll` asks to restart next.
fn prompted(roll: &mut RunningCommand, cluster: &LocalCluster) -> usize {
    let prompt = roll.json();
    let mut nodes = cluster.nodes().iter();
    nodes.position(|node| prompt["name"] == node.name()).unwrap()
}

fn is_held(cluster: &LocalCluster, node: usize) -> bool {
    CommandLine::at(cluster.nodes()[node].http().to_owned()).json(&["level", "show"])["held"] == true
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "requires release 0.1.0"]
async fn roll_holds_level_and_checks_versions() {
    let old = V0_1_0.program();
    let environment = environment::real::environment();
    let mut cluster = start_cluster(&old, 3, &[], &environment).await;
    let line = CommandLine::of(&cluster);
    let arguments = ["roll", "--hold", "--json", "--wait", "60"];
    let mut roll = line.follow(&arguments);
    let first = prompted(&mut roll, &cluster);
    replace(&mut cluster, first, program()).await;
    let second = prompted(&mut roll, &cluster);
    assert!(is_held(&cluster, first), "the leader still runs the old release");

    // The binary of the second node was not replaced.
    replace(&mut cluster, second, &old).await;
    let error = roll.ended().error(1, "failed");
    assert_mentions(&error, &["0.1.0", &format!("--expect-version {VERSION}")]);
    let resume = error
        .split_once("same command with ")
        .unwrap()
        .1
        .split_once(". ")
        .unwrap()
        .0;
    let mut roll = line.follow(&arguments.into_iter().chain(resume.split(' ')).collect::<Vec<_>>());
    for _ in 0..2 {
        let node = prompted(&mut roll, &cluster);
        assert_ne!(node, first);
        replace(&mut cluster, node, program()).await;
    }
    let result = roll.ended().json();
    assert!(
        result["held_level"] == 1 && result["versions"]["b"] == VERSION,
        "{result}"
    );
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "requires release 0.1.0"]
async fn hold_survives_rollback_of_all_nodes() {
    let old = V0_1_0.program();
    let environment = environment::real::environment();
    let mut cluster = start_cluster(&old, 1, &[], &environment).await;
    let line = CommandLine::of(&cluster);
    let file = cluster.nodes()[0].data().join("level-hold");
    let registered = |version: &str| {
        let (line, version) = (&line, version.to_owned());
        move || {
            // A node that has just started may list no members yet.
            line.json(&["members", "list"])["members"][0]["binary"]
                .as_str()
                .is_some_and(|binary| binary.starts_with(&version))
        }
    };
    replace(&mut cluster, 0, program()).await;
    until(&environment, "the countdown", || {
        line.ok(&["level", "show"]).contains("permanently in")
    })
    .await;
    for (step, held) in [("hold", true), ("release", false)] {
        line.ok(&["level", step]);
        until(&environment, "the saved hold", || file.exists() == held).await;
        replace(&mut cluster, 0, &old).await;
        until(&environment, "the registration", registered("0.1.0")).await;
        replace(&mut cluster, 0, program()).await;
        until(&environment, "the registration", registered(VERSION)).await;
        assert_eq!(is_held(&cluster, 0), held, "after level {step}");
    }
    cluster.stop().await;
}
