//! Applies an entry while some application has a journal, or a takeover reads its pre-copy from this node.

use std::sync::Arc;

use crate::migration::journal::tracker::Tracker;
use crate::state::machine::{Machine, Output, World};
use crate::{Index, Rehearser, Stop};

impl Machine {
    /// Applies an entry, and then records its changes to the tracked tables.
    #[inline(never)]
    pub(super) fn apply_tracked(
        &mut self,
        index: Index,
        payload: &[u8],
        world: &mut World<'_>,
    ) -> Result<Output, Stop> {
        let catalog = self.catalog.clone();
        let mut tracker = Tracker::new(&mut *world.txn, self.tracking.tables.clone(), &catalog);
        let mut tracked = World {
            txn: &mut tracker,
            applications: &mut *world.applications,
            converter: &mut *world.converter,
            rehearser: world.rehearser.as_deref_mut().map(|it| -> &mut dyn Rehearser { it }),
            level_max: world.level_max,
        };
        self.consumers.originals = Some(Default::default());
        let output = self.apply_entry(index, payload, &mut tracked)?;
        let mut items = self.take_offset_changes();
        items.append(&mut tracker.item_changes()?);
        let commands = tracker.command_changes();
        let changes = tracker.into_changes(&self.catalog)?;
        // Without a journal, the other nodes do not run this function.
        if !catalog.journals.is_empty() {
            self.record_changes(index, (&changes, &commands), &items, world.txn);
            self.observe_changes(index, &changes, world.txn)?;
            // `catalog` is shared, so any update has replaced it with a copy.
            if !Arc::ptr_eq(&catalog, &self.catalog) {
                self.reconcile_journals(index, &*world.txn)?;
            }
        }
        self.tracking.items.record(index, items);
        if self.catalog.journals.is_empty() && !self.tracking.items.is_requested() {
            self.tracking.items = Default::default();
        }
        Ok(output)
    }
}
