//! Garbage collection of versions that can no longer be called, and of unused modules.
//!
//! A version is callable if it is active, if a running change may switch or revert to it, or if it is needed to convert
//! a shape in which rows or remainders are still stored. Any other formerly active version is retired by a log entry.
//! From then on, no node needs its code or uses it to read rows, unless it becomes active again. Its manifest remains
//! in the catalog or the archive.
//!
//! Replay still works across retirements. It starts from a snapshot, which contains the modules that existed at its
//! index, and later modules are in the log after it.

use std::collections::BTreeSet;

use crate::{
    Application, ApplicationVersion, Catalog, Code, Decision, Digest, DropModule, Index, Manifest, Module,
    RetireVersion, Shape, TRANSFORM, TimeMs, Version, limits, refused,
};

impl Catalog {
    /// Returns the application's callable versions: the active one, the old and new versions of each open change, and
    /// the versions that convert rows for any of them.
    pub(crate) fn callable(&self, name: &str) -> BTreeSet<Version> {
        let Some(application) = self.applications.get(name) else {
            return BTreeSet::new();
        };
        let open = || self.open_changes(name).map(|(.., upgrade)| upgrade);
        let of_change = open().flat_map(|upgrade| upgrade.from.into_iter().chain([upgrade.to]));
        let mut callable: BTreeSet<Version> = application.active.into_iter().chain(of_change).collect();
        let version = |number: &Version| application.versions.get(number);
        let candidate = open().next_back().and_then(|upgrade| version(&upgrade.to));
        let readers: Vec<&ApplicationVersion> = callable.iter().filter_map(version).collect();
        for reader in &readers {
            for table in &reader.manifest.tables {
                let mut shapes = self.shapes_stored(name, &table.name, candidate);
                let remainders = self.shapes_of_remainders(name, &table.name);
                shapes.extend(&remainders);
                for to in remainders.into_iter().chain([table.shape]) {
                    for from in shapes.iter().filter(|shape| **shape != to) {
                        // Rows are read both by the active version and by a candidate that is tested before its switch.
                        let routes = [None, candidate].map(|it| self.route(reader, it, &table.name, *from, to));
                        let found = routes.into_iter().flatten().flatten();
                        callable.extend(found.map(|(version, _)| version.manifest.version));
                    }
                }
            }
        }
        callable.extend(self.stores(name).iter().filter_map(|store| Some(store.moves()?.to)));
        callable.extend(self.stores(name).iter().filter_map(|store| Some(store.step()?.version)));
        callable.extend(
            self.open_steps(name)
                .flat_map(|it| &it.steps)
                .map(|it| it.bound.version),
        );
        callable
    }

    /// Returns the shapes to which a table's rows are converted in order to maintain their remainders.
    fn shapes_of_remainders(&self, name: &str, table: &str) -> BTreeSet<Shape> {
        let stores = self.stores(name).iter();
        let moves = stores
            .clone()
            .filter_map(|store| store.moves())
            .flat_map(|it| &it.moves);
        let sources = moves.filter(|one| one.spec.from == table).map(|one| one.from_shape);
        let sources = sources.chain(stores.clone().filter_map(|it| Some(it.step()?.old.get(table)?.1)));
        let shapes = stores.filter(|it| it.table == table).filter_map(|it| it.shape());
        shapes.chain(sources).collect()
    }

    /// Returns the next version to retire, if any.
    #[must_use]
    pub fn next_to_retire(&self) -> Option<RetireVersion> {
        self.applications.keys().find_map(|name| {
            let request = |version: &ApplicationVersion| RetireVersion {
                application: name.clone(),
                version: version.manifest.version,
            };
            let callable = self.callable(name);
            let found = self
                .retained_versions(name)
                .find(|version| self.can_retire(version, &callable));
            found.map(request)
        })
    }

    /// Returns whether a retained version can be retired, given its application's callable versions.
    pub(super) fn can_retire(&self, version: &ApplicationVersion, callable: &BTreeSet<Version>) -> bool {
        !callable.contains(&version.manifest.version) && !self.runs_programs(version)
    }

    /// Returns whether `version` is a version of the transform application that a contract or a stream uses. Downcasts need it
    /// for as long as their events can be read.
    fn runs_programs(&self, version: &ApplicationVersion) -> bool {
        let mut contracts = self.contracts.values().flat_map(|versions| versions.values());
        version.manifest.application == TRANSFORM
            && (contracts.any(|contract| contract.transform == Some(version.manifest.version))
                || self
                    .stored_chains()
                    .any(|(_, chain)| chain.transform == Some(version.manifest.version)))
    }

