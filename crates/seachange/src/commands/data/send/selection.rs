use std::collections::BTreeSet;
use std::fmt;
use std::str::FromStr;

/// A set of line numbers, counted from 1, such as `3-5,7,9-`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Selection {
    /// Inclusive ranges. Invariant: they are sorted and do not overlap.
    ranges: Vec<(u64, u64)>,
}

/// The end of an open-ended range.
const OPEN: u64 = u64::MAX;

impl Selection {
    /// Selects `line` and all later lines.
    pub(crate) fn from_line(line: u64) -> Selection {
        Selection {
            ranges: vec![(line, OPEN)],
        }
    }

    pub(super) fn of(lines: &BTreeSet<u64>) -> Selection {
        let ranges = lines.iter().map(|line| (*line, *line));
        Selection::merged(ranges.collect(), 1)
    }

    /// Merges ranges that are at most `gap` apart. A gap of 0 merges overlapping ranges, and 1 also merges adjacent
    /// ones.
    fn merged(mut ranges: Vec<(u64, u64)>, gap: u64) -> Selection {
        ranges.sort_unstable();
        let mut joined: Vec<(u64, u64)> = Vec::new();
        for (from, to) in ranges {
            match joined.last_mut() {
                Some((_, last)) if from <= last.saturating_add(gap) => *last = to.max(*last),
                _ => joined.push((from, to)),
            }
        }
        Selection { ranges: joined }
    }

    pub(super) fn contains(&self, line: u64) -> bool {
        let after = self.ranges.partition_point(|(from, _)| *from <= line);
        after > 0 && line <= self.ranges[after - 1].1
    }

    /// Returns the selected lines after `line`.
    pub(super) fn after(&self, line: u64) -> Selection {
        let ranges = self.ranges.iter().filter(|(_, to)| *to > line);
        Selection {
            ranges: ranges.map(|(from, to)| ((*from).max(line + 1), *to)).collect(),
        }
    }

    /// Returns the union of two selections. Adjacent ranges are not merged, because the open-ended range must start at
    /// the first line that was never sent.
    pub(super) fn union(&self, other: &Selection) -> Selection {
        Selection::merged([&self.ranges[..], &other.ranges].concat(), 0)
    }

    pub(super) fn first(&self) -> Option<u64> {
        self.ranges.first().map(|(from, _)| *from)
    }

    /// Returns the first line of the open-ended range, or [`u64::MAX`] if there is none.
    pub(super) fn open_from(&self) -> u64 {
        match self.ranges.last() {
            Some((from, OPEN)) => *from,
            Some(_) | None => u64::MAX,
        }
    }

    /// Returns the command-line flag that selects these lines.
    pub(super) fn flag(&self) -> String {
        let short = Selection::merged(self.ranges.clone(), 1);
        match short.ranges[..] {
            [(from, OPEN)] => format!("--from-line {from}"),
            _ => format!("--lines {short}"),
        }
    }
}

impl fmt::Display for Selection {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (at, (from, to)) in self.ranges.iter().enumerate() {
            let comma = if at == 0 { "" } else { "," };
            match *to {
                OPEN => write!(formatter, "{comma}{from}-")?,
                to if to == *from => write!(formatter, "{comma}{from}")?,
                to => write!(formatter, "{comma}{from}-{to}")?,
            }
        }
        Ok(())
    }
}

impl FromStr for Selection {
    type Err = String;

    fn from_str(text: &str) -> Result<Selection, String> {
        let range = |part: &str| {
            let (from, to) = part.split_once('-').unwrap_or((part, part));
            let from = from.trim().parse().ok().filter(|from| *from > 0)?;
            let to = match to.trim() {
                "" => OPEN,
                to => to.parse().ok().filter(|to| *to >= from)?,
            };
            Some((from, to))
        };
        let ranges: Option<Vec<_>> = text.split(',').map(range).collect();
        let ranges = ranges.ok_or("expected line numbers and ranges, counted from 1, such as 3-5,7,9-")?;
        Ok(Selection::merged(ranges, 0))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn selection_parses_and_formats() {
        let selection: Selection = "9-, 3-5,7,4-6".parse().unwrap();
        assert_eq!(selection.to_string(), "3-6,7,9-");
        assert_eq!(selection.open_from(), 9);
        let selected: Vec<u64> = (1..12).filter(|line| selection.contains(*line)).collect();
        assert_eq!(selected, [3, 4, 5, 6, 7, 9, 10, 11]);
        assert_eq!(selection.after(4).to_string(), "5-6,7,9-");
        assert_eq!(selection.after(10).flag(), "--from-line 11");
        let done = "3".parse::<Selection>().unwrap().after(3);
        assert_eq!(done.first(), None);
        let lines = Selection::of(&BTreeSet::from([1, 2, 8]));
        assert_eq!(lines.union(&selection.after(8)).flag(), "--lines 1-2,8-");
        for bad in ["", "0", "5-3", "a", "3,,4"] {
            assert!(bad.parse::<Selection>().is_err(), "{bad}");
        }
    }
}
