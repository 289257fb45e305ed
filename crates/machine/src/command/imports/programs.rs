//! Runs a migration's jq programs on a source row: lookups, the filter, and the transform or map.

use bytes::Bytes;

use super::{Imports, RowName};
use crate::command::transform::{collecting, program_input};
use crate::migration::model::journal::RowImage;
use crate::migration::model::mapping::{MappedTable, Patch};
use crate::tables::model::json::{self, Items};
use crate::tables::model::moves::check_fields;
use crate::{Misuse, MoveProgram, Shape, TRANSFORM, TimeMs, TransformError, TransformFailure, limits};

/// The members that a map's output may have. The last two are ignored, so that a map can modify its input.
const OUTPUT_MEMBERS: [&str; 8] = [
    "table",
    "key",
    "document",
    "expires_at_ms",
    "fields",
    "except",
    "source_table",
    "lookup",
];

/// A row after the table's programs, and before the moves.
pub(crate) struct Output<'m> {
    pub(crate) table: &'m str,
    pub(crate) key: Bytes,
    pub(crate) document: Bytes,
    /// The document's shape, or `None` if a program created the document, which is then not converted.
    pub(crate) shape: Option<Shape>,
    pub(crate) expires_at: Option<TimeMs>,
    pub(crate) patch: Option<Patch>,
}

