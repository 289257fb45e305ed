//! DescribeLogDirs: the size of each partition on this node.

use std::collections::{BTreeMap, BTreeSet};

use kafka::messages::{DescribeLogDirs, DescribeLogDirsResponse, LogDir, StoredPartition};

use crate::kafka::add;
use crate::kafka::connection::Connection;

/// The name of the only directory. It is not a path, because clients need not know the node's file system.
const DIRECTORY: &str = "streams";

impl Connection {
    pub(in crate::kafka) fn describe_log_dirs(&self, request: DescribeLogDirs) -> DescribeLogDirsResponse {
        let (catalog, streams) = (self.broker.cluster.catalog(), self.broker.cluster.streams());
        let mut requested = BTreeMap::<String, BTreeSet<u32>>::new();
        for (topic, partitions) in request.topics.iter().flatten() {
            requested.entry(topic.clone()).or_default().extend(partitions);
        }
        let mut directory = LogDir {
            path: DIRECTORY.to_owned(),
            ..LogDir::default()
        };
        for name in catalog.topic_names() {
            let source = catalog.source(&name);
            let Some(source) = source.filter(|_| catalog.lists_topic(self.caller(), &name)) else {
                continue;
            };
            let is_requested = |partition: &u32| {
                request.topics.is_none() || requested.get(&name).is_some_and(|it| it.contains(partition))
            };
            for partition in (0..source.partitions()).filter(is_requested) {
                let status = source.stream(partition).and_then(|stream| streams.get(&stream));
                let stored = StoredPartition {
                    partition,
                    bytes: status.map_or(0, |status| status.bytes as i64),
                    ..StoredPartition::default()
                };
                add(&mut directory.topics, name.as_str(), stored);
            }
        }
        DescribeLogDirsResponse {
            directories: vec![directory],
            ..Default::default()
        }
    }
}
