//! Application packages: a version's manifest and code.

use std::path::Path;
use std::time::Duration;

use anyhow::Context;
use client::wire::{AppManifest, ChangePlan, Code as ErrorCode, CodeSource, RehearsalRequest, Stage};
use client::{Admin, RequestError};
use host::Registry;
use machine::{Code, Contract, Digest, TRANSFORM};
use node::replay::Candidate;

use super::exit::CliError;
use super::explanation::{contact_lost, explain, explain_plan};
use super::manifest_file::ManifestFile;
pub use crate::documents::documents;

/// One version of an application, as supplied by its author: a manifest and its code.
#[derive(Debug, Clone)]
pub struct Package {
    /// The version's commands, tables and streams.
    pub manifest: AppManifest,
    /// The version's code.
    pub code: PackagedCode,
    file: Option<ManifestFile>,
}

/// Packages are equal if they deploy the same version, whatever the layout and comments of their manifests.
impl PartialEq for Package {
    fn eq(&self, other: &Package) -> bool {
        self.manifest == other.manifest && self.code == other.code
    }
}

/// The code of a [`Package`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum PackagedCode {
    /// The bytes of a WASM module.
    Module(Vec<u8>),
    /// Code that is linked into the server binary.
    Native,
}

/// Options for planning an installation or upgrade.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct PlanOptions {
    /// Finalize the change as soon as the version is active, so that it cannot be reverted.
    pub finalize: bool,
    /// Revert the change unless it is confirmed within this time after the switch.
    pub confirm_within: Option<Duration>,
    /// Do not revert the change if the new version traps.
    pub no_revert_on_trap: bool,
    /// Revert the change if the new version refuses more than this many commands that the previous version would have
    /// applied.
    pub refusals_max: Option<u64>,
    /// Allow the version to drop commands that clients may still send. The value is the reason.
    pub allow_breaking: Option<String>,
    /// Rehearse the version on live commands before the switch.
    pub rehearse: Option<RehearsalRequest>,
    /// Verify before the switch that every stored row converts to the new shape and back.
    pub verify_data: bool,
    /// Replace the new version of the application's open change.
    pub replace: bool,
    /// Switch without the default check of the stored rows.
    pub skip_scan: bool,
    /// The stored events whose downcasts are replaced by this version's.
    pub replace_downcasts: Vec<client::wire::DowncastReplacement>,
    /// Streams, each with the topic that it continues.
    pub continue_topics: Vec<(String, String)>,
}

impl PlanOptions {
    /// Options that finalize the change as soon as the version is active.
    pub const FINALIZE: PlanOptions = PlanOptions {
        finalize: true,
        confirm_within: None,
        no_revert_on_trap: false,
        refusals_max: None,
        allow_breaking: None,
        rehearse: None,
        verify_data: false,
        replace: false,
        skip_scan: false,
        replace_downcasts: Vec::new(),
        continue_topics: Vec::new(),
    };
}

/// Maximum size of a module, as enforced by the cluster. A larger file is rejected without being read.
const MODULE_BYTES_MAX: u64 = machine::limits::MODULE_BYTES_MAX as u64;

/// Maximum size of one schema. It equals the limit for a whole contract.
const SCHEMA_BYTES_MAX: u64 = machine::limits::CONTRACT_BYTES_MAX as u64;

impl Package {
    /// Returns a package whose manifest does not come from a file.
    #[must_use]
    pub fn new(manifest: impl Into<AppManifest>, code: PackagedCode) -> Package {
        Package {
            manifest: manifest.into(),
            code,
            file: None,
        }
    }

    /// Prefixes a message with the file and line of the declaration at `pointer`, which is relative to the plan.
    pub fn annotate(&self, pointer: Option<&str>, message: &mut String) {
        let declaration = pointer.and_then(|pointer| pointer.strip_prefix("/manifest"));
        if let Some((file, declaration)) = self.file.as_ref().zip(declaration) {
            *message = file.annotate(declaration, message);
        }
    }

