//! Markers for the tables in which one version declares fields that another does not.
//!
//! The fields stay in their rows. Only writes to a marked table pay for preserving them. A marker has a copy of its
//! schema, because its version can be archived.

use super::{Contents, Store, stores};
use crate::manifest::TableSpec;
use crate::tables::model::moves::Side;
use crate::tables::model::schema::{Variants, declares_more};
use crate::{Catalog, Contract, Feature, Manifest, RowSchema, Shape, TableId, Upgrade, Version};

/// The number of superseded schemas in a marker, each of which costs a write another pass. Fields that further versions
/// drop stay in their rows. Changing this requires a new level.
const SUPERSEDED_MAX: usize = 4;

impl Variants {
    /// Returns whether `schema` declares every field of `other`.
    pub(crate) fn covers(self, schema: &RowSchema, other: &RowSchema) -> bool {
        !declares_more(other.parsed(), schema.parsed(), self)
    }
}

/// Returns a version's schema for the table, if the version uses the same shape.
fn schema_in<'c>(catalog: &'c Catalog, name: &str, version: Version, table: &TableSpec) -> Option<&'c RowSchema> {
    let manifest = &catalog.applications.get(name)?.versions.get(&version)?.manifest;
    manifest.table(&table.name).filter(|it| it.shape == table.shape)?;
    catalog.row_schema(name, version, &table.name)
}

/// Returns the version and the schema of the rows and remainders that an earlier change left in the table's shape.
pub(crate) fn last_writer<'c>(catalog: &'c Catalog, name: &str, table: &TableSpec) -> Option<(Version, &'c RowSchema)> {
    let contents = Contents::Shape {
        rows_of: *catalog.applications.get(name)?.tables.get(&table.name)?,
        shape: table.shape,
        successor: None,
    };
    let version = catalog.stores(name).iter().find(|it| it.contents == contents)?.version;
    Some((version, schema_in(catalog, name, version, table)?))
}

/// A table of an upgrade's new version.
struct Table {
    spec: TableSpec,
    id: TableId,
    /// The previous version's schema, if the rows are neither converted nor moved.
    old: Option<RowSchema>,
    new: Option<RowSchema>,
}

impl Table {
    fn side(&self) -> Side<'_> {
        Side {
            name: &self.spec.name,
            id: self.id,
            shape: self.spec.shape,
        }
    }
}

/// Returns the tables of an upgrade's new version, which must be active or a revert target.
fn tables(catalog: &Catalog, upgrade: &Upgrade) -> Vec<Table> {
    let name = &upgrade.application;
    let application = catalog
        .applications
        .get(name)
        .filter(|_| catalog.has(Feature::RowSchemas));
    let version = application.and_then(|application| application.versions.get(&upgrade.to));
    let specs = version.into_iter().flat_map(|it| &it.manifest.tables);
    let tables = specs.filter_map(|spec| {
        let id = catalog.table_of(name, upgrade.to, &spec.name)?;
        let from = upgrade
            .from
            .filter(|_| upgrade.tables_before.get(&spec.name) == Some(&id));
        Some(Table {
            spec: spec.clone(),
            id,
            old: from.and_then(|from| schema_in(catalog, name, from, spec)).cloned(),
            new: schema_in(catalog, name, upgrade.to, spec).cloned(),
        })
    });
    tables.collect()
}

/// Protects the fields of `declared`, unless `other` declares all of them.
fn mark(catalog: &mut Catalog, name: &str, table: Side<'_>, version: Version, declared: &RowSchema, other: &RowSchema) {
    let variants = catalog.variants();
    if variants.covers(other, declared) {
        return;
    }
    stores::remove(catalog, name, &|store| match &store.contents {
        Contents::Fields {
            rows_of, shape, schema, ..
        } => (*rows_of, *shape) == (table.id, table.shape) && variants.covers(declared, schema) && !store.is_foreign,
        Contents::Shape { .. } | Contents::Moved { .. } | Contents::Displaced { .. } | Contents::Step { .. } => false,
    });
    let contents = Contents::Fields {
        rows_of: table.id,
        shape: table.shape,
        schema: declared.clone(),
        superseded: Vec::new(),
        is_closed: false,
    };
    stores::add(catalog, name, table.name, version, contents);
    stores::add_displaced_stores(catalog, name);
}

