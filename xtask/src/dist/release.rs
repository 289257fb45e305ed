//! The version, date and file names of the artifacts.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::Context;

use super::programs::{command, output};

/// The release that is being packaged.
pub struct Release {
    /// The repository's root directory.
    pub root: PathBuf,
    pub version: &'static str,
    pub commit: String,
    /// The time of the commit, in seconds since the Unix epoch. Every packaged file gets this modification time.
    pub epoch: u64,
    /// The author of the commit, as `Name <address>`.
    pub author: String,
}

impl Release {
    pub fn read(root: &Path) -> anyhow::Result<Release> {
        let log = |format: &str| {
            let mut git = command("git");
            git.args(["log", "-1", &format!("--format={format}")]).current_dir(root);
            let text = output(&mut git).context("the artifacts can only be built in a Git checkout")?;
            anyhow::Ok(text.trim().to_owned())
        };
        Ok(Release {
            root: root.to_owned(),
            version: env!("CARGO_PKG_VERSION"),
            commit: log("%H")?,
            epoch: log("%ct")?.parse()?,
            author: log("%an <%ae>")?,
        })
    }

    /// Returns the directory of the artifacts.
    pub fn output(&self) -> PathBuf {
        self.root.join("target/dist")
    }

    /// Returns a path for intermediate files.
    pub fn intermediate(&self, name: &str) -> PathBuf {
        self.root.join("target/dist-build").join(name)
    }

    /// Returns the name of the archive's top-level directory.
    pub fn archive_stem(&self) -> String {
        format!("seachange-{}-x86_64-linux", self.version)
    }

    pub fn archive(&self) -> PathBuf {
        self.output().join(format!("{}.tar.xz", self.archive_stem()))
    }

    /// Returns the version of the Debian package, in which `~` sorts a pre-release before its release.
    pub fn deb_version(&self) -> String {
        format!("{}-1", self.version.replace('-', "~"))
    }

    pub fn deb(&self) -> PathBuf {
        self.output()
            .join(format!("seachange_{}_amd64.deb", self.deb_version()))
    }

    pub fn image(&self) -> PathBuf {
        self.output().join(format!("seachange-{}-amd64.oci.tar", self.version))
    }

    /// Returns the image's name and tag.
    pub fn image_reference(&self) -> String {
        format!("seachange:{}", self.version)
    }

    /// Returns the time of the commit in UTC, in the format that a flag of `date` selects.
    pub fn date(&self, format_flag: &str) -> anyhow::Result<String> {
        let time = format!("--date=@{}", self.epoch);
        let text = output(command("date").args(["--utc", &time, format_flag]))?;
        Ok(text.trim().to_owned())
    }

    /// Returns `tar` with flags that make the order, times and owner of the entries independent of the build machine.
    pub fn tar(&self, owner: u32) -> Command {
        let mut tar = command("tar");
        tar.args(["--format=gnu", "--sort=name", "--numeric-owner"])
            .arg(format!("--mtime=@{}", self.epoch))
            .args([format!("--owner={owner}"), format!("--group={owner}")]);
        tar
    }
}
