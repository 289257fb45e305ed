//! Topics and their clients move to another cluster, and back.

use machine::kafka::Code;

use super::*;

/// Asks `old` for the leader, as a client does after an error, and connects to it.
async fn follow_redirect(old: &LocalCluster, new: &LocalCluster) -> Connection {
    let mut stale = Connection::to(old, 0).await;
    let rejected = stale.produce("t", batch_of(&[("k", "lost")], 5, None)).await;
    assert_eq!(rejected.code, Code::NOT_LEADER_OR_FOLLOWER);
    let mut stale = Connection::to(old, 0).await;
    assert_eq!(stale.fetch(&fetch("t", 3)).await.code, Code::NOT_LEADER_OR_FOLLOWER);

    let address = |endpoint: &Endpoint| format!("{}:{}", endpoint.host, endpoint.port);
    let coordinator = Connection::to(old, 0).await.call(&FindCoordinator::default()).await;
    let mut stale = Connection::to(old, 0).await;
    let metadata = stale.call(&Metadata::default()).await;
    let expected = new.nodes()[0].kafka().unwrap();
    assert_eq!(
        [address(&coordinator.endpoint), address(&metadata.brokers[0].endpoint)],
        [expected; 2]
    );
    let topic = metadata
        .topics
        .iter()
        .find(|topic| topic.name.as_deref() == Some("t"))
        .unwrap();
    assert_eq!(topic.partitions[1].leader, metadata.brokers[0].endpoint.node);
    // A new producer requests its id from its bootstrap server.
    let mut bootstrap = Connection::to(old, 0).await;
    let allocated = bootstrap.call(&InitProducerId::default()).await;
    assert_eq!(allocated.code, Code::NONE);
    // The successor accepts any first sequence number from a producer that it does not know.
    let (producer, epoch, first) = (allocated.producer as u64, 0, 1);
    let skipping = batch_of(&[("k", "lost")], 5, Some(Sequenced { producer, epoch, first }));
    let rejected = Connection::to(new, 0).await.produce("t", skipping).await;
    assert_eq!(rejected.code, Code::OUT_OF_ORDER_SEQUENCE_NUMBER);
    // A client that keeps using its connection is disconnected.
    stale.fetch(&fetch("t", 3)).await;
    assert_eq!(stale.send_raw(&kafka::frame(1, &fetch("t", 3))).await, None);
    Connection::to(new, 0).await
}

impl Connection {
    async fn commit(&mut self, offset: i64) {
        let partition = Commit {
            offset,
            ..Default::default()
        };
        let request = OffsetCommit {
            group: "g".into(),
            generation: -1,
            topics: vec![("t".into(), vec![partition])],
            ..Default::default()
        };
        assert_eq!(self.call(&request).await.topics[0].1[0].1, Code::NONE);
    }

    async fn committed(&mut self) -> i64 {
        let request = OffsetFetch {
            group: "g".into(),
            topics: Some(vec![("t".into(), vec![0])]),
            ..Default::default()
        };
        self.call(&request).await.topics[0].1[0].offset
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn topics_and_clients_move_in_both_directions() {
    let (blue, source, mut client) = start(1).await;
    let mut green = start_cluster(program(), 1, &PORT, &environment::real::environment()).await;
    let (target, from) = (CommandLine::of(&green), blue.addresses()[0].clone());
    source.ok(&["topic", "create", "c", "--config", "cleanup.policy=compact"]);
    let producer = client.call(&InitProducerId::default()).await.producer as u64;
    let batch = |first: u32| {
        let (epoch, value) = (0, first.to_string());
        batch_of(
            &[("a", &value), ("b", &value)],
            5,
            Some(Sequenced { producer, epoch, first }),
        )
    };
    for (topic, first) in [("t", 0), ("t", 2), ("c", 0), ("c", 2)] {
        assert_eq!(client.produce(topic, batch(first)).await.base, i64::from(first));
    }
    let trim = DeleteRecords {
        topics: vec![("t".into(), vec![(0, 3)])],
        ..Default::default()
    };
    assert_eq!(client.call(&trim).await.topics[0].1[0].start, 3);

    let start = ["migrate", "start", "--from", &from, "--topics", "--follow"];
    target.ok(&["topic", "create", "c"]);
    target.error(1, "change_refused", &start);
    target.ok(&["topic", "delete", "c"]);
    assert_eq!(target.json(&start)["stage"], "ready");
    let early = Connection::to_leader(&green).await.produce("t", batch(4)).await;
    assert_eq!(early.code, Code::POLICY_VIOLATION);
    // The copy starts at a trimmed offset, which must survive a restart.
    green.kill(0).unwrap();
    green.restart(0).await.unwrap();
    let target = CommandLine::of(&green);
    Connection::to_leader(&green).await;

    let switch = ["migrate", "switch", "--from", &from];
    let steps: [(&CommandLine, &[&str], _, _); 3] = [
        (&target, &switch, &blue, &green),
        (&target, &["migrate", "revert"], &green, &blue),
        (&target, &switch, &blue, &green),
    ];
    for (first, (line, arguments, old, new)) in (4..).step_by(2).zip(steps) {
        let base = i64::from(first);
        for topic in ["t", "c"] {
            assert_eq!(client.produce(topic, batch(first)).await.base, base);
        }
        client.commit(base).await;
        let before = [client.fetch(&fetch("t", 3)).await, client.fetch(&fetch("c", 0)).await];
        line.ok(arguments);
        client = follow_redirect(old, new).await;
        for topic in ["t", "c"] {
            assert_eq!(client.produce(topic, batch(first)).await.base, base, "a retry");
        }
        let after = [client.fetch(&fetch("t", 3)).await, client.fetch(&fetch("c", 0)).await];
        assert_eq!(after, before);
        assert_eq!(client.committed().await, base);
    }
    target.ok(&["migrate", "finalize"]);
    target.ok(&["verify"]);
    target.error(1, "change_refused", &start);
}
