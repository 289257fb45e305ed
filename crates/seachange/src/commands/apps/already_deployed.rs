//! Detects that a version is already active or being deployed, as happens when a deployment runs twice or is retried
//! after a timeout.

use client::Admin;
use client::wire::{AppManifest, ApplicationInfo, ChangeRecord, CodeSource, Stage};

use super::package::{Package, PackagedCode};

/// The state of a version that was already submitted.
pub(crate) enum AlreadyDeployed {
    /// The version is active. Contains the change that activated it, if that can still be reverted.
    Active(Option<Box<ChangeRecord>>),
    /// This change is deploying the version.
    InProgress(Box<ChangeRecord>),
}

/// Looks for a version that is identical to the package. Returns `None` if the cluster does not have it, or has retired
/// it.
pub(crate) async fn find(
    admin: &Admin,
    app: &ApplicationInfo,
    package: &Package,
) -> anyhow::Result<Option<AlreadyDeployed>> {
    let version = package.manifest.version;
    let mut versions = app.versions.iter();
    let Some(known) = versions.find(|known| known.manifest.version == version) else {
        return Ok(None);
    };
    if !is_same(&admin.manifest(known).await?, &known.code, package) {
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
    if app.change.is_none() {
        return Ok(None);
    }
    // The application's record names only one of its open changes.
    let mut changes = admin.changes().await?.changes.into_iter();
    let is_upcoming = |stage| matches!(stage, Stage::Preparing | Stage::Ready);
    let upcoming = changes.find(|it| it.application == app.name && it.to == version && is_upcoming(it.stage));
    if let Some(change) = upcoming {
        return Ok(Some(AlreadyDeployed::InProgress(Box::new(change))));
    }
    // The change may have switched since the record was read.
    let Some(id) = app.change.filter(|id| app.reversible != Some(*id)) else {
        return Ok(None);
    };
    let change = admin.change(id).await?;
    Ok((change.to == version).then(|| AlreadyDeployed::InProgress(Box::new(change))))
}

fn is_same(manifest: &AppManifest, code: &CodeSource, package: &Package) -> bool {
    let has_code = match (code, &package.code) {
        (CodeSource::Module { digest, .. }, PackagedCode::Module(module)) => {
            *digest == machine::Digest::of(module).to_string()
        }
        (CodeSource::Native, PackagedCode::Native) => true,
        (CodeSource::Module { .. }, PackagedCode::Native) | (CodeSource::Native, PackagedCode::Module(_)) => false,
    };
    // Row schemas are omitted below level 4, and by older clients.
    let mut both = [manifest.clone(), package.manifest.clone()];
    if both
        .iter()
        .any(|it| it.tables.iter().all(|table| table.schema.is_none()))
    {
        both = both.map(AppManifest::without_row_schemas);
    }
    let contract = |manifest| edge::read_contract(manifest).ok().map(Option::unwrap_or_default);
    has_code
        && edge::read_manifest(manifest.clone()) == edge::read_manifest(package.manifest.clone())
        && contract(&both[0]) == contract(&both[1])
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn same_version_requires_same_module_and_manifest() {
        let module = b"\0asm".to_vec();
        let digest = machine::Digest::of(&module).to_string();
        let known = AppManifest::new("a", 1);
        let code = CodeSource::module(digest);
        let package = |about: &str, module: &[u8]| {
            let manifest = json!({"application": "a", "version": 1, "about": about, "module": "a.wasm"});
            Package::new(
                serde_json::from_value::<AppManifest>(manifest).unwrap(),
                PackagedCode::Module(module.to_vec()),
            )
        };
        assert!(is_same(&known, &code, &package("", &module)));
        assert!(!is_same(&known, &code, &package("other", &module)));
        assert!(!is_same(&known, &code, &package("", b"\0asm2")));
    }
}
