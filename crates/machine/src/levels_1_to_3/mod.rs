//! The parts of changing an application's data that exist only for levels 1 to 3, and for the changes that began there.
//!
//! Released binaries apply the same entries, so this behavior is frozen. Add no features here.

mod applied_moves;
mod dropped_tables;
pub(crate) mod move_expiry;
mod partial_rows;
mod warnings;

use crate::{Catalog, Feature, Level};

/// Derives the records that the level `from` did not maintain, after the level has been raised.
pub(crate) fn derive_records(catalog: &mut Catalog, from: Level) {
    let to = catalog.cluster.level;
    let is_new = |feature: Feature| from < feature.level() && feature.level() <= to;
    if is_new(Feature::AppliedSteps) {
        applied_moves::derive(catalog);
    }
    if is_new(Feature::PartialRows) {
        partial_rows::start_search(catalog);
    }
    if is_new(Feature::KeptTables) {
        catalog.find_retained_tables();
    }
}