/// Protects the fields of a reverted or replaced version whose shape the new version adopts.
fn mark_adopted(catalog: &mut Catalog, name: &str, table: &Table) {
    if let (None, Some(new)) = (&table.old, &table.new)
        && let Some((version, schema)) = last_writer(catalog, name, &table.spec)
    {
        let schema = schema.clone();
        mark(catalog, name, table.side(), version, &schema, new);
    }
}

/// Marks the tables at a revertible switch. An automatic revert runs the old version before it updates the catalog, so
/// the new version's fields are already marked here.
pub(super) fn open(catalog: &mut Catalog, upgrade: &Upgrade) {
    let name = &upgrade.application;
    for table in tables(catalog, upgrade) {
        mark_adopted(catalog, name, &table);
        if let (Some(from), Some(old), Some(new)) = (upgrade.from, &table.old, &table.new) {
            mark(catalog, name, table.side(), from, old, new);
            mark(catalog, name, table.side(), upgrade.to, new, old);
        }
    }
    if catalog
        .switched_migration(name)
        .is_some_and(|(.., it)| it.from == upgrade.from)
    {
        for_each_moved(catalog, name, &|catalog, sides| mark_moved(catalog, upgrade, sides));
    }
}

/// A source table and the table that receives its rows.
type Sides<'a> = (Side<'a>, Side<'a>);

/// Visits the tables between which the application's moves and steps copy undeclared fields.
fn for_each_moved(catalog: &mut Catalog, name: &str, visit: &dyn Fn(&mut Catalog, Sides<'_>)) {
    let moves = catalog.moving(name).map(|it| it.moves.clone()).unwrap_or_default();
    for one in moves.iter().filter(|one| one.copies_unlisted_fields()) {
        visit(catalog, one.sides(false));
    }
    for step in catalog.stepping(name).map(|it| it.steps.clone()).unwrap_or_default() {
        for sides in step.bound.counterparts() {
            visit(catalog, sides);
        }
    }
}

/// Adds the markers that the revertible upgrades lack because they switched without [`Feature::VariantFields`].
pub(crate) fn mark_open_upgrades(catalog: &mut Catalog) {
    let changes = catalog.applications.values().filter_map(|it| it.reversible);
    let upgrades: Vec<Upgrade> = changes.filter_map(|it| catalog.upgrade(it).cloned()).collect();
    for upgrade in upgrades {
        let (name, from, to) = (&upgrade.application, upgrade.from.unwrap_or_default(), upgrade.to);
        let mark_both = |catalog: &mut Catalog, (source, target): Sides<'_>| {
            let old = catalog.row_schema(name, from, source.name).cloned();
            let Some((old, new)) = old.zip(catalog.row_schema(name, to, target.name).cloned()) else {
                return;
            };
            for (table, version, declared, other) in [(target, from, &old, &new), (source, to, &new, &old)] {
                if Variants::Merged.covers(other, declared) {
                    mark(catalog, name, table, version, declared, other);
                }
            }
        };
        for table in tables(catalog, &upgrade).iter().filter(|it| it.old.is_some()) {
            mark_both(catalog, (table.side(), table.side()));
        }
        for_each_moved(catalog, name, &mark_both);
    }
}

