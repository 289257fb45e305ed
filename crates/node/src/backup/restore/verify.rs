//! Reads every object of a backup, and checks its checksums, digests and position in the log.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;

use environment::BoxFuture;
use environment::objects::ObjectStore;
use futures::future::try_join_all;
use machine::tiering::{Segment, State, Step};
use machine::{Body, Index};
use store::log::Record;
use store::streams::tiering::BlockRef;

use super::download::{self, Downloader};
use crate::backup::contents::Object;
use crate::backup::error::conclusive;
use crate::backup::names::SegmentName;
use crate::backup::notes::Note;
use crate::backup::{Bucket, Error, History, Inventory, PageName, PageReader, SnapshotName, entries};
use crate::storage::error::StorageError;
use crate::tiering::{self, LostEvents};
use machine::TimeMs;

const CONCURRENT_BLOCKS: usize = 8;

/// The result of verifying one epoch.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Verified {
    /// The intact snapshots and pages.
    pub intact: Inventory,
    /// The number of intact stream segments.
    pub segments: u64,
    /// The number of distinct entries in intact pages.
    pub entries: u64,
    /// The number of intact offloaded objects.
    pub offloaded: u64,
    /// The number of offloaded objects that have no copy in the backup, if their bucket was not given.
    pub unchecked: u64,
    /// A description of each object that is missing, damaged or cannot be decrypted.
    pub problems: Vec<String>,
}

struct Verifier<'a> {
    bucket: &'a Bucket,
    history: History,
    verified: Verified,
    /// The segments that have been read, with their errors.
    segments: BTreeMap<SegmentName, Option<String>>,
    /// The uploads of tiered storage that have begun.
    uploads: BTreeMap<Index, Arc<Segment>>,
    /// The uploads that are stored at some restorable entry, each with the last entry that shows it.
    stored: BTreeMap<Index, Index>,
}

/// Verifies an epoch. `tier` is the bucket of tiered storage, and `scratch` is an empty directory with space for one snapshot.
/// This call blocks.
///
/// # Errors
/// A bucket is unreachable, or the local disk failed.
pub fn verify<'a>(
    bucket: &'a Bucket,
    tier: Option<&'a Arc<dyn ObjectStore>>,
    inventory: &'a Inventory,
    scratch: &'a Path,
) -> BoxFuture<'a, Result<Verified, Error>> {
    Box::pin(async move {
        let (history, downloads) = (inventory.history, scratch.join("downloads"));
        let verified = Verified {
            intact: inventory.clone(),
            segments: 0,
            entries: 0,
            offloaded: 0,
            unchecked: 0,
            problems: Vec::new(),
        };
        let mut verifier = Verifier {
            bucket,
            history,
            verified,
            segments: BTreeMap::new(),
            uploads: BTreeMap::new(),
            stored: BTreeMap::new(),
        };
        for name in &inventory.snapshots {
            let errors =
                conclusive(verifier.snapshot(*name, &downloads).await)?.unwrap_or_else(|error| vec![error.to_string()]);
            download::retain(&*bucket.environment().disk, &downloads, &BTreeSet::new())?;
            let Verified { intact, problems, .. } = &mut verifier.verified;
            intact.snapshots.retain(|it| it != name || errors.is_empty());
            // Retention may have deleted the snapshot since it was listed.
            if !errors.is_empty() && bucket.snapshots(history).await?.contains(name) {
                problems.extend(errors);
            }
            let conflicts = |page: &&PageName| page.term_at(name.index).is_some_and(|term| term != name.term);
            let describe = |page| format!("the page {page} disagrees with the snapshot {name}");
            problems.extend(inventory.pages.iter().filter(conflicts).map(describe));
        }
        verifier.pages(inventory).await?;
        verifier.verified.problems.extend(lost_end(bucket, history).await?);
        let unreadable = verifier
            .offloaded(tier)
            .await
            .map_err(|error| Error::Incomplete(format!("cannot verify the offloaded objects: {error}")))?;
        // Retention may have deleted the only snapshots that needed an object.
        let retained = bucket.snapshots(history).await?.first().map(|snapshot| snapshot.index);
        // A snapshot that was not read may still need it.
        let read = verifier.verified.intact.snapshots.iter().map(|snapshot| snapshot.index);
        let retained = read.filter(|index| Some(*index) <= retained).max();
        let needed = unreadable
            .into_iter()
            .filter(|(upload, _)| verifier.stored.get(upload).copied() >= retained);
        verifier.verified.problems.extend(needed.map(|(_, problem)| problem));
        verifier.verified.segments = verifier.segments.values().filter(|error| error.is_none()).count() as u64;
        Ok(verifier.verified)
    })
}

/// Describes the missing last pages, if a note proves them. The listing comes second, because the cluster may be running.
async fn lost_end(bucket: &Bucket, history: History) -> Result<Option<String>, Error> {
    let Some((proven, _)) = bucket.note::<(Index, TimeMs)>(&Note::Idle.key(history)).await? else {
        return Ok(None);
    };
    let last = bucket.newest(history).await?.last_entry();
    Ok((last < proven)
        .then(|| format!("the log ends at entry {last}, but had reached entry {proven}: its last pages are missing")))
}

