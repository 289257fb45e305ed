//! Levels 1 to 3 do not record which moves have been applied.

use crate::tables::moves::applied::{declared_by, last_filled, record};
use crate::{Catalog, TableMove};

/// Derives the record from each application's history, when [`crate::Feature::AppliedSteps`] is enabled.
pub(super) fn derive(catalog: &mut Catalog) {
    for (name, application) in catalog.applications.clone().iter() {
        let mut history = application.history.iter().map(|(_, version)| *version).peekable();
        let mut last = None;
        while let Some(version) = history.next() {
            let previous = last.replace(version);
            let mut moves = declared_by(catalog, name, version).to_vec();
            let restored = history.peek().copied().filter(|next| *next < version);
            if let Some(restored) = restored {
                moves.retain(|one| one.since > restored);
            } else if history.peek().is_none() && application.reversible.is_some() {
                continue;
            } else if catalog.archived.contains_key(name) && history.peek().is_some() {
                // The history does not show a revert to a version that has since been archived.
                moves.retain(|one| last_filled(catalog, name, &one.to) >= Some(one.since));
            }
            let has_run = |one: &TableMove| restored.is_none() && Some(one.since) > previous;
            record(catalog, name, &moves, restored.is_some(), has_run);
        }
    }
}
