//! A guest's log lines and panic message. A module may export an immutable `i32` global named `app_1_messages`. It is
//! the address of four little-endian 32-bit integers: the pointer and length of the lines that the call logged, and the
//! pointer and length of its panic message. The host reads them after the call, and never writes to them.

use wasmtime::{ExternType, Module, ModuleExport, Mutability, ValType};

/// The name of the exported global.
const EXPORT: &str = "app_1_messages";
/// The maximum number of bytes read from a panic message.
const PANIC_BYTES_MAX: u32 = 1 << 10;
/// The maximum number of bytes read from the log lines.
const LINES_BYTES_MAX: u32 = 64 << 10;

/// Returns the module's messages export, if it has a valid one.
pub(super) fn find(module: &Module) -> Option<ModuleExport> {
    let ExternType::Global(global) = module.get_export(EXPORT)? else {
        return None;
    };
    let is_address = matches!(global.content(), ValType::I32) && global.mutability() == Mutability::Const;
    is_address.then(|| module.get_export_index(EXPORT)).flatten()
}

/// Returns the lines that the last call logged.
pub(super) fn lines(memory: &[u8], address: u32) -> Option<String> {
    text(memory, address, LINES_BYTES_MAX)
}

/// Returns the last call's panic message as a single line. It is the same on every node, because guest memory is.
pub(super) fn panic(memory: &[u8], address: u32) -> Option<String> {
    let text = text(memory, address.checked_add(8)?, PANIC_BYTES_MAX)?;
    let line = text.split_whitespace().collect::<Vec<_>>().join(" ");
    Some(line).filter(|line| !line.is_empty())
}

/// Reads the string whose pointer and length are stored at `address`. Returns `None` if it is empty or out of bounds.
fn text(memory: &[u8], address: u32, bytes_max: u32) -> Option<String> {
    let head = memory.get(address as usize..)?.get(..8)?;
    let (start, length) = head.split_at(4);
    let number = |bytes: &[u8]| bytes.try_into().map(u32::from_le_bytes).ok();
    let (start, length) = (number(start)? as usize, number(length)?.min(bytes_max) as usize);
    let bytes = memory.get(start..start.checked_add(length)?)?;
    (!bytes.is_empty()).then(|| String::from_utf8_lossy(bytes).into_owned())
}
