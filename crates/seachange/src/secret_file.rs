//! Tokens that go into a file of their own.

use std::fs::OpenOptions;
use std::io::Write;
use std::path::Path;

use crate::exit::Stopped;
use crate::{durable_file, output};

/// Where there is a file, nothing is asked for that could not be kept.
///
/// # Errors
/// There is one of that name.
pub fn check(path: Option<&Path>) -> Result<(), Stopped> {
    match path.filter(|path| path.exists()) {
        Some(path) => {
            let what = format!("{} exists already, and is not written over", path.display());
            Err(Stopped::usage(what, "Name another file, or move that one away."))
        }
        None => Ok(()),
    }
}

/// Writes a token into a new file that its owner alone can read, or else to standard output.
///
/// # Errors
/// The disk failed.
pub fn put(path: Option<&Path>, token: &str) -> anyhow::Result<()> {
    let Some(path) = path else {
        return output::line(token);
    };
    // This process writes all of its files so that nobody else can read them.
    let mut file = OpenOptions::new().write(true).create_new(true).open(path)?;
    writeln!(file, "{token}")?;
    // The cluster stores only a hash, so a lost file cannot be recovered.
    durable_file::sync(&file, path)?;
    output::progress(format!("the token is in {}", path.display()));
    Ok(())
}