    /// Converts the rejection of this package's plan with `explain`, and adds the line that caused it.
    pub fn rejection(&self, failed: RequestError, explain: fn(client::Error) -> CliError) -> CliError {
        let mut error = explain(failed.error);
        self.annotate(failed.pointer.as_deref(), &mut error.what);
        error
    }

    /// Validates the manifest's names, versions and shapes without a cluster.
    pub fn check_manifest(&self) -> Result<(), CliError> {
        let checked = edge::read_manifest(self.manifest.clone()).check();
        checked.map_err(|error| self.invalid(&error))
    }

    fn invalid(&self, error: &machine::manifest::Error) -> CliError {
        let remedy = "Correct the manifest. docs/reference/manifest.md describes its fields.";
        let failed = CliError::failed(error.to_string(), remedy);
        match &self.file {
            Some(file) => file.locate(&error.pointer, failed),
            None => failed,
        }
    }

    /// Returns the contract that the manifest declares.
    ///
    /// # Errors
    /// The manifest contains an invalid declaration.
    pub fn contract(&self) -> anyhow::Result<Contract> {
        let contract = edge::read_contract(&self.manifest).map_err(|error| self.invalid(&error))?;
        Ok(contract.unwrap_or_default())
    }

    /// Converts the package into a candidate version that can run without a cluster.
    ///
    /// # Errors
    /// See [`Package::contract`].
    pub fn into_candidate(self) -> anyhow::Result<Candidate> {
        let contract = self.contract()?;
        let (code, module) = match self.code {
            PackagedCode::Module(module) => {
                let meter = Registry::new(Vec::new()).meter();
                let digest = Digest::of(&module);
                (Code::Wasm { module: digest, meter }, Some(module))
            }
            PackagedCode::Native => (Code::Native, None),
        };
        Ok(Candidate {
            contract,
            manifest: edge::read_manifest(self.manifest),
            code,
            module,
        })
    }

    /// Reads a package from a directory that contains `manifest.toml` and, unless `native` is set, the module that it
    /// names.
    ///
    /// # Errors
    /// A file is missing or invalid. The error includes a remedy.
    pub fn read(directory: &Path, native: bool) -> anyhow::Result<Package> {
        let file = ManifestFile::read(directory)?;
        let mut manifest = file.parse()?;
        for (outer, command) in manifest.commands.iter_mut().enumerate() {
            for (inner, schema) in command.schemas.iter_mut().enumerate() {
                let Some(name) = schema.file.take() else { continue };
                let locate = |error| file.locate(&format!("/commands/{outer}/schemas/{inner}/file"), error);
                if !schema.schema.is_null() {
                    let both = CliError::failed("a schema has both `file` and `schema`", "Remove one of them.");
                    return Err(locate(both).into());
                }
                schema.schema = read_schema(&directory.join(name)).map_err(locate)?;
            }
        }
        for (position, table) in manifest.tables.iter_mut().enumerate() {
            if let Some(serde_json::Value::String(name)) = &table.schema {
                let locate = |error| file.locate(&format!("/tables/{position}/schema"), error);
                table.schema = Some(read_schema(&directory.join(name)).map_err(locate)?);
            }
        }
        let code = if native {
            PackagedCode::Native
        } else {
            let module = manifest.module.as_ref().ok_or_else(missing_module);
            let module = module.and_then(|name| read_module(&directory.join(name)));
            PackagedCode::Module(module.map_err(|error| file.locate("/module", error))?)
        };
        Ok(Package {
            manifest,
            code,
            file: Some(file),
        })
    }

    /// Creates a package from a manifest and module that are embedded in the binary. Row schemas in separate files are
    /// omitted.
    ///
    /// # Errors
    /// The manifest is invalid.
    pub fn embedded(manifest: &str, module: &[u8]) -> anyhow::Result<Package> {
        let mut manifest = AppManifest::from_toml(manifest).context("invalid embedded manifest")?;
        for table in &mut manifest.tables {
            table.schema.take_if(|schema| schema.is_string());
        }
        Ok(Package::new(manifest, PackagedCode::Module(module.to_vec())))
    }