impl Imports<'_> {
    /// Returns the key of each of the table's lookups, or `None` if the key program outputs null or nothing.
    pub(crate) fn lookup_keys(
        &mut self,
        table: MappedTable<'_>,
        key: &[u8],
        row: &RowImage,
    ) -> Result<Vec<Option<Bytes>>, Misuse> {
        let name = RowName::of(table.spec, key);
        let mut keys = Vec::new();
        for lookup in &table.mapping.rules(table.position).lookups {
            let input = program_input(key, Some(&row.document), None).ok_or_else(|| name.unreadable())?;
            let output = self.optional_output(name, &lookup.key, &input)?;
            let found = output.map(|output| key_of(&output)).transpose();
            let found = found.map_err(|reason| name.invalid(format!("lookup {}: {reason}", lookup.name)))?;
            // No row has such a key, and the store may fail on it.
            keys.push(found.filter(|key| !key.is_empty() && key.len() <= limits::KEY_BYTES_MAX));
        }
        Ok(keys)
    }

    /// Returns the payload of the application's import command for a row, or `None` if the row is filtered out. A
    /// deleted row has a null document, and is not subject to the filter.
    pub(crate) fn command_payload(
        &mut self,
        table: MappedTable<'_>,
        key: &[u8],
        row: Option<&RowImage>,
        looked_up: &[Option<Bytes>],
    ) -> Result<Option<Bytes>, Misuse> {
        let input = input_of(table, key, row, looked_up)?;
        if row.is_some() && !self.is_selected(table, key, &input)? {
            Ok(None)
        } else if table.spec.program.is_empty() {
            Ok(Some(input.into()))
        } else {
            self.optional_output(RowName::of(table.spec, key), &table.spec.program, &input)
        }
    }

    /// Runs the table's filter, and then its transform or map.
    pub(super) fn run_programs<'m>(
        &mut self,
        table: MappedTable<'m>,
        key: &[u8],
        row: &RowImage,
        looked_up: &[Option<Bytes>],
    ) -> Result<Vec<Output<'m>>, Misuse> {
        let (spec, rules) = (table.spec, table.mapping.rules(table.position));
        let output = |document, shape| Output {
            table: &spec.to,
            key: Bytes::copy_from_slice(key),
            document,
            shape,
            expires_at: row.expires_at,
            patch: None,
        };
        let unchanged = || vec![output(row.document.clone(), Some(row.shape))];
        // Without a program, the row need not be JSON.
        if rules.filter.is_empty() && rules.map.is_empty() && spec.program.is_empty() {
            return Ok(unchanged());
        }
        let name = RowName::of(spec, key);
        let mut input = input_of(table, key, Some(row), looked_up)?;
        if !self.is_selected(table, key, &input)? {
            return Ok(Vec::new());
        }
        if !spec.program.is_empty() {
            let document = self.optional_output(name, &spec.program, &input)?;
            return Ok(document.into_iter().map(|document| output(document, None)).collect());
        }
        if rules.map.is_empty() {
            return Ok(unchanged());
        }
        let expires_at = row.expires_at.map_or("null".to_owned(), |at| at.0.to_string());
        add_member(&mut input, "expires_at_ms", expires_at.as_bytes());
        add_member(&mut input, "source_table", json::quoted(&spec.from).as_bytes());
        let values = self.outputs(name, &rules.map, &input)?;
        let rows = values.iter().filter(|value| *value != &b"null"[..]);
        let rows = rows.filter_map(|value| parse_output(table, value, output(Bytes::new(), None)).transpose());
        let rows: Result<Vec<Output<'m>>, String> = rows.collect();
        rows.map_err(|reason| name.invalid(format!("an output of the map is invalid: {reason}")))
    }

    /// Returns whether the filter, if there is one, outputs a value other than `false` and `null`.
    fn is_selected(&mut self, table: MappedTable<'_>, key: &[u8], input: &[u8]) -> Result<bool, Misuse> {
        let filter = &table.mapping.rules(table.position).filter;
        if filter.is_empty() {
            return Ok(true);
        }
        // Reduce the outputs to booleans, so that `select` does not copy the document.
        let program = format!("({filter}\n) | not");
        let rejections = self.outputs(RowName::of(table.spec, key), &program, input)?;
        Ok(rejections.iter().any(|is_rejected| *is_rejected == b"false"[..]))
    }

    /// Runs a program that may output one value. Returns `None` if it outputs null or nothing.
    pub(super) fn optional_output(
        &mut self,
        name: RowName<'_>,
        program: &str,
        input: &[u8],
    ) -> Result<Option<Bytes>, Misuse> {
        let mut outputs = self.outputs(name, program, input)?;
        if outputs.len() > 1 {
            return Err(name.invalid(format!(
                "the program has {} outputs, but at most one is allowed; to split a row, use --map",
                outputs.len()
            )));
        }
        Ok(outputs.pop().filter(|output| *output != b"null"[..]))
    }

    /// Returns all outputs of a program.
    fn outputs(&mut self, name: RowName<'_>, program: &str, input: &[u8]) -> Result<Vec<Bytes>, Misuse> {
        let array = self.run_jq(name, &collecting(program), input)?;
        let items = Items::of(array.trim_ascii());
        Ok(items.map(|item| array.slice_ref(json::value(item.value))).collect())
    }

    /// Runs a program that must output exactly one value.
    pub(super) fn run_jq(&mut self, name: RowName<'_>, program: &str, input: &[u8]) -> Result<Bytes, Misuse> {
        let result = match self.tables.catalog.active_version(TRANSFORM) {
            Some(transform) => crate::transform(transform, self.path.buffer.converter, program, input),
            None => Err(TransformError::Failed(TransformFailure::NoTransform {
                application: TRANSFORM.to_owned(),
            })),
        };
        result.map_err(|error| name.program_error(error))
    }
}

/// Builds the input of a filter, transform or map. It has the member `lookup` only if the table has lookups.
fn input_of(
    table: MappedTable<'_>,
    key: &[u8],
    row: Option<&RowImage>,
    looked_up: &[Option<Bytes>],
) -> Result<Vec<u8>, Misuse> {
    let name = RowName::of(table.spec, key);
    let mut input = program_input(key, row.map(|row| &row.document[..]), None).ok_or_else(|| name.unreadable())?;
    let lookups = &table.mapping.rules(table.position).lookups;
    if lookups.is_empty() {
        return Ok(input);
    }
    let mut documents = b"{}".to_vec();
    for (position, lookup) in lookups.iter().enumerate() {
        let document = looked_up.get(position).and_then(Option::as_deref).unwrap_or(b"null");
        if !json::is_single_value(document) {
            return Err(name.invalid(format!("the document of lookup {} is not JSON", lookup.name)));
        }
        add_member(&mut documents, &lookup.name, document);
    }
    add_member(&mut input, "lookup", &documents);
    Ok(input)
}

