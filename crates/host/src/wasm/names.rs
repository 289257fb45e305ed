//! The names of a module's functions, for backtraces of traps.

use wasmparser::{BinaryReader, Name, NameSectionReader, Parser, Payload};

/// The maximum number of frames reported for a trap.
const FRAMES_REPORTED_MAX: usize = 8;
/// Name prefixes of the runtime functions between a panic and the code that panicked.
const RUNTIME_PREFIXES: [&str; 5] = ["core::", "std::", "alloc::", "__rust", "rust_"];

/// The module's raw `name` section, which is empty if the module was stripped.
#[derive(Default)]
pub(super) struct Names(Box<[u8]>);

impl Names {
    /// Extracts the names from an uploaded module.
    pub(super) fn of(source: &[u8]) -> Names {
        let mut sections = Parser::new(0).parse_all(source).map_while(Result::ok);
        let names = sections.find_map(|payload| match payload {
            Payload::CustomSection(section) if section.name() == "name" => Some(section.data().into()),
            _ => None,
        });
        Names(names.unwrap_or_default())
    }

    /// Resolves a call stack, innermost first, to function names, skipping the leading runtime frames. The indexes are
    /// valid for the original module because instrumentation preserves them.
    pub(super) fn functions(&self, running: &[u32]) -> Vec<String> {
        let names: Vec<String> = running.iter().map(|index| self.function(*index)).collect();
        let is_machinery = |name: &String| {
            RUNTIME_PREFIXES
                .iter()
                .any(|start| name.trim_start_matches('<').starts_with(start))
        };
        let first = names.iter().position(|name| !is_machinery(name)).unwrap_or(0);
        names.into_iter().skip(first).take(FRAMES_REPORTED_MAX).collect()
    }

    fn function(&self, index: u32) -> String {
        let data = BinaryReader::new(&self.0, 0);
        let mut parts = NameSectionReader::new(data).map_while(Result::ok);
        let functions = parts.find_map(|part| match part {
            Name::Function(functions) => Some(functions),
            _ => None,
        });
        let mut functions = functions.into_iter().flatten().map_while(Result::ok);
        match functions.find(|naming| naming.index == index) {
            Some(naming) => format!("{:#}", rustc_demangle::demangle(naming.name)),
            None => format!("function {index}"),
        }
    }
}