impl Verifier<'_> {
    /// Returns the errors of the snapshot's segments.
    async fn snapshot(&mut self, name: SnapshotName, directory: &Path) -> Result<Vec<String>, Error> {
        let (bucket, history) = (self.bucket, self.history);
        let objects = bucket.manifest(history, name).await?.segments;
        let (_, reader) = Downloader::new(bucket, history, name, objects.clone(), &drop)
            .snapshot(directory)
            .await?;
        let (header, mut tiering) = (reader.header().clone(), State::default());
        let rows = reader.rows(|table, key, row| tiering.load_row(table, &key, &row).map_err(StorageError::from));
        rows.map_err(|error| Error::damaged(&name.key(history), error))?;
        self.uploads.extend(
            tiering
                .stored()
                .chain(tiering.uploading.values())
                .map(|it| (it.upload, it.clone())),
        );
        self.stored.extend(tiering.stored().map(|it| (it.upload, name.index)));

        let objects: BTreeMap<_, _> = objects.into_iter().map(|it| (it.contents(), it)).collect();
        let mut errors = Vec::new();
        for (stream, extent) in &header.streams {
            for segment in &extent.segments {
                let omitted = || Error::damaged(&name.manifest_key(history), format!("it omits a segment of {stream}"));
                let object = objects
                    .get(&(stream.clone(), segment.base, segment.digest))
                    .ok_or_else(omitted)?;
                if !self.segments.contains_key(object) {
                    let read = conclusive(bucket.check(history, &Object::Segment(object.clone().into())).await)?;
                    self.segments
                        .insert(object.clone(), read.err().map(|error| error.to_string()));
                }
                errors.extend(self.segments[object].clone());
            }
        }
        Ok(errors)
    }

    async fn pages(&mut self, inventory: &Inventory) -> Result<(), Error> {
        let (mut rest, mut failures) = (inventory.clone(), BTreeMap::new());
        let oldest = inventory
            .snapshots
            .first()
            .map_or(Index(u64::MAX), |oldest| oldest.index);
        while let Some(first) = rest.pages.first() {
            // A run ends at a gap or at an entry that cannot be read, and the next run starts after it.
            let mut reached = first.previous();
            let mut reader = PageReader::new(
                self.bucket,
                self.history,
                (reached, first.previous_term),
                rest.chain(reached),
            );
            loop {
                match conclusive(reader.next().await)? {
                    Ok(Some(page)) => {
                        (reached, self.verified.entries) =
                            (page.name.last, self.verified.entries + page.records.len() as u64);
                        page.records
                            .iter()
                            .filter(|record| record.index > oldest)
                            .for_each(|record| self.follow_uploads(record));
                    }
                    Err(Error::Conflict(reason)) => break self.verified.problems.push(reason),
                    Ok(None) | Err(_) => break,
                }
            }
            failures.extend(reader.failures);
            rest.pages.retain(|page| page.previous() > reached);
        }
        self.verified.intact.pages.retain(|page| !failures.contains_key(page));
        // Retention may have deleted pages since they were listed.
        let retained = self
            .bucket
            .snapshots(self.history)
            .await?
            .first()
            .map(|snapshot| snapshot.index);
        failures.retain(|page, _| Some(page.last) >= retained);
        self.verified.problems.extend(failures.into_values());
        Ok(())
    }

    fn follow_uploads(&mut self, record: &Record) {
        let Some(Body::StepTiering(step)) = entries::control_body(record) else {
            return;
        };
        match step {
            Step::Begin { segment } => self.uploads.extend([(
                record.index,
                Arc::new(Segment {
                    upload: record.index,
                    ..segment
                }),
            )]),
            Step::Commit { upload, .. } => {
                self.stored.entry(upload).or_insert(record.index);
            }
            Step::Retire | Step::Forget { .. } => {}
        }
    }

    /// Returns the upload and the problem of each unreadable object.
    async fn offloaded(&mut self, tier: Option<&Arc<dyn ObjectStore>>) -> Result<Vec<(Index, String)>, tiering::Error> {
        let (environment, cluster) = (self.bucket.environment(), self.history.cluster);
        let tier = tier.map(|store| tiering::bucket::Bucket::new(environment, store, cluster));
        let copies = tiering::bucket::Bucket::of_copies(environment, self.bucket.store(), cluster);
        let (listed, mut reads) = (copies.list().await?, Vec::new());
        for block in self
            .stored
            .keys()
            .filter_map(|upload| self.uploads.get(upload))
            .flat_map(BlockRef::all)
        {
            let copy = listed.contains_key(&copies.key(&block)).then_some(&copies);
            self.verified.unchecked += u64::from(tier.is_none() && copy.is_none());
            reads.extend(tier.iter().chain(copy).map(|bucket| (bucket, block.clone())));
        }
        let mut unreadable = Vec::new();
        for batch in reads.chunks(CONCURRENT_BLOCKS) {
            let problems = try_join_all(batch.iter().map(|(bucket, block)| problem_of(bucket, block))).await?;
            for ((_, block), problem) in batch.iter().zip(problems) {
                self.verified.offloaded += u64::from(problem.is_none());
                unreadable.extend(problem.map(|problem| (block.segment().upload, problem)));
            }
        }
        Ok(unreadable)
    }
}

async fn problem_of(bucket: &tiering::bucket::Bucket, block: &BlockRef) -> Result<Option<String>, tiering::Error> {
    match bucket.get(block).await {
        Ok(_) | Err(tiering::Error::Tombstone) => Ok(None),
        Err(error) if error.is_wrong_contents() => Ok(Some(format!("{error} ({})", LostEvents::of_block(block)))),
        Err(error) => Err(error),
    }
}
