//! Opens the bucket of a node's tiered storage.

use std::time::Duration;

use node::tiering::{BLOCK_BYTES, Options};
use objects::Access;

use super::config::Tiering;

/// Returns the node's tiering options, or `None` if it has no bucket. Does not contact the bucket.
///
/// # Errors
/// The URL, the credentials or the key file is invalid.
pub fn open(settings: &Tiering) -> Result<Option<Options>, objects::Error> {
    let Some(url) = &settings.url else {
        return Ok(None);
    };
    let access = Access {
        credentials_file: settings.credentials_file.clone(),
        instance_credentials: settings.instance_credentials,
        key_file: settings.key_file.clone(),
    };
    Ok(Some(Options {
        store: objects::open(&url.parse()?, &access)?,
        cache_bytes: settings.cache_bytes,
        block_bytes: BLOCK_BYTES,
        scrub_bytes: settings.scrub_bytes,
        deletion_delay: Duration::from_hours(settings.delete_after_hours),
    }))
}
