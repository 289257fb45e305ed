use machine::Digest;
use wasmtime::{InstancePre, ModuleExport};

use super::engine::{Engine, with_guest_stack};
use super::guest::Guest;
use super::meter::{BUDGET_GLOBAL, DEPTH_GLOBAL, START_EXPORT};
use super::names::Names;
use super::{Instance, instrument, messages};
use crate::PrepareError;

/// An instrumented, compiled and self-tested module that is ready to instantiate.
pub(crate) struct Module {
    /// The engine for which the module was compiled.
    pub(super) engine: Engine,
    /// The module with its imports already resolved, for fast instantiation.
    pub(super) pre: InstancePre<Guest>,
    /// The locations of the module's exports.
    pub(super) exports: Exports,
    /// Function names, for backtraces.
    pub(super) names: Names,
    instrumented: Digest,
}

/// Exports of a module, looked up once.
pub(super) struct Exports {
    pub(super) memory: ModuleExport,
    pub(super) budget: ModuleExport,
    pub(super) depth: ModuleExport,
    pub(super) start: Option<ModuleExport>,
    pub(super) messages: Option<ModuleExport>,
    pub(super) abi_version: ModuleExport,
    pub(super) buffer: ModuleExport,
    pub(super) apply: ModuleExport,
    pub(super) query: ModuleExport,
    pub(super) migrate: ModuleExport,
}

impl Module {
    /// Instruments, compiles and self-tests an uploaded module.
    ///
    /// # Errors
    /// Fails if the module is invalid, does not compile, or fails its self-test.
    pub(crate) fn prepare(source: &[u8]) -> Result<Module, PrepareError> {
        let instrumented = instrument(source)?;
        let engine = Engine::shared()?;
        let mut module = Module::compile(&engine, &instrumented)?;
        module.names = Names::of(source);
        with_guest_stack(|| Instance::self_test(&module))?;
        Ok(module)
    }

    /// Compiles an instrumented module.
    ///
    /// # Errors
    /// Fails if the module does not compile.
    pub(super) fn compile(engine: &Engine, instrumented: &[u8]) -> Result<Module, PrepareError> {
        let failed = |error: wasmtime::Error| PrepareError::Compile(format!("{error:#}"));
        #[cfg(debug_assertions)]
        let compile = || super::code_cache::compile(&engine.wasmtime, instrumented);
        #[cfg(not(debug_assertions))]
        let compile = || wasmtime::Module::new(&engine.wasmtime, instrumented);
        // Cranelift has large stack frames, especially in development builds.
        let compiled = with_guest_stack(compile).map_err(failed)?;
        let find = |name: &str| {
            let missing = || PrepareError::Compile(format!("the instrumented module lost its export {name}"));
            compiled.get_export_index(name).ok_or_else(missing)
        };
        let exports = Exports {
            memory: find("memory")?,
            budget: find(BUDGET_GLOBAL)?,
            depth: find(DEPTH_GLOBAL)?,
            start: compiled.get_export_index(START_EXPORT),
            messages: messages::find(&compiled),
            abi_version: find("abi_version")?,
            buffer: find("buffer")?,
            apply: find("apply")?,
            query: find("query")?,
            migrate: find("migrate")?,
        };
        let pre = engine.linker.instantiate_pre(&compiled).map_err(failed)?;
        Ok(Module {
            engine: engine.clone(),
            pre,
            exports,
            names: Names::default(),
            instrumented: Digest::of(instrumented),
        })
    }

    /// Returns the digest of the instrumented module, which nodes compare.
    pub(crate) fn instrumented(&self) -> Digest {
        self.instrumented
    }
}
