//! `seachange app dev`: rebuilds an application whenever its sources change, and deploys it to a local node.

use std::collections::{BTreeMap, BTreeSet};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use client::Admin;
use client::wire::{ChangeRecord, Stage};
use environment::Environment;
use machine::Digest;

use super::change_progress::Watch;
use super::package::{Package, PlanOptions};
use super::project::{self, Language};
use crate::cli::connection::{ClusterFlags, explained};
use crate::cli::exit::{CliError, Exit, exit_of};
use crate::cli::output;
use crate::server::operator::manifest_file::ManifestFile;

/// Flags of `app dev`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
\
Example:
  seachange app dev ./counter

Each build permanently replaces the previous one as the application's next version. The version in the manifest only sets the first
number. Data is preserved. This works only with nodes on this machine; use `seachange app upgrade` for other clusters.")]
pub struct Arguments {
    /// Directory of the project
    #[arg(default_value = ".")]
    pub directory: PathBuf,
    /// Build command, run by the shell in that directory [default: as for `seachange app build`, in a Rust or TypeScript project]
    #[arg(long, value_name = "COMMAND")]
    pub build: Option<String>,
    /// Exit after the first build is active
    #[arg(long)]
    pub once: bool,
    #[command(flatten)]
    pub cluster: ClusterFlags,
}

/// The interval at which the sources are polled for changes.
const POLL_INTERVAL: Duration = Duration::from_millis(300);

/// Directories that contain no sources. Names that begin with a dot are ignored too.
const IGNORED_DIRECTORIES: [&str; 3] = ["target", "node_modules", "seachange-data"];

/// The file in the project that names the open change of the last build.
const CHANGE_FILE: &str = ".seachange-dev";

/// The delay before a retry when no node is reachable.
const RETRY_DELAY: Duration = Duration::from_secs(2);

/// The size above which a file is not read, and is compared by its modification time and size instead.
const READ_BYTES_MAX: u64 = 16 << 20;

/// The source files, by path.
type Sources = BTreeMap<PathBuf, Source>;

/// The fingerprint of a source file.
#[derive(Debug, Clone, Copy)]
struct Source {
    /// The modification time in seconds and nanoseconds, and the size.
    written: (i64, i64, u64),
    /// The digest of the contents.
    content: Digest,
}

impl PartialEq for Source {
    fn eq(&self, other: &Source) -> bool {
        self.content == other.content
    }
}

impl Arguments {
    /// Builds and deploys in a loop until the process is stopped.
    ///
    /// # Errors
    /// Fails if the node is not on this machine. With `--once`, also fails if the build or deployment fails.
    pub async fn run(self, environment: Environment) -> anyhow::Result<()> {
        self.require_local()?;
        let admin = self.cluster.admin(&environment)?;
        let (mut seen, mut deployed, mut last_error) = (Sources::new(), None, String::new());
        loop {
            let now = sources(&self.directory, &seen);
            if now == seen {
                environment.sleep(POLL_INTERVAL).await;
                continue;
            }
            let done = self.build_and_deploy(&admin, &environment, &mut deployed).await;
            if self.once {
                return done;
            }
            // Remember the state from before the build, so that files saved during the build trigger another one.
            seen = now;
            self.ignore_build_outputs(&mut seen);
            let Err(error) = done else {
                last_error.clear();
                continue;
            };
            let error = explained(error);
            let text = format!("{error:#}");
            if text != last_error {
                output::progress(&text);
            }
            last_error = text;
            if exit_of(&error) == Exit::Unreachable {
                seen.clear();
                environment.sleep(RETRY_DELAY).await;
            }
        }
    }

    /// Marks the build's own outputs in the source directory as seen, so that they do not trigger another build.
    fn ignore_build_outputs(&self, seen: &mut Sources) {
        let manifest = ManifestFile::read(&self.directory).and_then(|file| file.parse());
        let module = manifest.ok().and_then(|manifest| manifest.module);
        let language = Language::detect(&self.directory);
        if self.build.is_none() && language.is_none() {
            return;
        }
        let outputs = language.unwrap_or(Language::Rust).build_outputs();
        let now = sources(&self.directory, seen);
        for built in module.iter().map(String::as_str).chain(outputs.iter().copied()) {
            let path = self.directory.join(built);
            seen.retain(|file, _| !file.starts_with(&path));
            let written = now.iter().filter(|(file, _)| file.starts_with(&path));
            seen.extend(written.map(|(file, source)| (file.clone(), *source)));
        }
    }

