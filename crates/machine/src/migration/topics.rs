//! Topic migrations, which copy the plain Kafka topics of another cluster.
//!
//! A topic migration is an ordinary migration with one stream, whose progress stands for all partitions. It reaches a
//! source index only if the digest of the copies equals that of the source's topics.

use std::collections::BTreeSet;

use super::model::topics::{MigrateTopics, TOPICS, TopicCopy, TopicMigration, TopicPage, TopicSwitch, TopicUpdate};
use super::settle;
use crate::change::lifecycle;
use crate::kafka::Topic;
use crate::{
    Catalog, ChangeEventKind, ChangeId, Decision, Index, Machine, Migration, PlanMigration, Serving, Stop,
    StreamProgress, Subject, TimeMs, World, limits, refused,
};

/// The name under which the progress of all partitions is shown.
pub(super) const PARTITIONS: &str = "all partitions";

/// The options of a topic migration.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TopicMigrationOptions {
    /// The HTTP addresses of the source cluster's nodes.
    pub from: Vec<String>,
    pub follow: bool,
    /// The names of the topics that are not copied.
    pub excluded: BTreeSet<String>,
    /// The maximum number of records per second.
    pub rate: u64,
    /// See [`PlanMigration::deadline`].
    pub deadline: Option<TimeMs>,
}

impl Catalog {
    /// Returns the entry that plans a migration from the cluster that sent `source`. It is a reverse migration if that
    /// cluster has taken over this cluster's topics.
    ///
    /// # Errors
    /// Returns a human-readable reason if the topics cannot be copied.
    pub fn plan_topic_migration(
        &self,
        source: &TopicPage,
        options: TopicMigrationOptions,
    ) -> Result<MigrateTopics, String> {
        let Some(source_history) = source.history else {
            return Err("topics can be copied only from a cluster at level 3: raise the source's level".to_owned());
        };
        let switch = self.reversible_switch(source);
        let mut excluded = options.excluded;
        excluded.extend(switch.iter().flat_map(|switch| switch.excluded.iter().cloned()));
        let plan = PlanMigration {
            application: TOPICS.to_owned(),
            from: options.from,
            cluster: source.cluster,
            tables: Vec::new(),
            streams: vec![PARTITIONS.to_owned()],
            since: switch
                .filter(|_| self.awaits_reverse_topics())
                .map(|switch| switch.index),
            follow: options.follow,
            whole: false,
            rate: options.rate,
            deadline: options.deadline,
        };
        check(self, &plan, &excluded)?;
        if plan.since.is_none() {
            self.check_topic_names(source, |name| excluded.contains(name))?;
        }
        Ok(MigrateTopics::Plan {
            plan,
            source_history,
            excluded,
        })
    }

    /// Returns the switch of `source`, if this cluster's current handover was part of that switch.
    #[must_use]
    pub fn reversible_switch<'p>(&self, source: &'p TopicPage) -> Option<&'p TopicSwitch> {
        let (fence, switch) = (self.cluster.service.successor()?, source.switch.as_ref()?);
        ((fence.to, fence.change, self.cluster.id) == (source.cluster, switch.takeover, switch.from)).then_some(switch)
    }

    /// Returns whether this cluster has handed over, and has planned no topic migration since then.
    #[must_use]
    pub fn awaits_reverse_topics(&self) -> bool {
        let last = self.topic_copies.migration.as_ref();
        matches!(&self.cluster.service.serving,
            Serving::HandedOver { index, .. } if last.is_none_or(|last| last.change.0 < index.0))
    }
}

impl Machine {
    pub(crate) fn migrate_topics(
        &mut self,
        index: Index,
        request: MigrateTopics,
        world: &mut World<'_>,
    ) -> Result<Decision, Stop> {
        match request {
            MigrateTopics::Plan {
                plan,
                source_history,
                excluded,
            } => {
                let at = (index, self.position.time);
                Ok(match check(&self.catalog, &plan, &excluded) {
                    Ok(()) => Decision::Planned(begin(self.catalog_mut(), at, plan, source_history, excluded)),
                    Err(reason) => refused("migration_invalid", reason),
                })
            }
            MigrateTopics::Update {
                change,
                sequence,
                updates,
                expected,
            } => self.advance_topics(index, (change, sequence), updates, expected, world),
        }
    }

