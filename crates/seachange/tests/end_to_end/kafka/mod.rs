//! Tests of individual Kafka protocol requests. Tests with real clients are in `testing/kafka`.

mod administration;
mod bad_input;
mod consumer_protocol;
mod http;
mod migration;
mod permissions;
mod protocol;
mod readers;
mod records;
mod tiering;
mod transactions;

use bytes::Bytes;
use environment::Stream;
use kafka::Call;
use kafka::batch::{self, Batch};
use kafka::messages::*;
use machine::kafka::{Record, Sequenced};
use machine::{Offset, TimeMs};
use seachange::demo::local_cluster::LocalCluster;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::binary::{CommandLine, program, start_cluster};

pub use self::administration::add_acl;
pub use self::consumer_protocol::use_consumer_protocol;
pub use self::readers::{continue_topic, cut_over_after_revert};
pub use self::records::repeat_keyed_record;
pub use self::transactions::use_level_3;

pub const PORT: [&str; 2] = ["--kafka", "127.0.0.1:0"];

/// Starts a cluster with a topic `t` that has unlimited retention, and connects to its leader.
async fn start(nodes: usize) -> (LocalCluster, CommandLine, Connection) {
    let cluster = start_cluster(program(), nodes, &PORT, &environment::real::environment()).await;
    let line = CommandLine::of(&cluster);
    line.ok(&[
        "topic",
        "create",
        "t",
        "--partitions",
        "2",
        "--config",
        "retention.ms=-1",
    ]);
    let leader = Connection::to_leader(&cluster).await;
    (cluster, line, leader)
}

/// Appends a record from 1970 to partition 0 of `topic`.
pub async fn backfill(cluster: &LocalCluster, topic: &str) {
    let (mut leader, batch) = (Connection::to_leader(cluster).await, batch_of(&[("k", "old")], 5, None));
    assert_eq!(leader.produce(topic, batch).await.code, machine::kafka::Code::NONE);
}

struct Connection(Box<dyn Stream>);

impl Connection {
    async fn to(cluster: &LocalCluster, node: usize) -> Connection {
        let address = cluster.nodes()[node].kafka().unwrap();
        Connection(environment::real::environment().network.connect(address).await.unwrap())
    }

    /// Connects to the leader, once its Kafka address is recorded in the log.
    async fn to_leader(cluster: &LocalCluster) -> Connection {
        loop {
            let node = cluster.leader().await.unwrap();
            let mut connection = Connection::to(cluster, node).await;
            let named = connection.call(&FindCoordinator::default()).await.endpoint;
            if cluster.nodes()[node].kafka() == Some(&format!("{}:{}", named.host, named.port)) {
                return connection;
            }
        }
    }

    /// Sends raw bytes, and returns the next frame, or `None` if the node closes the connection.
    async fn send_raw(&mut self, bytes: &[u8]) -> Option<Bytes> {
        self.0.write_all(bytes).await.ok()?;
        let mut frame = vec![0; self.0.read_u32().await.ok()? as usize];
        self.0.read_exact(&mut frame).await.ok()?;
        Some(frame.into())
    }

    async fn call<C: Call>(&mut self, request: &C) -> C::Response {
        kafka::response::<C>(self.send_raw(&kafka::frame(1, request)).await.unwrap())
            .unwrap()
            .1
    }

    async fn call_in<C: Call>(&mut self, version: i16, request: &C) -> C::Response {
        let frame = self.send_raw(&kafka::frame_in(version, 1, request)).await.unwrap();
        kafka::response_in::<C>(version, frame).unwrap().1
    }

    /// Looks up an offset in partition 0.
    async fn offset_at(&mut self, topic: &str, time_ms: i64, isolation: i8) -> ListedOffset {
        let query = OffsetQuery {
            time_ms,
            ..Default::default()
        };
        let request = ListOffsets {
            isolation,
            topics: vec![(topic.into(), vec![query])],
            ..Default::default()
        };
        self.call_in(10, &request).await.topics.remove(0).1.remove(0)
    }

    async fn produce(&mut self, topic: &str, batch: Bytes) -> Produced {
        self.call(&produce(topic, batch)).await.topics.remove(0).1.remove(0)
    }

    async fn fetch(&mut self, request: &Fetch) -> FetchedPartition {
        self.call(request).await.topics.remove(0).1.remove(0)
    }
}

fn produce(topic: &str, batch: Bytes) -> Produce {
    Produce {
        acks: -1,
        topics: vec![(topic.into(), vec![(0, batch)])],
        ..Default::default()
    }
}

fn fetch(topic: &str, offset: i64) -> Fetch {
    let bytes_max = i32::MAX;
    Fetch {
        bytes_max,
        topics: vec![(
            topic.into(),
            vec![FetchPartition {
                offset,
                bytes_max,
                ..Default::default()
            }],
        )],
        ..Default::default()
    }
}

/// Encodes a batch of key-value records, with timestamps one millisecond apart starting at `time`.
fn batch_of(records: &[(&str, &str)], time: u64, sequenced: Option<Sequenced>) -> Bytes {
    let records = (0..).zip(records).map(|(position, (key, value))| {
        let [key, value] = [key, value].map(|text| Some(text.to_string().into()));
        (
            Offset(position),
            Record {
                time: TimeMs(time + position),
                key,
                value,
                headers: Vec::new(),
            },
        )
    });
    batch::encode(&records.collect::<Vec<_>>(), sequenced)
}

/// Formats each fetched record as its offset and its value.
fn values(mut fetched: FetchedPartition) -> Vec<String> {
    let mut values = Vec::new();
    while !fetched.batches.is_empty() {
        for (offset, record) in Batch::take(&mut fetched.batches).unwrap().records().unwrap() {
            values.push(format!("{offset} {}", String::from_utf8_lossy(&record.value.unwrap())));
        }
    }
    values
}
