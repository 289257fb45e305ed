//! Verifies the contents of objects while they are downloaded.

use store::snapshot::{Header, Verifier};
use xxhash_rust::xxh3::Xxh3Default;

use super::names::SegmentName;
use super::{Bucket, Error, History, PageName, SnapshotName};

/// The receiver of an object's chunks. They are unverified until the download has succeeded.
pub(super) type Sink<'a> = &'a mut (dyn FnMut(&[u8]) -> Result<(), Error> + Send);

/// An object with data.
#[derive(Debug, Clone)]
pub(super) enum Object {
    Page(PageName),
    Segment(Box<SegmentName>),
    Snapshot(SnapshotName),
}

impl Object {
    pub fn key(&self, history: History) -> String {
        match self {
            Object::Page(name) => name.key(history),
            Object::Segment(name) => name.key(history),
            Object::Snapshot(name) => name.key(history),
        }
    }
}

impl Bucket {
    /// Reads and verifies an object. Returns its size.
    pub(super) async fn check(&self, history: History, object: &Object) -> Result<u64, Error> {
        let mut bytes = 0;
        let mut count = |chunk: &[u8]| {
            bytes += chunk.len() as u64;
            Ok(())
        };
        match object {
            Object::Page(name) => return self.page(history, *name).await.map(|_| name.bytes),
            Object::Segment(name) => {
                self.read_prefix(&name.key(history), u64::MAX, name.digest, &mut count)
                    .await?
            }
            Object::Snapshot(name) => drop(self.read_snapshot(history, *name, &mut count).await?),
        }
        Ok(bytes)
    }

    /// Reads at most `bytes_max` bytes of a segment or state file, and compares them with `digest`.
    pub(super) async fn read_prefix(
        &self,
        key: &str,
        mut bytes_max: u64,
        digest: u128,
        sink: Sink<'_>,
    ) -> Result<(), Error> {
        let mut hasher = Box::new(Xxh3Default::new());
        let receive = |chunk: Vec<u8>| {
            let wanted = &chunk[..bytes_max.min(chunk.len() as u64) as usize];
            bytes_max -= wanted.len() as u64;
            hasher.update(wanted);
            sink(wanted)
        };
        self.read(key, receive).await?;
        if hasher.digest128() == digest {
            Ok(())
        } else {
            Err(Error::damaged(key, "it does not match the checksum in its snapshot"))
        }
    }

    pub(super) async fn read_snapshot(
        &self,
        history: History,
        name: SnapshotName,
        sink: Sink<'_>,
    ) -> Result<Header, Error> {
        let (key, mut verifier) = (name.key(history), Verifier::default());
        let receive = |chunk: Vec<u8>| {
            verifier.update(&chunk).map_err(|error| Error::damaged(&key, error))?;
            sink(&chunk)
        };
        self.read(&key, receive).await?;
        let header = verifier.finish().map_err(|error| Error::damaged(&key, error))?;
        if (header.cluster, header.index, header.term) != (history.cluster, name.index, name.term) {
            return Err(Error::damaged(&key, "its header does not match its name"));
        }
        Ok(header)
    }

    /// Reads only the start of a snapshot.
    pub(super) async fn header(&self, history: History, name: SnapshotName) -> Result<Header, Error> {
        let (key, mut verifier) = (name.key(history), Verifier::default());
        let unreadable = || Error::damaged(&key, "it has no intact header");
        // An error is the only way to end the download early.
        let receive = |chunk: Vec<u8>| {
            (verifier.update(&chunk).is_ok() && verifier.header().is_none())
                .then_some(())
                .ok_or_else(unreadable)
        };
        let ended = self.read(&key, receive).await;
        verifier
            .header()
            .cloned()
            .ok_or_else(|| ended.err().unwrap_or_else(unreadable))
    }
}