    fn advance_topics(
        &mut self,
        index: Index,
        (change, sequence): (ChangeId, u64),
        updates: Vec<TopicUpdate>,
        expected: Option<(Index, u128)>,
        world: &mut World<'_>,
    ) -> Result<Decision, Stop> {
        let running = self.catalog.topic_migration();
        let running = running
            .filter(|(migration, state)| !migration.paused && (state.change, state.sequence) == (change, sequence));
        let Some(source_history) = running.map(|(_, state)| state.source_history) else {
            let reason =
                format!("the update for migration {change} is stale: the migration has changed since it was proposed");
            return Ok(refused("no_filling", reason));
        };
        let chunks = updates.iter().filter_map(|update| match update {
            TopicUpdate::Advance { chunk, .. } => chunk.as_ref(),
            TopicUpdate::Define { .. } | TopicUpdate::Delete { .. } => None,
        });
        let records: u64 = chunks.map(|chunk| chunk.count()).sum();
        let problem = self.update_topics(index, source_history, updates, world)?;
        let reached = expected.filter(|(_, digest)| self.digest_of_copies() == Some(*digest));
        let at = (index, self.position.time);
        let catalog = self.catalog_mut();
        if let Some(state) = &mut catalog.topic_copies.migration {
            state.sequence += 1;
        }
        if let Some(progress) = catalog.topic_progress_mut() {
            progress.imported += records;
            progress.reached = progress.reached.max(reached.map(|(index, _)| index));
        }
        settle(catalog, change, at);
        // The other updates remain in effect.
        Ok(problem.map_or(Decision::Done { index }, |reason| refused("migration_invalid", reason)))
    }
}

impl Catalog {
    /// Returns the progress of the running topic migration.
    pub(crate) fn topic_progress_mut(&mut self) -> Option<&mut StreamProgress> {
        let change = self.topic_copies.migration.as_ref()?.change;
        self.migration_mut(change)?.streams.first_mut()
    }
}

/// Validates a plan. The error is a human-readable reason.
fn check(catalog: &Catalog, plan: &PlanMigration, excluded: &BTreeSet<String>) -> Result<(), String> {
    let service = &catalog.cluster.service;
    let is_address = |address: &String| !address.is_empty() && address.len() <= limits::ADDRESS_BYTES_MAX;
    let is_reversible =
        || catalog.awaits_reverse_topics() && service.successor().is_some_and(|fence| fence.to == plan.cluster);
    let reason = if plan.cluster == catalog.cluster.id {
        "the source is this cluster itself: specify the addresses of the other cluster".to_owned()
    } else if catalog.serves() && service.predecessors.contains(&plan.cluster) {
        "this cluster has taken over from the source cluster, so the source's data is older than the data here"
            .to_owned()
    } else if let Some((_, running)) = catalog.topic_migration() {
        format!("migration {} is already copying topics: stop it first", running.change)
    } else if !(1..=limits::MIGRATION_ADDRESSES_MAX).contains(&plan.from.len()) || !plan.from.iter().all(is_address) {
        let max = limits::MIGRATION_ADDRESSES_MAX;
        format!("specify 1 to {max} addresses for the source cluster")
    } else if plan.rate == 0 {
        "the rate must be at least 1 record per second; to stop temporarily, pause the migration".to_owned()
    } else if excluded.len() > limits::MANIFEST_ITEMS_MAX || !excluded.iter().all(|name| Topic::is_name(name)) {
        format!(
            "specify at most {} valid topic names to exclude",
            limits::MANIFEST_ITEMS_MAX
        )
    } else if !plan.is_for_topics() || plan.streams.len() != 1 || !plan.tables.is_empty() {
        "the plan is not that of a topic migration".to_owned()
    } else if plan.since.is_some() && !is_reversible() {
        "the source has not taken over this cluster's topics, or they have already been copied back".to_owned()
    } else {
        return Ok(());
    };
    Err(reason)
}

pub(super) fn begin(
    catalog: &mut Catalog,
    at: (Index, TimeMs),
    plan: PlanMigration,
    source_history: u64,
    excluded: BTreeSet<String>,
) -> ChangeId {
    if plan.since.is_some() {
        // These topics were equal at the fence, and this cluster has not changed them since then.
        let topics = catalog.topics.values().filter(|topic| !excluded.contains(&topic.name));
        let copy = |topic| TopicCopy {
            origin: catalog.origin_of_topic(topic),
            source_history,
            source_id: Index(0),
            is_modified: false,
        };
        let copies: Vec<_> = topics.map(|topic| (topic.name.clone(), copy(topic))).collect();
        catalog.topic_copies.topics.extend(copies);
    }
    let what = ChangeEventKind::MigrationPlanned {
        application: plan.application.clone(),
        cluster: plan.cluster,
    };
    let progress = StreamProgress {
        reached: plan.since,
        imported: 0,
    };
    let migration = Migration {
        paused: false,
        source_error: String::new(),
        tables: Vec::new(),
        streams: vec![progress],
        plan,
    };
    let change = lifecycle::begin(catalog, at, Subject::Migration(migration), what, "");
    catalog.topic_copies.migration = Some(TopicMigration {
        change,
        source_history,
        excluded,
        sequence: 0,
    });
    settle(catalog, change, at);
    change
}
