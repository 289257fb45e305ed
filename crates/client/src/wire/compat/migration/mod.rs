//! The migration and import types of releases 0.2.0 and 0.3.0.

mod request;
mod rows;
mod status;

pub use request::MigrationRequest;
pub use rows::{MigrationRow, MigrationRows};
pub use status::{MigrationDetails, MigrationList, MigrationRecord};

// These types were already extensible in release 0.3.0, so their released names need no conversion.
pub use crate::wire::v1::{
    ImportBatch as ExtendedMigrationRows, ImportRow as ExtendedMigrationRow, MigrationPlan as ExtendedMigrationRequest,
};
