//! The owner secret in a node's data directory. A user who can read it can create the cluster's first administrator.

use std::io;
use std::path::{Path, PathBuf};

use environment::Environment;

/// Name of the secret's file.
const FILE: &str = "owner.secret";
/// Maximum size of the file.
const BYTES_MAX: usize = 4096;

/// Returns the SHA-256 hash of the secret in `data`. Generates a random secret if the file does not exist.
///
/// # Errors
/// The file cannot be read or written.
pub fn hash(environment: &Environment, data: &Path) -> io::Result<[u8; 32]> {
    let (disk, path) = (&environment.disk, data.join(FILE));
    let secret = if disk.exists(&path)? {
        disk.read_whole(&path, BYTES_MAX)?
    } else {
        let random = (0..4).map(|_| format!("{:016x}", environment.chance.next_u64()));
        let secret = random.collect::<String>().into_bytes();
        disk.write_whole(&path, &secret)?;
        secret
    };
    Ok(credentials::hash(secret.trim_ascii()))
}

/// Returns the path of the secret in a node's data directory.
#[must_use]
pub fn path(data: &Path) -> PathBuf {
    data.join(FILE)
}
