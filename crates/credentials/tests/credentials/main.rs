//! Tests of the creation, expiry and replacement of certificates and tokens.

mod jwt;
mod manual_clock;
mod subject;
mod tls;
