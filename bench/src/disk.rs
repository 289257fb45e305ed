//! Disk use, and the disk baselines: loops of one write and one fdatasync, and a plain copy.

use std::collections::BTreeMap;
use std::fs::{File, Metadata};
use std::io::{ErrorKind, Read, Seek, Write};
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use anyhow::{Context, anyhow};

/// The size of the test file. It is filled in advance, so that syncs write no metadata.
const FILE_BYTES: usize = 64 << 20;
/// The size of one write of a [`SyncProbe`].
const PROBE_BYTES: usize = 4096;
/// The pause between the syncs of a [`SyncProbe`]. Without it, the probe would be a large part of the disk's load.
const PROBE_PAUSE: Duration = Duration::from_millis(5);

/// Measures the disk by writing and syncing `in_flight` values of `bytes` bytes at a time. Returns the values per
/// second, and the median duration of one write and its sync.
pub fn limit(place: &Path, bytes: usize, in_flight: usize, length: Duration) -> anyhow::Result<(f64, Duration)> {
    let file = filled_file(place)?;
    let block = vec![b'.'; bytes * in_flight];
    let (began, mut at, mut times) = (Instant::now(), 0, Vec::new());
    while began.elapsed() < length {
        let before = Instant::now();
        file.write_all_at(&block, at as u64)?;
        file.sync_data()?;
        times.push(before.elapsed());
        at += block.len();
        if at + block.len() > FILE_BYTES {
            at = 0;
        }
    }
    let per_second = (times.len() * in_flight) as f64 / began.elapsed().as_secs_f64();
    times.sort_unstable();
    Ok((per_second, times[times.len() / 2]))
}

/// A thread that writes and syncs a separate file while another measurement runs. It stops when it is dropped.
pub struct SyncProbe {
    running: mpsc::Sender<()>,
    thread: JoinHandle<std::io::Result<SyncTimes>>,
}

impl SyncProbe {
    pub fn start(place: &Path) -> anyhow::Result<SyncProbe> {
        let file = filled_file(place)?;
        let (running, stopped) = mpsc::channel();
        let thread = std::thread::spawn(move || {
            let (started, mut at, mut longest_first) = (Instant::now(), 0, Vec::new());
            while stopped.recv_timeout(PROBE_PAUSE) == Err(RecvTimeoutError::Timeout) {
                let began = Instant::now();
                file.write_all_at(&[b'.'; PROBE_BYTES], at as u64)?;
                file.sync_data()?;
                longest_first.push(began.elapsed());
                at = (at + PROBE_BYTES) % FILE_BYTES;
            }
            let length = started.elapsed();
            longest_first.sort_unstable_by(|one, other| other.cmp(one));
            Ok(SyncTimes { longest_first, length })
        });
        Ok(SyncProbe { running, thread })
    }

    /// Stops the probe, and returns its measurements.
    pub fn finish(self) -> anyhow::Result<SyncTimes> {
        drop(self.running);
        Ok(self.thread.join().map_err(|_| anyhow!("the sync probe panicked"))??)
    }
}

/// The durations of a [`SyncProbe`]'s writes, each with its sync.
pub struct SyncTimes {
    longest_first: Vec<Duration>,
    /// The time for which the probe ran.
    length: Duration,
}

impl SyncTimes {
    pub fn longest(&self) -> Duration {
        self.longest_first.first().copied().unwrap_or_default()
    }

    /// Returns a quantile of the time that a request would wait for the sync in progress, if requests arrive at a constant rate.
    /// A quantile of the durations would be too low, because a stall delays many requests but counts as one sync.
    pub fn wait_quantile(&self, part: f64) -> Duration {
        // A sync makes requests wait longer than `wait` during its first `duration - wait`.
        let allowed = self.length.mul_f64(1.0 - part);
        let mut total = Duration::ZERO;
        let waits = (1..).zip(&self.longest_first).map(|(count, duration)| {
            total += *duration;
            total.saturating_sub(allowed) / count
        });
        waits.max().unwrap_or_default()
    }
}

/// Returns the time to copy and sync a file of `bytes` bytes under `place`. The source is in the page cache.
pub fn copy(bytes: u64, place: &Path) -> anyhow::Result<Duration> {
    let (mut from, mut to) = (tempfile::tempfile_in(place)?, tempfile::tempfile_in(place)?);
    std::io::copy(&mut std::io::repeat(b'.').take(bytes), &mut from)?;
    from.sync_all()?;
    from.rewind()?;
    let (began, mut buffer) = (Instant::now(), vec![0; 1 << 20]);
    // `std::io::copy` would let some file systems share the blocks instead of writing them.
    while let read @ 1.. = from.read(&mut buffer)? {
        to.write_all(&buffer[..read])?;
    }
    to.sync_all()?;
    Ok(began.elapsed())
}

/// Returns the space that is allocated to the files under the directories. A file with several links counts once.
pub fn bytes_under(directories: &[PathBuf]) -> anyhow::Result<u64> {
    let mut inodes = BTreeMap::new();
    for directory in directories {
        let files = files_under(directory).with_context(|| format!("cannot list {}", directory.display()))?;
        inodes.extend(
            files
                .iter()
                .map(|(_, file)| ((file.dev(), file.ino()), file.blocks() * 512)),
        );
    }
    Ok(inodes.values().sum())
}

/// Lists files recursively, and skips the entries that a server removes meanwhile.
pub fn files_under(path: &Path) -> std::io::Result<Vec<(PathBuf, Metadata)>> {
    let metadata = path.symlink_metadata()?;
    if !metadata.is_dir() {
        return Ok(vec![(path.to_owned(), metadata)]);
    }
    let mut files = Vec::new();
    for entry in std::fs::read_dir(path)? {
        match files_under(&entry?.path()) {
            Err(error) if error.kind() == ErrorKind::NotFound => {}
            found => files.extend(found?),
        }
    }
    Ok(files)
}

fn filled_file(place: &Path) -> anyhow::Result<File> {
    let mut file = tempfile::tempfile_in(place)?;
    file.write_all(&vec![0; FILE_BYTES])?;
    file.sync_all()?;
    Ok(file)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hard_links_count_once() {
        let directories = [(); 2].map(|()| tempfile::tempdir().unwrap());
        let paths = directories.each_ref().map(|directory| directory.path().to_owned());
        std::fs::write(paths[0].join("file"), [1; 8192]).unwrap();
        std::fs::hard_link(paths[0].join("file"), paths[1].join("link")).unwrap();
        assert_eq!(bytes_under(&paths[1..]).unwrap(), 8192);
        assert_eq!(bytes_under(&paths).unwrap(), 8192);
    }

    #[test]
    fn stall_counts_for_its_duration() {
        let times = SyncTimes {
            longest_first: [500, 300, 1, 1].map(Duration::from_millis).to_vec(),
            length: Duration::from_millis(1600),
        };
        let waits = [1.0, 0.9375, 0.75, 0.25].map(|part| times.wait_quantile(part).as_millis());
        assert_eq!(waits, [500, 400, 200, 0]);
    }
}
