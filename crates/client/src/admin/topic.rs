//! Plain Kafka topics, which do not belong to an application.

use hyper::Method;

use super::Admin;
use crate::Error;
use crate::http::{HttpRequest, escape};
use crate::wire::{TopicChanged, TopicDefaults, TopicList, TopicRequest};

impl Admin {
    /// Lists all plain topics.
    ///
    /// # Errors
    /// See [`Http::send`](crate::Http::send).
    pub async fn topics(&self) -> Result<TopicList, Error> {
        self.http.get_json("/v1/topics").await
    }

    /// Creates a topic.
    ///
    /// # Errors
    /// See [`Http::send`](crate::Http::send).
    pub async fn create_topic(&self, name: &str, parameters: &TopicRequest) -> Result<TopicChanged, Error> {
        self.http.post_json(&topic_path(name), parameters).await
    }

    /// Adds partitions to a topic, or changes its configuration.
    ///
    /// # Errors
    /// See [`Http::send`](crate::Http::send).
    pub async fn alter_topic(&self, name: &str, parameters: &TopicRequest) -> Result<TopicChanged, Error> {
        let mut request = HttpRequest::post(topic_path(name), "").json(parameters)?;
        request.method = Method::PATCH;
        self.http.call(request).await
    }

    /// Returns the cluster's defaults for topic configs.
    ///
    /// # Errors
    /// See [`Http::send`](crate::Http::send).
    pub async fn topic_defaults(&self) -> Result<TopicDefaults, Error> {
        self.http.get_json("/v1/topic-defaults").await
    }

    /// Changes the listed defaults, including for the existing topics that do not override them.
    ///
    /// # Errors
    /// See [`Http::send`](crate::Http::send).
    pub async fn alter_topic_defaults(&self, changes: &TopicDefaults) -> Result<TopicChanged, Error> {
        let mut request = HttpRequest::post("/v1/topic-defaults", "").json(changes)?;
        request.method = Method::PATCH;
        self.http.call(request).await
    }

    /// Deletes a topic, with its records and committed offsets.
    ///
    /// # Errors
    /// See [`Http::send`](crate::Http::send).
    pub async fn delete_topic(&self, name: &str) -> Result<TopicChanged, Error> {
        let request = HttpRequest::delete(topic_path(name)).header("content-type", "application/json");
        self.http.call(request).await
    }
}

fn topic_path(name: &str) -> String {
    format!("/v1/topics/{}", escape(name))
}
