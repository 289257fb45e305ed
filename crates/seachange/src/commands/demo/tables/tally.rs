//! Verifies every property write from the clients' point of view, by comparing the outcomes that they received with the
//! stored rows.

use std::collections::HashMap;

use crate::commands::demo::load::End;
use crate::commands::demo::resources::{Properties, Resource};

/// One `set` command. Each client writes only its own property, and uses the number of the command as the value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Set {
    /// The number of the resource.
    pub resource: u32,
    /// The outcome that the client received.
    pub end: End,
}

/// Returns the name of the property that `client` sets.
#[must_use]
pub fn property_of(client: usize) -> String {
    format!("by-{client}")
}

/// Counts of the discrepancies found.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Findings {
    /// Number of resources that are missing, or that lack an acknowledged write.
    pub lost: u64,
    /// Number of resources that received more writes than the clients sent.
    pub doubled: u64,
    /// Number of rows that belong to no imported resource.
    pub invented: u64,
}

/// Write counts for one resource.
#[derive(Debug, Clone, Copy, Default)]
struct WriteCounts {
    acknowledged: u32,
    unknown: u32,
    /// The number of tables, out of two, in which the resource was found.
    found: u8,
}

/// The expected contents of the tables.
pub struct Expected {
    resources: Vec<WriteCounts>,
    /// The values that a property may have, keyed by resource and client: the last acknowledged value, and any later
    /// values whose write has an unknown outcome.
    values: HashMap<(u32, usize), Values>,
    findings: Findings,
}

#[derive(Debug, Default)]
struct Values {
    acknowledged: Option<usize>,
    unknown: Vec<usize>,
}

impl Expected {
    /// Computes the expected state of `resources` resources from each client's commands, given in the order sent.
    #[must_use]
    pub fn new(resources: u32, sent: &[Vec<Set>]) -> Expected {
        let mut expected = Expected {
            resources: vec![WriteCounts::default(); resources as usize],
            values: HashMap::new(),
            findings: Findings::default(),
        };
        for (client, sets) in sent.iter().enumerate() {
            for (number, set) in sets.iter().enumerate() {
                expected.record(client, number, *set);
            }
        }
        expected
    }

    fn record(&mut self, client: usize, number: usize, set: Set) {
        let Some(times) = self.resources.get_mut(set.resource as usize) else {
            return;
        };
        match set.end {
            End::Acknowledged { .. } => {
                times.acknowledged += 1;
                let values = self.values.entry((set.resource, client)).or_default();
                values.acknowledged = Some(number);
                values.unknown.clear();
            }
            End::Failed { unknown: true } => {
                times.unknown += 1;
                let values = self.values.entry((set.resource, client)).or_default();
                values.unknown.push(number);
            }
            End::Refused | End::Failed { unknown: false } => {}
        }
    }

    /// Checks a row of the table `resources`.
    pub fn check_resource(&mut self, number: Option<u32>, found: &Resource) {
        let Some(times) = self.find(number) else {
            return;
        };
        let (least, most) = (times.acknowledged, times.acknowledged + times.unknown);
        self.findings.lost += u64::from(found.revision < u64::from(least));
        self.findings.doubled += u64::from(found.revision > u64::from(most));
    }

    /// Checks a row of the table `properties`, given the number of clients.
    pub fn check_properties(&mut self, number: Option<u32>, found: &Properties, clients: usize) {
        if self.find(number).is_none() {
            return;
        }
        let number = number.unwrap_or_default();
        let first = found.properties.get("number");
        let mut is_correct = first.is_some_and(|first| *first == number.to_string());
        for client in 0..clients {
            let stored = found.properties.get(&property_of(client));
            let stored = stored.map(|value| value.parse::<usize>().ok());
            let expected = self.values.get(&(number, client));
            is_correct &= match (stored, expected) {
                (None, expected) => expected.is_none_or(|values| values.acknowledged.is_none()),
                (Some(Some(stored)), Some(values)) => {
                    values.acknowledged == Some(stored) || values.unknown.contains(&stored)
                }
                (Some(_), _) => false,
            };
        }
        self.findings.lost += u64::from(!is_correct);
    }

    fn find(&mut self, number: Option<u32>) -> Option<WriteCounts> {
        let times = number.and_then(|number| self.resources.get_mut(number as usize));
        let Some(times) = times else {
            self.findings.invented += 1;
            return None;
        };
        times.found += 1;
        Some(*times)
    }

    /// Returns the findings. Call it after all rows of both tables have been checked.
    #[must_use]
    pub fn conclude(self) -> Findings {
        let missing = self.resources.iter().filter(|times| times.found < 2).count() as u64;
        Findings {
            lost: self.findings.lost + missing,
            ..self.findings
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const UNKNOWN: End = End::Failed { unknown: true };

    fn set(resource: u32, end: End) -> Set {
        Set { resource, end }
    }

    /// Simulates two clients. The first sets resource 0 twice, with an unknown outcome before and after. The second
    /// sets resource 1 once.
    fn findings(revisions: [u64; 2], by: [&[(&str, &str)]; 2]) -> Findings {
        let acknowledged = End::Acknowledged { index: 1 };
        let sent = [
            vec![
                set(0, UNKNOWN),
                set(0, acknowledged),
                set(0, acknowledged),
                set(0, UNKNOWN),
            ],
            vec![set(1, acknowledged)],
        ];
        let mut expected = Expected::new(2, &sent);
        for (number, (revision, by)) in (0_u32..).zip(revisions.into_iter().zip(by)) {
            expected.check_resource(Some(number), &Resource { revision });
            let mut properties = std::collections::BTreeMap::from([("number".to_owned(), number.to_string())]);
            properties.extend(by.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())));
            expected.check_properties(Some(number), &Properties { properties }, 2);
        }
        expected.conclude()
    }

    #[test]
    fn unknown_outcomes_may_be_applied_or_not() {
        for (revision, value) in [(2, "2"), (3, "2"), (4, "3")] {
            let found = findings([revision, 1], [&[("by-0", value)], &[("by-1", "0")]]);
            assert_eq!(found, Findings::default(), "{revision} {value}");
        }
    }

    #[test]
    fn each_kind_of_damage_is_detected() {
        let good: [&[(&str, &str)]; 2] = [&[("by-0", "2")], &[("by-1", "0")]];
        assert_eq!(findings([1, 1], good).lost, 1, "an acknowledged command left no trace");
        assert_eq!(findings([5, 1], good).doubled, 1);
        assert_eq!(findings([2, 1], [&[("by-0", "1")], good[1]]).lost, 1, "an old value");
        assert_eq!(findings([2, 1], [&[], good[1]]).lost, 1);
        assert_eq!(findings([2, 1], [good[0], &[]]).lost, 1);
        assert_eq!(findings([2, 1], [&[("by-0", "2"), ("by-1", "0")], good[1]]).lost, 1);
        let mut expected = Expected::new(1, &[]);
        expected.check_resource(Some(1), &Resource { revision: 0 });
        assert_eq!(
            expected.conclude(),
            Findings {
                lost: 1,
                invented: 1,
                doubled: 0
            }
        );
    }
}
