//! Application projects, and the tools that build and test them.

use std::path::Path;
use std::process::Command;

use crate::cli::exit::CliError;

/// The languages that have an SDK.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum Language {
    /// Requires a Rust toolchain with the target wasm32-unknown-unknown
    Rust,
    /// Requires Node.js 26 or later
    Typescript,
}

/// The exit code of a shell that cannot find a program.
const NOT_FOUND: i32 = 127;

impl Language {
    /// Returns the language of the project in a directory, if it is one that has an SDK.
    pub fn detect(directory: &Path) -> Option<Language> {
        // An AssemblyScript project has a package.json too.
        let package = std::fs::read_to_string(directory.join("package.json")).unwrap_or_default();
        if directory.join("Cargo.toml").is_file() {
            Some(Language::Rust)
        } else {
            package.contains("\"seachange-sdk\"").then_some(Language::Typescript)
        }
    }

    /// Like [`Language::detect`], but fails if the directory has no such project.
    pub fn of(directory: &Path) -> Result<Language, CliError> {
        Language::detect(directory).ok_or_else(|| {
            let what = format!("{} is not a Rust or TypeScript application", directory.display());
            let remedy = "Specify a directory with a Cargo.toml, or with a package.json that depends on seachange-sdk. \
                 To create one, run seachange app new.";
            CliError::failed(what, remedy)
        })
    }

    /// Returns the files and directories, besides the module, that a build writes in the project's directory.
    pub fn build_outputs(self) -> &'static [&'static str] {
        match self {
            Language::Rust => &["Cargo.lock"],
            Language::Typescript => &[
                "package-lock.json",
                "manifest.toml",
                "client-schemas.json",
                "schemas/tables",
            ],
        }
    }

    /// Builds the module. `remedy` is the advice if the build fails.
    pub fn build(self, directory: &Path, remedy: &str) -> Result<(), CliError> {
        self.install_dependencies(directory)?;
        let command = match self {
            Language::Rust => "cargo build --release --target wasm32-unknown-unknown",
            Language::Typescript => "npm run --silent build",
        };
        run(command, directory, remedy)
    }

    /// Runs the project's unit tests.
    pub fn test(self, directory: &Path) -> Result<(), CliError> {
        self.install_dependencies(directory)?;
        let command = match self {
            Language::Rust => "cargo test",
            Language::Typescript => "npm test --silent",
        };
        run(command, directory, "Fix the failures that are shown above.")
    }

    fn install_dependencies(self, directory: &Path) -> Result<(), CliError> {
        // npm writes this file last, so an interrupted installation is repeated.
        let is_installed = directory.join("node_modules/.package-lock.json").exists();
        // Other package managers do not write that file, but have their own lock files.
        let uses_npm = !["pnpm-lock.yaml", "yarn.lock", "bun.lock"]
            .map(|name| directory.join(name).exists())
            .contains(&true);
        if self == Language::Rust || is_installed || !uses_npm {
            return Ok(());
        }
        let remedy = "Check that npm can reach its registry.";
        run("npm install --no-audit --no-fund --loglevel=error", directory, remedy)
    }
}

/// Runs a shell command in a directory. Its output goes to standard error, because it is not the result of `seachange`.
pub fn run(command: &str, directory: &Path, remedy: &str) -> Result<(), CliError> {
    let mut shell = Command::new("sh");
    shell.args(["-c", command]).current_dir(directory);
    // The TypeScript build and test host run `app instrument`.
    shell.envs(std::env::current_exe().map(|binary| ("SEACHANGE_METER", binary)));
    let status = shell.stdout(std::io::stderr()).status();
    let status = status.map_err(|error| CliError::failed(format!("cannot run {command:?}: {error}"), ""))?;
    if status.success() {
        return Ok(());
    }
    let remedy = if status.code() == Some(NOT_FOUND) {
        "Install the missing program, which is named above."
    } else {
        remedy
    };
    Err(CliError::failed(format!("{command:?} failed: {status}"), remedy))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn language_follows_from_the_project_files() {
        for (name, text, language) in [
            ("Cargo.toml", "", Some(Language::Rust)),
            (
                "package.json",
                r#"{"dependencies":{"seachange-sdk":"file:sdk"}}"#,
                Some(Language::Typescript),
            ),
            ("package.json", r#"{"dependencies":{"assemblyscript":"*"}}"#, None),
        ] {
            let directory = tempfile::tempdir().unwrap();
            std::fs::write(directory.path().join(name), text).unwrap();
            assert_eq!(Language::of(directory.path()).ok(), language, "{text}");
        }
    }
}
