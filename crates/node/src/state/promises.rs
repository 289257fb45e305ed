//! The eras that this node has promised to candidates for a promotion. It follows no leader of an earlier era.
//!
//! The file has one line per promise, with the era's number, the candidate's node id and the epoch. It outlasts a rebuild.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use environment::Disk;
use machine::standby::Era;
use machine::{NodeId, Term};
use parking_lot::Mutex;
use store::format::Error;

/// The name of the file in the data directory.
pub const PROMISES_FILE: &str = "promises";
const FILE_BYTES_MAX: usize = 1 << 20;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Promise {
    pub era: Era,
    pub candidate: NodeId,
    /// The epoch that the candidate would start.
    pub epoch: u64,
}

/// Follows the era of the last promise. Clones share it.
#[derive(Clone, Default)]
pub struct PromisedEra(Arc<AtomicU64>);

impl PromisedEra {
    fn get(&self) -> Era {
        let number = self.0.load(Ordering::SeqCst);
        Era { number }
    }

    /// Returns whether this node has promised to take no further part in `term`.
    pub fn excludes(&self, term: Term) -> bool {
        Era::of(term) < self.get()
    }
}

pub struct Promises {
    disk: Arc<dyn Disk>,
    path: PathBuf,
    /// In ascending order of their eras. Releasing the last one leaves the earlier ones binding.
    list: Mutex<Vec<Promise>>,
    /// Held while the file is written, so that readers never wait for the disk.
    writing: Mutex<()>,
    era: PromisedEra,
}

impl Promises {
    /// # Errors
    /// The file exists, but cannot be read.
    pub fn read(disk: Arc<dyn Disk>, data: &Path) -> Result<Promises, Error> {
        let path = data.join(PROMISES_FILE);
        let unreadable = |detail: String| Error::Unreadable {
            file: path.clone(),
            what: "list of promises",
            detail,
        };
        let list = match disk.read_whole(&path, FILE_BYTES_MAX) {
            Ok(bytes) => parse(&bytes).ok_or_else(|| unreadable("a line is invalid".to_owned()))?,
            Err(error) if error.kind() == ErrorKind::NotFound => Vec::new(),
            Err(error) => return Err(unreadable(error.to_string())),
        };
        Ok(Promises {
            disk,
            path,
            era: PromisedEra(Arc::new(last_era(&list).number.into())),
            list: Mutex::new(list),
            writing: Mutex::default(),
        })
    }

    /// Returns the highest promised era.
    pub fn era(&self) -> Era {
        self.era.get()
    }

    pub fn follow_era(&self) -> PromisedEra {
        self.era.clone()
    }

    pub fn last(&self) -> Option<Promise> {
        self.list.lock().last().copied()
    }

    /// Durably makes a promise. Returns false if the era, or a later one, is already promised. This call blocks.
    pub fn make(&self, promise: Promise) -> std::io::Result<bool> {
        self.update(|list| {
            let is_new = promise.era > last_era(list);
            list.extend(is_new.then_some(promise));
            is_new
        })
    }

    /// Durably withdraws a promise. This call blocks.
    pub fn release(&self, promise: Promise) -> std::io::Result<()> {
        self.update(|list| list.retain(|made| *made != promise))
    }

    fn update<T>(&self, change: impl FnOnce(&mut Vec<Promise>) -> T) -> std::io::Result<T> {
        let _writing = self.writing.lock();
        let before = self.list.lock().clone();
        let mut list = before.clone();
        let result = change(&mut list);
        if list != before {
            let line =
                |promise: &Promise| format!("{} {} {}\n", promise.era.number, promise.candidate.0, promise.epoch);
            let text: String = list.iter().map(line).collect();
            self.disk.write_whole(&self.path, text.as_bytes())?;
            self.era.0.store(last_era(&list).number, Ordering::SeqCst);
            *self.list.lock() = list;
        }
        Ok(result)
    }
}

fn last_era(list: &[Promise]) -> Era {
    list.last().map(|promise| promise.era).unwrap_or_default()
}

fn parse(bytes: &[u8]) -> Option<Vec<Promise>> {
    let promise = |line: &str| {
        let (era, rest) = line.split_once(' ')?;
        let (candidate, epoch) = rest.split_once(' ')?;
        Some(Promise {
            era: Era {
                number: era.parse().ok()?,
            },
            candidate: NodeId(candidate.parse().ok()?),
            epoch: epoch.parse().ok()?,
        })
    };
    let list: Vec<Promise> = str::from_utf8(bytes)
        .ok()?
        .lines()
        .map(promise)
        .collect::<Option<_>>()?;
    list.is_sorted_by(|one, next| one.era < next.era).then_some(list)
}

#[cfg(test)]
mod tests {
    use environment::real::RealDisk;

    use super::*;

    fn promise(number: u64, candidate: u64) -> Promise {
        Promise {
            era: Era { number },
            candidate: NodeId(candidate),
            epoch: 2,
        }
    }

    #[test]
    fn era_is_promised_once_across_restarts() {
        let directory = tempfile::tempdir().unwrap();
        let open = || Promises::read(Arc::new(RealDisk), directory.path()).unwrap();
        assert!(open().make(promise(1, 4)).unwrap());
        assert!(!open().make(promise(1, 4)).unwrap());
        assert!(!open().make(promise(1, 5)).unwrap());
        assert!(open().make(promise(2, 5)).unwrap());
        assert!(!open().make(promise(1, 4)).unwrap());
        open().release(promise(2, 5)).unwrap();
        assert_eq!(open().last(), Some(promise(1, 4)));
        assert_eq!(open().era(), Era { number: 1 });
    }

    #[test]
    fn damaged_file_is_rejected() {
        let directory = tempfile::tempdir().unwrap();
        for text in [&b"1\n"[..], b"2 4 2\n1 4 2\n", b"\xff 1 2\n"] {
            std::fs::write(directory.path().join(PROMISES_FILE), text).unwrap();
            assert!(Promises::read(Arc::new(RealDisk), directory.path()).is_err());
        }
    }
}
