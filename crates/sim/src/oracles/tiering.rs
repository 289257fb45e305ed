//! Checks the bucket of tiered storage against the nodes' records of it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use machine::tiering::State;
use machine::{ClusterId, Index};
use store::streams::tiering::BlockRef;

use super::watch::Finding;
use crate::fleet::{Machine, Number};
use crate::world::SimBucket;

const DURABLE: &str = "offloaded segments are in the bucket";
const DELETIONS: &str = "only retired objects are deleted";

/// The uploads that any node has applied.
#[derive(Default)]
pub struct Offloads {
    /// The last state of each node that was checked.
    checked: BTreeMap<Number, Arc<State>>,
    stored: BTreeSet<(ClusterId, Index)>,
    retired: BTreeSet<(ClusterId, Index)>,
    /// The keys of the objects of retired uploads.
    deletable: BTreeSet<String>,
    deletions_checked: usize,
}

impl Offloads {
    /// Checks that a segment's objects are intact when the first node records it as stored.
    ///
    /// # Errors
    /// Reports the first object that is missing or differs.
    pub fn check_node(&mut self, machine: &Machine, bucket: &SimBucket) -> Result<(), Finding> {
        let Some(state) = machine.tiering() else {
            return Ok(());
        };
        let previous = self.checked.insert(machine.number, state.clone());
        let is_new = previous.is_none_or(|previous| !Arc::ptr_eq(&previous, &state));
        let Some(cluster) = machine.cluster().filter(|_| is_new) else {
            return Ok(());
        };
        let cluster = cluster.catalog().cluster.id;
        for retired in state.retired.values() {
            if self.retired.insert((cluster, retired.segment.upload)) {
                let blocks = BlockRef::all(&retired.segment);
                self.deletable.extend(blocks.map(|block| block.key(cluster)));
            }
        }
        let bucket = bucket.state();
        for segment in state.stored() {
            let id = (cluster, segment.upload);
            if !self.stored.insert(id) || self.retired.contains(&id) {
                continue;
            }
            let is_intact = |block: &BlockRef| {
                bucket
                    .objects
                    .get(&block.key(cluster))
                    .is_some_and(|it| block.matches(it))
            };
            if let Some(block) = BlockRef::all(segment).find(|block| !is_intact(block)) {
                return Err((DURABLE, format!("{} is missing or differs", block.key(cluster))));
            }
        }
        Ok(())
    }

    /// Checks that every deleted object belongs to an upload that was retired before.
    ///
    /// # Errors
    /// Reports the first other object.
    pub fn check_deletions(&mut self, bucket: &SimBucket) -> Result<(), Finding> {
        let deleted = &bucket.state().deleted;
        if std::mem::replace(&mut self.deletions_checked, deleted.len()) == deleted.len() {
            return Ok(());
        }
        match deleted.difference(&self.deletable).next() {
            Some(key) => Err((DELETIONS, format!("{key} was deleted"))),
            None => Ok(()),
        }
    }
}
