mod advice;

use std::fmt;

use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// The retry rule of an error code.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Retry {
    /// Do not retry: the same request fails in the same way.
    No,
    /// The request had no effect. Retry immediately on another node, preferably the leader if the error names it.
    Elsewhere,
    /// The request had no effect. Retry after a delay.
    Later,
    /// The request may have taken effect. Retry only a read, or a command with the same session and sequence number.
    SameClaim,
}

macro_rules! codes {
    ($($(#[doc = $doc:literal])+ $variant:ident = $number:literal, $name:literal, $status:literal, $retry:ident, $title:literal;)*) => {
        /// An error code of the public API. It has a number for the binary protocol and a stable name for JSON, and
        /// neither is ever reused. Numbers 1 to 99 are command failures, as they are recorded in the log.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub enum Code {
            $($(#[doc = $doc])+ $variant,)*
        }

        impl Code {
            /// All error codes.
            pub const ALL: &'static [Code] = &[$(Code::$variant),*];

            /// Returns the code's number in the binary protocol.
            #[must_use]
            pub fn number(self) -> u16 {
                match self { $(Code::$variant => $number,)* }
            }

            /// Returns the code's stable name in JSON.
            #[must_use]
            pub fn name(self) -> &'static str {
                match self { $(Code::$variant => $name,)* }
            }

            /// Returns the status of an HTTP response with this code.
            #[must_use]
            pub fn http_status(self) -> u16 {
                match self { $(Code::$variant => $status,)* }
            }

            /// Returns a short human-readable summary, which is the same for every occurrence.
            #[must_use]
            pub fn title(self) -> &'static str {
                match self { $(Code::$variant => $title,)* }
            }

            /// Returns a human-readable description of one or two sentences.
            #[must_use]
            pub fn meaning(self) -> &'static str {
                match self { $(Code::$variant => concat!($($doc),+).trim_ascii_start(),)* }
            }

            /// Returns the code's retry rule.
            #[must_use]
            pub fn retry(self) -> Retry {
                match self { $(Code::$variant => Retry::$retry,)* }
            }

            /// Returns the code with this number.
            #[must_use]
            pub fn from_number(number: u16) -> Option<Code> {
                match number { $($number => Some(Code::$variant),)* _ => None }
            }

            /// Returns the code with this name.
            #[must_use]
            pub fn from_name(name: &str) -> Option<Code> {
                match name { $($name => Some(Code::$variant),)* _ => None }
            }
        }
    };
}

