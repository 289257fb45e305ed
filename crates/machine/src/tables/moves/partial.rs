//! Partial rows: rows of a split table of which the new version has deleted some parts, but not all.
//!
//! A revert restores such a row without the fields of its missing parts. The application may have intended that (it
//! removed an optional field) or not (it meant to delete the row), so only the operator can decide. After the switch,
//! [`StoredMove::failed`] counts the missing parts. While there are any, a manual revert needs approval, and every
//! revert records them in the change's history.

use crate::{Catalog, ChangeEventKind, ChangeId, Decision, Feature, RunningMoves, StoredMove, refused};

impl Catalog {
    /// Describes the partial rows that a revert would leave, if there may be any. The text contains no row keys.
    #[must_use]
    pub fn partial_rows(&self, change: ChangeId) -> Option<String> {
        describe(self, change)
    }

    /// Returns the tables that an open change has moved, with their application. The rejection of its revert can name
    /// one of their keys.
    pub fn moved_tables(&self, change: ChangeId) -> impl Iterator<Item = (&str, &str)> {
        let moving = self.upgrade(change).zip(switched(self, change)).into_iter();
        moving.flat_map(|(upgrade, it)| it.moves.iter().map(|one| (&*upgrade.application, &*one.spec.from)))
    }

    /// Returns whether a manual revert would be rejected because of partial rows.
    #[must_use]
    pub fn revert_needs_approval(&self, change: ChangeId) -> bool {
        require_approval(self, change).is_err()
    }
}

fn switched(catalog: &Catalog, change: ChangeId) -> Option<&RunningMoves> {
    let moving = catalog.moving(&catalog.upgrade(change)?.application)?;
    (catalog.has(Feature::PartialRows) && moving.switched && moving.change == change).then_some(moving)
}

/// Describes the partial rows that a revert would leave, if there may be any. The text contains no row keys, because
/// every role can read it. It is stored in change history, so it is frozen.
pub(crate) fn describe(catalog: &Catalog, change: ChangeId) -> Option<String> {
    let describe = |one: &StoredMove| {
        let (from, to) = (&one.spec.from, &one.spec.to);
        match (one.failed, one.done) {
            (0, Some(_)) => None,
            (0, None) => Some(format!(
                "table {from} is still being checked for rows with missing parts"
            )),
            (1, _) => Some(format!("1 row of table {from} has no part in table {to}")),
            (rows, _) => Some(format!("{rows} rows of table {from} have no part in table {to}")),
        }
    };
    let parts: Vec<String> = switched(catalog, change)?.moves.iter().filter_map(describe).collect();
    (!parts.is_empty()).then(|| parts.join(", and "))
}

/// Refuses a manual revert that would leave partial rows, unless the operator has approved it.
pub(crate) fn require_approval(catalog: &Catalog, change: ChangeId) -> Result<(), Decision> {
    let unapproved = switched(catalog, change).filter(|moving| !moving.approved);
    let Some((moving, problem)) = unapproved.zip(describe(catalog, change)) else {
        return Ok(());
    };
    let sample = moving.moves.iter().find_map(|one| one.samples.first());
    let example = sample.map_or_else(String::new, |sample| {
        format!(" (for example {:?})", String::from_utf8_lossy(&sample.key))
    });
    let reason = format!(
        "reverting change {change} would restore partial documents: {problem}{example}. Delete the remaining parts or write the \
         missing ones. To accept the partial documents, run `seachange change approve {change}`, and revert again"
    );
    Err(refused("step_refused", reason))
}

/// Allows a revert despite partial rows, including later ones. Returns `None` if the change has none.
pub(crate) fn approve(catalog: &mut Catalog, change: ChangeId) -> Option<ChangeEventKind> {
    let problem = describe(catalog, change)?;
    let name = catalog.upgrade(change)?.application.clone();
    catalog.moving_mut(&name)?.approved = true;
    let text = format!("approved: a revert may restore partial documents ({problem})");
    Some(ChangeEventKind::Text { text })
}
