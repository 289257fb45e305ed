//! Uploads the files of a file snapshot. Consecutive snapshots share no such object: each reuses those of the one before its
//! predecessor. A damaged object therefore never affects both of the two newest snapshots.

use super::Uploader;
use super::snapshot_task::Reusable;
use crate::backup::names::SegmentName;
use crate::backup::{Error, History, SnapshotName};
use crate::storage::snapshots::FileSnapshot;

impl Uploader {
    /// Returns the objects of `donor` that a successor of `previous` can reuse.
    pub(super) async fn reusable_files(
        &self,
        history: History,
        donor: Option<SnapshotName>,
        previous: &Reusable,
    ) -> Result<Reusable, Error> {
        let mut reusable = self.reusable_segments(history, donor).await?;
        reusable.retain(|key, name| name.is_state_file() && previous.get(key) != Some(name));
        Ok(reusable)
    }

    /// Uploads the list and the new files, and returns the objects of all files.
    pub(super) async fn upload_state(
        &self,
        history: History,
        name: SnapshotName,
        snapshot: &FileSnapshot,
        reusable: &Reusable,
    ) -> Result<Vec<SegmentName>, Error> {
        let list = snapshot.list.encode_snapshot(&snapshot.header);
        self.progress.lock().uploaded_bytes += list.len() as u64;
        self.bucket.put(&name.key(history), list).await?;
        let mut objects = Vec::new();
        for file in &snapshot.list.files {
            let new = SegmentName::of_state_file(file, name);
            if let Some(stored) = reusable.get(&new.contents()) {
                objects.push(stored.clone());
            } else {
                self.upload_file(&new.key(history), snapshot.path_of(file), Some(file.bytes))
                    .await?;
                objects.push(new);
            }
        }
        Ok(objects)
    }
}
