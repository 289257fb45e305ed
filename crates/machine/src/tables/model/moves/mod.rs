//! The declaration and state of a table migration, and the entry that fills its target table.

pub(crate) mod fields;
pub(crate) mod links;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use bytes::Bytes;

use super::indexes::describe_rows;
use super::indexes::listing::ViolationDelta;
use crate::manifest::Error;
use crate::{ChangeId, Digest, Manifest, RowViolation, Shape, TableId, TimeMs, Version, limits, record, variants};
use fields::{NotAnObject, first_not_taken, first_repeated};

/// The state of an application's moves.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Moves {
    /// The moves of the running change.
    pub running: Option<RunningMoves>,
    /// For each table name that a move has reassigned, the first version in which it refers to the current table.
    pub first: BTreeMap<String, Version>,
}
record!(Moves { running, first });

/// A move that has been applied or reverted. Its tables and `since` identify it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RecordedMove {
    pub(crate) from: String,
    pub(crate) to: String,
    pub(crate) since: Version,
    /// The digest of the forward programs. It is only used to recognize the move under another `since`.
    pub(crate) programs: Digest,
    pub(crate) is_reverted: bool,
}
record!(RecordedMove {
    from,
    to,
    since,
    programs,
    is_reverted
});

/// A running move that only renames a table.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Rename {
    pub(crate) change: ChangeId,
    pub(crate) spec: TableMove,
    pub(crate) table: TableId,
    /// The id under which the feed of the new name is stored, because both names can have one.
    pub feed: TableId,
}
record!(Rename {
    change,
    spec,
    table,
    feed
});

/// The moves of one change.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RunningMoves {
    pub change: ChangeId,
    /// The change's new version.
    pub to: Version,
    /// Each move, in the order in which the version declares them.
    pub moves: Vec<StoredMove>,
    /// The table that records the source of each target row, for moves that change keys (`links.rs`).
    pub links: TableId,
    /// Whether the new version is active, so that its writes are copied back to the source tables.
    pub switched: bool,
    /// Before the switch, whether rows that cannot be moved are left out. After it, whether a revert may restore
    /// partial rows.
    pub approved: bool,
    /// Whether an operator has paused the backfill.
    pub paused: bool,
    /// The maximum backfill rate, in rows per second.
    pub rate: u64,
}
record!(RunningMoves {
    change,
    to,
    moves,
    links,
    switched,
    approved,
    paused,
    rate
});

/// The replicated state of a move.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StoredMove {
    /// The move's declaration.
    pub spec: TableMove,
    /// The source table.
    pub from: TableId,
    /// The shape in which the previous version reads the source rows.
    pub from_shape: Shape,
    /// The target table.
    pub to: TableId,
    /// The shape of the target rows.
    pub to_shape: Shape,
    /// Whether the new version's `migrate` converts between the two shapes. If so, the move's programs see both sides
    /// in the newer shape.
    pub is_converted: bool,
    /// Whether two rows can map to the same target key, so that the owner of each key must be recorded.
    pub is_linked: bool,
    /// The backfill cursor. All rows up to this key have been moved, as have all rows written since the backfill began.
    pub reached: Bytes,
    /// The number of rows that the backfill has scanned.
    pub scanned: u64,
    /// The log time at which the backfill began.
    pub since: TimeMs,
    /// The log time at which the backfill completed.
    pub done: Option<TimeMs>,
    /// The number of rows whose target key is owned by another row.
    pub clashes: u64,
    /// Before the switch, the number of rows that cannot be moved. After the switch, the number of split rows whose
    /// part in this move's target table is missing.
    pub failed: u64,
    /// Examples of conflicting and failed rows.
    pub samples: Vec<RowViolation>,
}
record!(StoredMove {
    spec,
    from,
    from_shape,
    to,
    to_shape,
    is_converted,
    is_linked,
    reached,
    scanned,
    since,
    done,
    clashes,
    failed,
    samples
});

/// The source or the target of a move.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Side<'m> {
    pub(crate) name: &'m str,
    pub(crate) id: TableId,
    pub(crate) shape: Shape,
}

