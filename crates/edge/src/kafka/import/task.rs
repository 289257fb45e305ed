//! The task that copies on the broker that leads the partitions. Each round proposes at most one entry.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use client::wire::KafkaMigrationReport;
use environment::Instant;
use machine::migration::kafka_import::STALE;
use machine::migration::model::kafka_import::{ImportKafka, ImportStep, KafkaImport, SourceCommits};
use machine::{Body, Catalog, ControlMigration, Decision, Migration, Stage, limits};
use tracing::warn;

use super::copies::Copies;
use super::inventory::Inventory;
use super::partition::{Partition, TRANSIENT_TIME_MAX};
use super::source::Source;
use super::{groups, late_groups, late_records};
use crate::kafka::Broker;
use crate::service::Api;

const POLL_INTERVAL: Duration = Duration::from_millis(200);
const REPORT_INTERVAL: Duration = Duration::from_secs(1);
const INVENTORY_INTERVAL: Duration = Duration::from_secs(3);
const GROUPS_INTERVAL: Duration = Duration::from_secs(15);
/// The comparisons per round. More than one lets the verification catch up with the copy.
const COMPARISONS_MAX: usize = 3;

pub(in crate::kafka) fn start_if_needed(broker: &Arc<Broker>, api: &Api) {
    if broker.cluster.catalog().running_kafka_import().is_some() {
        let (task, api) = (broker.clone(), api.clone());
        broker.import_task.call_once(|| {
            broker
                .environment
                .spawn_restarting("kafka-import", move || run(task.clone(), api.clone()))
        });
    }
}

async fn run(broker: Arc<Broker>, api: Api) {
    let (environment, mut errors) = (&broker.environment, Errors::default());
    let work = async {
        loop {
            environment.sleep(POLL_INTERVAL).await;
            if broker.cluster.catalog().running_kafka_import().is_none() || !is_responsible(&broker) {
                errors = Errors::default();
            } else if let Err(error) = follow(&broker, &api, &mut errors).await {
                errors.record(&broker, Some(error)).await;
                environment.sleep(REPORT_INTERVAL).await;
            }
        }
    };
    broker.stopping.unless_triggered(work).await;
}

fn is_responsible(broker: &Broker) -> bool {
    broker.is_leader() && !broker.cluster.is_paused()
}

/// Runs rounds until the leader or the migration changes, or until the outcome of an entry is unknown.
async fn follow(broker: &Broker, api: &Api, errors: &mut Errors) -> Result<(), String> {
    let term = broker.cluster.status().term;
    let Ok(initial) = broker.fresh().await else {
        return Ok(());
    };
    let Some((.., planned)) = initial.running_kafka_import() else {
        return Ok(());
    };
    let copies = Copies::new(api, broker.topics.clone(), Source::open(api, &planned.source).await?);
    let mut copier = Copier::new(api, copies);
    while is_responsible(broker) && broker.cluster.status().term == term {
        let catalog = broker.cluster.catalog();
        let running = catalog
            .running_kafka_import()
            .filter(|(.., it)| it.change == planned.change && it.source == planned.source);
        let Some((stage, migration, import)) = running else {
            break;
        };
        let step = if stage == Stage::Switched {
            copier.watch(&catalog, import).await
        } else {
            copier.round(&catalog, stage, migration, import).await
        };
        match step {
            Ok(Some(step)) => {
                let (is_optional, is_append) = (
                    matches!(step, ImportStep::Commit { .. }),
                    matches!(step, ImportStep::Append { .. }),
                );
                let body = Body::ImportKafka(ImportKafka::Step {
                    change: import.change,
                    sequence: import.sequence,
                    step,
                });
                match propose(broker, body).await? {
                    Decision::Refused { code: STALE, .. } => break,
                    // The switch reports why offsets cannot be copied.
                    Decision::Refused { reason, .. } if !is_optional => return Err(reason),
                    _ if is_append => errors.record(broker, copier.groups_error.clone()).await,
                    _ => {}
                }
            }
            Ok(None) if copier.is_busy => {}
            idle => {
                if idle.is_err() {
                    copier.copies.interrupt();
                }
                errors
                    .record(broker, idle.err().or_else(|| copier.groups_error.clone()))
                    .await;
                api.environment
                    .sleep(if stage == Stage::Switched {
                        REPORT_INTERVAL
                    } else {
                        POLL_INTERVAL
                    })
                    .await;
            }
        }
    }
    Ok(())
}

/// Proposes an entry, and waits until this node has applied it.
async fn propose(broker: &Broker, body: Body) -> Result<Decision, String> {
    let leader = broker.cluster.status().leader.ok_or("this cluster has no leader")?;
    let decision = broker.propose(body, leader).await.map_err(|error| {
        format!(
            "this cluster cannot store the copy: {}",
            error.reason.as_deref().unwrap_or("the write timed out")
        )
    })?;
    if let Decision::Done { index } = decision {
        broker.cluster.applied(index).await;
    }
    Ok(decision)
}

