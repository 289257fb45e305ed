//! The dirty rows as of an earlier moment. A layer only appends rows and replaces them in place, so its earlier contents
//! follow from its length at that moment and from the rows that have been replaced since.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};

use machine::TableId;
use parking_lot::Mutex;

use super::View;
use super::gaps::KeyRange;
use super::key::parts;
use super::layer::{Hashed, Layer};

/// The number of later writes beyond which [`OldRows::may_have_changed`] does not examine them.
const EXAMINED_WRITES_MAX: usize = 4096;

/// The difference between the dirty layer and its contents when a read began.
pub(super) struct OldRows {
    length: usize,
    /// The first row that was replaced at each position. Invariant: every position is less than `length`, so the map is
    /// never larger than the layer was.
    replaced: Mutex<BTreeMap<u32, Option<Hashed>>>,
    sealed: OnceLock<Sealed>,
}

/// The immutable sources of a read after a checkpoint has taken its dirty layer.
#[derive(Clone)]
pub(super) struct Sealed {
    pub layer: Arc<Layer>,
    /// The rows of all earlier checkpoints.
    pub below: Arc<dyn View>,
}

impl OldRows {
    pub(super) fn of(layer: &Layer) -> OldRows {
        OldRows {
            length: layer.len(),
            replaced: Mutex::default(),
            sealed: OnceLock::new(),
        }
    }

    /// Saves the row at `position`, which is about to be replaced.
    pub(super) fn save(&self, layer: &Layer, position: u32) {
        if (position as usize) < self.length {
            let row = || layer.row(position).cloned();
            self.replaced.lock().entry(position).or_insert_with(row);
        }
    }

    /// Returns the earlier row at a position of `layer`, or `None` if the layer did not have that position. `Some(None)`
    /// is a deleted row.
    pub(super) fn row(&self, layer: &Layer, position: u32) -> Option<Option<Hashed>> {
        ((position as usize) < self.length).then(|| {
            let saved = self.replaced.lock().get(&position).cloned();
            saved.unwrap_or_else(|| layer.row(position).cloned())
        })
    }

    /// Returns false only if no key in `range` has been written to `layer` since.
    pub(super) fn may_have_changed(&self, layer: &Layer, table: TableId, range: &KeyRange) -> bool {
        let replaced = self.replaced.lock();
        let added = self.length..layer.len();
        if added.len() + replaced.len() > EXAMINED_WRITES_MAX {
            return true;
        }
        let written = added.chain(replaced.keys().map(|position| *position as usize));
        written
            .filter_map(|position| layer.key(position).map(parts))
            .any(|(written_table, key)| written_table == table && range.contains(key))
    }

    /// Records that a checkpoint has taken the layer. This must precede that checkpoint's write.
    pub(super) fn seal(&self, sealed: &Sealed) {
        self.sealed.get_or_init(|| sealed.clone());
    }

    pub(super) fn sealed(&self) -> Option<&Sealed> {
        self.sealed.get()
    }

    #[cfg(test)]
    pub(super) fn saved_rows(&self) -> usize {
        self.replaced.lock().len()
    }
}
