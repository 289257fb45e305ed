//! Planning with a migration's [mapping](super::model::mapping::Mapping): the moves between two versions, validation,
//! and the inverse for a revert. `command::imports` runs the mapping on rows.

mod check;
mod reverse;
mod versions;
