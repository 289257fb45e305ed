//! Tests of the creation, expiry and replacement of certificates and tokens.

mod client_facing;
mod jwt;
mod manual_clock;
mod node_names;
mod subject;
mod tls;
mod token_file;
