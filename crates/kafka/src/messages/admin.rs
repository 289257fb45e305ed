//! The administration of topics, configs and ACLs.

use machine::kafka::Code;

use super::{ByTopic, Outcome};
use crate::wire::{Uuid, messages};

messages! {
    CreateTopics { topics: Vec<NewTopic>, timeout_ms: i32, validate_only: bool [1..] }
    NewTopic {
        name: String,
        partitions: i32,
        replicas: i16,
        assignments: Vec<(u32, Vec<i32>)>,
        configs: Vec<(String, Option<String>)>,
    }
    CreateTopicsResponse { throttle_ms: i32 [2..], topics: Vec<CreatedTopic> }
    CreatedTopic {
        name: String,
        id: Uuid [7..],
        code: Code,
        message: Option<String> [1..],
        partitions: i32 [5..] = -1,
        replicas: i16 [5..] = -1,
        configs: Vec<CreatedConfig> [5..],
    }
    CreatedConfig { name: String, value: String, is_read_only: bool, source: i8, is_sensitive: bool }

    CreatePartitions { topics: Vec<NewPartitions>, timeout_ms: i32, validate_only: bool }
    NewPartitions { name: String, count: i32, assignments: Option<Vec<Replicas>> }
    Replicas { brokers: Vec<i32> }
    CreatePartitionsResponse { throttle_ms: i32, topics: Vec<(String, Outcome)> }

    DeleteTopics { topics: Vec<TopicToDelete> [6..], names: Vec<String> [..6], timeout_ms: i32 }
    TopicToDelete { name: Option<String>, id: Uuid }
    DeleteTopicsResponse { throttle_ms: i32 [1..], topics: Vec<DeletedTopic> }
    DeletedTopic { name: Option<String>, id: Uuid [6..], code: Code, message: Option<String> [5..] }

    DeleteRecords { topics: ByTopic<(u32, i64)>, timeout_ms: i32 }
    DeleteRecordsResponse { throttle_ms: i32, topics: ByTopic<Trimmed> }
    Trimmed { partition: u32, start: i64, code: Code }

    Resource { kind: i8, name: String }
    DescribeConfigs {
        resources: Vec<(Resource, Option<Vec<String>>)>,
        with_synonyms: bool [1..],
        with_documentation: bool [3..],
    }
    DescribeConfigsResponse { throttle_ms: i32, resources: Vec<DescribedResource> }
    DescribedResource { outcome: Outcome, resource: Resource, configs: Vec<DescribedConfig> }
    DescribedConfig {
        name: String,
        value: String,
        is_read_only: bool,
        is_default: bool [0],
        source: i8 [1..],
        is_sensitive: bool,
        synonyms: Vec<Synonym> [1..],
        value_type: i8 [3..],
        documentation: Option<String> [3..],
    }
    Synonym { name: String, value: String, source: i8 }

    AlterConfigs { resources: Vec<(Resource, Vec<NewConfig>)>, validate_only: bool }
    NewConfig { name: String, value: Option<String> }
    AlterConfigsResponse { throttle_ms: i32, resources: Vec<(Outcome, Resource)> }
    IncrementalAlterConfigs { resources: Vec<(Resource, Vec<ConfigChange>)>, validate_only: bool }
    ConfigChange { name: String, operation: i8, value: Option<String> }

    // In a filter, null matches any value. Version 0 has only literal patterns.
    AclResource { kind: i8, name: Option<String>, pattern: i8 [1..] = 3 }
    AclEntry { principal: Option<String>, host: Option<String>, operation: i8, permission: i8 }
    Acl { resource: AclResource, entry: AclEntry }
    DescribeAcls { filter: Acl }
    DescribeAclsResponse { throttle_ms: i32, outcome: Outcome, resources: Vec<(AclResource, Vec<AclEntry>)> }
    CreateAcls { acls: Vec<Acl> }
    CreateAclsResponse { throttle_ms: i32, outcomes: Vec<Outcome> }
    DeleteAcls { filters: Vec<Acl> }
    DeleteAclsResponse { throttle_ms: i32, filters: Vec<(Outcome, Vec<(Outcome, Acl)>)> }
}
