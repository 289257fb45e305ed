//! Streaming encryption.

use std::fmt::Display;
use std::io::{self, Write};
use std::sync::mpsc::{self, Receiver, Sender};

use age::stream::StreamWriter;
use environment::objects::{ObjectError, Operation, Upload};

use super::KeyFile;
use crate::error::interrupted;
use crate::runtime::blocking;

/// Turns chunks of plaintext into chunks of an age file. All methods block.
pub(super) struct Encryptor {
    writer: StreamWriter<Output>,
    ciphertext: Receiver<Vec<u8>>,
}

/// A channel, because age gives no access to its output until the stream ends.
struct Output(Sender<Vec<u8>>);

impl Write for Output {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.send(bytes.to_vec()).map_err(io::Error::other)?;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Encryptor {
    pub fn new(key_file: &KeyFile) -> Result<Encryptor, ObjectError> {
        let keys = key_file.read()?;
        let encryptor = age::Encryptor::with_recipients(keys.recipients()).map_err(failed)?;
        let (sender, ciphertext) = mpsc::channel();
        let writer = encryptor.wrap_output(Output(sender)).map_err(failed)?;
        Ok(Encryptor { writer, ciphertext })
    }

    /// Returns the ciphertext that is complete so far, which may be empty.
    fn update(&mut self, plaintext: &[u8]) -> Result<Vec<u8>, ObjectError> {
        self.writer.write_all(plaintext).map_err(failed)?;
        Ok(drain(&self.ciphertext))
    }

    /// Returns the rest of the ciphertext.
    pub fn finish(mut self, plaintext: &[u8]) -> Result<Vec<u8>, ObjectError> {
        self.writer.write_all(plaintext).map_err(failed)?;
        self.writer.finish().map_err(failed)?;
        Ok(drain(&self.ciphertext))
    }
}

pub(super) struct EncryptedUpload {
    /// `None` after a write that failed or was cancelled.
    encryptor: Option<Encryptor>,
    upload: Box<dyn Upload>,
}

impl EncryptedUpload {
    pub fn new(encryptor: Encryptor, upload: Box<dyn Upload>) -> EncryptedUpload {
        EncryptedUpload {
            encryptor: Some(encryptor),
            upload,
        }
    }
}

impl Upload for EncryptedUpload {
    fn write(&mut self, chunk: Vec<u8>) -> Operation<'_, ()> {
        Box::pin(async move {
            let mut encryptor = self.encryptor.take().ok_or_else(interrupted)?;
            let (ciphertext, encryptor) = blocking(move || Ok((encryptor.update(&chunk)?, encryptor))).await?;
            self.upload.write(ciphertext).await?;
            self.encryptor = Some(encryptor);
            Ok(())
        })
    }

    fn finish(self: Box<Self>) -> Operation<'static, ()> {
        let EncryptedUpload { encryptor, mut upload } = *self;
        Box::pin(async move {
            let ciphertext = blocking(move || encryptor.ok_or_else(interrupted)?.finish(&[])).await?;
            upload.write(ciphertext).await?;
            upload.finish().await
        })
    }
}

fn drain(chunks: &Receiver<Vec<u8>>) -> Vec<u8> {
    chunks.try_iter().collect::<Vec<_>>().concat()
}

fn failed(error: impl Display) -> ObjectError {
    ObjectError::Unavailable(format!("cannot encrypt the object: {error}"))
}
