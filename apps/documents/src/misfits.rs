//! The query `misfits`, which validates existing documents against a proposed schema.

use sdk::{Context, Refusal, Reply};
use serde::Deserialize;
use serde_json::{Value, json};

use crate::page::{self, Page, Range};
use crate::{schema, strict};

/// The maximum number of documents that one response lists.
const LISTED_MAX: usize = 10;

/// The query's payload.
#[derive(Deserialize)]
pub struct Misfits {
    collection: String,
    #[serde(deserialize_with = "crate::strict::value")]
    schema: Value,
    /// The `next` of the previous page.
    #[serde(default)]
    after: Option<String>,
    /// A smaller page size, for a schema that is expensive to validate.
    #[serde(default)]
    limit: Option<usize>,
}

/// Returns the documents of one page that violate the schema, and where to continue.
pub fn find(context: &mut Context<'_>, query: &Misfits) -> Result<Reply, Refusal> {
    schema::check(&query.schema)?;
    let rows_max = query.limit.unwrap_or(page::ROWS_MAX).min(page::ROWS_MAX);
    let page = Page::read(
        context,
        &query.collection,
        &Range::after(query.after.as_deref()),
        rows_max,
    );
    let misfits = page.rows.iter().filter_map(|row| {
        // Schemas do not apply to files.
        let stored = row.stored().filter(|stored| stored.value.is_none())?;
        let validated = strict::parse(&stored.document).and_then(|parsed| schema::validate(&query.schema, &parsed));
        Some(json!({"id": String::from_utf8_lossy(&row.key), "why": validated.err()?}))
    });
    let misfits: Vec<Value> = misfits.take(LISTED_MAX).collect();
    Reply::json(&json!({"misfits": misfits, "next": page.next()}))
}
