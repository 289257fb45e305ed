//! Calls that move plain topics and Kafka clients to another cluster. Release 0.2.0 does not have these routes.

use bytes::Bytes;

use super::Admin;
use crate::Error;
use crate::http::{HttpRequest, RetryPolicy};
use crate::wire::{
    BrokerList, KafkaMigrationReport, KafkaMigrationRequest, KafkaSwitchRequest, Planned, TopicMigrationRequest,
};

impl Admin {
    /// Plans a migration of the plain topics of another cluster, and returns its id.
    ///
    /// # Errors
    /// See [`Http::send`](crate::Http::send).
    pub async fn plan_topic_migration(&self, parameters: &TopicMigrationRequest) -> Result<Planned, Error> {
        self.http.post_json("/v1/topic-migrations", parameters).await
    }

    /// Plans a migration from a Kafka cluster, or changes the selection of the running one.
    ///
    /// # Errors
    /// See [`Http::send`](crate::Http::send).
    pub async fn plan_kafka_migration(&self, request: &KafkaMigrationRequest) -> Result<Planned, Error> {
        self.http.post_json("/v1/kafka-migrations", request).await
    }

    /// Reports what a migration from a Kafka cluster would copy.
    ///
    /// # Errors
    /// See [`Http::send`](crate::Http::send).
    pub async fn dry_run_kafka_migration(
        &self,
        request: &KafkaMigrationRequest,
    ) -> Result<KafkaMigrationReport, Error> {
        self.http.post_json("/v1/kafka-migrations/dry-run", request).await
    }

    /// Opens the topics of a migration from Kafka to producers.
    ///
    /// # Errors
    /// See [`Http::send`](crate::Http::send).
    pub async fn switch_kafka_migration(
        &self,
        id: u64,
        request: &KafkaSwitchRequest,
    ) -> Result<KafkaMigrationReport, Error> {
        self.http
            .post_json(&format!("/v1/kafka-migrations/{id}/switch"), request)
            .await
    }

    /// Reports what prevents the switch of a migration from Kafka.
    ///
    /// # Errors
    /// See [`Http::send`](crate::Http::send).
    pub async fn dry_run_kafka_switch(
        &self,
        id: u64,
        request: &KafkaSwitchRequest,
    ) -> Result<KafkaMigrationReport, Error> {
        self.http
            .post_json(&format!("/v1/kafka-migrations/{id}/switch/dry-run"), request)
            .await
    }

    /// Reads a page of the plain topics. The request and the response are in the internal binary format that clusters
    /// use between each other.
    ///
    /// # Errors
    /// See [`Http::send`](crate::Http::send).
    pub async fn topic_page(&self, request: Bytes) -> Result<Bytes, Error> {
        self.read_topic_page("/v1/handover/topics", request).await
    }

    /// Like [`Admin::topic_page`], but the records of compacted topics have the sizes that retention counts. Only a cluster at
    /// level 5 can store those.
    ///
    /// # Errors
    /// See [`Http::send`](crate::Http::send).
    pub async fn topic_page_with_sizes(&self, request: Bytes) -> Result<Bytes, Error> {
        self.read_topic_page("/v1/handover/topics?sizes=true", request).await
    }

    async fn read_topic_page(&self, path: &str, request: Bytes) -> Result<Bytes, Error> {
        let request = HttpRequest::post(path, request);
        let request = request.header("content-type", "application/octet-stream");
        self.http.send_for_bytes(&request.repeat(RetryPolicy::Freely)).await
    }

    /// Allocates the id of an idempotent producer, for a Kafka client of a cluster that has handed over to this one. The
    /// request and the response are in the internal binary format that clusters use between each other.
    ///
    /// # Errors
    /// See [`Http::send`](crate::Http::send).
    pub async fn allocate_producer_id(&self, caller: Bytes) -> Result<Bytes, Error> {
        let request = HttpRequest::post("/v1/handover/producers", caller);
        let request = request.header("content-type", "application/octet-stream");
        self.http.send_for_bytes(&request.repeat(RetryPolicy::Freely)).await
    }

    /// Lists the cluster's Kafka brokers and topics.
    ///
    /// # Errors
    /// See [`Http::send`](crate::Http::send).
    pub async fn brokers(&self) -> Result<BrokerList, Error> {
        self.http.get_json("/v1/handover/brokers").await
    }
}
