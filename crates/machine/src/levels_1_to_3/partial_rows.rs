//! Level 2 does not track the rows of a split table that lack a part.

use crate::Catalog;

/// Starts a search for partial rows in the table splits that took effect before [`crate::Feature::PartialRows`] was enabled.
pub(super) fn start_search(catalog: &mut Catalog) {
    let running = catalog.moves.values_mut().filter_map(|moves| moves.running.as_mut());
    for moving in running.filter(|moving| moving.switched) {
        moving.approved = false;
        for one in moving.moves.iter_mut().filter(|one| one.is_main_part()) {
            one.reached.clear();
            (one.scanned, one.done) = (0, None);
        }
    }
}
