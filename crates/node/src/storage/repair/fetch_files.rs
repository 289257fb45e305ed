//! Downloads the files of a file snapshot. They are stored under their hashes, so that a later attempt can use them, even for another
//! snapshot.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use environment::Disk;
use environment::channel::oneshot;
use machine::log::codec::Codec;
use store::snapshot::{FileList, Header, Reader};
use store::state::files::{Origin, StateFile};
use tracing::info;

use super::bundle::{Bundle, INCOMING};
use super::error::RepairError;
use super::fetch::Source;
use crate::peer::frames::Kind;
use crate::storage::error::StorageError;
use crate::storage::snapshots::FileRequest;

/// The subdirectory of the incoming directory that survives a failed attempt.
pub(super) const PARTS: &str = "parts";

/// A downloaded file, which another thread syncs and verifies while the next one is downloaded.
struct Received<'f> {
    request: FileRequest,
    file: &'f StateFile,
    path: PathBuf,
    /// The number of bytes from an earlier attempt.
    present: u64,
    checked: oneshot::Receiver<io::Result<()>>,
}

impl Source {
    /// Creates the snapshot of the incoming bundle from `list`.
    pub(super) async fn state_files(
        &mut self,
        data: &Path,
        header: &Header,
        list: &FileList,
    ) -> Result<(), RepairError> {
        let (disk, parts) = (self.environment.disk.clone(), data.join(INCOMING).join(PARTS));
        let part = |file: &StateFile| parts.join(format!("{:032x}-{}", file.hash, file.bytes));
        disk.create_dir_all(&parts)?;
        let wanted: BTreeSet<PathBuf> = list.files.iter().map(part).collect();
        for entry in disk.list(&parts)?.iter().filter(|entry| !wanted.contains(&entry.path)) {
            disk.remove_file(&entry.path)?;
        }
        let (own, mut reused_bytes, mut previous) = (own_files(&*disk, data), 0, None);
        for (number, file) in (0..).zip(&list.files) {
            let path = part(file);
            if let Some(own) = own.get(&file.contents()) {
                // The snapshot may have been deleted meanwhile, and a damaged file must be downloaded instead.
                file.verify(own)
                    .and_then(|()| store::state::files::link(own, &path))
                    .ok();
            }
            let next = self
                .download(
                    FileRequest {
                        list: list.id,
                        file: number,
                        from: 0,
                    },
                    file,
                    path,
                )
                .await;
            reused_bytes += self.complete(previous.take()).await?;
            previous = Some(next?);
        }
        reused_bytes += self.complete(previous).await?;
        let sources = Vec::from_iter(list.files.iter().map(|file| (file.clone(), Origin::Link(part(file)))));
        info!(bytes = list.bytes(), reused_bytes, "received the files of a snapshot");
        FileList::create(
            &*disk,
            &Bundle::at(&data.join(INCOMING)).snapshot,
            header,
            &sources,
            false,
        )?;
        Ok(())
    }

    /// Downloads the missing part of a file, and starts its check.
    async fn download<'f>(
        &mut self,
        request: FileRequest,
        file: &'f StateFile,
        path: PathBuf,
    ) -> Result<Received<'f>, RepairError> {
        let (disk, failed) = (self.environment.disk.clone(), |error| StorageError::file(&path, error));
        let opened = disk.open(&path).or_else(|_| disk.create_new(&path)).map_err(failed)?;
        let present = opened.len().map_err(failed)?;
        let body = |from| FileRequest { from, ..request }.to_bytes();
        self.pipelined(Kind::SnapshotFileRead, body, present..file.bytes, (&*opened, &path))
            .await?;
        if present >= file.bytes {
            // An empty read keeps the other node from releasing the snapshot and the log after it.
            self.call(
                Kind::SnapshotFileRead,
                body(file.bytes),
                crate::limits::SNAPSHOT_CHUNK_TIMEOUT,
            )
            .await?;
        }
        let ((done, checked), expected, part) = (oneshot::channel(), file.clone(), path.clone());
        self.environment.spawn_worker("snapshot check", async move {
            let result = opened.sync_data().and_then(|()| expected.verify(&part));
            // After a failed sync, the file could be read but is not durable.
            done.send(result.inspect_err(|_| drop(disk.remove_file(&part)))).ok();
        });
        Ok(Received {
            request,
            file,
            path,
            present,
            checked,
        })
    }

    /// Waits for the check of a file, if there is one. Returns the number of bytes that did not have to be downloaded.
    async fn complete(&mut self, mut received: Option<Received<'_>>) -> Result<u64, RepairError> {
        while let Some(it) = received {
            received = match it.checked.await.map_err(|_| StorageError::Stopping)? {
                Ok(()) => return Ok(it.present),
                Err(error) if error.kind() != ErrorKind::InvalidData || self.environment.disk.exists(&it.path)? => {
                    return Err(StorageError::file(&it.path, error).into());
                }
                // A crash has damaged the earlier part.
                Err(_) if it.present > 0 => Some(self.download(it.request, it.file, it.path).await?),
                Err(_) => return Err(self.report_damage(&it.file.name).await),
            };
        }
        Ok(0)
    }
}

/// Returns the size of the files of `list` that this node's snapshots have.
pub(super) fn reusable_bytes(disk: &dyn Disk, data: &Path, list: &FileList) -> u64 {
    let own = own_files(disk, data);
    let is_intact = |file: &&StateFile| own.get(&file.contents()).is_some_and(|path| file.verify(path).is_ok());
    list.files.iter().filter(is_intact).map(|file| file.bytes).sum()
}

/// Returns the files of this node's snapshots. They include those of an earlier download from the same node.
fn own_files(disk: &dyn Disk, data: &Path) -> BTreeMap<(u64, u128), PathBuf> {
    let mut files = BTreeMap::new();
    for entry in disk.list(&data.join("snapshots")).unwrap_or_default() {
        if let Some(list) = Reader::open(disk, &entry.path).ok().as_ref().and_then(Reader::files) {
            files.extend(
                list.files
                    .iter()
                    .map(|file| (file.contents(), list.directory(&entry.path).join(&file.name))),
            );
        }
    }
    files
}