    /// Uploads the module, and plans the change to this version. Returns the change's id.
    ///
    /// # Errors
    /// The cluster rejected the request or did not respond.
    pub async fn plan(&self, admin: &Admin, options: &PlanOptions) -> anyhow::Result<u64> {
        self.upload(admin).await?;
        self.plan_uploaded(admin, options).await
    }

    /// Uploads the code that this version needs.
    pub async fn upload(&self, admin: &Admin) -> anyhow::Result<()> {
        if self.contract()?.programs().next().is_some() {
            install_transform(admin).await?;
        }
        if let PackagedCode::Module(module) = &self.code {
            admin.upload_module(module.clone()).await.map_err(explain_plan)?;
        }
        Ok(())
    }

    pub async fn plan_uploaded(&self, admin: &Admin, options: &PlanOptions) -> anyhow::Result<u64> {
        let planned = admin.plan(&self.request(options)).await;
        Ok(planned.map_err(|failed| self.rejection(failed, explain_plan))?.change)
    }

    /// Builds the request that plans a change to this version. The module must be uploaded separately.
    #[must_use]
    pub fn request(&self, options: &PlanOptions) -> ChangePlan {
        let code = match &self.code {
            PackagedCode::Module(module) => CodeSource::module(machine::Digest::of(module).to_string()),
            PackagedCode::Native => CodeSource::Native,
        };
        let milliseconds = |time: Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
        let mut plan = ChangePlan::new(self.manifest.clone(), code);
        plan.finalize = options.finalize;
        plan.confirm_within_ms = options.confirm_within.map(milliseconds);
        plan.revert_on_trap = options.no_revert_on_trap.then_some(false);
        plan.refusals_max = options.refusals_max;
        plan.allow_breaking = options.allow_breaking.clone();
        plan.rehearse = options.rehearse.clone();
        plan.verify_data = options.verify_data;
        plan.replace = options.replace;
        plan.skip_scan = options.skip_scan;
        plan.replace_downcasts.clone_from(&options.replace_downcasts);
        plan.continue_topics = options.continue_topics.iter().cloned().collect();
        plan
    }
}

/// Installs or upgrades the built-in application that runs the transform programs of manifests, unless it is up to
/// date. The programs of versions that are already active keep using the version that they were planned with.
pub async fn install_transform(admin: &Admin) -> anyhow::Result<()> {
    let known = match admin.app(TRANSFORM).await {
        Ok(app) => app.in_force >= Some(host::transform::VERSION.0),
        Err(error) if error.code() == ErrorCode::UnknownApplication => false,
        Err(error) => return Err(explain(error).into()),
    };
    if known {
        return Ok(());
    }
    let transform = Package::embedded(
        include_str!("../../bundled/transform/manifest.toml"),
        host::transform::MODULE,
    )?;
    // The future is boxed because `plan` and this function are mutually recursive.
    let change = Box::pin(transform.plan(admin, &PlanOptions::FINALIZE)).await?;
    let mut watch = admin.watch_change(change);
    while let Some(record) = watch.next().await.map_err(|error| contact_lost(change, error))? {
        match record.stage {
            Stage::Finalized => return Ok(()),
            Stage::Aborted | Stage::Reverted => break,
            Stage::Preparing | Stage::Ready | Stage::Switched => {}
        }
    }
    let what =
        format!("change {change}, which installs application {TRANSFORM}, was aborted or reverted by another client");
    let remedy = "This application is needed to run the manifest's programs. Try again.";
    Err(CliError::failed(what, remedy).into())
}

fn missing_module() -> CliError {
    let remedy = "Add a line such as module = \"NAME.wasm\", with a path relative to the manifest. If the code is \
         linked into the server binary, pass --native.";
    CliError::failed("the manifest does not specify a module", remedy)
}

