//! The frozen messages of failures.
//!
//! Level 1 stores and compares these messages, and later levels store them as the reason why a row could not be
//! converted or moved. They must never change (`words.level-1.txt`). To show a failure, use [`Failure::message`].

use std::fmt::{Display, Formatter, Result};

use super::{
    Cause, ConversionFailure, FailedUpcast, Failure, HostArgument, InvalidHostCall, Oversize, TransformFailure,
    UnconvertedRow, UnmovedRow,
};
use crate::security::model::action;
use crate::{ChangeId, Removed, limits, translate};

impl Failure {
    /// Returns the message for display. `Display` produces the frozen message for replicated state.
    #[must_use]
    pub fn message(&self) -> String {
        translate(&self.to_string())
    }
}

impl Cause {
    /// Returns the message for display. `Display` produces the frozen message for replicated state.
    #[must_use]
    pub fn message(&self) -> String {
        translate(&self.to_string())
    }
}

const INVALID_TIMER: &str = "the application gave a timer that cannot be understood: it is a JSON object with `at_ms`, \
    `command` and `payload`";
const KEY_REUSED: &str =
    "the Idempotency-Key was used for a different request, so this one had no effect: use a new key";
const KEYS_PAUSED: &str = "this attempt had no effect, but another cluster may have applied an earlier one with this Idempotency-Key: \
    an operator can accept that risk with `seachange settings set idempotency-keys-paused 0`";
const KEYS_FULL: &str = "the cluster cannot store another Idempotency-Key, so the request had no effect: retry after older \
    keys have expired, or raise the setting idempotency-key-bytes";

impl Display for Failure {
    fn fmt(&self, formatter: &mut Formatter<'_>) -> Result {
        match self {
            Failure::Message { text, .. } => formatter.write_str(text),
            Failure::Structured(cause) => cause.fmt(formatter),
        }
    }
}

impl Display for Cause {
    fn fmt(&self, formatter: &mut Formatter<'_>) -> Result {
        match self {
            Cause::UnknownApplication { name, removed } => no_application(formatter, name, removed.as_ref()),
            Cause::UnknownCommand {
                application,
                version,
                command,
                accepted: taken,
            } => {
                let taken = taken.join(", ");
                write!(
                    formatter,
                    "{application} version {version} takes no command {command:?}: it takes {taken}"
                )
            }
            Cause::UnknownCommandVersion {
                application,
                version,
                command,
                requested,
                accepted: taken,
            } => write!(
                formatter,
                "{application} version {version} does not take version {requested} of command {command}: it takes {taken:?}"
            ),
            Cause::SequenceReused { session, sequence } => write!(
                formatter,
                "session {session} has used sequence {sequence} for another command: this one was not applied; count on, or open a \
                 session of its own after a restart"
            ),
            Cause::KeysPaused => formatter.write_str(KEYS_PAUSED),
            Cause::KeyReused => formatter.write_str(KEY_REUSED),
            Cause::KeysFull { bytes_max } => write!(formatter, "{KEYS_FULL}, which is {bytes_max}"),
            Cause::Upcast { failed } => failed.fmt(formatter),
            Cause::Trapped { reason: Some(why) } => {
                write!(formatter, "the application trapped: {why}; nothing was changed")
            }
            Cause::Trapped { reason: None } => {
                formatter.write_str("the application trapped on this command; nothing was changed")
            }
            Cause::OutOfFuel => formatter.write_str("the application used up its fuel; nothing was changed"),
            Cause::TooDeep => formatter.write_str("the application's calls went too deep; nothing was changed"),
            Cause::Skipped { index, by, reason } => write!(
                formatter,
                "entry {index} was skipped by the decision in entry {by}, because this program failed at it: nothing of it was done{}",
                in_brackets(reason)
            ),
            Cause::UndeclaredTable { name } => write!(
                formatter,
                "the application asked for table {name:?}, which its manifest does not name"
            ),
            Cause::UndeclaredStream { name } => write!(
                formatter,
                "the application emitted to stream {name:?}, which its manifest does not name"
            ),
            Cause::WritingQuery => formatter.write_str("a query may not write or emit"),
            Cause::Impure => formatter.write_str("migrate and transform are pure: they may ask the host for nothing"),
            Cause::Unconverted { row } => row.fmt(formatter),
            Cause::Unmoved { row } => row.fmt(formatter),
            Cause::TooLarge { subject: what } => what.fmt(formatter),
            Cause::InvalidBounds { index } => unread_bounds(formatter, index),
            Cause::InvalidTimer => formatter.write_str(INVALID_TIMER),
            Cause::Arriving { application, change } => arriving(formatter, application, *change),
            Cause::Denied { name, action } => formatter.write_str(&action::denied(name, action)),
            Cause::InvalidHostCall { done } => {
                write!(formatter, "the application asked the host for what it may not: {done}")
            }
        }
    }
}

