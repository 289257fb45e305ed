//! `seachange tail --partition`: prints the records of a plain topic.

use std::time::Duration;

use client::Admin;
use client::wire::{PartitionRecord, RecordBytes, RecordsParameters};
use environment::Environment;

use crate::cli::output;

/// The interval between reads at the end of a partition that is being followed.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// A request to print one partition.
pub struct PartitionTail<'a> {
    pub topic: &'a str,
    pub partition: u32,
    /// The position to start at, and the consistency level.
    pub start: RecordsParameters,
    /// The maximum number of records to print.
    pub limit: Option<u64>,
    pub follow: bool,
    pub is_json: bool,
}

impl PartitionTail<'_> {
    /// Prints one record per line: its offset, key and value, or a JSON object.
    ///
    /// # Errors
    /// The partition does not exist, unread records were trimmed, or the cluster did not respond.
    pub async fn run(self, environment: &Environment, admin: &Admin) -> anyhow::Result<()> {
        let (mut parameters, mut left) = (self.start, self.limit.unwrap_or(u64::MAX));
        while left > 0 {
            parameters.limit = Some(left.min(u32::MAX.into()));
            let page = admin.topic_records(self.topic, self.partition, &parameters).await?;
            page.records.iter().try_for_each(|record| self.show(record))?;
            left = left.saturating_sub(page.records.len() as u64);
            (parameters.from, parameters.since_ms) = (Some(page.next), None);
            if !self.follow {
                // Stop at the partition's initial end, even if the partition keeps growing.
                if page.next >= *parameters.before.get_or_insert(page.end) {
                    break;
                }
            } else if left > 0 && page.next >= page.end {
                environment.sleep(POLL_INTERVAL).await;
            }
        }
        Ok(())
    }

    fn show(&self, record: &PartitionRecord) -> anyhow::Result<()> {
        if self.is_json {
            return output::json(record);
        }
        let key = text(record.key.as_ref(), "")?;
        let value = text(record.value.as_ref(), "(tombstone)")?;
        output::line(format!("{}\t{key}\t{value}", record.offset))
    }
}

fn text(bytes: Option<&RecordBytes>, if_null: &str) -> anyhow::Result<String> {
    match bytes {
        Some(bytes) => Ok(output::text(&bytes.decode().map_err(anyhow::Error::msg)?)),
        None => Ok(if_null.to_owned()),
    }
}
