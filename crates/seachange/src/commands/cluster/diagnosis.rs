//! Helpers for commands that read or format metrics.

pub use client::health::Scrape;
pub use client::health::format::bytes;
