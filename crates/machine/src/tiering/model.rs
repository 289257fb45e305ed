//! The records of offloaded segments, and the entries that change them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::state::system::{TIERING_TABLE, decode};
use crate::{ClusterId, Digest, Index, NodeId, Offset, Row, StateError, StateRead, TableId, TimeMs};
use crate::{numbered, record, variants};

/// The first component of every object key.
pub const KEY_PREFIX: &str = "tiered";
/// The key of the row that lists the ready nodes. The key of an upload's row is its big-endian index.
pub(crate) const READY_KEY: &[u8] = b"ready";

/// A run of whole batches that is stored as one object.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Block {
    /// The offset of the first event.
    pub base: Offset,
    /// The size of the object before encryption.
    pub bytes: u64,
    /// The latest timestamp in the segment's earlier blocks.
    pub latest_before: TimeMs,
    /// The SHA-256 of the object before encryption.
    pub sha256: Digest,
}
record!(Block {
    base,
    bytes,
    latest_before,
    sha256
});

/// One upload of a closed segment.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Segment {
    pub stream: String,
    /// The offset of the first event.
    pub base: Offset,
    /// The offset after the last event.
    pub end: Offset,
    /// The size of the segment's file.
    pub bytes: u64,
    /// The latest timestamp.
    pub last: TimeMs,
    /// Invariant: not empty, ordered by offset, and the first block starts at `base`.
    pub blocks: Vec<Block>,
    /// The index of the entry that began the upload. Apply assigns it.
    pub upload: Index,
    /// A random number that keeps the keys unique if a recovery assigns the index again.
    pub nonce: u64,
}
record!(Segment {
    stream,
    base,
    end,
    bytes,
    last,
    blocks,
    upload,
    nonce
});

impl Segment {
    /// Returns the key of a block's object. The record does not contain the cluster's id, so a restored cluster can
    /// address only its own copies.
    #[must_use]
    pub fn key(&self, cluster: ClusterId, block: usize) -> String {
        let (cluster, stream) = (cluster.name(), &self.stream);
        let (base, upload, nonce) = (self.base.0, self.upload.0, self.nonce);
        format!("{KEY_PREFIX}/{cluster}/{stream}/{base:020}-{upload}-{nonce:016x}-{block}")
    }

    pub(crate) fn has_valid_blocks(&self) -> bool {
        self.blocks.first().is_some_and(|first| first.base == self.base)
            && self.blocks.is_sorted_by(|before, after| before.base < after.base)
            && self.blocks.last().is_some_and(|last| last.base < self.end)
    }
}

/// A step that the leader proposes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Step {
    /// Records an upload before it starts, and retires the stream's unfinished upload.
    Begin { segment: Segment },
    /// Records that the leader has written every object of an upload and has read it back.
    Commit { stream: String, upload: Index },
    /// Retires all unfinished uploads, and a batch of the stored segments whose events were all trimmed.
    Retire,
    /// Drops the records of retired uploads whose objects were deleted.
    Forget { uploads: Vec<Index> },
}
variants!(Step {
    1 Begin { segment },
    2 Commit { stream, upload },
    3 Retire {},
    4 Forget { uploads },
});

/// A node's report of whether it is configured with the cluster's bucket and can read it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Report {
    pub node: NodeId,
    pub is_ready: bool,
}
record!(Report { node, is_ready });

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Stage {
    Uploading,
    Stored,
    Retired,
}
numbered!(Stage { Uploading = 1, Stored = 2, Retired = 3 });

/// The row of an upload.
pub(crate) struct UploadRow {
    pub stage: Stage,
    /// The index and log time of the entry that began the stage.
    pub since: (Index, TimeMs),
    pub segment: Segment,
}
record!(UploadRow { stage, since, segment });

/// An upload whose objects await deletion.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Retired {
    /// The index of the entry that retired the upload. No state at or after this index refers to its objects.
    pub index: Index,
    /// The log time of that entry.
    pub time: TimeMs,
    pub segment: Arc<Segment>,
}

