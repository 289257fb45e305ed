//! Compares a listing of an epoch with its manifests, and determines what can be restored from it.

use std::collections::{BTreeMap, BTreeSet};

use crate::backup::contents::Object;
use crate::backup::error::conclusive;
use crate::backup::names::SegmentName;
use crate::backup::{Bucket, Error, History, Inventory, SnapshotName};

/// The number of keys in one response to a listing.
const KEYS_PER_REQUEST: usize = 1000;

pub(super) struct Survey {
    /// The complete snapshots, and the pages after the oldest.
    pub inventory: Inventory,
    /// The objects that the manifests name, each with the positions of its snapshots in the inventory.
    pub segments: BTreeMap<SegmentName, Vec<usize>>,
    /// The keys of the objects that are not listed, and of the unreadable manifests.
    pub missing: BTreeSet<String>,
    pub requests: usize,
}

impl Survey {
    pub async fn take(bucket: &Bucket, history: History) -> Result<Survey, Error> {
        // A manifest is written last, so the later listings have all its objects.
        let snapshots = bucket.snapshots(history).await?;
        let (files, listed) = (bucket.snapshot_files(history).await?, bucket.segments(history).await?);
        let pages = bucket
            .pages(history, snapshots.first().map(|it| it.index.next()).unwrap_or_default())
            .await?;
        let (mut segments, mut missing) = (BTreeMap::<_, Vec<_>>::new(), BTreeSet::new());
        for (position, snapshot) in snapshots.iter().enumerate() {
            missing.extend((!files.contains(snapshot)).then(|| snapshot.key(history)));
            match conclusive(bucket.manifest(history, *snapshot).await)? {
                Ok(manifest) => manifest
                    .segments
                    .into_iter()
                    .for_each(|it| segments.entry(it).or_default().push(position)),
                Err(_) => missing.extend([snapshot.manifest_key(history)]),
            }
        }
        missing.extend(
            segments
                .keys()
                .filter(|it| !listed.contains_key(*it))
                .map(|it| it.key(history)),
        );
        Ok(Survey {
            requests: 4 + snapshots.len() + (listed.len() + pages.len()) / KEYS_PER_REQUEST,
            inventory: Inventory::new(history, snapshots, pages),
            segments,
            missing,
        })
    }

    /// Returns the objects that exist, ordered by key.
    pub fn objects(&self) -> Vec<Object> {
        let Inventory {
            history,
            snapshots,
            pages,
        } = &self.inventory;
        let segments = self.segments.keys().map(|it| Object::Segment(it.clone().into()));
        let mut objects: Vec<_> = segments
            .chain(snapshots.iter().copied().map(Object::Snapshot))
            .collect();
        objects.retain(|object| !self.missing.contains(&object.key(*history)));
        objects.sort_by_cached_key(|object| object.key(*history));
        // There can be a million pages, so their keys are only built to break ties.
        let mut pages = pages.clone();
        pages.sort_by(|one, other| {
            one.last
                .cmp(&other.last)
                .then_with(|| one.to_string().cmp(&other.to_string()))
        });
        pages.into_iter().map(Object::Page).chain(objects).collect()
    }

    /// Returns the part of the inventory that needs none of the objects in `bad`.
    pub fn usable(&self, bad: &BTreeSet<String>) -> Inventory {
        let (mut usable, history) = (self.inventory.clone(), self.inventory.history);
        if bad.is_empty() {
            return usable;
        }
        let affected = self
            .segments
            .iter()
            .filter(|(segment, _)| bad.contains(&segment.key(history)));
        let affected: BTreeSet<SnapshotName> = affected
            .flat_map(|(_, users)| users)
            .map(|at| usable.snapshots[*at])
            .collect();
        let is_readable =
            |it: &SnapshotName| !bad.contains(&it.key(history)) && !bad.contains(&it.manifest_key(history));
        usable
            .snapshots
            .retain(|snapshot| is_readable(snapshot) && !affected.contains(snapshot));
        usable.pages.retain(|page| !bad.contains(&page.key(history)));
        usable
    }
}
