//! The application and the collections to which a stored reply belongs.

use xxhash_rust::xxh3::xxh3_64;

use crate::record;
use crate::tables::model::json::{self, Items};

/// The hashes of the names of a reply's application and, for the documents application, of its collections.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct Owner {
    pub(crate) application: u64,
    pub(crate) collections: Vec<u64>,
}
record!(Owner {
    application,
    collections
});

impl Owner {
    /// The owner of a reply whose content a purge has deleted.
    pub(crate) const PURGED: Owner = Owner {
        application: 0,
        collections: Vec::new(),
    };

    /// The `application` of a session's reply whose owner is unknown. Its `collections` identify the purges since then.
    const UNKNOWN: u64 = 1;

    /// Returns whether a reply was stored without an owner.
    pub(crate) fn is_unknown(owner: Option<&Owner>) -> bool {
        owner.is_none_or(|it| it.application == Owner::UNKNOWN)
    }

    /// Records that `scope` was purged while a reply without an owner was stored.
    pub(crate) fn record_purge(unknown: &mut Option<Owner>, scope: &Owner) {
        let owner = unknown.get_or_insert_default();
        owner.application = Owner::UNKNOWN;
        if !owner.predates_purge_of(scope) {
            owner.collections.push(scope.scope_hash());
        }
    }

    /// Returns whether [`Owner::record_purge`] has recorded `scope`.
    pub(crate) fn predates_purge_of(&self, scope: &Owner) -> bool {
        self.application == Owner::UNKNOWN && self.collections.contains(&scope.scope_hash())
    }

    fn scope_hash(&self) -> u64 {
        self.collections
            .iter()
            .fold(self.application, |hash, it| hash ^ it.rotate_left(1))
    }

    /// Returns the owner of an application's replies, or of those of one collection.
    pub(crate) fn named(application: &str, collection: Option<&str>) -> Owner {
        Owner {
            application: xxh3_64(application.as_bytes()),
            collections: Vec::from_iter(collection.map(|name| xxh3_64(name.as_bytes()))),
        }
    }

    /// Adds the collections that a payload of the documents application names.
    pub(crate) fn with_collections_of(mut self, payload: &[u8]) -> Owner {
        let writes = json::member(payload, "writes")
            .map(json::value)
            .filter(|it| it.starts_with(b"["));
        let writes = writes
            .into_iter()
            .flat_map(Items::of)
            .map(|item| json::value(item.value));
        for object in writes.chain([payload]) {
            let name = json::member(object, "collection").and_then(|name| json::text(json::value(name)));
            self.collections.extend(name.map(|name| xxh3_64(&name)));
        }
        self.collections.sort_unstable();
        self.collections.dedup();
        self
    }

    /// Returns whether a purge of `scope` includes this owner's replies.
    pub(crate) fn is_within(&self, scope: &Owner) -> bool {
        self.application == scope.application && scope.collections.iter().all(|it| self.collections.contains(it))
    }
}
