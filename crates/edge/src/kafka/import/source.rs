//! A client of the source cluster, which sends each request to the broker that can serve it.

use std::collections::BTreeMap;
use std::time::Duration;

use credentials::kafka_source::KafkaSources;
use environment::{Environment, Instant, timeout};
use kafka::Call;
use kafka::messages::{
    ByTopic, Endpoint, Fetch, FetchPartition, FetchedPartition, ListOffsets, Metadata, OffsetQuery, READ_COMMITTED,
    TopicMetadata, TopicRef,
};
use machine::Offset;
use machine::migration::model::kafka_import::KafkaSource;

use super::connection::{Connection, accept};
use crate::kafka::add;
use crate::service::Api;

const CONNECT_TIME_MAX: Duration = Duration::from_secs(3);
const CALL_TIME_MAX: Duration = Duration::from_secs(15);
const PIPELINED_MAX: usize = 32;
/// Some releases of Kafka use a fetch's wait as the timeout for tiered storage. Other fetches return at once.
const TIERED_READ_MS: i32 = 5000;
const EARLIEST: i64 = -2;
/// The query for the first offset that is not only in tiered storage, and the first version of ListOffsets that has it.
const EARLIEST_LOCAL: (i64, i16) = (-4, 8);
const LATEST: i64 = -1;

/// The name of a source topic, and a partition number.
pub(super) type Key = (String, u32);

/// The offsets of a source partition.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Bounds {
    pub start: Offset,
    /// The first offset of an open transaction, or else the end.
    pub stable: Offset,
    pub end: Offset,
}

pub(super) struct Source {
    environment: Environment,
    sources: KafkaSources,
    bootstrap: Vec<String>,
    /// The cluster's id. If it is empty, the next metadata determines it.
    pub cluster: String,
    pub brokers: BTreeMap<i32, String>,
    pub topics: BTreeMap<String, TopicMetadata>,
    /// The broker that sent the metadata, which also receives the requests that any broker can serve.
    preferred: String,
    versions: BTreeMap<i16, i16>,
    connections: BTreeMap<String, Connection>,
    /// The last error of a broker, and the time until which it is repeated, so that timeouts do not starve the other brokers.
    failures: BTreeMap<String, (Instant, String)>,
}

pub(super) fn address_of(Endpoint { host, port, .. }: &Endpoint) -> String {
    if host.contains(':') {
        format!("[{host}]:{port}")
    } else {
        format!("{host}:{port}")
    }
}

impl Source {
    /// Connects, and reads the metadata.
    pub async fn open(api: &Api, planned: &KafkaSource) -> Result<Source, String> {
        let sources = api
            .kafka_sources
            .clone()
            .ok_or("this node cannot connect to Kafka clusters")?;
        sources.access(&planned.brokers)?;
        let mut source = Source {
            environment: api.environment.clone(),
            sources,
            bootstrap: planned.brokers.clone(),
            cluster: planned.cluster.clone(),
            brokers: BTreeMap::new(),
            topics: BTreeMap::new(),
            preferred: String::new(),
            versions: BTreeMap::new(),
            connections: BTreeMap::new(),
            failures: BTreeMap::new(),
        };
        source.refresh().await.map(|()| source)
    }

    pub async fn refresh(&mut self) -> Result<(), String> {
        let mut addresses =
            crate::kafka::distinct(self.bootstrap.iter().chain(self.brokers.values()).cloned().collect());
        // An isolated broker can keep sending outdated metadata, so each refresh starts with another one.
        let next = addresses
            .iter()
            .position(|it| *it == self.preferred)
            .map_or(0, |last| last + 1);
        addresses.rotate_left(next);
        let mut errors = Vec::new();
        for address in addresses {
            match self
                .call(
                    &address,
                    Metadata {
                        may_create: false,
                        ..Metadata::default()
                    },
                )
                .await
            {
                Ok(metadata) if !self.cluster.is_empty() && metadata.cluster != self.cluster => {
                    errors.push(format!("broker {address} now belongs to another cluster"))
                }
                Ok(metadata) if metadata.brokers.is_empty() => {
                    errors.push(format!("broker {address} is still starting"))
                }
                Ok(metadata) => {
                    self.brokers = metadata
                        .brokers
                        .iter()
                        .map(|it| (it.endpoint.node, address_of(&it.endpoint)))
                        .collect();
                    self.topics = metadata
                        .topics
                        .into_iter()
                        .filter_map(|topic| Some((topic.name.clone()?, topic)))
                        .collect();
                    self.topics
                        .values_mut()
                        .for_each(|topic| topic.partitions.sort_by_key(|it| it.partition));
                    self.versions = self
                        .connections
                        .get(&address)
                        .map(|it| it.versions.clone())
                        .unwrap_or_default();
                    (self.cluster, self.preferred) = (metadata.cluster, address);
                    return Ok(());
                }
                Err(error) => errors.push(error),
            }
        }
        Err(errors.into_iter().min().unwrap_or_default())
    }

