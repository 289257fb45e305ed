//! The binaries and sources of released versions, for compatibility checks.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, ensure};

use crate::peers::{Sources, cargo_sharing_dependencies, run_checked};
use crate::prerequisites::skip;
use crate::repository;

/// A released version. `crates/seachange/tests/end_to_end/releases` has the same list.
#[derive(Clone, Copy)]
pub struct Release {
    pub version: &'static str,
    commit: &'static str,
}

pub const LATEST: Release = Release {
    version: "0.4.0",
    commit: "bd3e794",
};
pub const ALL: [Release; 4] = [
    Release {
        version: "0.1.0",
        commit: "8014557",
    },
    Release {
        version: "0.2.0",
        commit: "15550a6",
    },
    Release {
        version: "0.3.0",
        commit: "aa32723",
    },
    LATEST,
];

/// The version of `wat` in this workspace. Any other would pull in a second copy of the WASM libraries.
const WAT_VERSION: &str = "1.254.0";
/// Names a directory with prebuilt binaries, `seachange-COMMIT.xz`.
const CACHE_VARIABLE: &str = "SEACHANGE_RELEASES";

/// Provides the binary of every release.
pub fn run(root: &Path) -> anyhow::Result<()> {
    ALL.into_iter().try_for_each(|release| release.provide(root))
}

/// Provides the binary of the latest release.
pub fn provide_latest(root: &Path) -> anyhow::Result<()> {
    LATEST.provide(root)
}

fn decompress(compressed: &Path, binary: &Path) -> anyhow::Result<()> {
    let mut xz = Command::new("xz");
    xz.arg("-dc").arg(compressed).stdout(fs::File::create(binary)?);
    run_checked(&mut xz, "decompressing a release with xz")?;
    Ok(fs::set_permissions(binary, fs::Permissions::from_mode(0o755))?)
}

impl Release {
    /// Returns the path at which the tests expect the binary.
    pub fn binary(self, root: &Path) -> PathBuf {
        self.directory(root).join("seachange")
    }

    fn directory(self, root: &Path) -> PathBuf {
        root.join("target/releases").join(self.commit)
    }

    /// Takes the binary from the cache if it is there, and otherwise builds it from source.
    fn provide(self, root: &Path) -> anyhow::Result<()> {
        let binary = self.binary(root);
        if binary.exists() {
            return Ok(());
        }
        let directory = self.directory(root);
        fs::create_dir_all(&directory)?;
        // Renamed when it is complete, so that an interrupted run leaves no truncated binary.
        let partial = binary.with_extension("partial");
        let name = format!("seachange-{}.xz", self.commit);
        let cached = std::env::var_os(CACHE_VARIABLE).map(|cache| Path::new(&cache).join(name));
        if let Some(cached) = cached.filter(|cached| cached.exists()) {
            decompress(&cached, &partial)?;
        } else if let Some(checkout) = self.check_out(root, &directory.join("source"))? {
            eprintln!("releases: building {} from commit {}", self.version, self.commit);
            checkout.build(&partial)?;
        } else {
            return Ok(());
        }
        Ok(fs::rename(&partial, &binary)?)
    }

    /// Replaces `directory` with the release's sources. Reports a skip and returns `None` if the clone lacks the commit.
    pub fn check_out(self, root: &Path, directory: &Path) -> anyhow::Result<Option<Checkout>> {
        let Release { version, commit } = self;
        let git = || {
            let mut git = Command::new("git");
            git.current_dir(root);
            git
        };
        let found = git().args(["cat-file", "-e", commit]).output();
        if !found.is_ok_and(|found| found.status.success()) {
            let reason = format!("git cannot find commit {commit}. Run `git fetch --unshallow`.");
            return skip(&format!("release {version}"), reason).map(|()| None);
        }
        if directory.exists() {
            fs::remove_dir_all(directory)?;
        }
        fs::create_dir_all(directory)?;
        let archive = directory.join("source.tar");
        run_checked(git().args(["archive", commit, "-o"]).arg(&archive), "git archive")?;
        // With -m the files get the current time, so cargo does not reuse what it compiled from another release.
        let mut tar = Command::new("tar");
        run_checked(tar.arg("-xmf").arg(&archive).current_dir(directory), "tar")?;
        fs::remove_file(archive)?;

        // With the current profiles, the dependencies that are already compiled can be reused.
        let manifest = |root| anyhow::Ok(repository::read(root, "Cargo.toml")?.parse::<toml::Table>()?);
        let profiles = manifest(root)?.remove("profile");
        let mut released = manifest(directory)?;
        released.insert("profile".to_owned(), profiles.context("Cargo.toml has no profiles")?);
        fs::write(directory.join("Cargo.toml"), released.to_string())?;
        Ok(Some(Checkout {
            root: root.to_owned(),
            directory: directory.to_owned(),
        }))
    }
}

/// The sources of a release.
pub struct Checkout {
    root: PathBuf,
    pub directory: PathBuf,
}

impl Checkout {
    /// Returns cargo for these sources.
    pub fn cargo(&self) -> Command {
        cargo_sharing_dependencies(&self.root, &self.directory, Sources::Release)
    }

    /// Builds the binary without optimizing the release's large crates, and removes the checkout.
    fn build(self, binary: &Path) -> anyhow::Result<()> {
        let pin = ["update", "--quiet", "--package", "wat", "--precise", WAT_VERSION];
        run_checked(self.cargo().args(pin), "pinning wat")?;
        let mut build = self.cargo();
        build.args(["build", "--quiet"]);
        for name in ["client", "edge", "environment", "host", "machine", "node", "store"] {
            build.args(["--config", &format!("profile.dev.package.seachange-{name}.opt-level=0")]);
        }
        // The example enables the features of dev-dependencies, with which the tests have compiled the dependencies.
        build.args(["--workspace", "--bin", "seachange", "--example", "call_cost"]);
        run_checked(&mut build, "building a release")?;
        let built = self.directory.join("target/debug/seachange");
        ensure!(built.exists(), "the build did not produce {}", built.display());
        fs::copy(built, binary)?;
        Ok(fs::remove_dir_all(self.directory)?)
    }
}
