//! `seachange app build`: builds an application's module.

use std::path::PathBuf;

use super::package::Package;
use super::project::Language;
use crate::cli::output;

/// Flags of `app build`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Example:
  seachange app build ./shop

A Rust project is built with cargo. A TypeScript project is built with its npm script `build`, after `npm install` if that
has not run yet. The build of a TypeScript project also generates manifest.toml and client-schemas.json.")]
pub struct Arguments {
    /// Directory of the project
    #[arg(default_value = ".")]
    pub directory: PathBuf,
}

impl Arguments {
    /// Builds the project, and checks its manifest.
    ///
    /// # Errors
    /// Fails if the build fails, or if its result is not a valid package.
    pub fn run(self) -> anyhow::Result<()> {
        Language::of(&self.directory)?.build(&self.directory, "Fix the errors that are shown above.")?;
        let package = Package::read(&self.directory, false)?;
        package.contract()?;
        let manifest = package.manifest;
        super::migration::check_declared(&self.directory, &manifest)?;
        output::line(format!(
            "{} version {} is built",
            manifest.application, manifest.version
        ))
    }
}
