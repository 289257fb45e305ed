//! The incompatibilities between two versions of an application.

use std::fmt;

use crate::variants;

/// One breaking change of a version.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Break {
    /// The version no longer accepts a command.
    Command {
        /// The command's name.
        name: String,
        /// The payload version.
        version: u16,
    },
    /// A pinned consumer could no longer be served.
    Consumer {
        /// The consumer's name.
        consumer: String,
        /// The stream that the consumer reads.
        stream: String,
        /// The event version that the consumer is pinned to.
        pin: u16,
        /// The event version that would be emitted.
        version: u16,
    },
    /// A stream's event version would decrease.
    Stream {
        stream: String,
        /// The current event version.
        before: u16,
        /// The planned event version.
        after: u16,
    },
    /// A Kafka group that commits in `STREAM.vN` could no longer be served.
    Group {
        group: String,
        stream: String,
        /// The event version that the group reads.
        reads: u16,
        /// The event version that would be emitted.
        version: u16,
    },
}
variants!(Break {
    1 Command { name, version },
    2 Consumer { consumer, stream, pin, version },
    3 Stream { stream, before, after },
    4 Group { group, stream, reads, version },
});

/// The text is stored in change history, so it is frozen. Show it with [`crate::translate`].
impl fmt::Display for Break {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Break::Command { name, version } => write!(formatter, "{name} (payload version {version})"),
            Break::Consumer {
                consumer,
                stream,
                pin,
                version,
            } => write!(
                formatter,
                "consumer {consumer} of {stream} is pinned to version {pin}, and nothing brings version {version} down to it"
            ),
            Break::Group {
                group,
                stream,
                reads,
                version,
            } => write!(
                formatter,
                "group {group} reads version {reads} of {stream}, and version {version} has no downcast to it"
            ),
            Break::Stream { stream, before, after } => write!(
                formatter,
                "events of {stream} are emitted in version {before} now, and would be in {after}"
            ),
        }
    }
}

impl Break {
    /// Formats all breaking changes, for appending to the description of their plan.
    pub(crate) fn all(breaks: &[Break]) -> String {
        let is_command = |one: &&Break| matches!(one, Break::Command { .. });
        let commands: Vec<&Break> = breaks.iter().filter(is_command).collect();
        let commands = (!commands.is_empty()).then(|| format!("which drops {}", Break::commands(commands)));
        let events = breaks.iter().filter(|one| !is_command(one)).map(Break::to_string);
        commands.into_iter().chain(events).collect::<Vec<_>>().join("; ")
    }

    /// Formats a list of dropped commands.
    pub(crate) fn commands<'b>(dropped: impl IntoIterator<Item = &'b Break>) -> String {
        let names: Vec<String> = dropped.into_iter().map(Break::to_string).collect();
        names.join(", ")
    }
}
