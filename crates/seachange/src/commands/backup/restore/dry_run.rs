//! `restore --dry-run`: restores into a temporary directory, and compares the result with the space at the real target.

use std::path::Path;

use anyhow::Context;
use client::health::format::bytes;
use environment::Environment;
use objects::Location;
use serde_json::json;
use store::state::files::disk_usage;

use super::Arguments;
use super::staging::Staging;
use crate::cli::exit::CliError;
use crate::cli::interrupt::unless_interrupted;
use crate::cli::output;
use crate::cli::scratch::Scratch;

pub(super) async fn run(arguments: &Arguments, environment: &Environment) -> anyhow::Result<()> {
    let target = std::path::absolute(&arguments.data)?;
    let existing = existing_ancestor(&target)?;
    let tier = arguments
        .tiering
        .tiering_url
        .as_ref()
        .and_then(|url| url.parse::<Location>().ok());
    if let Some(directory) = tier.as_ref().and_then(Location::path) {
        existing_ancestor(directory)?;
    }
    let free_bytes = environment
        .disk
        .free_bytes(existing)
        .with_context(|| format!("cannot examine {}", existing.display()))?;
    if Staging::require_empty(&target).is_err() {
        output::progress(format!(
            "warning: {} is not empty, so move its contents aside before the restore",
            target.display()
        ));
    }
    let scratch = Scratch::new().context("cannot create a temporary directory: set TMPDIR")?;
    let data = scratch.path().join("data");
    output::progress(format!(
        "dry run: restoring into {}; set TMPDIR if that lacks space",
        data.display()
    ));
    let mut done = unless_interrupted(arguments.restore_into(&data, environment)).await?;
    // The only voter keeps a second copy of its state. A row snapshot needs that space during the restore.
    let needed_bytes = disk_usage(&[data.join("state")]) + disk_usage(&[data]);
    let space = format!(
        "needs about {}, and {} has {} free",
        bytes(needed_bytes as f64),
        existing.display(),
        bytes(free_bytes as f64)
    );
    if needed_bytes > free_bytes {
        let error = CliError::failed(
            format!("the backup can be restored, but it {space}"),
            "Enlarge the disk, or use another one.",
        );
        return Err(error.with_code("disk_full").into());
    }
    done.extend(json!({"dry_run": true, "needed_bytes": needed_bytes, "free_bytes": free_bytes}));
    let text = format!("would restore {}\nthe restore {space}", done.summary());
    arguments.print(done, text)
}

/// Returns the directory in which `path` would be created, or `path` itself if it exists.
fn existing_ancestor(path: &Path) -> anyhow::Result<&Path> {
    let existing = path.ancestors().find(|path| path.exists()).unwrap_or(Path::new("/"));
    anyhow::ensure!(existing.is_dir(), "{} is not a directory", existing.display());
    Ok(existing)
}
