//! Settings for continuous backup.

use super::setting::{self, optional, settings};
use super::{Error, file, kind};

settings! {
    /// The settings of [`Backup`] as flags.
    flags BackupFlags;
    /// Settings for continuous backup.
    config Backup;
    settings {
        /// Destination of the continuous backup: an s3://, gs://, az:// or file:// URL
        backup_url: Text.value_name("URL").if_unset("disabled") => url: Option<String> = optional;
    }
}