/// The time since which every round has failed, or at which the error was last recorded.
#[derive(Default)]
struct Errors(Option<Instant>);

impl Errors {
    /// Records a persistent error in the log, or its end.
    async fn record(&mut self, broker: &Broker, error: Option<String>) {
        let (now, catalog) = (broker.environment.clock.now(), broker.cluster.catalog());
        self.0 = error.as_ref().and(self.0.or(Some(now)));
        let (error, is_recent) = (
            error.unwrap_or_default(),
            self.0.is_some_and(|since| now - since < TRANSIENT_TIME_MAX),
        );
        let Some((.., import)) = catalog
            .running_kafka_import()
            .filter(|(_, it, _)| !is_recent && it.source_error != error)
        else {
            return;
        };
        if let Some(since) = &mut self.0 {
            *since = now;
            warn!(error, "the migration from Kafka is stalled");
        }
        let body = ControlMigration {
            change: import.change,
            paused: None,
            rate: None,
            skip: false,
            source_error: Some(error),
        };
        // A later round repeats it.
        let _ = propose(broker, Body::ControlMigration(body)).await;
    }
}

/// The earliest times of the next requests and entries.
#[derive(Default)]
struct Schedule {
    inventory: Instant,
    offsets: Instant,
    groups: Instant,
    late_groups: Instant,
    report: Instant,
    records: Instant,
}

struct Copier {
    api: Api,
    copies: Copies,
    inventory: Inventory,
    due: Schedule,
    /// Whether further comparisons may be due.
    is_busy: bool,
    /// The reason why the last read of the groups has failed. It does not stop the copy.
    groups_error: Option<String>,
    /// The source's offsets at the switch. If the catalog lacks them, they are those of this leader's first read after it.
    commits: Option<SourceCommits>,
    /// Whether the last check for later commits has failed.
    are_groups_unchecked: bool,
}

impl Copier {
    fn new(api: &Api, copies: Copies) -> Copier {
        Copier {
            api: api.clone(),
            copies,
            inventory: Inventory::default(),
            due: Schedule::default(),
            is_busy: false,
            groups_error: None,
            commits: None,
            are_groups_unchecked: false,
        }
    }

    fn now(&self) -> Instant {
        self.api.environment.clock.now()
    }

    /// Returns the next time for work that `began` then, such that slow work takes at most a fifth of the time.
    fn after(&self, began: Instant, interval: Duration) -> Instant {
        self.now() + interval.max(((self.now() - began) * 4).min(GROUPS_INTERVAL))
    }

    async fn round(
        &mut self,
        catalog: &Catalog,
        stage: Stage,
        migration: &Migration,
        import: &KafkaImport,
    ) -> Result<Option<ImportStep>, String> {
        let now = self.now();
        if now >= self.due.inventory || self.inventory.undefined(catalog).next().is_some() {
            self.copies.source.refresh().await?;
            self.inventory = Inventory::read(&mut self.copies.source, &import.source, catalog).await?;
            self.due.inventory = self.after(now, INVENTORY_INTERVAL);
            let undefined = self.inventory.undefined(catalog).take(limits::TOPIC_UPDATES_MAX);
            let topics: BTreeMap<_, _> = undefined.map(|(name, it)| (name.clone(), it.clone())).collect();
            if !topics.is_empty() {
                return Ok(Some(ImportStep::Define { topics }));
            }
        }
        self.copies.track(catalog, import, &self.inventory.problems);
        if std::mem::replace(&mut self.copies.rate, migration.plan.rate) != migration.plan.rate {
            self.due.records = now;
        }
        if now >= self.due.offsets {
            if self.copies.partitions.values().any(|it| it.transient_error().is_some()) {
                self.copies.source.refresh().await?;
            }
            let began = self.now();
            self.copies.observe().await;
            self.due.offsets = self.after(began, POLL_INTERVAL);
        }
        if migration.paused {
            self.groups_error = None;
            self.copies.interrupt();
        }
        for _ in 0..COMPARISONS_MAX {
            self.is_busy = !migration.paused && self.copies.verify().await;
            if !self.is_busy {
                break;
            }
        }
        if let Some(stale) = self.copies.partitions.values().find(|it| it.needs_new_copy()) {
            warn!(
                topic = stale.topic.0,
                "the latest value of a key differs from the source; copying the topic again"
            );
            return Ok(Some(ImportStep::Restart {
                topic: stale.topic.0.clone(),
            }));
        }
        if now >= self.due.report
            && let Some(report) = self.report(stage, import)
        {
            self.due.report = self.now() + REPORT_INTERVAL;
            return Ok(Some(report));
        }
        if !migration.paused
            && stage == Stage::Ready
            && now >= self.due.groups
            && let Some(commit) = self.copy_groups(catalog, import).await
        {
            return Ok(Some(commit));
        }
        if migration.paused || now < self.due.records {
            return Ok(None);
        }
        let (appends, records) = self.copies.read(catalog).await;
        self.due.records = now + Duration::from_micros(records * 1_000_000 / migration.plan.rate.max(1));
        Ok((!appends.is_empty()).then_some(ImportStep::Append { appends }))
    }

