//! Authentication of the remote side of a connection: TLS with certificates, and the tokens that programs present
//! instead.
//!
//! This crate establishes identities only. Permissions are data in the log, and the crate does not depend on a cluster.
//! It performs I/O through an [`environment::Environment`], except for certificate and key files, which belong to the
//! machine instead of the node.

#![warn(missing_docs)]

mod certificate;
mod client_facing;
mod distinguished_name;
mod explain;
mod external_network;
mod external_url;
mod files;
mod header_file;
mod jwt;
mod jwt_keys;
#[doc(hidden)]
pub mod kafka_source;
mod make;
mod network;
mod peer_names;
mod peer_stream;
mod prefixed_stream;
mod proof;
mod recent_clients;
mod revocation;
pub mod scram;
mod server_verifier;
mod tls_reloader;
mod token;
mod token_file;
mod watched;

pub use certificate::{Certificate, EXPIRES_SOON_DAYS};
pub use external_network::external_network;
pub use external_url::ExternalUrl;
pub use files::{Error, Files, Material, authorities_in, read_text};
pub use header_file::HeaderFile;
pub use jwt::{JwtHolder, JwtOptions, JwtRules, Jwts};
pub use jwt_keys::RemoteKeys;
pub use make::{Authority, Made, days_max};
pub use network::{Plaintext, SecureNetwork};
pub use peer_names::PeerNames;
pub use prefixed_stream::{PrefixedStream, TLS_FIRST_BYTE};
pub use proof::Proof;
pub use revocation::first_certificate_as_pem;
pub use tls_reloader::{Accepted, Purpose, TlsReloader};
pub use token::{ANY_CLUSTER, TokenText, hash};
pub use token_file::TokenFile;
pub use watched::Watched;

// Aliases for the names that release 0.2.0 exported. cargo-semver-checks counts a hidden item as public API only if it
// is also deprecated.
#[doc(hidden)]
#[deprecated(note = "renamed to `PrefixedStream`")]
pub use prefixed_stream::PrefixedStream as Rewound;
#[doc(hidden)]
#[deprecated(note = "renamed to `TlsReloader`")]
pub use tls_reloader::TlsReloader as Keeper;