impl StoredMove {
    /// Returns the source and the target of the move. They are swapped if `back` is set.
    pub(crate) fn sides(&self, back: bool) -> (Side<'_>, Side<'_>) {
        let from = Side {
            name: &self.spec.from,
            id: self.from,
            shape: self.from_shape,
        };
        let to = Side {
            name: &self.spec.to,
            id: self.to,
            shape: self.to_shape,
        };
        if back { (to, from) } else { (from, to) }
    }

    /// Returns the programs for the forward direction, or for the reverse direction if `back` is set.
    pub(crate) fn direction(&self, back: bool) -> &Direction {
        if back { &self.spec.back } else { &self.spec.forward }
    }

    pub(crate) fn merge(&mut self, delta: ViolationDelta) {
        delta.apply_to(&mut self.clashes, &mut self.failed, &mut self.samples);
    }

    /// Returns whether both directions copy the fields that the move does not name.
    pub(crate) fn copies_unlisted_fields(&self) -> bool {
        !self.is_converted && (self.spec.is_verbatim() || self.is_main_part())
    }

    /// Returns whether this move copies the main part of a split row: the fields that no other move copies. Every row
    /// has a main part, which is stored under the row's original key.
    pub(crate) fn is_main_part(&self) -> bool {
        matches!(self.spec.forward.document, Some(MoveProgram::Keep { .. }))
    }
}

impl RunningMoves {
    /// Returns whether `table` is the source of any move in the given direction.
    pub(crate) fn is_source(&self, table: TableId, back: bool) -> bool {
        self.moves.iter().any(|one| one.sides(back).0.id == table)
    }

    /// Returns the previous version's name for a source table.
    pub(crate) fn name_before(&self, table: TableId) -> Option<&str> {
        let one = self.moves.iter().find(|one| one.from == table)?;
        Some(&one.spec.from)
    }

    /// Returns the table that `name` will refer to after the switch.
    pub(crate) fn target(&self, name: &str) -> Option<TableId> {
        self.moves.iter().find(|one| one.spec.to == name).map(|one| one.to)
    }

    /// Returns whether `table` is the target of any move.
    pub(crate) fn is_target(&self, table: TableId) -> bool {
        self.moves.iter().any(|one| one.to == table)
    }

    /// Returns a field of `document` that no move from its table copies in the given direction.
    pub(crate) fn dropped_field(
        &self,
        number: usize,
        back: bool,
        document: Option<&[u8]>,
    ) -> Result<Option<String>, NotAnObject> {
        match document.filter(|_| number < self.moves.len()) {
            Some(document) => dropped_field(self.siblings(number, back), document),
            None => Ok(None),
        }
    }

    /// Returns the programs of all moves that have the same source table as this one, in the given direction.
    pub(crate) fn siblings(&self, number: usize, back: bool) -> impl Iterator<Item = &Direction> {
        let source = move |one: &StoredMove| one.sides(back).0.id;
        let from = self.moves.get(number).map(source);
        let siblings = self.moves.iter().filter(move |one| Some(source(one)) == from);
        siblings.map(move |one| one.direction(back))
    }

    /// Returns whether rows of the two moves conflict if they have the same target key.
    pub(crate) fn clash(&self, one: usize, other: usize) -> bool {
        let whole = |number: usize| Some(self.moves.get(number)?).filter(|one| one.spec.is_whole());
        let both = whole(one).zip(whole(other));
        one == other || both.is_some_and(|(one, other)| one.to == other.to)
    }

    /// Returns whether a move copies only a part of each source row, and shares its source table with another move.
    pub(crate) fn is_part(&self, number: usize) -> bool {
        let is_shared = |one: &StoredMove| self.moves.iter().filter(|other| other.from == one.from).count() > 1;
        let one = self.moves.get(number);
        one.is_some_and(|one| !one.spec.is_whole() && is_shared(one))
    }
}

