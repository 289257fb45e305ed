//! The consumer group protocol of KIP-848.

use machine::kafka::Code;
use serde_json::{Value, json};

use super::*;
use crate::permissions::Secured;
use crate::wait::wait_until;

/// A client that sends only the fields that have changed.
struct Member {
    request: ConsumerGroupHeartbeat,
    partitions: usize,
}

impl Member {
    fn new(id: &str, topics: &[&str]) -> Member {
        let request = ConsumerGroupHeartbeat {
            group: "g".into(),
            member: id.into(),
            rebalance_ms: 300_000,
            topics: Some(topics.iter().map(|name| name.to_string()).collect()),
            partitions: Some(Vec::new()),
            ..Default::default()
        };
        Member { request, partitions: 0 }
    }

    fn with_pattern(id: &str, pattern: &str) -> Member {
        let mut member = Member::new(id, &[]);
        member.request.topic_pattern = Some(pattern.into());
        member
    }

    /// Returns the number of assigned partitions.
    async fn beat(&mut self, leader: &mut Connection) -> Result<usize, Code> {
        let response = leader.call_in(1, &self.request).await;
        if response.outcome.code != Code::NONE {
            return Err(response.outcome.code);
        }
        let partitions = response.assignment.map(|assignment| assignment.0.topics);
        if let Some(topics) = &partitions {
            self.partitions = topics.iter().map(|(_, partitions)| partitions.len()).sum();
        }
        self.request = ConsumerGroupHeartbeat {
            group: self.request.group.clone(),
            member: self.request.member.clone(),
            member_epoch: response.member_epoch,
            partitions,
            ..Default::default()
        };
        Ok(self.partitions)
    }
}

impl Connection {
    async fn describe_consumers(&mut self) -> DescribedConsumerGroup {
        let request = ConsumerGroupDescribe {
            groups: vec!["g".into()],
            with_operations: false,
        };
        self.call_in(1, &request).await.groups.remove(0)
    }

    async fn list_of_type(&mut self, group_type: &str) -> Vec<String> {
        let request = ListGroups {
            types: vec![group_type.into()],
            ..Default::default()
        };
        let groups = self.call_in(5, &request).await.groups.into_iter();
        groups.map(|group| format!("{} {}", group.group, group.state)).collect()
    }
}