fn unread_bounds(formatter: &mut Formatter<'_>, index: &str) -> Result {
    write!(
        formatter,
        "it cannot be understood what is wanted of index {index}: give a JSON object with some of `equals` (a value, or an \
         array of those of the first fields), `prefix` (a text), `start` and `end` (values of the field behind those)"
    )
}

fn arriving(formatter: &mut Formatter<'_>, application: &str, change: ChangeId) -> Result {
    write!(
        formatter,
        "{application} takes no commands here yet: change {change} brings it from another cluster, which serves it. Send there; \
         or take over from there (seachange migrate switch), or stop the change"
    )
}

fn no_application(formatter: &mut Formatter<'_>, name: &str, removed: Option<&Removed>) -> Result {
    match removed {
        Some(removed) => write!(
            formatter,
            "application {name:?} was removed by entry {}{}: install it again, with the data that it had",
            removed.index,
            in_brackets(&removed.reason)
        ),
        None => write!(
            formatter,
            "there is no application {name:?}: install it, or check the name"
        ),
    }
}

fn in_brackets(reason: &str) -> String {
    match reason {
        "" => String::new(),
        reason => format!(" ({reason})"),
    }
}

impl Display for FailedUpcast {
    fn fmt(&self, formatter: &mut Formatter<'_>) -> Result {
        write!(
            formatter,
            "the upcast of command {} from version {} to {} gave nothing for the payload {}: {}; its program: {}",
            self.command, self.from, self.to, self.payload, self.reason, self.program
        )
    }
}

impl Display for UnconvertedRow {
    fn fmt(&self, formatter: &mut Formatter<'_>) -> Result {
        let key = String::from_utf8_lossy(&self.key);
        write!(
            formatter,
            "row {key:?} of table {} could not be brought from shape {} to shape {}: {}",
            self.table, self.from, self.to, self.reason
        )
    }
}

impl Display for UnmovedRow {
    fn fmt(&self, formatter: &mut Formatter<'_>) -> Result {
        let key = String::from_utf8_lossy(&self.key);
        write!(
            formatter,
            "row {key:?} of table {} could not be carried to table {}: {}",
            self.from, self.to, self.reason
        )
    }
}

impl Display for Oversize {
    fn fmt(&self, formatter: &mut Formatter<'_>) -> Result {
        match self {
            Oversize::Key { bytes } => write!(
                formatter,
                "a key has {bytes} bytes: 1 to {} are allowed",
                limits::KEY_BYTES_MAX
            ),
            Oversize::Document { bytes } => write!(
                formatter,
                "a document has {bytes} bytes: {} are the most",
                limits::DOCUMENT_BYTES_MAX
            ),
            Oversize::Event { bytes } => write!(
                formatter,
                "an event has {bytes} bytes: {} are the most",
                limits::EVENT_BYTES_MAX
            ),
            Oversize::Effects => {
                write!(
                    formatter,
                    "one command may write and emit {} bytes",
                    limits::EFFECTS_BYTES_MAX
                )
            }
            Oversize::Elements => write!(
                formatter,
                "an indexed array has more than {} distinct elements, or their index entries exceed {} bytes",
                limits::INDEXED_ELEMENTS_MAX,
                limits::INDEXED_ELEMENTS_BYTES_MAX
            ),
            Oversize::Reply { bytes } => write!(
                formatter,
                "the application's answer has {bytes} bytes and the limit is {}: answer with less, or in parts",
                limits::COMMAND_BYTES_MAX
            ),
        }
    }
}

impl Display for TransformFailure {
    fn fmt(&self, formatter: &mut Formatter<'_>) -> Result {
        match self {
            TransformFailure::Message { text } => formatter.write_str(text),
            TransformFailure::NoTransform { application } => {
                write!(formatter, "there is no application {application} to run it")
            }
            TransformFailure::TooLarge { bytes } => {
                write!(
                    formatter,
                    "it makes {bytes} bytes: {} are the most",
                    limits::COMMAND_BYTES_MAX
                )
            }
            TransformFailure::OutOfFuel => {
                formatter.write_str("it used up its fuel: it loops, or the document is too large for it")
            }
            TransformFailure::TooDeep => formatter.write_str("its calls went too deep"),
            TransformFailure::Trapped => formatter.write_str("it trapped: it used up its memory, most likely"),
        }
    }
}

