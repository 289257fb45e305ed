//! `seachange migrate start --topics`: copies the plain Kafka topics of another cluster.

use client::Admin;
use client::wire::TopicMigrationRequest;

use super::StartArguments;
use crate::cli::connection::bare_address;

/// The flags of `migrate start` that select plain topics.
#[derive(Debug, clap::Args)]
pub struct TopicFlags {
    /// Copy the other cluster's plain Kafka topics, in a separate migration
    #[arg(id = "topics", long = "topics")]
    pub enabled: bool,
    /// Do not copy this topic; can be repeated
    #[arg(long = "exclude-topic", value_name = "TOPIC")]
    pub excluded_topics: Vec<String>,
}

impl TopicFlags {
    /// Plans the migration, and returns its id.
    pub(super) async fn plan(&self, admin: &Admin, start: &StartArguments) -> anyhow::Result<u64> {
        let mut request = TopicMigrationRequest::new(start.from.iter().map(|one| bare_address(one)).collect());
        request.follow = start.follow;
        request.exclude.clone_from(&self.excluded_topics);
        request.records_per_second = start.rows_per_second;
        request.within_ms = start.time_limit.map(|seconds| seconds.saturating_mul(1000));
        Ok(admin.plan_topic_migration(&request).await?.change)
    }
}
