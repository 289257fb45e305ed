//! `seachange app new`: creates a new application project.

use std::path::{Path, PathBuf};

use anyhow::Context;
use machine::manifest::is_name;

use super::project::Language;
use super::{sdk_sources, typescript_sdk};
use crate::cli::exit::CliError;
use crate::cli::output;

/// Flags of `app new`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  seachange app new counters
  seachange app new shop --lang typescript")]
pub struct Arguments {
    /// Name of the application, and of the directory that is created
    pub name: String,
    /// Language of the application
    #[arg(long, value_enum, default_value_t = Language::Rust)]
    pub lang: Language,
    /// Parent directory of the new project
    #[arg(long, alias = "within", default_value = ".", value_name = "DIRECTORY")]
    pub parent: PathBuf,
    /// Directory of the SDK's sources [default: a copy of the bundled sources, written into the project]
    #[arg(long, value_name = "DIRECTORY")]
    pub sdk: Option<PathBuf>,
}

/// A Rust project's files. Templates that tools would interpret in this repository are stored under other names.
const RUST_FILES: [(&str, &str); 6] = [
    (
        "Cargo.toml",
        include_str!("../../../templates/application/Cargo.toml.template"),
    ),
    (
        ".gitignore",
        include_str!("../../../templates/application/gitignore.template"),
    ),
    (
        "manifest.toml",
        include_str!("../../../templates/application/manifest.toml"),
    ),
    ("README.md", include_str!("../../../templates/application/README.md")),
    ("src/lib.rs", include_str!("../../../templates/application/src/lib.rs")),
    (
        "src/migrations/mod.rs",
        include_str!("../../../templates/application/src/migrations/mod.rs"),
    ),
];

/// A TypeScript project's files. Its build generates the manifest.
const TYPESCRIPT_FILES: [(&str, &str); 7] = [
    (
        "package.json",
        include_str!("../../../templates/typescript/package.json.template"),
    ),
    (
        "tsconfig.json",
        include_str!("../../../templates/typescript/tsconfig.json.template"),
    ),
    (
        ".gitignore",
        include_str!("../../../templates/typescript/gitignore.template"),
    ),
    ("README.md", include_str!("../../../templates/typescript/README.md")),
    ("src/app.ts", include_str!("../../../templates/typescript/src/app.ts")),
    (
        "src/app.test.ts",
        include_str!("../../../templates/typescript/src/app.test.ts"),
    ),
    (
        "src/migrations/index.ts",
        include_str!("../../../templates/typescript/src/migrations/index.ts"),
    ),
];

/// The project subdirectory to which the SDK's sources are written.
const SDK_DIRECTORY: &str = "sdk";

impl Arguments {
    /// Creates the project.
    ///
    /// # Errors
    /// Fails if the name is invalid or the directory already exists.
    pub fn run(self) -> anyhow::Result<()> {
        if !is_name(&self.name) {
            let what = format!("an application cannot be named {:?}", self.name);
            return Err(CliError::usage(what, "Use 1 to 64 of a-z 0-9 - _, starting with a letter.").into());
        }
        let directory = self.parent.join(&self.name);
        if directory.exists() {
            let what = format!("{} already exists", directory.display());
            return Err(
                CliError::failed(what, "Choose another name, or another parent directory with --parent.").into(),
            );
        }
        let sdk = match &self.sdk {
            Some(sdk) => sdk.canonicalize().map_err(|error| {
                let what = format!("cannot find the SDK in {}: {error}", sdk.display());
                CliError::failed(what, "Omit --sdk to use the bundled sources.")
            })?,
            None => {
                let copy = directory.join(SDK_DIRECTORY);
                match self.lang {
                    Language::Rust => write(&copy, &sdk_sources::files()?)?,
                    Language::Typescript => write(&copy, typescript_sdk::FILES)?,
                }
                PathBuf::from(SDK_DIRECTORY)
            }
        };
        write(&directory, &skeleton(self.lang, &self.name, &sdk))?;
        let contents = match self.lang {
            Language::Rust => "src/lib.rs has the code, manifest.toml declares its commands and tables",
            Language::Typescript => "src/app.ts has the code",
        };
        output::line(format!(
            "{} is ready: {contents}, and README.md explains how to build and run it",
            directory.display()
        ))
    }
}