    fn require_local(&self) -> anyhow::Result<()> {
        let is_local = |address: &String| {
            let host = address.rsplit_once(':').map_or(address.as_str(), |(host, _)| host);
            let ip = host.trim_matches(['[', ']']).parse::<std::net::IpAddr>();
            host == "localhost" || ip.is_ok_and(|ip| ip.is_loopback())
        };
        match self.cluster.at.iter().find(|address| !is_local(address)) {
            None => Ok(()),
            Some(address) => {
                let what = format!(
                    "{address} is not on this machine, and each build would permanently replace the version that \
                         runs there"
                );
                Err(CliError::usage(what, "Use seachange app upgrade, which can be reverted.").into())
            }
        }
    }

    /// Builds the application, and deploys it unless it is identical to the package that was deployed last.
    async fn build_and_deploy(
        &self,
        admin: &Admin,
        environment: &Environment,
        deployed: &mut Option<Package>,
    ) -> anyhow::Result<()> {
        self.build()?;
        let mut package = Package::read(&self.directory, false)?;
        let built = package.clone();
        if deployed.as_ref() == Some(&built) {
            return Ok(());
        }
        if let Some(name) = deployed.as_ref().and_then(|it| added_migration(it, &built)) {
            let what = format!("this build was not deployed, because the new migration {name} can run only once");
            return Err(CliError::new(Exit::Blocked, what, "When it is complete, restart `seachange app dev`.").into());
        }
        let name = package.manifest.application.clone();
        let list = admin.apps().await?;
        if let Some(app) = list.apps.iter().find(|app| app.name == name) {
            let highest = app.history.iter().map(|switch| switch.version).max().unwrap_or(0);
            package.manifest.version = package.manifest.version.max(highest + 1);
            if let Some(change) = app.change {
                self.abort_own(admin, change).await?;
            }
        }
        let options = PlanOptions {
            allow_breaking: Some("seachange app dev".to_owned()),
            ..PlanOptions::FINALIZE
        };
        let change = package.plan(admin, &options).await?;
        // Without the file, the next build is only refused while this change is open.
        std::fs::write(self.directory.join(CHANGE_FILE), change_id(admin, change).await?).ok();
        let watch = Watch::deployment(self.cluster.json, environment);
        let is_done = |change: &ChangeRecord| change.stage == Stage::Finalized;
        watch.until(admin, change, is_done).await?;
        std::fs::remove_file(self.directory.join(CHANGE_FILE)).ok();
        *deployed = Some(built);
        if self.cluster.json {
            return Ok(());
        }
        let version = package.manifest.version;
        output::line(format!("{name} now runs this build, as version {version}"))
    }

    /// Aborts the change of an earlier build, which would block the next one. Fails if any other change is open.
    async fn abort_own(&self, admin: &Admin, change: u64) -> anyhow::Result<()> {
        let record = admin.change(change).await?;
        let is_own =
            std::fs::read_to_string(self.directory.join(CHANGE_FILE)).ok() == Some(change_id(admin, change).await?);
        match record.stage {
            Stage::Finalized | Stage::Aborted | Stage::Reverted => {}
            Stage::Preparing | Stage::Ready if is_own => {
                admin.abort(change, Some("seachange app dev".to_owned())).await?;
            }
            Stage::Preparing | Stage::Ready | Stage::Switched => {
                let what = format!(
                    "this build was not deployed, because change {change} of {} is open, and this project did not start it",
                    record.application
                );
                let remedy = format!(
                    "Check that this is a development cluster, and end the change: `seachange change show {change}`."
                );
                return Err(CliError::new(Exit::Blocked, what, remedy).into());
            }
        }
        Ok(())
    }

