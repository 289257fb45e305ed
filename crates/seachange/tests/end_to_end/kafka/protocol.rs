//! Versions, topic ids, listeners, and the behavior that Kafka's clients expect of metadata and configs.

use std::time::Duration;

use environment::{real, timeout};
use kafka::Uuid;
use machine::kafka::Code;
use machine::limits::LARGE_KAFKA_BATCH_BYTES_MAX;
use serde_json::{Value, json};

use super::*;
use crate::binary::log_line;
use crate::permissions::Secured;
use crate::wait::until_some;

impl Connection {
    async fn describe(&mut self, topic: MetadataTopic) -> TopicMetadata {
        let request = Metadata {
            topics: Some(vec![topic]),
            may_create: false,
            ..Default::default()
        };
        self.call_in(13, &request).await.topics.remove(0)
    }

    /// Polls Metadata until the response satisfies `is_expected`.
    async fn metadata_until(&mut self, is_expected: impl Fn(&MetadataResponse) -> bool) -> MetadataResponse {
        let attempt = async || Some(self.call_in(13, &Metadata::default()).await).filter(&is_expected);
        until_some(&real::environment(), "the metadata", attempt).await
    }

    async fn create(&mut self, name: &str, configs: &[(&str, &str)]) -> CreatedTopic {
        let topic = NewTopic {
            name: name.into(),
            partitions: 1,
            configs: Vec::from_iter(configs.iter().map(|it| (it.0.into(), Some(it.1.into())))),
            ..Default::default()
        };
        let request = CreateTopics {
            topics: vec![topic],
            ..Default::default()
        };
        self.call_in(7, &request).await.topics.remove(0)
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn topic_id_identifies_one_incarnation() {
    let (_cluster, _, mut leader) = start(1).await;
    let id = leader.describe("t".into()).await.id;
    assert_eq!(
        leader.describe(MetadataTopic { id, name: None }).await.name.unwrap(),
        "t"
    );
    let mut by_id = produce("", batch_of(&[("k", "v")], 5, None));
    by_id.topics[0].0.id = id;
    assert_eq!(leader.call_in(13, &by_id).await.topics[0].1[0].base, 0);
    let mut read = fetch("", 0);
    read.topics[0].0.id = id;
    assert_eq!(values(leader.call_in(18, &read).await.topics[0].1.remove(0)), ["0 v"]);

    let delete = DeleteTopics {
        topics: vec![TopicToDelete { name: None, id }],
        ..Default::default()
    };
    assert_eq!(leader.call_in(6, &delete).await.topics[0].code, Code::NONE);
    assert!(![id, Uuid::default()].contains(&leader.create("t", &[]).await.id));
    assert_eq!(
        leader.call_in(13, &by_id).await.topics[0].1[0].code,
        Code::UNKNOWN_TOPIC_ID
    );
    assert_eq!(
        leader.call_in(18, &read).await.topics[0].1[0].code,
        Code::UNKNOWN_TOPIC_ID
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn topics_work_or_are_clearly_rejected() {
    let (_cluster, line, mut leader) = start(1).await;
    let too_large = (LARGE_KAFKA_BATCH_BYTES_MAX + 1).to_string();
    for (name, configs, code) in [
        ("audit", &[][..], Code::INVALID_TOPIC_EXCEPTION),
        ("__consumer_offsets", &[], Code::NONE),
        ("large", &[("max.message.bytes", &*too_large)], Code::NONE),
        ("ignored", &[("segment.bytes", "many")], Code::NONE),
        ("u", &[("retention.ms", "long")], Code::INVALID_CONFIG),
        (
            "u",
            &[("cleanup.policy", "compact"), ("remote.storage.enable", "TRUE")],
            Code::INVALID_CONFIG,
        ),
        ("audit.v1", &[("message.timestamp.before.max.ms", "1000")], Code::NONE),
    ] {
        assert_eq!(leader.create(name, configs).await.code, code, "{name} {configs:?}");
    }
    let old = batch_of(&[("k", "v")], 5, None);
    assert_eq!(
        leader.produce("audit.v1", old.clone()).await.code,
        Code::INVALID_TIMESTAMP
    );

    // Every described default is a valid value.
    let described = leader.create("defaults", &[]).await.configs;
    let defaults = Vec::from_iter(described.iter().map(|it| (&*it.name, &*it.value)));
    assert_eq!(
        (defaults.len(), leader.create("copy", &defaults).await.code),
        (36, Code::NONE)
    );

    line.ok(&["topic", "alter", "copy", "--config", "cleanup.policy=compact"]);
    assert_eq!(leader.produce("copy", old).await.base, 0);
    line.error(
        1,
        "change_refused",
        &["topic", "alter", "copy", "--config", "cleanup.policy=delete"],
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn backlog_is_fetched_without_waiting() {
    let (_cluster, _, mut leader) = start(1).await;
    leader.create("c", &[("cleanup.policy", "compact")]).await;
    let value = "x".repeat(100);
    for topic in ["t", "c"] {
        for time in [1000, 9000, 5000] {
            let batch = batch_of(&vec![("k", &*value); 1000], time, None);
            assert_eq!(leader.produce(topic, batch).await.code, Code::NONE);
        }
        // The wait exceeds the server's time limit for a request, and that exceeds the timeout below.
        let mut request = Fetch {
            wait_ms_max: i32::MAX,
            bytes_min: 250_000,
            ..fetch(topic, 0)
        };
        request.topics[0].1[0].bytes_max = 1000;
        let fetched = timeout(&real::environment(), Duration::from_secs(20), leader.fetch(&request)).await;
        assert!((1..250_000).contains(&fetched.unwrap().batches.len()));
        for (time_ms, offset) in [(1500, 500), (5000, 1000), (-3, 1999), (10_000, -1)] {
            assert_eq!(
                leader.offset_at(topic, time_ms, 0).await.offset,
                offset,
                "{topic} {time_ms}"
            );
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn each_listener_lists_its_live_brokers() {
    let flags = [&PORT[..], &["--kafka-listeners", "outside=127.0.0.1:0"]].concat();
    let mut cluster = start_cluster(program(), 3, &flags, &environment::real::environment()).await;
    CommandLine::of(&cluster).ok(&["topic", "create", "t"]);
    let leader = cluster.leader().await.unwrap();
    let (asked, killed) = ((leader + 1) % 3, (leader + 2) % 3);
    let line = log_line(&cluster.nodes()[asked], &["additional Kafka listener"]).await;
    let address = line.rsplit_once("address=").unwrap().1.trim();
    let mut outside = Connection(environment::real::environment().network.connect(address).await.unwrap());
    let mut inside = Connection::to(&cluster, asked).await;
    let ports = |response: MetadataResponse| Vec::from_iter(response.brokers.iter().map(|it| it.endpoint.port));
    let outer = ports(outside.metadata_until(|it| it.brokers.len() == 3).await);
    let before = inside.metadata_until(|it| it.brokers.len() == 3).await;
    let epoch = before.topics[0].partitions[0].leader_epoch;
    assert!(ports(before).iter().all(|port| !outer.contains(port)));

    cluster.kill(killed).unwrap();
    let after = outside.metadata_until(|it| it.brokers.len() == 2).await;
    let partition = &after.topics[0].partitions[0];
    assert_eq!((partition.offline.len(), partition.leader_epoch), (1, epoch));
    assert_eq!(inside.call(&DescribeCluster::default()).await.brokers.len(), 2);

    cluster.kill(leader).unwrap();
    let listed = inside.call(&ListGroups::default()).await;
    assert_eq!(listed.code, Code::COORDINATOR_LOAD_IN_PROGRESS);
    assert_eq!(inside.create("u", &[]).await.code, Code::NOT_CONTROLLER);
}

#[tokio::test(flavor = "multi_thread")]
async fn topic_list_follows_the_grants() {
    let node = Secured::start(&PORT, &[]).await;
    for topic in ["mine", "theirs"] {
        node.admin("POST", &format!("/v1/topics/{topic}"), &json!({})).await;
    }
    let mut leader = None;
    for (grants, expected) in [
        (json!(["follow mine", "consume * g"]), &["mine"][..]),
        (json!(["see"]), &["mine", "theirs"]),
    ] {
        node.admin("PUT", "/v1/roles/r", &json!({"grants": grants})).await;
        node.admin("PUT", "/v1/roles/r/holders/anonymous", &Value::Null).await;
        if leader.is_none() {
            leader = Some(Connection::to_leader(&node.cluster).await);
        }
        let listed = leader.as_mut().unwrap().call(&Metadata::default()).await.topics;
        assert_eq!(Vec::from_iter(listed.into_iter().filter_map(|it| it.name)), expected);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn traffic_lag_and_limits_are_reported() {
    let (cluster, _, mut leader) = start(1).await;
    leader.produce("t", batch_of(&[("k", "v"); 3], 5, None)).await;
    leader.produce("unknown", batch_of(&[("k", "v")], 5, None)).await;
    leader.fetch(&fetch("t", 0)).await;
    let commit = OffsetCommit {
        group: "g".into(),
        topics: vec![(
            "t".into(),
            vec![Commit {
                offset: 1,
                ..Default::default()
            }],
        )],
        ..Default::default()
    };
    assert_eq!(leader.call_in(1, &commit).await.topics[0].1, [(0, Code::NONE)]);
    let join = JoinGroup {
        group: "g".into(),
        session_ms: 10_000,
        protocol_type: "consumer".into(),
        protocols: vec![(
            "range".into(),
            vec![0; machine::limits::LARGE_GROUP_BYTES_MAX / 2].into(),
        )],
        ..Default::default()
    };
    assert_eq!(leader.call_in(3, &join).await.code, Code::GROUP_MAX_SIZE_REACHED);
    let share_fetch = [0, 0, 0, 13, 0, 78, 0, 0, 0, 0, 0, 1, 0, 3, b'n', b'e', b'w'];
    assert_eq!(leader.send_raw(&share_fetch).await, None);
    log_line(&cluster.nodes()[0], &["ShareFetch", "\"new\""]).await;

    let options = client::Options::new(cluster.addresses());
    let admin = client::Admin::new(environment::real::environment(), options).unwrap();
    let health = admin
        .http()
        .send(&client::HttpRequest::get("/v1/health"))
        .await
        .unwrap();
    assert!(String::from_utf8_lossy(&health.body).contains("kafka_limit_reached"));
    let metrics = admin.metrics().await.unwrap();
    for expected in [
        r#"seachange_kafka_produced_records_total{topic="t"} 3"#,
        r#"seachange_kafka_fetched_records_total{topic="t"} 3"#,
        r#"seachange_kafka_errors_total{api="Produce",error="UNKNOWN_TOPIC_OR_PARTITION"} 1"#,
        r#"seachange_kafka_group_lag_records{group="g",topic="t",partition="0"} 2"#,
        "seachange_kafka_unsupported_requests_total 1",
    ] {
        assert!(metrics.lines().any(|line| line == expected), "{expected}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn offset_past_the_end_has_no_epoch() {
    let (_cluster, _, mut leader) = start(1).await;
    leader.produce("t", batch_of(&[("k", "v")], 5, None)).await;
    for (offset, epoch) in [(1, 0), (2, -1)] {
        let offsets = vec![Commit {
            offset,
            ..Default::default()
        }];
        let commit = OffsetCommit {
            group: "g".into(),
            topics: vec![("t".into(), offsets)],
            ..Default::default()
        };
        assert_eq!(leader.call(&commit).await.topics[0].1, [(0, Code::NONE)]);
        let request = OffsetFetch {
            group: "g".into(),
            topics: None,
            ..Default::default()
        };
        let found = &leader.call_in(7, &request).await.topics[0].1[0];
        assert_eq!((found.offset, found.leader_epoch), (offset, epoch));
    }
}
