use std::path::Path;

use environment::{Disk, File};
use machine::log::codec::{Codec, put_bytes, put_varint};
use machine::{NODE_TABLE, Row, RowSums, TableId};

use super::block::{self, Kind};
use super::{Error, Header};
use crate::format::SNAPSHOT;
use crate::limits::{BACKGROUND_SYNC_BYTES, SNAPSHOT_BLOCK_BYTES};
use crate::state::View;

/// Writes a snapshot of `view` to a new file, omitting node-local rows. On return, the file's contents are durable, but
/// its directory entry is not. Blocks.
///
/// # Errors
/// See [`Error`]. Returns [`Error::Rows`] if the rows do not match the header's digest.
pub fn write(disk: &dyn Disk, path: &Path, header: &Header, view: &dyn View) -> Result<RowSums, Error> {
    write_within(disk, path, header, view, u64::MAX)
}

/// Like [`write()`], but writes at most `bytes_max` bytes.
///
/// # Errors
/// Returns an I/O error of the kind `StorageFull` if the snapshot is larger.
pub fn write_within(
    disk: &dyn Disk,
    path: &Path,
    header: &Header,
    view: &dyn View,
    bytes_max: u64,
) -> Result<RowSums, Error> {
    let file = disk.create_new(path).map_err(Error::disk(path))?;
    let mut out = Out {
        file: &*file,
        path,
        at: 0,
        synced: 0,
        bytes_max,
        bytes: SNAPSHOT.prefix().to_vec(),
    };
    block::put(Kind::Header, &header.to_bytes(), &mut out.bytes);
    let mut sums = RowSums::default();
    let mut body = Vec::new();
    let mut failed = None;
    view.rows(&mut |table, key, row| {
        if table == NODE_TABLE {
            return true;
        }
        sums.add(table, key, row);
        put_row(table, key, row, &mut body);
        if body.len() >= SNAPSHOT_BLOCK_BYTES {
            failed = out.rows(&mut body).err();
        }
        failed.is_none()
    })?;
    if let Some(error) = failed {
        return Err(error);
    }
    out.rows(&mut body)?;
    if sums.digested != header.digest.rows {
        return Err(Error::Rows {
            index: header.index,
            detail: format!(
                "their checksum is {:032x}, but the digest has {:032x}",
                sums.digested, header.digest.rows
            ),
        });
    }
    block::put(Kind::End, &sums.to_bytes(), &mut out.bytes);
    out.flush()?;
    file.sync_data().map_err(Error::disk(path))?;
    file.forget_copy();
    Ok(sums)
}

pub(super) fn put_row(table: TableId, key: &[u8], row: &Row, out: &mut Vec<u8>) {
    put_varint(u64::from(table.0), out);
    put_varint(u64::from(row.shape.0), out);
    put_bytes(key, out);
    put_bytes(&row.document, out);
}

struct Out<'a> {
    file: &'a dyn File,
    path: &'a Path,
    at: u64,
    synced: u64,
    bytes_max: u64,
    bytes: Vec<u8>,
}

impl Out<'_> {
    fn rows(&mut self, body: &mut Vec<u8>) -> Result<(), Error> {
        if !body.is_empty() {
            block::put(Kind::Rows, body, &mut self.bytes);
            body.clear();
        }
        self.flush()
    }

    fn flush(&mut self) -> Result<(), Error> {
        if self.at + self.bytes.len() as u64 > self.bytes_max {
            let reason = format!(
                "it needs more than the {} bytes of disk space that are not reserved",
                self.bytes_max
            );
            return Err(Error::disk(self.path)(std::io::Error::new(
                std::io::ErrorKind::StorageFull,
                reason,
            )));
        }
        self.file
            .write_all_at(&self.bytes, self.at)
            .map_err(Error::disk(self.path))?;
        self.at += self.bytes.len() as u64;
        self.bytes.clear();
        if self.at - self.synced >= BACKGROUND_SYNC_BYTES {
            self.file.sync_data().map_err(Error::disk(self.path))?;
            // Evict the data from the page cache, because it is read again only if another node needs the snapshot.
            self.file.forget_copy();
            self.synced = self.at;
        }
        Ok(())
    }
}