/// Appends a member to a JSON object that ends with its closing brace.
fn add_member(object: &mut Vec<u8>, name: &str, value: &[u8]) {
    object.pop();
    if object.len() > 1 {
        object.push(b',');
    }
    object.extend_from_slice(json::quoted(name).as_bytes());
    object.push(b':');
    object.extend_from_slice(value);
    object.push(b'}');
}

/// Parses a key that a program has output.
pub(super) fn key_of(value: &[u8]) -> Result<Bytes, String> {
    let key = json::text(value.trim_ascii()).ok_or("the key must be a string; convert a number with `tostring`")?;
    Ok(Bytes::from(key.into_owned()))
}

/// Parses one output of a map. Absent members retain their values from `row`. Returns `None` for a null document.
fn parse_output<'m>(table: MappedTable<'m>, value: &Bytes, mut row: Output<'m>) -> Result<Option<Output<'m>>, String> {
    let document = json::member(value, "document").ok_or("it must be an object with the member `document`")?;
    let mut members = Items::of(value);
    if let Some(unknown) = members.find(|member| !OUTPUT_MEMBERS.iter().any(|name| member.is_named(name))) {
        return Err(format!("member {} is unknown", String::from_utf8_lossy(unknown.name)));
    }
    if document == b"null" {
        return Ok(None);
    }
    row.document = value.slice_ref(document);
    if let Some(name) = json::member(value, "table") {
        let mut declared = table.mapping.outputs_of(table.spec, table.position);
        let found = json::text(name).and_then(|name| declared.find(|table| *table.as_bytes() == *name));
        row.table = found.ok_or_else(|| {
            let name = String::from_utf8_lossy(name);
            format!("table {name} is not one of its target tables; plan the migration with --map-target")
        })?;
    }
    if let Some(key) = json::member(value, "key") {
        row.key = key_of(key)?;
    }
    row.expires_at = match json::member(value, "expires_at_ms") {
        None => row.expires_at,
        Some(b"null") => None,
        Some(time) => {
            let time = std::str::from_utf8(time).ok().and_then(|time| time.parse::<u64>().ok());
            let time = time.filter(|time| i64::try_from(*time).is_ok());
            Some(TimeMs(
                time.ok_or("`expires_at_ms` must be null or a non-negative integer")?,
            ))
        }
    };
    let program = match (json::member(value, "fields"), json::member(value, "except")) {
        (None, None) => None,
        (Some(fields), None) => Some(MoveProgram::Pick {
            fields: pointers(fields)?,
        }),
        (None, Some(fields)) => Some(MoveProgram::Keep {
            fields: pointers(fields)?,
        }),
        (Some(_), Some(_)) => return Err("it has both `fields` and `except`".to_owned()),
    };
    row.patch = program.map(|program| Patch {
        sets_expiry: matches!(program, MoveProgram::Keep { .. }),
        program,
        source_key: Bytes::new(),
        is_only_part: false,
        has_main_part: false,
    });
    Ok(Some(row))
}

/// Parses an array of field names and JSON pointers into sorted pointers.
fn pointers(array: &[u8]) -> Result<Vec<String>, String> {
    let pointer = |value: &[u8]| {
        let name = String::from_utf8(json::text(json::value(value))?.into_owned()).ok()?;
        Some(if name.starts_with('/') {
            name
        } else {
            format!("/{}", name.replace('~', "~0").replace('/', "~1"))
        })
    };
    let max = limits::MANIFEST_ITEMS_MAX;
    let fields: Option<Vec<String>> = Items::of(array).take(max + 1).map(|item| pointer(item.value)).collect();
    let fields = fields.filter(|fields| array.starts_with(b"[") && fields.len() <= max);
    let mut fields = fields.ok_or_else(|| format!("`fields` and `except` must be arrays of at most {max} strings"))?;
    fields.sort();
    check_fields(&fields).map_or(Ok(fields), Err)
}
