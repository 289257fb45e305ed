//! Worker threads that block in a sync.
//!
//! One thread cannot suspend a task inside a blocking call. A worker therefore waits for the duration of its sync *before*
//! the step that writes and syncs. Other tasks run meanwhile and see neither the data as durable nor its callbacks. If the
//! process ends during that wait, the step runs up to the sync, which fails: the writes are in the page cache only.

use std::future::poll_fn;
use std::sync::Arc;
use std::task::{Context, Poll, Waker, ready};

use environment::BoxFuture;
use parking_lot::Mutex;

use super::disk::SyncOutcome;
use super::{FileKind, Nanos, SimDisk, World, clock};

/// Returns the kind of file that the named worker syncs in most of its steps.
pub(super) fn files_of(name: &str) -> Option<FileKind> {
    match name {
        "log-writer" | "log-files" | "disk probe" => Some(FileKind::Log),
        "vote" => Some(FileKind::Vote),
        "checkpoint" => Some(FileKind::State),
        "snapshot" => Some(FileKind::Snapshots),
        _ => None,
    }
}

/// A task whose syncs take simulated time, and make data durable only when they complete.
pub(super) struct Worker {
    world: World,
    disk: SimDisk,
    kind: FileKind,
    task: BoxFuture<'static, ()>,
    /// A timer that completes when the sync in progress does.
    sync: Option<BoxFuture<'static, ()>>,
    /// The time at which that sync began.
    began: Nanos,
}

impl Worker {
    pub fn new(world: &World, disk: &SimDisk, kind: FileKind, task: BoxFuture<'static, ()>) -> Arc<Mutex<Worker>> {
        Arc::new(Mutex::new(Worker {
            world: world.clone(),
            disk: disk.clone(),
            kind,
            task,
            sync: None,
            began: 0,
        }))
    }

    pub async fn run(worker: Arc<Mutex<Worker>>) {
        poll_fn(|context| worker.lock().poll(context)).await;
    }

    fn poll(&mut self, context: &mut Context<'_>) -> Poll<()> {
        if self.sync.is_none() {
            self.began = self.world.now();
        }
        loop {
            let begin = || clock::sleep_until(&self.world, self.disk.sync_end(self.kind));
            ready!(self.sync.get_or_insert_with(begin).as_mut().poll(context));
            self.sync = None;
            // A stall that began during the wait also blocks this sync.
            if self.disk.stalled_until(self.kind) <= self.world.now() {
                // The node measures the duration of its syncs, so until it calls the sync, its clock is set back to the
                // time at which the wait began.
                self.world.set_behind(self.world.now().saturating_sub(self.began));
                let step = || self.task.as_mut().poll(context);
                let polled = self.disk.after_waiting(SyncOutcome::Completes, step);
                self.world.set_behind(0);
                return polled;
            }
        }
    }

    /// Performs the writes that precede the sync in progress, if there is one. The worker must not run again.
    pub fn interrupt(&mut self) {
        if self.sync.take().is_some() {
            let step = || self.task.as_mut().poll(&mut Context::from_waker(Waker::noop()));
            let _ = self.disk.after_waiting(SyncOutcome::Interrupted, step);
        }
    }
}

/// Returns whether the worker thread `name` reads the disk in each step.
pub(super) fn is_reader(name: &str) -> bool {
    matches!(name, "applier" | "reader" | "query" | "log-read")
}

/// Runs a worker that takes no step while the disk's reads hang.
pub(super) async fn run_reader(world: World, disk: SimDisk, mut task: BoxFuture<'static, ()>) {
    let mut pause: Option<BoxFuture<'static, ()>> = None;
    poll_fn(|context| {
        while disk.has_fault(crate::DiskFault::ReadsHang) {
            let begin = || clock::sleep_until(&world, world.now() + crate::SECOND / 10);
            ready!(pause.get_or_insert_with(begin).as_mut().poll(context));
            pause = None;
        }
        task.as_mut().poll(context)
    })
    .await;
}

/// Runs a worker that pauses before half of its steps, like a thread that shares its processor. Entries are then applied
/// while a query is open.
pub(super) async fn run_preempted(world: World, mut rng: crate::Rng, mut task: BoxFuture<'static, ()>) {
    const PAUSE_MAX: u64 = 10 * crate::MILLISECOND;
    let mut pause: Option<BoxFuture<'static, ()>> = None;
    poll_fn(|context| {
        if pause.is_none() && rng.below(2) == 0 {
            pause = Some(clock::sleep_until(&world, world.now() + rng.below(PAUSE_MAX)));
        }
        if let Some(pause) = &mut pause {
            ready!(pause.as_mut().poll(context));
        }
        pause = None;
        task.as_mut().poll(context)
    })
    .await;
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use environment::Disk;

    use super::super::{Host, Incarnation, MILLISECOND, NodeClock, Rng, SECOND, SimNetwork, Step, Trace};
    use super::*;

    /// Starts a write and a sync of a stalled log segment, and runs until `end`.
    fn write_stalled(end: u64) -> (Incarnation, SimDisk) {
        let (world, rng) = (World::new(1, Trace::new(false)), Rng::new(1, "test"));
        let disk = SimDisk::new(&world, rng.clone());
        let (network, clock) = (SimNetwork::new(&world, rng.clone()), NodeClock::new(world.clone(), 0));
        let incarnation = Incarnation::start(&world, &network, Host(1), &disk, clock, rng);
        let files = &incarnation.environment.disk;
        files.create_dir_all(Path::new("/log")).expect("a directory");
        let file = files.create_new(Path::new("/log/1.log")).expect("a file");
        disk.stall(FileKind::Log, SECOND);
        incarnation.environment.spawn_worker("log-writer", async move {
            file.write_all_at(b"entry", 0).and_then(|()| file.sync_data()).ok();
        });
        while world.step(end) != Step::Nothing {}
        (incarnation, disk)
    }

    fn durable(disk: &SimDisk) -> Vec<u8> {
        disk.with_durable(|durable| durable.read(1, 0..100).into_owned())
    }

    #[test]
    fn sync_takes_effect_when_it_ends() {
        assert_eq!(durable(&write_stalled(999 * MILLISECOND).1), b"");
        assert_eq!(durable(&write_stalled(1001 * MILLISECOND).1), b"entry");
    }

    #[test]
    fn crash_during_sync_leaves_cached_write() {
        let (incarnation, disk) = write_stalled(500 * MILLISECOND);
        incarnation.end();
        let file = disk.for_process(Arc::default()).open(Path::new("/log/1.log"));
        assert_eq!(file.and_then(|file| file.len()).expect("the file"), 5);
        assert_eq!(durable(&disk), b"");
    }
}