/// Adds the markers that a formerly active version lacks because it ran without [`Feature::VariantFields`].
///
/// A finalized upgrade is no exception, because it did not report that it dropped these fields.
pub(crate) fn mark_earlier_version(catalog: &mut Catalog, earlier: &Manifest, contract: &Contract) {
    let (name, before) = (&earlier.application, catalog.clone());
    let Some(application) = before.applications.get(name) else {
        return;
    };
    let upgrade = application.reversible.and_then(|it| before.upgrade(it));
    let previous = upgrade.and_then(|it| Some((it.from?, &it.tables_before)));
    for (version, ids) in previous
        .into_iter()
        .chain(application.active.zip(Some(&application.tables)))
    {
        let specs = application.versions.get(&version).into_iter();
        for spec in specs.flat_map(|it| &it.manifest.tables) {
            let Some((id, own)) = ids.get(&spec.name).zip(before.row_schema(name, version, &spec.name)) else {
                continue;
            };
            let table = Side {
                name: &spec.name,
                id: *id,
                shape: spec.shape,
            };
            let same = earlier.table(&spec.name).filter(|it| it.shape == spec.shape);
            let moved = contract.moves.iter().filter(|it| it.from == spec.name).map(|it| &it.to);
            let names = same.map(|it| &it.name).into_iter().chain(moved);
            for declared in names.filter_map(|it| contract.row_schemas.get(it)) {
                if Variants::Merged.covers(own, declared) {
                    mark(catalog, name, table, earlier.version, declared, own);
                }
            }
        }
    }
}

/// Protects each version's fields in the table that the other version writes.
fn mark_moved(catalog: &mut Catalog, upgrade: &Upgrade, (source, target): Sides<'_>) {
    let (name, from) = (&upgrade.application, upgrade.from.unwrap_or_default());
    let old = catalog.row_schema(name, from, source.name).cloned();
    let Some((old, new)) = old.zip(catalog.row_schema(name, upgrade.to, target.name).cloned()) else {
        return;
    };
    // The copied rows also contain the fields of reverted and replaced versions.
    let inherited = catalog.stores(name).to_vec();
    for mut store in inherited {
        if let Contents::Fields {
            rows_of,
            shape,
            is_closed: false,
            ..
        } = &mut store.contents
            && (*rows_of, *shape) == (source.id, source.shape)
        {
            (*rows_of, *shape) = (target.id, target.shape);
            if catalog.stores(name).iter().all(|it| it.contents != store.contents) {
                stores::add(catalog, name, target.name, store.version, store.contents);
            }
        }
    }
    mark(catalog, name, target, from, &old, &new);
    mark(catalog, name, source, upgrade.to, &new, &old);
}

/// Removes the previous version's markers from the target of finalized moves, and returns the last one's schema.
fn unmark_moved(catalog: &mut Catalog, upgrade: &Upgrade, table: TableId) -> Option<RowSchema> {
    let name = &upgrade.application;
    let is_own = |it: &Store| it.is_marker() && !it.is_foreign && it.rows_of() == Some(table);
    let is_old = |it: &Store| is_own(it) && Some(it.version) == upgrade.from;
    let last = catalog.stores(name).iter().rfind(|it| is_old(it))?.contents.clone();
    stores::remove(catalog, name, &is_old);
    let Contents::Fields { schema, .. } = last else {
        return None;
    };
    Some(schema)
}

/// Closes the markers of the shape that a finalized upgrade has replaced, so that the conversion displaces their fields.
fn close_replaced(catalog: &mut Catalog, upgrade: &Upgrade, table: &Table) {
    let name = &upgrade.application;
    let reshaped = stores::reshaped(catalog, upgrade)
        .into_iter()
        .find(|it| it.id == table.id);
    let last = upgrade
        .from
        .and_then(|from| catalog.row_schema(name, from, &table.spec.name));
    let Some((reshaped, last)) = reshaped.zip(last.cloned()) else {
        return;
    };
    for store in stores::stores_mut(catalog, name) {
        if let Contents::Fields {
            rows_of,
            shape,
            superseded,
            is_closed,
            ..
        } = &mut store.contents
            && (*rows_of, *shape) == (table.id, reshaped.from)
            && !*is_closed
        {
            superseded.push(last.clone());
            *is_closed = true;
        }
    }
}

