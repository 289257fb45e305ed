//! Cursors for table feeds. A cursor is a string that is valid on every node.

use std::fmt;
use std::str::FromStr;

use bytes::Bytes;
use machine::{HistoryId, Index, Offset};

use crate::http::cursor;

/// The error for a string that is not a feed cursor.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0:?} is not a valid feed cursor: use the cursor of the last record received")]
pub(crate) struct InvalidCursor(String);

/// A position in a feed, in the form that clients receive.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct FeedCursor {
    pub position: FeedPosition,
    /// The history in which the position is valid. Cursors that were issued below level 3 have none.
    pub history: Option<HistoryId>,
}

impl FeedCursor {
    /// Returns whether the cursor was issued by another cluster, or before a recovery or a restore.
    pub fn is_foreign(&self, current: Option<HistoryId>) -> bool {
        self.history.is_some() && self.history != current
    }
}

impl fmt::Display for FeedCursor {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.history {
            Some(HistoryId(history)) => write!(formatter, "{}.{history:016x}", self.position),
            None => self.position.fmt(formatter),
        }
    }
}

impl FromStr for FeedCursor {
    type Err = InvalidCursor;

    fn from_str(text: &str) -> Result<FeedCursor, InvalidCursor> {
        // If the suffix is not a valid history id, leave it in the position, which then fails to parse.
        let tagged = text.split_once('.').and_then(|(position, digits)| {
            let history = u64::from_str_radix(digits, 16).ok()?;
            Some((position, Some(HistoryId(history))))
        });
        let (position, history) = tagged.unwrap_or((text, None));
        let position = position.parse()?;
        Ok(FeedCursor { position, history })
    }
}

/// A reader's position in a table's feed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum FeedPosition {
    /// Before the first row.
    Begin,
    /// Before the changes of the entry at this index.
    Entry(Index),
    /// Within the feed that was enabled at the log index `since`.
    Feed { since: Index, at: FeedPhase },
}

/// A position within an enabled feed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum FeedPhase {
    /// In the initial rows, after the key `after`. The most recent page was read at the log index `last`. The changes
    /// since the first page follow the rows, starting at offset `next`.
    Rows { next: Offset, last: Index, after: Bytes },
    /// Before the change event at offset `next`. If `complete` is set, the initial rows are consistent once the changes
    /// up to that log index have been sent.
    Changes { next: Offset, complete: Option<Index> },
}

impl fmt::Display for FeedPosition {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            FeedPosition::Begin => Ok(()),
            FeedPosition::Entry(index) => write!(formatter, "e{index}"),
            FeedPosition::Feed { since, at } => match at {
                FeedPhase::Rows { next, last, after } => {
                    write!(formatter, "r{since}-{next}-{last}-{}", cursor::to_hex(after))
                }
                FeedPhase::Changes { next, complete: None } => write!(formatter, "c{since}-{next}"),
                FeedPhase::Changes {
                    next,
                    complete: Some(index),
                } => write!(formatter, "c{since}-{next}-{index}"),
            },
        }
    }
}

impl FromStr for FeedPosition {
    type Err = InvalidCursor;

    fn from_str(text: &str) -> Result<FeedPosition, InvalidCursor> {
        let invalid = || InvalidCursor(text.to_owned());
        let number = |text: &str| text.parse::<u64>().map_err(|_| invalid());
        let parts = text.get(1..).unwrap_or_default();
        let parts: Vec<&str> = parts.split('-').collect();
        let (since, at) = match (text.get(..1), parts.as_slice()) {
            (Some("e"), [index]) => return Ok(FeedPosition::Entry(Index(number(index)?))),
            (Some("r"), [since, next, last, after]) => {
                let at = FeedPhase::Rows {
                    next: Offset(number(next)?),
                    last: Index(number(last)?),
                    after: cursor::from_hex(after).ok_or_else(invalid)?,
                };
                (since, at)
            }
            (Some("c"), [since, next, complete @ ..]) if complete.len() < 2 => {
                let complete = complete.first().map(|index| number(index).map(Index));
                let at = FeedPhase::Changes {
                    next: Offset(number(next)?),
                    complete: complete.transpose()?,
                };
                (since, at)
            }
            _ => return Err(invalid()),
        };
        let since = Index(number(since)?);
        Ok(FeedPosition::Feed { since, at })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cursor_is_bound_to_its_history() {
        let (own, other) = (Some(HistoryId(0xab)), Some(HistoryId(0xac)));
        let parsed = |text: &str| {
            let cursor: FeedCursor = text.parse().unwrap();
            assert_eq!(cursor.to_string(), text);
            [own, other, None].map(|current| cursor.is_foreign(current))
        };
        assert_eq!(parsed("c5-3.00000000000000ab"), [false, true, true]);
        assert_eq!(
            parsed("c5-3"),
            [false, false, false],
            "a cursor without a history must stay valid after the level is raised"
        );
        for text in ["c5-3.", "c5-3.x", "c5-3.1.2", ".ab", "r5-3-9-61.ü"] {
            assert!(text.parse::<FeedCursor>().is_err(), "{text}");
        }
    }

    #[test]
    fn position_round_trips_and_rejects_invalid_input() {
        let feed = |at| FeedPosition::Feed { since: Index(5), at };
        let next = Offset(3);
        for position in [
            FeedPosition::Entry(Index(12)),
            feed(FeedPhase::Rows {
                next,
                last: Index(9),
                after: Bytes::from_static(b"a-\xff"),
            }),
            feed(FeedPhase::Changes { next, complete: None }),
            feed(FeedPhase::Changes {
                next,
                complete: Some(Index(9)),
            }),
        ] {
            assert_eq!(position.to_string().parse(), Ok(position));
        }
        for text in [
            "", "c", "c1", "c1-2-3-4", "cx", "r1-2-3", "r1-2-3-x", "r1-2-3-6", "e", "7", "ü1",
        ] {
            assert!(text.parse::<FeedPosition>().is_err(), "{text}");
        }
    }
}
