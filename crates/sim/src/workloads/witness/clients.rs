//! Clients that send commands in sessions, with idempotency keys and as Kafka records, and that repeat earlier ones.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::Context as _;
use client::HttpRequest;
use client::wire::{Code, SEQUENCE_HEADER, SESSION_HEADER, SessionOpened};
use futures::future::join_all;
use kafka::batch;
use kafka::messages::{InitProducerId, Metadata, Produce};
use machine::kafka::{Record, Sequenced};
use machine::{Offset, TimeMs};
use serde_json::{Value, json};

use super::Witness;
use super::application::{APPLICATION, Id, Write};
use crate::fleet::KAFKA_PORT;
use crate::oracles::watch::Finding;
use crate::workloads::context::post_json;
use crate::workloads::kafka::connection::{Connection, accept};

const HTTP_CLIENTS: u64 = 3;
const COMMAND_TOPIC: &str = "witness.commands.in";

/// The number of commands that are sent in quick succession during a cutover, so that its last pages have some.
const BURST_COMMANDS: usize = 25;

/// A client's session and its last sequence number.
type Session = Option<(u64, u64)>;

impl Witness<'_> {
    fn payload(&self, id: Id) -> Value {
        let delay_ms = self.context.pick(&[300, 2000, 8000, 3_600_000]);
        json!(Write { id, delay_ms })
    }

    pub(super) async fn send_over_http(&self) -> Result<(), Finding> {
        let clients = (0..HTTP_CLIENTS).map(|_| async {
            let mut session = None;
            while !self.context.should_stop() {
                self.context.pause().await;
                let count = self.model.lock().sent.len() as u64;
                match self.context.below(8) {
                    0 | 1 if count > 0 => self.repeat(self.context.below(count) as usize, &mut session).await,
                    2..=4 => {
                        let id = self.context.below(self.model.lock().next + 1);
                        let visit = post_json(format!("/v1/apps/{APPLICATION}/commands/visit"), &json!(id));
                        self.clusters.send(&visit).await.ok();
                    }
                    _ => self.send_new(&mut session).await,
                }
            }
        });
        join_all(clients).await;
        Ok(())
    }

    pub(super) async fn send_burst(&self) {
        let mut session = None;
        for _ in 0..BURST_COMMANDS {
            self.send_new(&mut session).await;
            self.context.environment.sleep(Duration::from_millis(5)).await;
        }
    }

    /// Repeats the latest requests that were acknowledged, whose effects a loss is most likely to have split.
    pub(super) async fn repeat_latest(&self) {
        let positions: Vec<usize> = {
            let model = self.model.lock();
            let is_acknowledged = |at: &usize| model.acknowledged.contains_key(&model.sent[*at].0);
            (0..model.sent.len())
                .rev()
                .filter(is_acknowledged)
                .take(BURST_COMMANDS)
                .collect()
        };
        for position in positions {
            self.repeat(position, &mut None).await;
        }
    }

    async fn send_new(&self, session: &mut Session) {
        let id = self.next_id();
        let request = post_json(format!("/v1/apps/{APPLICATION}/commands/write"), &self.payload(id));
        match self.identify(session, id, request).await {
            Ok(request) => {
                self.model.lock().sent.push((id, request));
                let position = self.model.lock().sent.len() - 1;
                self.repeat(position, session).await;
            }
            Err(error) => self.context.record_error(error),
        }
    }

    /// Sends a request that any client has created. Forgets `session` if the request's session has expired.
    async fn repeat(&self, position: usize, session: &mut Session) {
        let ((id, request), era) = (self.model.lock().sent[position].clone(), self.context.disruptions());
        self.model.lock().record_request(id);
        match self.clusters.send(&request).await.and_then(|it| it.json::<Value>()) {
            Ok(response) if response["outcome"] == "applied" => self.acknowledge(id, era),
            Ok(_) => {}
            Err(error) => {
                session.take_if(|_| error.code() == Code::SessionExpired);
                self.context.record_error(error);
            }
        }
    }

    /// Gives a request an idempotency key, or the next sequence number of the session.
    async fn identify(
        &self,
        session: &mut Session,
        id: Id,
        request: HttpRequest,
    ) -> Result<HttpRequest, client::Error> {
        if self.context.below(2) == 0 {
            return Ok(request.header("idempotency-key", id.to_string()));
        }
        let (session, sequence) = match session {
            Some(open) => open,
            none => {
                let opened = self.clusters.send(&HttpRequest::post("/v1/sessions", "")).await?;
                none.insert((opened.json::<SessionOpened>()?.session, 0))
            }
        };
        *sequence += 1;
        let request = request.header(SESSION_HEADER, session.to_string());
        Ok(request.header(SEQUENCE_HEADER, sequence.to_string()))
    }

    fn acknowledge(&self, id: Id, era: u64) {
        self.model.lock().acknowledged.insert(id, era);
        self.context.complete();
    }

    /// Sends each command until it is acknowledged. The producer starts anew after a disruption, as the manual requires.
    pub(super) async fn send_over_kafka(&self) -> Result<(), Finding> {
        while !self.context.should_stop() {
            let era = self.context.disruptions();
            let is_current = || era == self.context.disruptions() && !self.context.should_stop();
            let (mut producer, mut sequence, mut pending) = (None, 0, None);
            while is_current() {
                self.context.pause().await;
                let (id, payload) = pending.get_or_insert_with(|| {
                    let id = self.next_id();
                    (id, self.payload(id))
                });
                match self.produce(&mut producer, sequence, payload).await {
                    Ok(()) => {
                        self.acknowledge(*id, era);
                        (sequence, pending) = (sequence + 1, None);
                    }
                    Err(error) => self.context.record_error(error),
                }
            }
        }
        Ok(())
    }

    async fn produce(&self, producer: &mut Option<u64>, first: u32, payload: &Value) -> anyhow::Result<()> {
        let mut leader = self.kafka_leader().await?;
        let producer = match producer {
            Some(known) => *known,
            none => {
                let response = leader.call(&InitProducerId::default()).await?;
                accept("InitProducerId", response.code)?;
                *none.insert(response.producer.try_into()?)
            }
        };
        let record = Record {
            time: TimeMs(0),
            key: Some("write".into()),
            value: Some(payload.to_string().into()),
            headers: Vec::new(),
        };
        let epoch = 0;
        let batch = batch::encode(&[(Offset(0), record)], Some(Sequenced { producer, epoch, first }));
        let request = Produce {
            acks: -1,
            topics: vec![(COMMAND_TOPIC.into(), vec![(0, batch)])],
            ..Produce::default()
        };
        let response = leader.call(&request).await?;
        let mut partitions = response.topics.iter().flat_map(|(_, partitions)| partitions);
        accept(
            "Produce",
            partitions.next().context("Produce returned no partition")?.code,
        )
    }

    async fn kafka_leader(&self) -> anyhow::Result<Connection> {
        let mut address: SocketAddr = self.clusters.any_address().parse()?;
        address.set_port(KAFKA_PORT);
        let request = Metadata {
            topics: Some(vec![COMMAND_TOPIC.into()]),
            may_create: false,
            ..Metadata::default()
        };
        let mut any = Connection::open(self.context, &address.to_string()).await?;
        let metadata = any.call(&request).await?;
        let partition = metadata.topics.first().and_then(|topic| topic.partitions.first());
        let leader = partition.context("Metadata lists no partition")?.leader;
        let broker = metadata.brokers.iter().find(|broker| broker.endpoint.node == leader);
        Connection::to(self.context, &broker.context("Metadata lists no leader")?.endpoint).await
    }
}
