//! Kafka records are written exactly once, and can be read from any node.

use std::time::Duration;

use machine::kafka::Code;

use super::*;
use crate::binary::{app, caught_up};
use crate::wait::wait_until;

#[tokio::test(flavor = "multi_thread")]
async fn retry_at_new_leader_is_deduplicated() {
    let (mut cluster, line, mut leader) = start(3).await;
    line.ok(&[
        "topic",
        "create",
        "c",
        "--config",
        "cleanup.policy=compact",
        "--config",
        "min.compaction.lag.ms=0",
    ]);
    let producer = leader.call(&InitProducerId::default()).await.producer as u64;
    let batch = |first| {
        batch_of(
            &[("k", "a"), ("k", "b")],
            5,
            Some(Sequenced {
                producer,
                epoch: 0,
                first,
            }),
        )
    };
    for topic in ["t", "c"] {
        assert_eq!(leader.produce(topic, batch(0)).await.base, 0);
    }
    let killed = cluster.leader().await.unwrap();
    cluster.kill(killed).unwrap();
    let mut leader = Connection::to_leader(&cluster).await;
    for (topic, first) in [("t", 0), ("t", 2), ("c", 0), ("c", 2)] {
        assert_eq!(leader.produce(topic, batch(first)).await.base, i64::from(first));
    }
    while values(leader.fetch(&fetch("c", 0)).await).len() > 1 {}
    cluster.restart(killed).await.unwrap();
    let statuses = caught_up(&cluster).await;
    assert!(statuses.iter().all(|status| status.digest == statuses[0].digest));
    let mut follower = Connection::to(&cluster, killed).await;
    assert_eq!(
        values(follower.fetch(&fetch("t", 1)).await),
        ["0 a", "1 b", "2 a", "3 b"]
    );
    assert_eq!(values(follower.fetch(&fetch("c", 1)).await), ["3 b"]);
    // Snapshots and replay also cover the topics.
    line.ok(&["verify"]);
    assert!(
        line.ok(&[
            "replay",
            "--from",
            &format!("http://{}", cluster.nodes()[killed].http())
        ])
        .contains("equal")
    );
    let directory = tempfile::tempdir().unwrap();
    let backup = directory.path().join("backup").display().to_string();
    line.ok(&["backup", "--to", &backup]);
    line.ok(&["restore", "--from", &backup, "--data", &format!("{backup}-restored")]);
    let restored = crate::served::NodeProcess::start(format!("{backup}-restored").as_ref(), "restored", None);
    assert_eq!(restored.run(&["topic", "list"]).trim_end(), line.ok(&["topic", "list"]));
}

