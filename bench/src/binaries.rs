//! The Seachange binaries that one run compares: the current one, and optionally a baseline.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::Context;

use crate::processes::output;
use crate::systems::Programs;

/// The name of the current binary in reports.
pub const CURRENT: &str = "seachange";

/// The flags that select the binaries.
#[derive(Debug, clap::Args)]
pub struct BinaryFlags {
    /// Path of the Seachange binary
    #[arg(long)]
    seachange: PathBuf,
    /// Path of another optimized Seachange binary, such as a release, which is measured in the same run
    #[arg(long, value_name = "BINARY")]
    baseline: Option<PathBuf>,
    /// Additional flags of `seachange serve`, separated by spaces; they are not passed to the baseline
    #[arg(long, value_name = "FLAGS", default_value = "", allow_hyphen_values = true)]
    serve_flags: String,
}

/// A binary under test.
#[derive(Debug, Clone)]
pub struct Binary {
    /// [`CURRENT`], or a name with the baseline's version, such as `seachange-0.2.0`.
    pub name: String,
    path: PathBuf,
    serve_flags: Vec<String>,
}

impl BinaryFlags {
    /// Returns the current binary, followed by the baseline if there is one.
    pub fn binaries(&self) -> anyhow::Result<Vec<Binary>> {
        let mut binaries = vec![Binary {
            name: CURRENT.to_owned(),
            path: self.seachange.clone(),
            serve_flags: self.serve_flags.split_whitespace().map(str::to_owned).collect(),
        }];
        if let Some(path) = &self.baseline {
            binaries.push(Binary {
                name: format!("{CURRENT}-{}", version(path)?),
                path: path.clone(),
                serve_flags: Vec::new(),
            });
        }
        Ok(binaries)
    }
}

impl Binary {
    /// Returns the programs for a cluster of this binary that runs the package `application`.
    pub fn programs(&self, application: &Path) -> Programs {
        Programs {
            seachange: self.path.clone(),
            serve_flags: self.serve_flags.clone(),
            application: application.to_path_buf(),
            ..Programs::default()
        }
    }
}

/// Returns the binaries in the order of a round, counted from 1. The order alternates, so that neither binary always
/// runs while the disk is still busy with the other's writes.
pub fn in_round(binaries: &[Binary], round: usize) -> Vec<&Binary> {
    let mut ordered: Vec<_> = binaries.iter().collect();
    if round.is_multiple_of(2) {
        ordered.reverse();
    }
    ordered
}

fn version(binary: &Path) -> anyhow::Result<String> {
    let printed = output(Command::new(binary).arg("--version"))?;
    let version = printed.split_whitespace().nth(1).map(str::to_owned);
    version.with_context(|| format!("{} --version printed no version", binary.display()))
}
