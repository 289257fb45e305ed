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

/// Compiles each program of a contract with the built-in module, for use before [`TRANSFORM`] is installed. This first
/// compiles the module itself, which takes about a second of CPU time.
#[must_use]
pub fn compile_with_builtin(contract: &Contract) -> Compiled {
    let transform = ApplicationVersion {
        manifest: manifest(),
        code: code(),
    };
    let registry = Registry::new(Vec::new());
    match registry.prepare(&transform.manifest, &transform.code, Some(MODULE)) {
        Ok(_) => compile(&transform, &registry, contract),
        Err(error) => {
            let untried = || Err(TransformError::Stop(Stop::Park(error.to_string())));
            contract.programs().map(|(what, _)| (what, untried())).collect()
        }
    }
}

#[cfg(test)]
mod tests;
