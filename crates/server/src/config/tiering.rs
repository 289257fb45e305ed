//! Settings for tiered storage.

use std::path::PathBuf;

use super::setting::{self, optional, settings, value};
use super::{Error, file, kind};

settings! {
    /// The settings of [`Tiering`] as flags.
    flags TieringFlags;
    /// Settings for tiered storage.
    config Tiering;
    settings {
        /// Bucket for offloaded segments: an s3://, gs://, az:// or file:// URL; the same on every node
        tiering_url: Text.value_name("URL").if_unset("disabled") => url: Option<String> = optional;
        /// File with the bucket's credentials, as KEY=VALUE lines
        tiering_credentials_file: File.if_unset("the provider's environment variables")
            => credentials_file: Option<PathBuf> = optional;
        /// Get the bucket's credentials from the cloud's metadata service or workload identity
        tiering_instance_credentials: Switch.default_value("false") => instance_credentials: bool = value;
        /// File of age keys; the first encrypts offloaded segments, and all decrypt them
        tiering_key_file: File.if_unset("no encryption") => key_file: Option<PathBuf> = optional;
        /// Size of the in-memory cache for reads of offloaded segments; by default, at most an eighth of --memory-bytes
        tiering_cache_bytes: Size.default_value("256MiB").range(8 << 20..=1 << 40) => cache_bytes: u64 = value;
        /// Bytes of offloaded objects to reread and verify per day; with 0, they are only listed
        tiering_scrub_bytes: Size.default_value("16GiB").range(0..=1 << 50) => scrub_bytes: u64 = value;
        /// Minimum hours for which the objects of trimmed segments stay in the bucket
        tiering_delete_after_hours: Hours.default_value("24").range(1..=876_000) => delete_after_hours: u64 = value;
    }
}
