//! Deletes the stored replies of a purged application or collection, in sessions and under request keys.
//!
//! An error takes the place of each reply, so that its request never runs again. A reply from before
//! [`Feature::ReplyOwners`] has no owner. It is retained until it expires, but a retry gets the same error.

use super::model::{Purge, PurgeScope, Record, TABLE, load_record, number_in, owner_prefix};
use crate::outcome::owner::Owner;
use crate::tables::model::indexes::bounds::prefix_range;
use crate::{
    Catalog, Failure, FailureCode, Feature, Index, Machine, Outcome, Reply, RequestView, StateError, StateTxn, TimeMs,
};

fn owner_of((application, collection): &PurgeScope) -> Owner {
    Owner::named(application, collection.as_deref())
}

/// Returns the outcome of a request whose reply was purged. It is stored, so its wording is frozen. It is not a
/// structured cause, because a cutover can transfer it to a cluster of an earlier release.
fn purged((application, collection): &PurgeScope, purge: &Purge) -> Outcome {
    let subject = match collection {
        Some(name) => format!("collection {name}"),
        None => format!("application {application}"),
    };
    let text = format!(
        "this idempotency key or sequence number was used before {subject} was purged by entry {}, which deleted its \
         reply. The request was not run again: send a new request with a new one",
        purge.index
    );
    Outcome::Failed(Failure::new(FailureCode::SequenceReused, text))
}

impl Catalog {
    /// Returns the owner of the reply to a request, if this level records it.
    #[inline]
    pub(crate) fn reply_owner(&self, request: &RequestView<'_>) -> Option<Owner> {
        let owner = (self.has(Feature::ReplyOwners)).then(|| Owner::named(request.application, None))?;
        Some(if self.is_builtin_documents(request.application) {
            owner.with_collections_of(request.payload)
        } else {
            owner
        })
    }

    /// Returns the error for a repeated request whose reply has no owner, if a purge may have deleted its effects.
    /// `is_later` selects the purges that have followed the reply.
    pub(crate) fn purged_outcome(
        &self,
        request: &RequestView<'_>,
        is_later: &dyn Fn(&Owner, &Purge) -> bool,
    ) -> Option<Outcome> {
        let later = self
            .purges
            .iter()
            .filter(|(scope, purge)| is_later(&owner_of(scope), purge));
        let mut later = later.peekable();
        let owner = later.peek().and_then(|_| self.reply_owner(request))?;
        let (scope, purge) = later.find(|(scope, _)| owner.is_within(&owner_of(scope)))?;
        Some(purged(scope, purge))
    }

    /// Returns the number of replies without an owner that the purge of an application or a collection has left.
    #[must_use]
    pub fn replies_left_by_purge(&self, application: &str, collection: Option<&str>) -> u64 {
        let scope = (application.to_owned(), collection.map(str::to_owned));
        self.purges.get(&scope).map_or(0, |purge| purge.unowned)
    }

    /// Replaces the reply of a key that a purge has yet to reach.
    pub(super) fn without_purged_reply(&self, number: u64, mut record: Record) -> Record {
        let pending = self
            .purges
            .iter()
            .filter(|(_, it)| !it.is_complete && number < it.keys_before);
        for (scope, purge) in pending {
            if record.owner.as_ref().is_some_and(|it| it.is_within(&owner_of(scope))) {
                (record.reply.outcome, record.owner) = (purged(scope, purge), Some(Owner::PURGED));
            }
        }
        record
    }
}

impl Machine {
    /// Returns the time at which the leader should next propose a tick, which deletes expired keys and purged replies.
    #[must_use]
    pub fn next_key_deletion(&self) -> Option<TimeMs> {
        let is_pending = self.catalog.purges.values().any(|purge| !purge.is_complete);
        is_pending.then_some(TimeMs(0)).or(self.request_keys.next_expiry)
    }

    /// Replaces the sessions' replies of an application or a collection, and starts to replace those of the keys.
    pub(crate) fn purge_replies(&mut self, index: Index, application: &str, collection: Option<&str>) {
        if !self.catalog.has(Feature::ReplyOwners) {
            return;
        }
        self.forget_purges();
        let scope = (application.to_owned(), collection.map(str::to_owned));
        let purge = Purge {
            index,
            keys_before: self.request_keys.next_number,
            is_complete: false,
            unowned: self.unowned_replies(),
        };
        let error = purged(&scope, &purge);
        let replace = |reply: &mut Reply| reply.outcome = error.clone();
        self.sessions
            .replace_replies(&owner_of(&scope), self.position.time, &replace);
        self.catalog_mut().purges.insert(scope, purge);
    }

    /// Replaces the replies of up to `count` purged keys, and returns their number.
    pub(crate) fn purge_keys(&mut self, count: usize, txn: &mut dyn StateTxn) -> Result<usize, StateError> {
        let (catalog, mut left) = (self.catalog.clone(), count);
        for (scope, purge) in catalog.purges.iter().filter(|(_, purge)| !purge.is_complete) {
            let (range, mut numbers) = (prefix_range(owner_prefix(&owner_of(scope))), Vec::new());
            txn.scan(TABLE, &range.start, Some(&range.end), false, &mut |key, _| {
                numbers.extend(Some(number_in(key)).filter(|number| *number < purge.keys_before));
                numbers.len() < left
            })?;
            left = left.saturating_sub(numbers.len());
            // A key has one index row for each of its collections.
            numbers.sort_unstable();
            numbers.dedup();
            for number in numbers {
                // The replacement gets a new number, so that a takeover in progress copies it.
                let record = catalog.without_purged_reply(number, load_record(txn, number)?);
                self.delete_key(number, txn)?;
                self.add_key(&record, txn)?;
            }
            match self.catalog_mut().purges.get_mut(scope).filter(|_| left > 0) {
                Some(purge) => purge.is_complete = true,
                None => break,
            }
        }
        Ok(count - left)
    }

    /// Removes the records of complete purges once every reply has an owner.
    pub(super) fn forget_purges(&mut self) {
        if self.catalog.purges.values().any(|purge| purge.is_complete) && self.unowned_replies() == 0 {
            self.catalog_mut().purges.retain(|_, purge| !purge.is_complete);
        }
    }

    /// Adopts the purges of a takeover's source, which apply to the copied replies that have no owner.
    pub(crate) fn adopt_purges(&mut self, purges: impl IntoIterator<Item = (PurgeScope, Purge)>) {
        let (keys_before, is_complete) = (self.request_keys.next_number, true);
        for (scope, purge) in purges {
            // The source's index could be mistaken for that of a later purge in this cluster.
            let adopted = Purge {
                index: self.applied().next(),
                keys_before,
                is_complete,
                ..purge
            };
            if self.catalog.purges.get(&scope).is_none_or(|own| own.is_complete) {
                self.catalog_mut().purges.insert(scope, adopted);
            }
        }
    }

    fn unowned_replies(&self) -> u64 {
        self.request_keys.count.saturating_sub(self.request_keys.owned) + self.sessions.unowned_replies()
    }
}
