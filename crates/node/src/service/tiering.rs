//! The parts of tiered storage that a node serves: its health, its metrics, and offloaded blocks for backups.

use std::sync::atomic::Ordering;

use bytes::Bytes;
use environment::metrics::Page;
use machine::tiering::State;
use machine::{Index, Problem, ProblemKind, ReadError, SnapshotFile};
use store::streams::tiering::BlockRef;

use super::handle::Handle;
use crate::limits::SNAPSHOT_CHUNK_BYTES;
use crate::state::applied_state::AppliedSummary;
use crate::tiering::{LostEvents, offloaded_in_snapshot};

impl Handle {
    /// Returns the objects to which a snapshot refers. A backup stores each under its key.
    pub(super) async fn offloaded_files(&self, snapshot: Index) -> Result<Vec<SnapshotFile>, ReadError> {
        // A segment that the snapshot refers to is still recorded, at least as retired.
        if *self.applied_state.tiering() == State::default() {
            return Ok(Vec::new());
        }
        let path = self.maintenance.snapshot_store().directory().path(snapshot);
        let disk = self.leader.environment().disk.clone();
        let list = move || offloaded_in_snapshot(&*disk, &path);
        let file = |block: &BlockRef| SnapshotFile {
            name: block.key(self.cluster),
            bytes: block.block().bytes,
        };
        Ok(self
            .maintenance
            .work("snapshot list", list)
            .await?
            .iter()
            .map(file)
            .collect())
    }

    /// Reads a chunk of the object with the given key.
    pub(super) async fn read_offloaded_chunk(&self, key: &str, from: u64) -> Result<Bytes, ReadError> {
        let found = self.applied_state.tiering().block_with_key(self.cluster, key);
        let block = found.and_then(|(segment, number)| BlockRef::new(segment, number));
        let deleted = || ReadError::UnknownSnapshot(format!("the cluster has no offloaded object {key:?}"));
        let block = block.ok_or_else(deleted)?;
        let (mut object, bytes) = (self.tier.load(&block).await?, block.block().bytes as usize);
        // The client expects the listed size, also of a tombstone.
        if object.len() < bytes {
            std::sync::Arc::make_mut(&mut object).resize(bytes, 0);
        }
        let rest = usize::try_from(from).ok().and_then(|from| object.get(from..));
        let chunk = rest.unwrap_or_default().chunks(SNAPSHOT_CHUNK_BYTES).next();
        Ok(Bytes::copy_from_slice(chunk.unwrap_or_default()))
    }

    pub(super) fn tiering_problem(&self, summary: &AppliedSummary) -> Option<Problem> {
        let failure = match self.tier.options() {
            Some(_) => self.tier.status().failure(self.group.is_leader())?,
            None if !summary.tiering.offloaded.is_empty() => {
                "has no --tiering-url, so it cannot read the offloaded events or become a voter".to_owned()
            }
            None if summary.catalog.enables_tiering() => {
                "has no --tiering-url, although a topic or a setting enables tiered storage".to_owned()
            }
            None => return None,
        };
        let name = summary.catalog.node_name(self.node);
        Some(ProblemKind::TieringFailing.with(format!("node {name} {failure}")))
    }

    pub(super) fn tiering_damage(&self) -> Option<Problem> {
        const LISTED_MAX: usize = 5;
        let blocks = Some(self.tier.damaged_blocks()).filter(|blocks| !blocks.is_empty() && self.group.is_leader())?;
        let ranges = LostEvents::merged(blocks.iter().map(LostEvents::of_block).collect());
        let mut listed: Vec<_> = ranges.iter().take(LISTED_MAX).map(ToString::to_string).collect();
        listed.extend((ranges.len() > LISTED_MAX).then(|| format!("and {} more ranges", ranges.len() - LISTED_MAX)));
        Some(ProblemKind::TieringDamaged.with(format!(
            "{} offloaded object(s) are missing, damaged or undecryptable, so these events cannot be read: {}",
            blocks.len(),
            listed.join(", ")
        )))
    }

