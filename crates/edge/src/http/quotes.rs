//! The record of a change quotes rows and replies: what its rehearsal has found, and why it was taken back. Everybody with any right
//! sees changes, and not everybody may see those.

use client::wire::ChangeRecord;
use machine::{Caller, Catalog, Change, ChangeEvent, Happened, Right, Subject, Wish};

/// Whoever may change the application, or read all of its tables.
pub(super) fn are_shown(catalog: &Catalog, change: &Change, to: Option<&Caller>) -> bool {
    let Subject::Application(upgrade) = &change.subject else {
        return true;
    };
    // Only a grant for every table covers a star.
    catalog.allows(to, &Wish::within(Right::Read, &upgrade.application, "*"))
        || catalog.allows(to, &Wish::with(Right::Change, &upgrade.application))
}

/// An event of its history without them.
pub(super) fn event_without(event: &ChangeEvent) -> ChangeEvent {
    let mut event = event.clone();
    if let Happened::CameOutOtherwise { sample } = &mut event.what {
        *sample = None;
    } else if let Happened::TakenBack { cause, .. } = &mut event.what {
        *cause = None;
    }
    event
}

/// Takes them out of the rest.
pub(super) fn withhold(record: &mut ChangeRecord) {
    record
        .rehearsal
        .iter_mut()
        .for_each(|rehearsal| rehearsal.samples.clear());
    record.verified.iter_mut().for_each(|verified| verified.samples.clear());
    record.reverted.iter_mut().for_each(|reverted| reverted.cause = None);
}
