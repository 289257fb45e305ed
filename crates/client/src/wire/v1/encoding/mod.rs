//! JSON encodings that several features share.

pub(crate) mod content;
pub(crate) mod nested;
#[cfg(feature = "openapi")]
pub(crate) mod schema;
