//! Migrations from a Kafka cluster. Such a source has no fence, so the migration itself switches, and no takeover follows it.

use std::collections::{BTreeMap, BTreeSet};

use super::model::kafka_import::{
    ImportAppend, ImportHistory, ImportKafka, ImportStep, ImportSwitch, KafkaImport, KafkaSource, TopicDefinition,
};
use super::model::topics::{TOPICS, TopicOrigin, TopicUpdate};
use super::{settle, topics};
use crate::{
    Catalog, ChangeEventKind, ChangeId, ChangeStep, ClusterId, Decision, Feature, Index, Machine, Offset,
    PlanMigration, Stage, Step, Stop, TimeMs, World, limits, refused,
};

/// The default rate limit, in records per second, which no cluster reaches.
const RATE_DEFAULT: u64 = 1_000_000_000;
/// The refusal of an entry that was based on an earlier state.
pub const STALE: &str = "no_filling";

impl KafkaSource {
    /// Checks the addresses and the selection.
    ///
    /// # Errors
    /// Returns the reason why they are invalid.
    pub fn validate(&self) -> Result<(), String> {
        let is_address = |address: &String| {
            let is_host = |host: &str| {
                !host.is_empty()
                    && host
                        .bytes()
                        .all(|it| it.is_ascii_alphanumeric() || b".-_:[]".contains(&it))
            };
            address.len() <= limits::ADDRESS_BYTES_MAX
                && address
                    .rsplit_once(':')
                    .is_some_and(|(host, port)| is_host(host) && port.parse::<u16>().is_ok())
        };
        if !(1..=limits::MIGRATION_ADDRESSES_MAX).contains(&self.brokers.len()) || !self.brokers.iter().all(is_address)
        {
            return Err(format!(
                "specify 1 to {} brokers as HOST:PORT, without credentials",
                limits::MIGRATION_ADDRESSES_MAX
            ));
        }
        let patterns = self
            .included
            .iter()
            .chain(&self.excluded)
            .filter(|it| *it != "*")
            .map(|it| it.strip_suffix('*').unwrap_or(it));
        let mut names = patterns.chain(self.renamed.iter().flat_map(|(from, to)| [from.as_str(), to]));
        if names.clone().count() > limits::MANIFEST_ITEMS_MAX {
            return Err(format!(
                "specify at most {} topic names: a prefix that ends in * selects several",
                limits::MANIFEST_ITEMS_MAX
            ));
        }
        match names.find(|name| !crate::kafka::Topic::is_name(name)) {
            Some(name) => Err(format!("{name:?} is not a valid topic name")),
            None => Ok(()),
        }
    }
}

impl Catalog {
    /// Checks that a migration from `source` can start, or is the running one.
    ///
    /// # Errors
    /// Returns the reason why it cannot start.
    pub fn check_kafka_import(&self, source: &KafkaSource) -> Result<(), String> {
        source.validate()?;
        match (self.running_kafka_import(), self.topic_migration()) {
            (Some((Stage::Switched, _, import)), _) => {
                Err(format!("migration {} has switched: finalize it first", import.change))
            }
            (Some((.., import)), _) if import.source.cluster == source.cluster => Ok(()),
            (_, Some((_, running))) => Err(format!(
                "migration {} is already copying topics: stop it first",
                running.change
            )),
            _ if source.cluster == self.cluster.id.name() => {
                Err("the source is this cluster itself: specify the other cluster's brokers".to_owned())
            }
            _ => Ok(()),
        }
    }
}

/// Refuses to finalize without a reason while the source has later records, or cannot be checked for them.
pub(crate) fn check_finalization(catalog: &Catalog, request: &ChangeStep) -> Result<(), Decision> {
    let is_unexplained = request.step == Step::Finalize && request.reason.is_empty();
    let cause = match catalog
        .running_kafka_import()
        .filter(|(.., it)| is_unexplained && it.change == request.change)
    {
        Some((.., import)) if !import.problems.is_empty() => "records have reached the source since the switch",
        Some((_, migration, _)) if !migration.source_error.is_empty() => {
            "the source cannot be checked for later records"
        }
        Some(_) | None => return Ok(()),
    };
    Err(refused(
        "step_refused",
        format!(
            "{cause}: see `seachange migrate show`. To finalize anyway, use `seachange migrate finalize --force`, or send a `reason`"
        ),
    ))
}

/// Lets the cleaner abort the transactions whose markers a stopped migration has not copied. No later one continues its copies.
pub(super) fn release_copies(catalog: &mut Catalog, change: ChangeId) {
    for name in catalog
        .kafka_import
        .iter()
        .filter(|it| it.change == change)
        .flat_map(|it| it.topics.keys())
    {
        if let Some(copy) = catalog.topic_copies.topics.get_mut(name) {
            copy.is_modified = true;
        }
    }
}

fn stale() -> Decision {
    refused(STALE, "the migration has changed in the meantime: try again")
}