    /// Returns the step that records the progress, if it has changed.
    fn report(&self, stage: Stage, import: &KafkaImport) -> Option<ImportStep> {
        let (now, mut topics, mut problems) = (self.now(), BTreeMap::new(), self.inventory.problems.clone());
        let (mut lag, mut is_ready) = (Duration::ZERO, stage == Stage::Preparing);
        for (name, recorded) in &import.topics {
            let (partitions, mut topic) = (self.copies.of_topic(&recorded.source_name), recorded.clone());
            problems.extend(
                partitions
                    .clone()
                    .find_map(|it| it.problem(now))
                    .map(|problem| (topic.source_name.clone(), problem)),
            );
            for partition in partitions.clone() {
                topic.has_diverged |= partition.has_diverged;
                if !partition.has_lagged {
                    topic.lagged.remove(&partition.number);
                }
                if topic.initial_starts.len() == partition.number as usize {
                    topic.initial_starts.extend(partition.initial_start);
                }
            }
            if problems.contains_key(&topic.source_name) {
                topics.extend((topic != *recorded).then(|| (name.clone(), topic)));
                continue;
            }
            topic.verified = partitions.clone().map(|it| it.verified).collect();
            topic.is_complete |= partitions.clone().all(Partition::has_reached_goal);
            topic.total = partitions
                .clone()
                .map(|it| it.remote.map_or(it.local.end, |remote| remote.end).0)
                .fold(0, u64::saturating_add);
            lag = partitions.map(|it| it.lag(now)).fold(lag, Duration::max);
            is_ready &= topic.is_complete;
            if topic != *recorded {
                topics.insert(name.clone(), topic);
            }
        }
        let problems: BTreeMap<_, _> = problems.into_iter().take(limits::PARTITIONS_MAX as usize).collect();
        let has_changed =
            is_ready || !topics.is_empty() || problems != import.problems || lag.as_secs() != import.lag_seconds;
        has_changed.then_some(ImportStep::Report {
            topics,
            problems,
            lag_seconds: lag.as_secs(),
            is_ready,
        })
    }

    /// Returns the step that copies the changed offsets. They serve only if the source is lost, because the switch reads all again.
    async fn copy_groups(&mut self, catalog: &Catalog, import: &KafkaImport) -> Option<ImportStep> {
        let mut report = KafkaMigrationReport::default();
        report.topics = self.inventory.targets();
        report.topics.retain(|name, _| !import.problems.contains_key(name));
        let read = groups::read(&self.api, &mut self.copies.source, catalog, &mut report).await;
        self.due.groups = self.now()
            + if read.is_ok() {
                GROUPS_INTERVAL
            } else {
                INVENTORY_INTERVAL
            };
        self.groups_error = read
            .as_ref()
            .err()
            .map(|error| format!("the group offsets cannot be read: {error}"));
        let mut offsets = read.ok()?.copied;
        let (consumers, topics) = (self.api.cluster.consumers(), self.api.topics.as_ref()?);
        offsets.retain(|group, offsets| {
            offsets.retain_mut(|it| {
                catalog.topics.get(&it.topic).is_some_and(|topic| {
                    let stream = topic.stream(it.partition);
                    // A consumer with an offset beyond the copy's end would be reset, or would skip new records.
                    it.offset = it.offset.min(Some(topics.extent(&stream).end));
                    consumers.get(&stream, group).map(|consumer| consumer.offset) != it.offset
                })
            });
            !offsets.is_empty()
        });
        (!offsets.is_empty()).then_some(ImportStep::Commit { offsets })
    }

    /// Looks for records and commits that have reached the source since the switch.
    async fn watch(&mut self, catalog: &Catalog, import: &KafkaImport) -> Result<Option<ImportStep>, String> {
        (self.is_busy, self.groups_error) = (false, None);
        if self.now() < self.due.report {
            return Ok(None);
        }
        let source = &mut self.copies.source;
        source.refresh().await?;
        let (mut problems, result) = late_records::find(source, import).await;
        let began = self.now();
        if began >= self.due.late_groups {
            if self.commits.is_none() {
                self.commits.clone_from(&catalog.kafka_import_history.commits);
            }
            let source = &mut self.copies.source;
            let error = late_groups::update(source, import, &mut self.commits, &mut problems)
                .await
                .err();
            if error.is_some() && !self.are_groups_unchecked {
                warn!(error, "cannot check the groups of the Kafka source for later commits");
            }
            self.are_groups_unchecked = error.is_some();
            self.due.late_groups = self.after(began, INVENTORY_INTERVAL);
        }
        if problems == import.problems {
            return result.map(|()| None);
        }
        self.due.report = self.now() + REPORT_INTERVAL;
        Ok(Some(ImportStep::Report {
            topics: BTreeMap::new(),
            problems,
            lag_seconds: 0,
            is_ready: false,
        }))
    }
}
