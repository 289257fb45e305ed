//! Compilation of a planned version's manifest programs before the plan is written to the log.

use client::wire::{Code, PlanCheck, Verdict};
use machine::{Contract, Manifest, TransformError, Upcast};

use crate::codes::{ApiError, manifest_pointer};
use crate::service::Api;
use crate::service::embedded::CompiledPrograms;

/// Rejects a plan with a program that does not compile. No node could prepare such a plan, and it would block all other
/// plans.
pub(crate) async fn require(api: &Api, manifest: &Manifest, contract: Option<&Contract>) -> Result<(), ApiError> {
    let checks = check(api, manifest, contract).await?;
    let Some(refused) = checks.into_iter().find(|check| check.verdict == Verdict::Refused) else {
        return Ok(());
    };
    reject(Code::ManifestInvalid, Some(refused.what)).map_err(|error| error.with_pointer(refused.pointer))
}

/// Rejects a standalone program, such as a migration's, if it does not compile.
pub(crate) async fn require_program(api: &Api, program: &str) -> Result<(), ApiError> {
    let contract = Contract {
        upcasts: vec![Upcast {
            command: String::new(),
            from: 1,
            to: 2,
            program: program.to_owned(),
        }],
        ..Contract::default()
    };
    let compiled = compile_all(api, contract).await?;
    let error = compiled
        .iter()
        .find_map(|(_, compiled)| compile_error("the program", compiled));
    reject(Code::ChangeRefused, error)
}

fn reject(code: Code, compile_error: Option<String>) -> Result<(), ApiError> {
    match compile_error {
        Some(reason) => Err(ApiError::new(code, format!("{reason}; the request had no effect"))),
        None => Ok(()),
    }
}

/// Converts compilation results to dry-run checks.
pub(crate) fn show(compiled: CompiledPrograms, manifest: &Manifest, contract: &Contract) -> Vec<PlanCheck> {
    let programs = compiled.into_iter().zip(contract.program_pointers(manifest));
    let checks = programs.map(|((what, compiled), pointer)| {
        let (verdict, what) = match (&compiled, compile_error(&what, &compiled)) {
            (_, Some(reason)) => (Verdict::Refused, reason),
            (Err(TransformError::Stop(stop)), None) => (
                Verdict::Warning,
                format!("{what} could not be checked: {}", stop.reason()),
            ),
            (Ok(()) | Err(TransformError::Failed(_)), None) => (Verdict::Met, format!("{what} compiles")),
        };
        let pointer = (verdict == Verdict::Refused).then(|| manifest_pointer(&pointer));
        PlanCheck::new("program", verdict, what).with_pointer(pointer)
    });
    checks.collect()
}

/// Returns the compilation error, if any. A failure that is specific to this node gives `None`, because other nodes may
/// succeed.
fn compile_error(what: &str, compiled: &Result<(), TransformError>) -> Option<String> {
    match compiled {
        Err(TransformError::Failed(reason)) => {
            let reason = machine::translate(&reason.to_string());
            Some(format!("{what} cannot be compiled: {reason}"))
        }
        Err(TransformError::Stop(_)) | Ok(()) => None,
    }
}

/// Compiles the contract's programs. An invalid contract is skipped, because it is rejected anyway.
pub(super) async fn check(
    api: &Api,
    manifest: &Manifest,
    contract: Option<&Contract>,
) -> Result<Vec<PlanCheck>, ApiError> {
    let has_programs = |contract: &&Contract| contract.programs().next().is_some() && contract.check(manifest).is_ok();
    match contract.filter(has_programs) {
        Some(contract) => Ok(show(compile_all(api, contract.clone()).await?, manifest, contract)),
        None => Ok(Vec::new()),
    }
}

/// Compiles the programs on a worker thread. Compilations share the concurrency limit of module uploads.
async fn compile_all(api: &Api, contract: Contract) -> Result<CompiledPrograms, ApiError> {
    let Some(check) = api.program_check.clone() else {
        return Ok(Vec::new());
    };
    let _permit = api
        .acquire(&api.uploads, "too many versions are being validated")
        .await?;
    let catalog = api.cluster.catalog();
    let compiled = api.run_on_thread("edge-program-check", move || check(&catalog, &contract));
    let lost = "program validation ended without a result, so the request had no effect: please report this bug";
    compiled.await.ok_or_else(|| ApiError::new(Code::Internal, lost))
}