impl Machine {
    pub(crate) fn import_kafka(
        &mut self,
        index: Index,
        request: ImportKafka,
        world: &mut World<'_>,
    ) -> Result<Decision, Stop> {
        if !self.catalog.serves() {
            return Ok(refused(
                "not_serving",
                "this cluster is not serving clients, so the request had no effect",
            ));
        }
        let running = self
            .catalog
            .running_kafka_import()
            .map(|(.., it)| (it.change, it.sequence));
        match request {
            ImportKafka::Plan { source, rate, deadline } => self.plan_import(index, source, rate, deadline, world),
            ImportKafka::Step { change, sequence, step } if running == Some((change, sequence)) => {
                self.step_import(index, change, step, world)
            }
            ImportKafka::Step { .. } => Ok(stale()),
            ImportKafka::Switch { switch } => self.switch_import(index, switch, world),
            ImportKafka::SwitchWithCommits { switch, commits } => {
                let decision = self.switch_import(index, switch, world)?;
                if matches!(decision, Decision::Done { .. }) {
                    self.catalog_mut().kafka_import_history.commits = Some(commits);
                }
                Ok(decision)
            }
        }
    }

    fn update_import(&mut self, update: impl FnOnce(&mut KafkaImport)) {
        if let Some(import) = &mut *self.catalog_mut().kafka_import {
            import.sequence += 1;
            update(import);
        }
    }

    fn update_copies(
        &mut self,
        index: Index,
        updates: Vec<TopicUpdate>,
        world: &mut World<'_>,
    ) -> Result<Option<String>, Stop> {
        let history = Option::as_ref(&self.catalog.kafka_import).map_or(0, KafkaImport::history);
        self.update_topics(index, history, updates, world)
    }

    /// Deletes the copies for whose name and source name `is_obsolete` holds.
    fn delete_copies(
        &mut self,
        index: Index,
        is_obsolete: impl Fn(&str, &str) -> bool,
        world: &mut World<'_>,
    ) -> Result<(), Stop> {
        let copies = self.catalog.kafka_import.iter().flat_map(|import| &import.topics);
        let obsolete = copies.filter(|(name, copy)| is_obsolete(name, &copy.source_name));
        let updates = obsolete
            .map(|(name, _)| TopicUpdate::Delete { topic: name.clone() })
            .collect();
        self.update_copies(index, updates, world).map(drop)
    }

    fn plan_import(
        &mut self,
        index: Index,
        source: KafkaSource,
        rate: Option<u64>,
        deadline: Option<TimeMs>,
        world: &mut World<'_>,
    ) -> Result<Decision, Stop> {
        if let Err(reason) = self.catalog.check_kafka_import(&source) {
            return Ok(refused("migration_invalid", reason));
        }
        if rate == Some(0) {
            return Ok(refused(
                "migration_invalid",
                "the rate must be at least 1 record per second",
            ));
        }
        if let Some((change, is_same)) = self
            .catalog
            .running_kafka_import()
            .map(|(.., it)| (it.change, it.source == source))
        {
            if let Some(migration) = self.catalog_mut().migration_mut(change) {
                (migration.plan.rate, migration.plan.deadline) = (rate.unwrap_or(migration.plan.rate), deadline);
                migration.source_error.clear();
            }
            if !is_same {
                self.delete_copies(
                    index,
                    |name, source_name| source.target_of(source_name) != Some(name),
                    world,
                )?;
                self.update_import(|import| (import.source, import.problems) = (source, BTreeMap::new()));
                self.set_stage(change, Stage::Preparing);
            }
            return Ok(Decision::Planned(change));
        }
        let plan = PlanMigration {
            application: TOPICS.to_owned(),
            from: Vec::new(),
            cluster: ClusterId(0),
            tables: Vec::new(),
            streams: vec![topics::PARTITIONS.to_owned()],
            since: None,
            follow: true,
            whole: false,
            rate: rate.unwrap_or(RATE_DEFAULT),
            deadline,
        };
        let import = KafkaImport {
            change: ChangeId(index.0),
            source,
            sequence: 0,
            topics: BTreeMap::new(),
            groups: BTreeSet::new(),
            problems: BTreeMap::new(),
            lag_seconds: 0,
            restarts: 0,
        };
        let at = (index, self.position.time);
        let change = topics::begin(self.catalog_mut(), at, plan, import.history(), BTreeSet::new());
        *self.catalog_mut().kafka_import = Some(import);
        *self.catalog_mut().kafka_import_history = ImportHistory::default();
        Ok(Decision::Planned(change))
    }

    fn set_stage(&mut self, change: ChangeId, stage: Stage) {
        if let Some(change) = self.catalog_mut().changes.get_mut(&change) {
            change.stage = stage;
        }
    }