fn write(directory: &Path, files: &[(&str, impl AsRef<[u8]>)]) -> anyhow::Result<()> {
    for (path, text) in files {
        let path = directory.join(path);
        if let Some(parent) = path.parent() {
            std::fs::create_dir_all(parent).with_context(|| format!("cannot create {}", parent.display()))?;
        }
        std::fs::write(&path, text).with_context(|| format!("cannot write {}", path.display()))?;
    }
    Ok(())
}

fn skeleton(language: Language, name: &str, sdk: &Path) -> Vec<(&'static str, String)> {
    let sdk = sdk.display().to_string();
    let (files, quoted_sdk) = match language {
        Language::Rust => (&RUST_FILES[..], toml::Value::from(sdk).to_string()),
        Language::Typescript => (
            &TYPESCRIPT_FILES[..],
            serde_json::Value::from(format!("file:{sdk}")).to_string(),
        ),
    };
    let fill = |text: &str| {
        text.replace("{{name}}", name)
            .replace("{{crate}}", &name.replace('-', "_"))
            .replace("{{sdk}}", &quoted_sdk)
    };
    let project = (
        crate::commands::project::FILE_NAME,
        include_str!("../../../templates/project.toml"),
    );
    files
        .iter()
        .chain([&project])
        .map(|(path, text)| (*path, fill(text)))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use client::wire::Manifest;

    #[test]
    fn skeleton_is_filled_in_with_valid_manifest() {
        let files = skeleton(Language::Rust, "my-counters", Path::new("sdk"));
        for (path, text) in &files {
            assert!(!text.contains("{{"), "{path}: {text}");
        }
        let text = |wanted: &str| {
            files
                .iter()
                .find(|(path, _)| *path == wanted)
                .map(|(_, text)| text.as_str())
                .unwrap()
        };
        let manifest = Manifest::from_toml(text("manifest.toml")).unwrap();
        assert_eq!(manifest.application, "my-counters");
        assert!(manifest.module.unwrap().ends_with("/my_counters.wasm"));
        let cargo: toml::Table = text("Cargo.toml").parse().unwrap();
        assert_eq!(cargo["dependencies"]["sdk"]["path"].as_str(), Some("sdk"));
    }

    #[test]
    fn sdk_path_is_a_toml_string() {
        let path = "a\"b\\c'\u{200b}\n";
        let cargo: toml::Table = skeleton(Language::Rust, "counters", Path::new(path))[0]
            .1
            .parse()
            .unwrap();
        assert_eq!(cargo["dependencies"]["sdk"]["path"].as_str(), Some(path));
    }

    #[test]
    fn typescript_project_refers_to_the_sdk_by_path() {
        let files = skeleton(Language::Typescript, "shop", Path::new("a\"b"));
        assert!(files.iter().all(|(_, text)| !text.contains("{{")), "{files:?}");
        let package: serde_json::Value = serde_json::from_str(&files[0].1).unwrap();
        assert_eq!(
            package["dependencies"],
            serde_json::json!({"seachange-sdk": "file:a\"b"})
        );
    }

    #[test]
    fn existing_directory_is_not_overwritten() {
        let directory = tempfile::tempdir().unwrap();
        let new = |name: &str| {
            let arguments = Arguments {
                name: name.into(),
                lang: Language::Rust,
                parent: directory.path().to_path_buf(),
                sdk: None,
            };
            arguments.run()
        };
        new("counters").unwrap();
        assert!(directory.path().join("counters/src/lib.rs").exists());
        assert!(directory.path().join("counters/sdk/Cargo.toml").exists());
        assert!(new("counters").unwrap_err().to_string().contains("already exists"));
        assert!(new("Counters").is_err());
    }
}