    fn tiering_scrub_metrics(&self, page: &mut Page) {
        let (status, now) = (self.tier.status(), self.metrics.clock.wall_ms());
        let verified = status.findings.lock().verified;
        for (name, help, value) in [
            (
                "seachange_tiering_damaged_objects",
                "Offloaded objects that cannot be read or repaired. Reported only by the leader.",
                Some(self.tier.damaged_blocks().len() as u64),
            ),
            (
                "seachange_tiering_verified_age_seconds",
                "Time since the start of the last scrub that read every offloaded object. Reported only by the leader.",
                verified.map(|time| now.saturating_sub(time.0) / 1000),
            ),
            (
                "seachange_tiering_uncopied_bytes",
                "Size of the offloaded objects that await their copy to the backup. Reported only by the leader.",
                Some(status.uncopied_bytes.load(Ordering::Relaxed)),
            ),
        ] {
            let mut samples = page.gauge(name, help);
            value
                .filter(|_| self.group.is_leader())
                .into_iter()
                .for_each(|value| samples.is(value));
        }
    }

    pub(super) fn tiering_metrics(&self, page: &mut Page) {
        let summary = self.applied_state.summary();
        let state = &summary.tiering;
        let names = self.streams.ends().into_iter().map(|(name, _)| name);
        let (mut local, mut pending, pinned) = (0, 0, self.streams.pinned_bytes());
        for (stream, _) in summary.catalog.tiered_streams(names) {
            let (segments, offloaded_end) = (self.streams.local_segments(&stream), state.offloaded_end(&stream));
            local += segments.iter().map(|segment| segment.bytes).sum::<u64>();
            local += pinned.get(&stream).unwrap_or(&0);
            let closed = segments.iter().rev().skip(1);
            let waiting = closed.take_while(|segment| segment.base >= offloaded_end);
            pending += waiting.map(|segment| segment.bytes).sum::<u64>();
        }
        let offloaded = state.stored().map(|segment| segment.bytes).sum();
        let retired = state.retired.values().map(|retired| retired.segment.bytes).sum();
        let (cached, is_failing) = (
            self.streams.block_cache().bytes(),
            self.tiering_problem(&summary).is_some(),
        );
        for (name, help, value) in [
            (
                "seachange_tiering_offloaded_bytes",
                "Size of the segments that are stored in the bucket.",
                offloaded,
            ),
            (
                "seachange_tiering_local_bytes",
                "Size of this node's segments of tiered streams and topics.",
                local,
            ),
            (
                "seachange_tiering_pending_bytes",
                "Size of the closed segments that await their upload.",
                pending,
            ),
            (
                "seachange_tiering_retired_bytes",
                "Size of the trimmed segments and abandoned uploads that await deletion from the bucket.",
                retired,
            ),
            (
                "seachange_tiering_cache_bytes",
                "Size of the downloaded blocks in memory.",
                cached,
            ),
            (
                "seachange_tiering_failing",
                "1 while this node reports the health finding `tiering_failing`.",
                u64::from(is_failing),
            ),
        ] {
            page.gauge(name, help).is(value);
        }
        self.tiering_scrub_metrics(page);
        self.tiering_counters(page);
    }

    fn tiering_counters(&self, page: &mut Page) {
        let status = self.tier.status();
        for (name, help, counter) in [
            (
                "seachange_tiering_uploaded_bytes_total",
                "Bytes that this node has offloaded, before encryption.",
                &status.uploaded_bytes,
            ),
            (
                "seachange_tiering_downloaded_bytes_total",
                "Bytes that this node has downloaded for reads, and to verify segments before deleting its copies.",
                &status.downloaded_bytes,
            ),
            (
                "seachange_tiering_failures_total",
                "Failed attempts to probe the bucket, or to upload, read, verify or delete segments.",
                &status.failures,
            ),
            (
                "seachange_tiering_repairs_total",
                "Missing or damaged offloaded objects that this node has uploaded again.",
                &status.repairs,
            ),
        ] {
            page.counter(name, help).is(counter.get());
        }
    }
}
