//! The stream segments of an only voter's second copy. The snapshot has hard links to them, so a trim does not make it useless.

use std::io;
use std::path::{Path, PathBuf};

use machine::Index;
use store::snapshot::{Error, FileList, Header, SegmentExtent};
use store::state::files::try_link;
use store::{durable, streams};

use super::SnapshotStore;

/// The subdirectory of a snapshot's files.
pub(super) const DIRECTORY: &str = "segments";

/// The state of a snapshot's segments at the last check.
#[derive(Clone, Copy)]
pub(super) struct Survey {
    index: Index,
    /// The size of the segments that only the snapshot retains.
    trimmed_bytes: u64,
    is_complete: bool,
}

fn owned_path(directory: &Path, segment: &SegmentExtent) -> PathBuf {
    directory.join(format!("{:032x}-{}", segment.digest, segment.bytes))
}

fn segments_of(header: &Header) -> impl Iterator<Item = (&String, &SegmentExtent)> {
    let streams = header.streams.iter();
    streams.flat_map(|(stream, extent)| extent.segments.iter().map(move |segment| (stream, segment)))
}

impl SnapshotStore {
    /// Links the segments of the unfinished snapshot at `path`, if it is a second copy. Blocks.
    pub(super) fn own_segments(&self, path: &Path, list: &FileList, header: &Header) -> Result<(), Error> {
        let (disk, directory) = (&*self.0.disk, list.directory(path).join(DIRECTORY));
        if !list.is_copy || segments_of(header).next().is_none() {
            return Ok(());
        }
        let link = || {
            disk.create_dir_all(&directory)?;
            for (stream, segment) in segments_of(header) {
                match try_link(
                    &streams::segment_path(&self.0.streams, stream, segment.base),
                    &owned_path(&directory, segment),
                ) {
                    // Two streams can have equal segments.
                    Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
                    linked => drop(linked?),
                }
            }
            disk.sync_dir(&directory)?;
            durable::sync_parent(disk, &directory)
        };
        link().map_err(|source| Error::Disk {
            path: directory.clone(),
            source,
        })
    }

    /// Deletes the links of all snapshots except the one at `kept`. Blocks.
    pub fn release_segments(&self, kept: Option<Index>) -> io::Result<()> {
        let listed = self.0.files.lock().listed();
        for snapshot in listed
            .iter()
            .filter(|it| it.list.is_copy && Some(it.header.index) != kept)
        {
            match self.0.disk.remove_dir_all(&snapshot.segments_directory()) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                removed => removed?,
            }
        }
        Ok(())
    }

    /// Links the `missing` segments that the newest snapshot owns into the streams directory `to`. Returns the others. Blocks.
    pub fn restore_segments(
        &self,
        to: &Path,
        mut missing: Vec<(String, SegmentExtent)>,
    ) -> Vec<(String, SegmentExtent)> {
        let (disk, Some(newest)) = (&*self.0.disk, self.newest_files()) else {
            return missing;
        };
        let restore = |stream: &str, segment: &SegmentExtent| {
            let (owned, path) = (
                owned_path(&newest.segments_directory(), segment),
                streams::segment_path(to, stream, segment.base),
            );
            streams::holds(disk, &owned, segment).ok().filter(|holds| *holds)?;
            disk.create_dir_all(&to.join(stream)).ok()?;
            // An interrupted rebuild may have left the file.
            disk.remove_file(&path).ok();
            try_link(&owned, &path).ok()
        };
        missing.retain(|(stream, segment)| restore(stream, segment) != Some(true));
        missing
    }

    /// Checks that a rebuild would find each segment of the second copy, in the streams or among the snapshot's links. Blocks.
    pub fn survey_segments(&self) {
        let exists = |path: PathBuf| self.0.disk.exists(&path).unwrap_or(true);
        let survey = self.newest_files().filter(|newest| newest.list.is_copy).map(|newest| {
            let mut survey = Survey {
                index: newest.header.index,
                trimmed_bytes: 0,
                is_complete: true,
            };
            for (stream, segment) in segments_of(&newest.header) {
                if exists(streams::segment_path(&self.0.streams, stream, segment.base)) {
                    continue;
                }
                if exists(owned_path(&newest.segments_directory(), segment)) {
                    survey.trimmed_bytes += segment.bytes;
                } else {
                    survey.is_complete = false;
                }
            }
            survey
        });
        *self.0.segments.lock() = survey;
    }

    fn current_survey(&self) -> Option<Survey> {
        let newest = self.newest()?.index;
        self.0.segments.lock().filter(|survey| survey.index == newest)
    }

    /// Returns whether the last check has found that the second copy lacks a segment.
    pub fn lacks_segments(&self) -> bool {
        self.current_survey().is_some_and(|survey| !survey.is_complete)
    }

    pub(super) fn trimmed_bytes(&self) -> u64 {
        self.current_survey().map_or(0, |survey| survey.trimmed_bytes)
    }
}
