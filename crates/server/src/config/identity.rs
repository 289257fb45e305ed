//! Settings for additional certificates and identity providers.

use std::path::PathBuf;

use super::setting::{self, Resolved, optional, settings};
use super::{Error, file, kind};

settings! {
    /// The settings of [`Identity`] as flags.
    flags IdentityFlags;
    /// Additional certificates and identity providers.
    config Identity;
    settings {
        /// Server certificate that the node presents to clients on the HTTP and Kafka ports
        client_facing_certificate: File.if_unset("the node's certificate")
            => client_facing_certificate: Option<PathBuf> = optional;
        /// Private key of the client-facing certificate
        client_facing_certificate_key: File.if_unset("the certificate's path with the extension .key")
            => client_facing_key: Option<PathBuf> = optional;
        /// CA certificates used to verify an https URL in --jwt-keys
        jwt_keys_ca: File.if_unset("the system's CAs") => jwt_keys_ca: Option<PathBuf> = optional;
        /// Comma-separated values of the claim client_id with which a JWT without an audience (aud) is accepted
        jwt_client_id: Text.value_name("IDS") => jwt_client_ids: Vec<String> = list;
        /// CA certificates used to verify an https URL in --otlp-endpoint
        otlp_ca: File.if_unset("the system's CAs") => otlp_ca: Option<PathBuf> = optional;
    }
}

fn list(setting: &Resolved<String>) -> Result<Vec<String>, Error> {
    let items = setting.value.as_deref().unwrap_or_default().split(',').map(str::trim);
    Ok(items.filter(|item| !item.is_empty()).map(str::to_owned).collect())
}
