//! Command failures as structured data, which is stored in replies, sessions and change records. Nodes compare
//! only the failure's code.
//!
//! At level 1, nodes store and compare the messages themselves. At that level, a failure is converted to its message
//! before it is stored ([`Failure::into_stored`]).

mod words;

use bytes::Bytes;

use crate::log::codec::{Codec, Error, Reader, put_varint};
use crate::{
    ChangeId, Index, Sequence, SessionId, Shape, TimeMs, Version, numbered, record, truncate_middle, variants,
};

/// The reason why a command failed. It is identical on every node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Failure {
    /// A formatted message, which is the form that level 1 stores.
    Message {
        code: FailureCode,
        /// The human-readable message.
        text: String,
    },
    /// A structured cause. It is boxed because every host call can return a failure, but almost none does.
    Structured(Box<Cause>),
}

impl Failure {
    /// Creates a failure from a code and a message.
    #[must_use]
    pub fn new(code: FailureCode, text: impl Into<String>) -> Self {
        let text = text.into();
        Failure::Message { code, text }
    }

    /// Returns the failure's code.
    #[must_use]
    pub fn code(&self) -> FailureCode {
        match self {
            Failure::Message { code, .. } => *code,
            Failure::Structured(cause) => cause.code(),
        }
    }

    /// Truncates the failure's free-form message, if it has one, to `bytes_max` bytes.
    #[must_use]
    pub(crate) fn shortened(mut self, bytes_max: usize) -> Failure {
        let text = match &mut self {
            Failure::Message { text, .. } => text,
            Failure::Structured(cause) => match &mut **cause {
                Cause::Trapped { reason: Some(text) }
                | Cause::UndeclaredTable { name: text }
                | Cause::UndeclaredStream { name: text }
                | Cause::Unconverted {
                    row:
                        UnconvertedRow {
                            reason: ConversionFailure::Message { text },
                            ..
                        },
                }
                | Cause::Unmoved {
                    row:
                        UnmovedRow {
                            reason: TransformFailure::Message { text },
                            ..
                        },
                } => text,
                _ => return self,
            },
        };
        *text = truncate_middle(text, bytes_max);
        self
    }
}

impl From<Cause> for Failure {
    fn from(cause: Cause) -> Self {
        Failure::Structured(Box::new(cause))
    }
}

/// The value that is encoded instead of a failure code when a structured cause follows.
const STRUCTURED: u64 = 0;

impl Codec for Failure {
    fn encode(&self, out: &mut Vec<u8>) {
        match self {
            Failure::Message { code, text } => {
                code.encode(out);
                text.encode(out);
            }
            Failure::Structured(cause) => {
                put_varint(STRUCTURED, out);
                cause.encode(out);
            }
        }
    }
    fn decode(reader: &mut Reader<'_>) -> Result<Self, Error> {
        let mut ahead = reader.clone();
        if ahead.varint()? == STRUCTURED {
            *reader = ahead;
            return Ok(Failure::Structured(Box::new(Codec::decode(reader)?)));
        }
        let code = Codec::decode(reader)?;
        let text = Codec::decode(reader)?;
        Ok(Failure::Message { code, text })
    }
}

/// The kinds of failure. Their numbers appear in the log and on the wire.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum FailureCode {
    /// No application of that name is active.
    UnknownApplication,
    /// The active version does not declare the command.
    UnknownCommand,
    /// The active version does not accept that version of the command.
    UnknownCommandVersion,
    /// The application trapped.
    Trapped,
    /// The application ran out of fuel.
    FuelExhausted,
    /// The application exceeded the call depth limit.
    DepthExhausted,
    /// The application made an invalid host call, for example with an unknown table or stream, or with an oversized key
    /// or document.
    Misuse,
    /// The writes, the events or the reply exceeded a size limit.
    TooLarge,
    /// A document could not be converted to the requested shape.
    MigrationFailed,
    /// The server failed to apply the command's entry, and an operator skipped the entry.
    EntrySkipped,
    /// The upcast to an accepted command version failed on the payload.
    CastFailed,
    /// The session has already used the sequence number for a different command.
    SequenceReused,
    /// The application is being migrated from another cluster, which still serves it.
    ServedElsewhere,
    /// The caller lacks the required permission.
    PermissionDenied,
    /// The cluster cannot store another request key.
    Overloaded,
}

