//! A Kafka client's connection to one broker. After an error, the caller drops it.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context as _, anyhow, ensure};
use environment::{Environment, Stream, timeout};
use kafka::Call;
use kafka::messages::{Endpoint, FindCoordinator, Metadata};
use machine::kafka::Code;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::TOPIC;
use crate::fleet::KAFKA_PORT;
use crate::workloads::context::{Context, TIMEOUT};

pub(in crate::workloads) struct Connection {
    environment: Environment,
    stream: Box<dyn Stream>,
    /// Correlation ids of the last request and the last response.
    sent: i32,
    received: i32,
}

impl Connection {
    /// Connects to a random broker.
    pub async fn to_any(context: &Context) -> anyhow::Result<Connection> {
        let mut address: SocketAddr = context.pick(context.bootstrap_addresses()).parse()?;
        address.set_port(KAFKA_PORT);
        Connection::open(context, &address.to_string()).await
    }

    /// Connects to the broker that leads the partitions of [`TOPIC`].
    pub async fn to_leader(context: &Context) -> anyhow::Result<Connection> {
        Connection::to_leader_of(context, TOPIC).await
    }

    /// Connects to the broker that leads a topic's partitions. It need not be one of the bootstrap brokers.
    pub async fn to_leader_of(context: &Context, topic: &str) -> anyhow::Result<Connection> {
        let request = Metadata {
            topics: Some(vec![topic.into()]),
            may_create: false,
            ..Metadata::default()
        };
        let metadata = Connection::to_any(context).await?.call(&request).await?;
        let partition = metadata.topics.first().and_then(|topic| topic.partitions.first());
        let leader = partition.context("Metadata lists no partition")?.leader;
        let broker = metadata.brokers.iter().find(|broker| broker.endpoint.node == leader);
        Connection::to(context, &broker.context("Metadata lists no leader")?.endpoint).await
    }

    /// Connects to a random one of the brokers that Metadata lists. They may belong to a cluster that has taken over.
    pub async fn to_listed(context: &Context) -> anyhow::Result<Connection> {
        let request = Metadata {
            topics: Some(Vec::new()),
            ..Metadata::default()
        };
        let metadata = Connection::to_any(context).await?.call(&request).await?;
        ensure!(!metadata.brokers.is_empty(), "Metadata lists no broker");
        Connection::to(context, &context.pick(&metadata.brokers).endpoint).await
    }

    pub async fn to_coordinator(context: &Context, group: &str) -> anyhow::Result<Connection> {
        let request = FindCoordinator {
            key: group.to_owned(),
            ..FindCoordinator::default()
        };
        let found = Connection::to_any(context).await?.call(&request).await?;
        accept("FindCoordinator", found.code)?;
        Connection::to(context, &found.endpoint).await
    }

    pub async fn to(context: &Context, endpoint: &Endpoint) -> anyhow::Result<Connection> {
        Connection::open(context, &format!("{}:{}", endpoint.host, endpoint.port)).await
    }

    pub async fn open(context: &Context, address: &str) -> anyhow::Result<Connection> {
        let environment = &context.environment;
        let connected = timeout(environment, TIMEOUT, environment.network.connect(address)).await;
        let connected = connected.map_err(|_| anyhow!("connecting to {address} timed out"))?;
        Ok(Connection {
            environment: environment.clone(),
            stream: connected.with_context(|| format!("cannot connect to {address}"))?,
            sent: 0,
            received: 0,
        })
    }

    pub async fn call<C: Call>(&mut self, request: &C) -> anyhow::Result<C::Response> {
        self.send(request).await?;
        self.receive::<C>(TIMEOUT).await
    }

    /// Like [`Connection::call`], but in the given version.
    pub async fn call_in<C: Call>(&mut self, version: i16, request: &C) -> anyhow::Result<C::Response> {
        self.send_in(version, request).await?;
        self.receive_in::<C>(version, TIMEOUT).await
    }

    pub async fn send<C: Call>(&mut self, request: &C) -> anyhow::Result<()> {
        self.send_in(C::API.last_fixed(), request).await
    }

    async fn send_in<C: Call>(&mut self, version: i16, request: &C) -> anyhow::Result<()> {
        self.sent += 1;
        self.stream
            .write_all(&kafka::frame_in(version, self.sent, request))
            .await?;
        Ok(self.stream.flush().await?)
    }

    /// Reads the response to the oldest outstanding request.
    pub async fn receive<C: Call>(&mut self, limit: Duration) -> anyhow::Result<C::Response> {
        self.receive_in::<C>(C::API.last_fixed(), limit).await
    }

    async fn receive_in<C: Call>(&mut self, version: i16, limit: Duration) -> anyhow::Result<C::Response> {
        let read = async {
            let mut frame = vec![0; self.stream.read_u32().await? as usize];
            self.stream.read_exact(&mut frame).await.map(|_| frame)
        };
        let frame = timeout(&self.environment, limit, read).await;
        let frame = frame.map_err(|_| anyhow!("{} timed out", C::API.name))?;
        let (correlation, response) = kafka::response_in::<C>(version, frame.context(C::API.name)?.into())?;
        self.received += 1;
        // The simulated network never corrupts or reorders a stream, and the run reports a panic as a violation.
        assert_eq!(correlation, self.received, "Kafka responses are out of order");
        Ok(response)
    }
}

/// Converts a response's error code into an error.
pub(in crate::workloads) fn accept(api: &str, code: Code) -> anyhow::Result<()> {
    ensure!(code == Code::NONE, "{api} failed with error {}", code.0);
    Ok(())
}
