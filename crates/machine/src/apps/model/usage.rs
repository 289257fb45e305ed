//! Usage statistics: how often clients have sent each command and payload version, and when they last did. They show
//! which commands a new version can safely drop.

use std::collections::{BTreeMap, BTreeSet};

use crate::log::codec::Codec;
use crate::state::system::USAGE_PREFIX;
use crate::{SYSTEM_TABLE, StateError, StateRead, TimeMs, record};

/// The usage of one command and payload version.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Usage {
    pub application: String,
    pub command: String,
    /// The version of the command's payload.
    pub version: u16,
    /// The number of commands that have run, including refused and failed ones. Deduplicated retries are not counted.
    pub count: u64,
    /// The log time of the most recent command.
    pub last: TimeMs,
}
record!(Usage {
    application,
    command,
    version,
    count,
    last
});

impl Usage {
    fn is(&self, application: &str, command: &str, version: u16) -> bool {
        self.version == version && self.command == command && self.application == application
    }

    fn key(&self) -> Vec<u8> {
        // Names contain no slash, so keys are unique.
        let name = format!("{}/{}/{}", self.application, self.command, self.version);
        [USAGE_PREFIX, name.as_bytes()].concat()
    }
}

/// The size of the cache of recently counted commands. Most commands match one of them, which avoids a map lookup.
const RECENT: usize = 8;

/// The usage counts, and the set of counts that have changed since the last save.
#[derive(Debug, Default, Clone)]
pub(crate) struct UsageStore {
    totals: BTreeMap<Vec<u8>, Usage>,
    /// The increments that have not yet been added to the totals.
    recent: Vec<Usage>,
    /// The position in `recent` of the last match.
    at: usize,
    dirty: BTreeSet<Vec<u8>>,
}

impl UsageStore {
    pub(crate) fn load(rows: &dyn StateRead) -> Result<UsageStore, StateError> {
        let mut usage = UsageStore::default();
        let mut decoded = Ok(());
        rows.scan(SYSTEM_TABLE, USAGE_PREFIX, None, false, &mut |key, row| {
            if !key.starts_with(USAGE_PREFIX) {
                return false;
            }
            decoded = Usage::from_bytes(&row.document).map(|one| drop(usage.totals.insert(key.to_vec(), one)));
            decoded.is_ok()
        })?;
        decoded.map_err(|error| StateError::Damaged(format!("a command usage counter cannot be decoded: {error}")))?;
        Ok(usage)
    }

    /// Counts a command. The active version must accept it, so that the manifests bound the number of counters.
    pub(crate) fn count(&mut self, application: &str, command: &str, version: u16, now: TimeMs) {
        let found = self
            .recent
            .get(self.at)
            .is_some_and(|last| last.is(application, command, version));
        if !found {
            let position = self.recent.iter().position(|one| one.is(application, command, version));
            self.at = position.unwrap_or_else(|| {
                if self.recent.len() == RECENT {
                    self.flush_recent();
                }
                self.recent.push(Usage {
                    application: application.to_owned(),
                    command: command.to_owned(),
                    version,
                    count: 0,
                    last: now,
                });
                self.recent.len() - 1
            });
        }
        if let Some(one) = self.recent.get_mut(self.at) {
            one.count += 1;
            one.last = now;
        }
    }

    /// Adds the recent increments to the totals.
    fn flush_recent(&mut self) {
        for one in self.recent.drain(..) {
            let key = one.key();
            self.dirty.insert(key.clone());
            match self.totals.get_mut(&key) {
                Some(retained) => add(retained, &one),
                None => drop(self.totals.insert(key, one)),
            }
        }
        self.at = 0;
    }

    /// Returns an application's usage, by command and version.
    pub(crate) fn of(&self, application: &str) -> Vec<Usage> {
        let mut all = self.totals.clone();
        all.retain(|_, one| one.application == application);
        for one in self.recent.iter().filter(|one| one.application == application) {
            match all.get_mut(&one.key()) {
                Some(retained) => add(retained, one),
                None => drop(all.insert(one.key(), one.clone())),
            }
        }
        all.into_values().collect()
    }

    /// Removes an application's usage counts.
    pub(crate) fn forget(&mut self, application: &str) {
        self.flush_recent();
        let removed = self.totals.extract_if(.., |_, one| one.application == application);
        self.dirty.extend(removed.map(|(key, _)| key));
    }

    /// Returns the keys and values of the rows that have changed since the last call. The value of a removed count is
    /// `None`.
    pub(crate) fn take_dirty(&mut self) -> Vec<(Vec<u8>, Option<Vec<u8>>)> {
        self.flush_recent();
        let dirty = std::mem::take(&mut self.dirty).into_iter();
        dirty
            .map(|key| {
                let row = self.totals.get(&key).map(Codec::to_bytes);
                (key, row)
            })
            .collect()
    }
}

fn add(retained: &mut Usage, more: &Usage) {
    retained.count = retained.count.saturating_add(more.count);
    retained.last = retained.last.max(more.last);
}

#[cfg(test)]
mod tests {
    use super::*;

    fn describe(usage: &UsageStore, application: &str) -> Vec<String> {
        let all = usage.of(application).into_iter();
        all.map(|one| format!("{}@{} {} last {}", one.command, one.version, one.count, one.last.0))
            .collect()
    }

    #[test]
    fn commands_and_versions_are_counted_separately() {
        let mut usage = UsageStore::default();
        for round in 0..3 {
            for number in 0..RECENT as u16 + 3 {
                usage.count("notes", "put", number, TimeMs(round * 100 + u64::from(number)));
            }
        }
        usage.count("notes", "drop", 1, TimeMs(5));
        usage.count("note", "put", 1, TimeMs(6));
        assert_eq!(describe(&usage, "note"), ["put@1 1 last 6"]);
        let all = describe(&usage, "notes");
        assert_eq!(all.len(), RECENT + 4);
        assert_eq!(all[0], "drop@1 1 last 5");
        assert!(all.contains(&"put@7 3 last 207".to_owned()), "{all:?}");
        // Saving does not change the reported counts, and returns each dirty row only once.
        assert_eq!(usage.take_dirty().len(), RECENT + 5);
        assert_eq!(describe(&usage, "notes"), all);
        assert!(usage.take_dirty().is_empty());
        usage.count("notes", "put", 7, TimeMs(900));
        assert!(describe(&usage, "notes").contains(&"put@7 4 last 900".to_owned()));
        assert_eq!(usage.take_dirty().len(), 1);
        usage.forget("notes");
        assert!(describe(&usage, "notes").is_empty());
        let gone = usage.take_dirty();
        assert!(gone.len() == RECENT + 4 && gone.iter().all(|(_, row)| row.is_none()));
        assert_eq!(describe(&usage, "note").len(), 1);
    }
}