impl Display for ConversionFailure {
    fn fmt(&self, formatter: &mut Formatter<'_>) -> Result {
        match self {
            ConversionFailure::Message { text } => formatter.write_str(text),
            ConversionFailure::NoConverter => formatter.write_str("no version at hand converts between the two"),
            ConversionFailure::TooLarge => formatter.write_str("the result is too large"),
            ConversionFailure::Trapped { version } => write!(formatter, "version {version} trapped on it"),
        }
    }
}

impl Display for InvalidHostCall {
    fn fmt(&self, formatter: &mut Formatter<'_>) -> Result {
        match self {
            InvalidHostCall::NotUtf8 { argument: what } => {
                write!(
                    formatter,
                    "{what} that it gave is not UTF-8: give a name of the manifest"
                )
            }
            InvalidHostCall::OutOfBounds {
                argument: what,
                pointer,
                length,
                memory,
            } => write!(
                formatter,
                "{what} that it gave lies at {pointer} with {length} bytes, outside its memory of {memory} bytes"
            ),
            InvalidHostCall::TooEarly => formatter.write_str(
                "it called the host in its start function, abi_version or buffer: do so in apply, query or migrate",
            ),
        }
    }
}

impl Display for HostArgument {
    fn fmt(&self, formatter: &mut Formatter<'_>) -> Result {
        formatter.write_str(match self {
            HostArgument::Table => "the table",
            HostArgument::Stream => "the stream",
            HostArgument::Key => "the key",
            HostArgument::Document => "the document",
            HostArgument::EventKey => "the event's key",
            HostArgument::EventValue => "the event's value",
            HostArgument::ScanStart => "the scan's start",
            HostArgument::ScanEnd => "the scan's end",
            HostArgument::DocumentBuffer => "the place for the document",
            HostArgument::RowsBuffer => "the place for the rows",
        })
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;
    use crate::log::codec::Codec;
    use crate::{FailureCode, IdempotencyKey, Index, Sequence, SessionId, Shape, TimeMs, Version};

    const HOST_ARGUMENTS: [HostArgument; 10] = [
        HostArgument::Table,
        HostArgument::Stream,
        HostArgument::Key,
        HostArgument::Document,
        HostArgument::EventKey,
        HostArgument::EventValue,
        HostArgument::ScanStart,
        HostArgument::ScanEnd,
        HostArgument::DocumentBuffer,
        HostArgument::RowsBuffer,
    ];

    fn unconverted(why: ConversionFailure) -> Cause {
        let row = UnconvertedRow {
            table: "accounts".into(),
            key: Bytes::from_static(b"ada"),
            from: Shape(1),
            to: Shape(2),
            reason: why,
        };
        Cause::Unconverted { row }
    }

    /// Returns the causes that the first release can report, in the order of the expected file.
    fn of_level_1() -> Vec<Cause> {
        let (application, version) = (String::from("ledger"), Version(2));
        let outside = |what| InvalidHostCall::OutOfBounds {
            argument: what,
            pointer: 9,
            length: 8,
            memory: 16,
        };
        let mut causes = vec![
            Cause::UnknownCommand {
                application: application.clone(),
                version,
                command: "pay".into(),
                accepted: vec!["open".into(), "transfer".into()],
            },
            Cause::UnknownCommandVersion {
                application,
                version,
                command: "open".into(),
                requested: 3,
                accepted: vec![1, 2],
            },
            Cause::Upcast {
                failed: FailedUpcast {
                    command: "open".into(),
                    from: 1,
                    to: 2,
                    payload: "{}".into(),
                    reason: TransformFailure::Message { text: "no".into() },
                    program: ".".into(),
                },
            },
            Cause::Trapped { reason: None },
            Cause::OutOfFuel,
            Cause::TooDeep,
            Cause::UndeclaredTable { name: "a".into() },
            Cause::UndeclaredStream { name: "s".into() },
            Cause::WritingQuery,
            Cause::Impure,
            unconverted(ConversionFailure::NoConverter),
            unconverted(ConversionFailure::TooLarge),
            unconverted(ConversionFailure::Trapped { version }),
        ];
        let oversize = [
            Oversize::Key { bytes: 0 },
            Oversize::Document { bytes: 5 },
            Oversize::Event { bytes: 5 },
            Oversize::Effects,
            Oversize::Reply { bytes: 5 },
        ];
        causes.extend(oversize.map(|what| Cause::TooLarge { subject: what }));
        let misdeeds = [
            InvalidHostCall::NotUtf8 {
                argument: HostArgument::Table,
            },
            InvalidHostCall::TooEarly,
        ];
        let misdeeds = misdeeds.into_iter().chain(HOST_ARGUMENTS.map(outside));
        causes.extend(misdeeds.map(|done| Cause::InvalidHostCall { done }));
        causes
    }

    /// The expected file contains the first release's messages, and must never change. It omits failures that only
    /// later levels report.
    #[test]
    fn level_1_messages_match_first_release() {
        let lines = of_level_1().into_iter();
        let lines = lines.map(|cause| format!("{}: {cause}\n", cause.code().name()));
        let lines: Vec<String> = lines.collect();
        let removed = Removed {
            index: Index(5),
            time: TimeMs(1),
            version: Version(1),
            reason: "no use".into(),
        };
        let no_application = |removed| {
            let name = "ledger".into();
            Cause::UnknownApplication { name, removed }.to_string()
        };
        let skipped = Cause::Skipped {
            index: Index(7),
            by: Index(9),
            reason: "it is poison".into(),
        };
        let others = [
            skipped.to_string(),
            no_application(None),
            no_application(Some(removed)),
            TransformFailure::NoTransform {
                application: "transform".into(),
            }
            .to_string(),
            TransformFailure::TooLarge { bytes: 5 }.to_string(),
            TransformFailure::OutOfFuel.to_string(),
            TransformFailure::TooDeep.to_string(),
            TransformFailure::Trapped.to_string(),
        ];
        let all = format!("{}{}\n", lines.concat(), others.join("\n"));
        expect_test::expect_file!["words.level-1.txt"].assert_eq(&all);
    }

    /// Returns the causes that `of_level_1` omits.
    fn other_causes() -> Vec<Cause> {
        let denied = |name: &str| Cause::Denied {
            name: name.into(),
            action: "send ledger open".into(),
        };
        let unmoved = |why| Cause::Unmoved {
            row: UnmovedRow {
                from: "accounts".into(),
                to: "people".into(),
                key: Bytes::from_static(b"ada"),
                reason: why,
            },
        };
        let unknown = |removed| Cause::UnknownApplication {
            name: "ledger".into(),
            removed,
        };
        vec![
            unknown(None),
            unknown(Some(Removed {
                index: Index(5),
                time: TimeMs(1),
                version: Version(1),
                reason: "unused".into(),
            })),
            Cause::SequenceReused {
                session: SessionId(7),
                sequence: Sequence(2),
            },
            Cause::Trapped {
                reason: Some("out of range".into()),
            },
            Cause::Skipped {
                index: Index(7),
                by: Index(9),
                reason: "crashes the server".into(),
            },
            Cause::InvalidBounds { index: "a/b".into() },
            Cause::InvalidTimer,
            Cause::Arriving {
                application: "ledger".into(),
                change: ChangeId(4),
            },
            denied("ada@example.com"),
            denied(crate::ANONYMOUS),
            unmoved(TransformFailure::NoTransform {
                application: "transform".into(),
            }),
            unmoved(TransformFailure::TooLarge { bytes: 5 }),
            unmoved(TransformFailure::OutOfFuel),
            unmoved(TransformFailure::TooDeep),
            unmoved(TransformFailure::Trapped),
        ]
    }

    #[test]
    fn failures_are_displayed_in_current_wording() {
        let causes = of_level_1().into_iter().chain(other_causes());
        let messages: String = causes.map(|cause| Failure::from(cause).message() + "\n").collect();
        expect_test::expect_file!["words.displayed.txt"].assert_eq(&messages);
    }

    #[test]
    fn later_levels_add_detail() {
        let idempotency_key = IdempotencyKey {
            session: SessionId(7),
            sequence: Sequence(2),
            settled: Sequence(1),
        };
        assert_eq!(
            Cause::sequence_reused(&idempotency_key).code(),
            FailureCode::SequenceReused
        );
        let why = Some("out of range".into());
        assert!(
            Cause::Trapped { reason: why }
                .to_string()
                .contains("trapped: out of range;")
        );
    }

    #[test]
    fn both_failure_forms_round_trip() {
        for cause in of_level_1() {
            let message = Failure::new(cause.code(), cause.to_string());
            let known = Failure::from(cause);
            assert_eq!(known.to_string(), message.to_string());
            for failure in [message, known] {
                assert_eq!(Failure::from_bytes(&failure.to_bytes()), Ok(failure));
            }
        }
    }

    #[test]
    fn only_long_messages_are_truncated() {
        let long = "x".repeat(1000);
        let text = long.clone();
        let report = unconverted(ConversionFailure::Message { text });
        for failure in [Failure::new(FailureCode::Trapped, long), report.into()] {
            assert!(failure.shortened(100).to_string().len() < 250);
        }
        let short = Failure::from(Cause::OutOfFuel);
        assert_eq!(short.clone().shortened(5), short);
    }
}
