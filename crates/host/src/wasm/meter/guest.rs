//! Parsing and validation of an uploaded guest module.

use wasmparser::{
    CompositeInnerType, DataSectionReader, ElementSectionReader, ExportSectionReader, ExternalKind, FuncType,
    FunctionBody, GlobalSectionReader, ImportSectionReader, Imports, MemorySectionReader, Parser, Payload,
    TableSectionReader, TypeRef, TypeSectionReader, ValType, Validator, WasmFeatures,
};

use super::error::quoted;
use super::features::{FEATURES, describe};
use super::policy::{AllowedImport, Policy, RequiredExport};
use super::{Error, RESERVED_PREFIX};

/// One imported function.
pub(super) struct Import<'a> {
    pub(super) module: &'a str,
    pub(super) name: &'a str,
    pub(super) type_index: u32,
    pub(super) allowed: AllowedImport,
}

/// A validated module, split into sections. Absent sections are `None`, and custom sections are dropped.
#[derive(Default)]
pub(super) struct Guest<'a> {
    pub(super) types: Vec<FuncType>,
    pub(super) type_section: Option<TypeSectionReader<'a>>,
    pub(super) imports: Vec<Import<'a>>,
    /// The type index of each function defined in the module.
    pub(super) functions: Vec<u32>,
    pub(super) tables: Option<TableSectionReader<'a>>,
    pub(super) memories: Option<MemorySectionReader<'a>>,
    pub(super) globals: Option<GlobalSectionReader<'a>>,
    pub(super) exports: Option<ExportSectionReader<'a>>,
    pub(super) start: Option<u32>,
    pub(super) elements: Option<ElementSectionReader<'a>>,
    pub(super) data_count: Option<u32>,
    pub(super) bodies: Vec<FunctionBody<'a>>,
    pub(super) data: Option<DataSectionReader<'a>>,
}

impl<'a> Guest<'a> {
    /// Validates and parses a module. Rejects it if it exceeds a limit of `policy`, or has an import that is not in
    /// `imports`.
    pub(super) fn read(module: &'a [u8], policy: &Policy, imports: &[AllowedImport]) -> Result<Self, Error> {
        if module.len() > policy.module_bytes_max {
            return Err(Error::ModuleTooLarge {
                bytes: module.len(),
                limit: policy.module_bytes_max,
            });
        }
        check_header(module)?;
        check_counts(module)?;
        validate(module)?;

        let mut guest = Guest::default();
        let mut parser = Parser::new(0);
        parser.set_features(FEATURES);
        for payload in parser.parse_all(module) {
            guest.section(payload?, policy, imports)?;
        }
        Ok(guest)
    }

    fn section(&mut self, payload: Payload<'a>, policy: &Policy, imports: &[AllowedImport]) -> Result<(), Error> {
        match payload {
            Payload::TypeSection(section) => self.read_types(section, policy)?,
            Payload::ImportSection(section) => {
                at_most("imports", section.count().into(), policy.imports_max.into())?;
                self.read_imports(section, imports)?;
            }
            Payload::FunctionSection(section) => {
                at_most("functions", section.count().into(), policy.functions_max.into())?;
                self.functions = section.into_iter().collect::<Result<_, _>>()?;
            }
            Payload::TableSection(section) => {
                check_tables(&section, policy)?;
                self.tables = Some(section);
            }
            Payload::MemorySection(section) => {
                check_memories(&section, policy)?;
                self.memories = Some(section);
            }
            Payload::GlobalSection(section) => {
                at_most("globals", section.count().into(), policy.globals_max.into())?;
                self.globals = Some(section);
            }
            Payload::ExportSection(section) => {
                at_most("exports", section.count().into(), policy.exports_max.into())?;
                self.exports = Some(section);
            }
            Payload::StartSection { func, .. } => self.start = Some(func),
            Payload::ElementSection(section) => self.elements = Some(section),
            Payload::DataCountSection { count, .. } => self.data_count = Some(count),
            Payload::CodeSectionEntry(body) => {
                let bytes = body.as_bytes().len() as u64;
                at_most("bytes in one function", bytes, policy.function_bytes_max as u64)?;
                self.bodies.push(body);
            }
            Payload::DataSection(section) => self.data = Some(section),
            // Names, debug information and other custom sections are dropped. The remaining payload kinds either carry
            // no data or cannot occur in a validated module.
            _ => {}
        }
        Ok(())
    }

