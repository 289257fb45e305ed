//! Remainders: the values that a conversion between two layouts would lose.
//!
//! The catalog lists each application's *stores*. A store is a table that only the host writes, and holds the remainders
//! of one table in one layout. Discarding all of them therefore takes one catalog update.

pub(crate) mod anchors;
pub(crate) mod discards;
pub(super) mod equality;
pub(crate) mod listing;
pub(crate) mod patch;
pub(crate) mod rows;

use bytes::Bytes;

use crate::{ClusterId, RowSchema, RunningMoves, Shape, TableId, Version, record, variants};

/// A table of remainders.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Store {
    pub id: TableId,
    /// The name of the table that the values belong to.
    pub table: String,
    /// The latest version that used the layout.
    pub version: Version,
    pub contents: Contents,
    /// Whether the store serves the layout of another cluster, to which a cutover can return. It then remains even if it
    /// is empty.
    pub is_foreign: bool,
    /// The cluster whose later version wrote the values, if a migration has copied them. That cluster has them in its rows.
    pub copied_from: Option<ClusterId>,
}
record!(Store {
    id,
    table,
    version,
    contents,
    is_foreign,
    copied_from
});

/// The kind of values in a store.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Contents {
    /// The values of `shape` for rows that are stored in another shape.
    Shape {
        rows_of: TableId,
        shape: Shape,
        /// The shape of the version whose finalization discarded the values. The store remains until every row is
        /// converted, because rows of a third shape still need it.
        successor: Option<Shape>,
    },
    /// The values of a move's target table that cannot be derived from its source tables.
    Moved {
        /// The moves into that table, as of their latest switch.
        moves: RunningMoves,
        /// The target table, while a change runs these moves.
        target: Option<TableId>,
        /// The last record that the running change has restored.
        restored: Bytes,
    },
    /// Values that were replaced by a later write of another version. They are never restored. If `rows_of` is a store of
    /// moves, the values belong to its groups that have no source row, and are stored under their target keys.
    Displaced { rows_of: TableId },
    /// A marker without records: rows of `shape` may have fields of `schema` that other versions must preserve.
    Fields {
        rows_of: TableId,
        shape: Shape,
        schema: RowSchema,
        /// The schemas from which later, finalized versions have dropped fields.
        superseded: Vec<RowSchema>,
        /// Whether another shape has been finalized. The marker then remains until every row is converted, and
        /// `superseded` includes the last schema of `shape`.
        is_closed: bool,
    },
    /// The values of a step's new layout that cannot be derived from its old layout.
    Step {
        /// The step as of its latest switch.
        step: crate::BoundStep,
        is_running: bool,
    },
}
variants!(Contents {
    1 Shape { rows_of, shape, successor },
    2 Moved { moves, target, restored },
    3 Displaced { rows_of },
    4 Fields { rows_of, shape, schema, superseded, is_closed },
    5 Step { step, is_running },
});

impl Store {
    /// Returns the table whose row keys identify the store's records. A store of moves has several such tables.
    pub(crate) fn rows_of(&self) -> Option<TableId> {
        match self.contents {
            Contents::Shape { rows_of, .. } | Contents::Displaced { rows_of } | Contents::Fields { rows_of, .. } => {
                Some(rows_of)
            }
            Contents::Moved { .. } | Contents::Step { .. } => None,
        }
    }

    pub(crate) fn shape(&self) -> Option<Shape> {
        match self.contents {
            Contents::Shape { shape, .. } => Some(shape),
            Contents::Moved { .. } | Contents::Displaced { .. } | Contents::Fields { .. } | Contents::Step { .. } => {
                None
            }
        }
    }

    pub(crate) fn successor(&self) -> Option<Shape> {
        match self.contents {
            Contents::Shape { successor, .. } => successor,
            Contents::Moved { .. } | Contents::Displaced { .. } | Contents::Fields { .. } | Contents::Step { .. } => {
                None
            }
        }
    }

    pub(crate) fn moves(&self) -> Option<&RunningMoves> {
        match &self.contents {
            Contents::Moved { moves, .. } => Some(moves),
            Contents::Shape { .. } | Contents::Displaced { .. } | Contents::Fields { .. } | Contents::Step { .. } => {
                None
            }
        }
    }

    pub(crate) fn step(&self) -> Option<&crate::BoundStep> {
        match &self.contents {
            Contents::Step { step, .. } => Some(step),
            _ => None,
        }
    }

    /// Returns the step of a store that no change is running.
    pub(crate) fn reverted_step(&self) -> Option<&crate::BoundStep> {
        self.step()
            .filter(|_| matches!(self.contents, Contents::Step { is_running: false, .. }))
    }

    pub(crate) fn has_reverted_step_from(&self, table: TableId) -> bool {
        self.reverted_step()
            .is_some_and(|it| it.converted(super::steps::spec::Layout::Old).any(|(_, id)| id == table))
    }

    /// Returns the table that was split, if this is the store of its main part.
    #[must_use]
    pub fn split_table(&self) -> Option<&str> {
        let main = self.moves()?.moves.iter().find(|one| one.is_main_part())?;
        Some(&main.spec.from)
    }

    pub(crate) fn has_source(&self, table: TableId) -> bool {
        self.moves().is_some_and(|moving| moving.is_source(table, false))
    }

    pub(crate) fn target(&self) -> Option<TableId> {
        match self.contents {
            Contents::Moved { target, .. } => target,
            Contents::Shape { .. } | Contents::Displaced { .. } | Contents::Fields { .. } | Contents::Step { .. } => {
                None
            }
        }
    }

    pub(crate) fn is_marker(&self) -> bool {
        matches!(self.contents, Contents::Fields { .. })
    }

    pub(crate) fn is_closed_marker(&self) -> bool {
        matches!(self.contents, Contents::Fields { is_closed: true, .. })
    }

    pub(crate) fn is_displaced(&self) -> bool {
        matches!(self.contents, Contents::Displaced { .. })
    }
}

/// An entry that permanently deletes remainders.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PurgeRemainders {
    pub application: String,
    /// The table whose remainders are deleted, or `None` for all tables.
    pub table: Option<String>,
    /// Whether to delete the values of reverted versions.
    pub reverted: bool,
    /// Whether to delete displaced values.
    pub displaced: bool,
}
record!(PurgeRemainders {
    application,
    table,
    reverted,
    displaced
});
