//! The bytes that Kafka producers commit per round trip, and the round trips of a transaction.

use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use futures::future::{Either, select};
use kafka::messages::{AddPartitionsToTxn, EndTxn, InitProducerId, Produce};
use machine::Offset;
use machine::kafka::{Code, Record, Sequenced};

use crate::growth::comparison::{Figures, compare};
use crate::growth::{Arguments, CONNECTIONS, without_errors};
use crate::load::{self, Load, Work, key, value};
use crate::report::median;
use crate::systems::kafka_port::{Connection, TOPIC};
use crate::systems::{Cluster, System};

const ROUND_TRIP: Duration = Duration::from_millis(200);
/// Each producer has five batches of half a megabyte in flight.
const BULK: Load = Load {
    work: Work::Write {
        bytes: 10_000,
        batch: 50,
    },
    in_flight: 5 * PRODUCERS,
    keys: load::KEYS,
};
const PRODUCERS: usize = 2 * CONNECTIONS;
const LIGHT_LOAD_INTERVAL: Duration = Duration::from_millis(10);
const TRANSACTIONS: u32 = 7;

pub async fn run(arguments: &Arguments) -> anyhow::Result<()> {
    compare(arguments, "Kafka with 200 ms between nodes", async |binary| {
        let programs = binary.programs(&arguments.application);
        let (cluster, _relays) = super::start(arguments, System::SeachangeKafka, &programs, ROUND_TRIP).await?;
        measure(arguments, &cluster).await.with_context(|| cluster.log_ends())
    })
    .await
}

async fn measure(arguments: &Arguments, cluster: &Cluster) -> anyhow::Result<Figures> {
    let leader = &cluster.kafka_addresses()[cluster.leader().await?];
    let (light, transactional) = (Connection::to(leader).await?, Connection::to(leader).await?);
    let light_load = async {
        loop {
            let light = light.clone();
            tokio::spawn(async move { light.write(&[key(0)], value(100)).await });
            tokio::time::sleep(LIGHT_LOAD_INTERVAL).await;
        }
    };
    let mut figures = Figures::default();
    let Either::Left((round_trips, _)) = select(Box::pin(transactions(&transactional)), Box::pin(light_load)).await;
    figures.add(
        "round trips per transaction, beside 100 records per second",
        round_trips?,
    );
    let connections = cluster.connect(PRODUCERS, true).await?;
    let measured = load::run(BULK, arguments.length(), &connections, async || ()).await?;
    without_errors(&measured)?;
    figures.add(
        "MB per round trip",
        measured.per_second * 0.01 * ROUND_TRIP.as_secs_f64(),
    );
    Ok(figures)
}

/// Returns the median round trips of a transaction that adds a partition, writes one record and commits.
async fn transactions(connection: &Connection) -> anyhow::Result<f64> {
    let id = "bench".to_owned();
    let init = InitProducerId {
        transactional_id: Some(id.clone()),
        timeout_ms: 60_000,
        ..InitProducerId::default()
    };
    let issued = connection.call(init).await?;
    let mut end = EndTxn {
        transactional_id: id.clone(),
        commits: true,
        ..EndTxn::default()
    };
    (end.producer.id, end.producer.epoch) = (issued.producer, issued.epoch);
    let mut round_trips = Vec::new();
    for first in 0..TRANSACTIONS {
        let began = Instant::now();
        let add = AddPartitionsToTxn {
            transactional_id: id.clone(),
            producer: end.producer.clone(),
            topics: vec![(TOPIC.to_owned(), vec![0])],
        };
        connection.call(add).await?;
        let (producer, epoch) = (issued.producer as u64, issued.epoch as u16);
        let sequenced = Sequenced { producer, epoch, first };
        let batch = kafka::batch::encode_transactional(&[(Offset(0), Record::default())], sequenced);
        let produce = Produce {
            transactional_id: Some(id.clone()),
            acks: -1,
            topics: vec![(TOPIC.into(), vec![(0, batch)])],
            ..Produce::default()
        };
        let response = connection.call(produce).await?;
        ensure!(response.topics[0].1[0].code == Code::NONE, "{response:?}");
        connection.call(end.clone()).await?;
        round_trips.push(began.elapsed().div_duration_f64(ROUND_TRIP));
    }
    Ok(median(round_trips))
}
