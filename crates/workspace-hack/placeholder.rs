//! Cargo requires every package to have a target. See `Cargo.toml` for the purpose of this package.
