//! Pages of records, and the consumer groups that read them.

use super::Admin;
use crate::Error;
use crate::http::{HttpRequest, escape, query_string};
use crate::wire::{GroupChanged, GroupList, GroupReset, GroupsParameters, RecordPage, RecordsParameters};

impl Admin {
    /// Reads a page of records from one partition of a plain topic.
    ///
    /// # Errors
    /// See [`Http::send`](crate::Http::send).
    pub async fn topic_records(
        &self,
        topic: &str,
        partition: u32,
        parameters: &RecordsParameters,
    ) -> Result<RecordPage, Error> {
        let (topic, query) = (escape(topic), records_query(parameters));
        let path = format!("/v1/topics/{topic}/partitions/{partition}/records{query}");
        self.http.get_json(&path).await
    }

    /// Reads a page of a stream's events. Unlike [`Admin::events`], it can seek by time and read backward.
    ///
    /// # Errors
    /// See [`Http::send`](crate::Http::send).
    pub async fn stream_records(&self, stream: &str, parameters: &RecordsParameters) -> Result<RecordPage, Error> {
        let path = format!("/v1/streams/{}/records{}", escape(stream), records_query(parameters));
        self.http.get_json(&path).await
    }

    /// Sets the offsets of a consumer group that has no members.
    ///
    /// # Errors
    /// See [`Http::send`](crate::Http::send).
    pub async fn reset_group(&self, name: &str, reset: &GroupReset) -> Result<GroupChanged, Error> {
        self.http
            .call(HttpRequest::post(format!("/v1/groups/{}/reset", escape(name)), "").json(reset)?)
            .await
    }

    /// Deletes a consumer group that has no members, with its offsets.
    ///
    /// # Errors
    /// See [`Http::send`](crate::Http::send).
    pub async fn delete_group(&self, name: &str) -> Result<GroupChanged, Error> {
        let request = HttpRequest::delete(format!("/v1/groups/{}", escape(name)));
        self.http.call(request.header("content-type", "application/json")).await
    }

    /// Lists consumer groups with their members, offsets and lag.
    ///
    /// # Errors
    /// See [`Http::send`](crate::Http::send).
    pub async fn groups(&self, parameters: &GroupsParameters) -> Result<GroupList, Error> {
        let query = query_string(&[
            ("name", parameters.name.clone()),
            ("topic", parameters.topic.clone()),
            ("consistency", Some(parameters.consistency.to_string())),
        ]);
        self.http.get_json(&format!("/v1/groups{query}")).await
    }
}

fn records_query(parameters: &RecordsParameters) -> String {
    let number = |number: Option<u64>| number.map(|number| number.to_string());
    query_string(&[
        ("from", number(parameters.from)),
        ("since_ms", number(parameters.since_ms)),
        ("before", number(parameters.before)),
        ("last", parameters.last.then(|| "true".to_owned())),
        ("limit", number(parameters.limit)),
        ("consistency", Some(parameters.consistency.to_string())),
    ])
}
