//! Activates the producers and offsets that a takeover has copied before its fence.

use super::client_state::copy_of;
use crate::kafka::cleaning::Expiry;
use crate::kafka::rows::Kind;
use crate::kafka::{ApplyContext, Group, Topic, is_partition};
use crate::migration::model::precopy::{ActiveProducers, Loss};
use crate::streams::model::spaces::copied_space;
use crate::{Catalog, Consumer, Feature, Index, Machine, StateError, Takeover, World};

impl Catalog {
    /// Returns whether a forced takeover must reconcile its client state with the data that has arrived.
    pub(crate) fn is_forcing_takeover(&self) -> bool {
        self.cluster.calls.is_takeover_forced && self.has(Feature::Precopy)
    }

    pub(super) fn has_inactive_copies(&self) -> bool {
        self.takeover().is_some_and(|(id, _)| self.precopied(id).is_some()) && self.active_producers().is_none()
    }

    /// Returns the topics that the takeover has copied, each with its id in the source.
    fn taken_topics(&self) -> impl Iterator<Item = (&Topic, Index)> {
        self.topics.keys().filter_map(|name| copy_of(self, name))
    }
}

impl Machine {
    /// Completes a forced takeover, which can lack the source's last records and its open transactions.
    pub(crate) fn force_kafka_takeover(
        &mut self,
        index: Index,
        takeover: &Takeover,
        world: &mut World<'_>,
    ) -> Result<(), StateError> {
        let catalog = self.catalog.clone();
        let mut entry = ApplyContext::new(self, index, world);
        if catalog.has_inactive_copies() {
            entry.begin_adoption(&catalog, takeover.is_reverse())?;
        }
        let consumers = entry.machine.consumers().clone();
        let streams = catalog
            .streams_copied_from(takeover.plan.cluster)
            .into_iter()
            .map(str::to_owned);
        for stream in streams.chain(catalog.taken_topics().flat_map(|(topic, _)| topic.streams())) {
            let offset = entry.end_of(&stream);
            for (_, name, consumer) in consumers
                .iter_after(&stream, "")
                .take_while(|(other, ..)| *other == stream)
            {
                // A consumer beyond the end would skip the records that take the place of the lost ones.
                if consumer.offset > offset {
                    entry
                        .machine
                        .consumers
                        .put(&stream, name, Consumer { offset, ..consumer });
                }
                // Offsets expire only with their group.
                if is_partition(&stream) && !entry.machine.kafka.groups.contains_key(name) {
                    entry.save_group(name, Group::default(), Some(Expiry::RECHECK_MS))?;
                }
            }
        }
        self.fence_transactions(index, |name| copy_of(&catalog, name).is_some(), world)
    }
}

impl ApplyContext<'_, '_> {
    /// Returns what the takeover lacks, for the selected topics.
    pub(super) fn loss(&self, catalog: &Catalog, is_selected: impl Fn(&str) -> bool) -> Loss {
        let Some((_, takeover)) = catalog.takeover().filter(|_| catalog.is_forcing_takeover()) else {
            return Loss::default();
        };
        let topics = catalog
            .taken_topics()
            .map(|(topic, _)| topic)
            .filter(|it| is_selected(&it.name));
        let migrations = catalog.migrations_from(takeover.plan.cluster).map(|(.., it)| it);
        let behind = migrations.filter(|it| !it.has_reached(takeover.fence.unwrap_or_default()));
        Loss {
            ends: topics
                .map(|topic| (topic.name.clone(), topic.streams().map(|it| self.end_of(&it)).collect()))
                .collect(),
            applications: behind.map(|it| it.plan.application.clone()).collect(),
        }
    }

    /// If `returns` is set, this cluster's own offsets are outdated.
    pub(super) fn activate_copies(&mut self, catalog: &Catalog, returns: bool) -> Result<(), StateError> {
        let Some((change, _)) = catalog.takeover().filter(|_| catalog.has_inactive_copies()) else {
            return Ok(());
        };
        let mut active = ActiveProducers {
            history: Some(catalog.id_seed()),
            loss: self.loss(catalog, |_| true),
            ..ActiveProducers::default()
        };
        for (topic, source_id) in catalog.taken_topics() {
            active.topics.insert(topic.name.clone(), (topic.id, source_id));
            for (partition, stream) in (0..).zip(topic.streams()) {
                let space = copied_space(change, &topic.stream_with_id(source_id, partition));
                self.machine.consumers.assign_space(&stream, space, !returns);
            }
        }
        self.machine.tracking.items.interrupt(self.index);
        if let Some(copy) = self.machine.catalog_mut().precopy.as_mut() {
            copy.producers = Some(active);
        }
        // A copy aborts this cluster's own transaction with the same id.
        let open = self.machine.kafka.open_transactions.clone();
        open.keys()
            .try_for_each(|id| self.adopt_copy(&Kind::Transaction.key(&[id.as_bytes()])))
    }
}
