//! Presents a file snapshot as a row snapshot, for readers that do not have the storage engine. It uses no disk space.

use std::path::{Path, PathBuf};

use machine::log::codec::Codec;
use machine::{NODE_TABLE, RowSums, TableId};

use super::block::{self, HEAD_BYTES, Kind};
use super::files::classify_state;
use super::writer::put_row;
use super::{Error, FileList, Header};
use crate::format::SNAPSHOT;
use crate::limits::SNAPSHOT_BLOCK_BYTES;
use crate::state::{Size, Version, View, open_frozen};

/// A row snapshot whose blocks are encoded when they are read. Its bytes depend only on the header and the rows.
pub struct RowExport {
    path: PathBuf,
    rows: Version,
    size: Size,
    digest: u128,
    /// The magic, the format number and the header.
    head: Vec<u8>,
    /// The start of each part that has been reached. A part is one block of rows, with the head or the end if it is adjacent.
    parts: Vec<Cursor>,
    /// The offset and the contents of the last part that was encoded.
    cached: (u64, Vec<u8>),
}

#[derive(Clone, Default)]
struct Cursor {
    offset: u64,
    /// The next row's table and key.
    row: (u32, Vec<u8>),
    sums: RowSums,
}

impl RowExport {
    /// Opens the file snapshot at `path`. Blocks.
    ///
    /// # Errors
    /// See [`Error`].
    pub fn open(path: &Path, header: &Header, files: &FileList) -> Result<RowExport, Error> {
        let rows = open_frozen(&files.directory(path)).map_err(classify_state(path))?;
        let mut size = rows.live().unwrap_or_default();
        if rows.live().is_none() {
            let counted = rows.rows(&mut |table, key, row| {
                size = size + Size::of(table, key, row);
                true
            });
            counted.map_err(classify_state(path))?;
        }
        let mut head = SNAPSHOT.prefix().to_vec();
        block::put(Kind::Header, &header.to_bytes(), &mut head);
        let (path, digest) = (path.to_owned(), header.digest.rows);
        Ok(RowExport {
            path,
            rows,
            size,
            digest,
            head,
            parts: vec![Cursor::default()],
            cached: (0, Vec::new()),
        })
    }

    /// Returns an upper bound of the number of blocks of rows. Empty blocks fill the difference, so that the size is known in advance.
    fn blocks(&self) -> u64 {
        self.size.bytes / SNAPSHOT_BLOCK_BYTES as u64 + 1
    }

    /// Returns the size of the row snapshot.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        let end = RowSums {
            rows: self.size.rows,
            ..RowSums::default()
        };
        self.size
            .bytes
            .saturating_add((self.head.len() + end.to_bytes().len()) as u64 + (self.blocks() + 1) * HEAD_BYTES as u64)
    }

    /// Reads `bytes` bytes from `offset`, or fewer at the end. Blocks.
    ///
    /// # Errors
    /// See [`Error`]. The last part cannot be read unless the rows match the digest.
    pub fn read(&mut self, mut offset: u64, bytes: usize) -> Result<Vec<u8>, Error> {
        let mut chunk = Vec::new();
        while chunk.len() < bytes && offset < self.bytes() {
            let (start, part) = &self.cached;
            match offset
                .checked_sub(*start)
                .and_then(|skipped| part.get(skipped as usize..))
            {
                Some(rest) if !rest.is_empty() => {
                    let taken = rest.len().min(bytes - chunk.len());
                    chunk.extend_from_slice(&rest[..taken]);
                    offset += taken as u64;
                }
                Some(_) | None => self.encode(self.parts.partition_point(|part| part.offset <= offset) - 1)?,
            }
        }
        Ok(chunk)
    }

    fn encode(&mut self, number: usize) -> Result<(), Error> {
        let Cursor {
            offset,
            row: first,
            mut sums,
        } = self.parts[number].clone();
        let (mut body, mut next) = (Vec::new(), None);
        let visited = self.rows.rows_from(TableId(first.0), &first.1, &mut |table, key, row| {
            if table != NODE_TABLE && body.len() >= SNAPSHOT_BLOCK_BYTES {
                next = Some((table.0, key.to_vec()));
            } else if table != NODE_TABLE {
                sums.add(table, key, row);
                put_row(table, key, row, &mut body);
            }
            next.is_none()
        });
        visited.map_err(classify_state(&self.path))?;
        let mut part = if number == 0 { self.head.clone() } else { Vec::new() };
        block::put(Kind::Rows, &body, &mut part);
        let is_consistent = if let Some(row) = next {
            let offset = offset + part.len() as u64;
            if number + 1 == self.parts.len() {
                self.parts.push(Cursor { offset, row, sums });
            }
            offset < self.bytes()
        } else if sums.digested == self.digest && sums.rows == self.size.rows {
            (number as u64 + 1..self.blocks()).for_each(|_| block::put(Kind::Rows, &[], &mut part));
            block::put(Kind::End, &sums.to_bytes(), &mut part);
            offset + part.len() as u64 == self.bytes()
        } else {
            false
        };
        if !is_consistent {
            return Err(Error::damaged(
                &self.path,
                0,
                "its rows do not match their digest or their recorded size",
            ));
        }
        self.cached = (offset, part);
        Ok(())
    }
}
