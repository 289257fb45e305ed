//! Activates the producers and offsets that a takeover has copied before its fence.

use super::client_state::copy_of;
use crate::kafka::rows::Kind;
use crate::kafka::{ApplyContext, Topic};
use crate::migration::model::precopy::ActiveProducers;
use crate::streams::model::spaces::copied_space;
use crate::{Catalog, Consumer, Index, Machine, StateError, World};

impl Catalog {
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
        returns: bool,
        world: &mut World<'_>,
    ) -> Result<(), StateError> {
        let catalog = self.catalog.clone();
        let mut entry = ApplyContext::new(self, index, world);
        entry.activate_copies(&catalog, returns)?;
        // A group beyond the end of a partition would skip the records that take the place of the lost ones.
        let consumers = entry.machine.consumers().clone();
        for stream in catalog.taken_topics().flat_map(|(topic, _)| topic.streams()) {
            let offset = entry.end_of(&stream);
            let groups = consumers
                .iter_after(&stream, "")
                .take_while(|(other, ..)| *other == stream);
            for (_, name, consumer) in groups.filter(|(.., it)| it.offset > offset) {
                entry
                    .machine
                    .consumers
                    .put(&stream, name, Consumer { offset, ..consumer });
            }
        }
        self.fence_transactions(index, world)
    }
}

impl ApplyContext<'_, '_> {
    /// If `returns` is set, this cluster's own offsets are outdated.
    pub(super) fn activate_copies(&mut self, catalog: &Catalog, returns: bool) -> Result<(), StateError> {
        let Some((change, _)) = catalog.takeover().filter(|_| catalog.has_inactive_copies()) else {
            return Ok(());
        };
        let mut active = ActiveProducers {
            history: Some(catalog.id_seed()),
            ..ActiveProducers::default()
        };
        for (topic, source_id) in catalog.taken_topics() {
            active.topics.insert(topic.name.clone(), (topic.id, source_id));
            if catalog.cluster.calls.is_takeover_forced {
                active
                    .ends
                    .insert(topic.name.clone(), topic.streams().map(|it| self.end_of(&it)).collect());
            }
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