/// Returns a field of `document` that none of the moves from its table copies.
pub(crate) fn dropped_field<'m>(
    moves: impl Iterator<Item = &'m Direction>,
    document: &[u8],
) -> Result<Option<String>, NotAnObject> {
    let (mut taken, mut left_out) = (Vec::new(), None);
    for direction in moves {
        match &direction.document {
            Some(MoveProgram::Pick { fields }) => taken.extend(fields.iter().map(String::as_str)),
            Some(MoveProgram::Keep { fields }) => left_out = Some(&fields[..]),
            _ => return Ok(None),
        }
    }
    first_not_taken(document, &taken, left_out)
}

/// Returns the reason why none of the moves from a table can copy `document`, if it repeats a field that one of them lists.
pub(crate) fn ambiguity<'m>(mut moves: impl Iterator<Item = &'m Direction>, document: &[u8]) -> Option<String> {
    let field = moves.find_map(|direction| match &direction.document {
        Some(MoveProgram::Pick { fields }) => first_repeated(document, fields),
        _ => None,
    })?;
    Some(format!("it has the field {field} more than once"))
}

/// Moves the next rows of a table. After the switch, checks them for missing parts instead.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FillTable {
    pub application: String,
    /// The position of the move in its change's list of moves.
    pub number: u64,
    /// The expected backfill cursor. It ensures that a stale batch from an earlier leader has no effect.
    pub after: Bytes,
    /// The maximum number of rows to move.
    pub rows: u64,
}
record!(FillTable {
    application,
    number,
    after,
    rows
});

/// The status of a move that is incomplete or has violations.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PendingMove {
    /// The change that the move belongs to.
    pub change: ChangeId,
    /// The source table.
    pub from: String,
    /// The target table.
    pub to: String,
    /// The number of rows that the backfill has scanned.
    pub scanned: u64,
    /// Whether an operator has paused the backfill.
    pub paused: bool,
    /// The number of rows whose target key is owned by another row.
    pub clashes: u64,
    /// The number of rows that cannot be moved.
    pub failed: u64,
    /// An example of a conflicting or failed row.
    pub first: Option<RowViolation>,
}

/// The reason why a merged row blocks the switch. This text is stored in replicated state.
pub(crate) const EXPIRY_CONFLICT: &str = "its parts have different expiry times";

impl PendingMove {
    /// Returns whether any rows conflict or cannot be moved.
    pub(crate) fn has_violations(&self) -> bool {
        self.clashes + self.failed > 0
    }
}

/// Describes the problem and how to fix it.
impl fmt::Display for PendingMove {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let PendingMove { from, to, scanned, .. } = self;
        if !self.has_violations() {
            write!(
                formatter,
                "rows are being moved from table {from} to table {to}: {scanned} so far"
            )?;
            return if self.paused {
                formatter.write_str("; paused (seachange app convert APP --resume)")
            } else {
                Ok(())
            };
        }
        let clashes = describe_rows(
            self.clashes,
            "has the same target key as another row",
            "have the same target keys as other rows",
        );
        let failed = describe_rows(self.failed, "cannot be moved", "cannot be moved");
        let kinds: Vec<String> = clashes.into_iter().chain(failed).collect();
        write!(
            formatter,
            "in the move from table {from} to table {to}, {}",
            kinds.join(", and ")
        )?;
        if let Some(first) = &self.first {
            write!(formatter, " ({})", first.message())?;
        }
        formatter.write_str(": update or delete those rows")?;
        if self.failed > 0 {
            let effect = if self.first.as_ref().is_some_and(|it| it.reason == EXPIRY_CONFLICT) {
                "give such rows the latest of their times and skip any others that cannot be moved"
            } else {
                "skip the rows that cannot be moved"
            };
            write!(formatter, ", {effect} (seachange change approve {})", self.change)?;
        }
        formatter.write_str(", or abort the change")
    }
}

