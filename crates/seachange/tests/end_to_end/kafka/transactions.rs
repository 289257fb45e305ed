//! Transactions, as the Kafka protocol and HTTP show them.

use machine::kafka::Code;

use super::*;

const ID: &str = "x";

impl Connection {
    pub(super) async fn init(&mut self) -> Producer {
        let request = InitProducerId {
            transactional_id: Some(ID.into()),
            timeout_ms: 600_000,
            ..Default::default()
        };
        let response = self.call_in(5, &request).await;
        assert_eq!(response.code, Code::NONE);
        Producer {
            id: response.producer,
            epoch: response.epoch,
        }
    }

    /// Writes the first record of a transaction.
    pub(super) async fn write(&mut self, producer: &Producer, topic: &str, (key, value): (&str, &str)) -> Produced {
        let sequenced = Sequenced {
            producer: producer.id as u64,
            epoch: producer.epoch as u16,
            first: 0,
        };
        let records = Batch::take(&mut batch_of(&[(key, value)], 5, None)).unwrap().records();
        let request = Produce {
            transactional_id: Some(ID.into()),
            ..produce(topic, batch::encode_transactional(&records.unwrap(), sequenced))
        };
        self.call_in(12, &request).await.topics.remove(0).1.remove(0)
    }

    pub(super) async fn end(&mut self, producer: Producer, commits: bool) -> Producer {
        let request = EndTxn {
            transactional_id: ID.into(),
            producer,
            commits,
        };
        let response = self.call_in(5, &request).await;
        assert_eq!(response.code, Code::NONE);
        response.producer
    }

    async fn fetch_committed(&mut self) -> FetchedPartition {
        let request = Fetch {
            isolation: READ_COMMITTED,
            ..fetch("t", 0)
        };
        self.fetch(&request).await
    }
}

/// Leaves an aborted and an open transaction in a topic with configs of level 3.
pub async fn use_level_3(cluster: &LocalCluster) {
    let line = CommandLine::of(cluster);
    let configs = [
        "--config",
        "max.message.bytes=16777216",
        "--config",
        "compression.zstd.level=3",
    ];
    line.ok(&[&["topic", "create", "payments"], &configs[..]].concat());
    let mut leader = Connection::to_leader(cluster).await;
    let aborted = leader.init().await;
    assert_eq!(leader.write(&aborted, "payments", ("k", "v")).await.base, 0);
    let open = leader.end(aborted, false).await;
    assert_eq!(leader.write(&open, "payments", ("k", "v")).await.base, 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn readers_see_only_committed_records() {
    let (_cluster, line, mut leader) = start(1).await;
    let aborted = leader.init().await;
    assert_eq!(leader.write(&aborted, "t", ("k", "aborted")).await.base, 0);
    let committed = leader.end(aborted.clone(), false).await;
    assert_eq!(leader.write(&committed, "t", ("k", "committed")).await.base, 2);
    let open = leader.end(committed, true).await;
    assert_eq!(leader.write(&open, "t", ("k", "open")).await.base, 4);
    assert_eq!(leader.produce("t", batch_of(&[("k", "later")], 5, None)).await.base, 5);

    let fetched = leader.fetch_committed().await;
    let listed = AbortedTransaction {
        producer: aborted.id,
        first: 0,
    };
    assert_eq!(
        (fetched.stable_end, fetched.end, &fetched.aborted),
        (4, 6, &vec![listed])
    );
    assert_eq!(values(fetched).len(), 4);
    assert_eq!(values(leader.fetch(&fetch("t", 0)).await).len(), 6);
    for (isolation, offset) in [(READ_COMMITTED, 4), (0, 6)] {
        assert_eq!(leader.offset_at("t", -1, isolation).await.offset, offset);
    }
    let printed = line.ok(&["tail", "t", "--partition", "0", "--from", "0"]);
    let shown = ["aborted", "committed", "open", "later"].map(|value| printed.contains(value));
    assert_eq!(shown, [false, true, false, false], "{printed}");

    let request = DescribeTransactions {
        transactional_ids: vec![ID.into(), "unknown".into()],
    };
    let described = leader.call(&request).await.transactions;
    assert_eq!(
        (&*described[0].state, &described[0].topics),
        ("Ongoing", &vec![("t".into(), vec![0])])
    );
    assert_eq!(described[1].code, Code::TRANSACTIONAL_ID_NOT_FOUND);
    for (pattern, code, count) in [("x|y", Code::NONE, 1), ("x.", Code::NONE, 0), ("[", Code(128), 0)] {
        let request = ListTransactions {
            pattern: Some(pattern.into()),
            ..Default::default()
        };
        let response = leader.call_in(2, &request).await;
        assert_eq!((response.code, response.transactions.len()), (code, count));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn commands_in_a_transaction_are_rejected() {
    let (_cluster, line, mut leader) = start(1).await;
    line.install("ledger-1");
    let (producer, command) = (leader.init().await, ("open", r#"{"account":"a","balance":1}"#));
    let rejected = leader.write(&producer, "ledger.commands.in", command).await;
    assert_eq!(rejected.code, Code::INVALID_RECORD);
    assert!(rejected.message.unwrap().contains("transaction"));
    leader.end(producer, false).await;
    assert_eq!(leader.offset_at("ledger.commands.out", -1, 0).await.offset, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn producers_show_open_transactions() {
    let (_cluster, _line, mut leader) = start(1).await;
    let producer = leader.init().await;
    leader.write(&producer, "t", ("k", "v")).await;
    let request = DescribeProducers {
        topics: vec![("t".into(), vec![0, 1, 2])],
    };
    let found = leader.call(&request).await.topics.remove(0).1;
    assert_eq!(
        (found[0].producers[0].id, found[0].producers[0].transaction_start),
        (producer.id, 0)
    );
    assert_eq!(
        (found[1].producers.len(), found[2].outcome.code),
        (0, Code::UNKNOWN_TOPIC_OR_PARTITION)
    );
    leader.end(producer, true).await;
    assert_eq!(
        leader.call(&request).await.topics[0].1[0].producers[0].transaction_start,
        -1
    );
}