/// Leaves the group `g` with two members in a rebalance.
pub async fn use_consumer_protocol(cluster: &LocalCluster, topic: &str) {
    let mut leader = Connection::to_leader(cluster).await;
    for id in ["a", "b"] {
        Member::new(id, &[topic]).beat(&mut leader).await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn leader_change_causes_no_rebalance() {
    let (mut cluster, _, mut leader) = start(3).await;
    let mut members = [Member::new("a", &["t"]), Member::new("b", &["t"])];
    for (member, partitions) in [(0, 2), (1, 0), (0, 1), (1, 0), (0, 1), (1, 1)] {
        assert_eq!(members[member].beat(&mut leader).await, Ok(partitions));
    }
    let before = leader.describe_consumers().await;
    assert_eq!((before.state.as_str(), before.members.len()), ("Stable", 2));
    let killed = cluster.leader().await.unwrap();
    cluster.kill(killed).unwrap();
    let mut leader = Connection::to_leader(&cluster).await;
    let line = CommandLine::at(cluster.nodes()[(killed + 1) % 3].http().to_owned());
    let index = line.read_index();
    for member in (0..2).cycle().take(100) {
        assert_eq!(members[member].beat(&mut leader).await, Ok(1));
    }
    assert_eq!(leader.describe_consumers().await, before);
    // A new leader writes a few unrelated entries.
    assert!(line.read_index() < index + 50, "heartbeats were written to the log");
}

#[tokio::test(flavor = "multi_thread")]
async fn repeated_join_request_releases_nothing() {
    let (_cluster, _, mut leader) = start(1).await;
    let mut first = Member::new("a", &["t"]);
    let mut second = Member::new("b", &["t"]);
    let mut repeated = first.request.clone();
    assert_eq!(first.beat(&mut leader).await, Ok(2));
    repeated.member_epoch = first.request.member_epoch;
    assert_eq!(second.beat(&mut leader).await, Ok(0));
    // The second repetition is from a client that has seen the smaller assignment.
    for expected in [0, 1] {
        assert_eq!(leader.call_in(1, &repeated).await.outcome.code, Code::NONE);
        assert_eq!(second.beat(&mut leader).await, Ok(expected));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn group_is_described_everywhere() {
    let (cluster, line, mut leader) = start(1).await;
    use_consumer_protocol(&cluster, "t").await;
    assert_eq!(leader.list_of_type("Consumer").await, ["g Reconciling"]);
    assert!(leader.list_of_type("classic").await.is_empty());
    let described = leader.describe_consumers().await;
    let first = &described.members[0];
    assert_eq!(first.assignment.0.topics[0].partitions, [0, 1]);
    assert_eq!(
        (first.target.0.topics[0].name.as_str(), &*described.assignor),
        ("t", "uniform")
    );
    let shown = line.json(&["group", "show", "g"]);
    let fields = ["group_type", "state", "protocol"].map(|name| shown[name].clone());
    assert_eq!(fields, ["consumer", "completing_rebalance", "uniform"]);
    assert_eq!(
        (&shown["members"][1]["id"], &shown["partitions"][1]["member"]),
        (&json!("b"), &json!("a"))
    );
    let delete = OffsetDelete {
        group: "g".into(),
        topics: vec![("t".into(), vec![0])],
    };
    assert_eq!(
        leader.call(&delete).await.topics[0].1,
        [(0, Code::GROUP_SUBSCRIBED_TO_TOPIC)]
    );
    for (member, member_epoch, code) in [
        ("a", first.member_epoch, Code::NONE),
        ("a", 99, Code::STALE_MEMBER_EPOCH),
        ("c", 1, Code::UNKNOWN_MEMBER_ID),
    ] {
        let query = GroupQuery {
            group: "g".into(),
            member: Some(member.into()),
            member_epoch,
            topics: None,
        };
        let request = OffsetFetch {
            groups: vec![query],
            ..Default::default()
        };
        assert_eq!(leader.call_in(9, &request).await.groups[0].code, code);
    }
    line.ok(&["settings", "set", "consumer-session-seconds", "1"]);
    let has_expired = async || leader.list_of_type("consumer").await == ["g Empty"];
    wait_until(&environment::real::environment(), has_expired).await;
    line.ok(&["group", "delete", "g"]);
    assert_eq!(leader.describe_consumers().await.outcome.code, Code::GROUP_ID_NOT_FOUND);
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_heartbeats_are_rejected() {
    let (_cluster, _, mut leader) = start(1).await;
    type Change = fn(&mut ConsumerGroupHeartbeat);
    let cases: [(Change, Code); 10] = [
        (|request| request.member.clear(), Code::INVALID_REQUEST),
        (|request| request.member = "x".repeat(256), Code::INVALID_REQUEST),
        (|request| request.member_epoch = -2, Code::INVALID_REQUEST),
        (|request| request.rebalance_ms = -1, Code::INVALID_REQUEST),
        (|request| request.topics = None, Code::INVALID_REQUEST),
        (|request| request.partitions = None, Code::INVALID_REQUEST),
        (|request| request.group = "a\0b".into(), Code::INVALID_GROUP_ID),
        (|request| request.member_epoch = 1, Code::UNKNOWN_MEMBER_ID),
        (
            |request| request.assignor = Some("sticky".into()),
            Code::UNSUPPORTED_ASSIGNOR,
        ),
        (
            |request| request.topic_pattern = Some("(".into()),
            Code::INVALID_REGULAR_EXPRESSION,
        ),
    ];
    for (change, code) in cases {
        let mut member = Member::new("a", &["t"]);
        change(&mut member.request);
        assert_eq!(member.beat(&mut leader).await, Err(code), "{:?}", member.request);
    }
    let generated = leader.call_in(0, &Member::new("", &["t"]).request).await.member;
    assert!(generated.is_some_and(|id| !id.is_empty()));
    let share = leader.call_in(1, &ShareGroupHeartbeat::default()).await;
    assert_eq!(share.outcome.code, Code::UNSUPPORTED_VERSION);
}

#[tokio::test(flavor = "multi_thread")]
async fn pattern_matches_only_permitted_topics() {
    let node = Secured::start(&PORT, &[]).await;
    let create = async |name: &str| {
        let path = format!("/v1/topics/{name}");
        node.admin("POST", &path, &json!({"partitions": 2})).await
    };
    for name in ["open-1", "secret", "other"] {
        create(name).await;
    }
    let grants = ["follow open-*", "follow other", "consume * g"];
    node.admin("PUT", "/v1/roles/member", &json!({ "grants": grants }))
        .await;
    node.admin("PUT", "/v1/roles/member/holders/anonymous", &Value::Null)
        .await;
    let mut leader = Connection::to_leader(&node.cluster).await;
    let mut member = Member::with_pattern("a", "open-.|secret");
    assert_eq!(member.beat(&mut leader).await, Ok(2));
    create("open-2").await;
    assert_eq!(member.beat(&mut leader).await, Ok(4));
    member.request.group = "foreign".into();
    assert_eq!(member.beat(&mut leader).await, Err(Code::GROUP_AUTHORIZATION_FAILED));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "requires release 0.4.0"]
async fn lower_level_rejects_consumer_protocol() {
    let released = crate::releases::V0_4_0.program();
    let environment = environment::real::environment();
    let mut cluster = start_cluster(&released, 1, &[], &environment).await;
    // The only node with a Kafka port is the coordinator.
    cluster.add(program(), &PORT).await.unwrap();
    let mut coordinator = Connection::to(&cluster, 1).await;
    let is_rejected = async || Member::new("a", &["t"]).beat(&mut coordinator).await == Err(Code::UNSUPPORTED_VERSION);
    wait_until(&environment, is_rejected).await;
}