    /// Builds the application, unless it needs no build.
    fn build(&self) -> Result<(), CliError> {
        let remedy = "Fix the error and save the file to rebuild.";
        match (&self.build, Language::detect(&self.directory)) {
            (Some(command), _) => project::run(command, &self.directory, remedy),
            (None, Some(language)) => language.build(&self.directory, remedy),
            (None, None) => Ok(()),
        }
    }
}

fn added_migration<'p>(deployed: &Package, built: &'p Package) -> Option<&'p String> {
    let is_known = |name: &String| deployed.manifest.migrations.iter().flatten().any(|it| it.name == *name);
    let mut names = built.manifest.migrations.iter().flatten().map(|it| &it.name);
    names.find(|name| !is_known(name))
}

/// Returns a name for a change that is unique across clusters.
async fn change_id(admin: &Admin, change: u64) -> anyhow::Result<String> {
    Ok(format!("{} {change}\n", admin.status().await?.cluster))
}

impl Source {
    fn read(path: &Path, written: (i64, i64, u64)) -> Source {
        let content = if written.2 <= READ_BYTES_MAX {
            std::fs::read(path).unwrap_or_default()
        } else {
            format!("{written:?}").into_bytes()
        };
        let content = Digest::of(&content);
        Source { written, content }
    }
}

/// Scans a directory for source files. Files that are unmodified since `known` are not read again.
fn sources(directory: &Path, known: &Sources) -> Sources {
    let mut found = Sources::new();
    let (mut left, mut visited) = (vec![directory.to_owned()], BTreeSet::new());
    while let Some(directory) = left.pop() {
        // Symbolic links can form a cycle.
        if !std::fs::metadata(&directory).is_ok_and(|it| visited.insert((it.dev(), it.ino()))) {
            continue;
        }
        // A directory that cannot be read is skipped until the next scan.
        for entry in std::fs::read_dir(directory).into_iter().flatten().flatten() {
            let name = entry.file_name();
            let name = name.to_string_lossy();
            let Ok(metadata) = std::fs::metadata(entry.path()) else {
                continue;
            };
            if name.starts_with('.') || IGNORED_DIRECTORIES.contains(&&*name) {
                continue;
            }
            if metadata.is_dir() {
                left.push(entry.path())
            } else if metadata.is_file() {
                let path = entry.path();
                let written = (metadata.mtime(), metadata.mtime_nsec(), metadata.size());
                let same = known.get(&path).filter(|source| source.written == written);
                let source = same.copied().unwrap_or_else(|| Source::read(&path, written));
                found.insert(path, source);
            }
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn linked_directories_are_sources() {
        let [project, shared] = [(); 2].map(|()| tempfile::tempdir().unwrap());
        std::fs::write(shared.path().join("a.ts"), "x").unwrap();
        std::os::unix::fs::symlink(shared.path(), project.path().join("lib")).unwrap();
        std::os::unix::fs::symlink(project.path(), shared.path().join("cycle")).unwrap();
        let found = sources(project.path(), &Sources::new());
        assert_eq!(Vec::from_iter(found.into_keys()), [project.path().join("lib/a.ts")]);
    }

    #[test]
    fn build_outputs_are_not_sources() {
        let directory = tempfile::tempdir().unwrap();
        let write = |path: &str| {
            let path = directory.path().join(path);
            std::fs::create_dir_all(path.parent().unwrap()).unwrap();
            std::fs::write(path, "x").unwrap();
        };
        for path in [
            "manifest.toml",
            "src/lib.rs",
            "target/a.wasm",
            "seachange-data/log",
            ".git/HEAD",
            ".lib.rs.swp",
        ] {
            write(path);
        }
        let known = sources(directory.path(), &Sources::new());
        let found: Vec<&PathBuf> = known.keys().collect();
        let expected = ["manifest.toml", "src/lib.rs"].map(|path| directory.path().join(path));
        assert_eq!(found, expected.iter().collect::<Vec<_>>());
        // Saving a file without changing it is not a change, but new contents are.
        let path = directory.path().join("src/lib.rs");
        std::fs::remove_file(&path).unwrap();
        write("src/lib.rs");
        assert_eq!(sources(directory.path(), &known), known);
        std::fs::write(path, "longer").unwrap();
        assert_ne!(sources(directory.path(), &known), known);
    }
}
