//! The background worker that preallocates segments, evicts full segments from the page cache, and deletes purged ones.
//! This keeps that work off the commit path.

use std::collections::VecDeque;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use environment::channel::mpsc;
use environment::{Disk, Environment, File, Instant, timeout};

use super::segment;
use crate::limits::{LOG_PREPARE_STEP_BYTES, LOG_PREPARE_WRITE_BYTES, LOG_REMOVAL_PAUSE_MAX, LOG_REMOVAL_SLOW};

/// The pause after a slow deletion, as a multiple of its duration.
const REMOVAL_PAUSE_FACTOR: u32 = 4;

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
    is_finishing: Arc<AtomicBool>,
}

impl Files {
    pub(super) fn start(environment: &Environment, directory: PathBuf, segment_bytes: u32) -> Files {
        // The channels are bounded in practice: at most one segment is requested in advance, and there is one removal
        // per purge.
        let (tasks, mut queue) = mpsc::unbounded_channel();
        let (finished, prepared) = mpsc::unbounded_channel();
        let is_finishing = Arc::new(AtomicBool::new(false));
        let (worker, is_abandoned) = (environment.clone(), is_finishing.clone());
        environment.spawn_essential_worker("log-files", async move {
            let mut removals = Removals::default();
            while let Some(task) = removals.run_until_task(&mut queue, &worker, &directory).await {
                match task {
                    Task::Prepare(sequence) => {
                        // This deletion does not wait for a pause, so that purged segments cannot fill the disk.
                        removals.remove_oldest(&worker, &directory);
                        let result = prepare(&*worker.disk, &directory, sequence, segment_bytes, &is_abandoned);
                        // Sending fails only if the log is shutting down.
                        let _ = finished.send(result);
                    }
                    Task::Evict(file) => file.forget_copy(),
                    Task::Remove(paths) => removals.paths.extend(paths),
                }
            }
            if !removals.paths.is_empty() {
                remove(&*worker.disk, &directory, removals.paths.make_contiguous());
            }
        });
        Files {
            tasks,
            prepared,
            is_finishing,
        }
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

    /// Stops the worker after it has deleted the purged segments. It abandons a preallocation, because the next recovery
    /// deletes the unused segment anyway.
    pub(super) async fn finish(mut self) {
        self.is_finishing.store(true, Ordering::Relaxed);
        drop(self.tasks);
        while self.prepared.recv().await.is_some() {}
    }
}

/// The purged segments that have yet to be deleted.
///
/// On a file system that is mounted with `discard`, a deletion delays the log's syncs by about a millisecond per megabyte. A
/// pause after each slow deletion lets the waiting commands complete.
#[derive(Default)]
struct Removals {
    /// Oldest first.
    paths: VecDeque<PathBuf>,
    paused_until: Option<Instant>,
}

impl Removals {
    /// Deletes segments, and returns the next task once they are deleted or during a pause.
    async fn run_until_task(
        &mut self,
        queue: &mut mpsc::UnboundedReceiver<Task>,
        environment: &Environment,
        directory: &Path,
    ) -> Option<Task> {
        while !self.paths.is_empty() {
            let now = environment.clock.now();
            if let Some(end) = self.paused_until.filter(|end| *end > now)
                && let Ok(task) = timeout(environment, end - now, queue.recv()).await
            {
                return task;
            }
            self.remove_oldest(environment, directory);
        }
        queue.recv().await
    }

    fn remove_oldest(&mut self, environment: &Environment, directory: &Path) {
        let Some(path) = self.paths.pop_front() else { return };
        let started = environment.clock.now();
        remove_segment(&*environment.disk, &path);
        let ended = environment.clock.now();
        self.paused_until = Some(ended + removal_pause(ended - started));
        if self.paths.is_empty() {
            sync_removals(&*environment.disk, directory);
        }
    }
}

fn removal_pause(took: Duration) -> Duration {
    if took < LOG_REMOVAL_SLOW {
        return Duration::ZERO;
    }
    took.saturating_mul(REMOVAL_PAUSE_FACTOR).min(LOG_REMOVAL_PAUSE_MAX)
}

fn prepare(
    disk: &dyn Disk,
    directory: &Path,
    sequence: u64,
    segment_bytes: u32,
    is_abandoned: &AtomicBool,
) -> io::Result<Prepared> {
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
        if end < bytes && is_abandoned.load(Ordering::Relaxed) {
            return Err(io::ErrorKind::Interrupted.into());
        }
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
        remove_segment(disk, path);
    }
    sync_removals(disk, directory);
}

fn remove_segment(disk: &dyn Disk, path: &Path) {
    if let Err(error) = disk.remove_file(path) {
        tracing::warn!(path = %path.display(), %error, "a purged segment of the log could not be removed");
    }
}

fn sync_removals(disk: &dyn Disk, directory: &Path) {
    if let Err(error) = disk.sync_dir(directory) {
        tracing::warn!(path = %directory.display(), %error, "the removal of purged segments could not be synced");
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::crash_disk::CrashDisk;

    #[test]
    fn only_slow_removals_are_followed_by_pause() {
        let below = LOG_REMOVAL_SLOW - Duration::from_nanos(1);
        assert_eq!(removal_pause(below), Duration::ZERO);
        assert_eq!(removal_pause(LOG_REMOVAL_SLOW), LOG_REMOVAL_SLOW * REMOVAL_PAUSE_FACTOR);
        assert_eq!(removal_pause(Duration::MAX), LOG_REMOVAL_PAUSE_MAX);
    }

    #[tokio::test]
    async fn paused_removal_does_not_delay_tasks() {
        let (disk, directory) = (CrashDisk::default(), Path::new("log"));
        let (environment, path) = (disk.environment(), segment::path(directory, 1));
        disk.create_dir_all(directory).unwrap();
        disk.create_new(&path).unwrap();
        let mut removals = Removals {
            paths: [path.clone()].into(),
            paused_until: Some(environment.clock.now() + Duration::from_secs(3600)),
        };
        let (tasks, mut queue) = mpsc::unbounded_channel();
        tasks.send(Task::Prepare(2)).ok();
        let task = removals.run_until_task(&mut queue, &environment, directory).await;
        assert!(matches!(task, Some(Task::Prepare(2))) && disk.exists(&path).unwrap());

        removals.paused_until = None;
        drop(tasks);
        let task = removals.run_until_task(&mut queue, &environment, directory).await;
        assert!(task.is_none() && !disk.exists(&path).unwrap());
    }

    #[tokio::test]
    async fn shutdown_abandons_preallocation() {
        let (disk, directory) = (CrashDisk::default(), Path::new("log"));
        let path = segment::path(directory, 1);
        disk.create_dir_all(directory).unwrap();
        let files = Files::start(
            &disk.environment(),
            directory.to_owned(),
            4 * LOG_PREPARE_STEP_BYTES as u32,
        );
        disk.hold();
        files.prepare(1);
        disk.wait_held(&path);
        let mut finished = Box::pin(files.finish());
        let first_poll = finished
            .as_mut()
            .poll(&mut std::task::Context::from_waker(std::task::Waker::noop()));
        assert!(first_poll.is_pending());
        disk.release();
        finished.await;
        assert_eq!(disk.get(&path).len(), LOG_PREPARE_STEP_BYTES);
    }
}
