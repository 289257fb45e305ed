//! The built-in module that runs the jq programs in manifests. It is built from jaq, checked in under `apps/transform`,
//! and installed and called like any application ([`machine::transform`]).
//!
//! A program therefore has the same fuel, depth and memory limits as an application, and all nodes produce the same
//! document, refusal or trap. If the library ran natively, deep recursion would crash the process, and a program could
//! run forever.

mod compat;

use std::sync::LazyLock;

use machine::{
    ApplicationVersion, Applications, Code, Contract, Digest, Manifest, MeterNumber, Stop, TRANSFORM, TransformError,
    Version,
};

use self::compat::reason;
use crate::{Registry, meter};

/// A description of each program in a contract, with the result of compiling it.
pub type Compiled = Vec<(String, Result<(), TransformError>)>;

/// The checked-in module.
pub const MODULE: &[u8] = include_bytes!("../../bundled/transform/transform.wasm");

/// The module's version. Any change to the module requires a new version, because programs that are already active keep
/// using their original module.
pub const VERSION: Version = Version(2);

/// Returns the module's manifest.
#[must_use]
pub fn manifest() -> Manifest {
    Manifest {
        application: TRANSFORM.into(),
        version: VERSION,
        about: "Runs a program in jq on a document".into(),
        commands: Vec::new(),
        queries: vec![TRANSFORM.into()],
        tables: Vec::new(),
        streams: Vec::new(),
    }
}

/// Returns the module's `Code`, with the meter version that new changes should use.
#[must_use]
pub fn code() -> Code {
    static DIGEST: LazyLock<Digest> = LazyLock::new(|| Digest::of(MODULE));
    Code::Wasm {
        module: *DIGEST,
        meter: MeterNumber(meter::METER),
    }
}

/// Compiles each program of a contract with the given version of [`TRANSFORM`].
#[must_use]
pub fn compile(transform: &ApplicationVersion, registry: &Registry, contract: &Contract) -> Compiled {
    let mut host = registry.host();
    let mut compile = |(what, program): (String, &str)| {
        let compiled = machine::compiles(transform, &mut host, program);
        host.end_entry();
        let plainly = |error| match error {
            TransformError::Failed(why) => TransformError::message(reason(why.to_string())),
            TransformError::Stop(stop) => TransformError::Stop(stop),
        };
        (what, compiled.map_err(plainly))
    };
    contract.programs().map(&mut compile).collect()
}

/// Compiles each program of a contract with the built-in module, for use before [`TRANSFORM`] is installed.
#[must_use]
pub fn compile_with_builtin(contract: &Contract) -> Compiled {
    match Builtin::load() {
        Ok(Builtin { version, registry }) => compile(&version, &registry, contract),
        Err(reason) => {
            let untried = || Err(TransformError::Stop(Stop::Park(reason.clone())));
            contract.programs().map(|(what, _)| (what, untried())).collect()
        }
    }
}

/// The built-in module, loaded outside a cluster.
#[non_exhaustive]
pub struct Builtin {
    version: ApplicationVersion,
    registry: Registry,
}

impl Builtin {
    /// Compiles the module, which takes about a second of CPU time.
    ///
    /// # Errors
    /// Returns the reason why this machine cannot run the module.
    pub fn load() -> Result<Builtin, String> {
        let version = ApplicationVersion {
            manifest: manifest(),
            code: code(),
        };
        let registry = Registry::new(Vec::new());
        let prepared = registry.prepare(&version.manifest, &version.code, Some(MODULE));
        prepared.map_err(|error| error.to_string())?;
        Ok(Builtin { version, registry })
    }

    /// Runs the program of an import on a row. Returns `None` if the program filters the row out.
    ///
    /// # Errors
    /// Returns the reason why the program failed.
    pub fn run(&self, program: &str, key: &[u8], document: &[u8]) -> Result<Option<Vec<u8>>, String> {
        match machine::transform_row(&self.version, &mut self.registry.host(), program, (key, document)) {
            Ok(output) => Ok(output.map(Vec::from)),
            Err(TransformError::Failed(failure)) => Err(reason(failure.to_string())),
            Err(TransformError::Stop(stop)) => Err(format!("the program cannot run on this machine: {stop:?}")),
        }
    }
}

#[cfg(test)]
mod tests;