numbered!(FailureCode {
    UnknownApplication = 1,
    UnknownCommand = 2,
    UnknownCommandVersion = 3,
    Trapped = 4,
    FuelExhausted = 5,
    DepthExhausted = 6,
    Misuse = 7,
    TooLarge = 8,
    MigrationFailed = 9,
    EntrySkipped = 10,
    CastFailed = 11,
    SequenceReused = 12,
    ServedElsewhere = 13,
    PermissionDenied = 14,
    Overloaded = 104,
});

impl FailureCode {
    /// Returns the code's stable name in the public API.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            FailureCode::UnknownApplication => "unknown_application",
            FailureCode::UnknownCommand => "unknown_command",
            FailureCode::UnknownCommandVersion => "unknown_command_version",
            FailureCode::Trapped => "application_trapped",
            FailureCode::FuelExhausted => "fuel_exhausted",
            FailureCode::DepthExhausted => "depth_exhausted",
            FailureCode::Misuse => "application_misuse",
            FailureCode::TooLarge => "effects_too_large",
            FailureCode::MigrationFailed => "migration_failed",
            FailureCode::EntrySkipped => "entry_skipped",
            FailureCode::CastFailed => "cast_failed",
            FailureCode::SequenceReused => "sequence_reused",
            FailureCode::ServedElsewhere => "served_elsewhere",
            FailureCode::PermissionDenied => "permission_denied",
            FailureCode::Overloaded => "overloaded",
        }
    }
}

/// The structured cause of a failure.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Cause {
    /// No application of that name is in service.
    UnknownApplication {
        /// The requested application name.
        name: String,
        /// The record of the removal, if the application has been removed.
        removed: Option<Removed>,
    },
    /// The active version has no such command.
    UnknownCommand {
        application: String,
        /// The application's active version.
        version: Version,
        /// The requested command.
        command: String,
        /// The commands that the version accepts.
        accepted: Vec<String>,
    },
    /// The active version has the command, but does not accept the requested version of it.
    UnknownCommandVersion {
        application: String,
        /// The application's active version.
        version: Version,
        command: String,
        /// The requested version of the command.
        requested: u16,
        /// The accepted versions of the command.
        accepted: Vec<u16>,
    },
    /// The session has already used the sequence number for a different command.
    SequenceReused { session: SessionId, sequence: Sequence },
    /// A payload could not be upcast to an accepted version.
    Upcast { failed: FailedUpcast },
    /// The application trapped.
    Trapped {
        /// The application's own message, if it provided one.
        reason: Option<String>,
    },
    /// The application ran out of fuel.
    OutOfFuel,
    /// The application exceeded the call depth limit.
    TooDeep,
    /// An operator skipped the entry.
    Skipped {
        /// The index of the skipped entry.
        index: Index,
        /// The index of the entry that ordered the skip.
        by: Index,
        /// The reason that the operator gave.
        reason: String,
    },
    /// The application's manifest does not declare the table.
    UndeclaredTable { name: String },
    /// The application's manifest does not declare the stream.
    UndeclaredStream { name: String },
    /// A query tried to write a row or emit an event.
    WritingQuery,
    /// A function that must be pure (`migrate` or `transform`) made a host call.
    Impure,
    /// A row could not be converted to the requested shape.
    Unconverted { row: UnconvertedRow },
    /// A row could not be moved to another table.
    Unmoved { row: UnmovedRow },
    /// A size limit was exceeded.
    TooLarge { subject: Oversize },
    /// A module made an invalid host call.
    InvalidHostCall { done: InvalidHostCall },
    /// The bounds of an index scan are malformed.
    InvalidBounds {
        /// The index, as `TABLE/INDEX`.
        index: String,
    },
    /// The application passed a malformed timer.
    InvalidTimer,
    /// The application is being migrated from another cluster, which still serves it.
    Arriving {
        application: String,
        /// The change that performs the migration.
        change: ChangeId,
    },
    /// The caller lacks the required permission.
    Denied {
        /// The principal's name.
        name: String,
        /// A description of the denied action.
        action: String,
    },
    /// The principal has already used the request key for a different command.
    KeyReused,
    /// The stored request keys have reached their size limit.
    KeysFull { bytes_max: u64 },
    /// The request key is unknown here, but a lost cluster may have recorded it.
    KeysPaused,
}
variants!(Cause {
    1 UnknownApplication { name, removed },
    2 UnknownCommand { application, version, command, accepted },
    3 UnknownCommandVersion { application, version, command, requested, accepted },
    4 SequenceReused { session, sequence },
    5 Upcast { failed },
    6 Trapped { reason },
    7 OutOfFuel {},
    8 TooDeep {},
    9 Skipped { index, by, reason },
    10 UndeclaredTable { name },
    11 UndeclaredStream { name },
    12 WritingQuery {},
    13 Impure {},
    14 Unconverted { row },
    15 TooLarge { subject },
    16 InvalidHostCall { done },
    17 InvalidBounds { index },
    18 InvalidTimer {},
    19 Unmoved { row },
    20 Arriving { application, change },
    21 Denied { name, action },
    22 KeyReused {},
    23 KeysFull { bytes_max },
    24 KeysPaused {},
});

