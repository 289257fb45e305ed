//! Destructive requests, topic defaults, and changes to groups.

use machine::kafka::Code;

use super::*;

impl Connection {
    /// Returns the value and the source of a topic's `retention.ms`.
    async fn retention(&mut self, topic: &str) -> (String, i8) {
        let resources = vec![(
            Resource {
                kind: 2,
                name: topic.into(),
            },
            Some(vec!["retention.ms".into()]),
        )];
        let config = self
            .call(&DescribeConfigs {
                resources,
                ..Default::default()
            })
            .await
            .resources
            .remove(0)
            .configs
            .remove(0);
        (config.value, config.source)
    }

    async fn replace_configs(&mut self, kind: i8, name: &str, configurations: &[&[(&str, Option<&str>)]]) -> Code {
        let config = |(name, value): &(&str, Option<&str>)| NewConfig {
            name: (*name).into(),
            value: value.map(Into::into),
        };
        let resources = configurations.iter().map(|it| {
            (
                Resource {
                    kind,
                    name: name.into(),
                },
                it.iter().map(config).collect(),
            )
        });
        self.call(&AlterConfigs {
            resources: resources.collect(),
            validate_only: false,
        })
        .await
        .resources[0]
            .0
            .code
    }
}

/// Creates an ACL that no grant can express.
pub async fn add_acl(cluster: &LocalCluster, token: &str) {
    let mut leader = Connection::to_leader(cluster).await;
    leader
        .call(&SaslHandshake {
            mechanism: "PLAIN".into(),
        })
        .await;
    leader
        .call(&SaslAuthenticate {
            bytes: format!("\0admin\0{token}").into(),
        })
        .await;
    let acl = machine::Acl {
        resource: machine::AclResource::TransactionalId,
        name: "x".into(),
        is_prefix: true,
        operation: machine::AclOperation::Write,
    };
    let acls = vec![Acl::of(&"ada".into(), &acl)];
    assert_eq!(leader.call(&CreateAcls { acls }).await.outcomes[0].code, Code::NONE);
}

#[tokio::test(flavor = "multi_thread")]
async fn harmful_requests_are_refused() {
    let (cluster, line, mut leader) = start(1).await;
    for (topic, policy, code, start) in [
        ("a", "compact", Code::POLICY_VIOLATION, 0),
        ("b", "compact,delete", Code::NONE, 1),
    ] {
        line.ok(&[
            "topic",
            "create",
            topic,
            "--config",
            &format!("cleanup.policy={policy}"),
        ]);
        backfill(&cluster, topic).await;
        backfill(&cluster, topic).await;
        let request = DeleteRecords {
            topics: vec![(topic.into(), vec![(0, -1), (0, 1)])],
            timeout_ms: 0,
        };
        assert_eq!(leader.call(&request).await.topics[0].1[0].code, code);
        assert_eq!(leader.offset_at(topic, -2, 0).await.offset, start);
    }
    let [null, short, long] = [None, Some("1"), Some("-1")].map(|value| ("retention.ms", value));
    for configurations in [&[&[null][..]][..], &[&[long, short]], &[&[long], &[]]] {
        assert_eq!(
            leader.replace_configs(2, "t", configurations).await,
            Code::INVALID_REQUEST
        );
    }
    let lags = [
        ("cleanup.policy", Some("compact")),
        ("min.compaction.lag.ms", Some("9")),
        ("max.compaction.lag.ms", Some("8")),
    ];
    assert_eq!(leader.replace_configs(2, "a", &[&lags]).await, Code::INVALID_CONFIG);
    let other = leader
        .call_in(
            12,
            &Metadata {
                topics: Some(vec!["a".into()]),
                ..Default::default()
            },
        )
        .await
        .topics[0]
        .id;
    let request = DeleteTopics {
        topics: vec![TopicToDelete {
            name: Some("t".into()),
            id: other,
        }],
        ..Default::default()
    };
    assert_eq!(leader.call_in(6, &request).await.topics[0].code, Code::INVALID_REQUEST);
    assert_eq!(leader.retention("t").await.0, "-1");
    let request = InitProducerId {
        transactional_id: Some("x".into()),
        timeout_ms: 1000,
        current: Producer { id: -1, epoch: 0 },
    };
    assert_eq!(leader.call_in(5, &request).await.code, Code::INVALID_REQUEST);
}

#[tokio::test(flavor = "multi_thread")]
async fn topics_inherit_cluster_defaults() {
    let (_cluster, line, mut leader) = start(1).await;
    line.ok(&["topic", "create", "older"]);
    line.ok(&["topic", "defaults", "--config", "retention.ms=5000"]);
    line.ok(&["topic", "create", "newer"]);
    line.ok(&["topic", "create", "own", "--config", "retention.ms=5000"]);
    assert_eq!(
        leader
            .replace_configs(4, "", &[&[("log.retention.ms", Some("7000"))]])
            .await,
        Code::NONE
    );
    line.ok(&["topic", "alter", "t", "--config", "retention.ms="]);
    for topic in ["older", "newer", "t"] {
        assert_eq!(leader.retention(topic).await, ("7000".into(), 3));
    }
    line.ok(&["topic", "defaults", "--config", "retention.ms="]);
    assert_eq!(leader.retention("newer").await, ("604800000".into(), 5));
    assert_eq!(leader.retention("own").await, ("5000".into(), 1));
}

#[tokio::test(flavor = "multi_thread")]
async fn groups_are_reset_and_deleted() {
    let (_cluster, line, mut leader) = start(3).await;
    leader.produce("t", batch_of(&[("k", "v"); 5], 998, None)).await;
    let request = OffsetFetch {
        group: "my app/1".into(),
        topics: Some(vec![("t".into(), vec![0])]),
        ..Default::default()
    };
    for (arguments, offset) in [
        ("reset --topic t --to latest", 5),
        ("reset --to earliest --dry-run", 5),
        ("reset --to earliest", 0),
        ("reset --to 1970-01-01T00:00:01Z", 2),
        ("reset --to 99", 5),
        ("delete", -1),
    ] {
        line.ok(&Vec::from_iter(
            ["group"]
                .into_iter()
                .chain(arguments.split(' '))
                .chain([&*request.group]),
        ));
        assert_eq!(leader.call(&request).await.topics[0].1[0].offset, offset, "{arguments}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn defaults_cannot_shorten_compacted_topic() {
    let (cluster, line, mut leader) = start(1).await;
    line.ok(&[
        "topic",
        "create",
        "c",
        "--config=cleanup.policy=compact",
        "--config=min.compaction.lag.ms=9000",
    ]);
    backfill(&cluster, "c").await;
    let shorter = ("log.cleaner.max.compaction.lag.ms", Some("8000"));
    assert_eq!(leader.replace_configs(4, "", &[&[shorter]]).await, Code::INVALID_CONFIG);
    line.ok(&["topic", "defaults", "--config=cleanup.policy=compact,delete"]);
    assert_eq!(leader.replace_configs(2, "c", &[&[]]).await, Code::INVALID_CONFIG);
}
