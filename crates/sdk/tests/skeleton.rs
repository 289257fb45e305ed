//! Compiles the skeleton that `seachange app new` generates, and runs its tests. It compiles unmodified because its
//! placeholders are inside strings.

#![cfg(feature = "migrations")]

#[path = "../../seachange/templates/application/src/lib.rs"]
mod skeleton;
