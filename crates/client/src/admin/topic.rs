//! Plain Kafka topics, which do not belong to an application.

use hyper::Method;

use super::Admin;
use crate::Error;
use crate::http::{HttpRequest, RetryPolicy, escape};
use crate::wire::{TopicChanged, TopicList, TopicRequest};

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
        self.change_topic(Method::POST, name, Some(parameters)).await
    }

    /// Adds partitions to a topic, or changes its configuration.
    ///
    /// # Errors
    /// See [`Http::send`](crate::Http::send).
    pub async fn alter_topic(&self, name: &str, parameters: &TopicRequest) -> Result<TopicChanged, Error> {
        self.change_topic(Method::PATCH, name, Some(parameters)).await
    }

    /// Deletes a topic, with its records and committed offsets.
    ///
    /// # Errors
    /// See [`Http::send`](crate::Http::send).
    pub async fn delete_topic(&self, name: &str) -> Result<TopicChanged, Error> {
        self.change_topic(Method::DELETE, name, None).await
    }

    async fn change_topic(
        &self,
        method: Method,
        name: &str,
        parameters: Option<&TopicRequest>,
    ) -> Result<TopicChanged, Error> {
        let body = parameters
            .map(serde_json::to_vec)
            .transpose()
            .map_err(|error| Error::Invalid(error.to_string()))?;
        let request = HttpRequest::post(format!("/v1/topics/{}", escape(name)), body.unwrap_or_default());
        let request = HttpRequest {
            method,
            repeat: RetryPolicy::IfNotDone,
            ..request.header("content-type", "application/json")
        };
        self.http.send(&request).await?.json()
    }
}