    fn read_types(&mut self, section: TypeSectionReader<'a>, policy: &Policy) -> Result<(), Error> {
        for group in section.clone() {
            for sub_type in group?.into_types() {
                let CompositeInnerType::Func(func) = sub_type.composite_type.inner else {
                    return Err(Error::defect("a non-function type passed validation"));
                };
                let arity_max = policy.arity_max as u64;
                at_most("parameters in one type", func.params().len() as u64, arity_max)?;
                at_most("results in one type", func.results().len() as u64, arity_max)?;
                self.types.push(func);
            }
        }
        self.type_section = Some(section);
        Ok(())
    }

    fn read_imports(&mut self, section: ImportSectionReader<'a>, allowed: &[AllowedImport]) -> Result<(), Error> {
        for group in section {
            let Imports::Single(_, import) = group? else {
                return Err(Error::defect("a compact import passed validation"));
            };
            let import = self.allowed_import(import, allowed)?;
            self.imports.push(import);
        }
        Ok(())
    }

    fn allowed_import(&self, import: wasmparser::Import<'a>, allowed: &[AllowedImport]) -> Result<Import<'a>, Error> {
        let wasmparser::Import { module, name, ty } = import;
        let TypeRef::Func(type_index) = ty else {
            return Err(Error::ImportNotFunction {
                module: quoted(module),
                name: quoted(name),
                kind: kind_of(ty),
            });
        };
        let Some(&allowed) = allowed.iter().find(|it| it.module == module && it.name == name) else {
            return Err(Error::ImportNotAllowed {
                module: quoted(module),
                name: quoted(name),
            });
        };
        let found = self.func_type(type_index)?;
        if !same(found, allowed.params, allowed.results) {
            return Err(Error::ImportType {
                module: quoted(module),
                name: quoted(name),
                expected: signature(allowed.params, allowed.results),
                found: signature(found.params(), found.results()),
            });
        }
        Ok(Import {
            module,
            name,
            type_index,
            allowed,
        })
    }

    /// Rejects a module that lacks a required export, has one with the wrong type, or exports a name reserved for the
    /// meter.
    pub(super) fn check_exports(&self, required: &[RequiredExport]) -> Result<(), Error> {
        let exports: Vec<wasmparser::Export> = match &self.exports {
            Some(section) => section.clone().into_iter().collect::<Result<_, _>>()?,
            None => Vec::new(),
        };
        if let Some(export) = exports.iter().find(|export| export.name.starts_with(RESERVED_PREFIX)) {
            return Err(Error::ReservedExport {
                name: quoted(export.name),
            });
        }
        if !exports
            .iter()
            .any(|export| export.name == "memory" && export.kind == ExternalKind::Memory)
        {
            return Err(Error::MemoryNotExported);
        }
        required
            .iter()
            .try_for_each(|required| self.check_export(required, &exports))
    }

    fn check_export(&self, required: &RequiredExport, exports: &[wasmparser::Export]) -> Result<(), Error> {
        let name = required.name;
        let expected = signature(required.params, required.results);
        let Some(export) = exports.iter().find(|export| export.name == name) else {
            return Err(Error::ExportMissing { name, expected });
        };
        let found = if export.kind == ExternalKind::Func {
            let found = self.func_type(self.function_type_index(export.index)?)?;
            if same(found, required.params, required.results) {
                return Ok(());
            }
            signature(found.params(), found.results())
        } else {
            format!("a {:?}", export.kind).to_lowercase()
        };
        Err(Error::ExportType { name, expected, found })
    }

    /// Returns the type index of an imported or defined function.
    pub(super) fn function_type_index(&self, function: u32) -> Result<u32, Error> {
        let index = function as usize;
        match index.checked_sub(self.imports.len()) {
            None => Some(self.imports[index].type_index),
            Some(defined) => self.functions.get(defined).copied(),
        }
        .ok_or_else(|| Error::defect(format!("function {function} is referenced but does not exist")))
    }

    /// Returns the function type at `type_index`.
    pub(super) fn func_type(&self, type_index: u32) -> Result<&FuncType, Error> {
        self.types
            .get(type_index as usize)
            .ok_or_else(|| Error::defect(format!("type {type_index} is referenced but does not exist")))
    }
}

/// Validates the instrumented module. A failure is a bug in the meter, which this check catches before another node
/// encounters it.
pub(super) fn validate_output(module: &[u8]) -> Result<(), Error> {
    match Validator::new_with_features(FEATURES).validate_all(module) {
        Ok(_) => Ok(()),
        Err(error) => Err(Error::defect(quoted(&error.to_string()))),
    }
}

fn check_header(module: &[u8]) -> Result<(), Error> {
    match module.get(..8) {
        Some(b"\0asm\x01\0\0\0") => Ok(()),
        Some([b'\0', b'a', b's', b'm', _, 0, 1, 0]) => Err(Error::Component),
        _ => Err(Error::NotWasm),
    }
}

/// Rejects a section that declares more items than it has bytes. The validator preallocates space for the declared
/// count, up to a million items, before it reads the first one.
fn check_counts(module: &[u8]) -> Result<(), Error> {
    let mut parser = Parser::new(0);
    parser.set_features(FEATURES);
    for payload in parser.parse_all(module) {
        // Leave parse errors for the validator to report.
        let Ok(payload) = payload else { return Ok(()) };
        let (count, range) = match payload {
            Payload::TypeSection(section) => (section.count(), section.range()),
            Payload::ImportSection(section) => (section.count(), section.range()),
            Payload::FunctionSection(section) => (section.count(), section.range()),
            Payload::TableSection(section) => (section.count(), section.range()),
            Payload::MemorySection(section) => (section.count(), section.range()),
            Payload::TagSection(section) => (section.count(), section.range()),
            Payload::GlobalSection(section) => (section.count(), section.range()),
            Payload::ExportSection(section) => (section.count(), section.range()),
            Payload::ElementSection(section) => (section.count(), section.range()),
            Payload::DataSection(section) => (section.count(), section.range()),
            // The validator does not preallocate for other sections.
            _ => continue,
        };
        if count as usize > range.len() {
            return Err(Error::Invalid {
                offset: range.start,
                reason: format!("a section of {} bytes declares {count} items", range.len()),
            });
        }
    }
    Ok(())
}

fn validate(module: &[u8]) -> Result<(), Error> {
    let Err(error) = Validator::new_with_features(FEATURES).validate_all(module) else {
        return Ok(());
    };
    // The parser's errors do not identify these two features when they are missing.
    let unnamed = [WasmFeatures::MULTI_MEMORY, WasmFeatures::REFERENCE_TYPES];
    let missing = error.missing_wasm_feature().or_else(|| {
        let validator = |feature| Validator::new_with_features(FEATURES.union(feature));
        unnamed
            .into_iter()
            .find(|&feature| validator(feature).validate_all(module).is_ok())
    });
    let Some(missing) = missing else {
        return Err(error.into());
    };
    let (feature, advice) = describe(missing);
    Err(Error::FeatureNotAllowed {
        feature,
        offset: error.offset(),
        reason: quoted(error.message()),
        advice,
    })
}

fn check_tables(section: &TableSectionReader, policy: &Policy) -> Result<(), Error> {
    for table in section.clone() {
        let elements = table?.ty.initial;
        if elements > policy.table_elements_max.into() {
            return Err(Error::TableTooLarge {
                elements,
                limit: policy.table_elements_max,
            });
        }
    }
    Ok(())
}

fn check_memories(section: &MemorySectionReader, policy: &Policy) -> Result<(), Error> {
    for memory in section.clone() {
        let pages = memory?.initial;
        if pages > policy.memory_pages_max.into() {
            return Err(Error::MemoryTooLarge {
                pages,
                limit: policy.memory_pages_max,
            });
        }
    }
    Ok(())
}

pub(super) fn at_most(what: &'static str, found: u64, limit: u64) -> Result<(), Error> {
    if found > limit {
        return Err(Error::TooMany { what, found, limit });
    }
    Ok(())
}

fn same(found: &FuncType, params: &[ValType], results: &[ValType]) -> bool {
    found.params() == params && found.results() == results
}

fn signature(params: &[ValType], results: &[ValType]) -> String {
    let list = |types: &[ValType]| types.iter().map(ValType::to_string).collect::<Vec<_>>().join(", ");
    quoted(&format!("({}) -> ({})", list(params), list(results)))
}

fn kind_of(ty: TypeRef) -> &'static str {
    match ty {
        TypeRef::Func(_) | TypeRef::FuncExact(_) => "function",
        TypeRef::Table(_) => "table",
        TypeRef::Memory(_) => "memory",
        TypeRef::Global(_) => "global",
        TypeRef::Tag(_) => "tag",
    }
}
