use std::path::{Path, PathBuf};

use bytes::Bytes;
use environment::{Disk, File};
use machine::log::codec;
use machine::log::codec::Codec;
use machine::{NODE_TABLE, Row, RowSums, Shape, TableId};

use super::block::{self, HEAD_BYTES, Kind};
use super::files::classify_state;
use super::{Error, FileList, Header};
use crate::format::{FILE_SNAPSHOT, Format, SNAPSHOT};
use crate::state::{View, open_frozen};

/// Reads a snapshot sequentially and verifies it.
pub struct Reader {
    file: Box<dyn File>,
    path: PathBuf,
    at: u64,
    header: Header,
    files: Option<FileList>,
}

impl Reader {
    /// Opens the file and reads its header.
    ///
    /// # Errors
    /// See [`Error`].
    pub fn open(disk: &dyn Disk, path: &Path) -> Result<Reader, Error> {
        Reader::of(disk.open(path).map_err(Error::disk(path))?, path)
    }

    /// Like [`Reader::open`], but reads from the device.
    ///
    /// # Errors
    /// See [`Error`].
    pub fn open_uncached(disk: &dyn Disk, path: &Path) -> Result<Reader, Error> {
        Reader::of(disk.open_uncached(path).map_err(Error::disk(path))?, path)
    }

    fn of(file: Box<dyn File>, path: &Path) -> Result<Reader, Error> {
        let mut prefix = [0; Format::PREFIX_BYTES];
        let read = file.read_at(&mut prefix, 0).map_err(Error::disk(path))?;
        let has_files = prefix[..read] != SNAPSHOT.prefix();
        if has_files {
            FILE_SNAPSHOT.check(&prefix[..read], path)?;
        }
        let mut at = Format::PREFIX_BYTES as u64;
        let begin = at;
        let (kind, body) = next(&*file, path, &mut at)?;
        if kind != Kind::Header {
            return Err(Error::damaged(path, begin, "it does not begin with a header"));
        }
        let header = Header::from_bytes(&body).map_err(|error| Error::damaged(path, begin, error.to_string()))?;
        let files = has_files.then(|| read_files(&*file, path, at)).transpose()?;
        Ok(Reader {
            files,
            file,
            path: path.to_owned(),
            at,
            header,
        })
    }

    /// Returns the snapshot's header.
    #[must_use]
    pub fn header(&self) -> &Header {
        &self.header
    }

    /// Returns the list of a file snapshot.
    #[must_use]
    pub fn files(&self) -> Option<&FileList> {
        self.files.as_ref()
    }

    fn rows_of_files<E: From<Error>>(
        &self,
        files: &FileList,
        mut visit: impl FnMut(TableId, Bytes, Row) -> Result<(), E>,
    ) -> Result<RowSums, E> {
        files.verify(&self.path, |_| true)?;
        let view = open_frozen(&files.directory(&self.path)).map_err(classify_state(&self.path))?;
        let (mut sums, mut visited) = (RowSums::default(), Ok(()));
        let read = view.rows(&mut |table, key, row| {
            if table != NODE_TABLE {
                sums.add(table, key, row);
                visited = visit(table, Bytes::copy_from_slice(key), row.clone());
            }
            visited.is_ok()
        });
        read.map_err(classify_state(&self.path))?;
        visited?;
        if sums.digested != self.header.digest.rows {
            return Err(Error::damaged(&self.path, 0, "its rows do not match its digest").into());
        }
        Ok(sums)
    }

    /// Calls `visit` for every row, and then verifies the rows' checksums.
    ///
    /// # Errors
    /// See [`Error`]. Also returns the first error of `visit`.
    pub fn rows<E: From<Error>>(
        mut self,
        mut visit: impl FnMut(TableId, Bytes, Row) -> Result<(), E>,
    ) -> Result<RowSums, E> {
        if let Some(files) = &self.files {
            return self.rows_of_files(files, visit);
        }
        let mut sums = RowSums::default();
        loop {
            let begin = self.at;
            let (kind, body) = next(&*self.file, &self.path, &mut self.at)?;
            match kind {
                Kind::Rows => {
                    let mut reader = codec::Reader::new(&body);
                    while reader.left() > 0 {
                        let row = read_row(&body, &mut reader);
                        let (table, key, row) =
                            row.map_err(|error| Error::damaged(&self.path, begin, error.to_string()))?;
                        sums.add(table, &key, &row);
                        visit(table, key, row)?;
                    }
                }
                Kind::End => {
                    let end = RowSums::from_bytes(&body)
                        .map_err(|error| Error::damaged(&self.path, begin, error.to_string()))?;
                    self.check_end(begin, sums, end)?;
                    return Ok(end);
                }
                Kind::Files => return Err(Error::damaged(&self.path, begin, "it has both rows and files").into()),
                Kind::Header => return Err(Error::damaged(&self.path, begin, "it has a second header").into()),
            }
        }
    }

    fn check_end(&self, begin: u64, found: RowSums, end: RowSums) -> Result<(), Error> {
        if found != end || found.digested != self.header.digest.rows {
            let detail = format!(
                "the checksum of its {} rows does not match the one recorded for {} rows",
                found.rows, end.rows
            );
            return Err(Error::damaged(&self.path, begin, detail));
        }
        if self.file.len().map_err(Error::disk(&self.path))? != self.at {
            let detail = "it has trailing bytes after its last block";
            return Err(Error::damaged(&self.path, self.at, detail));
        }
        Ok(())
    }
}

fn read_files(file: &dyn File, path: &Path, begin: u64) -> Result<FileList, Error> {
    let mut at = begin;
    let (kind, body) = next(file, path, &mut at)?;
    let is_last = kind == Kind::Files && file.len().map_err(Error::disk(path))? == at;
    let files = FileList::from_bytes(&body)
        .ok()
        .filter(|files| is_last && files.is_valid());
    files.ok_or_else(|| Error::damaged(path, begin, "it does not end with a valid list of files"))
}

fn read_row(body: &Bytes, reader: &mut codec::Reader<'_>) -> Result<(TableId, Bytes, Row), codec::Error> {
    let table = TableId::decode(reader)?;
    let shape = Shape::decode(reader)?;
    let key = reader.bytes()?;
    let key = body.slice_ref(key);
    // Copy the document, because a slice would keep the whole block in memory.
    let document = Bytes::copy_from_slice(reader.bytes()?);
    Ok((table, key, Row { shape, document }))
}

fn next(file: &dyn File, path: &Path, at: &mut u64) -> Result<(Kind, Bytes), Error> {
    let begin = *at;
    let damaged = |detail: String| Error::damaged(path, begin, detail);
    let mut head = [0; HEAD_BYTES];
    let read = file.read_at(&mut head, begin).map_err(Error::disk(path))?;
    if read < HEAD_BYTES {
        return Err(damaged("it ends before its last block".to_owned()));
    }
    let bytes = block::body_bytes(&head).map_err(|error| damaged(error.to_string()))?;
    let length = file.len().map_err(Error::disk(path))?;
    // Check the declared length against the file's size before allocating.
    if begin + (HEAD_BYTES + bytes) as u64 > length {
        return Err(damaged("it ends within a block".to_owned()));
    }
    let body = file.read_vec_at(bytes, begin + HEAD_BYTES as u64);
    let body = body.map_err(Error::disk(path))?;
    let kind = block::check(&head, &body).map_err(|error| damaged(error.to_string()))?;
    *at = begin + (HEAD_BYTES + bytes) as u64;
    Ok((kind, body.into()))
}
