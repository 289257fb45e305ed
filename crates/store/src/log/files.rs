//! The background worker that preallocates segments, evicts full segments from the page cache, and deletes purged ones.
//! This keeps that work off the commit path.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use environment::channel::mpsc;
use environment::{Disk, Environment, File};

use super::segment;
use crate::limits::{LOG_PREPARE_STEP_BYTES, LOG_PREPARE_WRITE_BYTES};

/// A zero-filled file for the next segment.
pub(super) struct Prepared {
    pub sequence: u64,
    pub path: PathBuf,
    pub file: Arc<dyn File>,
}

enum Task {
    Prepare(u64),
    Evict(Arc<dyn File>),
    Remove(Vec<PathBuf>),
}

/// A handle to the worker. Dropping it stops the worker.
pub(super) struct Files {
    tasks: mpsc::UnboundedSender<Task>,
    prepared: mpsc::UnboundedReceiver<io::Result<Prepared>>,
}

impl Files {
    pub(super) fn start(environment: &Environment, directory: PathBuf, segment_bytes: u32) -> Files {
        // The channels are bounded in practice: at most one segment is requested in advance, and there is one removal
        // per purge.
        let (tasks, mut queue) = mpsc::unbounded_channel();
        let (finished, prepared) = mpsc::unbounded_channel();
        let disk = environment.disk.clone();
        environment.spawn_worker("log-files", async move {
            while let Some(task) = queue.recv().await {
                match task {
                    Task::Prepare(sequence) => {
                        let result = prepare(&*disk, &directory, sequence, segment_bytes);
                        // Sending fails only if the log is shutting down.
                        let _ = finished.send(result);
                    }
                    Task::Evict(file) => file.forget_copy(),
                    Task::Remove(paths) => remove(&*disk, &directory, &paths),
                }
            }
        });
        Files { tasks, prepared }
    }

    /// Requests the preallocation of the segment `sequence`.
    pub(super) fn prepare(&self, sequence: u64) {
        // If the worker has exited, the next call to `prepared` reports that.
        let _ = self.tasks.send(Task::Prepare(sequence));
    }

    /// Evicts a full segment from the page cache. The log caches the newest records itself, and the next segment can
    /// reuse the freed pages. Touching new memory is expensive on a virtual machine.
    pub(super) fn evict(&self, file: Arc<dyn File>) {
        // Eviction is only a hint, so it does not matter if the worker has exited.
        let _ = self.tasks.send(Task::Evict(file));
    }

    /// Deletes files in the background.
    pub(super) fn remove(&self, paths: Vec<PathBuf>) {
        if !paths.is_empty() {
            // If the worker has exited, the files are deleted when the log is next opened.
            let _ = self.tasks.send(Task::Remove(paths));
        }
    }

    /// Waits for the oldest requested segment.
    pub(super) async fn prepared(&mut self) -> io::Result<Prepared> {
        match self.prepared.recv().await {
            Some(result) => result,
            None => Err(io::Error::other("the worker that preallocates segments has exited")),
        }
    }

    /// Stops the worker after it has finished its queued tasks.
    pub(super) async fn finish(mut self) {
        drop(self.tasks);
        while self.prepared.recv().await.is_some() {}
    }
}

fn prepare(disk: &dyn Disk, directory: &Path, sequence: u64, segment_bytes: u32) -> io::Result<Prepared> {
    let path = segment::path(directory, sequence);
    let file = disk.create_new(&path)?;
    let bytes = segment_bytes as usize;
    let zeros = vec![0; LOG_PREPARE_WRITE_BYTES];
    for start in (0..bytes).step_by(LOG_PREPARE_STEP_BYTES) {
        let end = bytes.min(start + LOG_PREPARE_STEP_BYTES);
        for at in (start..end).step_by(zeros.len()) {
            file.write_all_at(&zeros[..zeros.len().min(end - at)], at as u64)?;
        }
        // Sync in steps, because one large sync would delay concurrent commits.
        file.sync_data()?;
    }
    disk.sync_dir(directory)?;
    Ok(Prepared {
        sequence,
        path,
        file: Arc::from(file),
    })
}

/// Deletes segments, oldest first. Failures are only logged, because leftover files are deleted when the log is next
/// opened.
pub(super) fn remove(disk: &dyn Disk, directory: &Path, paths: &[PathBuf]) {
    for path in paths {
        if let Err(error) = disk.remove_file(path) {
            tracing::warn!(path = %path.display(), %error, "a purged segment of the log could not be removed");
        }
    }
    if let Err(error) = disk.sync_dir(directory) {
        tracing::warn!(path = %directory.display(), %error, "the removal of purged segments could not be synced");
    }
}
