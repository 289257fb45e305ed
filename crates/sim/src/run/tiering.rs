//! Enables tiered storage, rereads old events during the faults, and checks that local disks are bounded afterwards.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use client::Admin;
use client::wire::{Code, TopicRequest};
use environment::Environment;
use machine::Setting;
use parking_lot::Mutex;

use super::Run;
use super::final_checks::SETTLE_MAX;
use crate::fleet::{FIRST, Machine, data};
use crate::oracles::watch::Finding;
use crate::reader::{Consumed, TRANSFERS};
use crate::world::SECOND;

const SEGMENT_BYTES: u64 = 1 << 10;
const LOCAL_BYTES: u64 = 2 << 10;
const PAUSE: Duration = Duration::from_millis(500);
/// The number of times that the operator looks for settings and topics to change.
const ENABLE_ATTEMPTS: usize = 30;

impl Run {
    pub(super) fn start_tiering(&mut self) {
        if self.fleet.tier.is_none() {
            return;
        }
        let environment = &self.operator_process.environment;
        let second = self.second_founder().map(|_| &self.second_operator);
        for operator in [&self.operator].into_iter().chain(second) {
            environment.spawn("operator", enable(environment.clone(), operator.admin().clone()));
        }
        let task = reread(
            environment.clone(),
            self.operator.admin().clone(),
            self.consumed.clone(),
        );
        environment.spawn("rereader", task);
    }

    /// Runs the oracles of tiered storage after a step of the process `incarnation`.
    pub(super) fn check_offloads(&mut self, incarnation: crate::world::IncarnationId) -> Result<(), Finding> {
        let Some(bucket) = &self.fleet.tier else {
            return Ok(());
        };
        if let Some(what) = self.consumed.lock().misread.take() {
            return Err(("old events stay readable", what));
        }
        if let Some(machine) = self.fleet.of_incarnation(incarnation) {
            self.offloads.check_node(machine, bucket)?;
        }
        self.offloads.check_deletions(bucket)
    }

    /// Returns the lines of `show tiering`, once every node is within its local retention.
    pub(super) fn show_tiering(&mut self) -> Result<Vec<String>, Finding> {
        let (Some(bucket), Some(cluster)) = (self.fleet.tier.clone(), self.any_cluster()) else {
            return Ok(Vec::new());
        };
        if cluster.catalog().setting(Setting::StreamLocalRetainBytes).is_none() {
            return Ok(Vec::new());
        }
        let end = self.world.now() + SETTLE_MAX;
        loop {
            let founder = self.serving().unwrap_or(FIRST);
            let found = self.fleet.of_cluster(founder).find_map(excess);
            match found {
                None => break,
                Some(what) if self.world.now() >= end => return Err(("local retention holds", what)),
                Some(_) => self.advance(self.world.now() + SECOND / 4)?,
            }
        }
        let mut states = self.fleet.machines.iter().filter_map(Machine::tiering);
        let facts = [
            (
                states.any(|state| state.offloaded.contains_key(TRANSFERS)),
                "events are offloaded",
            ),
            (!bucket.state().deleted.is_empty(), "objects have been deleted"),
        ];
        let shown = facts.into_iter().filter(|(holds, _)| *holds);
        Ok(shown.map(|(_, line)| line.to_owned()).collect())
    }
}

/// Describes a serving node whose files of the ledger's stream exceed the local retention by more than one segment.
fn excess(machine: &Machine) -> Option<String> {
    let (status, disk) = (machine.status()?, machine.offline_disk());
    let files = disk.list(&data().join("streams").join(TRANSFERS)).ok()?.into_iter();
    let segments = files.filter(|file| file.path.extension().is_some_and(|it| it == "segment"));
    let sizes: Vec<u64> = segments
        .filter_map(|file| disk.open(&file.path).ok()?.len().ok())
        .collect();
    let (total, number) = (sizes.iter().sum::<u64>(), machine.number);
    (total > LOCAL_BYTES + sizes.iter().max()?).then(|| {
        format!(
            "node {number} has {total} bytes in {} segments: {:?}",
            sizes.len(),
            status.problems
        )
    })
}

/// Enables offloading for all streams, and for the topics that the workloads create. The cluster may reach the required
/// level only during the run.
async fn enable(environment: Environment, admin: Admin) {
    let mut settings = vec![
        (Setting::StreamLocalRetainBytes, LOCAL_BYTES),
        (Setting::StreamSegmentBytes, SEGMENT_BYTES),
    ];
    let configs = [
        ("remote.storage.enable", "true".to_owned()),
        ("local.retention.bytes", LOCAL_BYTES.to_string()),
    ];
    let request = TopicRequest {
        partitions: None,
        configs: configs.map(|(name, value)| (name.to_owned(), value)).into(),
    };
    let mut altered = BTreeSet::new();
    for _ in 0..ENABLE_ATTEMPTS {
        while let Some((setting, value)) = settings.last()
            && admin.change_setting(setting.name(), Some(*value)).await.is_ok()
        {
            settings.pop();
        }
        let topics = admin.topics().await.map(|list| list.topics).unwrap_or_default();
        for topic in topics.into_iter().filter(|_| settings.is_empty()) {
            // A compacted topic rejects the change, so each topic gets one attempt.
            if altered.insert(topic.name.clone()) {
                admin.alter_topic(&topic.name, &request).await.ok();
            }
        }
        environment.sleep(PAUSE).await;
    }
}

/// Reads the untrimmed events again and again. A read may fail, but must neither return other events than the consumer
/// received, nor claim that they were trimmed.
async fn reread(environment: Environment, admin: Admin, consumed: Arc<Mutex<Consumed>>) {
    loop {
        environment.sleep(3 * PAUSE).await;
        let mut next = consumed.lock().trimmed;
        let mut events = admin.events(TRANSFERS, next, false);
        loop {
            let (read, mut consumed) = (events.next().await, consumed.lock());
            let misread = match read {
                Ok(Some(event)) if event.offset != next => format!("offset {} was returned for {next}", event.offset),
                Ok(Some(event)) if consumed.events.get(next as usize).is_none_or(|known| *known == event) => {
                    next += 1;
                    continue;
                }
                Ok(Some(_)) => format!("the event at offset {next} has changed"),
                Err(error) if error.code() == Code::EventsTrimmed && next >= consumed.trimmed => {
                    format!("offset {next} was never trimmed: {error}")
                }
                Ok(None) | Err(_) => break,
            };
            consumed.misread = Some(misread);
            return;
        }
    }
}