fn read_schema(path: &Path) -> Result<serde_json::Value, CliError> {
    let cannot = |reason: String| {
        let remedy = "Name a JSON Schema file, with a path relative to the manifest.";
        CliError::failed(format!("cannot read the schema {}: {reason}", path.display()), remedy)
    };
    let bytes = std::fs::metadata(path)
        .map_err(|error| cannot(error.to_string()))?
        .len();
    if bytes > SCHEMA_BYTES_MAX {
        let reason = format!("its size of {bytes} bytes exceeds the limit of {SCHEMA_BYTES_MAX}");
        return Err(cannot(reason));
    }
    let text = std::fs::read(path).map_err(|error| cannot(error.to_string()))?;
    let schema = json::parse(&text).map_err(|error| cannot(error.to_string()))?;
    Ok(schema)
}

fn read_module(path: &Path) -> Result<Vec<u8>, CliError> {
    let cannot = |error: std::io::Error| {
        let remedy = "Build the module first. See docs/guides/writing-applications.md.";
        CliError::failed(format!("cannot read the module {}: {error}", path.display()), remedy)
    };
    let bytes = std::fs::metadata(path).map_err(cannot)?.len();
    if bytes > MODULE_BYTES_MAX {
        let what = format!(
            "the module {} has {bytes} bytes, which exceeds the limit of {MODULE_BYTES_MAX}",
            path.display()
        );
        return Err(CliError::failed(
            what,
            "Build it with --release and strip its debug information.",
        ));
    }
    let module = std::fs::read(path).map_err(cannot)?;
    if !module.starts_with(b"\0asm") {
        let what = format!(
            "{} is not a WASM module (it does not begin with \\0asm)",
            path.display()
        );
        return Err(CliError::failed(
            what,
            "Build the application for wasm32-unknown-unknown.",
        ));
    }
    Ok(module)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn refused(files: &[(&str, &[u8])]) -> String {
        let directory = tempfile::tempdir().unwrap();
        for (name, bytes) in files {
            std::fs::write(directory.path().join(name), bytes).unwrap();
        }
        Package::read(directory.path(), false).unwrap_err().to_string()
    }

    #[test]
    fn missing_module_has_a_line() {
        let without_key = "application = 'a'\nversion = 1\n";
        assert!(refused(&[("manifest.toml", without_key.as_bytes())]).contains("line 1:"));
        let without_file = format!("{without_key}module = 'a.wasm'");
        assert!(refused(&[("manifest.toml", without_file.as_bytes())]).contains("line 3:"));
    }

    #[test]
    fn invalid_package_errors_name_the_cause() {
        let manifest: &[u8] = b"application = \"a\"\nversion = 1\nmodule = \"a.wasm\"";
        assert!(refused(&[]).contains("manifest.toml"));
        assert!(refused(&[("manifest.toml", b"application = 1")]).contains("manifest"));
        assert!(refused(&[("manifest.toml", b"application = \"a\"\nversion = 1")]).contains("module = "));
        assert!(refused(&[("manifest.toml", b"\xff\xfea\0")]).contains("UTF-16"));
        assert!(refused(&[]).contains("Specify the directory"));
        assert!(refused(&[("manifest.toml", manifest)]).contains("a.wasm"));
        assert!(refused(&[("manifest.toml", manifest), ("a.wasm", b"#!/bin/sh")]).contains("not a WASM module"));
        let schema =
            b"application = \"a\"\nversion = 1\n[[commands]]\nname = \"a\"\n[[commands.schemas]]\nfile = \"a.json\"";
        assert!(refused(&[("manifest.toml", schema)]).contains("a.json"));
        assert!(refused(&[("manifest.toml", schema), ("a.json", b"{")]).contains("a.json"));
        let long = vec![b' '; SCHEMA_BYTES_MAX as usize + 1];
        assert!(refused(&[("manifest.toml", schema), ("a.json", &long)]).contains(&SCHEMA_BYTES_MAX.to_string()));
    }
}
