//! The kinds of groups that Kafka has, and whether their clients work with this cluster.

use kafka::messages::ListedGroup;
use machine::{Catalog, Feature};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum GroupKind {
    Classic,
    /// KIP-848.
    Consumer,
    /// KIP-1071.
    Streams,
    /// KIP-932.
    Share,
    Unknown,
}

impl GroupKind {
    pub fn of(listed: &ListedGroup) -> GroupKind {
        match (&*listed.group_type.to_ascii_lowercase(), &*listed.protocol_type) {
            // ListGroups has the group's type only from version 5 on.
            ("share", _) | ("", "share") => GroupKind::Share,
            ("streams", _) | ("", "streams") => GroupKind::Streams,
            ("consumer", _) => GroupKind::Consumer,
            ("classic" | "", _) => GroupKind::Classic,
            _ => GroupKind::Unknown,
        }
    }

    /// Returns whether OffsetFetch returns the group's positions.
    pub fn has_offsets(self) -> bool {
        matches!(self, GroupKind::Classic | GroupKind::Consumer | GroupKind::Streams)
    }

    /// Returns the change without which the group's clients cannot continue at its copied offsets.
    pub fn required_change(self, catalog: &Catalog) -> Option<&'static str> {
        match self {
            GroupKind::Consumer if !catalog.has(Feature::ConsumerProtocol) => Some(
                "its consumers use group.protocol=consumer, which requires cluster level 5. Raise the level, or start them \
                 here with group.protocol=classic. Its offsets are copied",
            ),
            GroupKind::Streams => Some(
                "its application uses group.protocol=streams, which this cluster does not support. Start it here with \
                 group.protocol=classic. Its offsets are copied",
            ),
            GroupKind::Classic | GroupKind::Consumer | GroupKind::Share | GroupKind::Unknown => None,
        }
    }
}

/// Describes the loss of a group whose kind has no offsets.
pub(super) fn unsupported(listed: &ListedGroup) -> String {
    let kind = [&listed.group_type, &listed.protocol_type]
        .into_iter()
        .find(|kind| !kind.is_empty());
    format!(
        "this cluster does not support {} groups, so its positions are not copied and its consumers cannot move. Exclude the \
         topics that it reads, or replace it with a consumer group",
        kind.map(|kind| kind.to_ascii_lowercase()).unwrap_or_default()
    )
}