/// A declaration that a table's rows come from a table of the previous version.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TableMove {
    /// The source table, in the previous version.
    pub from: String,
    /// The target table, in the declaring version.
    pub to: String,
    /// The first version with the new layout. Together with the tables, it identifies the move.
    pub since: Version,
    /// The transformation from source rows to target rows.
    pub forward: Direction,
    /// The transformation from target rows back to source rows.
    pub back: Direction,
}
record!(TableMove {
    from,
    to,
    since,
    forward,
    back
});

/// The transformation of a row in one direction of a move.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Direction {
    /// The program that computes the new key. `None` leaves the key unchanged.
    pub key: Option<MoveProgram>,
    /// The program that computes the new document. `None` leaves the document unchanged.
    pub document: Option<MoveProgram>,
}
record!(Direction { key, document });

/// A program that computes the key or the document of a moved row.
///
/// The input of a jq program or a query is an object with the row's `key` and `document`. When it computes a document,
/// the input also has the existing destination document as `target`. Missing values are null, and a null result means
/// that there is no destination row.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum MoveProgram {
    /// A jq program.
    Jq { text: String },
    /// A query of the declaring version.
    Query { name: String },
    /// Copies these fields into the destination document. If the result has none of them, there is no destination
    /// document.
    Pick {
        /// JSON pointers to the fields.
        fields: Vec<String>,
    },
    /// Copies the whole document, except that these fields retain their values in the destination document.
    Keep {
        /// JSON pointers to the fields.
        fields: Vec<String>,
    },
}
variants!(MoveProgram {
    1 Jq { text },
    2 Query { name },
    3 Pick { fields },
    4 Keep { fields },
});

impl Direction {
    fn programs(&self) -> impl Iterator<Item = &MoveProgram> {
        self.key.iter().chain(&self.document)
    }
}

impl TableMove {
    pub(crate) fn has_tables_of(&self, other: &TableMove) -> bool {
        self.from == other.from && self.to == other.to
    }

    /// Returns whether documents are moved unchanged.
    #[must_use]
    pub fn is_whole(&self) -> bool {
        self.forward.document.is_none()
    }

    /// Returns whether neither direction has a program for documents.
    pub(crate) fn is_verbatim(&self) -> bool {
        self.is_whole() && self.back.document.is_none()
    }

    /// Returns every jq program of the move, with a human-readable description of its purpose.
    pub(crate) fn programs(&self) -> impl Iterator<Item = (String, &str)> {
        let ways = [("forward", &self.forward), ("back", &self.back)];
        ways.into_iter().flat_map(|(way, direction)| {
            let what = format!("the move from table {} to table {} ({way})", self.from, self.to);
            let key = jq(&direction.key).map(|text| (format!("the key program of {what}"), text));
            key.into_iter().chain(jq(&direction.document).map(|text| (what, text)))
        })
    }

    /// Returns the manifest field of each of [`TableMove::programs`].
    pub(crate) fn program_fields(&self) -> impl Iterator<Item = &'static str> {
        let fields = [
            ("key", &self.forward.key),
            ("document", &self.forward.document),
            ("back_key", &self.back.key),
            ("back", &self.back.document),
        ];
        fields
            .into_iter()
            .filter_map(|(field, program)| jq(program).map(|_| field))
    }

    /// Returns a pointer to the declaration of each of a contract's moves. The implicit move of a table's remaining
    /// fields belongs to the declared move that follows it.
    pub fn pointers(moves: &[TableMove]) -> impl Iterator<Item = String> {
        moves.iter().scan(0, |position, one| {
            let pointer = format!("/moves/{position}");
            *position += usize::from(!matches!(one.forward.document, Some(MoveProgram::Keep { .. })));
            Some(pointer)
        })
    }

    /// Returns a description of what the move lacks to be reversible, or `None` if it is reversible.
    pub(crate) fn missing_reverse(&self, due: &[&TableMove]) -> Option<&'static str> {
        let others = due.iter().filter(|other| other.to == self.to);
        if !self.is_whole() && self.back.document.is_none() {
            return Some("add `back`, which converts a moved row back");
        }
        if self.forward.key.is_some() && self.back.key.is_none() {
            return Some("add `back_key`, which returns a moved row's original key");
        }
        if self.is_whole() && others.count() > 1 && self.back.key.is_none() {
            return Some(
                "add `back_key`, which returns the key for rows of that source table, and null for other rows",
            );
        }
        None
    }
}

