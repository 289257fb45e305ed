//! The facts that a following migration records about its source, in addition to the rows that it copies.

use std::collections::BTreeSet;

use crate::{ChangeId, Index, record};

/// The differences between the source's application and the one that a migration copies.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct SourceChanges {
    /// The source's tables that no migration copies.
    pub new_tables: BTreeSet<String>,
    /// The copied tables that the source no longer has.
    pub dropped_tables: BTreeSet<String>,
    /// Whether the source has removed the application, or no longer has the journal, as after a purge.
    pub is_removed: bool,
}
record!(SourceChanges {
    new_tables,
    dropped_tables,
    is_removed
});

/// The observations of one running migration.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Observations {
    pub source: SourceChanges,
    /// This cluster's open upgrade, and the earliest source entry whose rows were copied after its switch.
    pub first_after_switch: Option<(ChangeId, Index)>,
}
record!(Observations {
    source,
    first_after_switch
});
