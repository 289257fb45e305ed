use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::wire::DowncastSpec;

/// The response to `GET /v1/streams/{stream}/formats`.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct StreamFormats {
    /// The stream's name.
    pub stream: String,
    /// Whether the stream records its formats. Below level 5, the one range has the downcasts that currently apply.
    pub recorded: bool,
    /// The ranges in offset order. The last one receives new events.
    pub ranges: Vec<EventFormat>,
    /// The event version that each protected reader needs, by the name of its consumer or group.
    pub readers: BTreeMap<String, u16>,
    /// The topic that the stream continues.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub continues: Option<ContinuedTopic>,
}

/// The format of consecutive events.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct EventFormat {
    /// The offset of the first event.
    pub start: u64,
    /// The offset after the last event.
    pub end: u64,
    /// The version of the events, or null if they were emitted below level 5.
    pub event_version: Option<u16>,
    /// The lowest application version that emitted the events, if known.
    pub first_release: Option<u32>,
    /// The highest application version that emitted the events, if known.
    pub last_release: Option<u32>,
    /// For each earlier event version that can be read, the programs that produce it, in the order in which they run.
    pub chains: Vec<Vec<DowncastSpec>>,
}

/// A topic whose records precede a stream's events.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct ContinuedTopic {
    /// The topic's name.
    pub topic: String,
    /// The number that distinguishes the topic from others of the same name.
    pub incarnation: u64,
    /// The end of the topic's own records, and the offset of the stream's first event.
    pub end: u64,
}

/// Stored events whose downcasts a plan replaces.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct DowncastReplacement {
    /// The stream's name.
    pub stream: String,
    /// Any offset in the range of events to correct. Without it, all ranges are corrected.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub offset: Option<u64>,
}

impl DowncastReplacement {
    /// Selects the range that contains `offset`, or all ranges of the stream.
    #[must_use]
    pub fn new(stream: impl Into<String>, offset: Option<u64>) -> Self {
        DowncastReplacement {
            stream: stream.into(),
            offset,
        }
    }
}
