//! `seachange app test`: runs an application's unit tests, tests its migration, or runs it against a recording of another
//! version's results.

mod edits;
mod generate;
mod migration;
mod mistakes;
mod retention;
mod round_trip;
mod shrink;

use std::io::{Read, Write};
use std::path::{Path, PathBuf};

use environment::Environment;
use host::Registry;
use node::replay::{Recording, Trial};

use super::package::Package;
use super::project::Language;
use crate::cli::exit::CliError;
use crate::cli::output;
use crate::commands::storage::replay::{Differences, explain};

/// Flags of `app test`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
\
Examples:
  seachange app test
  seachange app test ./ledger-2 --from ./ledger-1 --rows ./export.ndjson
  seachange app test ./ledger-2 ./monday.recording

Create a recording with: seachange replay --data ./copy --from-index 100 --to-index 900 --record ./monday.recording
The exit code is 1 if there are differences.")]
pub struct TestArguments {
    /// Directory that contains the version's manifest.toml and the module that it names
    #[arg(default_value = ".")]
    pub directory: PathBuf,
    /// Recording file, created by `seachange replay --record` [default: run the unit tests, with cargo or npm]
    pub recording: Option<PathBuf>,
    /// Print at most N differences of each kind
    #[arg(long, default_value_t = 20, value_name = "N", requires = "recording")]
    pub limit: u32,
    /// Print JSON, one object per line
    #[arg(long, requires = "recording")]
    pub json: bool,
    #[command(flatten)]
    migration: migration::Flags,
}

impl TestArguments {
    /// Runs the unit tests, the migration or the recording.
    ///
    /// # Errors
    /// Fails if a test fails, if there are differences, or if the recording or the package is unusable.
    pub fn run(self, environment: &Environment) -> anyhow::Result<()> {
        if let Some(recording) = &self.recording {
            return self.compare(recording, environment);
        }
        if let Some((previous, skipped)) = self.migration.from.split_first() {
            return self.migration.run(previous, skipped, &self.directory);
        }
        Language::of(&self.directory)?.test(&self.directory)?;
        output::line("the unit tests passed")
    }

    /// Runs the recorded commands with the version, and compares the replies, the events and the final tables.
    fn compare(&self, recording: &Path, environment: &Environment) -> anyhow::Result<()> {
        let candidate = Package::read(&self.directory, false)?.into_candidate()?;
        let recording = Recording::read(&*environment.disk, recording).map_err(|error| explain(&error))?;
        let registry = Registry::new(Vec::new());
        let trial = Trial::begin(&recording, &registry, &candidate);
        let mut trial = trial.map_err(|error| explain(&error))?;
        if !self.json {
            let (first, last) = recording.versions;
            output::line(format!(
                "{} commands of {} after entry {}, recorded with versions {first} to {last}, run with version {}",
                output::grouped(recording.commands() as u64),
                recording.application,
                output::grouped(recording.start.0),
                candidate.manifest.version
            ))?;
        }
        let mut found = Differences::new(self.json, self.limit as usize);
        while let Some(tried) = trial.step().map_err(|error| explain(&error))? {
            found.entry(tried.commands, &tried.outcomes, &tried.events)?;
        }
        found.tables(&trial.tables(self.limit as usize).map_err(|error| explain(&error))?)?;
        if found.has_differences() {
            let what = format!(
                "version {} of {} does not match the recording",
                candidate.manifest.version, candidate.manifest.application
            );
            let remedy = "If the differences are intended, make a new recording once this version is active.";
            return Err(CliError::failed(what, remedy).with_code("recording_differs").into());
        }
        Ok(())
    }
}

pub(super) fn instrument() -> anyhow::Result<()> {
    let mut module = Vec::new();
    std::io::stdin()
        .take(machine::limits::MODULE_BYTES_MAX as u64 + 1)
        .read_to_end(&mut module)?;
    std::io::stdout().write_all(&host::instrument(&module)?)?;
    Ok(std::io::stdout().flush()?)
}