fn jq(program: &Option<MoveProgram>) -> Option<&str> {
    match program {
        Some(MoveProgram::Jq { text }) => Some(text),
        Some(MoveProgram::Query { .. } | MoveProgram::Pick { .. } | MoveProgram::Keep { .. }) | None => None,
    }
}

/// Validates the moves that a version declares.
///
/// # Errors
/// Returns the first problem found, with advice on how to fix it.
pub(crate) fn check(moves: &[TableMove], manifest: &Manifest) -> Result<(), Error> {
    if moves.len() > limits::MOVES_MAX {
        let max = limits::MOVES_MAX;
        return Err(Error::new(
            "/moves",
            format!("{} moves exceed the limit of {max}", moves.len()),
        ));
    }
    let mut seen = BTreeSet::new();
    for (one, pointer) in moves.iter().zip(TableMove::pointers(moves)) {
        let TableMove { from, to, since, .. } = one;
        let refuse = |reason: String| {
            Err(Error::new(
                &pointer,
                format!("the move from table {from} to table {to}: {reason}"),
            ))
        };
        if manifest.table(to).is_none() {
            return refuse(format!("version {} has no table {to}", manifest.version));
        }
        if !seen.insert((from, to)) {
            return refuse("another move is declared between the same tables".into());
        }
        if since.0 == 0 || *since > manifest.version {
            return refuse(format!(
                "`since` must be the version that introduced the move, between 1 and {}",
                manifest.version
            ));
        }
        for program in [&one.forward, &one.back].into_iter().flat_map(Direction::programs) {
            match program {
                MoveProgram::Query { name } if !manifest.queries.contains(name) => {
                    return refuse(format!("version {} has no query {name}", manifest.version));
                }
                MoveProgram::Pick { fields } | MoveProgram::Keep { fields } => {
                    check_fields(fields).map_or(Ok(()), refuse)?;
                }
                MoveProgram::Jq { .. } | MoveProgram::Query { .. } => {}
            }
        }
        let touches = |other: &&TableMove| other.from == *from || other.to == *to;
        let is_alone = moves.iter().filter(touches).count() == 1;
        if from == to && one.is_whole() && one.forward.key.is_none() && is_alone {
            return refuse("the move has no effect: remove it, or specify a program".into());
        }
        let others = moves.iter().filter(|other| other.to == *to);
        if others.clone().any(|other| other.is_whole() != one.is_whole()) {
            return refuse(format!(
                "table {to} is the target of both whole-row moves and moves with programs, which would overwrite each \
                 other: give a program to all of those moves, or to none"
            ));
        }
    }
    Ok(())
}

/// Validates the field pointers of a move, and returns the first problem found.
pub(crate) fn check_fields(fields: &[String]) -> Option<String> {
    // With valid escapes, each pointer has only one spelling, so pointers can be compared as strings.
    let is_valid = |field: &str| field.split('~').skip(1).all(|rest| rest.starts_with(['0', '1']));
    let is_pointer =
        |field: &&String| field.starts_with('/') && field.len() <= limits::POINTER_BYTES_MAX && is_valid(field);
    if let Some(field) = fields.iter().find(|field| !is_pointer(field)) {
        let max = limits::POINTER_BYTES_MAX;
        return Some(format!(
            "{field:?} is not a JSON pointer of at most {max} bytes: escape / as ~1 and ~ as ~0 within a name"
        ));
    }
    let is_within = |field: &String, other: &String| {
        field
            .strip_prefix(other.as_str())
            .is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
    };
    for (at, field) in fields.iter().enumerate() {
        let mut others = fields.iter().enumerate().filter(|(other, _)| *other != at);
        if let Some((_, other)) = others.find(|(_, other)| is_within(field, other)) {
            return Some(format!("field {field} is contained in {other}: list only one of them"));
        }
    }
    None
}