impl Catalog {
    /// Returns how this level compares the fields of two schemas.
    pub(crate) fn variants(&self) -> Variants {
        if self.has(Feature::VariantFields) {
            Variants::Separate
        } else {
            Variants::Merged
        }
    }

    /// Returns a table's shape, and its old and new schema, if a switched upgrade drops fields without converting it.
    #[must_use]
    pub fn narrowed_schemas(&self, upgrade: &Upgrade, table: &str) -> Option<(Shape, RowSchema, RowSchema)> {
        let table = tables(self, upgrade).into_iter().find(|it| it.spec.name == table)?;
        let (old, new) = table.old.zip(table.new)?;
        (!self.variants().covers(&new, &old)).then_some((table.spec.shape, old, new))
    }
}

/// Removes the markers whose fields the active version and every revert target declare, so that they no longer slow
/// writes down.
pub(crate) fn remove_covered(catalog: &mut Catalog, name: &str) {
    let targets = catalog.switched_changes(name).filter_map(|(.., upgrade)| upgrade.from);
    let versions = Vec::from_iter(targets.chain(catalog.applications.get(name).and_then(|it| it.active)));
    let is_covered = |store: &&Store| {
        let Contents::Fields {
            rows_of, shape, schema, ..
        } = &store.contents
        else {
            return false;
        };
        let table = TableSpec {
            name: store.table.clone(),
            shape: *shape,
            converts: Vec::new(),
        };
        let declares = |version: &Version| {
            catalog.table_of(name, *version, &table.name) == Some(*rows_of)
                && schema_in(catalog, name, *version, &table).is_some_and(|it| catalog.variants().covers(it, schema))
        };
        // A marker from another cluster also protects fields that its schema lacks.
        let is_local = !store.is_foreign && schema_in(catalog, name, store.version, &table) == Some(schema);
        is_local && !store.is_closed_marker() && versions.iter().all(declares)
    };
    let covered = Vec::from_iter(catalog.stores(name).iter().filter(is_covered).map(|store| store.id));
    stores::remove(catalog, name, &|store| covered.contains(&store.id));
}

/// Ends the protection of the fields that a finalized version has adopted or dropped.
pub(super) fn close(catalog: &mut Catalog, upgrade: &Upgrade) {
    let (name, variants) = (&upgrade.application, catalog.variants());
    for mut table in tables(catalog, upgrade) {
        mark_adopted(catalog, name, &table);
        close_replaced(catalog, upgrade, &table);
        if upgrade.tables_before.get(&table.spec.name) != Some(&table.id) {
            table.old = unmark_moved(catalog, upgrade, table.id);
        }
        let is_of_table =
            |store: &Store| store.rows_of() == Some(table.id) && !store.is_closed_marker() && !store.is_foreign;
        // A later migration may have reshaped the table.
        let active = catalog
            .active_version(name)
            .and_then(|it| it.manifest.table(&table.spec.name));
        let active_shape = active.map(|it| it.shape);
        let is_covered = |schema: &RowSchema| table.old.iter().chain(&table.new).any(|it| variants.covers(it, schema));
        stores::remove(catalog, name, &|store| match &store.contents {
            Contents::Fields { shape, schema, .. } if *shape == table.spec.shape => {
                is_of_table(store) && is_covered(schema)
            }
            Contents::Fields { shape, .. } => is_of_table(store) && Some(*shape) != active_shape,
            Contents::Shape { .. } | Contents::Moved { .. } | Contents::Displaced { .. } | Contents::Step { .. } => {
                false
            }
        });
        for store in stores::stores_mut(catalog, name).filter(|store| is_of_table(store)) {
            if let Contents::Fields { shape, superseded, .. } = &mut store.contents
                && *shape == table.spec.shape
                && let (Some(old), Some(new)) = (&table.old, &table.new)
                && superseded.len() < SUPERSEDED_MAX
                && !variants.covers(new, old)
            {
                superseded.push(old.clone());
            }
        }
    }
}
