//! Opens the destination of a node's continuous backup.

use std::time::Duration;

use node::backup::Options;
use objects::{Access, Location};

use super::config::Backup;

/// The size of the log since the newest snapshot below which only time triggers another snapshot.
const SNAPSHOT_LOG_BYTES_MIN: u64 = 256 << 20;

/// Returns the node's backup options, or `None` if it has no destination. Does not contact the destination.
///
/// # Errors
/// The URL, the credentials or the key file is invalid.
pub fn open(settings: &Backup) -> Result<Option<Options>, objects::Error> {
    let Some(url) = &settings.url else {
        return Ok(None);
    };
    let location: Location = url.parse()?;
    let access = Access {
        credentials_file: settings.credentials_file.clone(),
        instance_credentials: settings.instance_credentials,
        key_file: settings.key_file.clone(),
    };
    Ok(Some(Options {
        store: objects::open(&location, &access)?,
        destination: location.to_string(),
        is_encrypted: access.key_file.is_some(),
        retention: Duration::from_hours(settings.retain_hours),
        snapshot_interval: Duration::from_hours(settings.snapshot_hours),
        snapshot_log_bytes_min: SNAPSHOT_LOG_BYTES_MIN,
    }))
}
