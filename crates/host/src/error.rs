use machine::{Digest, MeterNumber, Version};

use crate::wasm::meter;

pub use meter::Error as ModuleError;

/// The reason that an application version cannot be prepared to run.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum PrepareError {
    /// The module's bytes do not match the expected digest.
    #[error(
        "the module has digest {found}, but the change expects {expected}: the upload was corrupted or is a \
             different module; upload the module again"
    )]
    DigestMismatch {
        /// The digest recorded in the version's `Code`.
        expected: Digest,
        /// The digest of the actual bytes.
        found: Digest,
    },
    /// The module's bytes were not provided.
    #[error("module {module} is not on this node: upload the module, then try again")]
    ModuleMissing {
        /// The digest recorded in the version's `Code`.
        module: Digest,
    },
    /// The module failed validation. Every node reaches the same result.
    #[error(transparent)]
    Module(#[from] ModuleError),
    /// The module requires a version of the fuel meter that this binary does not have.
    #[error(
        "the change requires meter {required}, but this binary has meter {}: run a binary that has the required \
             meter on this node",
        meter::METER
    )]
    UnknownMeter {
        /// The required meter version.
        required: MeterNumber,
    },
    /// The module uses an unsupported ABI version.
    #[error(
        "the module's abi_version returns {found}, but this binary supports {known}: build the module with the \
         matching SDK"
    )]
    AbiVersion {
        /// The module's ABI version.
        found: i32,
        /// The ABI version that this binary supports.
        known: i32,
    },
    /// The module failed its self-test.
    #[error("the module failed its self-test: {0}; fix it and upload it as a new module")]
    SelfTest(String),
    /// The engine failed to compile the module.
    #[error("the module could not be compiled: {0}; build it with another compiler or setting, or report it")]
    Compile(String),
    /// The version is declared as native, but is not linked into this binary.
    #[error(
        "version {version} of {application} is not linked into this node's binary: run a binary that has it, or install \
         the version as a module"
    )]
    NativeNotLinked { application: String, version: Version },
    /// This machine cannot run modules at all.
    #[error("this machine cannot run modules: {0}")]
    Engine(String),
}

impl PrepareError {
    /// Returns a stable error code.
    #[must_use]
    pub fn code(&self) -> &'static str {
        match self {
            PrepareError::DigestMismatch { .. } => "module_digest_mismatch",
            PrepareError::ModuleMissing { .. } => "module_missing",
            PrepareError::Module(error) => module_code(error),
            PrepareError::UnknownMeter { .. } => "meter_unknown",
            PrepareError::AbiVersion { .. } => "module_abi_version",
            PrepareError::SelfTest(_) => "module_self_test_failed",
            PrepareError::Compile(_) => "module_compile_failed",
            PrepareError::NativeNotLinked { .. } => "native_not_linked",
            PrepareError::Engine(_) => "engine_unavailable",
        }
    }

    /// Returns whether the error is specific to this node, so that a later retry or a different binary may help.
    /// Otherwise, the module itself is invalid and fails on every node.
    #[must_use]
    pub fn is_local(&self) -> bool {
        match self {
            PrepareError::ModuleMissing { .. }
            | PrepareError::UnknownMeter { .. }
            | PrepareError::NativeNotLinked { .. }
            | PrepareError::Engine(_) => true,
            PrepareError::DigestMismatch { .. }
            | PrepareError::Module(_)
            | PrepareError::AbiVersion { .. }
            | PrepareError::SelfTest(_)
            | PrepareError::Compile(_) => false,
        }
    }
}

fn module_code(error: &ModuleError) -> &'static str {
    match error {
        ModuleError::NotWasm => "module_not_wasm",
        ModuleError::Component => "module_is_component",
        ModuleError::Invalid { .. } => "module_invalid",
        ModuleError::FeatureNotAllowed { .. } => "module_feature_not_allowed",
        ModuleError::ModuleTooLarge { .. } => "module_too_large",
        ModuleError::TooMany { .. } => "module_has_too_many",
        ModuleError::ImportNotAllowed { .. } => "module_import_not_allowed",
        ModuleError::ImportNotFunction { .. } => "module_import_not_function",
        ModuleError::ImportType { .. } => "module_import_type",
        ModuleError::ExportMissing { .. } => "module_export_missing",
        ModuleError::ExportType { .. } => "module_export_type",
        ModuleError::MemoryNotExported => "module_memory_not_exported",
        ModuleError::ReservedExport { .. } => "module_export_reserved",
        ModuleError::MemoryTooLarge { .. } => "module_memory_too_large",
        ModuleError::TableTooLarge { .. } => "module_table_too_large",
        ModuleError::Defect { .. } => "module_not_metered",
    }
}
