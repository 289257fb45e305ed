//! The owners of the replies in a page. They are sent as changes of items, which a target below level 5 ignores.

use std::collections::BTreeMap;

use crate::log::codec::Codec;
use crate::migration::model::precopy::{ItemChange, Page};
use crate::outcome::owner::Owner;
use crate::state::sessions::{ReplyOwners, Session};
use crate::{Catalog, Feature, SessionId};

/// The key of the only such change in a page.
const OWNERS: &[u8] = &[0xf8];

/// The owners of the sessions' replies, and of the page's keys in order.
type Owners = (BTreeMap<SessionId, ReplyOwners>, Vec<Option<Owner>>);

pub(super) fn attach(page: &mut Page, mut sessions: BTreeMap<SessionId, ReplyOwners>) {
    sessions.retain(|_, owners| !owners.is_empty());
    let keys: Vec<_> = page.keys.iter().map(|record| record.owner.clone()).collect();
    if !sessions.is_empty() || keys.iter().any(Option::is_some) {
        page.changes.push(ItemChange {
            key: OWNERS.into(),
            before: None,
            after: Some((sessions, keys).to_bytes().into()),
        });
    }
}

/// Gives the page's sessions and keys their owners, if this level stores them.
pub(super) fn restore(catalog: &Catalog, page: &mut Page) {
    let attached = page
        .changes
        .last()
        .filter(|it| it.key == OWNERS && catalog.has(Feature::ReplyOwners));
    let Some((mut sessions, keys)) = attached.and_then(|it| Owners::from_bytes(it.after.as_ref()?).ok()) else {
        return;
    };
    for (record, owner) in page.keys.iter_mut().zip(keys) {
        record.owner = owner;
    }
    for (id, encoded) in &mut page.sessions {
        if let Some((owners, mut session)) = sessions.remove(id).zip(Session::from_bytes(encoded).ok()) {
            session.set_reply_owners(owners);
            *encoded = session.to_bytes().into();
        }
    }
}