codes! {
    /// The error code is unknown to this binary. Servers never send this code; it represents any unknown number or
    /// name.
    Unrecognised = 0, "unrecognised", 500, SameClaim, "The server returned an error that this client does not recognize";

    /// No application with that name is active. The detail says whether it does not exist or was removed.
    UnknownApplication = 1, "unknown_application", 404, No, "No such application is active";
    /// The active version does not declare the command.
    UnknownCommand = 2, "unknown_command", 404, No, "The application has no such command";
    /// The active version does not accept that version of the command.
    UnknownCommandVersion = 3, "unknown_command_version", 422, No, "The application does not accept that version of the command";
    /// The application trapped. Nothing was changed.
    ApplicationTrapped = 4, "application_trapped", 422, No, "The application trapped";
    /// The application ran out of fuel. Nothing was changed.
    FuelExhausted = 5, "fuel_exhausted", 422, No, "The application ran out of fuel";
    /// The application exceeded the call depth limit. Nothing was changed.
    DepthExhausted = 6, "depth_exhausted", 422, No, "The application exceeded the call depth limit";
    /// The application made an invalid host call. Nothing was changed.
    ApplicationMisuse = 7, "application_misuse", 422, No, "The application made an invalid host call";
    /// The command's writes, events or reply exceeded a limit. Nothing was changed.
    EffectsTooLarge = 8, "effects_too_large", 422, No, "The command's effects are too large";
    /// A document could not be converted to the requested shape. Nothing was changed.
    MigrationFailed = 9, "migration_failed", 422, No, "A document could not be converted";
    /// The command's log entry failed to apply, and an operator skipped it. Nothing was changed.
    EntrySkipped = 10, "entry_skipped", 422, No, "The command was skipped";
    /// The upcast that converts the command to an accepted version failed on its payload. Nothing was changed.
    CastFailed = 11, "cast_failed", 422, No, "The command could not be converted to an accepted version";
    /// The session has already used that sequence number for a different command. This command was not applied.
    SequenceReused = 12, "sequence_reused", 409, No, "The sequence number was used for a different command";
    /// The application is being migrated from another cluster, which serves it until this cluster takes over. Nothing
    /// was changed.
    ServedElsewhere = 13, "served_elsewhere", 409, No, "Another cluster serves the application";

    /// The caller does not have the required permission. Nothing was changed.
    PermissionDenied = 14, "permission_denied", 403, No, "Permission denied";

    /// This node is not the leader. The request had no effect, and the error names the leader.
    NotLeader = 100, "not_leader", 421, Elsewhere, "This node is not the leader";
    /// No leader is known. The request had no effect.
    NoLeader = 101, "no_leader", 503, Later, "No leader is known";
    /// The request may have been applied, or may still be.
    OutcomeUnknown = 102, "outcome_unknown", 504, SameClaim, "The outcome is unknown";
    /// The session is unknown, or no longer has the result for that sequence number. This attempt was not applied, but
    /// an earlier one may have been.
    SessionExpired = 103, "session_expired", 410, No, "The session has expired, and the outcome is unknown";
    /// The node has too many pending requests. The request had no effect.
    Overloaded = 104, "overloaded", 503, Later, "The node is overloaded";
    /// The request exceeds a limit. It had no effect.
    TooLarge = 105, "too_large", 413, No, "The request exceeds a limit";
    /// The request could not be parsed. It had no effect.
    Malformed = 106, "malformed", 400, No, "The request is malformed";
    /// The node is shutting down or cannot serve. The request had no effect.
    Unavailable = 107, "unavailable", 503, Elsewhere, "The node is unavailable";
    /// No leader could confirm that the read is up to date.
    ReadUnconfirmed = 108, "read_unconfirmed", 503, Later, "The read could not be confirmed as up to date";
    /// The client and the server have no protocol or API version in common. The request had no effect.
    VersionUnsupported = 109, "version_unsupported", 400, No, "The protocol version is not supported";
    /// The node belongs to a different cluster than the requested one. The request had no effect.
    WrongCluster = 110, "wrong_cluster", 409, No, "The node belongs to another cluster";
    /// The server encountered an internal error, which is a bug.
    Internal = 111, "internal", 500, SameClaim, "Internal server error";
    /// The request did not complete within its time limit.
    Timeout = 112, "timeout", 504, SameClaim, "The request timed out";
    /// The path does not exist.
    NotFound = 113, "not_found", 404, No, "The path was not found";
    /// The data on the node's disk is damaged. The node stops serving and is rebuilt.
    DiskDamaged = 117, "disk_damaged", 500, No, "The node's data is damaged";
    /// The disk has no free space. The request had no effect.
    DiskFull = 116, "disk_full", 507, Later, "The disk is full";
    /// The path does not support that method.
    MethodNotAllowed = 114, "method_not_allowed", 405, No, "The path does not support this method";
    /// The path does not accept the body's content type. The request had no effect.
    UnsupportedMediaType = 115, "unsupported_media_type", 415, No, "The path does not accept this content type";

    /// A web page from another site sent the request through the browser of a user who can reach this node. The request
    /// had no effect.
    ForeignSite = 118, "foreign_site", 403, No, "Cross-site requests are not allowed";
    /// The request arrived over loopback with a host name that the node does not recognize as its own. The request had
    /// no effect.
    UnknownHost = 119, "unknown_host", 403, No, "The host name is not allowed";

    /// The request requires credentials, and no valid ones were presented. It had no effect.
    Unauthenticated = 120, "unauthenticated", 401, No, "Authentication is required";

    /// The active version has no such table.
    UnknownTable = 200, "unknown_table", 404, No, "The application has no such table";
    /// The table has no such index in the active version.
    UnknownIndex = 224, "unknown_index", 404, No, "The table has no such index";
    /// The table's feed is disabled, so its changes are not recorded.
    FeedOff = 225, "feed_off", 409, No, "The table's feed is disabled";
    /// The requested changes of the table are no longer retained, or were never recorded.
    ChangesGone = 226, "changes_gone", 410, No, "The changes are no longer available";
    /// The stream does not exist.
    UnknownStream = 201, "unknown_stream", 404, No, "There is no such stream";
    /// The active version has no such query.
    UnknownQuery = 202, "unknown_query", 404, No, "The application has no such query";
    /// The change does not exist.
    UnknownChange = 203, "unknown_change", 404, No, "There is no such change";
    /// The table has no row with that key.
    RowNotFound = 204, "row_not_found", 404, No, "The table has no such row";
    /// The document does not match the precondition, or exists although the request required that it does not. The
    /// request had no effect.
    PreconditionFailed = 227, "precondition_failed", 412, No, "The document does not match the precondition";
    /// The document violates the collection's rules. The request had no effect.
    DocumentInvalid = 228, "document_invalid", 422, No, "The document is not valid for the collection";
    /// Another document has the same values in a unique index. The request had no effect.
    DocumentDuplicate = 229, "document_duplicate", 409, No, "Another document has the same values";
    /// The stream has no consumer with that name.
    UnknownConsumer = 210, "unknown_consumer", 404, No, "The stream has no such consumer";
    /// The consumer is not at the expected position, because another client has moved it.
    ConsumerMoved = 211, "consumer_moved", 409, No, "Another client has moved the consumer";
    /// The commit would move the consumer backward, but did not request a reset.
    ConsumerGoesBack = 212, "consumer_goes_back", 409, No, "The consumer would move backward";
    /// The cluster has reached its limit on consumers.
    TooManyConsumers = 213, "too_many_consumers", 409, No, "The cluster has too many consumers";
    /// The consumer name is invalid.
    ConsumerInvalid = 214, "consumer_invalid", 422, No, "The consumer name is invalid";
    /// The offset is beyond the end of the stream.
    OffsetPastEnd = 215, "offset_past_end", 422, No, "The offset is beyond the end of the stream";
    /// The events have been trimmed. The error includes the first retained offset.
    EventsTrimmed = 216, "events_trimmed", 410, No, "The events have been trimmed from the stream";

    /// The node has no such snapshot, or the snapshot has no such file.
    UnknownSnapshot = 205, "unknown_snapshot", 404, No, "There is no such snapshot";
    /// Another client is copying the node's log. A node serves one copy at a time.
    CopyUnderWay = 220, "copy_under_way", 503, Later, "Another copy of the node's log is in progress";
    /// The copy has ended or timed out, or the node has restarted.
    UnknownCopy = 221, "unknown_copy", 404, No, "No such copy is in progress on this node";
    /// The entry is no longer in the node's log.
    EntriesPurged = 222, "entries_purged", 410, No, "The entries have been purged from the node's log";

    /// No downcast converts the stream's events to that version, or the downcast failed on this event.
    EventVersionUnserved = 223, "event_version_unserved", 409, No, "The event cannot be converted to that version";

    /// The module is invalid, or cannot run on this cluster.
    ModuleInvalid = 300, "module_invalid", 422, No, "The module is invalid";
    /// The uploaded bytes do not match the declared digest.
    ModuleDigestMismatch = 301, "module_digest_mismatch", 422, No, "The module does not match its digest";
    /// The module has not been uploaded completely.
    ModuleIncomplete = 302, "module_incomplete", 409, No, "The module upload is incomplete";
    /// The manifest is inconsistent or cannot be parsed.
    ManifestInvalid = 303, "manifest_invalid", 422, No, "The manifest is invalid";
    /// The change, or the requested step of it, is not allowed. The detail gives the reason.
    ChangeRefused = 304, "change_refused", 409, No, "The change was rejected";
    /// The entry cannot be skipped. The request had no effect.
    SkipRefused = 305, "skip_refused", 409, No, "The entry cannot be skipped";
}

