//! An idempotent Kafka producer that is configured only with the first cluster's brokers, and the check of its records.

use std::collections::BTreeMap;

use anyhow::{Context, anyhow};
use client::Admin;
use client::wire::TopicRequest;
use environment::Environment;
use kafka::batch::{self, Batch};
use kafka::messages::{Fetch, FetchPartition, InitProducerId, Metadata, Produce};
use machine::kafka::{KafkaError, Record, Sequenced};
use machine::{Offset, TimeMs};

use crate::commands::demo::broker::{accept, call};
use crate::commands::demo::tables::report::WritesReport;

/// The topic, which has one partition.
const TOPIC: &str = "notices";
/// The maximum size of a response to a fetch.
const FETCH_BYTES: i32 = 1 << 20;

/// A client of the topic.
pub struct Topic<'e> {
    /// The Kafka addresses of the first cluster.
    bootstrap: Vec<String>,
    producer: u64,
    environment: &'e Environment,
}

impl<'e> Topic<'e> {
    /// Creates the topic, and registers a producer.
    pub async fn create(admin: &Admin, bootstrap: Vec<String>, environment: &'e Environment) -> anyhow::Result<Self> {
        let request = TopicRequest {
            partitions: Some(1),
            configs: BTreeMap::new(),
        };
        admin.create_topic(TOPIC, &request).await?;
        let mut topic = Topic {
            bootstrap,
            producer: 0,
            environment,
        };
        let registered = call(environment, &topic.leader().await?, &InitProducerId::default()).await?;
        accept(registered.code)?;
        topic.producer = registered.producer.try_into()?;
        Ok(topic)
    }

    /// Writes the record with the given sequence number, which is also its value.
    pub async fn produce(&self, number: u64) -> anyhow::Result<()> {
        let sequenced = Sequenced {
            producer: self.producer,
            epoch: 0,
            first: number.try_into()?,
        };
        let record = Record {
            time: TimeMs(self.environment.clock.wall_ms()),
            key: None,
            value: Some(number.to_string().into()),
            headers: Vec::new(),
        };
        let batch = batch::encode(&[(Offset(0), record)], Some(sequenced));
        let request = Produce {
            acks: -1,
            topics: vec![(TOPIC.into(), vec![(0, batch)])],
            ..Produce::default()
        };
        let response = call(self.environment, &self.leader().await?, &request).await?;
        let produced = response.topics.iter().flat_map(|(_, partitions)| partitions).next();
        accept(produced.context("the response names no partition")?.code)
    }

    /// Reads the whole topic, and counts the acknowledged records that are missing or duplicated.
    pub async fn verify(&self, report: &mut WritesReport) -> anyhow::Result<()> {
        let (leader, mut next) = (self.leader().await?, 0);
        let mut copies = vec![0_u64; usize::try_from(report.acknowledged)?];
        loop {
            let records = self.fetch(&leader, next).await?;
            let Some((last, _)) = records.last() else { break };
            next = last.0 + 1;
            for (_, record) in &records {
                let text = record
                    .value
                    .as_deref()
                    .and_then(|value| std::str::from_utf8(value).ok());
                if let Some(count) = text.and_then(|text| copies.get_mut(text.parse::<usize>().ok()?)) {
                    *count += 1;
                }
            }
        }
        report.lost = copies.iter().filter(|count| **count == 0).count() as u64;
        report.doubled = copies.iter().filter(|count| **count > 1).count() as u64;
        Ok(())
    }

    async fn fetch(&self, broker: &str, offset: u64) -> anyhow::Result<Vec<(Offset, Record)>> {
        let partition = FetchPartition {
            offset: offset.try_into()?,
            bytes_max: FETCH_BYTES,
            ..FetchPartition::default()
        };
        let request = Fetch {
            bytes_max: FETCH_BYTES,
            topics: vec![(TOPIC.into(), vec![partition])],
            ..Fetch::default()
        };
        let damaged = |error: KafkaError| anyhow!("a record batch is damaged: {error:?}");
        let mut records = Vec::new();
        for mut fetched in call(self.environment, broker, &request)
            .await?
            .topics
            .into_iter()
            .flat_map(|(_, all)| all)
        {
            accept(fetched.code)?;
            while !fetched.batches.is_empty() {
                let batch = Batch::take(&mut fetched.batches).map_err(damaged)?;
                records.extend(batch.records().map_err(damaged)?);
            }
        }
        // A batch can begin before the requested offset.
        records.retain(|(at, _)| at.0 >= offset);
        Ok(records)
    }

    /// Returns the address of the partition's leader, which after a switch is a node of the other cluster.
    async fn leader(&self) -> anyhow::Result<String> {
        let request = Metadata {
            topics: Some(vec![TOPIC.into()]),
            may_create: false,
            ..Metadata::default()
        };
        for broker in &self.bootstrap {
            let Ok(metadata) = call(self.environment, broker, &request).await else {
                continue;
            };
            let partition = metadata.topics.first().and_then(|topic| topic.partitions.first());
            let mut endpoints = metadata.brokers.iter().map(|broker| &broker.endpoint);
            if let Some(leader) = partition.and_then(|it| endpoints.find(|endpoint| endpoint.node == it.leader)) {
                return Ok(format!("{}:{}", leader.host, leader.port));
            }
        }
        Err(anyhow!("no broker knows the leader of topic {TOPIC}"))
    }
}
