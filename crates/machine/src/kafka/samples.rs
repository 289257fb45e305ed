//! Test data: an entry for every operation, ordered so that each one succeeds.

use super::model::group::{Identity, Member};
use super::model::operation::{
    Cleaning, Committed, GroupStep, Operation, Produce, ProducePayload, Record, Request, Sequenced,
};
use super::model::topic::{ChangeTopic, TopicStep};
use crate::{Body, Caller, Offset, TimeMs};

pub(crate) fn entries() -> Vec<Body> {
    let change = |topic: &str, step| {
        let topic = topic.into();
        Body::ChangeTopic(ChangeTopic { topic, step })
    };
    let create = |policy: &str| {
        let configs = [("cleanup.policy".into(), Some(policy.into()))].into();
        change(policy, TopicStep::Create { partitions: 2, configs })
    };
    let in_group = |step| Operation::Group {
        group: "g".into(),
        step,
    };
    let ask = |operation| {
        let caller = Some(Caller::named("ada"));
        Body::Kafka(vec![Request { caller, operation }])
    };
    let (before, configs) = (Offset(2), [("retention.ms".into(), None)].into());
    let mut all = vec![create("compact"), create("delete")];
    all.extend(of_a_producer().map(ask));
    all.extend(of_a_group().map(in_group).map(ask));
    all.extend([
        Body::CleanTopics(Cleaning::Compact {
            stream: "3-compact.1".into(),
            before,
        }),
        Body::CleanTopics(Cleaning::Expire),
        change(
            "delete",
            TopicStep::Alter {
                partitions: Some(3),
                configs,
            },
        ),
        change("delete", TopicStep::Trim { partition: 1, before }),
        change("compact", TopicStep::Delete),
    ]);
    all
}

fn of_a_producer() -> [Operation; 3] {
    let sequenced = Some(Sequenced {
        producer: 9,
        epoch: 1,
        first: 0,
    });
    let produce = |topic: &str, load| Operation::Produce {
        produce: Produce {
            topic: topic.into(),
            partition: 1,
            sequenced,
            load,
        },
    };
    let record = Record {
        time: TimeMs(7),
        key: Some("key".into()),
        value: Some("value".into()),
        headers: vec![("header".into(), None)],
    };
    let (bytes, records) = ("batch".into(), vec![record; 3]);
    [
        Operation::NewProducer,
        produce("delete", ProducePayload::Batch { count: 3, bytes }),
        produce("compact", ProducePayload::Records { records }),
    ]
}

fn of_a_group() -> [GroupStep; 7] {
    let instance = Some("box".to_owned());
    let by = Identity {
        id: "a".into(),
        instance: instance.clone(),
        generation: 1,
    };
    let member = Member {
        instance: instance.clone(),
        client: "kcat".into(),
        host: "127.0.0.1".into(),
        session_ms: 10_000,
        rebalance_ms: 30_000,
        protocols: vec![("range".into(), "topics".into())],
        ..Member::default()
    };
    let offsets = vec![Committed {
        topic: "delete".into(),
        partition: 1,
        offset: Some(Offset(2)),
        metadata: "its own".into(),
    }];
    [
        GroupStep::Join {
            id: "a".into(),
            is_new: true,
            protocol_type: "consumer".into(),
            member,
        },
        GroupStep::Settle { generation: 0 },
        GroupStep::Assign {
            by: by.clone(),
            assignments: [("a".into(), "all".into())].into(),
        },
        GroupStep::Commit { by: Some(by), offsets },
        GroupStep::Evict {
            members: vec!["b".into()],
        },
        GroupStep::Leave {
            id: "a".into(),
            instance,
        },
        GroupStep::Delete,
    ]
}