impl Cause {
    /// Returns the failure code for this cause.
    #[must_use]
    pub fn code(&self) -> FailureCode {
        match self {
            Cause::UnknownApplication { .. } => FailureCode::UnknownApplication,
            Cause::Arriving { .. } => FailureCode::ServedElsewhere,
            Cause::Denied { .. } => FailureCode::PermissionDenied,
            Cause::UnknownCommand { .. } => FailureCode::UnknownCommand,
            Cause::UnknownCommandVersion { .. } => FailureCode::UnknownCommandVersion,
            Cause::KeysFull { .. } | Cause::KeysPaused => FailureCode::Overloaded,
            Cause::SequenceReused { .. } | Cause::KeyReused => FailureCode::SequenceReused,
            Cause::Upcast { .. } => FailureCode::CastFailed,
            Cause::Trapped { .. } => FailureCode::Trapped,
            Cause::OutOfFuel => FailureCode::FuelExhausted,
            Cause::TooDeep => FailureCode::DepthExhausted,
            Cause::Skipped { .. } => FailureCode::EntrySkipped,
            Cause::UndeclaredTable { .. }
            | Cause::UndeclaredStream { .. }
            | Cause::WritingQuery
            | Cause::Impure
            | Cause::InvalidBounds { .. }
            | Cause::InvalidTimer
            | Cause::InvalidHostCall { .. } => FailureCode::Misuse,
            Cause::Unconverted { .. } | Cause::Unmoved { .. } => FailureCode::MigrationFailed,
            Cause::TooLarge { .. } => FailureCode::TooLarge,
        }
    }

    pub(crate) fn undeclared_table(name: &str) -> Failure {
        let name = name.to_owned();
        Cause::UndeclaredTable { name }.into()
    }

    pub(crate) fn undeclared_stream(name: &str) -> Failure {
        let name = name.to_owned();
        Cause::UndeclaredStream { name }.into()
    }

    pub(crate) fn unconverted(table: &str, key: &[u8], from: Shape, to: Shape, why: ConversionFailure) -> Failure {
        let (table, key) = (table.to_owned(), Bytes::copy_from_slice(key));
        let row = UnconvertedRow {
            table,
            key,
            from,
            to,
            reason: why,
        };
        Cause::Unconverted { row }.into()
    }
}

/// A failed attempt to upcast a command's payload to another version. The strings may be truncated.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FailedUpcast {
    pub command: String,
    /// The version of the received payload.
    pub from: u16,
    /// The target version.
    pub to: u16,
    /// The received payload.
    pub payload: String,
    /// The reason why the program produced no result.
    pub reason: TransformFailure,
    /// The source of the upcast program.
    pub program: String,
}
record!(FailedUpcast {
    command,
    from,
    to,
    payload,
    reason,
    program
});

/// A row that could not be converted to another shape.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UnconvertedRow {
    pub table: String,
    pub key: Bytes,
    /// The shape in which the row is stored.
    pub from: Shape,
    /// The requested shape.
    pub to: Shape,
    pub reason: ConversionFailure,
}
record!(UnconvertedRow {
    table,
    key,
    from,
    to,
    reason
});