/// The stored segments of each stream, in offset order. Invariant: no list is empty, and the segments that are not
/// entirely trimmed are contiguous, include the stream's start, and end before the stream's last segment.
pub type Offloaded = BTreeMap<String, Arc<Vec<Arc<Segment>>>>;

/// The contents of the tiering table. Clones are cheap.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct State {
    /// The same `Arc` is retained until a segment is stored or retired.
    pub offloaded: Arc<Offloaded>,
    /// The unfinished upload of each stream.
    pub uploading: BTreeMap<String, Arc<Segment>>,
    /// The uploads whose objects await deletion, by [`Segment::upload`].
    pub retired: Arc<BTreeMap<Index, Retired>>,
    /// The nodes that have reported that they can read the bucket.
    pub ready: BTreeSet<NodeId>,
}

impl State {
    /// Reads the tiering table.
    ///
    /// # Errors
    /// Fails on an I/O error, or if a row cannot be decoded.
    pub fn load(rows: &dyn StateRead) -> Result<State, StateError> {
        let (mut state, mut result) = (State::default(), Ok(()));
        rows.scan(TIERING_TABLE, &[], None, false, &mut |key, row| {
            result = state.load_row(TIERING_TABLE, key, row);
            result.is_ok()
        })?;
        result.map(|()| state)
    }

    /// Adds a row, unless it belongs to another table. Rows must be added in key order.
    ///
    /// # Errors
    /// Fails if the row cannot be decoded.
    pub fn load_row(&mut self, table: TableId, key: &[u8], row: &Row) -> Result<(), StateError> {
        if table == TIERING_TABLE && key == READY_KEY {
            self.ready = decode(key, &row.document)?;
        } else if table == TIERING_TABLE {
            self.insert(decode(key, &row.document)?);
        }
        Ok(())
    }

    pub(crate) fn insert(&mut self, row: UploadRow) {
        let segment = Arc::new(row.segment);
        match row.stage {
            Stage::Uploading => drop(self.uploading.insert(segment.stream.clone(), segment)),
            Stage::Stored => {
                let segments = Arc::make_mut(&mut self.offloaded).entry(segment.stream.clone());
                Arc::make_mut(segments.or_default()).push(segment);
            }
            Stage::Retired => {
                let (index, time) = row.since;
                Arc::make_mut(&mut self.retired).insert(segment.upload, Retired { index, time, segment });
            }
        }
    }

    /// Returns the stored segments of all streams.
    pub fn stored(&self) -> impl Iterator<Item = &Arc<Segment>> {
        self.offloaded.values().flat_map(|segments| segments.iter())
    }

    /// Returns the offset after a stream's last stored segment, or 0 if it has none.
    #[must_use]
    pub fn offloaded_end(&self, stream: &str) -> Offset {
        let last = self.offloaded.get(stream).and_then(|segments| segments.last());
        last.map_or(Offset(0), |segment| segment.end)
    }

    /// Returns the stored or retired segment, and the number of the block, whose object has the given key.
    #[must_use]
    pub fn block_with_key(&self, cluster: ClusterId, key: &str) -> Option<(Arc<Segment>, usize)> {
        let (directory, name) = key.rsplit_once('/')?;
        let upload = Index(name.split('-').nth(1)?.parse().ok()?);
        let block = name.rsplit_once('-')?.1.parse().ok()?;
        let stored = self.offloaded.get(directory.rsplit_once('/')?.1).and_then(|segments| {
            let position = segments.binary_search_by_key(&upload, |segment| segment.upload);
            segments.get(position.ok()?)
        });
        let segment = stored.or_else(|| self.retired.get(&upload).map(|retired| &retired.segment))?;
        (block < segment.blocks.len() && segment.key(cluster, block) == key).then(|| (segment.clone(), block))
    }

    /// Returns whether a node can serve every event, which it must before it becomes a voter.
    #[must_use]
    pub fn may_vote(&self, node: NodeId) -> bool {
        self.offloaded.is_empty() || self.ready.contains(&node)
    }
}
