//! Module validation errors.

/// The reason that a module was rejected.
///
/// The messages are for humans. They quote the parser, whose wording changes between versions, so a replicated reply
/// contains [`Error::code`] instead.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The bytes do not start with a WebAssembly header.
    #[error(
        "the data is not a WebAssembly module (it does not start with \\0asm and version 1): upload the \
             unmodified .wasm file of a core module"
    )]
    NotWasm,
    /// A component instead of a core module.
    #[error(
        "this is a WebAssembly component, but applications must be core modules: build for \
             wasm32-unknown-unknown, and skip the step that creates a component"
    )]
    Component,
    /// The module violates the WebAssembly specification.
    #[error(
        "the module is not valid WebAssembly (at byte {offset}: {reason}): it was corrupted in transit or \
             miscompiled; build it again"
    )]
    Invalid {
        /// The byte offset of the error in the module.
        offset: usize,
        /// The parser's message.
        reason: String,
    },
    /// The module uses a feature that may be nondeterministic, or that the meter does not support.
    #[error(
        "the module uses {feature}, which applications may not use because every replica must get the same result at a known cost (at byte {offset}: {reason}): {advice}"
    )]
    FeatureNotAllowed {
        /// The feature's name.
        feature: &'static str,
        /// The byte offset of the first use in the module.
        offset: usize,
        /// The parser's message.
        reason: String,
        /// Instructions for building without the feature.
        advice: &'static str,
    },
    /// The module as a whole is too large.
    #[error(
        "the module has {bytes} bytes and the limit is {limit}: strip debug information, build for size, or split the application"
    )]
    ModuleTooLarge {
        /// The module's size in bytes.
        bytes: usize,
        /// The policy's limit.
        limit: usize,
    },
    /// The module exceeds a limit on the number or size of its parts.
    #[error(
        "the module has {found} {what} and the limit is {limit}, which keeps compilation fast on every node: \
             split the code, or optimize the build for size"
    )]
    TooMany {
        /// A description of the counted items, such as "locals in one function".
        what: &'static str,
        /// The actual count.
        found: u64,
        /// The policy's limit.
        limit: u64,
    },
    /// An import that is not a host function.
    #[error(
        "the module imports {module}.{name}, which the host does not provide: import only the functions of the \
             application interface (a wasi or env import usually comes from a library that expects an operating \
             system)"
    )]
    ImportNotAllowed {
        /// The import's namespace.
        module: String,
        /// The import's name.
        name: String,
    },
    /// An import that is a memory, a table, a global or a tag.
    #[error(
        "the module imports {module}.{name} as a {kind}, and only functions may be imported: define it in the module and export it"
    )]
    ImportNotFunction {
        /// The import's namespace.
        module: String,
        /// The import's name.
        name: String,
        /// The kind of the import.
        kind: &'static str,
    },
    /// An allowed import that is declared with the wrong type.
    #[error(
        "the module imports {module}.{name} with type {found}, but the host provides it with type {expected}: \
             use the declarations of the interface version that you import"
    )]
    ImportType {
        /// The import's namespace.
        module: String,
        /// The import's name.
        name: String,
        /// The host's type.
        expected: String,
        /// The module's type.
        found: String,
    },
    /// A required function is not exported.
    #[error(
        "the module does not export the function {name} of type {expected}, which the host calls: export it under exactly this name"
    )]
    ExportMissing {
        /// The export's name.
        name: &'static str,
        /// The required type.
        expected: String,
    },
    /// A required export has the wrong type, or is not a function.
    #[error("the module exports {name} as {found}, but the host calls it as {expected}: change its declaration")]
    ExportType {
        /// The export's name.
        name: &'static str,
        /// The required type.
        expected: String,
        /// The actual type.
        found: String,
    },
    /// No memory is exported under the name `memory`.
    #[error(
        "the module does not export its memory under the name memory, which the host uses to pass data: export \
             it (compilers do so by default)"
    )]
    MemoryNotExported,
    /// An export uses a name that is reserved for the meter.
    #[error(
        "the module exports {name}, but names that begin with seachange: are reserved for the host: rename the export"
    )]
    ReservedExport {
        /// The export's name.
        name: String,
    },
    /// The memory's minimum is above the limit.
    #[error(
        "the module requires a memory of at least {pages} pages of 64 KiB and the limit is {limit}: reduce its \
             initial memory or its static data"
    )]
    MemoryTooLarge {
        /// The module's minimum.
        pages: u64,
        /// The policy's limit.
        limit: u32,
    },
    /// The table's minimum is above the limit.
    #[error(
        "the module requires a table of at least {elements} elements and the limit is {limit}: use fewer \
             function pointers, or split the application"
    )]
    TableTooLarge {
        /// The module's minimum.
        elements: u64,
        /// The policy's limit.
        limit: u32,
    },
    /// The instrumented module would be invalid. No guest should be able to cause this.
    #[error(
        "the meter could not instrument the module ({reason}): this is a bug in the host; report it with the \
             module, and keep running the previous version"
    )]
    Defect {
        /// A description of the failure.
        reason: String,
    },
}

impl Error {
    pub(super) fn defect(reason: impl Into<String>) -> Error {
        Error::Defect { reason: reason.into() }
    }
}

impl From<wasmparser::Error> for Error {
    fn from(error: wasmparser::Error) -> Self {
        Error::Invalid {
            offset: error.offset(),
            reason: quoted(error.message()),
        }
    }
}

impl From<wasm_encoder::reencode::Error> for Error {
    fn from(error: wasm_encoder::reencode::Error) -> Self {
        match error {
            wasm_encoder::reencode::Error::ParseError(error) => error.into(),
            other => Error::defect(other.to_string()),
        }
    }
}

/// Truncates a guest-provided string to a length that is suitable for a log line.
pub(super) fn quoted(text: &str) -> String {
    const CHARS_MAX: usize = 200;
    match text.char_indices().nth(CHARS_MAX) {
        None => text.to_owned(),
        Some((end, _)) => format!("{}…", &text[..end]),
    }
}
