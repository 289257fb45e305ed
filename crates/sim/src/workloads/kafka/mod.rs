//! Idempotent producers write to a topic and a consumer group reads it, over the Kafka protocol. From level 3 on, a
//! transactional producer runs beside them.

pub(super) mod admin;
pub(super) mod connection;
mod consumer;
pub(super) mod import;
mod model;
mod producer;
mod transactions;

use futures::future::{try_join_all, try_join3};
use kafka::messages::{CreateTopics, NewTopic};
use machine::Feature;
use machine::kafka::Code;
use parking_lot::Mutex;

use self::connection::{Connection, accept};
use self::consumer::Consumer;
use self::model::Model;
use self::producer::Producer;
pub(super) use self::transactions::{run_through_losses, run_through_recoveries};
use super::context::Context;
use crate::oracles::watch::Finding;

const TOPIC: &str = "orders";
const PARTITIONS: u8 = 3;
const PRODUCERS: u32 = 2;
const CONSUMERS: u32 = 2;
/// A retention of twenty years. It is longer than any injected clock skew, and shorter than the age of the producers'
/// timestamps, which are 0.
const BACKFILL_RETENTION_MS: &str = "630720000000";

pub(super) async fn run(context: &Context) -> Result<(), Finding> {
    context.retry(|| create_topic(context)).await;
    let model = Mutex::new(Model::default());
    let producers = async {
        try_join_all((0..PRODUCERS).map(|number| Producer::run(context, &model, number))).await?;
        model.lock().producers_stopped = true;
        Ok(())
    };
    let consumers = try_join_all((0..CONSUMERS).map(|_| Consumer::new(context, &model).run()));
    try_join3(producers, consumers, transactions::run(context))
        .await
        .map(drop)
}

/// The reason for which a client abandons its current request.
enum Failure {
    /// An error that an injected fault may have caused. The client reconnects and retries.
    Transient(anyhow::Error),
    Violation(Finding),
}

impl From<anyhow::Error> for Failure {
    fn from(error: anyhow::Error) -> Failure {
        Failure::Transient(error)
    }
}

impl From<Finding> for Failure {
    fn from(finding: Finding) -> Failure {
        Failure::Violation(finding)
    }
}

/// Records a transient failure and ignores it. Returns a violation as an error.
fn tolerate(context: &Context, result: Result<(), Failure>) -> Result<(), Finding> {
    match result {
        Ok(()) => {}
        Err(Failure::Transient(error)) => context.record_error(error),
        Err(Failure::Violation(finding)) => return Err(finding),
    }
    Ok(())
}

async fn create_topic(context: &Context) -> anyhow::Result<()> {
    // With either configuration, clock skew cannot cause a record to be rejected or to expire.
    let configs = if context.admin.level().await?.level >= Feature::AppendTimes.level().0 {
        [
            ("message.timestamp.type", "CreateTime"),
            ("retention.ms", BACKFILL_RETENTION_MS),
        ]
    } else {
        [("message.timestamp.type", "LogAppendTime"), ("retention.ms", "-1")]
    };
    create(context, TOPIC, PARTITIONS.into(), &configs).await
}

async fn create(context: &Context, name: &str, partitions: i32, configs: &[(&str, &str)]) -> anyhow::Result<()> {
    let topic = NewTopic {
        name: name.to_owned(),
        partitions,
        configs: Vec::from_iter(configs.iter().map(|&(name, value)| (name.into(), Some(value.into())))),
        ..NewTopic::default()
    };
    let request = CreateTopics {
        topics: vec![topic],
        ..CreateTopics::default()
    };
    let response = Connection::to_listed(context).await?.call(&request).await?;
    match response.topics.first().map(|topic| topic.code) {
        Some(Code::TOPIC_ALREADY_EXISTS) => Ok(()),
        Some(code) => accept("CreateTopics", code),
        None => anyhow::bail!("CreateTopics returned no topic"),
    }
}
