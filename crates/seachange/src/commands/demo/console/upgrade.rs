//! The package directory that the visitor uploads to upgrade the ledger.

use std::path::Path;
use std::time::Duration;

use anyhow::Context;
use client::Admin;
use client::wire::ApplicationInfo;
use environment::Environment;
use tempfile::TempDir;

use super::releases::{MODULE_FILE, WITH_FEE};
use crate::cli::output;

/// The version number that the package has at first.
pub const VERSION: u32 = 2;
/// The interval between checks that the package's version number is still usable.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// A package directory, which is deleted when this value is dropped.
pub struct UpgradePackage(TempDir);

impl UpgradePackage {
    /// Writes the package. It prefers the home directory, because a browser that is sandboxed by Snap or Flatpak has
    /// its own `/tmp`, and may be unable to read hidden directories.
    pub fn create() -> anyhow::Result<UpgradePackage> {
        let parents = [
            std::env::home_dir(),
            std::env::current_dir().ok(),
            Some(std::env::temp_dir()),
        ];
        let create = |parent| {
            tempfile::Builder::new()
                .prefix("seachange-demo-upgrade-")
                .tempdir_in(parent)
                .ok()
        };
        let directory = parents.into_iter().flatten().find_map(create).context(
            "cannot create the upgrade package, because the home, current and temporary directories are not writable",
        )?;
        let package = UpgradePackage(directory);
        package.write(MODULE_FILE, WITH_FEE.module)?;
        package.write_manifest(VERSION)?;
        Ok(package)
    }

    pub fn path(&self) -> &Path {
        self.0.path()
    }

    /// Gives the package a new version number whenever its current one can no longer be deployed. Never returns.
    pub async fn keep_deployable(&self, admin: &Admin, environment: &Environment) {
        let mut version = VERSION;
        loop {
            environment.sleep(CHECK_INTERVAL).await;
            let ledger = admin.app("ledger").await.ok();
            if let Some(next) = ledger.and_then(|ledger| replacement(&ledger, version))
                && self.write_manifest(next).is_ok()
            {
                output::progress(format!(
                    "version {version} cannot be deployed again, so the upgrade package is now version {next}"
                ));
                version = next;
            }
        }
    }

    fn write_manifest(&self, version: u32) -> anyhow::Result<()> {
        self.write("manifest.toml", WITH_FEE.manifest(version).as_bytes())
    }

    /// Replaces a file atomically, because the visitor may be reading it.
    fn write(&self, name: &str, bytes: &[u8]) -> anyhow::Result<()> {
        let (temporary, path) = (self.path().join(".new"), self.path().join(name));
        let written = std::fs::write(&temporary, bytes).and_then(|()| std::fs::rename(&temporary, &path));
        written.with_context(|| format!("cannot write {}", path.display()))
    }
}

/// Returns an unused version number if the ledger has permanently reached `version`, or if another package has used it.
fn replacement(ledger: &ApplicationInfo, version: u32) -> Option<u32> {
    let manifests = || ledger.versions.iter().map(|known| &known.manifest);
    let is_taken = manifests().any(|manifest| manifest.version == version && manifest.about != WITH_FEE.about);
    if ledger.change.is_some() || (ledger.in_force < Some(version) && !is_taken) {
        return None;
    }
    manifests().map(|manifest| manifest.version).max()?.checked_add(1)
}
