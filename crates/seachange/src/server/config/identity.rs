//! Settings for additional certificates and identity providers.

use std::path::PathBuf;

use super::setting::{self, optional, settings};
use super::{Error, file, kind};

settings! {
    /// The settings of [`Identity`] as flags.
    flags IdentityFlags;
    /// Additional certificates and identity providers.
    config Identity;
    settings {
        /// Certificate that the node presents to clients instead of its own
        client_facing_certificate: File => client_facing_certificate: Option<PathBuf> = optional;
    }
}