#[tokio::test(flavor = "multi_thread")]
async fn fetch_session_is_incremental_and_long_polls() {
    let (cluster, _, mut reader) = start(1).await;
    let session = reader
        .call(&Fetch {
            session_epoch: 0,
            ..fetch("t", 0)
        })
        .await
        .session;
    let next = |session_epoch, wait_ms_max| Fetch {
        session,
        session_epoch,
        wait_ms_max,
        bytes_min: 1,
        bytes_max: 1,
        ..Default::default()
    };
    assert_eq!(
        reader.call(&next(1, 0)).await,
        FetchResponse {
            session,
            ..Default::default()
        }
    );
    assert_eq!(reader.call(&next(1, 0)).await.code, Code::INVALID_FETCH_SESSION_EPOCH);
    let (mut writer, poll) = (Connection::to(&cluster, 0).await, next(2, 30_000));
    assert_eq!(writer.call(&poll).await.code, Code::FETCH_SESSION_ID_NOT_FOUND);
    let (fetched, _) = futures::join!(
        reader.fetch(&poll),
        writer.produce("t", batch_of(&[("k", "a")], 5, None))
    );
    assert_eq!(values(fetched), ["0 a"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn backfill_survives_retention_and_a_restart() {
    let (mut cluster, line, _) = start(1).await;
    line.ok(&["topic", "create", "history"]);
    line.ok(&["topic", "create", "brief", "--config", "retention.ms=1"]);
    backfill(&cluster, "history").await;
    cluster.stop_node(0).await.unwrap();
    cluster.restart(0).await.unwrap();
    let mut leader = Connection::to_leader(&cluster).await;
    // When this record has expired, retention has examined the first one too.
    backfill(&cluster, "brief").await;
    let has_expired = async || leader.fetch(&fetch("brief", 0)).await.code == Code::OFFSET_OUT_OF_RANGE;
    wait_until(&environment::real::environment(), has_expired).await;
    assert_eq!(values(leader.fetch(&fetch("history", 0)).await), ["0 old"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn offset_lookup_by_time_survives_restart() {
    let (mut cluster, _, mut leader) = start(1).await;
    for time in [100, 300, 200, 400] {
        leader
            .produce("t", batch_of(&[("k", "x".repeat(3000).as_str()); 2], time, None))
            .await;
    }
    for _ in 0..2 {
        let queries = [-2, -1, 0, 101, 150, 302, 402].map(|time_ms| OffsetQuery {
            time_ms,
            ..Default::default()
        });
        let found = leader
            .call(&ListOffsets {
                topics: vec![("t".into(), queries.into())],
                ..Default::default()
            })
            .await;
        assert_eq!(
            found.topics[0].1.iter().map(|found| found.offset).collect::<Vec<_>>(),
            [0, 8, 0, 1, 2, 6, -1]
        );
        cluster.stop_node(0).await.unwrap();
        cluster.restart(0).await.unwrap();
        leader = Connection::to_leader(&cluster).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn fetch_prefers_live_replica_in_same_rack() {
    let (mut cluster, _, _) = start(3).await;
    let far = (cluster.leader().await.unwrap() + 1) % 3;
    cluster.stop_node(far).await.unwrap();
    cluster.add_flags(far, vec!["--zone".into(), "far".into()]);
    cluster.restart(far).await.unwrap();
    let mut leader = Connection::to_leader(&cluster).await;
    let request = Fetch {
        rack: "far".into(),
        wait_ms_max: 50,
        bytes_min: 1,
        ..fetch("t", 0)
    };
    let mut comes_to = async |node: i32| {
        let redirected = async { while leader.fetch(&request).await.preferred_replica != node {} };
        environment::timeout(&environment::real::environment(), Duration::from_secs(60), redirected)
            .await
            .is_ok()
    };
    assert!(comes_to(far as i32 + 1).await);
    cluster.kill(far).unwrap();
    assert!(comes_to(-1).await);
}

#[tokio::test(flavor = "multi_thread")]
async fn commands_and_versioned_events_work_over_kafka() {
    let (cluster, line, mut leader) = start(1).await;
    let package = tempfile::tempdir().unwrap();
    std::fs::copy(app("ledger-1/ledger.wasm"), package.path().join("ledger.wasm")).unwrap();
    let manifest = std::fs::read_to_string(app("ledger-1/manifest.toml")).unwrap();
    let downcast = "event_version = 2\n[[streams.downcasts]]\nfrom = 2\nto = 1\nprogram = '.amount'\n";
    std::fs::write(package.path().join("manifest.toml"), manifest + downcast).unwrap();
    line.install("transform");
    line.ok(&["app", "install", &package.path().display().to_string()]);
    let too_many = batch_of(&vec![("open", "{}"); kafka::limits::COMMANDS_MAX + 1], 5, None);
    assert_eq!(
        leader.produce("ledger.commands.in", too_many).await.code,
        Code::MESSAGE_TOO_LARGE
    );
    let transfer = r#"{"from":"a","to":"b","amount":3}"#;
    let commands = [
        ("open", r#"{"id":"a","owner":"A","balance":9}"#),
        ("open", r#"{"id":"b","owner":"B","balance":0}"#),
        ("transfer", transfer),
    ];
    assert_eq!(
        leader
            .produce("ledger.commands.in", batch_of(&commands, 5, None))
            .await
            .base,
        0
    );
    assert!(values(leader.fetch(&fetch("ledger.commands.out", 0)).await)[2].ends_with(r#""reply":{"from":6,"to":3}}"#));
    assert_eq!(
        values(leader.fetch(&fetch("ledger.transfers", 0)).await),
        [format!("0 {transfer}")]
    );
    assert_eq!(values(leader.fetch(&fetch("ledger.transfers.v1", 0)).await), ["0 3"]);
    assert_eq!(
        leader
            .produce("ledger.transfers", batch_of(&commands, 5, None))
            .await
            .code,
        Code::INVALID_TOPIC_EXCEPTION
    );
    let replayed = line.ok(&["replay", "--from", &format!("http://{}", cluster.nodes()[0].http())]);
    assert!(replayed.contains("with 3 commands"), "{replayed}");
}

/// Opens an account twice with one idempotency key, and checks that both records get the first reply.
pub async fn repeat_keyed_record(cluster: &LocalCluster) {
    let record = Record {
        key: Some("open".into()),
        value: Some(r#"{"id":"keyed","owner":"A B","balance":9}"#.into()),
        headers: vec![("seachange-idempotency-key".into(), Some("open-1".into()))],
        ..Record::default()
    };
    let mut leader = Connection::to_leader(cluster).await;
    let batch = batch::encode(&[(Offset(0), record)], None);
    let first = leader.produce("ledger.commands.in", batch.clone()).await.base;
    assert_eq!(leader.produce("ledger.commands.in", batch).await.base, first + 1);
    let replies = values(leader.fetch(&fetch("ledger.commands.out", first)).await);
    let replies = Vec::from_iter(replies.iter().rev().map(|reply| reply.split_once(' ').unwrap().1));
    assert!(
        replies[0].contains("applied") && replies[0] == replies[1],
        "{replies:?}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn keyed_record_runs_once() {
    let (cluster, line, _) = start(1).await;
    line.install("ledger-1");
    repeat_keyed_record(&cluster).await;
    let replayed = line.ok(&["replay", "--from", &format!("http://{}", cluster.nodes()[0].http())]);
    assert!(replayed.contains("with 1 command"), "{replayed}");
}
