//! The applications and collections to which the replies of sessions belong.

use super::replies::CachedReply;
use super::{Session, Sessions, reply_bytes};
use crate::outcome::owner::Owner;
use crate::{IdempotencyKey, Index, Outcome, Reply, Sequence, SessionId, TimeMs};

/// The owners of a session's replies. Each applies from its sequence number up to the next one in the list.
pub(crate) type ReplyOwners = Vec<(Sequence, Option<Owner>)>;

impl Session {
    /// Returns an empty list if no reply has an owner.
    pub(crate) fn reply_owners(&self) -> ReplyOwners {
        let mut owners = ReplyOwners::new();
        for cached in self.replies.iter() {
            if owners.last().map_or(&None, |(_, owner)| owner) != &cached.owner {
                owners.push((cached.sequence, cached.owner.clone()));
            }
        }
        owners
    }

    pub(crate) fn set_reply_owners(&mut self, owners: ReplyOwners) {
        for cached in self.replies.iter_mut() {
            let count = owners.partition_point(|(first, _)| *first <= cached.sequence);
            cached.owner = owners[..count].last().and_then(|(_, owner)| owner.clone());
        }
    }
}

impl Sessions {
    /// Sets the owners of the replies of a session that a takeover has just imported.
    pub(crate) fn adopt_reply_owners(&mut self, id: SessionId, owners: ReplyOwners) {
        if let Some(session) = self.open.get_mut(&id) {
            session.set_reply_owners(owners);
            self.dirty.insert(id);
        }
    }

    /// Returns the owner of the reply to a request.
    pub(crate) fn owner_of(&self, key: &IdempotencyKey) -> Option<&Owner> {
        self.open.get(&key.session)?.replies.get(key.sequence)?.owner.as_ref()
    }

    pub(crate) fn unowned_replies(&self) -> u64 {
        let replies = self.open.values().flat_map(|session| session.replies.iter());
        replies
            .filter(|cached| Owner::is_unknown(cached.owner.as_ref()))
            .count() as u64
    }

    /// Replaces the replies within `scope`, and marks those without an owner.
    pub(crate) fn replace_replies(&mut self, scope: &Owner, now: TimeMs, replace: &dyn Fn(&mut Reply)) {
        self.update_replies(Some(now), &|cached| {
            if cached.owner.as_ref().is_some_and(|owner| owner.is_within(scope)) {
                replace(&mut cached.reply);
                cached.owner = Some(Owner::PURGED);
            } else if Owner::is_unknown(cached.owner.as_ref()) {
                Owner::record_purge(&mut cached.owner, scope);
            } else {
                return false;
            }
            true
        });
    }

    /// Replaces the outcomes of the replies whose index `is_old`. It does not change the order in which sessions are evicted.
    pub(crate) fn erase_replies(&mut self, is_old: &dyn Fn(Index) -> bool, outcome: &Outcome) {
        self.update_replies(None, &|cached| {
            let is_erased = is_old(cached.reply.index) && cached.owner != Some(Owner::PURGED);
            if is_erased {
                (cached.reply.outcome, cached.owner) = (outcome.clone(), Some(Owner::PURGED));
            }
            is_erased
        });
    }

    /// Calls `update` for every reply. If it returns true, the session counts as used `now`, so that a takeover copies it again.
    fn update_replies(&mut self, now: Option<TimeMs>, update: &dyn Fn(&mut CachedReply) -> bool) {
        for (id, session) in &mut self.open {
            let (before, used) = (session.bytes, now.filter(|now| !super::is_idle(session, *now)));
            for cached in session.replies.iter_mut() {
                let old_bytes = reply_bytes(&cached.reply, cached.has_request());
                if update(cached) {
                    session.bytes =
                        session.bytes.saturating_sub(old_bytes) + reply_bytes(&cached.reply, cached.has_request());
                    session.used = used.unwrap_or(session.used);
                    self.dirty.insert(*id);
                }
            }
            self.bytes = self.bytes - before + session.bytes;
        }
        self.evict_excess();
    }
}
