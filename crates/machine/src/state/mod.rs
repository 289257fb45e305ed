//! The replicated state and its catalog.

pub(crate) mod catalog;
pub(crate) mod checkpoint_meta;
pub(crate) mod comparison;
pub(crate) mod digested_rows;
pub(crate) mod effects;
pub(crate) mod entry_fuel;
pub(crate) mod machine;
pub(crate) mod restore;
pub(crate) mod sessions;
pub(crate) mod settings;
pub(crate) mod system;
