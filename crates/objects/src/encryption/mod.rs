//! Encryption of objects in the age format, as a layer over another store.

mod decrypt;
mod encrypt;
mod keys;

use std::sync::Arc;

use environment::objects::{Download, ObjectStore, Operation, Upload};

pub(crate) use keys::KeyFile;
pub use keys::generate_key;

use crate::runtime::blocking;
use encrypt::{EncryptedUpload, Encryptor};

/// The size within which an object's age header must end.
const HEADER_BYTES_MAX: usize = 64 << 10;

/// Encrypts new objects if there is a key file. Without one, it still recognizes encrypted objects.
pub(crate) struct Encrypted {
    store: Box<dyn ObjectStore>,
    key_file: Option<Arc<KeyFile>>,
}

impl Encrypted {
    pub fn new(store: Box<dyn ObjectStore>, key_file: Option<KeyFile>) -> Encrypted {
        Encrypted {
            store,
            key_file: key_file.map(Arc::new),
        }
    }
}

impl ObjectStore for Encrypted {
    fn put<'a>(&'a self, key: &'a str, bytes: Vec<u8>) -> Operation<'a, ()> {
        let Some(key_file) = self.key_file.clone() else {
            return self.store.put(key, bytes);
        };
        Box::pin(async move {
            let ciphertext = blocking(move || Encryptor::new(&key_file)?.finish(&bytes)).await?;
            self.store.put(key, ciphertext).await
        })
    }

    fn upload<'a>(&'a self, key: &'a str, size_hint: u64) -> Operation<'a, Box<dyn Upload>> {
        let Some(key_file) = self.key_file.clone() else {
            return self.store.upload(key, size_hint);
        };
        Box::pin(async move {
            let encryptor = blocking(move || Encryptor::new(&key_file)).await?;
            let upload = self.store.upload(key, size_hint).await?;
            Ok(Box::new(EncryptedUpload::new(encryptor, upload)) as Box<dyn Upload>)
        })
    }

    fn download<'a>(&'a self, key: &'a str) -> Operation<'a, Box<dyn Download>> {
        Box::pin(async move { decrypt::open(self.store.download(key).await?, self.key_file.clone()).await })
    }

    fn has_current_key<'a>(&'a self, key: &'a str) -> Operation<'a, bool> {
        Box::pin(async move { decrypt::has_current_key(self.store.download(key).await?, self.key_file.clone()).await })
    }

    fn list<'a>(&'a self, directory: &'a str, after: Option<&'a str>) -> Operation<'a, Vec<String>> {
        self.store.list(directory, after)
    }

    fn sizes<'a>(&'a self, directory: &'a str) -> Operation<'a, Vec<(String, u64)>> {
        self.store.sizes(directory)
    }

    fn directories<'a>(&'a self, directory: &'a str) -> Operation<'a, Vec<String>> {
        self.store.directories(directory)
    }

    fn delete<'a>(&'a self, key: &'a str) -> Operation<'a, ()> {
        self.store.delete(key)
    }
}
