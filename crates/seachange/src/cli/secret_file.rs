//! Writes newly created tokens and keys to files.

use std::fs::OpenOptions;
use std::io::Write;
use std::path::Path;

use super::exit::CliError;
use super::{durable_file, output};

/// Checks that the output file does not exist yet. Call this before creating a token, so that no token is created that
/// cannot be saved.
///
/// # Errors
/// The file already exists.
pub fn check(path: Option<&Path>) -> Result<(), CliError> {
    match path.filter(|path| path.exists()) {
        Some(path) => {
            let what = format!("{} already exists, and will not be overwritten", path.display());
            Err(CliError::usage(what, "Specify another file, or move the existing one."))
        }
        None => Ok(()),
    }
}

/// Writes a token to a new file that only its owner can read, or to standard output if `path` is `None`.
///
/// # Errors
/// The file cannot be created or written.
pub fn put(path: Option<&Path>, token: &str) -> anyhow::Result<()> {
    let Some(path) = path else {
        return output::line(token);
    };
    write(path, token)?;
    output::progress(format!("wrote the token to {}", path.display()));
    Ok(())
}

/// Writes a secret to a new file that only its owner can read.
///
/// # Errors
/// The file cannot be created or written.
pub fn write(path: &Path, secret: &str) -> anyhow::Result<()> {
    // No mode is set here, because this process creates all of its files as readable only by the owner.
    let mut file = OpenOptions::new().write(true).create_new(true).open(path)?;
    writeln!(file, "{secret}")?;
    // No other copy of the secret exists, so a lost file cannot be recovered.
    Ok(durable_file::sync(&file, path)?)
}