    pub fn supports<C: Call>(&self) -> bool {
        self.versions.contains_key(&C::API.key)
    }

    pub fn any_broker(&self) -> String {
        self.preferred.clone()
    }

    pub fn leader(&self, (topic, partition): &Key) -> Result<&String, String> {
        let described = self
            .topics
            .get(topic)
            .and_then(|topic| topic.partitions.get(*partition as usize));
        Ok(described
            .and_then(|it| self.brokers.get(&it.leader))
            .ok_or("it has no leader at the source")?)
    }

    pub async fn call<C: Call>(&mut self, address: &str, request: C) -> Result<C::Response, String> {
        Ok(self
            .call_all(address, &[request])
            .await?
            .pop()
            .ok_or("the source did not respond")?)
    }

    pub async fn call_all<C: Call>(&mut self, address: &str, requests: &[C]) -> Result<Vec<C::Response>, String> {
        // This is no failure of the broker, so it must not suspend other requests.
        if !requests.is_empty() && !self.versions.is_empty() && !self.supports::<C>() {
            return Err(format!("the source does not support {}", C::API.name));
        }
        let (clock, mut responses) = (self.environment.clock.clone(), Vec::new());
        if let Some((_, error)) = self.failures.get(address).filter(|(until, _)| clock.now() < *until) {
            return Err(error.clone());
        }
        for chunk in requests.chunks(PIPELINED_MAX) {
            let (began, was_open) = (clock.now(), self.connections.contains_key(address));
            let mut result = self.attempt(address, chunk).await;
            // A broker closes a connection that is idle, or whose SASL session has expired.
            if result.is_err() && was_open && clock.now() - began < CONNECT_TIME_MAX {
                result = self.attempt(address, chunk).await;
            }
            match result.map_err(|error| format!("broker {address}: {error}")) {
                Ok(received) => responses.extend(received),
                Err(error) => {
                    self.failures.insert(
                        address.to_owned(),
                        (clock.now() + (clock.now() - began) * 2, error.clone()),
                    );
                    return Err(error);
                }
            }
        }
        Ok(responses)
    }

    async fn attempt<C: Call>(&mut self, address: &str, requests: &[C]) -> Result<Vec<C::Response>, String> {
        let environment = &self.environment;
        let mut connection = match self.connections.remove(address) {
            Some(connection) => connection,
            None => {
                let access = self.sources.access(&self.bootstrap)?;
                timeout(
                    environment,
                    CONNECT_TIME_MAX,
                    Connection::open(environment, &access, address),
                )
                .await
                .map_err(|_| "connecting timed out")??
            }
        };
        let responses = timeout(environment, CALL_TIME_MAX, connection.call_all(requests))
            .await
            .map_err(|_| "a request timed out")??;
        self.connections.insert(address.to_owned(), connection);
        Ok(responses)
    }

    /// Returns the offsets of each partition, or the reason why they are unavailable.
    pub async fn bounds(&mut self, keys: Vec<Key>) -> BTreeMap<Key, Result<Bounds, String>> {
        let (mut found, mut by_leader) = (BTreeMap::new(), BTreeMap::<String, Vec<Key>>::new());
        for key in keys {
            match self.leader(&key) {
                Ok(leader) => by_leader.entry(leader.clone()).or_default().push(key),
                Err(error) => drop(found.insert(key, Err(error))),
            }
        }
        for (leader, keys) in by_leader {
            let starts = self.list(&leader, &keys, EARLIEST, 0).await;
            let stables = self.list(&leader, &keys, LATEST, READ_COMMITTED).await;
            let ends = self.list(&leader, &keys, LATEST, 0).await;
            for ((key, start), (stable, end)) in keys.into_iter().zip(starts).zip(stables.into_iter().zip(ends)) {
                found.insert(
                    key,
                    start.and_then(|start| {
                        Ok(Bounds {
                            start,
                            stable: stable?.max(start),
                            end: end?,
                        })
                    }),
                );
            }
        }
        found
    }

