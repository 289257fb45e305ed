//! The input and the output of a step's functions (docs/reference/steps.md). The error messages are replicated state.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::spec::{Layout, TableStep};
use super::{Name, Rows, Value, describe_row};
use crate::tables::model::json::{self, quoted};
use crate::tables::model::remainders::equality::{elements, is_equal, members};
use crate::{TimeMs, limits};

/// Encodes a group. A jq program cannot call the host, so it also receives the results of its earlier `lookups`.
pub(crate) fn input(
    id: &[u8],
    rows: &Rows,
    lookups: Option<&BTreeMap<Name, Option<Bytes>>>,
) -> Result<Vec<u8>, String> {
    let id = quoted(std::str::from_utf8(id).unwrap_or_default());
    let mut input = format!("{{\"id\":{id},\"rows\":[").into_bytes();
    for (name, value) in rows {
        put_row(&mut input, name, &value.document, value.expires)?;
    }
    if let Some(lookups) = lookups {
        input.extend_from_slice(b"],\"lookups\":[");
        for (name, document) in lookups {
            put_row(&mut input, name, document.as_deref().unwrap_or(b"null"), None)?;
        }
    }
    input.extend_from_slice(b"]}");
    Ok(input)
}

fn put_row(list: &mut Vec<u8>, name: &Name, document: &[u8], expires: Option<TimeMs>) -> Result<(), String> {
    let key = std::str::from_utf8(&name.1)
        .ok()
        .filter(|_| !document.is_empty() && json::is_single_value(document));
    let key = key.ok_or_else(|| format!("{} cannot be read as JSON, or its key is not UTF-8", describe_row(name)))?;
    let comma = if list.ends_with(b"[") { "" } else { "," };
    let expires = expires
        .map(|at| format!(",\"expires_ms\":{}", at.0))
        .unwrap_or_default();
    let (table, key) = (quoted(&name.0), quoted(key));
    list.extend_from_slice(format!("{comma}{{\"table\":{table},\"key\":{key}{expires},\"document\":").as_bytes());
    list.extend_from_slice(document);
    list.push(b'}');
    Ok(())
}

fn name_in(table: Option<&[u8]>, key: Option<&[u8]>) -> Option<Name> {
    let text = |value: Option<&[u8]>| String::from_utf8(json::text(value?)?.into_owned()).ok();
    Some((text(table)?, text(key)?.into()))
}

/// Returns the row that a jq program must look up before it can continue.
pub(crate) fn requested_row(output: &[u8]) -> Option<Name> {
    let request = json::member(output, "lookup").filter(|_| output.starts_with(b"{"))?;
    name_in(json::member(request, "table"), json::member(request, "key"))
}

/// Decodes and validates the rows of `layout` that a function has returned for `input`.
pub(crate) fn output(step: &TableStep, layout: Layout, input: &Rows, output: &[u8]) -> Result<Rows, String> {
    const MALFORMED: &str = "each result must be an object with a `table`, a `key` that is a string, and a `document`";
    let mut rows = Rows::new();
    for row in elements(output).ok_or(MALFORMED)? {
        let fields = members(row).ok_or(MALFORMED)?;
        let field = |name| fields.get(name).copied();
        let (name, document) = name_in(field("table"), field("key"))
            .zip(field("document"))
            .ok_or(MALFORMED)?;
        if !step.tables(layout).contains_key(&name.0) {
            return Err(format!(
                "it returns a row of table {:?}, which the step does not list for that layout",
                name.0
            ));
        }
        if !(1..=limits::KEY_BYTES_MAX).contains(&name.1.len()) || document.len() > limits::DOCUMENT_BYTES_MAX {
            return Err(format!(
                "it returns a row of table {} with an empty key, or one that exceeds a size limit",
                name.0
            ));
        }
        let expires = match field("expires_ms") {
            _ if step.is_shared(layout, &name.0) => None,
            Some(b"null") => None,
            Some(at) => Some(TimeMs(
                String::from_utf8_lossy(at)
                    .parse()
                    .map_err(|_| "`expires_ms` must be an integer or null")?,
            )),
            None => inherited_expiry(input, layout)?,
        };
        let earlier = rows.insert(
            name.clone(),
            Value {
                document: Bytes::copy_from_slice(document),
                expires,
            },
        );
        if earlier.is_some_and(|it| !is_equal(Some(&it.document), Some(document))) {
            return Err(format!(
                "it returns two different documents for {}",
                describe_row(&name)
            ));
        }
    }
    check_size(&rows)?;
    Ok(rows)
}

