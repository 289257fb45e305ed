//! Tests of the creation, expiry and replacement of certificates and tokens.

mod jwt;
mod still;
mod subject;
mod tls;