    /// Returns whether an offset may be only in the source's tiered storage. A fetch of it is empty while the download is slow.
    pub async fn may_be_remote(&mut self, key: &Key, offset: Offset) -> bool {
        let (query, version) = EARLIEST_LOCAL;
        if self
            .versions
            .get(&<ListOffsets as Call>::API.key)
            .is_some_and(|supported| *supported < version)
        {
            return false;
        }
        let Ok(leader) = self.leader(key).cloned() else {
            return true;
        };
        let local = self.list(&leader, std::slice::from_ref(key), query, 0).await;
        !matches!(local[..], [Ok(start)] if start <= offset)
    }

    async fn list(&mut self, leader: &str, keys: &[Key], time_ms: i64, isolation: i8) -> Vec<Result<Offset, String>> {
        let mut topics = ByTopic::new();
        for (topic, partition) in keys {
            add(
                &mut topics,
                topic.as_str(),
                OffsetQuery {
                    partition: *partition,
                    time_ms,
                    ..OffsetQuery::default()
                },
            );
        }
        let response = match self
            .call(
                leader,
                ListOffsets {
                    isolation,
                    topics,
                    ..ListOffsets::default()
                },
            )
            .await
        {
            Ok(response) => response,
            Err(error) => return vec![Err(error); keys.len()],
        };
        let listed: BTreeMap<_, _> = crate::kafka::flat(&response.topics)
            .into_iter()
            .map(|(topic, it)| ((topic, it.partition), it))
            .collect();
        let offset = |(topic, partition): &Key| {
            let listed = listed
                .get(&(topic.as_str(), *partition))
                .ok_or("the source omitted its offsets")?;
            accept(listed.code)?;
            Ok(Offset(
                listed.offset.try_into().map_err(|_| "the source listed no offset")?,
            ))
        };
        keys.iter().map(offset).collect()
    }

    /// Fetches committed records from partitions that have the same leader. Omits those that did not fit in the response.
    pub async fn fetch(
        &mut self,
        positions: Vec<(Key, Offset)>,
        bytes_max: i32,
    ) -> Vec<(Key, Offset, Result<FetchedPartition, String>)> {
        let (mut results, mut received) = (Vec::new(), self.send_fetch(&positions, bytes_max).await);
        for (key, from) in positions {
            match received.as_mut().map(|all| {
                all.remove(&key)
                    .filter(|it| results.is_empty() || accept(it.code).is_err() || !it.batches.is_empty())
            }) {
                Ok(Some(fetched)) => results.push((key, from, accept(fetched.code).map(|()| fetched))),
                // Only the first partition is guaranteed a batch, and only that batch can be too large for a response.
                _ if !results.is_empty() => {}
                Ok(None) => results.push((key, from, Err(format!("the source sent no records for offset {from}")))),
                Err(error) => results.push((key, from, Err(error.clone()))),
            }
        }
        results
    }

    async fn send_fetch(
        &mut self,
        positions: &[(Key, Offset)],
        bytes_max: i32,
    ) -> Result<BTreeMap<Key, FetchedPartition>, String> {
        let Some((first, _)) = positions.first() else {
            return Ok(BTreeMap::new());
        };
        let (leader, mut request) = (
            self.leader(first)?.clone(),
            Fetch {
                bytes_max,
                isolation: READ_COMMITTED,
                wait_ms_max: TIERED_READ_MS,
                ..Fetch::default()
            },
        );
        for ((topic, partition), from) in positions {
            let position = FetchPartition {
                partition: *partition,
                offset: from.0 as i64,
                start: -1,
                bytes_max,
                ..FetchPartition::default()
            };
            add(&mut request.topics, &TopicRef::from(topic.as_str()), position);
        }
        let response = self.call(&leader, request).await?;
        if let Ok(ms @ 1..) = u64::try_from(response.throttle_ms) {
            self.environment
                .sleep(Duration::from_millis(ms).min(CALL_TIME_MAX))
                .await;
        }
        accept(response.code)?;
        Ok(response
            .topics
            .into_iter()
            .flat_map(|(topic, all)| all.into_iter().map(move |it| ((topic.name.clone(), it.partition), it)))
            .collect())
    }
}