/// Returns the time at which the last of `rows` expires. The new layout would permanently lose any other time.
fn inherited_expiry(rows: &Rows, layout: Layout) -> Result<Option<TimeMs>, &'static str> {
    let mut times = rows.values().map(|it| it.expires);
    let latest = times.clone().reduce(|one, other| Some(one?.max(other?))).flatten();
    if layout == Layout::New && times.any(|time| time != latest) {
        return Err("the group's rows have different expiry times, so each result requires an explicit one");
    }
    Ok(latest)
}

pub(crate) fn bytes_of(rows: &Rows) -> usize {
    rows.iter()
        .map(|((_, key), value)| key.len() + value.document.len())
        .sum()
}

pub(crate) fn check_size(rows: &Rows) -> Result<(), String> {
    if rows.len() > limits::STEP_GROUP_ROWS_MAX || bytes_of(rows) > limits::STEP_GROUP_BYTES_MAX {
        return Err(oversized());
    }
    Ok(())
}

pub(crate) fn oversized() -> String {
    let (rows, bytes) = (limits::STEP_GROUP_ROWS_MAX, limits::STEP_GROUP_BYTES_MAX);
    format!("the group exceeds the limit of {rows} rows or {bytes} bytes")
}

pub(crate) fn too_many_lookups() -> String {
    format!("it exceeds the limit of {} lookups", limits::STEP_LOOKUPS_MAX)
}

pub(crate) fn oversized_lookups() -> String {
    format!("its lookups exceed the limit of {} bytes", limits::STEP_GROUP_BYTES_MAX)
}

pub(crate) fn undeclared_key_change(table: &str) -> String {
    format!("it changes a key of table {table}, but the migration does not declare that it changes keys")
}

pub(crate) fn undeclared_computed_key(table: &str) -> String {
    format!(
        "it gives a row of table {table} another key than the generated one, but does not declare that it computes keys \
         (computes_keys, or changesKeys: \"computed\")"
    )
}

pub(crate) fn unknown_computed_key(table: &str) -> String {
    format!(
        "it requests a generated key of table {table}, whose keys the migration computes. Compute it in the same way"
    )
}

pub(crate) const UNCOMPUTED_KEY: &str = "`up` computes another key for";

pub(crate) fn uncomputed_key(name: &Name) -> String {
    format!("{UNCOMPUTED_KEY} {}", describe_row(name))
}

pub(crate) const OVERSIZED_RESULT: &str = "bytes is too large";

/// Returns whether a group has failed because of its size, and not because of a fault in a function.
pub(crate) fn is_limit(reason: &str) -> bool {
    let reasons = [
        &oversized(),
        &too_many_lookups(),
        &oversized_lookups(),
        OVERSIZED_RESULT,
    ];
    reasons.iter().any(|it| reason.ends_with(it))
}

pub(crate) const NEARLY_FULL: &str = "it has used more than 90% of";

/// Describes the limit that a group has nearly reached. Each layout is the result of a function, so that limit applies to both.
pub(crate) fn nearly_full(layouts: [&Rows; 2], lookups: usize) -> Option<String> {
    let rows = layouts.iter().map(|it| it.len()).max()?;
    let bytes = layouts.iter().filter(|_| rows > 1).map(|it| bytes_of(it)).max();
    let limits = [
        (rows, limits::STEP_GROUP_ROWS_MAX, "rows"),
        (bytes.unwrap_or_default(), limits::DOCUMENT_BYTES_MAX, "bytes"),
        (lookups, limits::STEP_LOOKUPS_MAX, "lookups"),
    ];
    let (used, max, unit) = limits.into_iter().find(|(used, max, _)| used * 10 > max * 9)?;
    Some(format!("{NEARLY_FULL} the limit of {max} {unit}: {used}"))
}

/// Returns the id of the group that `rows` form, or `None` if there are no rows.
pub(crate) fn group_of(step: &TableStep, layout: Layout, rows: &Rows) -> Result<Option<Bytes>, String> {
    let id = |(name, value): (&Name, &Value)| {
        Some((
            step.tables(layout).get(&name.0)?.id(&name.0, &name.1, &value.document),
            name.clone(),
        ))
    };
    let mut ids = rows.iter().filter_map(id);
    let Some((first, name)) = ids.next() else {
        return Ok(None);
    };
    match ids.find(|(id, _)| *id != first) {
        Some((_, other)) => Err(format!(
            "`{}` returns {} and {}, which belong to different groups",
            layout.other().function(),
            describe_row(&name),
            describe_row(&other)
        )),
        None => Ok(Some(first)),
    }
}
