//! An idempotent Kafka producer that pipelines batches of commands. No other client causes replies in their topic, so the
//! acknowledged offsets count the commands that have run.

use std::collections::VecDeque;
use std::time::Duration;

use kafka::batch;
use kafka::messages::{InitProducerId, Produce};
use machine::Offset;
use machine::kafka::{Code, Record, Sequenced};

use super::{APPLICATION, IN_ORDER};
use crate::oracles::watch::Finding;
use crate::workloads::context::{Context, TIMEOUT, ensure};
use crate::workloads::kafka::connection::{Connection, accept};

const IN_FLIGHT: usize = 4;
const COMMANDS_MAX: u64 = 12;

/// A request, with the number of commands in all earlier ones.
type Batch = (Produce, u32);

pub(super) async fn run(context: &Context) -> Result<(), Finding> {
    let producer = context.retry(|| producer_id(context)).await;
    let (mut unacknowledged, mut first) = (VecDeque::new(), 0);
    while !context.should_stop() {
        context.pause().await;
        while unacknowledged.len() < IN_FLIGHT {
            let count = 1 + context.below(COMMANDS_MAX);
            let record = |offset| {
                let flag = u8::from(context.below(4) == 0);
                let (key, value) = (Some("run".into()), Some(format!("\"{flag}99999999000\"").into()));
                (
                    Offset(offset),
                    Record {
                        key,
                        value,
                        ..Record::default()
                    },
                )
            };
            let sequenced = Sequenced {
                producer,
                epoch: 0,
                first,
            };
            let batch = batch::encode(&Vec::from_iter((0..count).map(record)), Some(sequenced));
            let request = Produce {
                acks: -1,
                topics: vec![(format!("{APPLICATION}.commands.in").as_str().into(), vec![(0, batch)])],
                ..Produce::default()
            };
            unacknowledged.push_back((request, first));
            first += count as u32;
        }
        match send(context, &mut unacknowledged).await {
            Ok(checked) => checked?,
            Err(error) => context.record_error(error),
        }
    }
    Ok(())
}

async fn producer_id(context: &Context) -> anyhow::Result<u64> {
    let response = Connection::to_any(context)
        .await?
        .call(&InitProducerId::default())
        .await?;
    accept("InitProducerId", response.code)?;
    Ok(response.producer as u64)
}

/// Sends all batches to a random broker, and removes the acknowledged ones.
async fn send(context: &Context, batches: &mut VecDeque<Batch>) -> anyhow::Result<Result<(), Finding>> {
    let mut connection = Connection::to_any(context).await?;
    for (request, _) in &*batches {
        connection.send(request).await?;
        context.environment.sleep(Duration::from_millis(context.below(8))).await;
    }
    while let Some(&(_, first)) = batches.front() {
        let response = connection.receive::<Produce>(TIMEOUT).await?;
        let produced = &response.topics[0].1[0];
        if produced.code != Code::OUT_OF_ORDER_SEQUENCE_NUMBER {
            accept("Produce", produced.code)?;
        }
        let observed = || format!("after {first} acknowledged Kafka commands, the response is {produced:?}");
        if let Err(finding) = ensure(produced.base == i64::from(first), IN_ORDER, observed) {
            return Ok(Err(finding));
        }
        batches.pop_front();
    }
    Ok(Ok(()))
}
