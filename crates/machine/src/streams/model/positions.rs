//! The consumers of one stream.

use std::ops::Bound::{self, Unbounded};

use super::Consumer;
use crate::SharedMap;

const RECENT_MAX: usize = 128;

/// Positions by name. A write to a shared map copies a path, so commits go to a separate map that has few idle consumers.
#[derive(Debug, Clone, Eq, Default)]
pub(super) struct Positions {
    all: SharedMap<String, Consumer>,
    /// The positions that override those in `all`.
    recent: SharedMap<String, Consumer>,
}

impl PartialEq for Positions {
    fn eq(&self, other: &Positions) -> bool {
        self.iter().eq(other.iter())
    }
}

impl Positions {
    pub fn get(&self, name: &str) -> Option<&Consumer> {
        self.recent.get(name).or_else(|| self.all.get(name))
    }

    pub fn size(&self) -> usize {
        self.all.size()
    }

    pub fn keys(&self) -> impl Iterator<Item = &String> {
        self.all.keys()
    }

    pub fn iter(&self) -> impl Iterator<Item = (&String, &Consumer)> {
        self.iter_from(Unbounded)
    }

    pub fn iter_from<'p>(&'p self, start: Bound<&'p str>) -> impl Iterator<Item = (&'p String, &'p Consumer)> {
        self.all
            .range::<str, _>((start, Unbounded))
            .map(|(name, consumer)| (name, self.recent.get(name).unwrap_or(consumer)))
    }

    /// Returns whether the consumer is new.
    pub fn insert(&mut self, name: &str, consumer: Consumer) -> bool {
        if self.get(name).is_none() {
            self.all.insert(name.to_owned(), consumer);
            return true;
        }
        self.recent.insert(name.to_owned(), consumer);
        if self.recent.size() > RECENT_MAX {
            for (name, consumer) in &*std::mem::take(&mut self.recent) {
                self.all.insert(name.clone(), *consumer);
            }
        }
        false
    }

    /// Returns whether the consumer existed.
    pub fn remove(&mut self, name: &str) -> bool {
        self.recent.remove(name);
        self.all.remove(name).is_some()
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;
    use crate::{Offset, TimeMs};

    #[test]
    fn positions_match_a_plain_map() {
        let (mut positions, mut model) = (Positions::default(), BTreeMap::new());
        for (step, name) in (0..2000).zip((0..RECENT_MAX + 11).cycle().map(|it| it.to_string())) {
            let consumer = Consumer {
                offset: Offset(step),
                committed: TimeMs(1),
            };
            if step % 50 == 0 {
                assert_eq!(positions.remove(&name), model.remove(&name).is_some());
            } else {
                assert_eq!(
                    positions.insert(&name, consumer),
                    model.insert(name.clone(), consumer).is_none()
                );
            }
            assert_eq!(positions.get(&name), model.get(&name));
            assert!(positions.iter().eq(&model) && positions.recent.size() <= RECENT_MAX);
        }
    }
}
