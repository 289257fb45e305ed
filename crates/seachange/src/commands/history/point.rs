//! A position in the log, given as an index or a time.

use std::str::FromStr;

use machine::{Index, TimeMs};
use node::backup::restore::Target;

use crate::commands::backup::restore::point_in_time::time_ms;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Point {
    Index(Index),
    Time(TimeMs),
}

impl FromStr for Point {
    type Err = String;

    fn from_str(text: &str) -> Result<Point, String> {
        match text.parse() {
            Ok(0) => Err("the first log index is 1".to_owned()),
            Ok(index) => Ok(Point::Index(Index(index))),
            Err(_) => time_ms(text)
                .map(|ms| Point::Time(TimeMs(ms)))
                .map_err(|expected| format!("{expected}, or a log index")),
        }
    }
}

impl Point {
    /// Returns the last point before this one.
    pub fn previous(self) -> Point {
        match self {
            Point::Index(index) => Point::Index(Index(index.0.saturating_sub(1))),
            Point::Time(time) => Point::Time(TimeMs(time.0.saturating_sub(1))),
        }
    }

    /// Returns whether an entry is later than this point.
    pub fn precedes(self, index: Index, time: TimeMs) -> bool {
        match self {
            Point::Index(own) => own < index,
            Point::Time(own) => own < time,
        }
    }

    pub(super) fn target(self) -> Target {
        match self {
            Point::Index(index) => Target::Index(index),
            Point::Time(time) => Target::Time(time),
        }
    }
}