    /// Returns every version whose code a node must prepare, which includes planned versions. The transform application
    /// comes first, because it runs the programs of others.
    pub fn needed(&self) -> impl Iterator<Item = &ApplicationVersion> {
        let is_transform = |name: &str| name == TRANSFORM;
        let (first, others): (Vec<_>, Vec<_>) = self.applications.iter().partition(|(name, _)| is_transform(name));
        first.into_iter().chain(others).flat_map(move |(name, application)| {
            let upcoming = Vec::from_iter(self.upcoming_changes(name).map(|(.., upgrade)| upgrade.to));
            let is_needed = move |number: Version| upcoming.contains(&number) || !self.is_retired(name, number);
            let versions = application.versions.iter();
            let needed = versions.filter(move |(number, _)| is_needed(**number));
            needed.map(|(_, version)| version)
        })
    }

    /// Returns the next module to delete: one that no version needs, and that was not uploaded recently.
    #[must_use]
    pub fn module_to_drop(&self, time: TimeMs) -> Option<Digest> {
        let mut idle = self
            .modules
            .iter()
            .filter(|(_, module)| module.is_idle(time))
            .peekable();
        idle.peek()?;
        let needed = self.modules_needed();
        idle.map(|(digest, _)| *digest).find(|digest| !needed.contains(digest))
    }

    fn modules_needed(&self) -> BTreeSet<Digest> {
        let modules = self.needed().filter_map(|version| match &version.code {
            Code::Wasm { module, .. } => Some(*module),
            Code::Native => None,
        });
        modules.collect()
    }

    /// Returns the shapes in which a table's rows may be stored, now or after the switch to `candidate`.
    pub(crate) fn shapes_stored(
        &self,
        name: &str,
        table: &str,
        candidate: Option<&ApplicationVersion>,
    ) -> BTreeSet<Shape> {
        let shape_of = |manifest: &Manifest| self.spec_in(manifest, table).map(|spec| spec.shape);
        let upcoming = candidate.and_then(|version| shape_of(&version.manifest));
        let conversion = self.conversions.get(name).and_then(|tables| tables.get(table));
        // A finished conversion left every row in its target shape, and only the active version has written since.
        let whole = conversion.filter(|conversion| conversion.done.is_some() && conversion.failed == 0);
        let mut shapes: BTreeSet<Shape> = upcoming.into_iter().collect();
        if let Some(conversion) = whole {
            shapes.insert(conversion.to);
            let active = self.active_version(name);
            shapes.extend(active.and_then(|version| shape_of(&version.manifest)));
        } else {
            let application = self.applications.get(name).into_iter();
            let so_far = application.flat_map(Application::activated_versions);
            shapes.extend(so_far.filter_map(|version| shape_of(&version.manifest)));
            shapes.extend(self.archived_shapes(name, table).map(|(shape, _)| shape));
        }
        shapes
    }
}

impl Module {
    /// Returns whether the module was last uploaded so long ago that no plan is expected to use it.
    fn is_idle(&self, time: TimeMs) -> bool {
        time.0.saturating_sub(self.since.0) >= limits::MODULE_IDLE_MS
    }
}

/// Retires a version, or rejects the request.
pub(crate) fn retire(catalog: &mut Catalog, index: Index, request: RetireVersion) -> Decision {
    let RetireVersion { application, version } = request;
    let retained = catalog
        .retained_versions(&application)
        .find(|retained| retained.manifest.version == version);
    let Some(retained) = retained else {
        let reason = format!("version {version} of {application} was never active, or is already retired");
        return refused("nothing_to_let_go", reason);
    };
    if !catalog.can_retire(retained, &catalog.callable(&application)) {
        let reason = format!("version {version} of {application} is still in use");
        return refused("version_needed", reason);
    }
    catalog.retired.entry(application).or_default().insert(version);
    Decision::Done { index }
}

/// Clears a version's retired mark, for example because it has become active again.
pub(crate) fn unretire(catalog: &mut Catalog, application: &str, version: Version) {
    if let Some(versions) = catalog.retired.get_mut(application) {
        versions.remove(&version);
        if versions.is_empty() {
            catalog.retired.remove(application);
        }
    }
}

/// Checks that a module can be deleted at log time `time`, and returns the rejection otherwise.
pub(crate) fn may_drop(catalog: &Catalog, time: TimeMs, request: &DropModule) -> Result<(), Decision> {
    let digest = request.module;
    let Some(module) = catalog.modules.get(&digest) else {
        return Err(refused("unknown_module", format!("module {digest} does not exist")));
    };
    if catalog.modules_needed().contains(&digest) {
        let reason = format!("module {digest} is required by a version that is still in use");
        return Err(refused("module_needed", reason));
    }
    if !module.is_idle(time) {
        let reason = format!(
            "module {digest} was uploaded recently, and may be needed for a change that is about to be planned"
        );
        return Err(refused("module_needed", reason));
    }
    Ok(())
}
