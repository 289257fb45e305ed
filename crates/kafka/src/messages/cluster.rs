//! Version negotiation, authentication, and the discovery of brokers.

use bytes::Bytes;
use machine::kafka::Code;

use super::{ByTopic, Outcome};
use crate::wire::{Uuid, messages};

messages! {
    ApiVersions { software_name: String [3..], software_version: String [3..] }
    ApiVersionsResponse { code: Code, apis: Vec<ApiRange>, throttle_ms: i32 [1..] } + tagged {
        0 => supported_features: Vec<SupportedFeature>,
        1 => features_epoch: i64 = -1,
        2 => finalized_features: Vec<FinalizedFeature>,
    }
    ApiRange { key: i16, min: i16, max: i16 }
    SupportedFeature { name: String, min: i16, max: i16 }
    FinalizedFeature { name: String, max: i16, min: i16 }

    SaslHandshake { mechanism: String }
    SaslHandshakeResponse { code: Code, mechanisms: Vec<String> }
    SaslAuthenticate { bytes: Bytes }
    SaslAuthenticateResponse { outcome: Outcome, bytes: Bytes, lifetime_ms: i64 [1..] }

    Metadata {
        topics: Option<Vec<MetadataTopic>>,
        may_create: bool [4..] = true,
        with_cluster_operations: bool [8..=10],
        with_topic_operations: bool [8..],
    }
    MetadataTopic { id: Uuid [10..], name: Option<String> }
    MetadataResponse {
        throttle_ms: i32 [3..],
        brokers: Vec<Broker>,
        cluster: String [2..],
        controller: i32 [1..],
        topics: Vec<TopicMetadata>,
        operations: i32 [8..=10] = i32::MIN,
        code: Code [13..],
    }
    Broker { endpoint: Endpoint, rack: Option<String> [1..] }
    Endpoint { node: i32 = -1, host: String, port: i32 = -1 }
    TopicMetadata {
        code: Code,
        name: Option<String>,
        id: Uuid [10..],
        is_internal: bool [1..],
        partitions: Vec<PartitionMetadata>,
        operations: i32 [8..] = i32::MIN,
    }
    PartitionMetadata {
        code: Code,
        partition: u32,
        leader: i32,
        leader_epoch: i32 [7..],
        replicas: Vec<i32>,
        in_sync: Vec<i32>,
        offline: Vec<i32> [5..],
    }

    FindCoordinator { key: String [..4], key_type: i8 [1..], keys: Vec<String> [4..] }
    FindCoordinatorResponse {
        throttle_ms: i32 [1..],
        code: Code [..4],
        message: Option<String> [1..4],
        endpoint: Endpoint [..4],
        coordinators: Vec<FoundCoordinator> [4..],
    }
    FoundCoordinator { key: String, endpoint: Endpoint, outcome: Outcome }

    DescribeCluster { with_operations: bool, endpoint_type: i8 [1..] = 1, with_fenced: bool [2..] }
    DescribeClusterResponse {
        throttle_ms: i32,
        outcome: Outcome,
        endpoint_type: i8 [1..] = 1,
        cluster: String,
        controller: i32 = -1,
        brokers: Vec<DescribedBroker>,
        operations: i32 = i32::MIN,
    }
    DescribedBroker { endpoint: Endpoint, rack: Option<String>, is_fenced: bool [2..] }

    DescribeLogDirs { topics: Option<ByTopic<u32>> }
    DescribeLogDirsResponse { throttle_ms: i32, code: Code [3..], directories: Vec<LogDir> }
    LogDir {
        code: Code,
        path: String,
        topics: ByTopic<StoredPartition>,
        total_bytes: i64 [4..] = -1,
        usable_bytes: i64 [4..] = -1,
    }
    StoredPartition { partition: u32, bytes: i64, lag: i64, is_future: bool }
}

impl From<&str> for MetadataTopic {
    fn from(name: &str) -> MetadataTopic {
        MetadataTopic {
            id: Uuid::default(),
            name: Some(name.to_owned()),
        }
    }
}
