//! Applies the reports of brokers about themselves and each other.

use std::sync::Arc;

use super::rows::Kind;
use super::{ApplyContext, Brokers, OperationError};

impl ApplyContext<'_, '_> {
    pub(super) fn update_brokers(&mut self, update: impl FnOnce(&mut Brokers)) -> Result<u64, OperationError> {
        let mut brokers = Brokers::clone(&self.machine.kafka.brokers);
        update(&mut brokers);
        let nodes = &self.machine.catalog.cluster.nodes;
        let is_needed = |node: &_, listeners: &mut super::Listeners| nodes.contains_key(node) && !listeners.is_empty();
        brokers.listeners.retain(is_needed);
        self.put(&Kind::Brokers.key(&[]), &brokers)?;
        self.machine.kafka.brokers = Arc::new(brokers);
        Ok(0)
    }
}
