//! Validation of a new schema, and of the stored documents against it.

use client::wire::Code;
use machine::{Consistency, Feature, Read, Shape};
use serde::Deserialize;
use serde_json::{Value, json};

use super::check_error::CheckError;
use super::manifest::{SHAPE, exists};
use super::service::{may_read, read_query};
use super::{APPLICATION, HISTORY};
use crate::codes::ApiError;
use crate::http::cursor::Range;
use crate::service::{Api, RequestContext, Scan};
use crate::wording;

/// The reply to the query `misfits`.
#[derive(Deserialize)]
struct Violations {
    misfits: Vec<Misfit>,
    next: Option<String>,
    /// The module of 0.2.0 reports none.
    #[serde(default)]
    warnings: Vec<String>,
}

#[derive(Deserialize)]
struct Misfit {
    id: String,
    why: String,
}

/// Validates the schema itself, and returns the warnings about keywords that are not enforced.
pub(super) async fn warnings(api: &Api, schema: &Value) -> Result<Vec<String>, ApiError> {
    // The query requires a table, so pass a key range of the history table that is always empty.
    let found = find_violations(api, schema, HISTORY, Some(&char::MAX.to_string()), None).await?;
    Ok(found.warnings)
}

/// Rejects a schema that is invalid, or that a stored document violates. This includes the retained documents of a dropped
/// collection, which return when it is created again. Returns the schema's [`warnings`].
pub(super) async fn check(
    api: &Api,
    context: &RequestContext,
    name: &str,
    schema: &Value,
) -> Result<Vec<String>, ApiError> {
    let catalog = api.cluster.catalog();
    let is_dropped = catalog.retained_table(APPLICATION, name).is_some();
    let warnings = warnings(api, schema).await?;
    if !is_dropped && !exists(&catalog, name) {
        return Ok(warnings);
    }
    check_table(api, context, (name, name), schema).await?;
    Ok(warnings)
}

/// Rejects a schema that a document in `table` violates. The table belongs to the collection `name`.
pub(super) async fn check_table(
    api: &Api,
    context: &RequestContext,
    (name, table): (&str, &str),
    schema: &Value,
) -> Result<(), CheckError> {
    let is_dropped = api.cluster.catalog().retained_table(APPLICATION, name).is_some();
    let (mut after, mut limit) = (None, None);
    loop {
        let found = match find_violations(api, schema, table, after.as_deref(), limit).await {
            // With one document per call, validation has as much fuel as it has in a write.
            Err(error) if is_exhausted(&error) && limit.is_none() => {
                limit = Some(1);
                continue;
            }
            Err(error) if is_exhausted(&error) => {
                return Err(explain_exhausted(api, context, name, after.as_deref(), is_dropped).await);
            }
            found => found.map_err(CheckError::Query)?,
        };
        if !found.misfits.is_empty() {
            let listed = may_read(api, context, name).then_some(found.misfits.as_slice());
            return Err(violated(name, is_dropped, listed));
        }
        match found.next {
            Some(next) => after = Some(next),
            None => return Ok(()),
        }
    }
}

async fn find_violations(
    api: &Api,
    schema: &Value,
    table: &str,
    after: Option<&str>,
    limit: Option<usize>,
) -> Result<Violations, ApiError> {
    let payload = json!({"collection": table, "schema": schema, "after": after, "limit": limit});
    let read = Read::QueryWithRetainedTable {
        application: APPLICATION.to_owned(),
        query: "misfits".to_owned(),
        payload: payload.to_string().into(),
        table: table.to_owned(),
        shape: Shape(SHAPE),
    };
    read_query(api, read).await
}

/// Returns whether a call of the module ran out of fuel, stack or memory. A module that runs out of memory traps.
pub(crate) fn is_exhausted(error: &ApiError) -> bool {
    matches!(
        error.code(),
        Code::FuelExhausted | Code::DepthExhausted | Code::ApplicationTrapped
    )
}

/// Describes a document whose validation exceeds the fuel or memory limit of one call.
pub(crate) fn too_expensive(name: &str, id: Option<&str>) -> String {
    let document = id.map_or_else(|| "a document".to_owned(), |id| format!("document {id:?}"));
    format!(
        "{document} of {name} is too expensive to validate against the schema: it exceeds the fuel, depth or memory \
             limit of one call. Split the document, store it as a file, or simplify the schema"
    )
}

/// Describes the failure to validate the first document after `after`.
async fn explain_exhausted(
    api: &Api,
    context: &RequestContext,
    name: &str,
    after: Option<&str>,
    is_dropped: bool,
) -> CheckError {
    if !api.cluster.catalog().has(Feature::DocumentsUpgrade) {
        // The module of 0.2.0 cannot validate one document at a time.
        let problem = format!(
            "the documents of {name} are too expensive to validate against the schema at level 2: raise the \
                 level and repeat the request"
        );
        return CheckError::Exhausted { problem, hint: None };
    }
    let anonymous = |hint: String| CheckError::Exhausted {
        problem: too_expensive(name, None),
        hint: Some(hint),
    };
    if !may_read(api, context, name) {
        return anonymous(format!("Identifying the document requires `read documents {name}`"));
    }
    if is_dropped {
        // A dropped table cannot be scanned.
        let hint = "To identify the document, create the collection without the schema and then set the schema";
        return anonymous(hint.to_owned());
    }
    let problem = too_expensive(name, next_id(api, name, after).await.as_deref());
    CheckError::Exhausted { problem, hint: None }
}

/// Returns the id of the first document after the cursor `after`, if it can be determined.
async fn next_id(api: &Api, name: &str, after: Option<&str>) -> Option<String> {
    // A cursor is the previous id, unless the module escaped it because that id is not UTF-8.
    if after.is_some_and(|after| after.starts_with(char::REPLACEMENT_CHARACTER)) {
        return None;
    }
    let range = after.map_or_else(Range::default, |after| Range::after(after.as_bytes()));
    let scan = Scan::new(APPLICATION, name, range, 1);
    let pairs = api.scan(scan, Consistency::Linearizable).await.ok()?.pairs;
    pairs.first().map(|(id, _)| String::from_utf8_lossy(id).into_owned())
}

fn violated(name: &str, is_dropped: bool, listed: Option<&[Misfit]>) -> CheckError {
    let describe = |misfit: &Misfit| {
        let translated = wording::violation(&misfit.why);
        format!("{:?}: {}", misfit.id, translated.as_ref().unwrap_or(&misfit.why))
    };
    let details = listed.map_or_else(
        || format!("listing them requires `read documents {name}`"),
        |violations| violations.iter().map(describe).collect::<Vec<_>>().join("; "),
    );
    CheckError::Violated {
        collection: name.to_owned(),
        is_dropped,
        details,
    }
}
