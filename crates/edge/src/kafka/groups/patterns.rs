//! Evaluates pattern subscriptions. The results are cached, because every heartbeat checks its member's pattern.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Weak};
use std::time::Duration;

use machine::Catalog;
use machine::kafka::{Code, KafkaError};
use parking_lot::Mutex;
use regex_lite::RegexBuilder;

use crate::kafka::Broker;

/// The maximum size of a compiled pattern, which bounds the time to match one name.
const PATTERN_BYTES_MAX: usize = 256 << 10;
/// The maximum time to match all names.
const MATCH_TIME_MAX: Duration = Duration::from_secs(2);
/// The size of the cached patterns and names at which the cache is emptied.
const CACHE_BYTES_MAX: usize = 16 << 20;

#[derive(Default)]
pub(super) struct PatternCache(Mutex<Cached>);

#[derive(Default)]
struct Cached {
    /// The catalog from which `names` was read.
    catalog: Weak<Catalog>,
    names: Arc<BTreeSet<String>>,
    /// The names that each pattern matches.
    matches: BTreeMap<String, Arc<[String]>>,
    bytes: usize,
}

impl Cached {
    fn refresh(&mut self, catalog: &Arc<Catalog>) {
        if self.catalog.as_ptr() != Arc::as_ptr(catalog) {
            self.catalog = Arc::downgrade(catalog);
            // The catalog changes far more often than its topics.
            let mut names = catalog.topic_names();
            names.retain(|name| !catalog.is_unlisted_stream(name));
            if names != *self.names {
                self.names = Arc::new(names);
                self.clear();
            }
        }
    }

    fn insert(&mut self, pattern: &str, matches: Arc<[String]>) {
        if self.bytes > CACHE_BYTES_MAX {
            self.clear();
        }
        let texts = matches.iter().map(String::as_str).chain([pattern]);
        self.bytes += texts.map(|text| size_of::<String>() + text.len()).sum::<usize>();
        self.matches.insert(pattern.to_owned(), matches);
    }

    fn clear(&mut self) {
        self.matches.clear();
        self.bytes = 0;
    }
}

impl Broker {
    /// Returns the listed topics whose whole name matches `pattern`, regardless of permissions.
    pub(super) async fn topics_matching(
        &self,
        catalog: &Arc<Catalog>,
        pattern: &str,
    ) -> Result<Arc<[String]>, KafkaError> {
        let cache = &self.coordinator.patterns.0;
        let names = {
            let mut cached = cache.lock();
            cached.refresh(catalog);
            if let Some(matches) = cached.matches.get(pattern) {
                return Ok(matches.clone());
            }
            cached.names.clone()
        };
        let input = (pattern.to_owned(), names.clone());
        let mut time_left = MATCH_TIME_MAX;
        let work = move |is_late: &dyn Fn() -> bool| evaluate(&input.0, &input.1, is_late);
        let matches = self.workers.run_within(&mut time_left, work).await?;
        let mut cached = cache.lock();
        if Arc::ptr_eq(&cached.names, &names) {
            cached.insert(pattern, matches.clone());
        }
        Ok(matches)
    }
}

fn evaluate(pattern: &str, names: &BTreeSet<String>, is_late: &dyn Fn() -> bool) -> Result<Arc<[String]>, KafkaError> {
    let compile = |pattern: &str| RegexBuilder::new(pattern).size_limit(PATTERN_BYTES_MAX).build();
    // The parentheses would complete an invalid pattern such as `a)(b`.
    let regex = compile(pattern).and_then(|_| compile(&format!("^(?:{pattern})$")));
    let regex = regex.map_err(|error| {
        Code::INVALID_REGULAR_EXPRESSION.with_reason(format!("cannot subscribe to a pattern: {error}"))
    })?;
    let mut matches = Vec::new();
    for name in names {
        if is_late() {
            let reason = "cannot subscribe to a pattern, because matching the topics takes too long: simplify it";
            return Err(Code::COORDINATOR_LOAD_IN_PROGRESS.with_reason(reason));
        }
        matches.extend(regex.is_match(name).then(|| name.clone()));
    }
    Ok(matches.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pattern_matches_whole_names() {
        let names = ["a", "ab", "b", "cb"].map(String::from).into();
        let check = |pattern, is_late| {
            let matches = evaluate(pattern, &names, &move || is_late);
            matches.map(|names| names.join(" ")).map_err(|error| error.code)
        };
        assert_eq!(check("a|b", false), Ok("a b".into()));
        assert_eq!(check("(^a.*)|(^c.)", false), Ok("a ab cb".into()));
        assert_eq!(check("a)(b", false), Err(Code::INVALID_REGULAR_EXPRESSION));
        assert_eq!(check("(a{1000}){1000}", false), Err(Code::INVALID_REGULAR_EXPRESSION));
        assert_eq!(check("a", true), Err(Code::COORDINATOR_LOAD_IN_PROGRESS));
    }
}
