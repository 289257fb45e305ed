//! Enforces the architectural boundaries in ARCHITECTURE.md: the allowed dependencies between crates and between
//! their folders, and the identifiers that are restricted to certain directories.

mod crates;
mod features;
mod folders;
mod words;

pub use features::WORKSPACE_HACK;
pub use words::is_test;

use std::path::Path;

/// Returns every violation of a boundary.
pub fn check(root: &Path) -> anyhow::Result<Vec<String>> {
    let mut problems = crates::check(root)?;
    problems.extend(features::check(root)?);
    problems.extend(folders::check(root)?);
    problems.extend(words::check(root)?);
    Ok(problems)
}
