//! The parts that the embedding binary supplies: the checks of modules and programs, and the `documents` application.

use std::sync::Arc;

use bytes::Bytes;
use client::wire::AppManifest;
use machine::{Catalog, Contract, Digest, TransformError};

/// Validates a module's bytes before they are written to the log.
pub type ModuleCheck = Arc<dyn Fn(&[u8]) -> Result<(), InvalidModule> + Send + Sync>;

/// The reason that a [`ModuleCheck`] rejected a module.
#[derive(Debug, thiserror::Error)]
#[error("{message}")]
pub struct InvalidModule {
    /// A stable error code. If the API does not define it, the client receives `module_invalid`.
    pub code: &'static str,
    pub message: String,
}

/// A human-readable description of each program in a manifest, with the result of compiling it.
pub type CompiledPrograms = Vec<(String, Result<(), TransformError>)>;

/// Compiles a manifest's programs in the same way that every node does before the switch.
pub type ProgramCheck = Arc<dyn Fn(&Catalog, &Contract) -> CompiledPrograms + Send + Sync>;

/// The application that implements collections, as a binary embeds it.
#[derive(Debug, Clone)]
pub struct Documents {
    pub(crate) level_2: Release,
    pub(crate) current: Release,
}

impl Documents {
    /// Creates the application from two pairs of manifest and module: `level_2` for clusters below level 3, and
    /// `current` for clusters at level 3 or higher.
    #[must_use]
    pub fn new(level_2: (AppManifest, Bytes), current: (AppManifest, Bytes)) -> Documents {
        Documents {
            level_2: Release::new(level_2.0, level_2.1),
            current: Release::new(current.0, current.1),
        }
    }
}

/// One release of the `documents` application.
#[derive(Debug, Clone)]
pub(crate) struct Release {
    pub manifest: AppManifest,
    pub module: Bytes,
    pub digest: Digest,
}

impl Release {
    fn new(manifest: AppManifest, module: Bytes) -> Release {
        let digest = Digest::of(&module);
        Release {
            manifest,
            module,
            digest,
        }
    }
}
