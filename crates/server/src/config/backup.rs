//! Settings for continuous backup.

use std::path::PathBuf;

use super::setting::{self, optional, settings, value};
use super::{Error, file, kind};

settings! {
    /// The settings of [`Backup`] as flags.
    flags BackupFlags;
    /// Settings for continuous backup.
    config Backup;
    settings {
        /// Destination of the continuous backup: an s3://, gs://, az:// or file:// URL
        backup_url: Text.value_name("URL").if_unset("disabled") => url: Option<String> = optional;
        /// File with the destination's credentials, as KEY=VALUE lines
        backup_credentials_file: File.if_unset("the provider's environment variables")
            => credentials_file: Option<PathBuf> = optional;
        /// Get the destination's credentials from the cloud's metadata service or workload identity
        backup_instance_credentials: Switch.default_value("false") => instance_credentials: bool = value;
        /// File of age keys; the first encrypts the backup, and all decrypt it
        backup_key_file: File.if_unset("no encryption") => key_file: Option<PathBuf> = optional;
        /// Hours for which every entry stays restorable
        backup_retain_hours: Hours.default_value("168").range(1..=876_000) => retain_hours: u64 = value;
        /// Maximum hours between two snapshots in the backup
        backup_snapshot_hours: Hours.default_value("24").range(1..=8760) => snapshot_hours: u64 = value;
        /// Bytes of the backup to reread and verify per day; with 0, it is only listed
        backup_scrub_bytes: Size.default_value("16GiB").range(0..=1 << 50) => scrub_bytes: u64 = value;
        /// Copy the objects of tiered storage to the backup's destination
        backup_copy_offloaded: Switch.default_value("false") => copies_offloaded: bool = value;
        /// Found a new cluster even if the destination holds another cluster's backup
        backup_allow_other_clusters: Switch.default_value("false") => allows_other_clusters: bool = value;
    }
}
