//! Detects that a version is already active or being deployed, as happens when a deployment runs twice or is retried
//! after a timeout.

use client::Admin;
use client::wire::{ApplicationInfo, ChangeRecord, CodeSource, VersionInfo};

use super::package::{Package, PackagedCode};

/// The state of a version that was already submitted.
pub(super) enum AlreadyDeployed {
    /// The version is active. Contains the change that activated it, if that can still be reverted.
    Active(Option<Box<ChangeRecord>>),
    /// The change with this id is deploying the version.
    InProgress(u64),
}

/// Looks for a version that is identical to the package. Returns `None` if the cluster does not have it, or has retired
/// it.
pub(super) async fn find(
    admin: &Admin,
    app: &ApplicationInfo,
    package: &Package,
) -> anyhow::Result<Option<AlreadyDeployed>> {
    let version = package.manifest.version;
    let mut versions = app.versions.iter();
    if !versions.any(|known| known.manifest.version == version && is_same(known, package)) {
        return Ok(None);
    }
    let mut declared = admin.internal_commands(&app.name).await?;
    if declared.versions.remove(&version).unwrap_or_default() != package.internal_commands
        || declared.endpoints.remove(&version).unwrap_or_default() != package.endpoints
    {
        return Ok(None);
    }
    if app.in_force == Some(version) {
        let change = match app.reversible {
            Some(change) => Some(admin.change(change).await?),
            None => None,
        };
        let change = change.filter(|change| change.to == version);
        return Ok(Some(AlreadyDeployed::Active(change.map(Box::new))));
    }
    let Some(id) = app.change else { return Ok(None) };
    let change = admin.change(id).await?;
    Ok((change.to == version).then_some(AlreadyDeployed::InProgress(id)))
}

fn is_same(known: &VersionInfo, package: &Package) -> bool {
    let has_code = match (&known.code, &package.code) {
        (CodeSource::Module { digest, .. }, PackagedCode::Module(module)) => {
            *digest == machine::Digest::of(module).to_string()
        }
        (CodeSource::Native, PackagedCode::Native) => true,
        (CodeSource::Module { .. }, PackagedCode::Native) | (CodeSource::Native, PackagedCode::Module(_)) => false,
    };
    let contract = |manifest| edge::read_contract(manifest).ok().map(Option::unwrap_or_default);
    has_code
        && edge::read_manifest(known.manifest.clone()) == edge::read_manifest(package.manifest.clone())
        && contract(&known.planned()) == contract(&package.manifest)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn same_version_requires_same_module_and_manifest() {
        let module = b"\0asm".to_vec();
        let digest = machine::Digest::of(&module).to_string();
        let known = json!({"manifest": {"application": "a", "version": 1}, "code": {"module": digest, "meter": 1}});
        let known: VersionInfo = serde_json::from_value(known).unwrap();
        let package = |about: &str, module: &[u8]| {
            let manifest = json!({"application": "a", "version": 1, "about": about, "module": "a.wasm"});
            Package::new(
                serde_json::from_value(manifest).unwrap(),
                PackagedCode::Module(module.to_vec()),
            )
        };
        assert!(is_same(&known, &package("", &module)));
        assert!(!is_same(&known, &package("other", &module)));
        assert!(!is_same(&known, &package("", b"\0asm2")));
    }
}
