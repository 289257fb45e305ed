//! The WebAssembly features that guests may use, and advice for modules that use others.

use wasmparser::WasmFeatures;

/// The features that a guest may use. They cover what compilers emit by default, and nothing whose result or cost could
/// differ between nodes.
///
/// Of the reference types proposal, only the long encoding of a table index is allowed, because LLVM emits it in every
/// `call_indirect`.
pub(super) const FEATURES: WasmFeatures = WasmFeatures::FLOATS
    .union(WasmFeatures::MUTABLE_GLOBAL)
    .union(WasmFeatures::SIGN_EXTENSION)
    .union(WasmFeatures::SATURATING_FLOAT_TO_INT)
    .union(WasmFeatures::BULK_MEMORY)
    .union(WasmFeatures::MULTI_VALUE)
    .union(WasmFeatures::CALL_INDIRECT_OVERLONG);

/// Rejected features, each with its name and instructions for building without it.
const ADVICE: &[(WasmFeatures, &str, &str)] = &[
    (WasmFeatures::SIMD, "SIMD", "build without the target feature simd128"),
    (
        WasmFeatures::RELAXED_SIMD,
        "relaxed SIMD",
        "build without the target feature relaxed-simd",
    ),
    (
        WasmFeatures::THREADS,
        "threads",
        "build without the target feature atomics, and with one unshared memory",
    ),
    (
        WasmFeatures::MEMORY64,
        "64-bit memory",
        "build for wasm32 instead of wasm64",
    ),
    (
        WasmFeatures::MULTI_MEMORY,
        "more than one memory",
        "build without the target feature multimemory",
    ),
    (
        WasmFeatures::TAIL_CALL,
        "tail calls",
        "build without the target feature tail-call",
    ),
    (
        WasmFeatures::EXCEPTIONS.union(WasmFeatures::LEGACY_EXCEPTIONS),
        "exceptions",
        "build without the target feature exception-handling (Rust: panic = \"abort\")",
    ),
    (
        WasmFeatures::GC.union(WasmFeatures::GC_TYPES),
        "garbage-collected types",
        "choose a compiler that keeps its objects in linear memory",
    ),
    (
        WasmFeatures::REFERENCE_TYPES,
        "reference types",
        "build without table instructions and externref values (no wasm-bindgen)",
    ),
    (
        WasmFeatures::FUNCTION_REFERENCES,
        "typed function references",
        "build without the target feature for them",
    ),
    (
        WasmFeatures::EXTENDED_CONST,
        "extended constant expressions",
        "build without the target feature extended-const",
    ),
    (
        WasmFeatures::WIDE_ARITHMETIC,
        "wide arithmetic",
        "build without the target feature wide-arithmetic",
    ),
];

/// Returns a feature's name, and instructions for building without it.
pub(super) fn describe(feature: WasmFeatures) -> (&'static str, &'static str) {
    let known = ADVICE.iter().find(|(known, ..)| feature.intersects(*known));
    known.map_or(
        (
            "an unsupported WebAssembly proposal",
            "build for the compiler's default features",
        ),
        |&(_, name, advice)| (name, advice),
    )
}
