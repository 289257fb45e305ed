//! Object storage for production: S3, Google Cloud Storage, Azure Blob Storage and directories, with optional
//! encryption.
//!
//! The crate stores bytes under keys, and knows nothing about backups. It never contacts a cloud metadata service unless
//! [`Access::instance_credentials`] is set. It uses the real disk, network and clock, so the simulator replaces it as a
//! whole. Its futures must be polled on a tokio runtime.

#![warn(missing_docs)]

mod bucket;
mod directory;
mod encryption;
mod error;
mod key;
mod location;
mod reload;
mod runtime;

use std::path::PathBuf;
use std::sync::Arc;

use environment::objects::ObjectStore;

pub use bucket::{Retry, is_denial};
pub use encryption::generate_key;
pub use error::Error;
pub use location::Location;

use bucket::Bucket;
use directory::Directory;
use encryption::{Encrypted, KeyFile};
use location::Target;

/// The sources of the secrets for a store. Both files are reread for each operation.
#[derive(Default, Debug, Clone, PartialEq, Eq)]
pub struct Access {
    /// A file of `NAME=VALUE` lines, an AWS profile file, or a Google service account's JSON key. Without it, the
    /// variables come from the environment. Directories ignore it.
    pub credentials_file: Option<PathBuf>,
    /// Whether to use the identity of the machine or pod if there are no explicit credentials.
    pub instance_credentials: bool,
    /// An age identity file. The first identity encrypts, and all of them decrypt.
    pub key_file: Option<PathBuf>,
}

/// Opens a store. Reads and validates the files in `access`, but sends no request and creates no directory.
///
/// An object that does not start with age's header is returned as it is, even if there is a key file, because it may
/// have been written before encryption was enabled. The caller must therefore start every object with its own magic
/// bytes, and check them: that detects an encrypted object whose first bytes are damaged, and keeps an unencrypted
/// object from being mistaken for an encrypted one.
///
/// If one of the files later becomes unreadable or invalid, operations fail with `Unavailable` until it is repaired.
pub fn open(location: &Location, access: &Access) -> Result<Arc<dyn ObjectStore>, Error> {
    open_with(location, access, Retry::default())
}

/// Like [`open`], with another policy for the outages of a bucket.
pub fn open_with(location: &Location, access: &Access, retry: Retry) -> Result<Arc<dyn ObjectStore>, Error> {
    let key_file = access.key_file.as_deref().map(KeyFile::open).transpose()?;
    let store: Box<dyn ObjectStore> = match &location.target {
        Target::Directory(path) => Box::new(Directory::new(path)),
        Target::Bucket(address) => Box::new(Bucket::open(address, access, retry)?),
    };
    Ok(Arc::new(Encrypted::new(store, key_file)))
}
