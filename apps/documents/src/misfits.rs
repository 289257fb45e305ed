//! The query `misfits`, which validates existing documents against a proposed schema.

use sdk::{Context, Refusal, Reply};
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

use crate::page::{self, Page, Range};
use crate::schema::{self, Validator};

/// The maximum number of documents that one response lists.
const LISTED_MAX: usize = 10;

/// The query's payload.
#[derive(Deserialize)]
pub struct Misfits {
    collection: String,
    schema: Box<RawValue>,
    /// The `next` of the previous page.
    #[serde(default)]
    after: Option<String>,
    /// A smaller page size, for a schema that is expensive to validate.
    #[serde(default)]
    limit: Option<usize>,
}

#[derive(Serialize)]
struct Found {
    misfits: Vec<Misfit>,
    next: Option<String>,
    /// The parts of the schema that are not enforced.
    warnings: Vec<String>,
}

#[derive(Serialize)]
struct Misfit {
    id: String,
    why: String,
}

/// Returns the documents of one page that violate the schema, and where to continue.
pub fn find(context: &mut Context<'_>, query: &Misfits) -> Result<Reply, Refusal> {
    let schema = schema::parse(query.schema.get())?;
    let warnings = schema::check(&schema)?;
    let mut validator = Validator::new(&schema);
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
        Some(Misfit {
            why: validator.validate(&stored.document).err()?,
            id: String::from_utf8_lossy(&row.key).into_owned(),
        })
    });
    Reply::json(&Found {
        misfits: misfits.take(LISTED_MAX).collect(),
        next: page.next(),
        warnings,
    })
}