impl Retry {
    /// Returns the rule's name in the API.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Retry::No => "no",
            Retry::Elsewhere => "elsewhere",
            Retry::Later => "later",
            Retry::SameClaim => "same_claim",
        }
    }
}

impl Code {
    /// Returns the path at which a node documents the code. It is the `type` of a problem, relative to the responding
    /// node.
    #[must_use]
    pub fn path(self) -> String {
        format!("/v1/errors/{}", self.name())
    }

    /// Returns whether the request may have taken effect despite the error.
    #[must_use]
    pub fn outcome_unknown(self) -> bool {
        self.retry() == Retry::SameClaim || self == Code::SessionExpired
    }

    /// Returns whether the rejection depends on the node that was reached or on the current credentials. If a retry is
    /// rejected in this way, an earlier attempt may still have taken effect.
    pub(crate) fn can_differ_between_attempts(self) -> bool {
        matches!(
            self,
            Code::Unauthenticated
                | Code::PermissionDenied
                | Code::ForeignSite
                | Code::UnknownHost
                | Code::WrongCluster
                | Code::VersionUnsupported
                | Code::DiskDamaged
        )
    }

    /// Returns the code with this name, or [`Code::Unrecognised`].
    #[must_use]
    pub fn from_name_or_unrecognised(name: &str) -> Code {
        Code::from_name(name).unwrap_or(Code::Unrecognised)
    }
}

impl fmt::Display for Code {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(self.name())
    }
}

impl Serialize for Code {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.name())
    }
}

impl<'de> Deserialize<'de> for Code {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Ok(Code::from_name_or_unrecognised(&String::deserialize(deserializer)?))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn numbers_and_names_are_unique_and_round_trip() {
        let numbers: BTreeSet<u16> = Code::ALL.iter().map(|code| code.number()).collect();
        let names: BTreeSet<&str> = Code::ALL.iter().map(|code| code.name()).collect();
        assert_eq!((numbers.len(), names.len()), (Code::ALL.len(), Code::ALL.len()));
        for code in Code::ALL {
            assert_eq!(Code::from_number(code.number()), Some(*code));
            assert_eq!(Code::from_name(code.name()), Some(*code));
            assert!((400..600).contains(&code.http_status()), "{code}");
        }
    }

    /// Released codes are stable: lines may be added to the expected file, but never changed.
    #[test]
    fn released_codes_are_stable() {
        let lines: Vec<String> = Code::ALL
            .iter()
            .map(|code| format!("{} {} {}", code.number(), code.name(), code.http_status()))
            .collect();
        expect_test::expect_file!["code.numbers.txt"].assert_eq(&(lines.join("\n") + "\n"));
    }
}
