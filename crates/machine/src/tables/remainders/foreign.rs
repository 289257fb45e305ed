//! The stores for the layout of another cluster, which exist from the start of a migration until its cutover is final.
//!
//! The cluster with the later version has the conversions, so it retains the remainders of the other cluster's shapes.

use super::transfer::active_table;
use super::{Contents, Purpose, Store, stores};
use crate::migration::model::mapping::Mapping;
use crate::state::machine::Machine;
use crate::{Catalog, ClusterId, MoveProgram, RowSchema, Shape, StateError, StateRead, Version, record};

impl Catalog {
    /// Returns whether an application has a foreign store with these contents.
    pub(crate) fn has_foreign_store(&self, name: &str, contents: &Contents) -> bool {
        let mut stores = self.stores(name).iter();
        stores.any(|store| store.is_foreign && store.contents == *contents)
    }

    /// Returns the local tables that receive a source table's unlisted fields without a conversion.
    fn verbatim_copies(&self, source: ClusterId, name: &str, table: &str) -> Vec<String> {
        let mut copies = Vec::new();
        for (id, _, migration) in self.migrations_from(source) {
            let plan = &migration.plan;
            let Some(state) = self.replications.get(&id).filter(|_| plan.application == name) else {
                continue;
            };
            for (position, spec) in plan.tables.iter().enumerate() {
                if spec.from == table && state.mapping.changes_only_layout(spec, position) {
                    copies.extend(unconverted_targets(&state.mapping, &spec.to).map(str::to_owned));
                }
            }
        }
        copies
    }
}

fn unconverted_targets<'m>(mapping: &'m Mapping, table: &'m str) -> impl Iterator<Item = &'m str> {
    let moves = mapping.moves_from(table);
    let moves = moves.filter(|one| matches!(one.direction.document, None | Some(MoveProgram::Keep { .. })));
    let unmoved = (!mapping.consumes(table)).then_some(table);
    moves.map(|one| one.target).chain(unmoved)
}

/// The declaration of a table in the active version of a takeover's source.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Declaration {
    pub(super) version: Version,
    pub(super) shape: Shape,
    pub(super) schema: RowSchema,
}
record!(Declaration { version, shape, schema });

impl Machine {
    /// Creates a foreign store, or retains an existing store as one. A marker is never shared, because a change within
    /// this cluster ends its own markers at another time.
    pub(crate) fn open_foreign_store(&mut self, name: &str, table: &str, version: Version, contents: Contents) {
        if self.catalog.has_foreign_store(name, &contents) {
            return;
        }
        let id = match contents {
            Contents::Fields { .. } => stores::add(self.catalog_mut(), name, table, version, contents).id,
            contents => self.open_store(name, table, version, contents).id,
        };
        stores::add_displaced_stores(self.catalog_mut(), name);
        for store in stores::stores_mut(self.catalog_mut(), name) {
            store.is_foreign |= store.id == id;
        }
    }

    /// Protects the fields that only the source's version declares. As after a revert within one cluster, those of a
    /// later version stay protected until they are purged.
    pub(super) fn protect_fields_of(&mut self, source: ClusterId, name: &str, table: &str, theirs: &Declaration) {
        let catalog = self.catalog.clone();
        let Some(own) = catalog.active_version(name).map(|it| it.manifest.version) else {
            return;
        };
        for table in catalog.verbatim_copies(source, name, table) {
            let declared = active_table(&catalog, name, &table).zip(catalog.row_schema(name, own, &table));
            let Some(((rows_of, shape), schema)) = declared else {
                continue;
            };
            if shape != theirs.shape || catalog.variants().covers(schema, &theirs.schema) {
                continue;
            }
            let marker = Contents::Fields {
                rows_of,
                shape,
                schema: theirs.schema.clone(),
                superseded: Vec::new(),
                is_closed: false,
            };
            if theirs.version < own {
                self.open_foreign_store(name, &table, theirs.version, marker);
            } else {
                self.open_store(name, &table, theirs.version, marker);
            }
        }
    }

    /// Discards the values of the other cluster's layout, unless a change within this cluster needs them too.
    pub(crate) fn close_foreign_stores(&mut self, name: &str, state: &dyn StateRead) -> Result<(), StateError> {
        let foreign = self.catalog.stores(name).iter().filter(|store| store.is_foreign);
        let foreign: Vec<Store> = foreign.cloned().collect();
        if foreign.is_empty() {
            return Ok(());
        }
        let catalog = self.catalog_mut();
        stores::stores_mut(catalog, name).for_each(|store| store.is_foreign = false);
        for mut store in foreign {
            store.is_foreign = false;
            if store.is_marker() || catalog.purpose_of(name, &store) == Some(Purpose::Reverted) {
                close(catalog, name, &store);
            }
        }
        self.remove_idle_stores(name, state)
    }
}

/// Discards a store. While the table has rows of a third shape, which still need it, it is only marked as discarded.
fn close(catalog: &mut Catalog, name: &str, closed: &Store) {
    let conversion = catalog.conversions.get(name).and_then(|it| it.get(&closed.table));
    let unfinished = conversion.filter(|it| it.done.is_none() && !closed.is_marker());
    let Some(active) = unfinished.map(|it| it.to) else {
        return stores::discard(catalog, name, &|store| store.id == closed.id);
    };
    for store in stores::stores_mut(catalog, name).filter(|store| store.id == closed.id) {
        if let Contents::Shape { successor, .. } = &mut store.contents {
            *successor = Some(active);
        }
    }
}
