//! Selects the uploaded objects to which a new snapshot refers.
//!
//! Consecutive snapshots share no state file: each reuses those of the one before its predecessor. A damaged state file
//! therefore never affects both of the two newest snapshots.

use std::collections::{BTreeMap, BTreeSet};

use machine::Offset;

use super::Uploader;
use crate::backup::contents::Object;
use crate::backup::error::conclusive;
use crate::backup::names::SegmentName;
use crate::backup::notes::Note;
use crate::backup::scrub::Scrub;
use crate::backup::{Error, History, SnapshotName};

/// Objects by stream, base offset and digest.
type ByContents = BTreeMap<(String, Offset, u128), SegmentName>;

pub(super) struct Reusable {
    history: History,
    sizes: BTreeMap<SegmentName, u64>,
    /// The objects of complete snapshots.
    shared: ByContents,
    /// The objects of unfinished uploads, by any node. They are not deleted before a later snapshot is complete.
    unfinished: ByContents,
}

impl Uploader {
    /// `snapshots` are the complete snapshots. A full snapshot shares nothing with them.
    pub(super) async fn reusable(
        &self,
        history: History,
        snapshots: &[SnapshotName],
        is_full: bool,
    ) -> Result<Reusable, Error> {
        let mut manifests = [Vec::new(), Vec::new()];
        for (objects, snapshot) in manifests.iter_mut().zip(snapshots.iter().rev()) {
            *objects = conclusive(self.bucket.manifest(history, *snapshot).await)?
                .unwrap_or_default()
                .segments;
        }
        let mut sizes = self.bucket.segments(history).await?;
        let scrub: Scrub = self.bucket.note(&Note::Scrub.key(history)).await?.unwrap_or_default();
        sizes.retain(|name, _| !scrub.bad.contains_key(&name.key(history)) && !self.is_known_bad(&name.key(history)));

        let [previous, donor] = manifests;
        let (in_previous, in_donor) = (BTreeSet::from_iter(&previous), BTreeSet::from_iter(&donor));
        let newest = snapshots.last().map(|it| it.index).unwrap_or_default();
        let is_unfinished = |name: &&SegmentName| {
            name.index >= newest
                && !in_previous.contains(name)
                && !in_donor.contains(name)
                && snapshots.iter().all(|it| it.upload != name.upload)
        };
        let unfinished = sizes
            .keys()
            .filter(is_unfinished)
            .map(|name| (name.contents(), name.clone()))
            .collect();
        let files = donor
            .iter()
            .filter(|name| name.is_state_file() && !in_previous.contains(name));
        let shared = files.chain(previous.iter().filter(|name| !name.is_state_file()));
        let mut shared: Vec<_> = shared
            .filter(|name| !is_full && sizes.contains_key(name))
            .cloned()
            .collect();
        // A repair may have given the first object of an upload the current key, so the last one is also checked.
        let last: BTreeMap<_, _> = shared.iter().map(|name| (name.upload, name)).collect();
        let samples: BTreeSet<_> = last
            .into_values()
            .chain(SegmentName::first_of_each_upload(&shared))
            .cloned()
            .collect();
        for sample in samples {
            if !conclusive(self.bucket.has_current_key(&sample.key(history)).await)?.unwrap_or(false) {
                shared.retain(|name| name.upload != sample.upload);
            }
        }
        let shared = shared.into_iter().map(|name| (name.contents(), name)).collect();
        Ok(Reusable {
            history,
            sizes,
            shared,
            unfinished,
        })
    }

    pub(super) fn is_known_bad(&self, key: &str) -> bool {
        let state = self.progress.lock();
        state.reported.contains_key(key)
            || state
                .findings
                .as_ref()
                .is_some_and(|findings| findings.bad.contains(key))
    }

    /// Returns whether an object of `bytes` bytes can have the listed size.
    pub(super) fn has_size(&self, listed: Option<&u64>, bytes: u64) -> bool {
        // The age format adds a header of variable size, and 16 bytes to every 64 KiB.
        let encrypted_min = bytes + 16 * bytes.div_ceil(64 << 10);
        listed.is_some_and(|listed| {
            if self.options.is_encrypted {
                *listed > encrypted_min
            } else {
                *listed == bytes
            }
        })
    }

    /// Returns an object of a complete snapshot with the contents of `wanted`.
    pub(super) fn shared_object(&self, reusable: &Reusable, wanted: &SegmentName, bytes: u64) -> Option<SegmentName> {
        let name = reusable.shared.get(&wanted.contents())?;
        if self.has_size(reusable.sizes.get(name), bytes) {
            return Some(name.clone());
        }
        self.progress
            .report(&Error::damaged(&name.key(reusable.history), "it has the wrong size"));
        None
    }

    /// Rereads shared objects, given with their sizes, up to the scrub's daily limit. Later attempts exclude the damaged ones.
    pub(super) async fn check_shared(
        &self,
        history: History,
        shared: Vec<(SegmentName, u64)>,
        checked: &mut BTreeSet<SegmentName>,
    ) -> Result<(), Error> {
        let (mut budget, mut result) = (self.options.scrub_bytes, Ok(()));
        for (name, bytes) in shared {
            let Some(left) = budget.checked_sub(bytes) else {
                continue;
            };
            budget = left;
            if checked.contains(&name) {
                continue;
            }
            match conclusive(self.bucket.check(history, &Object::Segment(name.clone().into())).await)? {
                Ok(_) => drop(checked.insert(name)),
                Err(error) => {
                    self.progress.report(&error);
                    result = Err(error);
                }
            }
        }
        result
    }

    /// Returns an intact object of an unfinished upload with the contents of `wanted`. Those in `checked` are not read again.
    pub(super) async fn resumed_object(
        &self,
        reusable: &Reusable,
        wanted: &SegmentName,
        checked: &mut BTreeSet<SegmentName>,
    ) -> Result<Option<SegmentName>, Error> {
        let (history, Some(name)) = (reusable.history, reusable.unfinished.get(&wanted.contents())) else {
            return Ok(None);
        };
        if !checked.contains(name)
            && conclusive(self.bucket.has_current_key(&name.key(history)).await)?.unwrap_or(false)
            && conclusive(self.bucket.check(history, &Object::Segment(name.clone().into())).await)?.is_ok()
        {
            checked.insert(name.clone());
        }
        Ok(checked.get(name).cloned())
    }
}
