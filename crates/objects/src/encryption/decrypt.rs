//! Streaming decryption. Plaintext is returned only after it is authenticated.

use std::io::{self, BufRead, Cursor, ErrorKind, Read};
use std::sync::Arc;
use std::sync::mpsc::{self, Receiver, Sender, TryRecvError};

use age::stream::StreamReader;
use age::{DecryptError, Decryptor};
use environment::objects::{Download, ObjectError, Operation};

use super::{HEADER_BYTES_MAX, KeyFile};
use crate::error::interrupted;
use crate::runtime::blocking;

/// The start of every age file, whatever its version.
const MAGIC: &[u8] = b"age-encryption.org/";
/// The amount of ciphertext that is collected for each call to a blocking thread.
const BATCH_BYTES: usize = 512 << 10;

/// Reads the start of an object, and returns a download of its plaintext.
pub(super) async fn open(
    mut download: Box<dyn Download>,
    key_file: Option<Arc<KeyFile>>,
) -> Result<Box<dyn Download>, ObjectError> {
    let mut start = read_at_least(&mut *download, HEADER_BYTES_MAX).await?;
    if !start.starts_with(MAGIC) {
        let start = (!start.is_empty()).then_some(start);
        return Ok(Box::new(Unencrypted { start, download }));
    }
    let key_file = key_file.ok_or(ObjectError::NoMatchingKey)?;
    // The header's parser sees no more than the limit, because its running time is quadratic.
    let rest = start.split_off(start.len().min(HEADER_BYTES_MAX));
    let (sender, chunks) = mpsc::channel();
    let input = Input {
        current: Cursor::new(start),
        chunks,
    };
    let reader = blocking(move || {
        let keys = key_file.read()?;
        let reader = Decryptor::new_buffered(input).and_then(|decryptor| decryptor.decrypt(keys.identities()));
        reader.map_err(|error| match error {
            DecryptError::NoMatchingKeys => ObjectError::NoMatchingKey,
            _ => ObjectError::Damaged("its age header is truncated or altered".to_owned()),
        })
    })
    .await?;
    sender.send(rest).map_err(|_| interrupted())?;
    Ok(Box::new(Decrypted {
        download,
        sender: Some(sender),
        reader: Some(reader),
    }))
}

/// Returns whether the first identity in the key file decrypts an object. Without a key file, returns whether the object
/// is unencrypted.
pub(super) async fn has_current_key(
    mut download: Box<dyn Download>,
    key_file: Option<Arc<KeyFile>>,
) -> Result<bool, ObjectError> {
    let mut start = read_at_least(&mut *download, HEADER_BYTES_MAX).await?;
    start.truncate(HEADER_BYTES_MAX);
    let Some(key_file) = key_file else {
        return Ok(!start.starts_with(MAGIC));
    };
    blocking(move || {
        let keys = key_file.read()?;
        let decryptor = Decryptor::new_buffered(Cursor::new(start));
        Ok(decryptor.and_then(|it| it.decrypt(keys.identities().take(1))).is_ok())
    })
    .await
}

/// Returns fewer than `bytes` only at the end of the object.
async fn read_at_least(download: &mut dyn Download, bytes: usize) -> Result<Vec<u8>, ObjectError> {
    let mut collected = Vec::new();
    while collected.len() < bytes
        && let Some(chunk) = download.read().await?
    {
        if collected.is_empty() {
            collected = chunk;
        } else {
            collected.extend_from_slice(&chunk);
        }
    }
    Ok(collected)
}

struct Unencrypted {
    start: Option<Vec<u8>>,
    download: Box<dyn Download>,
}

impl Download for Unencrypted {
    fn read(&mut self) -> Operation<'_, Option<Vec<u8>>> {
        match self.start.take() {
            Some(start) => Box::pin(async move { Ok(Some(start)) }),
            None => self.download.read(),
        }
    }
}

struct Decrypted {
    download: Box<dyn Download>,
    /// `None` after the end of the ciphertext.
    sender: Option<Sender<Vec<u8>>>,
    /// `None` after a read that failed or was cancelled.
    reader: Option<StreamReader<Input>>,
}

impl Download for Decrypted {
    fn read(&mut self) -> Operation<'_, Option<Vec<u8>>> {
        Box::pin(async move {
            loop {
                let mut reader = self.reader.take().ok_or_else(interrupted)?;
                let batch = read_at_least(&mut *self.download, BATCH_BYTES).await?;
                let is_last = batch.len() < BATCH_BYTES;
                if let Some(sender) = self.sender.take() {
                    sender.send(batch).map_err(|_| interrupted())?;
                    self.sender = (!is_last).then_some(sender);
                }
                let (plaintext, reader) = blocking(move || Ok((decrypt_available(&mut reader)?, reader))).await?;
                self.reader = Some(reader);
                if !plaintext.is_empty() || is_last {
                    return Ok((!plaintext.is_empty()).then_some(plaintext));
                }
            }
        })
    }
}

fn decrypt_available(reader: &mut StreamReader<Input>) -> Result<Vec<u8>, ObjectError> {
    let mut plaintext = Vec::new();
    match reader.read_to_end(&mut plaintext) {
        // age keeps an incomplete chunk after this error, and continues with it in the next call.
        Err(error) if error.kind() != ErrorKind::WouldBlock => Err(ObjectError::Damaged(
            "its encrypted contents are truncated or altered".to_owned(),
        )),
        _ => Ok(plaintext),
    }
}

/// The ciphertext that has arrived. Reading beyond it fails with `WouldBlock` until the sender is dropped.
struct Input {
    current: Cursor<Vec<u8>>,
    chunks: Receiver<Vec<u8>>,
}

impl BufRead for Input {
    fn fill_buf(&mut self) -> io::Result<&[u8]> {
        while self.current.fill_buf()?.is_empty() {
            match self.chunks.try_recv() {
                Ok(chunk) => self.current = Cursor::new(chunk),
                Err(TryRecvError::Empty) => return Err(ErrorKind::WouldBlock.into()),
                Err(TryRecvError::Disconnected) => break,
            }
        }
        self.current.fill_buf()
    }

    fn consume(&mut self, bytes: usize) {
        self.current.consume(bytes);
    }
}

impl Read for Input {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.fill_buf()?;
        self.current.read(buffer)
    }
}
