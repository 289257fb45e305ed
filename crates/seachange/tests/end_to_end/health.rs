//! `GET /v1/health`, and the commands that render it.

use std::process::Command;

use client::health::SAMPLE_SECONDS_MAX;
use client::wire::{Code, HealthCode, HealthReport};
use client::{Admin, Options};
use environment::{Environment, real};
use seachange::demo::local_cluster::LocalCluster;

use crate::binary::{CommandLine, cluster, program, run, start_cluster};
use crate::releases::{Release, V0_1_0, V0_2_0};
use crate::served::json_of;
use crate::wait::poll;

fn admin(cluster: &LocalCluster, node: usize, environment: &Environment) -> Admin {
    Admin::new(environment.clone(), Options::new([cluster.nodes()[node].http()])).unwrap()
}

/// Polls until the findings that concern the cluster's health have these codes and node names.
async fn await_findings(admin: &Admin, expected: &[(HealthCode, Option<&str>)]) -> HealthReport {
    let environment = real::environment();
    poll(&environment, async || {
        let report = admin.health().await.unwrap();
        let problems = report
            .findings
            .iter()
            .filter(|it| !matches!(it.code, HealthCode::LevelFault | HealthCode::LevelPending));
        let problems: Vec<_> = problems.map(|it| (it.code, it.name.as_deref())).collect();
        if problems == expected {
            assert_eq!(report.ok, expected.is_empty());
            return Ok(report);
        }
        Err(format!("{:#?}", report.findings))
    })
    .await
}

/// Polls until `status --check` passes.
pub async fn await_healthy_status(line: &CommandLine, environment: &Environment) {
    poll(environment, async || {
        let status = line.run(&["status", "--check"]);
        (status.code == 0).then_some(()).ok_or_else(|| format!("{status:?}"))
    })
    .await;
}

/// Checks that `status` and `doctor` blame exactly the last of three nodes, which is down.
fn check_last_node_is_unreachable(line: &CommandLine) {
    let status = line.run(&["status", "--check", "--json"]);
    let view = json_of(status.out.lines().next().unwrap());
    assert_eq!((status.code, &view["ok"]), (1, &false.into()), "{status:?}");
    let members = view["members"].as_array().unwrap();
    let reachable: Vec<_> = members.iter().map(|member| member["reachable"] == true).collect();
    assert_eq!(reachable, [true, true, false], "{view}");

    let doctor = line.run(&["doctor", "--json", "--interval", "0"]);
    let report = json_of(doctor.out.lines().next().unwrap());
    let last = report["findings"].as_array().unwrap().last().unwrap();
    assert_eq!(
        (doctor.code, last["cause"].as_str()),
        (1, Some("unreachable")),
        "{report}"
    );
    assert_eq!(last["name"], "c");
    assert!(report["nodes"][0]["fsync"].is_object(), "{report}");
}

#[tokio::test(flavor = "multi_thread")]
async fn route_answers_without_a_quorum() {
    let (mut cluster, environment) = cluster(3).await;
    let (admin, line) = (admin(&cluster, 0, &environment), CommandLine::of(&cluster));
    assert_eq!(await_findings(&admin, &[]).await.overview.may_fail, Some(1));
    await_healthy_status(&line, &environment).await;

    cluster.kill(2).unwrap();
    let [b, c] = ["b", "c"].map(|name| (HealthCode::MemberUnreachable, Some(name)));
    assert_eq!(await_findings(&admin, &[c]).await.overview.may_fail, Some(0));
    check_last_node_is_unreachable(&line);

    // A stopped process accepts connections but never responds.
    let stop = format!("kill -STOP {}", cluster.nodes()[1].pid().unwrap());
    assert_eq!(run(Command::new("sh").args(["-c", &stop])).code, 0);
    await_findings(&admin, &[(HealthCode::NoLeader, None), b, c]).await;
    // The client's deadline for this request is `response_time_max`.
    let overview = admin.health().await.unwrap().overview;
    assert_eq!((overview.leader, overview.may_fail), (None, None));
    cluster.kill(1).unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn metrics_are_sampled_only_on_request() {
    let (cluster, environment) = cluster(2).await;
    let admin = admin(&cluster, 1, &environment);
    assert_eq!(await_findings(&admin, &[]).await.metrics, []);
    // The leader of a new cluster may not have measured a heartbeat yet.
    let metrics = poll(&environment, async || {
        let metrics = admin.health_with_metrics(0).await.unwrap().metrics;
        if metrics.iter().all(|member| member.leads || member.heartbeat.is_some()) {
            return Ok(metrics);
        }
        Err(format!("{metrics:?}"))
    })
    .await;
    assert_eq!(metrics.iter().filter(|member| member.fsync.is_some()).count(), 2);
    for seconds in [SAMPLE_SECONDS_MAX + 1, u64::MAX] {
        let error = admin.health_with_metrics(seconds).await.unwrap_err();
        assert_eq!(error.code(), Code::Malformed);
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "requires release 0.1.0 and release 0.2.0"]
async fn older_nodes_are_checked_by_the_same_rules() {
    let environment = real::environment();
    for released in [V0_1_0, V0_2_0].map(Release::program) {
        let mut cluster = start_cluster(&released, 3, &[], &environment).await;
        let (admin, line) = (admin(&cluster, 0, &environment), CommandLine::of(&cluster));
        assert_eq!(admin.health().await.unwrap_err().code(), Code::NotFound);
        await_healthy_status(&line, &environment).await;
        cluster.kill(2).unwrap();
        check_last_node_is_unreachable(&line);

        // An upgraded node reports on the older members.
        cluster.stop_node(0).await.unwrap();
        cluster.set_program(0, program());
        cluster.restart(0).await.unwrap();
        await_findings(&admin, &[(HealthCode::MemberUnreachable, Some("c"))]).await;
    }
}