    fn step_import(
        &mut self,
        index: Index,
        change: ChangeId,
        step: ImportStep,
        world: &mut World<'_>,
    ) -> Result<Decision, Stop> {
        match step {
            ImportStep::Define { topics } => {
                if let Some(reason) = self.define_imports(index, topics, world)? {
                    return Ok(refused("migration_invalid", reason));
                }
            }
            ImportStep::Restart { topic } => {
                self.delete_copies(index, |name, _| name == topic, world)?;
                self.update_import(|import| import.restarts += 1);
            }
            ImportStep::Append { appends } => self.append_imports(index, appends, world)?,
            ImportStep::Commit { offsets } => {
                if let Err(reason) = self.check_imported_offsets(&offsets) {
                    return Ok(refused("migration_invalid", reason));
                }
                self.update_import(|import| import.groups.extend(offsets.keys().cloned()));
                self.import_offsets(index, offsets, world)?;
            }
            ImportStep::Report {
                topics,
                problems,
                lag_seconds,
                is_ready,
            } => {
                self.update_import(|import| {
                    import.topics.extend(topics);
                    (import.problems, import.lag_seconds) = (problems, lag_seconds);
                });
                let at = (index, self.position.time);
                if is_ready && let Some(progress) = self.catalog_mut().topic_progress_mut() {
                    progress.reached = Some(Index(0));
                    settle(self.catalog_mut(), change, at);
                }
            }
        }
        Ok(Decision::Done { index })
    }

    fn define_imports(
        &mut self,
        index: Index,
        mut topics: BTreeMap<String, TopicDefinition>,
        world: &mut World<'_>,
    ) -> Result<Option<String>, Stop> {
        let catalog = &self.catalog;
        let updates = topics.iter().map(|(name, definition)| TopicUpdate::Define {
            topic: name.clone(),
            origin: TopicOrigin {
                cluster: catalog.cluster.id,
                id: catalog.topics.get(name).map_or(index, |topic| topic.id),
            },
            source_id: Index(0),
            partitions: definition.partitions,
            configs: definition.configs.clone(),
        });
        let problem = self.update_copies(index, updates.collect(), world)?;
        let catalog = &self.catalog;
        topics.retain(|name, it| {
            catalog
                .maintained_copy(name)
                .and(catalog.topics.get(name))
                .is_some_and(|topic| topic.partitions == it.partitions)
        });
        self.update_import(|import| {
            for (name, definition) in topics {
                let copy = import.topics.entry(name).or_default();
                (copy.source_name, copy.source_id) = (definition.source_name, definition.source_id);
                copy.verified.resize(definition.partitions as usize, Offset(0));
            }
        });
        Ok(problem)
    }

    fn append_imports(&mut self, index: Index, appends: Vec<ImportAppend>, world: &mut World<'_>) -> Result<(), Stop> {
        if self.catalog.has(Feature::SparseImports) {
            appends.iter().for_each(|append| self.record_skipped_offsets(append));
        }
        self.update_import(|import| {
            for append in appends.iter().filter(|append| append.invalidates) {
                if let Some(topic) = import.topics.get_mut(&append.topic)
                    && let Some(verified) = topic.verified.get_mut(append.partition as usize)
                {
                    *verified = Offset(0);
                    topic.lagged.insert(append.partition);
                }
            }
        });
        if let Some(progress) = self.catalog_mut().topic_progress_mut() {
            progress.imported += appends
                .iter()
                .flat_map(|it| &it.chunk)
                .map(|chunk| chunk.count())
                .sum::<u64>();
        }
        let updates = appends.into_iter().map(|it| TopicUpdate::Advance {
            topic: it.topic,
            partition: it.partition,
            chunk: it.chunk,
            start: it.start,
            compacted_to: Offset(0),
        });
        self.update_copies(index, updates.collect(), world).map(drop)
    }

    fn switch_import(&mut self, index: Index, switch: ImportSwitch, world: &mut World<'_>) -> Result<Decision, Stop> {
        let ImportSwitch {
            change,
            source,
            ends,
            abandoned,
            offsets,
            acls,
        } = switch;
        let Some((Stage::Preparing | Stage::Ready, _, import)) = self.catalog.running_kafka_import() else {
            return Ok(stale());
        };
        let is_verified = |(name, ends): (&String, &Vec<Offset>)| {
            import.topics.get(name).is_some_and(|copy| copy.verified == *ends)
                && self.settled_ends(name).as_ref() == Some(ends)
        };
        if import.change != change || import.source != source || !ends.iter().all(is_verified) {
            return Ok(stale());
        }
        match self
            .check_imported_offsets(&offsets)
            .and_then(|()| self.catalog.cluster.access.with_acls(acls))
        {
            Ok(access) => *self.catalog_mut().cluster.access = access,
            Err(reason) => return Ok(refused("migration_invalid", reason)),
        }
        self.delete_copies(index, |name, _| !ends.contains_key(name), world)?;
        self.import_offsets(index, offsets, world)?;
        self.update_import(|import| {
            import.source.excluded.extend(abandoned);
            (import.groups, import.problems, import.lag_seconds) = Default::default();
        });
        self.set_stage(change, Stage::Switched);
        let at = (index, self.position.time);
        self.catalog_mut()
            .record_event(change, at, ChangeEventKind::TopicsOpened);
        Ok(Decision::Done { index })
    }
}
