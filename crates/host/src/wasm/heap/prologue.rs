//! Recognizes a module whose `buffer` begins with a `memory.copy`.

use wasmparser::{ExternalKind, FunctionBody, Operator, Parser, Payload, TypeRef};

/// The number of nested calls through which the copy may be reached.
const CALLS_MAX: usize = 4;

/// The start of `buffer`, which has no other effect before the copy.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::wasm) struct Prologue {
    /// The addresses from which the destination, the source and the length are loaded.
    pub(super) operands: [usize; 3],
}

impl Prologue {
    /// Examines a valid, uninstrumented module.
    pub(in crate::wasm) fn of(source: &[u8]) -> Option<Prologue> {
        let (mut imported, mut function, mut bodies) = (0, None, Vec::new());
        for payload in Parser::new(0).parse_all(source) {
            match payload.ok()? {
                Payload::ImportSection(imports) => {
                    let imports = imports.into_imports().flatten();
                    imported = imports.filter(|import| matches!(import.ty, TypeRef::Func(_))).count();
                }
                Payload::ExportSection(exports) => {
                    let mut exports = exports.into_iter().flatten();
                    let buffer = exports.find(|it| it.name == "buffer" && it.kind == ExternalKind::Func);
                    function = buffer.map(|export| export.index);
                }
                Payload::CodeSectionEntry(body) => bodies.push(body),
                _ => {}
            }
        }
        let mut function = function?;
        for _ in 0..=CALLS_MAX {
            match first_effect(bodies.get((function as usize).checked_sub(imported)?)?)? {
                Effect::Call(callee) => function = callee,
                Effect::Copy(operands) => return Some(Prologue { operands }),
            }
        }
        None
    }
}

enum Effect {
    Call(u32),
    Copy([usize; 3]),
}

/// Returns a function's first instruction other than passing on its arguments, if that is a call or a copy whose operands
/// are loaded from constant addresses.
fn first_effect(body: &FunctionBody<'_>) -> Option<Effect> {
    let mut operators = body.get_operators_reader().ok()?;
    let mut addresses = Vec::new();
    loop {
        match operators.read().ok()? {
            Operator::LocalGet { .. } if addresses.is_empty() => {}
            Operator::Call { function_index } if addresses.is_empty() => return Some(Effect::Call(function_index)),
            Operator::I32Const { value } if addresses.len() < 3 => {
                let Operator::I32Load { memarg } = operators.read().ok()? else {
                    return None;
                };
                addresses.push(usize::try_from(memarg.offset + u64::from(value.cast_unsigned())).ok()?);
            }
            Operator::MemoryCopy { .. } => return addresses.try_into().ok().map(Effect::Copy),
            _ => return None,
        }
    }
}