/// A row that could not be moved to another table.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UnmovedRow {
    /// The source table.
    pub from: String,
    /// The target table.
    pub to: String,
    pub key: Bytes,
    pub reason: TransformFailure,
}
record!(UnmovedRow { from, to, key, reason });

/// A value that exceeds its size limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Oversize {
    /// A key that is too long or empty.
    Key { bytes: u64 },
    /// A document.
    Document { bytes: u64 },
    /// An event.
    Event { bytes: u64 },
    /// The total writes and events of one command.
    Effects,
    /// The application's reply.
    Reply { bytes: u64 },
    /// The elements of a row in an index over array elements.
    Elements,
}
variants!(Oversize {
    1 Key { bytes },
    2 Document { bytes },
    3 Event { bytes },
    4 Effects {},
    5 Reply { bytes },
    6 Elements {},
});

impl Oversize {
    /// Converts this value to a [`Failure`].
    #[must_use]
    pub fn failure(self) -> Failure {
        Cause::TooLarge { subject: self }.into()
    }
}

/// The reason why a transform program produced no document.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum TransformFailure {
    /// An error message from the program or from its interpreter.
    Message { text: String },
    /// The application that runs transform programs is not installed.
    NoTransform {
        /// The name of the missing application.
        application: String,
    },
    /// The result is too large.
    TooLarge { bytes: u64 },
    /// The program ran out of fuel.
    OutOfFuel,
    /// The program exceeded the call depth limit.
    TooDeep,
    /// The program trapped.
    Trapped,
}
variants!(TransformFailure {
    1 Message { text },
    2 NoTransform { application },
    3 TooLarge { bytes },
    4 OutOfFuel {},
    5 TooDeep {},
    6 Trapped {},
});

/// The reason why a row could not be converted to another shape.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ConversionFailure {
    /// An error message from the application.
    Message { text: String },
    /// No available version converts between the two shapes.
    NoConverter,
    /// The result is too large.
    TooLarge,
    /// A version trapped while converting the row.
    Trapped { version: Version },
}
variants!(ConversionFailure {
    1 Message { text },
    2 NoConverter {},
    3 TooLarge {},
    4 Trapped { version },
});

/// An invalid host call by a module.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum InvalidHostCall {
    /// The module passed a name that is not UTF-8.
    NotUtf8 {
        /// The invalid argument.
        argument: HostArgument,
    },
    /// The module passed a range that is outside its memory.
    OutOfBounds {
        /// The invalid argument.
        argument: HostArgument,
        /// The start of the range.
        pointer: u32,
        /// The length of the range in bytes.
        length: u64,
        /// The size of the module's memory in bytes.
        memory: u64,
    },
    /// The module called the host from its start function, `abi_version` or `buffer`.
    TooEarly,
}
variants!(InvalidHostCall {
    1 NotUtf8 { argument },
    2 OutOfBounds { argument, pointer, length, memory },
    3 TooEarly {},
});

/// An argument of a host call: either an input or an output buffer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum HostArgument {
    /// A table's name.
    Table,
    /// A stream's name.
    Stream,
    /// A row's key.
    Key,
    /// A row's document.
    Document,
    /// An event's key.
    EventKey,
    /// An event's value.
    EventValue,
    /// The start bound of a scan.
    ScanStart,
    /// The end bound of a scan.
    ScanEnd,
    /// The output buffer for a document.
    DocumentBuffer,
    /// The output buffer for rows.
    RowsBuffer,
}
numbered!(HostArgument {
    Table = 1,
    Stream = 2,
    Key = 3,
    Document = 4,
    EventKey = 5,
    EventValue = 6,
    ScanStart = 7,
    ScanEnd = 8,
    DocumentBuffer = 9,
    RowsBuffer = 10,
});

/// The record of an application's removal from service.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Removed {
    /// The entry that removed the application.
    pub index: Index,
    /// The log time of the removal.
    pub time: TimeMs,
    /// The version that was active.
    pub version: Version,
    /// The reason that the operator gave.
    pub reason: String,
}
record!(Removed {
    index,
    time,
    version,
    reason
});
