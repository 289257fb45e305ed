//! The checks of modules and programs that the embedding binary supplies.

use std::sync::Arc;

use machine::{Catalog, Contract, TransformError};

/// Validates a module's bytes before they are written to the log. An error contains a stable code and a human-readable
/// message.
pub type ModuleCheck = Arc<dyn Fn(&[u8]) -> Result<(), (String, String)> + Send + Sync>;

/// A human-readable description of each program in a manifest, with the result of compiling it.
pub type CompiledPrograms = Vec<(String, Result<(), TransformError>)>;

/// Compiles a manifest's programs in the same way that every node does before the switch.
pub type ProgramCheck = Arc<dyn Fn(&Catalog, &Contract) -> CompiledPrograms + Send + Sync>;
