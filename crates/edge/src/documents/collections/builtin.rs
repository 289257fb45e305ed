//! The built-in `documents` application: which module a cluster runs, and the manifests that are derived from it.

use client::wire::{AppManifest, ChangePlan, Code, CodeSource, TableDeclaration};
use machine::limits::CONTRACT_BYTES_MAX;
use machine::{Catalog, Feature, TIMERS};
use serde_json::{Map, Value};

use super::manifest::has;
use super::{APPLICATION, expiry};
use crate::codes::ApiError;
use crate::service::Api;
use crate::service::embedded::{Documents, Release};
use crate::tables::spec;

/// The key prefix of the configuration entries that tell the module which collections have an index.
const INDEXED: &str = "/indexed/";

impl Release {
    /// Returns whether the cluster runs this module.
    pub fn is_active(&self, catalog: &Catalog) -> bool {
        let code = catalog.active_version(APPLICATION).map(|version| &version.code);
        matches!(code, Some(machine::Code::Wasm { module, .. }) if *module == self.digest)
    }

    /// Returns the plan that activates `manifest` with this module.
    pub fn plan(&self, manifest: AppManifest) -> ChangePlan {
        let mut plan = ChangePlan::new(manifest, CodeSource::module(self.digest.to_string()));
        plan.finalize = true;
        plan
    }
}

impl Documents {
    /// Returns the release for the cluster's level.
    pub(super) fn release(&self, catalog: &Catalog) -> &Release {
        if catalog.has(Feature::DocumentsUpgrade) {
            &self.current
        } else {
            &self.level_2
        }
    }

    /// Returns whether a user has installed their own application under the name `documents`.
    fn is_foreign(&self, catalog: &Catalog) -> bool {
        let active = catalog.active_version(APPLICATION);
        active.is_some_and(|version| version.manifest.about != self.current.manifest.about)
    }

    /// Returns the built-in manifest with the tables and configuration of the active version. Other versions are not
    /// read.
    fn active_manifest(&self, catalog: &Catalog) -> Result<Option<AppManifest>, ApiError> {
        let Some(active) = catalog
            .active_version(APPLICATION)
            .filter(|_| !self.is_foreign(catalog))
        else {
            return Ok(None);
        };
        self.manifest_of(catalog, &active.manifest).map(Some)
    }

    /// Returns the built-in manifest with the tables and configuration of a stored version.
    pub(super) fn manifest_of(&self, catalog: &Catalog, stored: &machine::Manifest) -> Result<AppManifest, ApiError> {
        let contract = catalog.contract(APPLICATION, stored.version);
        let mut indexes = spec::show_indexes(contract);
        let tables = stored.tables.iter().map(|table| {
            let mut table = spec::show_table(table);
            table.indexes = indexes.remove(&table.name).unwrap_or_default();
            table
        });
        let mut config = parse_config(contract.map_or("", |contract| &contract.config))?;
        // Do not carry over the timers. They are set only once, when their version becomes active.
        config.remove(TIMERS);
        config.retain(|name, _| !name.starts_with(INDEXED));
        let mut manifest = self.release(catalog).manifest.clone();
        manifest.tables = tables.collect();
        manifest.config = config;
        Ok(manifest)
    }

    /// Applies `alter` to the active manifest. Returns `None` if neither the manifest nor the module would change.
    pub(super) fn next_manifest(
        &self,
        catalog: &Catalog,
        alter: &(dyn Fn(&mut AppManifest) + Send + Sync),
    ) -> Result<Option<AppManifest>, ApiError> {
        if !catalog.has(Feature::Config) {
            let detail = format!(
                "collections require cluster level {}, so the request had no effect: raise the level first \
                     (seachange level raise)",
                Feature::Config.level()
            );
            return Err(ApiError::new(Code::ChangeRefused, detail));
        }
        self.check_origin(catalog)?;
        let release = self.release(catalog);
        let active = self.active_manifest(catalog)?;
        let mut manifest = active.clone().unwrap_or_else(|| release.manifest.clone());
        alter(&mut manifest);
        if let Some(active) = &active {
            super::conversion::check_preserved(catalog, active, &manifest)?;
        }
        let has_upgrade = catalog.has(Feature::DocumentsUpgrade);
        if active.as_ref() == Some(&manifest) && (!has_upgrade || release.is_active(catalog)) {
            return Ok(None);
        }
        let own_tables = release.manifest.tables.iter();
        let missing: Vec<TableDeclaration> = own_tables
            .filter(|table| !has(&manifest, &table.name))
            .cloned()
            .collect();
        manifest.tables.extend(missing);
        manifest.module = None;
        manifest.version = next_version(catalog);
        if let Some(active) = active.filter(|_| has_upgrade) {
            if self.level_2.is_active(catalog) {
                expiry::adopt_history(catalog, &mut manifest);
            }
            expiry::follow_rules(catalog, &active, &mut manifest);
        }
        if has_upgrade {
            list_indexed(&mut manifest);
        }
        Ok(Some(manifest))
    }

    /// Fails if a user has installed their own application under the name `documents`.
    pub(super) fn check_origin(&self, catalog: &Catalog) -> Result<(), ApiError> {
        if self.is_foreign(catalog) {
            let detail =
                "a user-installed application is named documents and will not be modified; the request had no effect";
            return Err(ApiError::new(Code::ChangeRefused, detail));
        }
        Ok(())
    }
}

/// Records in the configuration which collections have an index, so that the module rejects duplicate JSON keys in
/// their documents.
fn list_indexed(manifest: &mut AppManifest) {
    let mut config = manifest.config.clone();
    let indexed = manifest.tables.iter().filter(|table| !table.indexes.is_empty());
    config.extend(indexed.map(|table| (format!("{INDEXED}{}", table.name), Value::Bool(true))));
    // Omit the list if it does not fit. Rules stored by 0.2.0 can fill the configuration, and that must not block the
    // upgrade or a drop.
    if serde_json::to_vec(&config).is_ok_and(|config| config.len() <= CONTRACT_BYTES_MAX) {
        manifest.config = config;
    }
}

/// Parses a stored configuration. Treating an unreadable one as empty would drop every rule at the next change.
pub(super) fn parse_config(config: &str) -> Result<Map<String, Value>, ApiError> {
    if config.is_empty() {
        return Ok(Map::new());
    }
    json::parse_object(config).map_err(|error| {
        ApiError::new(
            Code::Internal,
            format!("cannot read the rules of the collections: {error}"),
        )
    })
}

/// Returns a version number that is higher than that of every stored version.
pub(crate) fn next_version(catalog: &Catalog) -> u32 {
    let application = catalog.applications.get(APPLICATION);
    let stored = application.and_then(|application| application.versions.keys().next_back());
    let switched = application.and_then(|application| application.history.last());
    let highest = stored.max(switched.map(|(_, version)| version));
    highest.map_or(0, |version| version.0) + 1
}

impl Api {
    pub(super) fn builtin(&self) -> Result<&Documents, ApiError> {
        self.documents.as_ref().ok_or_else(|| {
            let detail = "this binary does not include the documents application, so the request had no effect: use a node \
                 that includes it";
            ApiError::new(Code::NotFound, detail)
        })
    }

    /// Returns the manifest that defines the collections, or `None` if the application is not installed.
    pub(super) fn collections_manifest(&self, catalog: &Catalog) -> Result<Option<AppManifest>, ApiError> {
        let documents = self.documents.as_ref();
        documents.map_or(Ok(None), |documents| documents.active_manifest(catalog))
    }
}
