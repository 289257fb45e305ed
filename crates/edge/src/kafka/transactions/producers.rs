//! DescribeProducers.

use std::collections::BTreeMap;
use std::sync::Arc;

use kafka::messages::{ActiveProducer, ByTopic, DescribeProducers, DescribeProducersResponse, PartitionProducers};
use machine::kafka::{Code, KafkaError, PartitionProducer, ProducerQuery};

use crate::kafka::connection::{Connection, find};
use crate::kafka::log::fetch::read_error_code;
use crate::kafka::{Broker, add, distinct, flat};

type Producers<'t> = BTreeMap<&'t str, BTreeMap<u32, Vec<PartitionProducer>>>;

impl Connection {
    pub(in crate::kafka) async fn describe_producers(&self, request: DescribeProducers) -> DescribeProducersResponse {
        let (found, mut response) = (
            self.broker.producers_of(&request.topics).await,
            DescribeProducersResponse::default(),
        );
        let (catalog, state) = (self.broker.cluster.catalog(), self.broker.topics.state().1);
        for (topic, &partition) in distinct(flat(&request.topics)) {
            let mut producers = Vec::new();
            let done = found.as_ref().map_err(Clone::clone).and_then(|found| {
                let (source, stream) = find(&catalog, topic, partition)?;
                self.require(&source.read_permission(), Code::TOPIC_AUTHORIZATION_FAILED)?;
                producers.extend(found[topic][&partition].iter().map(|it| {
                    ActiveProducer {
                        id: it.producer.id as i64,
                        epoch: it.producer.epoch.into(),
                        last_sequence: it.last_sequence as i32,
                        last_time_ms: it.used.0 as i64,
                        coordinator_epoch: 0,
                        transaction_start: state
                            .transaction_start(&stream, it.producer.id)
                            .map_or(-1, |first| first.0 as i64),
                    }
                }));
                Ok(())
            });
            add(
                &mut response.topics,
                topic,
                PartitionProducers {
                    partition,
                    outcome: done.into(),
                    producers,
                },
            );
        }
        response
    }
}

impl Broker {
    /// Returns an entry for each requested partition.
    async fn producers_of<'t>(&self, requested: &'t ByTopic<u32>) -> Result<Producers<'t>, KafkaError> {
        let catalog = self.fresh().await?;
        let existing = flat(requested)
            .into_iter()
            .filter(|(topic, partition)| find(&catalog, topic, **partition).is_ok());
        let partitions = Arc::new(
            existing
                .map(|(topic, partition)| (topic.to_owned(), *partition))
                .collect(),
        );
        let (mut found, mut next) = (Producers::new(), Some(Vec::new()));
        for (topic, partition) in flat(requested) {
            found.entry(topic).or_default().insert(*partition, Vec::new());
        }
        while let Some(cursor) = next {
            let page = self
                .topics
                .producers(ProducerQuery {
                    partitions: Arc::clone(&partitions),
                    cursor,
                })
                .await
                .map_err(|error| read_error_code(&error))?;
            next = page.1;
            for producer in page.0 {
                if let Some(producers) = found
                    .get_mut(&*producer.topic)
                    .and_then(|it| it.get_mut(&producer.partition))
                {
                    producers.push(producer);
                }
            }
        }
        Ok(found)
    }
}
