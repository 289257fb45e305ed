//! The tolerance of zone failures.

use std::collections::BTreeMap;

/// The voters that count towards the quorum, by zone. Voters without a zone may fail together, so they form one zone.
#[derive(Debug, Clone, Default)]
pub struct Zones<'z> {
    live: BTreeMap<&'z str, usize>,
    voters: usize,
}

/// Collects each voter's zone, and whether the voter counts.
impl<'z> FromIterator<(&'z str, bool)> for Zones<'z> {
    fn from_iter<I: IntoIterator<Item = (&'z str, bool)>>(voters: I) -> Self {
        let mut zones = Zones::default();
        for (zone, is_live) in voters {
            *zones.live.entry(zone).or_default() += usize::from(is_live);
            zones.voters += 1;
        }
        zones
    }
}

impl<'z> Zones<'z> {
    /// Returns how many more voters may fail, or `None` if there is no quorum.
    #[must_use]
    pub fn voters_may_fail(&self) -> Option<usize> {
        self.live.values().sum::<usize>().checked_sub(self.voters / 2 + 1)
    }

    /// Returns how many more zones may fail, whichever they are.
    #[must_use]
    pub fn may_fail(&self) -> usize {
        let mut sizes = Vec::from_iter(self.live.values().copied());
        sizes.sort_unstable();
        let margins = sizes.into_iter().rev().scan(self.voters_may_fail(), |margin, size| {
            *margin = (*margin)?.checked_sub(size);
            *margin
        });
        margins.count()
    }

    /// Returns the zones whose loss alone would leave no quorum.
    pub fn critical(&self) -> impl Iterator<Item = &'z str> {
        let margin = self.voters_may_fail().unwrap_or(0);
        let critical = self.live.iter().filter(move |(_, live)| **live > margin);
        critical.map(|(zone, _)| *zone)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each letter is a voter in that zone. An uppercase one is down.
    fn check(voters: &str) -> (Option<usize>, usize, String) {
        let names = voters.to_lowercase();
        let voter = |(at, letter): (usize, char)| (&names[at..=at], letter.is_lowercase());
        let zones: Zones<'_> = voters.char_indices().map(voter).collect();
        (zones.voters_may_fail(), zones.may_fail(), zones.critical().collect())
    }

    #[test]
    fn largest_zones_fail_first() {
        assert_eq!(check("xxx"), (Some(1), 0, "x".into()));
        assert_eq!(check("xyz"), (Some(1), 1, String::new()));
        assert_eq!(check("xxyyz"), (Some(2), 1, String::new()));
        assert_eq!(check("xXyyz"), (Some(1), 0, "y".into()));
        assert_eq!(check("vwxyz"), (Some(2), 2, String::new()));
        assert_eq!(check("xYZ"), (None, 0, "x".into()));
    }
}
